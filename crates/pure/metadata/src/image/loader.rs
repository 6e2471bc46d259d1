//! Replays the metadata log in order, and holds back the records of a transaction until its end.
//!
//! If the records of a change do not fit in a batch, the controller writes them as a transaction: Begin, records, End
//! (KIP-868). They take effect together at the End. An Abort drops them, even if a new controller writes it in place of
//! the old one.
//!
//! Source: Kafka `MetadataBatchLoader`.

use protocol::types::Offset;

use super::{Delta, Image, ReplayError};
use crate::MetadataRecord;

/// The state of a replay.
#[derive(Clone, Debug, Default)]
pub struct Loader {
    image: Image,
    transaction: Option<Transaction>,
}

#[derive(Clone, Debug)]
struct Transaction {
    began_at: Offset,
    held_back: Vec<MetadataRecord>,
}

impl Loader {
    /// A loader that has replayed the records of this image.
    #[must_use]
    pub fn resume(image: Image) -> Self {
        Self { image, transaction: None }
    }

    /// The image after all records that have taken effect.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Where the open transaction began; `None` if there is none. A snapshot can only be taken when there is none.
    #[must_use]
    pub fn transaction_began_at(&self) -> Option<Offset> {
        self.transaction.as_ref().map(|transaction| transaction.began_at)
    }

    /// Applies the record at `offset`, or holds it back, and notes in `delta` what changed.
    ///
    /// # Errors
    /// A record that contradicts the previous ones. The loader cannot be used any more.
    pub fn replay(&mut self, offset: Offset, record: MetadataRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        match (record, self.transaction.as_mut()) {
            (MetadataRecord::BeginTransaction(_), None) => {
                self.transaction = Some(Transaction { began_at: offset, held_back: Vec::new() });
            }
            (MetadataRecord::EndTransaction(_), Some(transaction)) => {
                let held_back = std::mem::take(&mut transaction.held_back);
                self.transaction = None;
                for record in held_back {
                    self.image.replay(record, delta)?;
                }
            }
            (MetadataRecord::AbortTransaction(_), Some(_)) => self.transaction = None,
            (record @ MetadataRecord::BeginTransaction(_), Some(_)) => {
                return Err(ReplayError::Transaction { record: record.name() });
            }
            (record, Some(transaction)) => transaction.held_back.push(record),
            (record, None) => self.image.replay(record, delta)?,
        }
        Ok(())
    }
}
