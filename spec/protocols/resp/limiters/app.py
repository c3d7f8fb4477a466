"""An application that uses one of the Python rate limiters. programs.ts describes its arguments and its protocol."""

import sys
import threading
import time
from importlib.metadata import version

library = sys.argv[1]
port, limit, window = map(int, sys.argv[2:])
url = f"redis://127.0.0.1:{port}"


def with_limits():
    import limits

    storage = limits.storage.storage_from_string(url)
    limiter = limits.strategies.STRATEGIES[library](storage)
    item = limits.RateLimitItemPerSecond(limit, window)

    def other(key):
        assert storage.check()
        assert limiter.hit(item, key, cost=limit - 1)
        assert limiter.test(item, key) and not limiter.test(item, key, cost=2)
        stats = limiter.get_window_stats(item, key)
        assert stats.remaining == 1 and window / 2 < stats.reset_time - time.time() <= window
        limiter.clear(item, key)
        assert limiter.get_window_stats(item, key).remaining == limit

    return f"limits {version('limits')}, {library}", lambda key: limiter.hit(item, key), other


def with_flask():
    import flask
    import flask_limiter

    app = flask.Flask(__name__)
    app.testing = True
    limiter = flask_limiter.Limiter(lambda: flask.request.path, app=app, storage_uri=url, headers_enabled=True)

    @app.route("/<key>")
    @limiter.limit(f"{limit} per {window} seconds")
    def page(key):
        return ""

    def other(key):
        for used in (1, 2):
            headers = app.test_client().get(f"/{key}").headers
            assert int(headers["X-RateLimit-Remaining"]) == limit - used
            assert window / 2 < int(headers["Retry-After"]) <= window + 1

    def request(key):
        return {200: True, 429: False}[app.test_client().get(f"/{key}").status_code]

    return f"flask-limiter {version('flask-limiter')}", request, other


def with_django():
    from django.conf import settings
    from django.core.cache import cache

    backends = {
        "django-redis": "django_redis.cache.RedisCache",
        "django": "django.core.cache.backends.redis.RedisCache",
    }
    settings.configure(CACHES={"default": {"BACKEND": backends[library], "LOCATION": url}})

    def request(key):
        """Counts the way django-ratelimit does."""
        return cache.add(key, 1, window) or cache.incr(key) <= limit

    def other(key):
        cache.set(key, 5, window)
        assert (cache.incr(key, 3), cache.decr(key), cache.get(key)) == (8, 7, 7)
        assert cache.touch(key, 2 * window) and cache.has_key(key)
        cache.set_many({f"{key}:a": 1, f"{key}:b": -2}, window)
        assert cache.get_many([f"{key}:a", f"{key}:b", f"{key}:c"]) == {f"{key}:a": 1, f"{key}:b": -2}
        if library == "django-redis":
            assert window < cache.ttl(key) <= 2 * window
            assert cache.persist(key) and cache.ttl(key) is None
            assert cache.incr(f"{key}:c", ignore_key_check=True) == 1
            assert len(cache.keys(f"{key}:*")) == 3
            assert cache.delete_pattern(f"{key}:*") == 3
        assert cache.delete(key) and cache.get(key) is None
        try:
            cache.incr(key)
        except ValueError:
            return
        raise AssertionError("a missing key was incremented")

    return f"{library} {version(library)}", request, other


start = {"flask-limiter": with_flask, "django-redis": with_django, "django": with_django}.get(library, with_limits)
name, request, other = start()
output = threading.Lock()


def handle(call, key):
    try:
        reply = "true" if {"request": request, "other": other}[call](key) else "false"
    except Exception as error:
        reply = f"{type(error).__name__}: {error} in line {error.__traceback__.tb_next.tb_lineno}"
    with output:
        print(reply, flush=True)


print(name, flush=True)
for line in sys.stdin:
    threading.Thread(target=handle, args=line.split()).start()
