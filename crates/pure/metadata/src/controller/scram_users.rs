//! AlterUserScramCredentials: sets and deletes the users that log in by SCRAM.
//!
//! The client sends the password after its rounds, and the controller keeps only what servers need to check it. A user
//! is deleted at most once in a request: a second record for it would end every standby controller of Apache Kafka.
//!
//! Source: KIP-554; Kafka `ScramControlManager`.

use protocol::{
    ErrorCode,
    messages::alter_user_scram_credentials::{
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlterUserScramCredentialsResult,
        ScramCredentialUpsertion,
    },
    sorted::{SortedMap, SortedSet},
    stored::metadata::{RemoveUserScramCredentialRecord, UserScramCredentialRecord},
    types::Str,
};
use security::sasl::scram::{Hash, Keys, ROUNDS_MIN};

use super::{Controller, Decide, Outcome, Refuse, refuse::text, requests::Circumstances};
use crate::MetadataRecord;

/// The most rounds that a user may have. Every login takes that long.
pub const ROUNDS_MAX: u32 = 16_384;

type Refusal = (ErrorCode, &'static str);

fn hash(name: &Str<'_>, mechanism: i8) -> Result<Hash, Refusal> {
    match Hash::from_code(mechanism) {
        _ if name.is_empty() => Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, "Username must not be empty")),
        None => Err((ErrorCode::UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")),
        Some(hash) => Ok(hash),
    }
}

fn set(user: &ScramCredentialUpsertion<'_>) -> Result<MetadataRecord, Refusal> {
    let hash = hash(&user.name, user.mechanism)?;
    let rounds = u32::try_from(user.iterations).unwrap_or(0);
    if rounds < ROUNDS_MIN {
        return Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, "Too few iterations"));
    }
    if rounds > ROUNDS_MAX {
        return Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, "Too many iterations"));
    }
    Ok(record(&user.name, hash, &Keys::new(hash, &user.salted_password, user.salt.to_vec(), rounds)))
}

/// The record of a user.
#[must_use]
pub fn record(name: &Str<'_>, hash: Hash, keys: &Keys) -> MetadataRecord {
    UserScramCredentialRecord {
        name: name.clone().into_owned(),
        mechanism: hash.code(),
        salt: keys.salt.clone().into(),
        stored_key: keys.stored_key.clone().into(),
        server_key: keys.server_key.clone().into(),
        iterations: i32::try_from(keys.rounds).unwrap_or(i32::MAX),
    }
    .into()
}

impl Controller {
    fn alter_scram_users(
        &self,
        request: &AlterUserScramCredentialsRequest<'_>,
    ) -> Outcome<AlterUserScramCredentialsResponse<'static>> {
        let mut results = SortedMap::<Str<'static>, Result<MetadataRecord, Refusal>>::new();
        let is_supported = self.image().metadata_version().has_scram();
        let mut add = |name: &Str<'_>, change: &dyn Fn() -> Result<MetadataRecord, Refusal>| {
            let name = name.clone().into_owned();
            let result = match results.get(&name) {
                Some(Err(first)) => Err(*first),
                Some(Ok(_)) => {
                    let message = "A user credential cannot be altered twice in the same request";
                    Err((ErrorCode::DUPLICATE_RESOURCE, message))
                }
                None if !is_supported => {
                    Err((ErrorCode::UNSUPPORTED_VERSION, "The current metadata.version does not support SCRAM"))
                }
                None => change(),
            };
            results.insert(name, result);
        };
        for user in &request.deletions {
            add(&user.name, &|| {
                let hash = hash(&user.name, user.mechanism)?;
                if self.image().scram.scram_keys(hash, &user.name.to_text()).is_none() {
                    let message = "Attempt to delete a user credential that does not exist";
                    return Err((ErrorCode::RESOURCE_NOT_FOUND, message));
                }
                Ok(RemoveUserScramCredentialRecord { name: user.name.clone().into_owned(), mechanism: hash.code() }
                    .into())
            });
        }
        request.upsertions.iter().for_each(|user| add(&user.name, &|| set(user)));
        let mut records = Vec::new();
        let results = results.into_iter().map(|(user, result)| {
            let (error_code, message) = match result {
                Ok(record) => {
                    records.push(record);
                    (ErrorCode::NONE, None)
                }
                Err((code, message)) => (code, text(message)),
            };
            AlterUserScramCredentialsResult { user, error_code, error_message: message }
        });
        let results = results.collect();
        Outcome::atomic(records, AlterUserScramCredentialsResponse { results, throttle_time_ms: 0 })
    }
}

impl Refuse for AlterUserScramCredentialsRequest<'_> {
    type Response = AlterUserScramCredentialsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        let names = self.deletions.iter().map(|user| &user.name).chain(self.upsertions.iter().map(|user| &user.name));
        let names: SortedSet<Str<'static>> = names.map(|name| name.clone().into_owned()).collect();
        let results = names.into_iter().map(|user| AlterUserScramCredentialsResult {
            user,
            error_code,
            error_message: text(message),
        });
        AlterUserScramCredentialsResponse { results: results.collect(), throttle_time_ms: 0 }
    }
}

impl Decide for AlterUserScramCredentialsRequest<'_> {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.alter_scram_users(self)
    }
}
