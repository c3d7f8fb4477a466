"""What the applications have in common. ../README.md describes their routes."""

import os
import time
import urllib.request

from quorate import Quorate
from quorate.wsgi import QuorateMiddleware

PATIENCE = 60
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def options(client_class, header):
    """`header` takes the middleware's request and a header's name."""
    chosen = {
        "client": client_class(timeout=PATIENCE, attempt_timeout=PATIENCE),
        "name": lambda request: header(request, "customer"),
        "charge": "on-success",
        "fail": "closed",
    }
    if os.environ["BILLABLE"] == "misses":
        chosen["billable"] = lambda status, request: status == 404 and header(request, "bill-misses") is not None
    return chosen


def asgi_header(scope, name):
    value = dict(scope["headers"]).get(name.encode())
    return value and value.decode()


def metered(wsgi_app):
    chosen = options(Quorate, lambda environ, name: environ.get(f"HTTP_{name.upper().replace('-', '_')}"))
    # With gunicorn's --preload, this leaves connections and threads behind for the fork and the worker's patches.
    chosen["client"].get_many(["a", "b"])
    return QuorateMiddleware(wsgi_app, **chosen)


def wait_at(gate):
    OPENER.open(gate).close()


def endless():
    while True:
        yield "piece"
        time.sleep(0.05)


def broken(gate):
    yield "piece"
    wait_at(gate)
    raise RuntimeError("broken")
