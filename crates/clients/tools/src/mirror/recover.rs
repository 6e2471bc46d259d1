//! Deletes the records of mirror topics that the source does not have, so that copying can continue.

use std::{convert::Infallible, time::Duration};

use client::{Admin, admin::OffsetSpec};
use health::problems::can_fix;
use metadata::mirror::{Patterns, Phase, TopicMirror, TopicState, Truncation};
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    status::MirrorFaultKind,
    types::{LeaderEpoch, Offset, TopicPartition, Uuid},
};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use tools_common::{Change, Error, Plan, Progress, Resource, ResultExt as _, ToJson, Value, cancellable, stale};

use super::{
    Mirror, MirrorGuard, MirrorPartition, MirrorTopic, Waiting,
    recover_groups::{LoweredGroup, groups_to_lower},
    report::names_of_orphans,
    transition::{confirm, poll, reasons, update},
};

/// How many partitions of a topic one run truncates, which keeps the config within its size limit.
const TRUNCATIONS_MAX: usize = 1000;

/// A leader polls its source at least every five seconds.
const SOURCE_AGE_MAX_MS: u64 = 7000;

/// How long the leaders have to report again, just before the plan is applied.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// The records to delete at the end of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cut {
    pub partition: TopicPartition,
    pub from: Offset,
    /// The high watermark.
    pub end: Offset,
    /// The log start offset, if some records are corrupt.
    pub(super) start_with_holes: Option<Offset>,
}

/// Why truncation is not enough for a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecopyReason {
    #[error("it was recreated at the source")]
    Recreated,
    #[error("it may have missed tombstones or transaction markers")]
    MissedCompaction,
    #[error("it is compacted, so diverged records may have replaced older ones")]
    Compacted,
    #[error("it diverges within its remote segments")]
    BeforeLocalLog,
}

/// A topic to delete, which the mirror then creates and copies again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recopy {
    pub topic: String,
    id: Uuid,
    pub reason: RecopyReason,
    /// By partition, where the records begin that the source does not have.
    pub diverged: Vec<(i32, Offset)>,
}

#[derive(Debug)]
pub struct RecoverPlan {
    pub mirror: String,
    pub cuts: Vec<Cut>,
    pub recopies: Vec<Recopy>,
    pub groups: Vec<LoweredGroup>,
    /// The failed partitions that this plan does not fix, with their reasons.
    pub remaining: Vec<String>,
    /// The topics whose records are all stranded here, because the source does not have them. They stay as they are.
    pub not_at_source: Vec<String>,
    patterns: Option<Patterns>,
    timeout: Duration,
    is_applied: bool,
}

impl RecoverPlan {
    pub async fn new(
        admin: &Admin,
        name: &str,
        patterns: Option<&Patterns>,
        timeout: Duration,
        progress: &dyn Progress<Waiting>,
    ) -> Result<Self, Error> {
        let mirror = compared(admin, name, patterns, timeout, progress).await?;
        let mut plan = Self::of(admin, &mirror, patterns, timeout).await?;
        plan.groups = groups_to_lower(admin, &plan.cuts).await?;
        Ok(plan)
    }

    async fn of(admin: &Admin, mirror: &Mirror, patterns: Option<&Patterns>, timeout: Duration) -> Result<Self, Error> {
        let topics = mirror.select(patterns)?.into_iter().filter(|topic| topic.is_copying()).collect::<Vec<_>>();
        let diverged = topics.iter().flat_map(|topic| cuts_of(topic)).collect::<Vec<_>>();
        let mut names = diverged.iter().map(|cut| &*cut.partition.topic).collect::<Vec<_>>();
        names.dedup();
        let policies = admin.describe_topic_configs(&names, ["cleanup.policy", "remote.storage.enable"]).await?;
        let places = diverged.iter().map(|cut| (cut.partition.clone(), OffsetSpec::EarliestLocal)).collect();
        let starts = admin.list_offsets(&places).await?;
        let (mut cuts, mut recopies, mut others) = (Vec::new(), Vec::new(), Vec::new());
        for topic in topics {
            let has_fault = |kind| topic.partitions.iter().any(|it| it.fault().is_some_and(|fault| fault.kind == kind));
            let own = cuts_of(topic).collect::<Vec<_>>();
            let mut is_before_local_log = false;
            for Cut { partition, from, .. } in &own {
                let start = starts.get(partition).copied().unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
                is_before_local_log |=
                    *from <= start.prefixed(format!("cannot get the start offset of {partition}"))?.offset;
            }
            let is_compacted = policies.get(&topic.name).is_some_and(|[policy, _]| policy.contains("compact"));
            let is_tiered = policies.get(&topic.name).is_some_and(|[_, tiered]| tiered.eq_ignore_ascii_case("true"));
            // Deleting the topic would also delete the partitions that the source cannot replace.
            let is_replaceable = topic.partitions.iter().all(|it| it.fault().is_none_or(|fault| can_fix(fault.kind)));
            let reason = [
                (has_fault(MirrorFaultKind::TopicRecreated), RecopyReason::Recreated),
                (has_fault(MirrorFaultKind::MissedCompaction), RecopyReason::MissedCompaction),
                (is_compacted, RecopyReason::Compacted),
                (is_tiered && is_before_local_log, RecopyReason::BeforeLocalLog),
            ];
            match reason.into_iter().find(|(applies, _)| *applies) {
                Some(_) if !is_replaceable => {
                    others.extend(topic.partitions.iter().map(|partition| (topic, partition)))
                }
                Some(_) if mirror.config.phase != Phase::Active || !mirror.config.owns(&topic.name) => {
                    let (mirror, topic) = (mirror.name().to_owned(), topic.name.clone());
                    return Err(MirrorGuard::WouldNotRecopy { mirror, topic }.into());
                }
                Some((_, reason)) => recopies.push(Recopy {
                    topic: topic.name.clone(),
                    id: topic.id,
                    reason,
                    diverged: own.iter().map(|cut| (cut.partition.partition, cut.from)).collect(),
                }),
                None => {
                    let own = &own[..own.len().min(TRUNCATIONS_MAX)];
                    let is_cut = |index| own.binary_search_by_key(&index, |cut| cut.partition.partition).is_ok();
                    others.extend(
                        topic.partitions.iter().filter(|it| !is_cut(it.index)).map(|partition| (topic, partition)),
                    );
                    cuts.extend_from_slice(own);
                }
            }
        }
        Ok(Self {
            mirror: mirror.name().to_owned(),
            cuts,
            recopies,
            groups: Vec::new(),
            remaining: reasons(others.into_iter(), |_, partition| partition.reason()),
            not_at_source: names_of_orphans(mirror.select(patterns)?.into_iter()),
            patterns: patterns.cloned(),
            timeout,
            is_applied: false,
        })
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cuts.is_empty() && self.recopies.is_empty()
    }

    async fn recover(&mut self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        let name = self.mirror.clone();
        let mirror =
            compared(admin, &name, self.patterns.as_ref(), self.timeout.min(RECHECK_TIMEOUT), progress).await?;
        let current = Self::of(admin, &mirror, self.patterns.as_ref(), self.timeout).await?;
        if (&current.cuts, &current.recopies) != (&self.cuts, &self.recopies) {
            return Err(stale(format!("mirror '{name}'")));
        }
        // Lowered first: an offset beyond the cut would skip the records that are copied there next.
        self.groups = groups_to_lower(admin, &self.cuts).await?;
        self.is_applied = true;
        for LoweredGroup { id, is_share, offsets } in &self.groups {
            match is_share {
                true => admin.set_share_offsets(id, offsets).await,
                false => {
                    admin
                        .set_offsets(id, &offsets.iter().map(|(name, at)| (name.clone(), (*at).into())).collect())
                        .await
                }
            }
            .about(Resource::group(id))?;
        }
        let truncations = self.cuts.chunk_by(|a, b| a.partition.topic == b.partition.topic).filter_map(|cuts| {
            let topic = mirror.topics.iter().find(|topic| topic.name == *cuts[0].partition.topic)?;
            Some((topic.name.clone(), truncations_of(topic, cuts)))
        });
        let truncations = truncations.collect::<SortedMap<_, _>>();
        // The controller checks the leader epochs, so a newer revision with other findings does no harm.
        let next = |topic: &str, current: Option<&TopicMirror>| Some(with_truncations(current?, &truncations[topic]));
        let revisions = update(admin, truncations.keys().cloned().collect(), next).await?;
        let topics = self.recopies.iter().map(|recopy| &*recopy.topic).collect::<Vec<_>>();
        if !topics.is_empty() {
            for (topic, result) in admin.delete_topics(&topics).await? {
                result.about(Resource::topic(topic))?;
            }
        }
        let unfinished = |topic: &MirrorTopic, partition: &MirrorPartition| {
            let is_cut = topic.mirror.truncations.contains_key(&partition.index);
            let is_done =
                partition.status.as_ref().is_some_and(|status| status.is_settled) && partition.diverged_at().is_none();
            let is_aligning = topic.mirror.state == TopicState::LogAlignment && self.remaining.is_empty();
            (is_cut && !is_done || is_aligning).then_some("the replicas are still truncating")
        };
        confirm(admin, &name, &revisions, self.timeout, progress, unfinished).await?;
        let uncreated = |mirror: &Mirror, _| {
            let is_back =
                |recopy: &Recopy| mirror.topics.iter().any(|it| it.name == recopy.topic && it.id != recopy.id);
            let missing = self.recopies.iter().filter(|recopy| !is_back(recopy));
            Ok(missing.map(|recopy| format!("{}: not created again yet", recopy.topic)).collect())
        };
        match poll(admin, &name, Instant::now() + self.timeout, progress, uncreated).await? {
            (_, reasons) if reasons.is_empty() => Ok(()),
            (_, reasons) => Err(MirrorGuard::Unconfirmed { mirror: name, reasons }.into()),
        }
    }
}

/// Waits until every partition has either passed or failed the comparison with its source.
async fn compared(
    admin: &Admin,
    name: &str,
    patterns: Option<&Patterns>,
    timeout: Duration,
    progress: &dyn Progress<Waiting>,
) -> Result<Mirror, Error> {
    let uncompared = |mirror: &Mirror, _| {
        let topics = mirror.select(patterns)?.into_iter().filter(|topic| topic.is_copying());
        let partitions = topics
            .flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
            .collect::<Vec<_>>();
        let lines = reasons(partitions.iter().copied(), |topic, partition| {
            let status = partition.status.as_ref().filter(|status| status.revision == topic.mirror.revision);
            let is_known = status.is_some_and(|status| match &status.fault {
                Some(fault) => fault.kind.needs_operator(),
                None => status.is_settled && status.source_offset.is_some(),
            });
            if is_outdated(partition) {
                return Some("the source has stopped responding since the comparison".to_owned());
            }
            (!is_known).then(|| partition.reason().unwrap_or_else(|| "the comparison is in progress".to_owned()))
        });
        // Truncating would spread to the source, which still copies from this cluster.
        let is_mirrored = |partition: &MirrorPartition| {
            partition.fault().is_some_and(|fault| fault.kind == MirrorFaultKind::SourceIsMirror)
        };
        match partitions.iter().any(|(_, partition)| is_mirrored(partition)) {
            true => Err(MirrorGuard::NotCompared { mirror: name.to_owned(), reasons: lines }.into()),
            false => Ok(lines),
        }
    };
    match poll(admin, name, Instant::now() + timeout, progress, uncompared).await? {
        (mirror, reasons) if reasons.is_empty() => Ok(mirror),
        (_, reasons) => Err(MirrorGuard::NotCompared { mirror: name.to_owned(), reasons }.into()),
    }
}

/// Whether the source has fallen silent since a comparison failed. The records to delete may then be the last copy.
fn is_outdated(partition: &MirrorPartition) -> bool {
    partition
        .fault()
        .is_some_and(|fault| matches!(fault.kind, MirrorFaultKind::Diverged { .. } | MirrorFaultKind::MissedCompaction))
        && partition.status.as_ref().and_then(|status| status.source_age_ms).is_none_or(|age| age > SOURCE_AGE_MAX_MS)
}

fn cuts_of(topic: &MirrorTopic) -> impl Iterator<Item = Cut> {
    topic.partitions.iter().filter_map(|partition| {
        let (from, status) = (partition.diverged_at()?, partition.status.as_ref()?);
        let offsets = status.stable_offsets.as_ref().filter(|_| status.has_holes == Some(true));
        Some(Cut {
            partition: TopicPartition::new(&*topic.name, partition.index),
            from,
            end: status.destination_offset.max(from),
            start_with_holes: offsets.map(|offsets| offsets.start),
        })
    })
}

fn truncations_of(topic: &MirrorTopic, cuts: &[Cut]) -> Vec<(i32, Truncation)> {
    let truncation = |cut: &Cut| {
        let at = topic.partitions.binary_search_by_key(&cut.partition.partition, |partition| partition.index).ok()?;
        let leader_epoch = LeaderEpoch(topic.partitions[at].leader_epoch.0.saturating_add(1));
        Some((cut.partition.partition, Truncation { offset: cut.from, leader_epoch }))
    };
    cuts.iter().filter_map(truncation).collect()
}

/// The revision that has them. Earlier truncations stay while there is space, for replicas that have not applied them.
fn with_truncations(current: &TopicMirror, truncations: &[(i32, Truncation)]) -> TopicMirror {
    if truncations.iter().all(|(partition, truncation)| current.truncations.get(partition) == Some(truncation)) {
        return current.clone();
    }
    let mut next = current.next(current.state);
    if next.truncations.len() + truncations.len() > TRUNCATIONS_MAX {
        next.truncations.clear();
    }
    truncations.iter().for_each(|(partition, truncation)| next.truncate(*partition, *truncation));
    next
}

impl Plan for &mut RecoverPlan {
    type Warning = Infallible;
    type Event = Waiting;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let cuts = self.cuts.iter().map(|cut| Change::new(&cut.partition, cut.end.into(), cut.from.into()));
        let recopies =
            self.recopies.iter().map(|it| Change::new(&it.topic, Value::State("FAILED"), Value::State("copied again")));
        cuts.chain(recopies).collect()
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        cancellable(progress, self.recover(admin, progress)).await
    }
}

impl ToJson for RecoverPlan {
    fn to_json(&self) -> Json {
        let cuts = self.cuts.iter().map(|Cut { partition, from, end, .. }| {
            json!({ "topic": partition.topic, "partition": partition.partition, "diverged_at": from.0, "end_offset": end.0 })
        });
        let recopies = self.recopies.iter().map(|it| {
            let diverged =
                it.diverged.iter().map(|(partition, at)| json!({ "partition": partition, "diverged_at": at.0 }));
            json!({ "topic": it.topic, "reason": it.reason.to_string(), "partitions": diverged.collect::<Json>() })
        });
        json!({
            "mirror": self.mirror,
            "executed": self.is_applied,
            "truncated_partitions": cuts.collect::<Json>(),
            "recopied_topics": recopies.collect::<Json>(),
            "lowered_groups": self.groups.iter().map(|group| &*group.id).collect::<Json>(),
            "still_failed": self.remaining,
            "not_at_source": self.not_at_source,
        })
    }
}
