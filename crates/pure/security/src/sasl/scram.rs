//! SCRAM: both ends prove that they know the password, without sending it.
//!
//! ```text
//! client ─ its name, a nonce ───────────────────────────────▶ server
//!        ◀─ both nonces, the salt, the number of rounds ─────
//!        ─ a proof that it knows the salted password ────────▶
//!        ◀─ a signature that only a server with the keys can make
//! ```
//!
//! For an unknown name, the server answers as for a known one, and refuses in the last step.
//!
//! Source: RFC 5802; Kafka `ScramFormatter`, `ScramMessages`, `ScramSaslServer`, `ScramSaslClient`.

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256, Sha512};
use subtle::ConstantTimeEq as _;

use super::{Accounts, Admitted, Refusal, Step};

/// The fewest rounds that are safe enough for Apache Kafka.
pub const ROUNDS_MIN: u32 = 4096;

/// The most rounds that a client accepts from a server. Each takes about a microsecond.
pub const ROUNDS_MAX: u32 = 1_000_000;

/// The hash function of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    /// The name of its mechanism.
    #[must_use]
    pub fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The code of its mechanism in requests and metadata records.
    #[must_use]
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The hash with this code.
    #[must_use]
    pub fn from_code(code: i8) -> Option<Self> {
        [Self::Sha256, Self::Sha512].into_iter().find(|hash| hash.code() == code)
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(bytes).to_vec(),
            Self::Sha512 => Sha512::digest(bytes).to_vec(),
        }
    }

    pub(crate) fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => {
                Hmac::<Sha256>::new_from_slice(key).map(|mac| mac.chain_update(text).finalize().into_bytes().to_vec())
            }
            Self::Sha512 => {
                Hmac::<Sha512>::new_from_slice(key).map(|mac| mac.chain_update(text).finalize().into_bytes().to_vec())
            }
        }
        .expect("a key may have any length")
    }

    /// The password after `rounds` rounds with a salt.
    #[must_use]
    pub fn salt(self, password: &str, salt: &[u8], rounds: u32) -> Vec<u8> {
        macro_rules! rounds {
            ($hash:ty) => {{
                let keyed = Hmac::<$hash>::new_from_slice(password.as_bytes()).expect("a key may have any length");
                let mut last = keyed.clone().chain_update(salt).chain_update([0, 0, 0, 1]).finalize().into_bytes();
                let mut result = last.clone();
                for _ in 1..rounds {
                    last = keyed.clone().chain_update(&last).finalize().into_bytes();
                    result.iter_mut().zip(&last).for_each(|(byte, other)| *byte ^= other);
                }
                result.to_vec()
            }};
        }
        match self {
            Self::Sha256 => rounds!(Sha256),
            Self::Sha512 => rounds!(Sha512),
        }
    }

    fn client_key(self, salted: &[u8]) -> Vec<u8> {
        self.hmac(salted, b"Client Key")
    }
}

/// What a server keeps of a user. The password cannot be found from it.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub rounds: u32,
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keys").field("rounds", &self.rounds).finish_non_exhaustive()
    }
}

impl Keys {
    /// The keys of a user with this salted password.
    #[must_use]
    pub fn new(hash: Hash, salted: &[u8], salt: Vec<u8>, rounds: u32) -> Self {
        let stored_key = hash.digest(&hash.client_key(salted));
        Self { salt, stored_key, server_key: hash.hmac(salted, b"Server Key"), rounds }
    }

    /// The keys of nobody. The salt is always the same for a name, and looks like that of a user.
    fn of_nobody(hash: Hash, name: &str, any: Option<&Self>) -> Self {
        const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
        let secret = any.map_or(&b""[..], |any| &any.stored_key);
        let bytes = hash.hmac(secret, name.as_bytes());
        let length = any.map_or(26, |any| any.salt.len()).min(bytes.len());
        let salt = bytes[..length].iter().map(|byte| DIGITS[usize::from(*byte) % DIGITS.len()]).collect();
        let rounds = any.map_or(ROUNDS_MIN, |any| any.rounds);
        Self { salt, stored_key: Vec::new(), server_key: Vec::new(), rounds }
    }
}

pub(super) fn is_password(hash: Hash, user: &str, password: &str, accounts: &dyn Accounts) -> bool {
    let keys =
        accounts.keys(hash, user).unwrap_or_else(|| Keys::of_nobody(hash, user, accounts.any_keys(hash).as_ref()));
    let stored_key = hash.digest(&hash.client_key(&hash.salt(password, &keys.salt, keys.rounds)));
    stored_key.ct_eq(&keys.stored_key).into()
}

/// A text that is different for each `count`, and that nobody can predict without the secret.
#[must_use]
pub fn nonce(secret: &[u8; 32], count: u64) -> String {
    BASE64.encode(&Hash::Sha256.hmac(secret, &count.to_be_bytes())[..18])
}

/// The value of an attribute such as `r=` at the start of `part`.
fn attribute<'a>(part: Option<&'a str>, name: &str) -> Option<&'a str> {
    part?.strip_prefix(name)?.strip_prefix('=')
}

/// A name as it stands in messages.
fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// The name in a message. `None` if an `=` stands for itself.
fn unescaped(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) =
            [('=', "3D"), (',', "2C")].iter().find_map(|(sign, code)| Some((sign, part.strip_prefix(code)?)))?;
        text.push(*sign);
        text.push_str(rest);
    }
    Some(text)
}

/// A login after the client's first message.
#[derive(Debug)]
pub(super) struct Begun {
    hash: Hash,
    /// For the log.
    name: String,
    /// The error says why nobody can log in with that name.
    account: Result<(Keys, Admitted), String>,
    /// Both nonces.
    nonce: String,
    /// The messages so far, as they are signed.
    signed: String,
}

impl Begun {
    pub(super) fn new(
        hash: Hash,
        message: &[u8],
        nonce: &str,
        accounts: &dyn Accounts,
    ) -> Result<(Self, Vec<u8>), Refusal> {
        let invalid = || Refusal::hidden(format!("invalid {} client-first message", hash.mechanism()));
        let text = std::str::from_utf8(message).map_err(|_| invalid())?;
        // `n` or `y`: the client does not bind the login to a TLS channel.
        let rest = text.strip_prefix("n,").or_else(|| text.strip_prefix("y,")).ok_or_else(invalid)?;
        let (authorization_id, bare) = rest.split_once(',').ok_or_else(invalid)?;
        let mut parts = bare.split(',');
        let user = attribute(parts.next(), "n").and_then(unescaped).filter(|user| !user.is_empty());
        let user = user.ok_or_else(invalid)?;
        let of_client = attribute(parts.next(), "r").filter(|nonce| !nonce.is_empty()).ok_or_else(invalid)?;
        let is_token = parts.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true"));
        let authorization_id = match authorization_id {
            "" => None,
            given => Some(attribute(Some(given), "a").and_then(unescaped).ok_or_else(invalid)?),
        };
        if authorization_id.is_some_and(|id| id != user) {
            return Err(Refusal::of_impostor(&user));
        }
        let account = match is_token {
            true => accounts.delegation_token(hash, &user),
            false => match accounts.keys(hash, &user) {
                Some(keys) => Ok((keys, Admitted::user(user.clone()))),
                None if accounts.delegation_token(hash, &user).is_ok() => {
                    Err(format!("{user} is a delegation token, so its JAAS config requires tokenauth=true"))
                }
                None => Err(format!("unknown user {user}")),
            },
        };
        let shown = match &account {
            Ok((keys, _)) => keys.clone(),
            Err(_) => Keys::of_nobody(hash, &user, accounts.any_keys(hash).as_ref()),
        };
        let name = match is_token {
            true => format!("the delegation token {user}; do all nodes have the same delegation.token.secret.key?"),
            false => user,
        };
        let nonce = format!("{of_client}{nonce}");
        let answer = format!("r={nonce},s={},i={}", BASE64.encode(&shown.salt), shown.rounds);
        let signed = format!("{bare},{answer}");
        Ok((Self { hash, name, account, nonce, signed }, answer.into_bytes()))
    }

    pub(super) fn finish(self, message: &[u8]) -> Result<Step, Refusal> {
        let Self { hash, name, account, nonce, signed } = self;
        let invalid = || Refusal::hidden(format!("invalid {} client-final message", hash.mechanism()));
        let text = std::str::from_utf8(message).map_err(|_| invalid())?;
        let (unproved, proof) = text.rsplit_once(",p=").ok_or_else(invalid)?;
        let proof = BASE64.decode(proof).map_err(|_| invalid())?;
        let mut parts = unproved.split(',');
        attribute(parts.next(), "c").ok_or_else(invalid)?;
        // Older versions of librdkafka, such as 2.0.2, repeat their own nonce in front of both. As in Apache Kafka, it
        // is enough that the end is right: it has the server's part, so nobody can use an old message again.
        if !attribute(parts.next(), "r").is_some_and(|given| given.ends_with(&nonce)) {
            return Err(invalid());
        }
        let (keys, admitted) = account.map_err(Refusal::hidden)?;
        let signed = format!("{signed},{unproved}");
        let mut client_key = hash.hmac(&keys.stored_key, signed.as_bytes());
        if proof.len() != client_key.len() {
            return Err(invalid());
        }
        client_key.iter_mut().zip(&proof).for_each(|(byte, other)| *byte ^= other);
        if !bool::from(hash.digest(&client_key).ct_eq(&keys.stored_key)) {
            return Err(Refusal::hidden(format!("invalid password for {name}")));
        }
        let signature = hash.hmac(&keys.server_key, signed.as_bytes());
        Ok(Step::Done(Admitted { last: format!("v={}", BASE64.encode(signature)).into_bytes(), ..admitted }))
    }
}

/// A password after its rounds, which take milliseconds. It is good for as long as the salt stays.
#[derive(Clone)]
pub(crate) struct Salted {
    salt: Vec<u8>,
    rounds: u32,
    password: Vec<u8>,
}

/// The client's end of a login.
pub(crate) struct Client {
    hash: Hash,
    /// Its first message, without what stands in front of the name.
    bare: String,
    nonce: String,
    /// The last message of a server that knows the password.
    expected: Option<String>,
}

impl Client {
    pub(crate) fn new(hash: Hash, user: &str, nonce: String) -> Self {
        let bare = format!("n={},r={nonce}", escaped(user));
        Self { hash, bare, nonce, expected: None }
    }

    /// The same, if the name is the id of a delegation token.
    pub(crate) fn with_token(mut self, is_token: bool) -> Self {
        self.bare.push_str(if is_token { ",tokenauth=true" } else { "" });
        self
    }

    pub(crate) fn first(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into_bytes()
    }

    /// The answer to the server's first message.
    pub(crate) fn prove(
        &mut self,
        message: &[u8],
        password: &str,
        known: &mut Option<Salted>,
    ) -> Result<Vec<u8>, &'static str> {
        let invalid = "its first message is not valid";
        let text = std::str::from_utf8(message).map_err(|_| invalid)?;
        let mut parts = text.split(',');
        let nonce = attribute(parts.next(), "r").ok_or(invalid)?;
        let salt = attribute(parts.next(), "s").and_then(|salt| BASE64.decode(salt).ok()).ok_or(invalid)?;
        let rounds = attribute(parts.next(), "i").and_then(|rounds| rounds.parse::<u32>().ok()).ok_or(invalid)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("its nonce does not start with the client's nonce");
        }
        if !(ROUNDS_MIN..=ROUNDS_MAX).contains(&rounds) {
            return Err("it requested fewer than 4,096 or more than 1,000,000 iterations");
        }
        let salted = match known.take().filter(|known| known.salt == salt && known.rounds == rounds) {
            Some(known) => known,
            None => Salted { password: self.hash.salt(password, &salt, rounds), salt, rounds },
        };
        let unproved = format!("c=biws,r={nonce}");
        let signed = format!("{},{text},{unproved}", self.bare);
        let client_key = self.hash.client_key(&salted.password);
        let signature = self.hash.hmac(&self.hash.digest(&client_key), signed.as_bytes());
        let proof: Vec<u8> = client_key.iter().zip(signature).map(|(byte, other)| byte ^ other).collect();
        let server_key = self.hash.hmac(&salted.password, b"Server Key");
        self.expected = Some(format!("v={}", BASE64.encode(self.hash.hmac(&server_key, signed.as_bytes()))));
        *known = Some(salted);
        Ok(format!("{unproved},p={}", BASE64.encode(proof)).into_bytes())
    }

    /// Whether the server's last message proves that it knows the password.
    pub(crate) fn trusts(&self, message: &[u8]) -> bool {
        self.expected.as_ref().is_some_and(|expected| bool::from(expected.as_bytes().ct_eq(message)))
    }
}
