use std::{fmt, ops::Deref, slice};

use protocol::types::{LeaderEpoch, Offset};

/// The leader epochs of a copy's records, and where each begins.
///
/// Most copies have records of a single epoch. With a slice on the heap for each, the metadata of many copies would
/// take a fifth more memory.
#[derive(Clone)]
pub struct CopyEpochs(Held);

#[derive(Clone)]
enum Held {
    One((LeaderEpoch, Offset)),
    Others(Box<[(LeaderEpoch, Offset)]>),
}

impl Deref for CopyEpochs {
    type Target = [(LeaderEpoch, Offset)];

    fn deref(&self) -> &Self::Target {
        match &self.0 {
            Held::One(epoch) => slice::from_ref(epoch),
            Held::Others(epochs) => epochs,
        }
    }
}

impl FromIterator<(LeaderEpoch, Offset)> for CopyEpochs {
    fn from_iter<I: IntoIterator<Item = (LeaderEpoch, Offset)>>(epochs: I) -> Self {
        let epochs = epochs.into_iter().collect::<Box<[_]>>();
        Self(if let [epoch] = *epochs { Held::One(epoch) } else { Held::Others(epochs) })
    }
}

impl PartialEq for CopyEpochs {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for CopyEpochs {}

impl fmt::Debug for CopyEpochs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&**self).finish()
    }
}
