#!/bin/sh
# rollout.sh [KUBECTL_FLAG...] replaces the outdated nsqlookupd pods, and returns when all members
# are up to date and ready. Run it after each "helm upgrade" or "kubectl apply". NAMESPACE defaults
# to nsq, STATEFULSET to nsqlookupd (with Helm, set it to RELEASE-nsqlookupd), and TIMEOUT to 600 seconds.
#
# It evicts the pods instead of deleting them. The API server then enforces the disruption budget,
# and rejects the eviction of a ready member while any other member is unavailable.
set -eu
namespace=${NAMESPACE:-nsq}
name=${STATEFULSET:-nsqlookupd}
deadline=$(($(date +%s) + ${TIMEOUT:-600}))
fail() { echo "rollout: $*" >&2; exit 1; }

kubectl "$@" --namespace "$namespace" get poddisruptionbudget "$name" >/dev/null ||
    fail "cannot read the disruption budget $name, which protects the quorum; no pod was replaced; check NAMESPACE and STATEFULSET"

last=
while :; do
    status=$(kubectl "$@" --namespace "$namespace" get statefulset "$name" --output \
        'jsonpath={.metadata.generation},{.status.observedGeneration},{.status.updateRevision},{.spec.replicas},{.status.readyReplicas},{.status.updatedReplicas}')
    IFS=, read -r generation observed revision replicas ready updated <<END
$status
END
    progress="${updated:-0} of $replicas members are up to date, and ${ready:-0} are ready"
    if [ "$generation" != "$observed" ]; then
        progress="waiting for the StatefulSet controller"
    elif [ "${updated:-0}" -ge "$replicas" ] && [ "${ready:-0}" -ge "$replicas" ]; then
        echo "$progress"
        exit
    else
        outdated=$(kubectl "$@" --namespace "$namespace" get pods --selector "app=$name,controller-revision-hash!=$revision" \
            --output 'jsonpath={.items[*].metadata.name}')
        for pod in $outdated; do
            if refusal=$(printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$pod" |
                kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" --filename - 2>&1); then
                progress="$progress; replacing $pod"
                break
            fi
            case $refusal in
            *TooManyRequests* | *NotFound*) ;; # the budget is used up, or the pod has just been deleted
            *) fail "evict $pod: $refusal" ;;
            esac
        done
    fi
    [ "$progress" = "$last" ] || echo "$progress"
    last=$progress
    [ "$(date +%s)" -lt "$deadline" ] ||
        fail "timed out: $progress; find the unready member with 'kubectl -n $namespace get pods', fix it, and run this script again"
    sleep 1
done
