import asyncio

from fastapi import BackgroundTasks, FastAPI, Header, Response, WebSocket
from fastapi.responses import StreamingResponse
from shared import asgi_header, broken, endless, options, wait_at

from quorate import AsyncQuorate
from quorate.asgi import QuorateMiddleware


class Timeout:
    def __init__(self, app):
        self.app = app

    async def __call__(self, scope, receive, send):
        try:
            await asyncio.wait_for(self.app(scope, receive, send), 2 if scope.get("path") == "/timeout" else None)
        except asyncio.TimeoutError:
            await Response(status_code=504)(scope, receive, send)


app = FastAPI()
app.add_middleware(QuorateMiddleware, **options(AsyncQuorate, asgi_header))
app.add_middleware(Timeout)


@app.api_route("/status/{code}", methods=["GET", "OPTIONS"])
async def status(code: int):
    return Response(status_code=code)


@app.get("/throw")
async def throw():
    raise RuntimeError("thrown")


@app.get("/items/")
async def items():
    return []


@app.get("/stream")
async def stream():
    return StreamingResponse(endless())


@app.get("/broken")
async def breaks(gate: str = Header()):
    return StreamingResponse(broken(gate))


@app.get("/timeout")
@app.get("/gated/{code}")
async def gated(code: int = 200, gate: str = Header()):
    await asyncio.to_thread(wait_at, gate)
    return Response(status_code=code)


@app.get("/background")
async def background(tasks: BackgroundTasks):
    tasks.add_task(asyncio.sleep, 3600)


@app.websocket("/socket")
async def accepted(socket: WebSocket):
    await socket.accept()
    await socket.receive()


@app.websocket("/socket/refused")
async def refused(socket: WebSocket):
    await socket.close()
