//! The mechanisms with which clients log in, at the server's end. [`login`](crate::login) is the other one.
//!
//! A mechanism is an exchange of messages. [`Server::step`] takes one from the client, and returns what to answer.
//! For a token or a ticket, it may first ask a [`Question`].
//!
//! Source: RFC 4616, RFC 5802; Kafka `PlainSaslServer`, `ScramSaslServer`.

use std::{fmt, sync::Arc};

use protocol::types::Timestamp;

pub(crate) mod gssapi;
pub(crate) mod oauthbearer;
mod plain;
mod question;
pub mod scram;

pub(crate) use plain::message as plain_message;
pub use question::{Call, Failure, Question, Reply};
use scram::{Hash, Keys};

use crate::{kerberos, oauth};

/// A mechanism that both ends have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// The client sends its password.
    Plain,
    /// Both ends prove that they know the password, without sending it.
    Scram(Hash),
    /// The client sends a token of its identity provider.
    OauthBearer,
    /// The client sends a Kerberos ticket.
    Gssapi,
}

impl Mechanism {
    pub const ALL: [Self; 5] =
        [Self::Plain, Self::Scram(Hash::Sha256), Self::Scram(Hash::Sha512), Self::OauthBearer, Self::Gssapi];

    /// All names, for a message.
    pub const NAMES: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI";

    /// Whether clients log in with a name and a password.
    #[must_use]
    pub fn has_passwords(self) -> bool {
        matches!(self, Self::Plain | Self::Scram(_))
    }

    /// The name in configs and requests.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
            Self::OauthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The class of its login module in JAAS.
    #[must_use]
    pub fn login_module(self) -> &'static str {
        match self {
            Self::Plain => crate::jaas::PLAIN,
            Self::Scram(_) => crate::jaas::SCRAM,
            Self::OauthBearer => crate::jaas::OAUTH,
            Self::Gssapi => crate::jaas::KERBEROS,
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The users that a server knows.
pub trait Accounts {
    /// The password of a user who logs in with PLAIN.
    fn password(&self, user: &str) -> Option<String>;

    /// The keys of a user who logs in with SCRAM.
    fn keys(&self, hash: Hash, user: &str) -> Option<Keys>;

    /// The keys of any user, always the same one. They hide which users exist.
    fn any_keys(&self, hash: Hash) -> Option<Keys>;

    /// The keys of a delegation token, and as whom it logs in.
    ///
    /// # Errors
    /// Why it cannot log in, for the log.
    fn delegation_token(&self, hash: Hash, id: &str) -> Result<(Keys, Admitted), String>;
}

/// Which tokens or tickets a listener takes.
#[derive(Clone, Debug, PartialEq)]
pub enum Validator {
    Tokens(Box<oauth::Validation>),
    Tickets(kerberos::Acceptor),
}

/// A client that has logged in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admitted {
    pub user: String,
    /// The server's last message.
    pub last: Vec<u8>,
    /// When its credential expires.
    pub ends_at: Option<Timestamp>,
    /// Whether that is a delegation token.
    pub by_token: bool,
}

impl Admitted {
    #[must_use]
    pub fn user(user: String) -> Self {
        Self { user, ..Self::default() }
    }
}

/// What a server does after a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Sends this, and waits for the next message.
    Challenge(Vec<u8>),
    /// Passes the reply to [`Server::resume`].
    Ask(Question),
    Done(Admitted),
    /// The token is refused for this reason. Sends [`Server::INVALID_TOKEN`], and fails the login at the next message.
    InvalidToken(String),
    /// The server cannot tell now, for this reason. Closes the connection, because a refusal makes clients give up.
    Unavailable(String),
    /// The login has failed.
    Refuse(Refusal),
}

/// Why a listener does not accept a bearer token. The reasons are for the log. The most specific error is the greatest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenError {
    /// The listener's keys did not sign it.
    Untrusted(String),
    /// The listener cannot tell now.
    Unavailable(String),
    /// Its keys signed the token, but the claims are not acceptable.
    Rejected(String),
}

/// Why a login failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// For the log.
    pub reason: String,
    /// The message for the client, if it is safe to send one.
    pub client_message: Option<&'static str>,
}

impl Refusal {
    fn hidden(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), client_message: None }
    }

    fn of_impostor(user: &str) -> Self {
        Self::with_client_message(
            "Authentication failed: Client requested an authorization id that is different from username",
            format!("{user} requested a different authorization ID"),
        )
    }

    fn with_client_message(client_message: &'static str, reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), client_message: Some(client_message) }
    }
}

/// Whether a user has a password, as a login with this mechanism would find. It takes as long for a user who does not
/// exist.
#[must_use]
pub fn is_password(mechanism: Mechanism, user: &str, password: &str, accounts: &dyn Accounts) -> bool {
    match mechanism {
        Mechanism::Plain => plain::check(&plain::message(user, password), accounts).is_ok(),
        Mechanism::Scram(hash) => scram::is_password(hash, user, password, accounts),
        Mechanism::OauthBearer | Mechanism::Gssapi => false,
    }
}

/// The server's end of one login.
#[derive(Debug)]
pub struct Server {
    mechanism: Mechanism,
    nonce: String,
    validator: Option<Arc<Validator>>,
    scram: Option<scram::Begun>,
    token: Option<oauthbearer::Begun>,
    ticket: gssapi::Awaits,
}

impl Server {
    /// The status for a token that is refused. It does not tell a stranger why.
    pub const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

    /// Waits for the first message. `nonce` must be printable, without commas, and new for each login.
    #[must_use]
    pub fn new(mechanism: Mechanism, nonce: String) -> Self {
        Self { mechanism, nonce, validator: None, scram: None, token: None, ticket: <_>::default() }
    }

    /// The same for tokens or tickets.
    #[must_use]
    pub fn of(validator: Arc<Validator>) -> Self {
        let mechanism = if let Validator::Tokens(_) = *validator { Mechanism::OauthBearer } else { Mechanism::Gssapi };
        Self { validator: Some(validator), ..Self::new(mechanism, String::new()) }
    }

    /// What its questions are about.
    #[must_use]
    pub fn validator(&self) -> Option<&Arc<Validator>> {
        self.validator.as_ref()
    }

    /// Takes a message of the client.
    pub fn step(&mut self, message: &[u8], accounts: &dyn Accounts, now: Timestamp) -> Step {
        let step = match (self.validator.as_deref(), self.mechanism, self.scram.take()) {
            (Some(Validator::Tokens(validation)), ..) => Ok(match oauthbearer::Begun::new(message, validation) {
                Ok((begun, Some(question))) => {
                    self.token = Some(begun);
                    Step::Ask(question)
                }
                Ok((begun, None)) => begun.finish(validation, now),
                Err(refusal) => refusal,
            }),
            (Some(Validator::Tickets(acceptor)), ..) => self.ticket.step(message, &acceptor.rules),
            (None, Mechanism::Plain, _) => plain::check(message, accounts),
            (None, Mechanism::Scram(hash), None) => {
                scram::Begun::new(hash, message, &self.nonce, accounts).map(|(begun, answer)| {
                    self.scram = Some(begun);
                    Step::Challenge(answer)
                })
            }
            (None, Mechanism::Scram(_), Some(begun)) => begun.finish(message),
            (None, mechanism, _) => Err(Refusal::hidden(format!("{mechanism} is not configured"))),
        };
        step.unwrap_or_else(Step::Refuse)
    }

    /// Takes a bare token, as in HTTP's `Authorization: Bearer`.
    pub fn step_with_token(&mut self, token: &str, accounts: &dyn Accounts, now: Timestamp) -> Step {
        self.step(&oauthbearer::message(token.as_bytes(), &[]), accounts, now)
    }

    /// Takes the reply to its last question.
    pub fn resume(&mut self, reply: Reply, now: Timestamp) -> Step {
        match (reply, self.validator.as_deref(), self.token.take()) {
            (Err(Failure::Unavailable(reason)), ..) => Step::Unavailable(reason),
            (Err(Failure::Refused(reason)), _, Some(_)) => Step::InvalidToken(reason),
            (Err(Failure::Refused(reason)), _, None) => Step::Refuse(Refusal::hidden(reason)),
            (Ok(_), Some(Validator::Tokens(validation)), Some(begun)) => begun.finish(validation, now),
            (Ok(bytes), Some(Validator::Tickets(acceptor)), _) => {
                self.ticket.step(&bytes, &acceptor.rules).unwrap_or_else(Step::Refuse)
            }
            (Ok(_), ..) => Step::Refuse(Refusal::hidden("received an unexpected validation result")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Knows one user, `ann`, with the password `a,=ü`.
    struct Ann(Hash);

    const PASSWORD: &str = "a,=ü";
    const NOW: Timestamp = Timestamp(0);

    impl Accounts for Ann {
        fn password(&self, user: &str) -> Option<String> {
            (user == "ann").then(|| PASSWORD.to_owned())
        }

        fn keys(&self, hash: Hash, user: &str) -> Option<Keys> {
            self.any_keys(hash).filter(|_| user == "ann" && hash == self.0)
        }

        fn any_keys(&self, hash: Hash) -> Option<Keys> {
            Some(Keys::new(hash, &hash.salt(PASSWORD, b"salt", 4096), b"salt".to_vec(), 4096))
        }

        fn delegation_token(&self, _: Hash, id: &str) -> Result<(Keys, Admitted), String> {
            Err(format!("there is no token {id}"))
        }
    }

    fn scram(hash: Hash, user: &str, password: &str) -> (Vec<Vec<u8>>, Result<String, Refusal>, bool) {
        let mut server = Server::new(Mechanism::Scram(hash), "of-server".to_owned());
        let mut client = scram::Client::new(hash, user, "of-client".to_owned());
        let accounts = Ann(hash);
        let Step::Challenge(first) = server.step(&client.first(), &accounts, NOW) else { panic!("it always answers") };
        let proof = client.prove(&first, password, &mut None).unwrap();
        let (result, last) = match server.step(&proof, &accounts, NOW) {
            Step::Done(Admitted { user, last, .. }) => (Ok(user), last),
            Step::Refuse(refusal) => (Err(refusal), Vec::new()),
            _ => panic!("there is nothing more to say"),
        };
        let trusts = client.trusts(&last);
        (vec![first, last], result, trusts)
    }

    #[test]
    fn scram_lets_in_who_knows_the_password_and_hides_who_exists() {
        for hash in [Hash::Sha256, Hash::Sha512] {
            let (_, result, trusts) = scram(hash, "ann", PASSWORD);
            assert_eq!((result, trusts), (Ok("ann".to_owned()), true));
            let (known, wrong, _) = scram(hash, "ann", "b");
            let (unknown, nobody, _) = scram(hash, "bob,=", "b");
            assert!(wrong.unwrap_err().reason.contains("invalid password for ann"));
            assert_eq!(nobody.unwrap_err(), Refusal::hidden("unknown user bob,="));
            assert_eq!(known[0].len(), unknown[0].len(), "the answers look alike");
            assert_eq!(unknown, scram(hash, "bob,=", "c").0, "the salt of a name stays");
        }
    }

    #[test]
    fn scram_lets_in_old_versions_of_librdkafka() {
        let log_in = |last: &str| {
            let mut server = Server::new(Mechanism::Scram(Hash::Sha256), "of-server".to_owned());
            server.step(b"n,,n=ann,r=of-client", &Ann(Hash::Sha256), NOW);
            server.step(last.as_bytes(), &Ann(Hash::Sha256), NOW)
        };
        let last = "c=biws,r=of-clientof-clientof-server,p=fGJb8QLoFO19IcgKe4w5+DKHM8kqYvncNBixvwSlgbk=";
        assert!(matches!(log_in(last), Step::Done(_)));
        assert!(matches!(log_in(&last.replace("of-server", "")), Step::Refuse(_)), "the server's part is missing");
    }

    /// The example in RFC 7677.
    #[test]
    fn scram_computes_what_others_compute() {
        let hash = Hash::Sha256;
        let mut client = scram::Client::new(hash, "user", "rOprNGfwEbeRWgbNEkqO".to_owned());
        assert_eq!(client.first(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let first = b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = client.prove(first, "pencil", &mut None).unwrap();
        let expected = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                        p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
        assert_eq!(String::from_utf8(proof).unwrap(), expected);
        assert!(client.trusts(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
        assert!(!client.trusts(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5="));
    }

    #[test]
    fn plain_compares_names_and_passwords() {
        let check =
            |message: &[u8]| Server::new(Mechanism::Plain, String::new()).step(message, &Ann(Hash::Sha256), NOW);
        let done = Step::Done(Admitted::user("ann".to_owned()));
        assert_eq!(check(&plain_message("ann", PASSWORD)), done);
        assert_eq!(check("ann\0ann\0a,=ü".as_bytes()), done);
        for message in
            ["", "\0ann", "\0ann\0", "\0\0b", "\0ann\0b", "\0bob\0", "\0bob\0b", "bob\0ann\0a,=ü", "\0ann\0a,=ü\0"]
        {
            assert!(matches!(check(message.as_bytes()), Step::Refuse(_)), "{message:?}");
        }
    }

    #[test]
    fn no_first_message_of_a_client_is_too_strange() {
        let accounts = Ann(Hash::Sha256);
        for message in [
            "",
            "n",
            "n,",
            "n,,",
            "n,,n=ann",
            "n,,r=x",
            "n,,n=,r=x",
            "n,,n=a=2,r=x",
            "p=tls,,n=ann,r=x",
            "n,a=bob,n=ann,r=x",
        ] {
            let mut server = Server::new(Mechanism::Scram(Hash::Sha256), "s".to_owned());
            assert!(matches!(server.step(message.as_bytes(), &accounts, NOW), Step::Refuse(_)), "{message}");
        }
    }
}
