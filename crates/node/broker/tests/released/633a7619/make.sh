#!/usr/bin/env bash
# make.sh MILENA: writes node-1.tar.gz to node-3.tar.gz and store.tar.gz, the data directories and the remote store of a
# cluster with controller.quorum.voters. Node 3 was stopped, and the others were killed a minute later. The binary of commit
# 633a7619 made those beside it. Needs the ports 19410 to 19431.
set -euo pipefail
milena=$(realpath "$1") at=(-b 127.0.0.1:19410) here=$PWD work=$(mktemp -d) pids=()
trap 'jobs -p | xargs -r kill -9; rm -r "$work"' EXIT
cd "$work"
mkdir store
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
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
milena.remote.storage=$work/store
rlmm.config.remote.log.metadata.topic.num.partitions=1
remote.log.manager.task.interval.ms=500
log.retention.check.interval.ms=500
log.segment.delete.delay.ms=0
milena.disk.reserve.bytes=1048576
END
  "$milena" format -c $id.properties -t bmFtZSBvZiBhIGNsdXN0ZQ
  "$milena" server -c $id.properties 2>> $id.log & pids+=($!)
done
for id in 1 2 3; do
  until "$milena" topic list -b 127.0.0.1:194${id}0 > /dev/null 2>&1; do kill -0 "${pids[@]}"; sleep 0.1; done
done
sleep 1

"$milena" topic create "${at[@]}" orders -p 1 -c remote.storage.enable=true -c local.retention.bytes=1 \
  -c segment.bytes=1048576 -c retention.ms=-1
"$milena" topic create "${at[@]}" records -p 1 -c retention.ms=-1
python3 -c 'for i in range(50): print(f"{i:03} " + "milena " * 7000)' | "$milena" produce "${at[@]}" orders
seq -f %03g 0 9 | "$milena" produce "${at[@]}" records --transactional-id import
"$milena" group reset-offsets "${at[@]}" readers --topic records --to-offset 7 --execute
echo ann-secret | "$milena" user add "${at[@]}" ann --rounds 4096
"$milena" acl add "${at[@]}" User:ann read topic orders
# Until only the last segment is on the disks.
until [ "$(find node-?/orders-0 -name '*.log*' | wc -l)" = 3 ]; do sleep 0.5; done

kill -TERM "${pids[2]}"; wait "${pids[2]}"
seq -f %03g 10 19 | "$milena" produce "${at[@]}" records
"$milena" config alter "${at[@]}" topic records --set max.message.bytes=2000000
# After a crash, partitions wait for a replica that went away less than 40 seconds before.
sleep 45
kill -9 "${pids[@]:0:2}"; wait || true
for name in node-1 node-2 node-3 store; do
  tar --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -C $name -c . | gzip -9n > "$here/$name.tar.gz"
done
