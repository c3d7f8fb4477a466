"""Calls a language model within a daily token budget: holds the most that the call can cost, then commits its cost."""

import sys

from quorate import Bounds, OverLimit, Quorate

COUNTER = "tokens:ann"
MAX_TOKENS = 8_000


def ask_model(prompt):
    """Stands in for the real call. Returns the answer and the number of tokens used."""
    return "Paris", 1_200


try:
    with Quorate().holding(COUNTER, MAX_TOKENS, Bounds(limit="10000/1d")) as job:
        answer, tokens = ask_model("What is the capital of France?")
        job.report(tokens)
except OverLimit as error:
    sys.exit(str(error))
print(f"{answer} ({tokens} tokens, {job.values.get(COUNTER)} in total)")
