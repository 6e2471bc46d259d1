# shellcheck shell=bash
# Fails if a running cluster cannot safely take the new values. The arguments are for `milena cluster wait`, or
# `--rollback`. A rollback may be a repair, so it needs neither a healthy nor a reachable cluster.
set -euo pipefail
mode=$1

reject() {
    echo "error: $*" >&2
    exit 1
}

# Argo CD runs the same hooks for an installation as for an upgrade, so only DNS can tell them apart. Any other failure
# to resolve the name proves nothing. The name is absolute, so that no query goes to an upstream server, which may fail.
# Only the first search domain is certain to be the cluster's, because the kubelet appends those of the host.
domain=$(sed -n "s/^search $NAMESPACE\.svc\.\([^ ]*[^ .]\).*/\1/p" /etc/resolv.conf) || true
lookup=$(timeout 30 bash -c ": </dev/tcp/$SERVICE${domain:+.$domain.}/9404" 2>&1) || true
if [[ $lookup == *'Name or service not known'* || $lookup == *'No address associated'* ]]; then
    echo "$SERVICE has no pods, so there is no cluster to check"
    exit 0
fi

if [[ $mode != --rollback ]]; then
    milena cluster wait "$@" ||
        reject 'the cluster is unhealthy or unreachable, so a restart is unsafe; for a repair, set checks.cluster=false'
fi
if ! description=$(milena cluster describe --output json --timeout 1m); then
    [[ $mode == --rollback ]] || exit 1
    echo 'the cluster is unreachable, so the rollback continues without this check'
    exit 0
fi

# The image has no JSON parser. This prints the lines of a top-level key, and relies on the output's indentation.
section() {
    sed -n "/^  \"$1\":/,/^  []}]/p" <<<"$description"
}

grep -q "^  \"cluster_id\": \"$CLUSTER_ID\"" <<<"$description" ||
    reject "clusterId is not the ID of the running cluster"

voters=$(section quorum | sed -n '/^    "voters":/,/^    ]/s/^        "id": \([0-9]*\).*/\1/p' | sort -n | tr '\n' ' ')
# Only an active controller lists the voters.
[[ $voters == "$CONTROLLER_IDS " || ($mode == --rollback && -z $voters) ]] ||
    reject "the controllers are fixed at installation: they are nodes ${voters% }, but the values give $CONTROLLER_IDS"

ids=$(section brokers | sed -n 's/^      "id": \([0-9]*\).*/\1/p')
[[ $ids ]] || reject 'the cluster lists no brokers'
for id in $ids; do
    ((id >= BROKERS)) || continue
    section brokers | sed -n "/^      \"id\": $id,/,/^    }/p" | grep '^      "drained": true' >/dev/null ||
        reject "broker $id is not drained; run \`milena cluster drain $id\`, or \`cluster remove\` if its pod is gone"
done

# check-minimums.sh follows, but rollback.sh handles the minimums of a rollback.
[[ $mode != --rollback ]] || exit 0
