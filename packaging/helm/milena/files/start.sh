# shellcheck shell=bash
# All pods of a StatefulSet get the same variables, so this derives the configs that differ between them.
if [[ ,$KAFKA_CONTROLLER_QUORUM_VOTERS != *,$KAFKA_NODE_ID@* ]]; then
    KAFKA_PROCESS_ROLES=broker
    KAFKA_LISTENERS=${KAFKA_LISTENERS%,CONTROLLER:*}
    KAFKA_ADVERTISED_LISTENERS=${KAFKA_ADVERTISED_LISTENERS%,CONTROLLER:*}
    export KAFKA_PROCESS_ROLES
fi
if [[ -v EXTERNAL_ADDRESSES ]]; then
    read -ra addresses <<<"$EXTERNAL_ADDRESSES"
    KAFKA_ADVERTISED_LISTENERS+=,EXTERNAL://${addresses[KAFKA_NODE_ID]:?this broker has no external address}
fi
if [[ -v KAFKA_BROKER_RACK && -z $KAFKA_BROKER_RACK ]]; then
    echo 'error: this pod has no topology.kubernetes.io/zone label; racks need Kubernetes 1.35 and nodes in zones' >&2
    exit 1
fi
exec milena "$@"
