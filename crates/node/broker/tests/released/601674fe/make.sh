#!/usr/bin/env bash
# make.sh MILENA: writes the archives of a three-node cluster with schemas, quotas and an Iceberg table. The binaries of
# commit 601674fe made those beside this script. Needs milena-lake beside MILENA, and the ports 19410 to 19431.
#
#   node-1.tar.gz, node-2.tar.gz  data directories of nodes that were killed
#   node-3.tar.gz                 that of a node that was stopped earlier, and lacks the last changes
#   node-3-recovering.tar.gz      node 3 on a new disk, killed before it reached the other voters
#   warehouse.tar.gz              the table of the topic "events", up to offset 8 of 10
set -euo pipefail
# Iceberg metadata contains absolute paths, so the tests depend on this directory's name.
milena=$(realpath "$1") at=(-b 127.0.0.1:19410) here=$PWD work=/tmp/milena-601674fe pids=()
mkdir $work
trap 'jobs -p | xargs -r kill -9; rm -r "$work"' EXIT
cd $work

start() {
  "$milena" format -c "$1.properties" -t bmFtZSBvZiBhIGNsdXN0ZQ
  "$milena" server -c "$1.properties" 2>> "$1.log" & pids+=($!)
}
archive() {
  tar --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -C "$1" -c . | gzip -9n > "$here/$2.tar.gz"
}
events() { printf '%s\n' "$@" | "$milena" produce "${at[@]}" events; }
sync_table() { "$milena" table sync "${at[@]}" events --warehouse warehouse --once; }

for id in 1 2 3; do
  cat > $id.properties <<END
process.roles=broker,controller
node.id=$id
listeners=PLAINTEXT://127.0.0.1:194${id}0,CONTROLLER://127.0.0.1:194${id}1
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:19411,2@127.0.0.1:19421,3@127.0.0.1:19431
log.dirs=node-$id
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
milena.disk.reserve.bytes=1048576
END
  start $id
done
for id in 1 2 3; do
  until "$milena" topic list -b 127.0.0.1:194${id}0 > /dev/null 2>&1; do kill -0 "${pids[@]}"; sleep 0.1; done
done
sleep 1

for topic in records events avsc json proto; do "$milena" topic create "${at[@]}" $topic -p 1 -c retention.ms=-1; done
seq 0 9 | "$milena" produce "${at[@]}" records --transactional-id import
"$milena" group reset-offsets "${at[@]}" readers --topic records --to-offset 7 --execute
"$milena" quota set "${at[@]}" --user etl --produce 10MiB --consume 20MiB
"$milena" quota set "${at[@]}" --default-user --client-id night --request-time 50

echo '{"type":"record","name":"Order","fields":[{"name":"id","type":"int"}]}' > order.avsc
echo '{"type":"object","properties":{"id":{"type":"integer"}}}' > order.json
echo 'syntax = "proto3"; message Order { int32 id = 1; }' > order.proto
for type in avsc json proto; do
  "$milena" schema add "${at[@]}" $type-value order.$type
  echo '{"id":1}' | "$milena" produce "${at[@]}" $type --schema latest
done

# The second sync adds columns, rewrites "price" as a double, and meets a value that does not fit.
events '{"f0":'{0..3}',"price":2,"log.level":"info"}'
sync_table
events '{"f0":'{4..6}',"price":2.5,"to":{"city":"Lyon"},"extra":{}}' '{"f0":7,"price":"free"}'
sync_table
events '{"f0":'{8..9}'}'

kill -TERM "${pids[2]}"; wait "${pids[2]}"
seq 10 19 | "$milena" produce "${at[@]}" records
"$milena" quota set "${at[@]}" --ip 192.0.2.7 --connections 200
sed -i 's/}]}/},{"name":"note","type":"string","default":""}]}/' order.avsc
"$milena" schema add "${at[@]}" avsc-value order.avsc
# After a crash, partitions wait for a replica that went away less than 40 seconds before.
sleep 45
kill -9 "${pids[@]:0:2}"; wait || true
for name in node-1 node-2 node-3 warehouse; do archive $name $name; done

rm -r node-3
start 3
sleep 3
kill -9 "${pids[3]}"; wait || true
test -e node-3/__cluster_metadata-0/milena.recovering
archive node-3 node-3-recovering
