#!/usr/bin/env bash
# Measures the figures in README.md, docs/performance.md and docs/internals/testing.md on one commit, except for the soak and the
# CPU profiles. It takes a little over two hours on two cores, and first lists everything that it lacks.
#
#     bench/publish.sh [DIRECTORY]    writes the results there; the default is bench/results/COMMIT
#     bench/publish.sh --check        only checks the prerequisites
set -uo pipefail
cd "$(dirname "$0")/.."
export PATH="$PWD/node_modules/.bin:$PATH"
baseline=082e23d9 # 1.0.0
node bench/prerequisites.ts $baseline || exit 2
[[ ${1:-} == --check ]] && exit

results=${1:-bench/results/$(git rev-parse --short=12 HEAD)}
mkdir -p "$results" || exit 2
status=0

# A step that fails or hangs doesn't stop the others.
step() {
  local since=$SECONDS outcome=passed
  timeout --kill-after 1m 45m npm run --silent "$@" </dev/null &
  # timeout has its own process group, which Ctrl-C doesn't reach.
  trap "kill $!; wait; exit 130" INT TERM
  wait $! || { outcome=FAILED; status=1; }
  echo "$outcome in $((SECONDS - since)) s: ${*//"$results"/RESULTS}" | tee -a "$results/steps.txt" >&2
}

bench() {
  step bench -- --results "$results" --durability disk "$@"
}

# The rows of the README's plot run longest. See "tail" in bench/README.md for how to find this machine's stall rate.
rows=new,new-against,valkey-quickack,valkey:30,existing:30,script:60,ttl60:75,incr:20,mix:20
rows+=,unkeyed:45,keyed:60,full:30,full-ttl:60,warm:20,evicted:20
rate=${STALL_RATE:-3000}
# `script` and `ttl60` always run at 3,000/s, and need a baseline at that rate.
((rate == 3000)) || rows=${rows/script/new@3000:60,script}
bench tail --against $baseline --rate "$rate" --seconds 150 --rows $rows
bench keyspace scale latency reads hot --seconds 3 --warm-up 0.3
bench throughput --brief
bench changes secured grpc --seconds 8
bench keys --seconds 10
bench entries scripts join --seconds 4
bench policies dashboard --seconds 20 --warm-up 0.2
bench pairs --against $baseline --seconds 2 --burn-in 9 --warm-up 0.3
bench failover usage capacity
bench capacity --limit 10000000 --brief
bench recipes --brief
bench churn --seconds 150
bench churn --seconds 300 --keyed
step harness -- all --seed 1 --scale 0.5 --results "$results/harness.jsonl" >"$results/harness.txt"
step harness:partial -- --seconds 15 >"$results/partial.txt"
step fuzz -- --seed 1 >"$results/fuzz.txt"
exit $status
