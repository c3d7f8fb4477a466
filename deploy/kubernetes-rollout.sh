#!/usr/bin/env bash
# Replaces outdated Quorate pods one at a time. Run it after applying a change to the pod template:
#
#     kubectl apply --filename deploy/kubernetes.yaml && deploy/kubernetes-rollout.sh
#
# Arguments, such as --namespace or --context, are passed to kubectl. The script evicts pods instead of deleting them,
# so the disruption budget keeps every healthy pod running while another is down. It exits with 0 when all pods are up
# to date and ready, and with 1 after ROLLOUT_TIMEOUT seconds (default 600) without progress. It is safe to rerun.
set -euo pipefail

kubectl=(kubectl "$@")
timeout=${ROLLOUT_TIMEOUT:-600}
selector=app.kubernetes.io/name=quorate

fail() {
  echo "error: $*" >&2
  exit 1
}

# The budget counts replicas, not members, so it cannot see a member that was scaled away by mistake.
check_scaled_down() {
  local claims claim
  claims=$("${kubectl[@]}" get persistentvolumeclaims --selector "$selector" --output name)
  for claim in $claims; do
    [[ $claim =~ /(data-(quorate-([0-9]+)))$ ]] || continue
    ((BASH_REMATCH[3] >= replicas)) || continue
    fail "${BASH_REMATCH[2]} has a volume but no pod. If \`quorate members\` still lists it, raise replicas again." \
      "Otherwise, delete the claim ${BASH_REMATCH[1]}."
  done
}

# Evicts one outdated pod. If the budget allows none, it fails and leaves the last rejection in $blocked.
evict_one() {
  local pods pod uid terminating
  pods=$("${kubectl[@]}" get pods --selector "$selector,controller-revision-hash,controller-revision-hash!=$revision" \
    --output jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid} {.metadata.deletionTimestamp}{"\n"}{end}')
  while read -r pod uid terminating; do
    [[ -n $pod && -z $terminating ]] || continue
    blocked=$("${kubectl[@]}" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - 2>&1 <<END
{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "$pod"}, "deleteOptions": {"preconditions": {"uid": "$uid"}}}
END
    ) || continue
    echo "Evicted $pod."
    blocked=
    return 0
  done <<< "$pods"
  return 1
}

# Without the budget, every eviction would succeed at once.
namespace=$("${kubectl[@]}" get poddisruptionbudget quorate --output jsonpath='{.metadata.namespace}')
deadline=$((SECONDS + timeout))
blocked=
while true; do
  state=$("${kubectl[@]}" get statefulset quorate --output \
    jsonpath='{.metadata.generation},{.spec.replicas},{.status.observedGeneration},{.status.updateRevision},{.status.updatedReplicas},{.status.readyReplicas}')
  IFS=, read -r generation replicas observed revision updated ready <<< "$state"
  check_scaled_down
  if [[ $observed == "$generation" ]]; then
    if ((${updated:-0} == replicas && ${ready:-0} == replicas)); then
      echo "All $replicas pods are up to date and ready."
      exit 0
    fi
    if evict_one; then deadline=$((SECONDS + timeout)); fi
  fi
  ((SECONDS < deadline)) ||
    fail "no progress for $timeout seconds: ${updated:-0} of $replicas pods are up to date and ${ready:-0} are ready. $blocked"
  sleep 2
done
