"""Calls a language model within a daily token budget: holds the most that the call can cost, then commits its cost."""

import sys
import uuid

from quorate import Quorate, Rejected

COUNTER = "tokens:ann"
MAX_TOKENS = 8_000


def ask_model(prompt):
    """Stands in for the real call. Returns the answer and the number of tokens used."""
    return "Paris", 1_200


quorate = Quorate()
call = str(uuid.uuid4())
try:
    # If this process dies, the hold expires after its TTL.
    quorate.hold(COUNTER, call, MAX_TOKENS, ttl="5m", limit="10000/1d")
except Rejected as error:
    sys.exit(str(error))

try:
    answer, tokens = ask_model("What is the capital of France?")
except Exception:
    # Nothing was used. If a stream fails halfway, commit the tokens that it has used instead.
    quorate.void(COUNTER, call)
    raise

# The tokens are already spent, so count them even if the call has outlasted its hold.
total = quorate.commit(COUNTER, call, tokens, force=True)
print(f"{answer} ({tokens} tokens, {total} in total)")
