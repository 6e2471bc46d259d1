//! What a client may rely on, rule by rule: what Apache Kafka 4.3 answers, and Milena too.
//!
//! Most tests ask a [`TestNode`](node::TestNode): the whole broker without its sockets and threads, on a simulated disk
//! and with a clock that goes on only when there is nothing else to do. The crate `server` has the tests with sockets.
//! `docs/reference/kafka-differences.md` says where Milena answers differently from Apache Kafka on purpose.

extern crate milena_broker as broker;

mod batches;
mod cluster;
mod far_store;
mod node;
mod requests;

mod administration;
mod agreement;
mod compaction;
mod configs;
mod consumer_groups;
mod copies;
mod cordons;
mod corrupt_remote_reads;
mod corrupt_remote_segments;
mod decisions;
mod delegation_tokens;
mod effort;
mod failover;
mod far_tiers;
mod fetch;
mod files;
mod following;
mod forwarding;
mod framing;
mod full_disks;
mod full_replicas;
mod group_failover;
mod groups;
mod health_checks;
mod held_decision;
mod hostile;
mod idempotence;
mod joining;
mod kafkas_tiers;
mod known_bugs;
mod list_offsets;
mod log_dirs;
mod logged;
mod loggers;
mod logins;
mod lost_disks;
mod lost_ends;
mod metadata;
mod mounts;
mod moves;
mod offsets;
mod open_files;
mod peers;
mod produce;
mod quorum;
mod quotas;
mod recurring_failures;
mod released;
mod repair;
mod replication;
mod restart;
mod restores;
mod retention;
mod rights;
mod roles;
mod scrubber;
mod sessions;
mod share_groups;
mod slow_controller;
mod slow_tiers;
mod stalled_followers;
mod stopping;
mod streams_groups;
mod telemetry;
mod tiered_clusters;
mod tiered_retention;
mod tiers;
mod topic_rules;
mod topics;
mod transaction_failover;
mod transactional_offsets;
mod transactional_produce;
mod transactions;
mod voters;
mod watched;
