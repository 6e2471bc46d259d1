# /// script
# requires-python = ">=3.14"
# dependencies = ["confluent-kafka==2.17.0"]
# ///
"""Processes jobs in a share group. Jobs that are rejected or keep failing go to a dead-letter topic."""

import sys

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, Message, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from common import CLIENT_CONFIG, Shutdown, connect, create_topic, text
from produce_consume import produce

TOPIC = "example_emails"
GROUP = "example_mailers"
DEAD_LETTERS = f"dlq.{TOPIC}"  # The broker requires this prefix.
JOBS = ["ada@example.com", "bob@busy.example", "eve@down.example", "nobody"]


def set_up(admin: AdminClient) -> None:
    create_topic(admin, TOPIC, partitions=1)
    create_topic(admin, DEAD_LETTERS, partitions=1, config={"errors.deadletterqueue.group.enable": "true"})
    # A share group's configs are stored on the broker, and apply to all its workers.
    configs = {
        "share.auto.offset.reset": "earliest",
        "share.delivery.count.limit": "3",
        "errors.deadletterqueue.topic.name": DEAD_LETTERS,
        "errors.deadletterqueue.copy.record.enable": "true",
    }
    changes = [ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in configs.items()]
    group = ConfigResource(ResourceType.GROUP, GROUP, incremental_configs=changes)
    admin.incremental_alter_configs([group])[group].result()


def send_email(address: str, attempt: int | None) -> None:
    """Stands in for real work. A job can be delivered again after a crash, so it must be safe to repeat."""
    if "@" not in address:
        raise ValueError("invalid address")
    if address.endswith("@down.example") or (address.endswith("@busy.example") and attempt == 1):
        raise ConnectionError("mail server unavailable")


def process(job: Message) -> AcknowledgeType:
    address, attempt = text(job.value()), job.delivery_count()
    label = f"{address} (offset {job.offset()}, attempt {attempt})"
    try:
        send_email(address, attempt)
    except ConnectionError as error:
        print(f"Released {label}: {error}")
        return AcknowledgeType.RELEASE  # Deliver it again, up to the limit.
    except ValueError as error:
        print(f"Rejected {label}: {error}")
        return AcknowledgeType.REJECT  # A retry cannot help.
    print(f"Accepted {label}")
    return AcknowledgeType.ACCEPT


def poll_jobs(worker: ShareConsumer) -> None:
    for job in worker.poll(0.2):
        if error := job.error():
            raise KafkaException(error)
        worker.acknowledge(job, process(job))
    for failure in worker.commit_sync().values():
        if failure:
            print(f"Acknowledgment failed, so jobs may be delivered again: {failure}", file=sys.stderr)


def poll_dead_letters(monitor: Consumer) -> None:
    for letter in monitor.consume(100, timeout=0.2):
        if error := letter.error():
            raise KafkaException(error)
        headers = dict(letter.headers() or [])
        offset, reason = text(headers.get("__dlq.errors.offset")), text(headers.get("__dlq.errors.message"))
        print(f"Dead letter for {text(letter.value())} (offset {offset}): {reason}")
        monitor.store_offsets(letter)


def main() -> None:
    set_up(connect())
    produce(TOPIC, [(None, job) for job in JOBS])
    shutdown = Shutdown()
    print(f"Queued {len(JOBS)} jobs. Press Ctrl-C to stop.")
    worker_config = CLIENT_CONFIG | {"group.id": GROUP, "share.acknowledgement.mode": "explicit"}
    # The dead-letter topic is an ordinary topic, which another application would usually consume.
    monitor_config = CLIENT_CONFIG | {
        "group.id": "example_monitor",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
    }
    with ShareConsumer(worker_config) as worker, Consumer(monitor_config) as monitor:
        worker.subscribe([TOPIC])
        monitor.subscribe([DEAD_LETTERS])
        while not shutdown.requested:
            poll_jobs(worker)
            poll_dead_letters(monitor)


if __name__ == "__main__":
    main()
