//! Broker configs of transactions and of idempotent producers.
//!
//! Source: Kafka `TransactionLogConfig`, `TransactionStateManagerConfig`, `AddPartitionsToTxnConfig`.

use super::prelude::*;

configs! { pub(super) static TRANSACTIONS, Kafka:
    "transaction.state.log.num.partitions", Int, "50", AtLeast(1), ReadOnly, Works,
        "Number of partitions for `__transaction_state`.";
    "transaction.state.log.replication.factor", Short, "3", AtLeast(1), ReadOnly, Works,
        "Replication factor for `__transaction_state`.";
    "transaction.state.log.min.isr", Int, "2", AtLeast(1), ReadOnly, Works,
        "`min.insync.replicas` of `__transaction_state`.";
    "transaction.state.log.segment.bytes", Int, "104857600", AtLeast(1), ReadOnly, Works,
        "Segment size of `__transaction_state`.";
    "transaction.state.log.load.buffer.size", Int, "5242880", AtLeast(1), ReadOnly, NotNeeded,
        "Bytes read at a time when a coordinator loads its partition. Milena always reads 4 MiB.";
    "transaction.max.timeout.ms", Int, "900000", AtLeast(1), ReadOnly, Works,
        "Maximum transaction timeout that a producer can request.";
    "transactional.id.expiration.ms", Int, "604800000", AtLeast(1), ReadOnly, Works,
        "Time after which an unused transactional ID expires.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, "10000", AtLeast(1), ReadOnly, Works,
        "How often the coordinator checks for transactions that have timed out.";
    "transaction.remove.expired.transaction.cleanup.interval.ms", Int, "3600000", AtLeast(1), ReadOnly, Works,
        "How often the coordinator checks for expired transactional IDs.";
    "transaction.partition.verification.enable", Boolean, "true", Any, ClusterWide, Works,
        "Whether the leader verifies that a partition is part of an open transaction before it accepts transactional \
         records.";
    "transaction.two.phase.commit.enable", Boolean, "false", Any, ReadOnly, Works,
        "Whether an external coordinator can complete a producer's transactions (two-phase commit).";
    "add.partitions.to.txn.retry.backoff.ms", Int, "20", AtLeast(1), ReadOnly, Works,
        "How long the broker waits before it retries adding a partition to a transaction.";
    "add.partitions.to.txn.retry.backoff.max.ms", Int, "100", AtLeast(0), ReadOnly, Works,
        "How long the broker keeps retrying to add a partition to a transaction.";
    "producer.id.expiration.ms", Int, "86400000", AtLeast(1), ClusterWide, Works,
        "Time after which a partition expires an inactive producer ID.";
}
