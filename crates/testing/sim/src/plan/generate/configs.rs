//! The broker configs of a generated plan.

use metadata::impairment::DETECTION_ENABLE;

use super::Generator;
use crate::plan::{Feature::*, MIN_INSYNC_RACKS};

pub(super) const SHORT_SESSION_MS: u64 = 3000;

impl Generator<'_> {
    fn set(&mut self, name: &str, choices: &[&str]) {
        let value = self.pick(choices);
        self.cluster.configs.insert(name.to_owned(), value.to_owned());
    }

    pub(super) fn add_configs(&mut self) {
        // The defaults, which most runs would spend waiting for, are 2, 9 and 30 seconds.
        let is_impaired = self.has_any(&[BlockedListeners, StalledDisks]);
        if self.hosts() > 1 && (is_impaired || self.has_any(&[Mirrors, Racks, UncleanElections]) || self.chance(90)) {
            self.set("broker.heartbeat.interval.ms", &["1000"]);
            self.set("broker.session.timeout.ms", &[&SHORT_SESSION_MS.to_string()]);
            self.set("replica.lag.time.max.ms", if is_impaired { &["4000", "30000"] } else { &["4000"] });
        }
        if self.hosts() > 1 && !is_impaired {
            // Probes would absorb many of the crashes that wait for a number of writes.
            self.set(DETECTION_ENABLE, &["false", "false", "true"]);
        }
        if self.has(Racks) && self.rng.bool() {
            self.cluster.dynamic_configs.insert(MIN_INSYNC_RACKS.to_owned(), self.min_insync_racks.to_string());
        }
        self.set("log.index.interval.bytes", &["100", "4096"]);
        self.set("log.segment.delete.delay.ms", &["100", "60000"]);
        self.set("log.cleaner.backoff.ms", &["300", "1000"]);
        if self.has_any(&[Groups, Transactions]) {
            self.set("offsets.topic.num.partitions", &["1", "1", "3"]);
            self.set("transaction.state.log.num.partitions", &["1", "1", "3"]);
        }
        if self.chance(40) {
            self.set("metadata.log.max.record.bytes.between.snapshots", &["1500"]);
            // With the smaller size, the log soon begins with a snapshot.
            self.set("metadata.max.retention.bytes", &["5000", "5000", "104857600"]);
        }
        if self.has(Corruption) {
            // Only batches below the saved recovery point are corrupted.
            self.set("log.flush.offset.checkpoint.interval.ms", &["500"]);
            self.set("milena.scrub.interval.ms", &["1000", "4000"]);
        } else {
            self.set("log.flush.offset.checkpoint.interval.ms", &["500", "60000"]);
            self.set("milena.scrub.bytes.per.second", &["0", "0", "10000", "4194304"]);
            self.set("milena.scrub.interval.ms", &["1000", "60000"]);
        }
        if self.has(LogDirs) {
            self.set("replica.alter.log.dirs.io.max.bytes.per.second", &["10000", "9223372036854775807"]);
        }
        if self.has(FullDisks) {
            self.set("milena.disk.reserve.bytes", &["20000", "67108864"]);
        }
        if self.has(Tiers) {
            self.set("remote.log.manager.task.interval.ms", &["100", "500"]);
            self.set("log.retention.check.interval.ms", &["100", "500"]);
            self.set("rlmm.config.remote.log.metadata.topic.num.partitions", &["1", "1", "3"]);
            for pool in ["manager.copier.thread.pool.size", "manager.expiration.thread.pool.size", "reader.threads"] {
                self.set(&format!("remote.log.{pool}"), &["1", "1", "3"]);
            }
        }
        if self.has(Mirrors) {
            self.add_mirror_configs();
        }
    }

    /// These runs need much simulated time, so idle workers wake up rarely.
    fn add_mirror_configs(&mut self) {
        self.set("offsets.topic.num.partitions", &["2"]);
        self.set("transaction.state.log.num.partitions", &["1"]);
        self.set("replica.fetch.wait.max.ms", &["1500"]);
        self.set("log.cleaner.backoff.ms", &["2000"]);
        self.set("log.retention.check.interval.ms", &["2000"]);
        self.set("remote.log.manager.task.interval.ms", &["2000"]);
        self.set("milena.scrub.interval.ms", &[if self.has(Corruption) { "8000" } else { "60000" }]);
        self.set("milena.durability", &["power-loss"]);
        self.set("default.replication.factor", &[&self.hosts().min(3).to_string()]);
        self.set("min.insync.replicas", &[if self.hosts() > 1 { "2" } else { "1" }]);
    }
}
