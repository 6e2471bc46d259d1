//! The mechanisms with which clients log in, at the server's end. [`login`](crate::login) is the other one.
//!
//! A mechanism is an exchange of messages. [`Server::step`] takes one from the client, and returns what to answer.
//!
//! Source: RFC 4616, RFC 5802; Kafka `PlainSaslServer`, `ScramSaslServer`.

use std::fmt;

mod plain;
pub mod scram;

pub(crate) use plain::message as plain_message;
use scram::{Hash, Keys};

/// A mechanism that both ends have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    /// The client sends its password.
    Plain,
    /// Both ends prove that they know the password, without sending it.
    Scram(Hash),
}

impl Mechanism {
    pub const ALL: [Self; 3] = [Self::Plain, Self::Scram(Hash::Sha256), Self::Scram(Hash::Sha512)];

    /// The name in configs and requests.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(hash) => hash.mechanism(),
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
}

/// What a server does after a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Sends this, and waits for the next message.
    Challenge(Vec<u8>),
    /// The client has logged in as `user`. Sends `last`.
    Done { user: String, last: Vec<u8> },
    /// The login has failed.
    Refuse(Refusal),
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
    }
}

/// The server's end of one login.
#[derive(Debug)]
pub struct Server {
    mechanism: Mechanism,
    scram: Option<scram::Begun>,
    nonce: String,
}

impl Server {
    /// Waits for the first message. `nonce` must be printable, without commas, and new for each login.
    #[must_use]
    pub fn new(mechanism: Mechanism, nonce: String) -> Self {
        Self { mechanism, scram: None, nonce }
    }

    /// Takes a message of the client.
    pub fn step(&mut self, message: &[u8], accounts: &dyn Accounts) -> Step {
        let step = match (self.mechanism, self.scram.take()) {
            (Mechanism::Plain, _) => plain::check(message, accounts),
            (Mechanism::Scram(hash), None) => {
                scram::Begun::new(hash, message, &self.nonce, accounts).map(|(begun, answer)| {
                    self.scram = Some(begun);
                    Step::Challenge(answer)
                })
            }
            (Mechanism::Scram(_), Some(begun)) => begun.finish(message),
        };
        step.unwrap_or_else(Step::Refuse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Knows one user, `ann`, with the password `a,=ü`.
    struct Ann(Hash);

    const PASSWORD: &str = "a,=ü";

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
    }

    fn scram(hash: Hash, user: &str, password: &str) -> (Vec<Vec<u8>>, Result<String, Refusal>, bool) {
        let mut server = Server::new(Mechanism::Scram(hash), "of-server".to_owned());
        let mut client = scram::Client::new(hash, user, "of-client".to_owned());
        let accounts = Ann(hash);
        let Step::Challenge(first) = server.step(&client.first(), &accounts) else { panic!("it always answers") };
        let proof = client.prove(&first, password, &mut None).unwrap();
        let (result, last) = match server.step(&proof, &accounts) {
            Step::Done { user, last } => (Ok(user), last),
            Step::Refuse(refusal) => (Err(refusal), Vec::new()),
            Step::Challenge(_) => panic!("there is nothing more to say"),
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
            assert!(wrong.unwrap_err().reason.contains("the password is wrong for ann"));
            assert_eq!(nobody.unwrap_err(), Refusal::hidden("there is no user bob,="));
            assert_eq!(known[0].len(), unknown[0].len(), "the answers look alike");
            assert_eq!(unknown, scram(hash, "bob,=", "c").0, "the salt of a name stays");
        }
    }

    #[test]
    fn scram_lets_in_old_versions_of_librdkafka() {
        let log_in = |last: &str| {
            let mut server = Server::new(Mechanism::Scram(Hash::Sha256), "of-server".to_owned());
            server.step(b"n,,n=ann,r=of-client", &Ann(Hash::Sha256));
            server.step(last.as_bytes(), &Ann(Hash::Sha256))
        };
        let last = "c=biws,r=of-clientof-clientof-server,p=fGJb8QLoFO19IcgKe4w5+DKHM8kqYvncNBixvwSlgbk=";
        assert!(matches!(log_in(last), Step::Done { .. }));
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
        let check = |message: &[u8]| Server::new(Mechanism::Plain, String::new()).step(message, &Ann(Hash::Sha256));
        let done = Step::Done { user: "ann".to_owned(), last: Vec::new() };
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
            assert!(matches!(server.step(message.as_bytes(), &accounts), Step::Refuse(_)), "{message}");
        }
    }
}
