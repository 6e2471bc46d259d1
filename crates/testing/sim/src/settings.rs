//! The configuration of a node: what every run needs, and what its plan adds.

use metadata::config::{
    ServerConfig,
    properties::Properties,
    server::About,
    value::{Address, Voter},
};

use crate::plan::{Cluster, Workload};

/// Longer than any run, and than the clocks of two hosts are ever apart. A coordinator applies its own clock to the
/// transactions that it takes over.
pub(crate) const TRANSACTION_MS: i32 = 7_200_000;

/// The session timeout of consumer groups. It is short, so that members often lose their partitions.
pub(crate) const SESSION_MS: u64 = 3_000;

/// The directory of the remote store.
pub(crate) const ARCHIVE: &str = "/archive";

/// The configuration of the node on a host.
pub(crate) fn node_config(host: usize, plan: &Cluster) -> Result<ServerConfig, String> {
    let mut file = Properties::default();
    let mut set = |name: &str, value: &str| file.set(name, value);
    let (id, node, is_cluster) = (host + 1, &plan.nodes[host], plan.nodes.len() > 1);
    set("node.id", &id.to_string());
    if node.broker_only {
        set("process.roles", "broker");
        set("listeners", &format!("PLAINTEXT://127.0.0.{id}:9092"));
    } else {
        set("process.roles", "broker,controller");
        set("listeners", &format!("PLAINTEXT://127.0.0.{id}:9092,CONTROLLER://127.0.0.{id}:9093"));
    }
    set("controller.listener.names", "CONTROLLER");
    set("controller.quorum.bootstrap.servers", &format!("127.0.0.{id}:9093"));
    if is_cluster && plan.dynamic_quorum {
        set("controller.quorum.auto.join.enable", "true");
    }
    set("log.dirs", &(0..=node.extra_dirs).map(|dir| format!("/disk-{dir}")).collect::<Vec<_>>().join(","));
    if let Some(rack) = node.rack {
        set("broker.rack", &format!("rack-{rack}"));
    }
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        set(&format!("{topic}.num.partitions"), "1");
        set(&format!("{topic}.replication.factor"), if plan.nodes.len() >= 3 { "3" } else { "1" });
    }
    set("transaction.state.log.min.isr", "1");
    set("transaction.max.timeout.ms", &TRANSACTION_MS.to_string());
    set("share.coordinator.state.topic.min.isr", "1");
    set("group.initial.rebalance.delay.ms", "0");
    set("group.consumer.min.session.timeout.ms", "1000");
    set("group.consumer.session.timeout.ms", &SESSION_MS.to_string());
    set("group.consumer.min.heartbeat.interval.ms", "100");
    set("group.consumer.heartbeat.interval.ms", "500");
    set("group.consumer.assignment.interval.ms", "100");
    set("group.share.assignment.interval.ms", "100");
    set("group.share.min.record.lock.duration.ms", "1000");
    set("group.share.record.lock.duration.ms", "2000");
    set("group.share.delivery.count.limit", "10");
    set("group.share.initialize.retry.interval.ms", "1000");
    set("auto.create.topics.enable", "false");
    set("log.retention.ms", "-1");
    // Compaction pauses for this long after every start.
    set("log.retention.check.interval.ms", "500");
    set("log.cleaner.min.cleanable.ratio", "0");
    if plan.workloads.iter().any(|workload| matches!(workload, Workload::Authorize { .. })) {
        set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        // The nodes and all other clients.
        set("super.users", "User:ANONYMOUS");
    }
    if plan.remote_store.is_some() {
        set("milena.remote.storage", ARCHIVE);
    }
    plan.configs.iter().for_each(|(name, value)| set(name, value));

    let (config, notices) = ServerConfig::from_properties(&file);
    if let Some(unknown) = notices.iter().find(|notice| matches!(notice.about, About::Unknown { .. })) {
        return Err(format!("unknown config {}", unknown.name));
    }
    let mut config = config.map_err(|errors| format!("invalid configs: {errors:?}"))?;
    // Producers run out of epochs after three transactions, and nodes out of producer IDs.
    (config.producer_epoch_max, config.producer_ids_per_block) = (4, 3);
    if is_cluster {
        let controllers = (1..).zip(&plan.nodes).filter(|(_, node)| !node.broker_only);
        let voters =
            controllers.map(|(id, _)| Voter { id, address: Address { host: format!("127.0.0.{id}"), port: 9093 } });
        (config.quorum_voters, config.quorum_bootstrap_servers) = match plan.dynamic_quorum {
            true => (Vec::new(), voters.map(|voter| voter.address).collect()),
            false => (voters.collect(), Vec::new()),
        };
    }
    Ok(config)
}
