#!/usr/bin/env bash
# make.sh MILENA: writes the archives of a three-node cluster with segment lists, compacted topics, discarded offsets, a
# mirror and a keyed table. The binaries of commit a348d4ba made those beside this script. Needs milena-lake beside
# MILENA, and the ports 19510 to 19541.
#
#   node-1.tar.gz, node-2.tar.gz  data directories of nodes that were killed
#   node-3.tar.gz                 that of a node that was stopped earlier, and lacks the last records
#   source.tar.gz                 that of the paused mirror's source, a single node that is five records ahead
#   warehouse.tar.gz              the keyed table of the topic "t", with an updated and a deleted row
set -euo pipefail
# Iceberg metadata contains absolute paths, so the tests depend on this directory's name.
milena=$(realpath "$1") here=$PWD work=/tmp/milena-a348d4ba pids=()
mkdir $work
trap 'jobs -p | xargs -r kill -9; rm -r "$work"' EXIT
cd $work

run() { "$milena" -b 127.0.0.1:19510 "$@"; }
on_source() { "$milena" -b 127.0.0.1:19540 "$@"; }
retry() {
  for _ in {1..300}; do "$@" && return; sleep 0.2; done
  return 1
}
# format NAME NODE-ID PORT VOTERS REPLICAS CLUSTER-ID
format() {
  cat > "$1.properties" <<END
process.roles=broker,controller
node.id=$2
listeners=PLAINTEXT://127.0.0.1:$3,CONTROLLER://127.0.0.1:$(($3 + 1))
controller.listener.names=CONTROLLER
controller.quorum.voters=$4
log.dirs=$1
default.replication.factor=$5
min.insync.replicas=$(($5 / 2 + 1))
offsets.topic.replication.factor=$5
offsets.topic.num.partitions=1
log.cleaner.backoff.ms=200
log.retention.check.interval.ms=200
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=0
milena.scrub.interval.ms=2000
milena.disk.reserve.bytes=1048576
END
  "$milena" format -c "$1.properties" -t "$6"
}
start() {
  for id in 1 2 3; do
    "$milena" server -c node-$id.properties 2>> node-$id.log & pids[id]=$!
  done
  for id in 1 2 3; do retry "$milena" topic list -b 127.0.0.1:195${id}0 &> /dev/null; done
}
wait_until_healthy() { run cluster wait --ignore disk_full --timeout 90; }
# Each record is its offset, in a batch of its own. Six batches fill a segment, and every fifth has the same key.
fill() {
  for offset in $(seq "$2" "$3"); do
    echo "$offset" | run produce "$1" --key $((offset % 5 ? offset : 0)) --no-idempotence --quiet
  done
}
create() { run topic create "$@" -c retention.ms=-1 -c internal.segment.bytes=450; }
has_records() { [[ $(run consume "$1" --timeout 2 | wc -l) == "$2" ]]; }
discard() { run topic discard-lost discarded --yes && has_records discarded 20; }
sync_table() { run table sync t --warehouse warehouse --mode upsert --once; }

for id in 1 2 3; do
  format node-$id $id 195${id}0 1@127.0.0.1:19511,2@127.0.0.1:19521,3@127.0.0.1:19531 3 bmFtZSBvZiBhIGNsdXN0ZQ
done
format source 1 19540 1@127.0.0.1:19541 1 c291cmNlIG9mIG1pcnJvcg
"$milena" server -c source.properties 2> source.log & source=$!
start
wait_until_healthy

create discarded
fill discarded 0 26
kill -TERM "${pids[@]}"; wait "${pids[@]}"
# Every replica loses offset 8, and the segment with offsets 12 to 17.
for dir in node-?/discarded-0; do
  printf '?' | dd of="$dir/00000000000000000006.log" bs=1 seek=208 conv=notrunc status=none
  rm "$dir/00000000000000000012.log"
done
start
retry discard
wait_until_healthy

create trimmed
fill trimmed 0 19
run topic trim trimmed --before-offset 8 --yes

# Compaction leaves gaps, and an empty batch at the end of the first segment. No peer can repair "unreplicated".
create compacted
create unreplicated --replica-assignment 1
for topic in compacted unreplicated; do
  fill $topic 0 39
  run topic alter $topic --set cleanup.policy=compact --yes
  retry has_records $topic 33
done

on_source topic create mirrored -c retention.ms=-1
seq 0 9 | on_source produce mirrored
on_source group reset-offsets readers --topic mirrored --to-offset 7 --execute
run mirror create dr --source 127.0.0.1:19540 --topics mirrored
retry has_records mirrored 10
retry run group describe readers
run mirror pause dr
seq 10 14 | on_source produce mirrored

run topic create t -c retention.ms=-1
for key in {0..19}; do echo "$key={\"f0\":$key}"; done | run produce t -k =
sync_table
printf '%s\n' '3={"f0":3}' '5=' | run produce t -k = --tombstone
sync_table

wait_until_healthy
kill -TERM $source "${pids[3]}"; wait $source "${pids[3]}"
fill trimmed 20 26
kill -9 "${pids[1]}" "${pids[2]}"; wait || true
for name in node-1 node-2 node-3 source warehouse; do
  tar --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -C $name -c . | gzip -9n > "$here/$name.tar.gz"
done
