#!/usr/bin/env bash
# In Python 3.11, unittest's assertRaises closes a suspended coroutine that has caught the exception and passed it on.
#
# Expected: checking an exception from a future doesn't affect the task that has set it, and is still running.
# Actual: assertRaises calls traceback.clear_frames, and frame.clear() closes a suspended coroutine. Python 3.13 leaves it alone.
# Seen with CPython 3.11.17 and 3.13.16. Output: "3.11: the worker was closed; 3.13: the worker finished".
# Why it matters: a background task that reports an error and then cleans up never gets to do so, but only under test.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
for version in 3.11.17 3.13.16; do
  micromamba create --yes --prefix "$dir/${version%.*}" --override-channels --channel conda-forge \
    "python=$version" >install.log 2>&1 || { cat install.log; exit 1; }
done

cat >main.py <<'PY'
import asyncio
import unittest

async def worker(result, resume):
    try:
        raise ValueError
    except ValueError as error:
        result.set_exception(error)
    try:
        await resume
        print("the worker finished")
    except GeneratorExit:
        print("the worker was closed")
        raise

async def main():
    result, resume = asyncio.Future(), asyncio.Future()
    task = asyncio.create_task(worker(result, resume))
    with unittest.TestCase().assertRaises(ValueError):
        await result
    resume.set_result(None)
    await asyncio.gather(task, return_exceptions=True)

asyncio.run(main())
PY
seen="3.11: $(3.11/bin/python main.py); 3.13: $(3.13/bin/python main.py)"
echo "$seen"
[ "$seen" = '3.11: the worker was closed; 3.13: the worker finished' ] || { echo 'This has changed.'; exit 1; }
