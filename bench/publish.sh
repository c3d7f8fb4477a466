#!/usr/bin/env bash
# Measures the figures in README.md, docs/performance.md and docs/reliability.md, except for the soak, on one commit.
# It takes about three hours, and needs root, the harness's tools, redis-benchmark, Redis, Valkey and PostgreSQL.
#
#     bench/publish.sh [DIRECTORY]    writes the results there; the default is bench/results/COMMIT
set -uo pipefail
cd "$(dirname "$0")/.."
results=${1:-bench/results/$(git rev-parse --short=12 HEAD)}
mkdir -p "$results"
status=0

# A step that fails doesn't stop the others.
step() {
  echo "$(date +%T) $*" >&2
  npm run --silent "$@" || { echo "failed: $*" >&2; status=1; }
}

bench() {
  step bench -- --results "$results" --durability disk "$@"
}

step fuzz -- --seed 1 >"$results/fuzz.txt"
step harness -- all --seed 1 --results "$results/harness.jsonl" >"$results/harness.txt"
# The baseline is 1.0. See "tail" in bench/README.md for how to find this machine's stall rate.
bench tail --against 09f0bb5e --rate "${STALL_RATE:-3000}"
bench churn
bench churn --keyed
bench capacity --limit 10000000 --brief
bench capacity failover keys entries
bench join --seconds 5
bench changes secured --seconds 12
bench dashboard --seconds 36 --warm-up 0.2
bench scripts grpc
bench recipes
bench keyspace scale latency reads hot --seconds 4 --warm-up 0.5
bench throughput --brief
exit $status
