//! References to values that stand elsewhere: `${file:/etc/kafka/secrets.properties:password}`.
//!
//! This module finds them in a text. The crate `server` has the config providers, which read what they name.
//!
//! Source: KIP-297, KIP-421; Kafka `ConfigTransformer`.

use std::fmt;

use super::{ConfigDef, Overrides};

/// The config that names the providers. Their own configs begin with it, too.
pub const PROVIDERS: &str = "config.providers";

/// `${provider:path:key}`, or `${provider:key}` with an empty path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reference<'a> {
    pub provider: &'a str,
    pub path: &'a str,
    pub key: &'a str,
}

impl fmt::Display for Reference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self { provider, path: "", key } => write!(f, "${{{provider}:{key}}}"),
            Self { provider, path, key } => write!(f, "${{{provider}:{path}:{key}}}"),
        }
    }
}

/// What a node needs to resolve the references of its file again.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct FileReferences {
    /// [`PROVIDERS`], and the configs of each provider.
    pub providers: Overrides,
    /// The configs that have references, as the file has them.
    pub written: Overrides,
}

/// Leaves out `written`, where passwords may stand beside references.
impl fmt::Debug for FileReferences {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileReferences").field("providers", &self.providers).finish_non_exhaustive()
    }
}

/// Whether a config is one of TLS or of logins. Only these can have references that a running node resolves.
#[must_use]
pub fn is_of_security(def: &ConfigDef) -> bool {
    is_of_tls(def) || def.name.starts_with("sasl.")
}

/// Whether references have left a config empty that would then let more clients in. A job that writes the file of a
/// secret may have failed.
#[must_use]
pub fn is_emptied(def: &ConfigDef, resolved: &str) -> bool {
    const GUARDS: [&str; 3] = ["milena.ssl.crl.location", "ssl.truststore.certificates", "ssl.truststore.location"];
    GUARDS.contains(&def.name) && resolved.trim().is_empty()
}

/// What to say if [`is_emptied`] holds.
pub const EMPTY: &str = "the config provider references resolve to an empty value";

/// Whether a config is one of TLS.
#[must_use]
pub fn is_of_tls(def: &ConfigDef) -> bool {
    def.name.strip_prefix("milena.").unwrap_or(def.name).starts_with("ssl.")
}

/// Whether a text has a reference, whatever providers there are.
#[must_use]
pub fn has_reference(text: &str) -> bool {
    replace(text, |_| Err(())).is_err()
}

/// Replaces each reference by its `value`, unless that is `None`. References in values stay as they are.
///
/// # Errors
/// The first error of `value`.
pub fn replace<E>(text: &str, mut value: impl FnMut(Reference<'_>) -> Result<Option<String>, E>) -> Result<String, E> {
    let (mut result, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${") {
        result.push_str(before);
        let found = match reference_at(after) {
            Some((reference, after)) => value(reference)?.map(|value| (value, after)),
            None => None,
        };
        let (value, after) = found.unwrap_or_else(|| ("${".to_owned(), after));
        result.push_str(&value);
        rest = after;
    }
    Ok(result + rest)
}

/// The provider of a reference that is never closed. Its text must not become a password either.
#[must_use]
pub fn unclosed_provider(text: &str) -> Option<&str> {
    let (_, after) = text.rsplit_once("${").filter(|(_, after)| !after.contains('}'))?;
    Some(after.split_once(':')?.0)
}

/// The reference with which a text behind `${` begins, and the rest of the text.
fn reference_at(text: &str) -> Option<(Reference<'_>, &str)> {
    let end = text.find(|c: char| c.is_whitespace() || "\"'${}:".contains(c)).filter(|end| *end > 0)?;
    let (provider, rest) = text.split_at(end);
    let (place, rest) = rest.strip_prefix(':')?.split_once('}')?;
    let (path, key) = place.split_once(':').unwrap_or(("", place));
    Some((Reference { provider, path, key }, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_has_a_provider_and_a_key() {
        let value = |Reference { provider, path, key }: Reference<'_>| {
            Ok::<_, ()>((provider == "p").then(|| format!("<{path}|{key}|${{p:again}}>")))
        };
        let replaced = replace("${p:k} ${p:/a b:k:l} ${other:k} ${", value);
        assert_eq!(replaced.unwrap(), "<|k|${p:again}> </a b|k:l|${p:again}> ${other:k} ${");
        for text in ["${name}", "${:key}", "$ {p:k}", "${p:k", r#"user_a="${" user_b=":}""#] {
            assert!(!has_reference(text), "{text}");
        }
    }
}
