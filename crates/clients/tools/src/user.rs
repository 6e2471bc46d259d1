//! SCRAM users. A user has one credential per mechanism, and changes cover all of them by default, so that an old
//! password does not keep working through a mechanism that the operator forgot.

use std::{convert::Infallible, fmt, io};

use client::{
    Admin,
    admin::{AdminError, ScramChange, ScramUser},
};
use metadata::authorizer::Operation;
use protocol::ErrorCode;
use security::{
    jaas,
    sasl::scram::{Hash, nonce},
    secret::Secret,
};
use serde_json::json;
use tools_common::{Change, Error, Guard, Plan, Progress, RequiredAcl, ResultExt as _, ToJson, Usage, Value};

use crate::acl::USER_PREFIX;

pub const DEFAULT_ITERATIONS: u32 = 8192;
const DEFAULT_MECHANISM: Hash = Hash::Sha512;

#[derive(Debug, thiserror::Error)]
pub enum UserGuard {
    #[error(
        "user '{user}' has no password for {}; PLAIN users are defined in the broker configuration files",
        .mechanism.map_or("SCRAM", Hash::mechanism)
    )]
    NoCredential { user: String, mechanism: Option<Hash> },
}

impl Guard for UserGuard {}

/// A change to one mechanism leaves the user's credential for this other mechanism valid.
#[derive(Clone, Debug)]
pub struct CredentialKept {
    user: String,
    mechanism: Hash,
}

impl fmt::Display for CredentialKept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (user, mechanism) = (&self.user, self.mechanism.mechanism());
        write!(
            f,
            "{user} still has the existing password for {mechanism}; omit --mechanism to apply this to all mechanisms"
        )
    }
}

/// Parses a typed user name. It accepts `User:NAME`, which people copy from ACLs and which would match nobody.
pub fn parse_name(text: &str) -> Result<String, Usage> {
    match text.strip_prefix(USER_PREFIX).unwrap_or(text) {
        "" => Err(Usage("the user name is empty".to_owned())),
        name => Ok(name.to_owned()),
    }
}

/// One entry per user and mechanism.
pub async fn list(admin: &Admin) -> Result<Vec<ScramUser>, Error> {
    admin.scram_users().await.requires([RequiredAcl::cluster(Operation::Describe)])
}

/// Creates a user, or changes its password.
#[derive(Debug)]
pub struct SetPassword {
    user: String,
    password: Secret,
    iterations: u32,
    /// Never empty. The first is the one to recommend to clients.
    mechanisms: Vec<Hash>,
    kept: Vec<CredentialKept>,
}

impl SetPassword {
    /// Without `only`, this covers SCRAM-SHA-512 and every mechanism that the user already has.
    pub async fn new(
        admin: &Admin,
        user: &str,
        password: Secret,
        only: Option<Hash>,
        iterations: u32,
    ) -> Result<Self, Error> {
        let primary = only.unwrap_or(DEFAULT_MECHANISM);
        let (mut mechanisms, mut kept) = (vec![primary], other_credentials(admin, user, primary).await?);
        if only.is_none() {
            mechanisms.extend(kept.drain(..).map(|credential| credential.mechanism));
        }
        Ok(Self { user: user.to_owned(), password, iterations, mechanisms, kept })
    }

    async fn set(&self, admin: &Admin, mechanism: Hash) -> Result<(), Error> {
        let (password, salt, rounds) = (self.password.clone(), new_salt()?, self.iterations);
        // Key derivation is slow by design, and must not stall the console's other requests.
        let derive =
            move || ScramChange::Set { salted: mechanism.salt(password.reveal(), &salt, rounds), salt, rounds };
        let change = tokio::task::spawn_blocking(derive).await.map_err(io::Error::other)?;
        Ok(admin.alter_scram_user(&self.user, mechanism, change).await?)
    }
}

impl Plan for SetPassword {
    type Warning = CredentialKept;
    type Event = Infallible;
    type Outcome = PasswordSet;

    fn changes(&self) -> Vec<Change> {
        vec![Change::new(describe_password(&self.user, &self.mechanisms), Value::Hidden, Value::NewSecret)]
    }

    fn warnings(&self) -> Vec<CredentialKept> {
        self.kept.clone()
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<PasswordSet, Error> {
        // The protocol allows only one change per user in a request.
        for (index, &mechanism) in self.mechanisms.iter().enumerate() {
            let result = self.set(admin, mechanism).await;
            result.map_err(|error| change_error(error, &self.user, "changed", &self.mechanisms[..index], mechanism))?;
        }
        Ok(PasswordSet { user: self.user, mechanisms: self.mechanisms })
    }
}

#[derive(Debug)]
pub struct PasswordSet {
    user: String,
    mechanisms: Vec<Hash>,
}

impl PasswordSet {
    /// The outcome, and a client configuration with a placeholder for the password.
    #[must_use]
    pub fn lines(&self, uses_tls: bool) -> Vec<String> {
        let mut lines = Vec::new();
        if self.mechanisms.len() > 1 {
            lines.push(format!("Set the password for {}.", join(&self.mechanisms)));
        }
        lines.push(format!("{} can now authenticate with these client configs:", self.user));
        let options = [("username", self.user.as_str()), ("password", "PASSWORD")];
        lines.extend(client_properties(self.mechanisms[0], &options, uses_tls).map(|line| format!("  {line}")));
        lines
    }
}

impl ToJson for PasswordSet {
    fn to_json(&self) -> serde_json::Value {
        let mechanisms = self.mechanisms.iter().map(|hash| hash.mechanism()).collect::<Vec<_>>();
        json!({ "user": self.user, "mechanism": mechanisms[0], "mechanisms": mechanisms })
    }
}

/// Removes a user's credentials. Its ACLs and quotas stay.
#[derive(Debug)]
pub struct RemoveUser {
    user: String,
    only: Option<Hash>,
    kept: Vec<CredentialKept>,
}

impl RemoveUser {
    pub async fn new(admin: &Admin, user: &str, only: Option<Hash>) -> Result<Self, Error> {
        let kept = match only {
            Some(mechanism) => other_credentials(admin, user, mechanism).await?,
            None => Vec::new(),
        };
        Ok(Self { user: user.to_owned(), only, kept })
    }
}

impl Plan for RemoveUser {
    type Warning = CredentialKept;
    type Event = Infallible;
    type Outcome = UserRemoved;

    fn changes(&self) -> Vec<Change> {
        let subject = match self.only {
            Some(mechanism) => describe_password(&self.user, &[mechanism]),
            None => format!("{}'s passwords", self.user),
        };
        vec![Change::new(subject, Value::State("set"), Value::State("removed"))]
    }

    fn warnings(&self) -> Vec<CredentialKept> {
        self.kept.clone()
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<UserRemoved, Error> {
        let (Self { user, only, kept }, mut removed) = (self, Vec::new());
        // Try every mechanism instead of those that a broker lists, because its metadata may lag.
        for mechanism in only.map_or_else(|| vec![Hash::Sha512, Hash::Sha256], |only| vec![only]) {
            match admin.alter_scram_user(&user, mechanism, ScramChange::Delete).await {
                Ok(()) => removed.push(mechanism),
                Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::RESOURCE_NOT_FOUND => {}
                Err(error) => return Err(change_error(error.into(), &user, "removed", &removed, mechanism)),
            }
        }
        if removed.is_empty() {
            return Err(UserGuard::NoCredential { user, mechanism: only }.into());
        }
        Ok(UserRemoved { user, mechanisms: removed, has_other_credentials: !kept.is_empty() })
    }
}

#[derive(Debug)]
pub struct UserRemoved {
    user: String,
    mechanisms: Vec<Hash>,
    has_other_credentials: bool,
}

impl UserRemoved {
    /// The outcome, and the ways in which the user may still have access.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        vec![
            match self.has_other_credentials {
                true => format!("Removed {}", describe_password(&self.user, &self.mechanisms)),
                false => format!("Removed {}", self.user),
            },
            "Existing connections stay open, for at most connections.max.reauth.ms if that is set.".to_owned(),
            "If a broker's JAAS config also defines this user, the user can still authenticate with PLAIN.".to_owned(),
        ]
    }
}

async fn other_credentials(admin: &Admin, user: &str, except: Hash) -> Result<Vec<CredentialKept>, Error> {
    let all = list(admin).await.prefixed(format!("user '{user}'")).requires(required_acls())?;
    let others = all.into_iter().filter(|other| other.name == user && other.mechanism != except);
    Ok(others.map(|other| CredentialKept { user: other.name, mechanism: other.mechanism }).collect())
}

fn required_acls() -> [RequiredAcl; 1] {
    [RequiredAcl::cluster(Operation::Alter)]
}

/// Adds which mechanisms were `done` before the request for another one `failed`.
fn change_error(mut error: Error, user: &str, verb: &str, done: &[Hash], failed: Hash) -> Error {
    if !done.is_empty() {
        let (done, failed) = (join(done), failed.mechanism());
        error = error.prefixed(format!("{verb} the password for {done}, but the old one may still work for {failed}"));
    }
    error.prefixed(format!("user '{user}'")).requires(required_acls())
}

fn describe_password(user: &str, mechanisms: &[Hash]) -> String {
    format!("{user}'s password for {}", join(mechanisms))
}

fn join(mechanisms: &[Hash]) -> String {
    mechanisms.iter().map(|hash| hash.mechanism()).collect::<Vec<_>>().join(" and ")
}

/// A random salt for a credential.
pub fn new_salt() -> io::Result<Vec<u8>> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(format!("cannot generate random bytes: {error}")))?;
    Ok(nonce(&random, 0).into_bytes())
}

/// The properties of a client that authenticates by SCRAM with these JAAS options.
pub(crate) fn client_properties(mechanism: Hash, options: &[(&str, &str)], uses_tls: bool) -> [String; 3] {
    let escape = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"");
    let options = options.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect::<Vec<_>>();
    [
        format!("security.protocol={}", if uses_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" }),
        format!("sasl.mechanism={}", mechanism.mechanism()),
        format!("sasl.jaas.config={} required {};", jaas::SCRAM, options.join(" ")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_can_be_printed_depends_on_the_password() {
        let printed = |password: &str| {
            let (user, mechanisms) = ("ann".to_owned(), vec![Hash::Sha512]);
            let plan = SetPassword { user, password: password.into(), iterations: 1, mechanisms, kept: Vec::new() };
            let change = ScramChange::Set { salted: Hash::Sha512.salt(password, b"s", 1), salt: vec![b's'], rounds: 1 };
            format!("{plan:?} {:?} {:?} {change:?}", plan.changes(), plan.fingerprint())
        };
        assert_eq!(printed("one"), printed("another"));
    }

    #[test]
    fn a_partial_change_reports_where_the_old_password_may_still_work() {
        let error = change_error(ErrorCode::REQUEST_TIMED_OUT.into(), "ann", "changed", &[Hash::Sha512], Hash::Sha256);
        let expected =
            "user 'ann': changed the password for SCRAM-SHA-512, but the old one may still work for SCRAM-SHA-256: ";
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}
