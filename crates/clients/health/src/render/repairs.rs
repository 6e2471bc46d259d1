//! What brokers have repaired, and how far they have scrubbed their logs.

use protocol::{
    sorted::SortedMap,
    status::{RepairTotals, ScrubStatus},
    types::BrokerId,
};
use tools_common::human;

use crate::{ClusterSnapshot, Part};

impl ClusterSnapshot {
    fn scrub(&self, id: BrokerId) -> Option<ScrubStatus> {
        self.statuses().logs(id)?.scrub
    }

    /// Such as `42% done` or `completed 3 h ago`; `None` if the broker does not report it.
    #[must_use]
    pub fn scrub_of(&self, id: BrokerId) -> Option<String> {
        Some(match self.scrub(id)? {
            ScrubStatus { is_enabled: false, .. } => "disabled".to_owned(),
            ScrubStatus { is_running: true, percent, .. } => format!("{percent}% done"),
            ScrubStatus { last_completed_ms: None, .. } => "not started".to_owned(),
            ScrubStatus { last_completed_ms: Some(at), .. } => match self.taken_at.0.saturating_sub(at) {
                ..120_000 => "just completed".to_owned(),
                age => format!("completed {} ago", human::duration(age.unsigned_abs())),
            },
        })
    }

    /// The scrubs of all brokers that report one, such as `42% done on brokers 1 and 2`.
    #[must_use]
    pub fn scrub_summary(&self) -> Vec<String> {
        let mut alike = SortedMap::<String, Vec<BrokerId>>::new();
        for node in &self.cluster.nodes {
            if let Some(scrub) = self.scrub_of(node.id) {
                alike.entry(scrub).or_default().push(node.id);
            }
        }
        let mut alike = alike.into_iter().collect::<Vec<_>>();
        alike.sort_by_key(|(_, ids)| ids[0]);
        alike.into_iter().map(|(scrub, ids)| format!("{scrub} on {}", Part::Brokers(ids))).collect()
    }

    /// What a broker has repaired and discarded since it started, which may be nothing; `None` if that is unknown.
    #[must_use]
    pub fn repairs_of(&self, id: BrokerId) -> Option<Vec<String>> {
        let RepairTotals { segments, bytes, indexes, discarded_offsets } = self.statuses().logs(id)?.repairs?;
        let [segments, bytes, indexes, discarded] =
            [segments, bytes, indexes, discarded_offsets].map(|count| i64::try_from(count).unwrap_or(i64::MAX));
        let es = if indexes == 1 { "" } else { "es" };
        let parts = [
            (segments, format!("{} repaired ({})", human::counted(segments, "segment"), human::size(bytes))),
            (indexes, format!("{} index{es} rebuilt", human::count(indexes))),
            (discarded, format!("{} discarded", human::counted(discarded, "lost offset"))),
        ];
        Some(parts.into_iter().filter(|(count, _)| *count > 0).map(|(_, text)| text).collect())
    }
}
