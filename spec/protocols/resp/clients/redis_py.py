import json
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

from redis import Redis
from redis.backoff import NoBackoff
from redis.exceptions import RedisError
from redis.retry import Retry

INCREMENTS = 10_000
port, victim = map(int, sys.argv[1:])
# By default the client resends increments after a connection failure.
client = Redis(port=port, retry=Retry(NoBackoff(), 0))


def two(key, transaction):
    return client.pipeline(transaction).incr(key).incr(key).execute()


NAME = "redis-py"
bounded = ["INCREX", NAME, "BYINT", 10, "UBOUND", 9, "SATURATE"]
first = [client.incr(NAME), two(NAME, False), two(NAME, True), client.execute_command(*bounded)]

answers = []


def increment(_):
    try:
        value = client.incr(NAME + ":many")
    except RedisError:
        return
    answers.append(value)
    if value == INCREMENTS // 2:
        os.kill(victim, signal.SIGKILL)


with ThreadPoolExecutor(8) as threads:
    list(threads.map(increment, range(INCREMENTS)))
print(json.dumps({"first": first, "answered": len(answers), "distinct": len(set(answers))}))
