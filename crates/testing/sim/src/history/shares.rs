//! What the share group has done with the records of its partition. Each is delivered at least once, and never again
//! after the broker has confirmed its acceptance.

use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Monotonic},
};

/// The offsets that a member has tried to accept. Once that is confirmed: when, and in which leader epoch at most.
#[derive(Debug, Default)]
pub(crate) struct Shares(SortedMap<i64, Option<(LeaderEpoch, Monotonic)>>);

impl Shares {
    pub(crate) fn accepting(&mut self, offsets: &[i64]) {
        offsets.iter().for_each(|offset| _ = self.0.entry(*offset).or_default());
    }

    pub(crate) fn accepted(&mut self, offsets: &[i64], epoch: LeaderEpoch, now: Monotonic) {
        offsets.iter().for_each(|offset| _ = self.0.entry(*offset).or_default().get_or_insert((epoch, now)));
    }

    /// Checks a record that was acquired by a fetch, given the broker's leader epoch and the time when that was sent. A
    /// deposed leader cannot know what its successor has delivered.
    pub(crate) fn check_delivery(&self, offset: i64, (epoch, sent): (LeaderEpoch, Monotonic)) -> Result<(), String> {
        match self.0.get(&offset) {
            Some(Some((accepted_in, accepted_at))) if *accepted_in <= epoch && *accepted_at < sent => {
                Err(format!("offset {offset} is delivered again, although it was accepted"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a member has processed each offset below `end`.
    pub(crate) fn has_processed(&self, end: i64) -> bool {
        (0..end).all(|offset| self.0.contains_key(&offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_fetch_from_a_current_leader_must_not_get_an_accepted_record() {
        let mut shares = Shares::default();
        shares.accepting(&[0, 1]);
        shares.accepted(&[0], LeaderEpoch(2), Monotonic(10));
        let may_deliver =
            |offset, epoch, at| shares.check_delivery(offset, (LeaderEpoch(epoch), Monotonic(at))).is_ok();
        assert!(!may_deliver(0, 2, 11) && !may_deliver(0, 3, 11));
        assert!(may_deliver(0, 1, 11) && may_deliver(0, 2, 9) && may_deliver(1, 2, 11));
        assert!(shares.has_processed(2) && !shares.has_processed(3));
    }
}
