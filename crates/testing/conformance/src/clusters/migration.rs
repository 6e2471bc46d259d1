//! What Apache Kafka 4.4 adds, while its nodes become Milena's and go back: an ACL that denies an address range, a
//! dead-letter queue with a running consumer, and a new topic config.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use testkit::{
    process::{self, Background},
    wait::wait_until,
};

use super::cluster::{Cluster, NODE_TIMEOUT, SCRAM};

/// Broker configs. Frequent snapshots show whether a node drops metadata that it has replayed.
pub(super) const PROPERTIES: &str =
    "share.coordinator.state.topic.num.partitions=2\nmetadata.log.max.record.bytes.between.snapshots=2048\n";

const JOBS_PER_ROUND: usize = 20;

/// The configs that must survive, by resource.
const CONFIGS: [(&str, &str); 5] = [
    ("topic dlq.jobs", "errors.deadletterqueue.group.enable=true"),
    ("topic limited", "max.decompressed.message.bytes=1000"),
    ("group workers", "errors.deadletterqueue.topic.name=dlq.jobs"),
    ("group workers", "errors.deadletterqueue.copy.record.enable=true"),
    ("group workers", "share.auto.offset.reset=earliest"),
];

pub(super) struct Migration {
    /// Rejects every job.
    _worker: Background,
    acls: BTreeSet<String>,
    jobs: usize,
}

impl Migration {
    pub(super) fn create(cluster: &Cluster) -> Result<Self> {
        cluster.cli("topic create jobs dlq.jobs limited -p 3", "")?;
        for (resource, config) in CONFIGS {
            cluster.cli(&format!("config alter {resource} --set {config}"), "")?;
        }
        let grant = format!("acl add User:{} write topic limited", SCRAM.user);
        cluster.cli(&grant, "")?;
        cluster.cli(&format!("{grant} --deny --from 127.0.0.0/24"), "")?;
        let mut worker = cluster.tool_command("console-share-consumer");
        let worker = Background::start(worker.args(["--topic", "jobs", "--group", "workers", "--reject"]))?;
        Ok(Self { _worker: worker, acls: acls(cluster)?, jobs: 0 })
    }

    /// Checks that every node has the ACLs and configs, and that new jobs get their dead letters.
    pub(super) fn round(&mut self, cluster: &Cluster) -> Result<()> {
        let now = acls(cluster)?;
        ensure!(now == self.acls, "the ACLs were {:?}, and are {now:?}", self.acls);
        for (resource, config) in CONFIGS {
            let described = cluster.cli(&format!("config describe {resource}"), "")?;
            let is_kept = |line: &str| line.split_whitespace().take(2).eq(config.split('='));
            ensure!(described.lines().any(is_kept), "{resource} has lost {config}: {described}");
        }
        for partition in 0..3 {
            let mut produce = cluster.client_command(&format!("produce limited -p {partition} --no-idempotence"));
            let refusal = process::run(&mut produce, "denied", NODE_TIMEOUT)?.success().err();
            let is_denied = refusal.as_ref().is_some_and(|error| format!("{error:#}").contains("authoriz"));
            ensure!(is_denied, "the denied range can write to limited-{partition}: {refusal:?}");
        }

        for (partition, first) in (self.jobs..).step_by(JOBS_PER_ROUND).take(3).enumerate() {
            let jobs: String = (first..first + JOBS_PER_ROUND).map(|job| format!("{job}\n")).collect();
            cluster.cli(&format!("produce jobs -p {partition}"), &jobs)?;
            self.jobs += JOBS_PER_ROUND;
        }
        wait_until("a dead letter for every job", NODE_TIMEOUT, || {
            let letters = cluster.cli("consume dlq.jobs --format %v\\n", "").ok()?;
            let letters: BTreeSet<usize> = letters.lines().filter_map(|job| job.parse().ok()).collect();
            letters.into_iter().eq(0..self.jobs).then_some(())
        })
    }
}

fn acls(cluster: &Cluster) -> Result<BTreeSet<String>> {
    Ok(cluster.cli("acl list", "")?.lines().map(str::to_owned).collect())
}
