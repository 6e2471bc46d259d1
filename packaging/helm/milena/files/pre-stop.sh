# shellcheck shell=bash
# Delays a shutdown that would stop writes, for up to four minutes of the grace period. Waiting is pointless if this
# node already counts as unavailable, as it does without a quorum, or if the cluster is unreachable (exit code 3).
while ((SECONDS < 240)) && milena health --in-sync; do
    timeout 60 milena cluster can-stop "$KAFKA_NODE_ID"
    (($? == 1)) || break
    sleep 3
done
exit 0
