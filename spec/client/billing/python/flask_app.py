from flask import Flask, request
from shared import broken, endless, metered, wait_at

app = Flask(__name__)
app.wsgi_app = metered(app.wsgi_app)


@app.route("/status/<int:code>", methods=["GET", "OPTIONS"])
def status(code):
    return "", code


@app.get("/throw")
def throw():
    """Flask has called start_response with 200 by the time that this fails, but the server sends a 500."""

    def pieces():
        raise RuntimeError("thrown")
        yield

    return app.response_class(pieces())


@app.get("/items/")
def items():
    return ""


@app.get("/stream")
def stream():
    return app.response_class(endless())


@app.get("/broken")
def breaks():
    return app.response_class(broken(request.headers["Gate"]))


@app.get("/gated/<int:code>")
def gated(code):
    wait_at(request.headers["Gate"])
    return "", code
