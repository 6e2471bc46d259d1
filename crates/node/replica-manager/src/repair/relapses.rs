//! Notices a disk that corrupts what repairs have just written. Repairing it again and again would hide its failure.

use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Offset, Uuid},
};
use replication::remote_log::PartitionKey;

/// How long repairs are remembered.
const WINDOW_MS: u64 = 3_600_000;

/// How many repaired segments of one log directory may become corrupt again in that time.
pub(super) const RELAPSES_MAX: usize = 20;

#[derive(Debug, Default)]
pub(super) struct Relapses {
    /// When each segment was last repaired.
    repaired: SortedMap<(PartitionKey, Offset), Monotonic>,
    /// The recent relapses, each with the ID of its log directory.
    relapses: Vec<(Uuid, Monotonic)>,
}

impl Relapses {
    /// Records the complete repair of a corrupt segment, and returns whether its log directory has to fail.
    pub(super) fn record(&mut self, dir: Uuid, segment: (PartitionKey, Offset), now: Monotonic) -> bool {
        let is_recent = |at: &Monotonic| now < at.plus_ms(WINDOW_MS);
        self.repaired.retain(|_, at| is_recent(at));
        self.relapses.retain(|(_, at)| is_recent(at));
        if self.repaired.insert(segment, now).is_some() {
            self.relapses.push((dir, now));
        }
        self.relapses.iter().filter(|(of, _)| *of == dir).count() > RELAPSES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_corruption_of_repaired_segments_fails_a_directory() {
        let (dir, key) = (Uuid([1; 16]), (Uuid([2; 16]), 0));
        let fails_at = |interval_ms: u64, is_same_segment: bool| {
            let mut relapses = Relapses::default();
            (0..100).find(|count| {
                let segment = (key, Offset(if is_same_segment { 0 } else { *count as i64 }));
                relapses.record(dir, segment, Monotonic::default().plus_ms(count * interval_ms))
            })
        };
        assert_eq!(fails_at(1000, true), Some(RELAPSES_MAX as u64 + 1));
        assert_eq!(fails_at(1000, false), None);
        assert_eq!(fails_at(WINDOW_MS / 10, true), None);
    }
}
