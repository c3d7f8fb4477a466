"""`wsgi` and `asgi` each return the application. The second needs Django 4.2, which can stream without blocking."""

import asyncio

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.handlers.asgi import ASGIRequest
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse, StreamingHttpResponse
from django.urls import path
from shared import asgi_header, broken, endless, metered, options, wait_at

from quorate import AsyncQuorate
from quorate.asgi import QuorateMiddleware

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
)


def status(_, code):
    # Django refuses this if an event loop is running on its thread, as one in a greenlet would be.
    with connection.cursor() as cursor:
        cursor.execute("SELECT 1")
    return HttpResponse(status=code)


def throw(_):
    raise RuntimeError("thrown")


def gated(request, code):
    wait_at(request.headers["Gate"])
    return HttpResponse(status=code)


def streamed(request, pieces):
    async def without_blocking():
        while True:
            yield await asyncio.to_thread(next, pieces)

    return StreamingHttpResponse(without_blocking() if isinstance(request, ASGIRequest) else pieces)


urlpatterns = [
    path("status/<int:code>", status),
    path("throw", throw),
    path("items/", status, {"code": 200}),
    path("stream", lambda request: streamed(request, endless())),
    path("broken", lambda request: streamed(request, broken(request.headers["Gate"]))),
    path("gated/<int:code>", gated),
]


def wsgi():
    return metered(get_wsgi_application())


def asgi():
    return QuorateMiddleware(get_asgi_application(), **options(AsyncQuorate, asgi_header))
