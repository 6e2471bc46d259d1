//! The users that log in by SCRAM, and records that this version keeps but does not use: delegation tokens.
//! A snapshot must not lose them, because a later version or Apache Kafka may need them.
//!
//! Source: Kafka `ScramImage`, `DelegationTokenImage`.

use protocol::{sorted::SortedMap, stored::metadata::*, types::Str};

use security::sasl::scram::{Hash, Keys};

use crate::MetadataRecord;

fn keys(record: &UserScramCredentialRecord<'_>) -> Keys {
    Keys {
        salt: record.salt.to_vec(),
        stored_key: record.stored_key.to_vec(),
        server_key: record.server_key.to_vec(),
        rounds: record.iterations.unsigned_abs(),
    }
}

/// The kept records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeptImage {
    scram: SortedMap<(i8, Str<'static>), UserScramCredentialRecord<'static>>,
    tokens: SortedMap<Str<'static>, DelegationTokenRecord<'static>>,
}

impl KeptImage {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.scram.is_empty() && self.tokens.is_empty()
    }

    /// The keys with which a user logs in.
    #[must_use]
    pub fn scram_keys(&self, hash: Hash, user: &str) -> Option<Keys> {
        self.scram.get(&(hash.code(), Str::from(user.to_owned()))).map(keys)
    }

    /// The users with their mechanisms and rounds.
    pub fn scram_users(&self) -> impl Iterator<Item = (&Str<'static>, i8, i32)> {
        self.scram.values().map(|record| (&record.name, record.mechanism, record.iterations))
    }

    /// How many delegation tokens there are.
    #[must_use]
    pub fn tokens(&self) -> usize {
        self.tokens.len()
    }

    /// The keys of the first user.
    #[must_use]
    pub fn any_scram_keys(&self, hash: Hash) -> Option<Keys> {
        self.scram
            .range((hash.code(), Str::EMPTY)..)
            .next()
            .filter(|((code, _), _)| *code == hash.code())
            .map(|(_, r)| keys(r))
    }

    /// Whether both have the same users of SCRAM, with the same passwords.
    #[must_use]
    pub fn has_same_users(&self, other: &Self) -> bool {
        self.scram == other.scram
    }

    pub(super) fn replay_scram(&mut self, record: UserScramCredentialRecord<'static>) {
        self.scram.insert((record.mechanism, record.name.clone()), record);
    }

    pub(super) fn replay_remove_scram(&mut self, record: RemoveUserScramCredentialRecord<'static>) {
        self.scram.remove(&(record.mechanism, record.name));
    }

    pub(super) fn replay_token(&mut self, record: DelegationTokenRecord<'static>) {
        self.tokens.insert(record.token_id.clone(), record);
    }

    pub(super) fn replay_remove_token(&mut self, record: &RemoveDelegationTokenRecord<'static>) {
        self.tokens.remove(&record.token_id);
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.scram.values().cloned().map(MetadataRecord::from));
        records.extend(self.tokens.values().cloned().map(MetadataRecord::from));
    }
}
