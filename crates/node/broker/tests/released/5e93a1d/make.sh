#!/usr/bin/env bash
# make.sh MILENA: writes power-cut.tar.gz, the data directory that this binary leaves when the power fails while the last
# records are only in its journal. The binary of commit 5e93a1d made the one beside it. Needs the ports 19394 and 19395.
set -euo pipefail
milena=$(realpath "$1") at=(-b 127.0.0.1:19394) here=$PWD work=$(mktemp -d)
trap 'jobs -p | xargs -r kill -9; rm -r "$work"' EXIT
cd "$work"
cat > server.properties <<END
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:19394,CONTROLLER://127.0.0.1:19395
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:19395
log.dirs=data
milena.disk.reserve.bytes=1048576
END
start() {
  "$milena" server -c server.properties 2>> server.log & pid=$!
  until "$milena" topic list "${at[@]}" > /dev/null 2>&1; do kill -0 $pid; sleep 0.1; done
}
write() {
  for partition in 0 1; do seq -f "%03g of $partition" "$1" "$2" | "$milena" produce "${at[@]}" -p $partition records; done
}

"$milena" format -c server.properties -t bmFtZSBvZiBhIGNsdXN0ZQ -s
start
"$milena" topic create "${at[@]}" records -p 2 -c milena.durability=power-loss -c retention.ms=-1
write 0 9
kill -TERM $pid; wait $pid

start
write 10 14
segments=(data/records-{0,1}/00000000000000000000.log)
mapfile -t synced < <(stat -c %s "${segments[@]}")
write 15 17
write 18 19
kill -9 $pid; wait $pid || true
# What a power cut may do to the bytes that were synced only in the journal: they are missing, or torn.
truncate -s "${synced[0]}" "${segments[0]}"
truncate -s $((synced[1] + 20)) "${segments[1]}"
grep -q '019 of 1' data/milena.journal.*
tar --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -C data -c . | gzip -9n > "$here/power-cut.tar.gz"
