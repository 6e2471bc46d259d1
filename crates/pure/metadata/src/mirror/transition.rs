//! The values that a topic's `milena.mirror` may take next.
//!
//! ```text
//! none, STOPPED ─▶ LOG_ALIGNMENT ─▶ MIRRORING ◀─▶ PAUSED
//!                        └──────────────┴───────────┴─▶ STOPPING ─▶ STOPPED ─▶ none
//! ```
//!
//! LOG_ALIGNMENT copies nothing, so unless a log was truncated it can also return to STOPPED directly.

use super::{ParseTopicMirrorError, TOPIC_CONFIG, TopicMirror, TopicState, Truncation};
use crate::image::Configs;

/// Why a topic's `milena.mirror` cannot take a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransitionError {
    #[error("the change is based on a stale value; the next revision is {expected}")]
    Stale { expected: u64 },
    #[error("the topic cannot go from {from} to {to}")]
    State { from: TopicState, to: TopicState },
    #[error("the topic is {0}, and can leave its mirror only once it is STOPPED")]
    NotStopped(TopicState),
    #[error("an existing topic joins a mirror in LOG_ALIGNMENT, without truncations or a source topic ID")]
    Joining,
    #[error("a new topic starts in MIRRORING at revision 1, without truncations")]
    Creation,
    #[error("the topic can move to another mirror only once it is STOPPED")]
    Renamed,
    #[error("the source topic ID can be set only once, and not after a stop")]
    SourceTopicId,
    #[error("a truncation needs an offset of at least 0, and is impossible after a stop")]
    Truncation,
    #[error("only a STOPPING topic has unfinished partitions, and one that has finished stays writable")]
    Unfinished,
}

impl TopicMirror {
    /// The value in a client's request. Unlike a stored value, it must not have unknown fields.
    pub(crate) fn requested(configs: &Configs) -> Result<Option<Self>, ParseTopicMirrorError> {
        let Some(text) = configs.get(TOPIC_CONFIG).filter(|text| !text.is_empty()) else { return Ok(None) };
        let mirror: Self = text.parse()?;
        let is_exact = mirror.to_string().split(',').count() == text.split(',').count();
        is_exact.then_some(Some(mirror)).ok_or(ParseTopicMirrorError)
    }

    pub(crate) fn check_created(&self) -> Result<(), TransitionError> {
        let is_initial = self.state == TopicState::Mirroring && self.revision == 1 && self.truncations.is_empty();
        let is_initial = is_initial && self.unfinished.is_none();
        is_initial.then_some(()).ok_or(TransitionError::Creation)
    }

    /// Checks a change of an existing topic. `None` stands for a topic outside any mirror.
    ///
    /// # Errors
    /// `new` is not the next revision, or cannot follow `old`.
    pub fn check_next(old: Option<&Self>, new: Option<&Self>) -> Result<(), TransitionError> {
        use TopicState::{LogAlignment, Mirroring, Paused, Stopped, Stopping};
        let read_only = old.filter(|old| old.is_read_only());
        let Some(new) = new else { return read_only.map_or(Ok(()), |old| Err(TransitionError::NotStopped(old.state))) };
        let expected = old.map_or(1, |old| old.revision.saturating_add(1));
        if new.revision != expected {
            return Err(TransitionError::Stale { expected });
        }
        if !new.keeps_finished(old) {
            return Err(TransitionError::Unfinished);
        }
        let Some(old) = read_only else {
            let is_fresh = new.state == LogAlignment && new.truncations.is_empty() && new.source_topic_id.is_none();
            return is_fresh.then_some(()).ok_or(TransitionError::Joining);
        };
        let is_copying = match (old.state, new.state) {
            (LogAlignment, LogAlignment | Mirroring) | (Mirroring | Paused, Mirroring | Paused) => true,
            (_, Stopping) | (Stopping, Stopped) => false,
            (_, Stopped) if old.is_untouched() => false,
            (from, to) => return Err(TransitionError::State { from, to }),
        };
        if new.name != old.name {
            return Err(TransitionError::Renamed);
        }
        if new.source_topic_id != old.source_topic_id && (old.source_topic_id.is_some() || !is_copying) {
            return Err(TransitionError::SourceTopicId);
        }
        if new.truncations_since(old).any(|(_, truncation)| !is_copying || truncation.offset.0 < 0) {
            return Err(TransitionError::Truncation);
        }
        Ok(())
    }

    /// A second reset would abort the transactions of this cluster's producers.
    fn keeps_finished(&self, old: Option<&Self>) -> bool {
        let old = old.filter(|old| old.state == TopicState::Stopping);
        match (&self.unfinished, old.map(|old| &old.unfinished)) {
            (None, Some(Some(_))) => self.state != TopicState::Stopping,
            (None, _) => true,
            (Some(_), None) => false,
            (Some(now), Some(before)) => {
                self.state == TopicState::Stopping && before.as_ref().is_none_or(|before| now.is_subset(before))
            }
        }
    }

    fn is_untouched(&self) -> bool {
        self.state == TopicState::LogAlignment && self.truncations.is_empty()
    }

    /// The revision that begins a stop. A log that the mirror has not changed keeps its producers and transactions.
    #[must_use]
    pub fn stopping(&self) -> Self {
        self.next(if self.is_untouched() { TopicState::Stopped } else { TopicState::Stopping })
    }

    /// The truncations that `old` lacks, by partition.
    pub(crate) fn truncations_since<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = (i32, Truncation)> + 'a {
        let all = self.truncations.iter().map(|(&partition, &truncation)| (partition, truncation));
        all.filter(|(partition, truncation)| old.truncations.get(partition) != Some(truncation))
    }
}
