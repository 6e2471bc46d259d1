//! The roles of a node, and the rules that follow from them.
//!
//! | `process.roles` | `listeners` | `controller.listener.names` | `controller.quorum.voters`, if there are any |
//! |---|---|---|---|
//! | `broker` | for clients and brokers | how brokers reach controllers; none of `listeners` | without this node |
//! | `controller` | for controllers and brokers | all of `listeners` | with this node |
//! | both | both kinds | some of `listeners` | with this node |
//!
//! Source: Kafka `KafkaConfig.validateValues`.

use super::rules::Broken;
use super::{About, Notice, rule};
use crate::config::layers::BrokerLayers;
use crate::config::value::Voter;

/// The roles of a node, from `process.roles`. At least one is true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    /// It has partitions, and serves clients.
    pub broker: bool,
    /// It has the metadata log, and may become the active controller.
    pub controller: bool,
}

impl Roles {
    /// Both.
    pub const COMBINED: Self = Self { broker: true, controller: true };

    /// From `process.roles`, if that is set.
    pub(super) fn of(layers: BrokerLayers<'_>) -> Option<Self> {
        let roles = layers.list("process.roles")?;
        let has = |name: &str| roles.iter().any(|role| role == name);
        Some(Self { broker: has("broker"), controller: has("controller") })
    }
}

/// Checks that the configs of the quorum fit the roles of the node.
pub(super) fn check(layers: BrokerLayers<'_>, broken: &mut Broken, notices: &mut Vec<Notice>) {
    let roles = Roles::of(layers);
    broken.unless(
        roles.is_some(),
        rule(
            &["process.roles"],
            "process.roles is missing: set it to broker,controller, or to broker or controller for a single-role node",
        )
        .asking_for("process.roles"),
    );
    let voters = layers.list("controller.quorum.voters").unwrap_or_default();
    let servers = layers.list("controller.quorum.bootstrap.servers").unwrap_or_default();
    broken.unless(
        !voters.is_empty() || !servers.is_empty(),
        rule(
            &["controller.quorum.bootstrap.servers", "controller.quorum.voters"],
            "either controller.quorum.bootstrap.servers or controller.quorum.voters is required: set \
             controller.quorum.bootstrap.servers to the controller listener's host:port",
        ),
    );
    let ids: Vec<i32> = voters.iter().filter_map(|voter| Voter::parse(voter)).map(|voter| voter.id).collect();
    let Some(node_id) = layers.long_if_set("node.id") else {
        return broken.unless(
            false,
            rule(&["node.id"], "node.id is missing: set it to a unique number, such as 1").asking_for("node.id"),
        );
    };
    if node_id != layers.long("broker.id") {
        return broken.unless(
            false,
            rule(&["node.id", "broker.id"], "node.id and broker.id must be the same; broker.id can be removed"),
        );
    }
    broken.unless(node_id >= 0, rule(&["node.id"], "node.id must not be negative"));
    let is_voter = ids.iter().any(|id| i64::from(*id) == node_id);
    match roles {
        Some(Roles { controller: false, .. }) => {
            broken.unless(
                !is_voter,
                rule(
                    &["controller.quorum.voters"],
                    format!("controller.quorum.voters must not contain this node, {node_id}, which is only a broker"),
                ),
            );
            broken.unless(
                !layers.boolean("controller.quorum.auto.join.enable"),
                rule(
                    &["controller.quorum.auto.join.enable"],
                    "controller.quorum.auto.join.enable applies to controllers, but this node is only a broker",
                ),
            );
            let mut notice = |name: &str, about| notices.push(Notice { line: None, name: name.to_owned(), about });
            if layers.list("controller.listener.names").is_some_and(|names| names.len() > 1) {
                notice(
                    "controller.listener.names",
                    About::Other("a broker uses only the first name in the list".to_owned()),
                );
            }
            for name in crate::config::topic_rules::CONFIGS.into_iter().filter(|name| layers.file.contains_key(*name)) {
                notice(name, About::Other("only controllers use this config; set it on the controllers".to_owned()));
            }
            for name in ["num.partitions", "default.replication.factor"] {
                if layers.file.contains_key(name) {
                    notice(name, About::ForControllersToo);
                }
            }
        }
        _ => broken.unless(
            ids.is_empty() || is_voter,
            rule(
                &["controller.quorum.voters"],
                format!("controller.quorum.voters must contain this node, {node_id}, but has only {ids:?}"),
            ),
        ),
    }
}
