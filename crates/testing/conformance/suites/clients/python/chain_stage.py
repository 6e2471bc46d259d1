"""A stage of ../java/Chain.java with a Python client: it reads a topic as a member of a group and writes to the next one, in
transactions.

    chain_stage.py confluent-kafka|kafka-python STAGE LETTER MEMBER

One transaction in ten is aborted on purpose. After an error it continues where the group has committed. If the clients no
longer work, the program starts itself again.
"""

import os
import random
import sys
import threading
import time

BOOTSTRAP = os.environ["BOOTSTRAP"]
# The longest time in seconds between two polls. kafka-python 3.0.12 needs such a limit. If the transaction coordinator refuses
# the connection, because it has just died, `Sender._maybe_send_pending_request` drops the request, and the application waits
# for the answer for ever.
STALL_TIMEOUT = 8


class Confluent:
    """librdkafka."""

    def __init__(self, source, target, member):
        from confluent_kafka import Consumer, KafkaException, Producer
        common = {"bootstrap.servers": BOOTSTRAP, "socket.timeout.ms": 5000, "reconnect.backoff.max.ms": 100}
        self.error, self.target = KafkaException, target
        self.producer = Producer({**common, "transactional.id": f"{source}-{member}", "transaction.timeout.ms": 10000,
                                  "linger.ms": 0})
        self._until_done(lambda: self.producer.init_transactions(10))
        self.consumer = Consumer({**common, "group.id": source, "enable.auto.commit": False, "session.timeout.ms": 10000,
                                  "isolation.level": "read_committed", "auto.offset.reset": "earliest"})
        self.consumer.subscribe([source])

    def _until_done(self, call):
        while True:
            try:
                return call()
            except self.error as error:
                if not error.args[0].retriable():
                    raise

    def poll(self):
        found = self.consumer.consume(100, 0.2)
        return [(message.partition(), message.offset(), message.value()) for message in found if not message.error()]

    def begin(self):
        self.producer.begin_transaction()

    def send(self, partition, value):
        self.producer.produce(self.target, value, partition=partition)

    def add_offsets(self, offsets):
        from confluent_kafka import TopicPartition
        (topic,) = {at.topic for at in self.consumer.assignment()} or {None}
        if topic is None:
            raise RuntimeError("its partitions are gone")
        offsets = [TopicPartition(topic, partition, offset) for partition, offset in offsets.items()]
        member = self.consumer.consumer_group_metadata()
        self._until_done(lambda: self.producer.send_offsets_to_transaction(offsets, member, 10))

    def flush(self):
        self.producer.flush(10)

    def commit(self):
        self._until_done(lambda: self.producer.commit_transaction(10))

    def abort(self):
        self._until_done(lambda: self.producer.abort_transaction(10))

    def rewind(self):
        for at in self.consumer.committed(self.consumer.assignment(), 10):
            at.offset = max(at.offset, 0)
            self.consumer.seek(at)

    def close(self):
        self.consumer.close()


class KafkaPython:
    """kafka-python."""

    def __init__(self, source, target, member):
        from kafka import KafkaConsumer, KafkaProducer
        common = {"bootstrap_servers": BOOTSTRAP.split(","), "request_timeout_ms": 5000, "reconnect_backoff_max_ms": 100}
        self.source, self.target, self.sent = source, target, []
        self.producer = KafkaProducer(**common, transactional_id=f"{source}-{member}", transaction_timeout_ms=10000,
                                      delivery_timeout_ms=10000)
        self.producer.init_transactions()
        self.consumer = KafkaConsumer(source, **common, group_id=source, enable_auto_commit=False, session_timeout_ms=10000,
                                      isolation_level="read_committed", auto_offset_reset="earliest")
        # The first join needs the topic's metadata; see `Reader.subscribe` in kafka_python.py.
        self.consumer.partitions_for_topic(source)

    def poll(self):
        found = self.consumer.poll(timeout_ms=200)
        return [(record.partition, record.offset, record.value) for batch in found.values() for record in batch]

    def begin(self):
        self.producer.begin_transaction()
        self.sent = []

    def send(self, partition, value):
        self.sent.append(self.producer.send(self.target, value, partition=partition))

    def add_offsets(self, offsets):
        from kafka import TopicPartition
        from kafka.structs import OffsetAndMetadata
        offsets = {TopicPartition(self.source, partition): OffsetAndMetadata(offset, "", -1)
                   for partition, offset in offsets.items()}
        self.producer.send_offsets_to_transaction(offsets, self.consumer.group_metadata())

    def flush(self):
        for future in self.sent:
            future.get(timeout=10)

    def commit(self):
        self.flush()
        self.producer.commit_transaction()

    def abort(self):
        self.producer.abort_transaction()

    def rewind(self):
        for at in self.consumer.assignment():
            self.consumer.seek(at, self.consumer.committed(at) or 0)

    def close(self):
        self.consumer.close()


def copy(client, records, letter):
    """Copies the records in a transaction; returns whether it was committed."""
    aborts = random.random() < 0.1
    client.begin()
    try:
        offsets = {}
        for partition, offset, value in records:
            if value.endswith(b"!"):
                print(f"wrong\t{value} at offset {offset} of partition {partition} was aborted", flush=True)
            client.send(partition, value + letter + (b"!" if aborts else b""))
            offsets[partition] = offset + 1
        client.add_offsets(offsets)
        if not aborts:
            client.commit()
            return True
        client.flush()
    except Exception as error:
        print(f"note\taborts after {error!r}", flush=True)
    client.abort()
    return False


def begin_again(why):
    print(f"note\tnew clients after {why}", flush=True)
    os.execv(sys.executable, [sys.executable, *sys.argv])


class Watch(threading.Thread):
    """Lets the program begin again if nobody has called `alive` for too long."""

    def __init__(self):
        super().__init__(daemon=True)
        self.client = None
        self.alive()
        self.start()

    def alive(self):
        self.last = time.monotonic()

    def run(self):
        while time.monotonic() < self.last + STALL_TIMEOUT:
            time.sleep(0.5)
        if self.client is not None:
            # Otherwise the others of the group wait until its session ends.
            leaving = threading.Thread(target=self.client.close, daemon=True)
            leaving.start()
            leaving.join(2)
        begin_again(f"{STALL_TIMEOUT} s without a sign of life")


def main():
    library, stage, letter, member = sys.argv[1:]
    kind = {"confluent-kafka": Confluent, "kafka-python": KafkaPython}[library]
    watch, client = Watch(), None
    try:
        client = watch.client = kind(f"chain-{stage}", f"chain-{int(stage) + 1}", member)
        while True:
            watch.alive()
            records = client.poll()
            if records and not copy(client, records, letter.encode()):
                client.rewind()
    except Exception as error:
        if client is not None:
            client.close()
        begin_again(repr(error))


main()
