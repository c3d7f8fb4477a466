"""The tests of what is specific to this client run against three nodes with examples/policies.yaml.

spec/client/python-and-go.system.test.ts starts those.
The rules that all clients share are tested in spec/client/scenarios.
"""

import http.client
import json
import logging
import os
import threading
import unittest
import uuid
from contextlib import closing
from datetime import datetime, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from quorate import AsyncQuorate, Bounds, Quorate

NODES = os.environ["QUORATE_NODES"].split(",")
DEAD = "http://127.0.0.1:1"
PATIENCE = 60
FAR = datetime(2999, 1, 1, tzinfo=timezone.utc)
UNAVAILABLE = 503, {"Quorate-Error": "unavailable"}, b""
UNAUTHORIZED = 401, {"Quorate-Error": "token-needed", "Counter-Outcome": "unknown"}, b""

# The client must ignore these.
os.environ.update(http_proxy=DEAD, HTTP_PROXY=DEAD, no_proxy="")
logging.getLogger("quorate").addHandler(logging.NullHandler())
quorate = Quorate(timeout=PATIENCE, attempt_timeout=PATIENCE)


def send(method, path, body, headers):
    """Returns a node's first definite response."""
    while True:
        with closing(http.client.HTTPConnection(urlsplit(NODES[0]).netloc, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, dict(headers))
            response = connection.getresponse()
            if response.status < 500:
                return response.status, dict(response.headers), response.read()


def problem(status, code, outcome, **members):
    return status, {"Quorate-Error": code, "Counter-Outcome": outcome}, json.dumps(members).encode()


def lost(forward):
    forward()


class Proxy(BaseHTTPRequestHandler):
    """Passes each request to the server's `rule`, which returns a response, or None to close the connection."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = self.rfile.read(int(self.headers["Content-Length"] or 0))
        request = self.command, self.path, body, self.headers.items()
        self.server.ports.append(self.client_address[1])
        self.server.requests.append((self.path, self.headers, body))
        response = self.server.rule(f"{self.command} {self.path}", lambda: send(*request))
        if response is None:
            self.close_connection = True
            return
        status, headers, body = response
        self.send_response_only(status)
        for name, value in headers.items():
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_PUT = do_DELETE = do_GET


class Server(ThreadingHTTPServer):
    request_queue_size = 256


class Case(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.name = f"{uuid.uuid4()} ü/?#%+"

    def through(self, rule, kind=Quorate, timeout=PATIENCE, attempt_timeout=PATIENCE, **options):
        """Returns a client whose only node is a proxy."""
        self.proxy = Server(("127.0.0.1", 0), Proxy)
        self.proxy.rule, self.proxy.ports, self.proxy.handle_error = rule, [], lambda *_: None
        self.proxy.requests = []
        threading.Thread(target=self.proxy.serve_forever, args=[0.01], daemon=True).start()
        self.addCleanup(self.proxy.server_close)
        self.addCleanup(self.proxy.shutdown)
        url = f"http://127.0.0.1:{self.proxy.server_port}"
        return kind([url], timeout=timeout, attempt_timeout=attempt_timeout, **options)

    def scripted(self, *rules, **options):
        """Each rule takes the function that forwards a request. Later requests are just forwarded."""
        remaining = list(rules)
        return self.through(lambda _, forward: remaining.pop(0)(forward) if remaining else forward(), **options)

    def pausing(self, word, **options):
        """Returns an async client, an event for the arrival of a request with `word`, and one that lets it pass."""
        arrived, released = threading.Event(), threading.Event()
        self.addCleanup(released.set)

        def rule(request, forward):
            if word in request:
                arrived.set()
                assert released.wait(PATIENCE)
            return forward()

        return self.through(rule, AsyncQuorate, **options), arrived, released

    def state(self, name=None):
        """The counter's value, and what is held."""
        quota = quorate.quota(name or self.name, Bounds(max=10**29))
        return quota.value, quota.held
