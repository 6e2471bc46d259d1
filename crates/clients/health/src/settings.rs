//! The configs of brokers and topics that decide how bad a problem is, and what helps.

use client::{
    Admin,
    admin::{AdminError, ConfigResource, ResourceType},
};
use metadata::{
    mirror::{TOPIC_CONFIG, TopicMirror, TopicState},
    racks::{MIN_INSYNC_RACKS, ReplicaRacks},
};
use protocol::{sorted::SortedMap, types::BrokerId};

/// What the file of a broker says about the whole cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The ids in `controller.quorum.voters`.
    pub(crate) voters: Vec<BrokerId>,
    /// The highest replication factor for new topics, and the config that asks for it.
    pub(crate) factor: Option<(usize, &'static str)>,
}

impl Settings {
    pub(crate) async fn of(admin: &Admin, id: BrokerId) -> Result<Self, AdminError> {
        const NAMES: [&str; 3] =
            ["controller.quorum.voters", "default.replication.factor", "offsets.topic.replication.factor"];
        let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
        let found = admin.describe_configs(&resource, Some(&NAMES), false).await?;
        let value = |name: &str| found.iter().find(|entry| entry.name == name)?.value.as_deref();
        let voters = value(NAMES[0]).into_iter().flat_map(|voters| voters.split(','));
        let voters = voters.filter_map(|voter| voter.split_once('@')?.0.trim().parse().ok().map(BrokerId));
        let factor = NAMES[1..].iter().filter_map(|name| Some((value(name)?.parse().ok()?, *name))).max();
        Ok(Self { voters: voters.collect(), factor })
    }
}

/// What the ISR needs for writes with `acks=all`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MinIsr {
    /// `min.insync.replicas`.
    pub replicas: usize,
    /// `milena.min.insync.racks`.
    pub racks: usize,
}

impl MinIsr {
    /// Without a requirement on racks.
    pub const fn of(replicas: usize) -> Self {
        Self { replicas, racks: 1 }
    }

    /// Whether the replicas `in_sync` can acknowledge writes after some brokers are lost.
    pub(crate) fn is_met_without(
        self,
        in_sync: &[BrokerId],
        racks: &ReplicaRacks,
        is_lost: impl Fn(BrokerId) -> bool,
    ) -> bool {
        in_sync.iter().filter(|id| !is_lost(**id)).count() >= self.replicas
            && racks.satisfy(self.racks, |id| !is_lost(id) && in_sync.contains(&id))
    }
}

/// The configs of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicSettings {
    pub(crate) min_isr: usize,
    pub(crate) min_racks: usize,
    /// Whether `cleanup.policy` lets records be deleted by their age or offset.
    pub(crate) can_delete: bool,
    /// Whether an old record may be the last value of its key.
    pub(crate) is_compacted: bool,
    /// Whether a remote store may have its old segments.
    pub(crate) is_tiered: bool,
    /// `remote.log.copy.disable`.
    pub(crate) is_copy_disabled: bool,
    /// Unless `unclean.leader.election.enable` is known to be false.
    pub(crate) may_elect_unclean: bool,
    pub(crate) mirror_state: Option<TopicState>,
}

impl TopicSettings {
    pub fn minimum(&self) -> MinIsr {
        MinIsr { replicas: self.min_isr, racks: self.min_racks }
    }

    pub async fn of(admin: &Admin, topics: &[&str]) -> Result<SortedMap<String, Self>, AdminError> {
        let names = [
            "min.insync.replicas",
            "cleanup.policy",
            "remote.storage.enable",
            "remote.log.copy.disable",
            "unclean.leader.election.enable",
            MIN_INSYNC_RACKS,
            TOPIC_CONFIG,
        ];
        let found = admin.describe_topic_configs(topics, names).await?;
        let settings = found.into_iter().filter_map(|(topic, values)| {
            let [min_isr, policy, is_tiered, is_disabled, unclean, min_racks, mirror] = values;
            let mirror_state = mirror.parse().ok().map(|mirror: TopicMirror| mirror.state);
            // Apache Kafka does not have this config.
            let min_racks = min_racks.trim().parse().unwrap_or(1);
            let [is_tiered, is_copy_disabled] = [is_tiered, is_disabled].map(|flag| flag.eq_ignore_ascii_case("true"));
            let (min_isr, can_delete) = (min_isr.parse().ok()?, policy.contains("delete"));
            let (is_compacted, may_elect_unclean) =
                (policy.contains("compact"), !unclean.eq_ignore_ascii_case("false"));
            Some((
                topic,
                Self {
                    min_isr,
                    min_racks,
                    can_delete,
                    is_compacted,
                    is_tiered,
                    is_copy_disabled,
                    may_elect_unclean,
                    mirror_state,
                },
            ))
        });
        Ok(settings.collect())
    }
}
