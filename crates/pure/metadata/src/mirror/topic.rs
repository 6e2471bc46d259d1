//! The topic config `milena.mirror`, such as `name=dr,state=MIRRORING,revision=3,source.topic.id=...`.

use std::{fmt, str::FromStr};

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Offset, Timestamp, Uuid},
};

use super::Findings;
use crate::image::{Configs, Image};

pub const TOPIC_CONFIG: &str = "milena.mirror";

/// What the leaders of a mirror topic have to do. `FAILED` is computed from their status, and never stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicState {
    /// An existing topic has joined the mirror. Leaders compare their logs with the source's.
    LogAlignment,
    Mirroring,
    Paused,
    /// Leaders abort open transactions and append a producer reset.
    Stopping,
    /// The topic is writable, and nothing is copied.
    Stopped,
}

impl TopicState {
    pub const ALL: [Self; 5] = [Self::LogAlignment, Self::Mirroring, Self::Paused, Self::Stopping, Self::Stopped];

    /// The name in KIP-1279.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LogAlignment => "LOG_ALIGNMENT",
            Self::Mirroring => "MIRRORING",
            Self::Paused => "PAUSED",
            Self::Stopping => "STOPPING",
            Self::Stopped => "STOPPED",
        }
    }
}

impl fmt::Display for TopicState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An operator's permission to delete a partition's records from `offset` on.
///
/// It covers only batches written before `leader_epoch`, so records copied after the truncation are never affected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncation {
    pub offset: Offset,
    /// A request names the partition's next leader epoch, which the controller then starts.
    pub leader_epoch: LeaderEpoch,
}

impl Truncation {
    /// Whether it deletes the end of a log whose last record has `epoch`, and precedes `end`. An unknown epoch proves
    /// nothing: the records may have been written after the truncation.
    #[must_use]
    pub fn surely_shortens(self, epoch: LeaderEpoch, end: Offset) -> bool {
        (LeaderEpoch(0)..self.leader_epoch).contains(&epoch) && self.offset < end
    }
}

/// A topic's membership in a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicMirror {
    pub name: String,
    pub state: TopicState,
    /// Starts at 1. The controller accepts only the next revision, so a change based on a stale value fails.
    pub revision: u64,
    /// `None` until it is known, and for sources without topic IDs.
    pub source_topic_id: Option<Uuid>,
    /// When the topic passed `LOG_ALIGNMENT`; `None` if the mirror created it.
    pub aligned_at: Option<Timestamp>,
    /// By partition.
    pub truncations: SortedMap<i32, Truncation>,
    pub findings: Findings,
    /// Whether the source has deleted the topic. It stays set after a stop, so that no mirror copies the topic back.
    pub is_orphan: bool,
    /// In `STOPPING`, the partitions that have yet to reset their producers; `None` for all. The others are writable.
    pub unfinished: Option<SortedSet<i32>>,
}

impl TopicMirror {
    #[must_use]
    pub fn new(name: impl Into<String>, state: TopicState) -> Self {
        Self {
            name: name.into(),
            state,
            revision: 1,
            source_topic_id: None,
            aligned_at: None,
            truncations: SortedMap::new(),
            findings: Findings::default(),
            is_orphan: false,
            unfinished: None,
        }
    }

    /// From a topic's dynamic configs. The controller stores only valid values.
    #[must_use]
    pub fn from_configs(configs: &Configs) -> Option<Self> {
        configs.get(TOPIC_CONFIG)?.parse().ok()
    }

    #[must_use]
    pub fn of_topic(image: &Image, topic: &str) -> Option<Self> {
        Self::from_configs(image.configs.topic(topic)?)
    }

    /// The next revision, in `state`.
    #[must_use]
    pub fn next(&self, state: TopicState) -> Self {
        let unfinished = self.unfinished.clone().filter(|_| state == TopicState::Stopping);
        Self { state, revision: self.revision.saturating_add(1), unfinished, ..self.clone() }
    }

    /// The revision with which a writable topic joins the mirror `name`.
    #[must_use]
    pub fn joining(current: Option<&Self>, name: &str) -> Self {
        let revision = current.map_or(1, |stopped| stopped.revision.saturating_add(1));
        Self { revision, ..Self::new(name, TopicState::LogAlignment) }
    }

    /// Allows a truncation, which ends the partition's divergence.
    pub fn truncate(&mut self, partition: i32, truncation: Truncation) {
        self.truncations.insert(partition, truncation);
        self.findings.forget_failures(partition);
    }

    /// The topic's state, except for a partition that has stopped before the others.
    #[must_use]
    pub fn state_of(&self, partition: i32) -> TopicState {
        let has_stopped = self.unfinished.as_ref().is_some_and(|unfinished| !unfinished.contains(&partition));
        if has_stopped { TopicState::Stopped } else { self.state }
    }

    /// Whether records may still arrive from the source.
    #[must_use]
    pub fn is_copying(&self) -> bool {
        self.state < TopicState::Stopping
    }

    /// Whether clients may not write to some or all partitions.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.state != TopicState::Stopped
    }
}

impl fmt::Display for TopicMirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "name={},state={},revision={}", self.name, self.state, self.revision)?;
        if let Some(id) = self.source_topic_id {
            write!(f, ",source.topic.id={id}")?;
        }
        if let Some(at) = self.aligned_at {
            write!(f, ",aligned={}", at.0)?;
        }
        for (index, (partition, truncation)) in self.truncations.iter().enumerate() {
            let separator = if index == 0 { ",truncate=" } else { ";" };
            write!(f, "{separator}{partition}:{}:{}", truncation.offset.0, truncation.leader_epoch.0)?;
        }
        if !self.findings.is_empty() {
            write!(f, ",findings={}", self.findings)?;
        }
        if self.is_orphan {
            f.write_str(",orphan=true")?;
        }
        for (index, partition) in self.unfinished.iter().flatten().enumerate() {
            write!(f, "{}{partition}", if index == 0 { ",unfinished=" } else { ";" })?;
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected name=NAME,state=STATE,revision=NUMBER; use `milena mirror` to change this config")]
pub struct ParseTopicMirrorError;

impl FromStr for TopicMirror {
    type Err = ParseTopicMirrorError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or(ParseTopicMirrorError)
    }
}

/// Skips unknown fields, so that a value from a later release still keeps its topic read-only.
fn parse(text: &str) -> Option<TopicMirror> {
    let field = |name: &str| text.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    let truncation = |item: &str| {
        let (partition, rest) = item.split_once(':')?;
        let (offset, epoch) = rest.split_once(':')?;
        let (offset, leader_epoch) = (Offset(offset.parse().ok()?), LeaderEpoch(epoch.parse().ok()?));
        Some((partition.parse().ok()?, Truncation { offset, leader_epoch }))
    };
    let state = field("state")?;
    Some(TopicMirror {
        name: field("name")?.to_owned(),
        state: TopicState::ALL.into_iter().find(|known| known.name() == state)?,
        revision: field("revision")?.parse().ok()?,
        source_topic_id: field("source.topic.id").map(str::parse).transpose().ok()?,
        aligned_at: field("aligned").map(str::parse).transpose().ok()?.map(Timestamp),
        truncations: field("truncate")
            .iter()
            .flat_map(|list| list.split(';'))
            .map(truncation)
            .collect::<Option<_>>()?,
        findings: field("findings").map(str::parse).transpose().ok()?.unwrap_or_default(),
        is_orphan: field("orphan").map(str::parse).transpose().ok()?.unwrap_or_default(),
        unfinished: field("unfinished").map(|list| list.split(';').map(str::parse).collect()).transpose().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_is_stable() {
        let text = "name=dr,state=LOG_ALIGNMENT,revision=3,source.topic.id=AAAAAAAAAAAAAAAAAAAABw,truncate=0:5:2;7:0:9";
        let mirror: TopicMirror = text.parse().unwrap();
        assert_eq!(mirror.truncations[&7], Truncation { offset: Offset(0), leader_epoch: LeaderEpoch(9) });
        assert_eq!(mirror.to_string(), text);
        assert_eq!(format!("{text},later=1").parse(), Ok(mirror));
        let aligned = TopicMirror { aligned_at: Some(Timestamp(9)), ..TopicMirror::new("dr", TopicState::Mirroring) };
        assert_eq!(aligned.to_string(), "name=dr,state=MIRRORING,revision=1,aligned=9");
        assert_eq!(aligned.to_string().parse(), Ok(aligned));
        let text = "name=dr,state=STOPPING,revision=4,findings=0:skipped:1:3,orphan=true,unfinished=1;3";
        let stopping: TopicMirror = text.parse().unwrap();
        assert_eq!(stopping.to_string(), text);
        assert_eq!([0, 1].map(|partition| stopping.state_of(partition)), [TopicState::Stopped, TopicState::Stopping]);
        for invalid in ["", "name=dr", "name=dr,state=FAILED,revision=1", "name=dr,state=PAUSED,revision=1,truncate=1"]
        {
            assert_eq!(invalid.parse::<TopicMirror>(), Err(ParseTopicMirrorError), "{invalid}");
        }
    }

    #[test]
    fn a_truncation_shortens_only_logs_that_are_known_to_predate_it() {
        let truncation = Truncation { offset: Offset(100), leader_epoch: LeaderEpoch(3) };
        let shortens = |epoch, end| truncation.surely_shortens(LeaderEpoch(epoch), Offset(end));
        assert!(shortens(0, 101) && shortens(2, 1000));
        assert!(!shortens(2, 100) && !shortens(3, 1000) && !shortens(-1, 1000));
    }
}
