//! Which partition of an internal topic a group or a transactional id belongs to.
//!
//! Source: Kafka `GroupCoordinatorService.partitionFor`, `TransactionStateManager.partitionFor`.

use protocol::types::Str;

/// The partition that is responsible for `id`, in an internal topic with this number of partitions.
///
/// # Panics
/// If `partitions` is not positive.
#[must_use]
pub fn partition_for(id: &Str<'_>, partitions: i32) -> i32 {
    KeyHash::default().then(&id.to_text()).partition(partitions)
}

/// Java's `String.hashCode` over UTF-16. Ids that begin with the same long name can share the hash of that.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyHash(i32);

impl KeyHash {
    /// Adds text at the end.
    #[must_use]
    pub fn then(self, text: &str) -> Self {
        Self(text.encode_utf16().fold(self.0, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit))))
    }

    /// The partition for this hash, in a topic with this number of partitions.
    ///
    /// # Panics
    /// If `partitions` is not positive.
    #[must_use]
    pub fn partition(self, partitions: i32) -> i32 {
        assert!(partitions > 0, "an internal topic has partitions");
        // Kafka's `Utils.abs`: the smallest number has no positive counterpart and becomes 0.
        self.0.checked_abs().unwrap_or(0) % partitions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_go_where_java_hashes_them() {
        // The expected numbers are those of a Java program.
        for (group, partition) in [("", 0), ("g", 3), ("polygenelubricants", 0), ("group-1", 49), ("é", 33), ("😀", 49)]
        {
            assert_eq!(partition_for(&group.into(), 50), partition, "{group:?}");
        }
    }
}
