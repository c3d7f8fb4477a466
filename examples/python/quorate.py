"""A minimal Quorate client that retries safely across nodes. It needs only the standard library, so copy it."""

import http.client
import json
import os
import random
import time
from urllib.parse import quote, urlencode, urlsplit

LOCAL_NODES = "http://127.0.0.1:7777,http://127.0.0.1:7778,http://127.0.0.1:7779"
ATTEMPT_TIMEOUT = 2  # seconds


class Rejected(Exception):
    """A node returned a 4xx, such as 409 for an exceeded limit. Retrying the same request won't help."""

    def __init__(self, status, code, detail, in_doubt):
        super().__init__(f"{code}: {detail}")
        self.status = status
        self.code = code
        self.in_doubt = in_doubt  # An earlier attempt may still be on its way.


class Unknown(Exception):
    """No node gave a definite response in time. A write may have been applied, so repeat it with the same key."""


class Quorate:
    """Keeps one connection open, so use one instance per thread. `timeout` is in seconds, and includes retries."""

    def __init__(self, nodes=None, token=None, timeout=30, attempt_timeout=ATTEMPT_TIMEOUT):
        nodes = nodes or os.environ.get("QUORATE_NODES", LOCAL_NODES).split(",")
        token = token or os.environ.get("QUORATE_TOKEN")
        self._connections = [_connection(node, attempt_timeout) for node in nodes]
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._timeout = timeout

    def add(self, name, amount, key, **bounds):
        """Adds to a counter once per key, and returns the new value. Bounds are like max=300 or limit="100/60s"."""
        # Percent-encoding makes any key a valid header value.
        headers = {"Idempotency-Key": quote(key, safe="")}
        return self._request("POST", _path(name), bounds, amount, headers)

    def value(self, name):
        """Returns a counter's value (linearizable read)."""
        return self._request("GET", _path(name, "consistent_value"))

    def hold(self, name, hold_id, amount, ttl="60s", **bounds):
        """Reserves an amount. A hold's ID makes all of its requests safe to retry, so they need no key."""
        try:
            self._request("PUT", _path(name, "holds", hold_id), {"ttl": ttl, **bounds}, amount)
        except Rejected as error:
            # The rejection of a hold isn't stored, so a delayed attempt could still place it.
            if error.in_doubt and error.status == 409 and error.code != "hold-ended":
                try:
                    self.void(name, hold_id)
                except Rejected as failure:
                    raise Unknown(f"the hold may be placed, and could not be voided: {failure}") from error
            raise

    def commit(self, name, hold_id, amount, force=False):
        """Counts the final amount, releases the hold, and returns the new value. `force` ignores the bounds."""
        path = _path(name, "holds", hold_id, "commit")
        return self._request("POST", f"{path}?force" if force else path, amount=amount)

    def void(self, name, hold_id):
        """Releases a hold without counting it."""
        self._request("DELETE", _path(name, "holds", hold_id))

    def usage_report(self, **query):
        """Iterates over the rows of GET /usage. It reads the whole report first, so that a truncated one is retried."""
        query = {**query, "format": "ndjson"}
        for _ in range(len(self._connections)):
            try:
                return self._request("GET", "/usage", {**query, "trailer": ""}, parse=_verified_rows)
            except Rejected as error:
                if 'unknown query parameter "trailer"' not in str(error):
                    raise
            rows = self._request("GET", "/usage", query, parse=_direct_rows)
            if rows is not None:
                return rows
            self._connections.append(self._connections.pop(0))
        raise Unknown("a node of version 1.1 cannot prove through a proxy that a report is complete")

    def _request(self, method, path, query=None, amount="", headers=None, parse=lambda body, _: int(body)):
        """Sends the same request to one node after another, until one of them gives a definite response."""
        target = f"{path}?{urlencode(query, doseq=True)}" if query else path
        deadline = time.monotonic() + self._timeout
        backoff = 0.02
        overloads = 0
        in_doubt = False
        while True:
            connection = self._connections[0]
            pause = random.uniform(0, backoff)
            try:
                connection.request(method, target, str(amount), {**self._headers, **(headers or {})})
                response = connection.getresponse()
                body = response.read().decode(errors="replace").strip()
                if response.status == 200:
                    return parse(body, response)
            except (OSError, http.client.HTTPException, ValueError) as error:
                # The node may have applied the request before the connection broke.
                failure = repr(error)
                in_doubt |= not isinstance(error, ConnectionRefusedError)
            else:
                code, failure = response.getheader("Quorate-Error"), f"{response.status} {body}"
                # 503 means "not applied" and 520 means "unknown". With a key, both are safe to retry.
                if response.status < 500 and response.status not in (408, 429):
                    # Only a node's errors have a code.
                    if in_doubt and (code is None or response.status in (401, 403)):
                        raise Unknown(f"{method} {path} may have been applied, and its retry got {failure}")
                    raise Rejected(response.status, code, body, in_doubt)
                in_doubt |= code is None or response.status == 520
                # Quick retries would multiply the load.
                if response.getheader("Quorate-Overloaded"):
                    pause = int(response.getheader("Retry-After")) * 2**overloads * random.uniform(1, 1.5)
                    overloads += 1
            connection.close()
            self._connections.append(self._connections.pop(0))
            if time.monotonic() + pause >= deadline:
                node = f"{connection.host}:{connection.port}"
                raise Unknown(f"{method} {path} timed out; last attempt, at {node}: {failure}")
            time.sleep(pause)
            backoff = min(2 * backoff, 1)


def _verified_rows(body, _):
    *lines, trailer = body.split("\n")
    if json.loads(trailer or "{}").get("rows") != len(lines):
        raise ValueError("the report is truncated")
    return map(json.loads, lines)


def _direct_rows(body, response):
    """Version 1.1 has no trailer, and HTTP detects a cut only without a proxy, which would change these headers."""
    is_direct = [response.getheader(name) for name in ("Keep-Alive", "Server", "Via")] == ["timeout=65", None, None]
    return (json.loads(line) for line in body.split("\n") if line) if is_direct else None


def _connection(node, timeout):
    url = urlsplit(node.strip())
    if url.scheme not in ("http", "https"):
        raise ValueError(f"a node must be a URL such as http://10.0.0.1:7777; got {node!r}")
    kind = http.client.HTTPSConnection if url.scheme == "https" else http.client.HTTPConnection
    return kind(url.netloc, timeout=timeout)


def _path(*segments):
    return "/counter/" + "/".join(quote(segment, safe="") for segment in segments)
