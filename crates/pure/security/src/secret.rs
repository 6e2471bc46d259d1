//! Text that must not appear in logs.
//!
//! A slip in the syntax turns a part of a secret into a name, or into the value of another config. So a message repeats
//! an unknown name only if it [looks like one](is_like_a_name), and no value that [may have a secret in it](may_be_in).

use std::fmt;

/// Whether a text looks like the name of a config, a system property or a class: short words with dots between them.
/// Base64 has no dots, and the parts of a token are long.
#[must_use]
pub fn is_like_a_name(text: &str) -> bool {
    let is_word = |word: &str| {
        (1..=40).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    text.starts_with(|c: char| c.is_ascii_lowercase()) && text.contains('.') && text.split('.').all(is_word)
}

/// Whether a value has a key in it, or another config that is a secret.
#[must_use]
pub fn may_be_in(text: &str) -> bool {
    const NAMES: [&str; 6] = ["password", "passphrase", "secret", "secret.key", "keystore.key", "jaas.config"];
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || byte.is_ascii_whitespace() || b"+/=".contains(&byte);
    let text = text.to_ascii_lowercase();
    let mut before_equals = text.rsplit('=').skip(1);
    text.contains("-----begin")
        || text.contains("loginmodule ")
        || before_equals.any(|before| NAMES.iter().any(|name| before.trim_end().ends_with(name)))
        || text.len() >= 128 && text.bytes().all(is_base64) && !text.starts_with('/')
}

/// What to say about a value for which [`may_be_in`] holds, after the name of its config.
pub const IN_A_VALUE: &str =
    "the value appears to contain a key or another config and is not shown; specify each config separately";

/// A password. Its `Debug` text does not contain it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The password itself.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}
