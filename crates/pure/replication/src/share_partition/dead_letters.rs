//! The records that wait for their dead letters (KIP-1191).
//!
//! They are stored as archiving, then their dead letters are written, and only then are they archived. A new leader
//! repeats the last two steps, so a record may get several dead letters, but never none.

use protocol::types::Offset;

use super::{Limits, Next, SharePartition, State, stored};

/// Why a record is not delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
}

/// A record that needs a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    pub offset: Offset,
    pub deliveries: i16,
    pub cause: Cause,
}

impl SharePartition {
    /// The dead letters to write now, by offset. Once written, they go to
    /// [`archive_dead_letters`](Self::archive_dead_letters).
    pub fn dead_letters(&self, limits: &Limits) -> impl Iterator<Item = DeadLetter> {
        self.due_dead_letters(limits.deliveries)
    }

    fn due_dead_letters(&self, limit: i16) -> impl Iterator<Item = DeadLetter> {
        let unfinished = self.under_way.as_ref().map_or(self.gathering, |write| write.number);
        self.runs.iter().flat_map(move |(first, run)| {
            let cause = match run.state {
                State::Archiving(Some((write, cause))) if write < unfinished => Some(cause),
                // The cause is not stored, so Kafka infers it too.
                State::Archiving(None) if run.deliveries >= limit => Some(Cause::DeliveryLimit),
                State::Archiving(None) => Some(Cause::Rejected),
                _ => None,
            };
            let letter = move |cause, offset| DeadLetter { offset: Offset(offset), deliveries: run.deliveries, cause };
            cause.into_iter().flat_map(move |cause| (*first..run.end).map(move |offset| letter(cause, offset)))
        })
    }

    /// Whether there are [`dead_letters`](Self::dead_letters) to write.
    #[must_use]
    pub fn has_dead_letters(&self) -> bool {
        self.due_dead_letters(0).next().is_some()
    }

    /// Archives records whose dead letters are committed, or that have to do without one.
    pub fn archive_dead_letters(&mut self, letters: &[DeadLetter], are_written: bool) {
        for letters in letters.chunk_by(|one, next| one.offset.plus(1) == next.offset) {
            let (first, mut changed) = (letters[0].offset.0, Vec::new());
            for (first, run) in self.cut_out(first..first + letters.len() as i64) {
                assert!(matches!(run.state, State::Archiving(_)), "offset {first} is {:?}", run.state);
                run.state = State::Archived;
                changed.push(stored(*first, run.end, Next::Archived, run.deliveries));
            }
            changed.into_iter().for_each(|batch| self.gather(batch));
        }
        self.dropped.unwritten += if are_written { 0 } else { letters.len() as i64 };
        self.advance();
    }
}
