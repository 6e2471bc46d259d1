//! What the share group has done with the records of its partition. Each is delivered at least once, and never again
//! after the broker has confirmed its acceptance or rejection.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Monotonic},
};

/// How a member is done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Accepted,
    Rejected,
}

#[derive(Debug)]
struct Confirmation {
    outcome: Outcome,
    /// The newest leader epoch at that time.
    epoch: LeaderEpoch,
    at: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct Shares {
    /// The offsets that a member has tried to accept or reject, and the broker's first confirmation.
    finished: SortedMap<i64, Option<Confirmation>>,
    /// The offsets that a member has tried to accept.
    accepted: SortedSet<i64>,
}

impl Shares {
    pub(crate) fn finishing(&mut self, offsets: &[(i64, Outcome)]) {
        for &(offset, outcome) in offsets {
            self.finished.entry(offset).or_default();
            self.accepted.extend((outcome == Outcome::Accepted).then_some(offset));
        }
    }

    pub(crate) fn finished(&mut self, offsets: &[(i64, Outcome)], epoch: LeaderEpoch, at: Monotonic) {
        for &(offset, outcome) in offsets {
            self.finished.entry(offset).or_default().get_or_insert(Confirmation { outcome, epoch, at });
        }
    }

    /// The offsets that were certainly rejected. Like Kafka, a broker confirms any acknowledgement below the start
    /// offset, so another member's acceptance may have come first, even if its response was an error.
    pub(crate) fn rejected(&self) -> impl Iterator<Item = i64> {
        let confirmed = self.finished.iter().filter(|(_, confirmation)| confirmation.is_some());
        confirmed.map(|(offset, _)| *offset).filter(|offset| !self.accepted.contains(offset))
    }

    /// Checks a record that was acquired by a fetch, given the broker's leader epoch and the time when that was sent. A
    /// deposed leader cannot know what its successor has delivered.
    pub(crate) fn check_delivery(&self, offset: i64, (epoch, sent): (LeaderEpoch, Monotonic)) -> Result<(), String> {
        match self.finished.get(&offset) {
            Some(Some(confirmed)) if confirmed.epoch <= epoch && confirmed.at < sent => {
                Err(format!("offset {offset} is delivered again, although it was {:?}", confirmed.outcome))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn has_processed(&self, offset: i64) -> bool {
        self.finished.contains_key(&offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_fetch_from_a_current_leader_must_not_get_an_accepted_record() {
        let mut shares = Shares::default();
        shares.finishing(&[(0, Outcome::Accepted), (1, Outcome::Rejected)]);
        shares.finished(&[(0, Outcome::Accepted)], LeaderEpoch(2), Monotonic(10));
        let may_deliver =
            |offset, epoch, at| shares.check_delivery(offset, (LeaderEpoch(epoch), Monotonic(at))).is_ok();
        assert!(!may_deliver(0, 2, 11) && !may_deliver(0, 3, 11));
        assert!(may_deliver(0, 1, 11) && may_deliver(0, 2, 9) && may_deliver(1, 2, 11));
        assert!(shares.has_processed(1) && !shares.has_processed(2));
    }

    #[test]
    fn a_confirmed_rejection_is_certain_unless_a_member_has_tried_to_accept_the_record() {
        let (mut shares, rejections) = (Shares::default(), [0, 1, 2].map(|offset| (offset, Outcome::Rejected)));
        shares.finishing(&[(0, Outcome::Accepted)]);
        shares.finishing(&rejections);
        shares.finished(&rejections[..2], LeaderEpoch(0), Monotonic(0));
        assert_eq!(Vec::from_iter(shares.rejected()), [1]);
    }
}
