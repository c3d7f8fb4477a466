#!/usr/bin/env bash
# In strict mode, p-throttle delays a burst that is well within the limit, if it follows light traffic.
#
# Expected: at 10 calls per minute, with one call in the last minute, five more start at once.
# Actual: once the last ten calls span a minute or more, each call is put a tenth of a minute after the previous one.
# The lighter the past traffic, the surer the delay, unless it paused for over a minute.
# Seen with p-throttle 8.1.1. Output (seconds that each call waited): "new: 0 0 0 0 0; used: 0 6 12 18 24".
# Why it matters: a poll every 50 seconds makes the other calls wait for up to 24 seconds, with quota to spare.
set -euo pipefail

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
npm install --silent --ignore-scripts --prefix . p-throttle@8.1.1

cat >main.mjs <<'JS'
import { mock } from 'node:test';
import pThrottle from 'p-throttle';

mock.timers.enable({ apis: ['Date', 'setTimeout'], now: 1e12 });
const pass = (seconds) => {
  for (let i = 0; i < seconds; i++) mock.timers.tick(1000);
};

const seen = [];
for (const [name, polls] of [['new', 1], ['used', 10]]) {
  const call = pThrottle({ limit: 10, interval: 60_000, strict: true })((asked) => (Date.now() - asked) / 1000);
  for (let i = 0; i < polls; i++) {
    call(Date.now());
    pass(50);
  }
  const burst = Array.from({ length: 5 }, () => call(Date.now()));
  pass(60);
  seen.push(`${name}: ${(await Promise.all(burst)).join(' ')}`);
}
console.log(seen.join('; '));
if (seen.join('; ') !== 'new: 0 0 0 0 0; used: 0 6 12 18 24') throw new Error('This has changed.');
JS
node main.mjs
