# shellcheck shell=bash
# Fails if the cluster's minimums conflict with the values. The cluster's defaults override the pods' minimums, and the
# provisioning applies only those in `config`. Any other is not raised automatically, because each restart could then
# stop writes to topics with too few replicas.
set -euo pipefail
defaults=$(milena config describe broker default --output json --timeout 1m)
for minimum in $MINIMUMS; do
    name=${minimum%=*} value=${minimum#*=}
    current=$(sed -n "/\"name\": \"$name\"/{n;s/[^0-9]//gp}" <<<"$defaults")
    if ((${current:-$value} > value)); then
        echo "error: the values would lower $name from $current to $value; to keep it, set it to $current under" \
            "config, or else first run \`milena config alter broker default --set $minimum\`" >&2
        exit 1
    elif ((${current:-$value} < value)) && [[ " $EXPLICIT_MINIMUMS " != *" $name "* ]]; then
        echo "error: the cluster's $name is $current, but the chart's default is $value; set it under config:" \
            "$current while topics have fewer than three replicas, then $value" >&2
        exit 1
    fi
done
