//! The delegation tokens. Their passwords are not here: see [`security::delegation`].
//!
//! Source: Kafka `DelegationTokenImage`.

use protocol::{stored::metadata::DelegationTokenRecord, types::Timestamp};

use super::PersistentMap;
use crate::MetadataRecord;

pub type Token = DelegationTokenRecord<'static>;

/// The tokens by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokensImage(PersistentMap<String, Token>);

/// When a token ends, unless it is renewed.
#[must_use]
pub fn end_of(token: &Token) -> Timestamp {
    token.expiration_timestamp.min(token.max_timestamp)
}

impl TokensImage {
    #[must_use]
    pub fn get(&self, id: &str) -> Option<&Token> {
        self.0.get(id)
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Token)> {
        self.0.iter()
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Whether this is a clone of the other, and neither has changed since.
    #[must_use]
    pub fn is_clone_of(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    pub(super) fn replay(&mut self, token: Token) {
        self.0.insert(token.token_id.to_string(), token);
    }

    pub(super) fn replay_remove(&mut self, id: &str) {
        self.0.remove(id);
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.0.values().cloned().map(MetadataRecord::from));
    }
}
