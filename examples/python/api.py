"""An AI product on FastAPI, with plans and prepaid credits. Its policy is in examples/ai/policies.yaml.

Amounts are in millionths of a dollar.
"""

import asyncio
import hmac
import logging
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import Depends, FastAPI, Header, HTTPException, Request, Response
from fastapi.responses import JSONResponse, StreamingResponse
from pydantic import BaseModel, Field
from starlette.types import Receive, Scope, Send

from quorate import AsyncQuorate, Contention, Job, NotCounted, OverLimit, QuorateError

API_KEYS = {"key-1": "acme", "key-2": "globex"}  # Stands in for your database.
WEBHOOK_SECRET = os.environ["WEBHOOK_SECRET"]
TOKEN_PRICE = 50

# While a customer is waiting, leave a silent node after a second, and give up on the cluster after five.
quorate = AsyncQuorate(timeout=float(os.environ.get("QUORATE_TIMEOUT", 5)), attempt_timeout=1)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    # Without a policy, a hold would limit nothing. This raises then, so the app doesn't start.
    try:
        await quorate.plan("org:startup-check")
    except QuorateError as error:
        if not error.outage:
            raise
    yield
    await quorate.close()  # This bills the streams that are still open.


app = FastAPI()
app.router.lifespan_context = lifespan  # From FastAPI 0.93 on, pass it to the constructor.


@app.exception_handler(OverLimit)
async def too_many_requests(_: Request, error: OverLimit) -> Response:
    return JSONResponse({"error": error.code}, 429, dict(error.headers))


@app.exception_handler(QuorateError)
async def unavailable(_: Request, error: QuorateError) -> Response:
    logging.warning("a call to the cluster failed: %s", error)
    # If a node has turned the call away, a retry won't help.
    if error.status is not None and not isinstance(error, Contention):
        return JSONResponse({"error": "internal-error"}, 500)
    return JSONResponse({"error": "unavailable"}, 503, {"Retry-After": "1"})


async def customer(x_api_key: str = Header("")) -> str:
    """Returns the name of the caller's counter."""
    if x_api_key not in API_KEYS:
        raise HTTPException(401)
    return f"org:{API_KEYS[x_api_key]}"


def costs(amount: int, *, fail_open: bool):
    """Returns a dependency that charges each request. While the cluster is unavailable, `fail_open` admits them all."""

    async def enforce(response: Response, name: str = Depends(customer)) -> None:
        try:
            response.headers.update(await quorate.enforce(name, amount))
        except QuorateError as error:
            if not (error.outage and fail_open):
                raise
            logging.warning("admitted a request without checking its plan: %s", error)

    return Depends(enforce)


@app.get("/search", dependencies=[costs(1_000, fail_open=True)])
async def search():
    return {"results": 3}


@app.get("/balance")
async def balance(name: str = Depends(customer)):
    quota = await quorate.quota(name)
    return {"plan": quota.plan, "remaining": quota.remaining}


class Prompt(BaseModel):
    text: str
    max_tokens: int = Field(1_000, ge=1, le=100_000)


async def generate(prompt: Prompt) -> AsyncIterator[str]:
    """Stands in for a language model, which repeats the prompt one token at a time."""
    for word in prompt.text.split()[: prompt.max_tokens]:
        await asyncio.sleep(0.05)
        yield f"{word} "


async def metered(prompt: Prompt, job: Job) -> AsyncIterator[str]:
    """Reports each token, so a call that fails or is abandoned halfway pays for exactly what was generated."""
    tokens = 0
    async for token in generate(prompt):
        tokens += 1
        job.report(tokens * TOKEN_PRICE)
        yield token


@app.post("/complete")
async def complete(prompt: Prompt, name: str = Depends(customer)):
    """Calls the model only if the customer can pay for `max_tokens`. Without the cluster, it fails closed."""
    async with quorate.holding(name, prompt.max_tokens * TOKEN_PRICE) as job:
        tokens = [token async for token in generate(prompt)]
        job.report(len(tokens) * TOKEN_PRICE)
    return JSONResponse({"text": "".join(tokens).strip()}, headers=job.headers)


class MeteredStream(StreamingResponse):
    """A stream is sent after its endpoint has returned, so the hold has to enclose the response instead."""

    def __init__(self, prompt: Prompt, job: Job) -> None:
        super().__init__(metered(prompt, job), media_type="text/plain")
        self.job = job

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async with self.job:
            # A disconnect ends the response without an exception. Before the first token, that must cost nothing.
            self.job.report(0)
            self.headers.update(self.job.headers)
            await super().__call__(scope, receive, send)


@app.post("/stream")
async def stream(prompt: Prompt, name: str = Depends(customer)):
    return MeteredStream(prompt, quorate.holding(name, prompt.max_tokens * TOKEN_PRICE))


async def verify_webhook(x_webhook_secret: str = Header("")) -> None:
    """Stands in for the signature check of your payment provider."""
    if not WEBHOOK_SECRET or not hmac.compare_digest(x_webhook_secret.encode(), WEBHOOK_SECRET.encode()):
        raise HTTPException(401)


class Payment(BaseModel):
    id: str
    org: str
    cents: int = Field(gt=0)
    refunded: bool = False


@app.post("/webhooks/payment", dependencies=[Depends(verify_webhook)])
async def on_payment(payment: Payment):
    """A payment counts once, however often it is delivered. After a 503, the provider delivers it again."""
    name = f"org:{payment.org}"
    if payment.refunded:
        await quorate.revoke_credits(name, payment.id)
    else:
        await quorate.grant_credits(name, payment.id, payment.cents * 10_000)
    return {"received": True}


class Subscription(BaseModel):
    org: str
    plan: str
    changed_at_ms: int


@app.post("/webhooks/subscription", dependencies=[Depends(verify_webhook)])
async def on_subscription(event: Subscription):
    """The latest event wins, in whatever order they arrive."""
    try:
        await quorate.set_plan(f"org:{event.org}", plan=event.plan, revision=event.changed_at_ms)
    except NotCounted as error:
        if error.code != "plan-superseded":
            raise
    return {"received": True}
