"""spec/client/billing/python.system.test.ts tests the billing table in real frameworks."""

import asyncio
import io
import json
from contextlib import suppress
from wsgiref.util import FileWrapper

from support import DEAD, NODES, PATIENCE, UNAUTHORIZED, Case

from quorate import (
    AsyncQuorate,
    Bounds,
    Quorate,
    asgi,
    wsgi,
)
from quorate._tasks import run


async def asgi_app(scope, receive, send):
    """Responds with the status in the path, or raises if there is none."""
    await send({"type": "http.response.start", "status": int(scope["path"][1:])})
    await send({"type": "http.response.body", "body": b""})


def wsgi_app(environ, start_response):
    start_response(f"{int(environ['path'][1:])} Status", [])
    return iter([b""])


class Shared:
    def options(self, **options):
        return {"name": lambda _: self.name, "fail": "closed", "bounds": Bounds(limit="2/1d"), **options}

    async def get(self, paths, client=None, **options):
        """Returns the status, headers and body of each response. Each request's commit precedes the next request."""
        client, responses = client or self.kind(timeout=PATIENCE), []
        for path in paths:
            with suppress(ValueError):
                responses.append(await self.request(path, client=client, **self.options(**options)))
            await asyncio.to_thread(run, client._session().close(PATIENCE))
        return responses

    async def statuses(self, *args, **options):
        return [status for status, _, _ in await self.get(*args, **options)]

    async def test_upfront_charges_every_request(self):
        first, _, rejected = await self.get(["/200", "/500", "/200"])
        self.assertRegex(first[1]["ratelimit"], '^"1d";r=1;')
        self.assertEqual((rejected[0], json.loads(rejected[2])["code"]), (429, "quota-exceeded"))
        self.assertIn("retry-after", rejected[1])

    async def test_on_success_charges_only_a_success(self):
        paths = ["/404", "/500", "/raises", "/302", "/200", "/304", "/200", "/204"]
        options = {"charge": "on-success", "skip": lambda request: request["path"] == "/204"}
        statuses = await self.statuses(paths, **options)
        self.assertEqual((statuses, self.state()), ([404, 500, 302, 200, 304, 429, 204], (2, 0)))

    async def test_only_an_outage_fails_open(self):
        lacks_plan = 503, {"Quorate-Error": "limit-unavailable", "Quorate-Cause": "plan-unknown"}, b""
        for charge in "upfront", "on-success":
            for fail, status in ("open", 200), ("closed", 503):
                down = self.kind([DEAD], timeout=0)
                self.assertEqual(await self.statuses(["/200"], down, charge=charge, fail=fail), [status])
            self.assertEqual(await self.statuses(["/200"], charge=charge, fail="open", bounds=None), [500])
        for response in UNAUTHORIZED, lacks_plan, (404, {}, b""):
            client = self.through(lambda *_, response=response: response, self.kind, timeout=0)
            self.assertEqual(await self.statuses(["/200"], client, fail="open"), [500])

    async def test_a_tls_failure_does_not_fail_open(self):
        client = self.kind([NODES[0].replace("http", "https")], timeout=0, attempt_timeout=PATIENCE)
        self.assertEqual(await self.statuses(["/200"], client, fail="open"), [500])

    async def test_a_billable_that_raises_leaves_the_response_and_the_default_rule(self):
        with self.assertLogs("quorate"):
            statuses = await self.statuses(["/200", "/404"], charge="on-success", billable=lambda *_: 1 / 0)
        self.assertEqual((statuses, self.state()), ([200, 404], (1, 0)))


class Asgi(Shared, Case):
    kind = AsyncQuorate

    async def request(self, path, name, **options):
        async def async_name(scope):
            return name(scope)

        sent = asyncio.Queue()
        await asgi.QuorateMiddleware(asgi_app, name=async_name, **options)(
            {"type": "http", "path": path}, None, sent.put
        )
        head, body = sent.get_nowait(), sent.get_nowait()
        return head["status"], {name.decode(): value.decode() for name, value in head.get("headers", ())}, body["body"]

    async def test_the_response_does_not_wait_for_the_commit_but_the_shutdown_does(self):
        client, arrived, released = self.pausing("/commit")
        # Like Django, the app raises for a lifespan.
        app = asgi.QuorateMiddleware(asgi_app, client=client, **self.options(charge="on-success"))
        events, sent = asyncio.Queue(), asyncio.Queue()
        lifespan = asyncio.create_task(app({"type": "lifespan"}, events.get, sent.put))
        events.put_nowait({"type": "lifespan.startup"})
        self.assertEqual(await sent.get(), {"type": "lifespan.startup.complete"})
        await app({"type": "http", "path": "/200"}, None, asyncio.Queue().put)
        events.put_nowait({"type": "lifespan.shutdown"})
        await asyncio.to_thread(arrived.wait)
        self.assertFalse(lifespan.done())
        released.set()
        self.assertEqual((await sent.get(), self.state()), ({"type": "lifespan.shutdown.complete"}, (1, 0)))


class Wsgi(Shared, Case):
    kind = Quorate

    async def request(self, path, app=wsgi_app, **options):
        heads, environ = [], {"REQUEST_METHOD": "GET", "path": path, "wsgi.file_wrapper": FileWrapper}
        self.body = wsgi.QuorateMiddleware(app, **options)(environ, lambda *head: heads.append(head) or len)
        content = b"".join(self.body)
        getattr(self.body, "close", bool)()
        status, headers, *_ = heads[-1]
        return int(status[:3]), {name.lower(): value for name, value in headers}, content

    async def test_the_status_counts_that_the_server_sends(self):
        def replaced(_, start_response):
            start_response("200 OK", [])
            start_response("500 Error", [], (None, None, None))
            yield b"error"

        def written(_, start_response):
            start_response("200 OK", [])(b"piece")
            raise ValueError

        for app, billed in (replaced, 0), (written, 1):
            await self.get(["/"], app=app, charge="on-success")
            self.assertEqual(self.state(), (billed, 0))

    async def test_a_list_and_a_file_reach_the_server_as_they_are(self):
        for body in [b"a"], FileWrapper(io.BytesIO(b"a")):
            await self.get(["/"], app=lambda _, start, body=body: start("200 OK", []) and body, charge="on-success")
            self.assertIs(self.body, body)
        self.assertEqual(self.state(), (2, 0))
