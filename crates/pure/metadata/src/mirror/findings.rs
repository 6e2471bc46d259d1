//! What the leaders of a mirror topic have found out about their logs.
//!
//! The evidence disappears when the source deletes or compacts records, so a later leader might not find it again. The
//! topic's state therefore records it, as in `0:diverged:5:9;1:skipped:0:50`.

use std::{fmt, str::FromStr};

use protocol::{
    sorted::SortedMap,
    status::{MirrorFaultKind, MirrorPartitionStatus},
    types::{Offset, OffsetRange},
};

use super::{ParseTopicMirrorError, TopicState};

/// Keeps the config within its size limit. Leaders still report the findings that do not fit.
const FINDINGS_MAX: usize = 128;

/// The most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    Diverged,
    MissedCompaction,
    Unverified,
    Skipped,
}

impl FindingKind {
    const ALL: [Self; 4] = [Self::Diverged, Self::MissedCompaction, Self::Unverified, Self::Skipped];

    fn name(self) -> &'static str {
        match self {
            Self::Diverged => "diverged",
            Self::MissedCompaction => "missed",
            Self::Unverified => "unverified",
            Self::Skipped => "skipped",
        }
    }

    /// Whether it keeps the partition from being copied.
    fn is_failure(self) -> bool {
        matches!(self, Self::Diverged | Self::MissedCompaction)
    }
}

/// The affected offsets, by kind and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings(SortedMap<(FindingKind, i32), OffsetRange>);

impl Findings {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn is_full(&self) -> bool {
        self.0.len() >= FINDINGS_MAX
    }

    #[must_use]
    pub fn get(&self, kind: FindingKind, partition: i32) -> Option<&OffsetRange> {
        self.0.get(&(kind, partition))
    }

    pub fn iter(&self) -> impl Iterator<Item = (FindingKind, i32, &OffsetRange)> {
        self.0.iter().map(|(&(kind, partition), offsets)| (kind, partition, offsets))
    }

    /// Takes the status from a leader that follows the current revision, in which the topic has `state`.
    pub fn update(&mut self, state: TopicState, status: &MirrorPartitionStatus) {
        let end = status.destination_offset;
        let failure = match status.fault.as_ref().map(|fault| fault.kind) {
            Some(MirrorFaultKind::Diverged { offset }) => Some((FindingKind::Diverged, offset..end.max(offset))),
            Some(MirrorFaultKind::MissedCompaction) => Some((FindingKind::MissedCompaction, end..end)),
            _ => None,
        };
        // A paused partition compares nothing.
        if status.fault.is_none() && status.is_settled && state != TopicState::Paused {
            self.forget_failures(status.partition);
        }
        let notes = [(FindingKind::Unverified, &status.unverified), (FindingKind::Skipped, &status.skipped)];
        let notes = notes.into_iter().filter_map(|(kind, offsets)| Some((kind, offsets.clone()?)));
        for (kind, offsets) in notes.chain(failure) {
            self.0.insert((kind, status.partition), offsets);
        }
        while self.0.len() > FINDINGS_MAX {
            self.0.pop_last();
        }
    }

    pub(super) fn forget_failures(&mut self, partition: i32) {
        for kind in FindingKind::ALL.into_iter().filter(|kind| kind.is_failure()) {
            self.0.remove(&(kind, partition));
        }
    }

    /// Removes the findings that only inform an operator.
    pub fn dismiss(&mut self) {
        self.0.retain(|(kind, _), _| kind.is_failure());
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (kind, partition, offsets)) in self.iter().enumerate() {
            let separator = if index == 0 { "" } else { ";" };
            write!(f, "{separator}{partition}:{}:{}:{}", kind.name(), offsets.start.0, offsets.end.0)?;
        }
        Ok(())
    }
}

impl FromStr for Findings {
    type Err = ParseTopicMirrorError;

    /// Skips the kinds of a later release.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut findings = SortedMap::new();
        for item in text.split(';') {
            let [partition, name, start, end] = item.split(':').collect::<Vec<_>>()[..] else {
                return Err(ParseTopicMirrorError);
            };
            let offset = |text: &str| text.parse().map(Offset).map_err(|_| ParseTopicMirrorError);
            if let Some(kind) = FindingKind::ALL.into_iter().find(|kind| kind.name() == name) {
                let partition = partition.parse().map_err(|_| ParseTopicMirrorError)?;
                findings.insert((kind, partition), offset(start)?..offset(end)?);
            }
        }
        Ok(Self(findings))
    }
}

#[cfg(test)]
mod tests {
    use protocol::status::MirrorFault;

    use super::*;

    fn status(partition: i32, kind: Option<MirrorFaultKind>) -> MirrorPartitionStatus {
        let fault = kind.map(|kind| MirrorFault { kind, detail: String::new() });
        MirrorPartitionStatus { partition, fault, destination_offset: Offset(9), ..Default::default() }
    }

    #[test]
    fn a_failure_stays_until_a_leader_has_passed_the_comparison() {
        let mut findings = Findings::default();
        let diverged = status(0, Some(MirrorFaultKind::Diverged { offset: Offset(5) }));
        findings
            .update(TopicState::Mirroring, &MirrorPartitionStatus { skipped: Some(Offset(1)..Offset(3)), ..diverged });
        findings.update(TopicState::Mirroring, &status(0, Some(MirrorFaultKind::Unreachable)));
        findings.update(TopicState::Mirroring, &status(0, None));
        findings.update(TopicState::Paused, &MirrorPartitionStatus { is_settled: true, ..status(0, None) });
        assert_eq!(findings.to_string(), "0:diverged:5:9;0:skipped:1:3");
        assert_eq!(format!("{findings};1:later:0:0").parse(), Ok(findings.clone()));
        findings.update(TopicState::Mirroring, &MirrorPartitionStatus { is_settled: true, ..status(0, None) });
        assert_eq!(findings.to_string(), "0:skipped:1:3");
        findings.dismiss();
        assert!(findings.is_empty());
    }

    #[test]
    fn failures_displace_notes_from_a_full_list() {
        let mut findings = Findings::default();
        for partition in 0..1000 {
            findings.update(
                TopicState::Mirroring,
                &MirrorPartitionStatus { skipped: Some(Offset(1)..Offset(3)), ..status(partition, None) },
            );
        }
        findings.update(TopicState::Mirroring, &status(999, Some(MirrorFaultKind::MissedCompaction)));
        assert_eq!(findings.iter().count(), FINDINGS_MAX);
        assert!(findings.get(FindingKind::MissedCompaction, 999).is_some());
    }
}
