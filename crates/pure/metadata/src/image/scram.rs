//! The users that log in by SCRAM.
//!
//! Source: Kafka `ScramImage`.

use protocol::{stored::metadata::*, types::Str};

use security::sasl::scram::{Hash, Keys};

use super::PersistentMap;
use crate::MetadataRecord;

fn keys(record: &UserScramCredentialRecord<'_>) -> Keys {
    Keys {
        salt: record.salt.to_vec(),
        stored_key: record.stored_key.to_vec(),
        server_key: record.server_key.to_vec(),
        rounds: record.iterations.unsigned_abs(),
    }
}

/// The users, by mechanism and name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScramImage {
    users: PersistentMap<(i8, Str<'static>), UserScramCredentialRecord<'static>>,
}

impl ScramImage {
    /// The keys with which a user logs in.
    #[must_use]
    pub fn scram_keys(&self, hash: Hash, user: &str) -> Option<Keys> {
        self.users.get(&(hash.code(), Str::from(user.to_owned()))).map(keys)
    }

    /// The users with their mechanisms and rounds.
    pub fn scram_users(&self) -> impl Iterator<Item = (&Str<'static>, i8, i32)> {
        self.users.values().map(|record| (&record.name, record.mechanism, record.iterations))
    }

    /// The keys of the first user.
    #[must_use]
    pub fn any_scram_keys(&self, hash: Hash) -> Option<Keys> {
        self.users
            .range((hash.code(), Str::EMPTY)..)
            .next()
            .filter(|((code, _), _)| *code == hash.code())
            .map(|(_, r)| keys(r))
    }

    pub(super) fn replay_scram(&mut self, record: UserScramCredentialRecord<'static>) {
        self.users.insert((record.mechanism, record.name.clone()), record);
    }

    pub(super) fn replay_remove_scram(&mut self, record: RemoveUserScramCredentialRecord<'static>) {
        self.users.remove(&(record.mechanism, record.name));
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        records.extend(self.users.values().cloned().map(MetadataRecord::from));
    }
}
