#!/usr/bin/env bash
# Measures the figures in README.md and docs/reference/performance.md on one commit, in under an hour. See publish.ts.
cd "$(dirname "$0")/.." && NODE_USE_ENV_PROXY=0 exec node bench/publish.ts "$@"
