#!/usr/bin/env bash
# make.sh MILENA: writes stopped.tar.gz and killed.tar.gz, the data directory that this binary leaves after a clean stop and,
# with some more in it, after a kill. The binary of commit cb6007e made those beside it. Needs the ports 19392 and 19393.
set -euo pipefail
milena=$1 at=(-b 127.0.0.1:19392) here=$PWD work=$(mktemp -d)
cd "$work"
cat > server.properties <<END
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:19392,CONTROLLER://127.0.0.1:19393
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:19393
log.dirs=data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
log.flush.offset.checkpoint.interval.ms=1000
log.cleaner.backoff.ms=1000
milena.scrub.interval.ms=1000
milena.disk.reserve.bytes=1048576
END
start() {
  "$milena" server -c server.properties 2>> server.log & pid=$!
  until "$milena" topic list "${at[@]}" > /dev/null 2>&1; do sleep 0.1; done
}
pack() { tar --sort=name --owner=0 --group=0 --numeric-owner --format=ustar -C data -c . | gzip -9n > "$here/$1"; }

"$milena" format -c server.properties -t bmFtZSBvZiBhIGNsdXN0ZQ -s
start
"$milena" topic create "${at[@]}" records -p 2 -c segment.bytes=1048576 -c index.interval.bytes=100 -c retention.ms=-1
"$milena" topic create "${at[@]}" latest -p 1 -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0.01 \
  -c segment.bytes=1048576 -c retention.ms=-1
"$milena" topic create "${at[@]}" gone -p 1
echo x | "$milena" produce "${at[@]}" gone
python3 -c 'for i in range(60): print(f"k{i%7}\t{i:03} " + "milena " * 7000)' > lines
"$milena" produce "${at[@]}" -k $'\t' -p 0 records lines
seq 1 20 | "$milena" produce "${at[@]}" -p 1 -H kind=number records
"$milena" produce "${at[@]}" -k $'\t' latest lines
"$milena" group reset-offsets "${at[@]}" readers --topic records --to-offset 7 --execute
sleep 3
kill -TERM $pid; wait $pid
pack stopped.tar.gz

# A batch of a sealed segment is damaged, and the scrubber finds it.
printf '\x55' | dd of=data/records-0/00000000000000000020.log bs=1 seek=500000 conv=notrunc status=none
start
python3 - <<END
import socket, struct
text = lambda s: struct.pack('>h', len(s)) + s
delete_records = struct.pack('>hhi', 21, 1, 1) + text(b'make') + struct.pack('>i', 1) + text(b'records')
delete_records += struct.pack('>iiqi', 1, 0, 5, 5000)
broker = socket.create_connection(('127.0.0.1', 19392))
broker.sendall(struct.pack('>i', len(delete_records)) + delete_records)
assert broker.recv(1000).endswith(struct.pack('>iqh', 0, 5, 0))
END
"$milena" topic delete "${at[@]}" gone
"$milena" config alter "${at[@]}" topic records --set max.message.bytes=2000000
"$milena" config alter "${at[@]}" broker default --set log.cleaner.threads=2
echo 'before the checkpoint' | "$milena" produce "${at[@]}" -p 1 records
sleep 4
echo 'behind the checkpoint' | "$milena" produce "${at[@]}" -p 1 records
kill -9 $pid; wait $pid || true
pack killed.tar.gz
rm -r "$work"
