//! Keeps what references name out of the messages about a file. With the wrong key, any of them names a password.

use std::convert::Infallible;

use metadata::config::{
    Notice,
    properties::Properties,
    providers::{PROVIDERS, replace},
    server::{About, SecurityProtocol, ServerConfigError},
};
use security::Mechanism;

use crate::Providers;

/// Shorter values, such as `true`, are words of the messages, too.
const HIDDEN_LEN_MIN: usize = 6;

/// The values of the references in the configs of security, each with its reference. The longest come first.
pub struct Redaction(Vec<(String, String)>);

impl Redaction {
    /// Reads what the references of a file name.
    pub fn of(written: &Properties) -> Self {
        let own = written.iter().filter(|entry| entry.key.starts_with(PROVIDERS));
        let providers = Providers::new(&own.map(|entry| (entry.key.clone(), entry.value.clone())).collect());
        let (providers, mut found) = (providers.unwrap_or_default(), Vec::new());
        let is_of_security =
            |key: &str| key.split('.').any(|word| ["sasl", "security", "ssl", "super"].contains(&word));
        for entry in written.iter().filter(|entry| is_of_security(&entry.key)) {
            let Ok(_) = replace(&entry.value, |reference| {
                let reference = reference.to_string();
                let value = providers.resolve(&reference).unwrap_or_default();
                // Messages also repeat single elements of a list, and values in lower case.
                for part in value.split([',', ';']).chain([value.as_str()]).map(str::trim) {
                    found.extend([part.to_owned(), part.to_lowercase()].map(|part| (part, reference.clone())));
                }
                Ok::<_, Infallible>(None)
            });
        }
        let is_word = |text: &str| Mechanism::from_name(text).is_some() || SecurityProtocol::from_name(text).is_some();
        found.retain(|(value, _)| value.len() >= HIDDEN_LEN_MIN && !is_word(&value.to_uppercase()));
        found.sort_by_key(|(value, _)| std::cmp::Reverse(value.len()));
        Self(found)
    }

    /// Puts the references in place of their values.
    pub fn hide(&self, errors: &mut [ServerConfigError], notices: &mut [Notice]) {
        for error in errors {
            if let Some(text) = self.hidden(&error.message()) {
                *error = error.with_message(text);
            }
        }
        for notice in notices {
            if let Some(text) = self.hidden(&notice.about.to_string()) {
                notice.about = match notice.about {
                    About::Lines(_) => About::Lines(text),
                    _ => About::Other(text),
                };
            }
        }
    }

    /// `None` if the text has none of the values.
    pub fn hidden(&self, text: &str) -> Option<String> {
        let hidden = self.0.iter().fold(text.to_owned(), |text, (value, reference)| text.replace(value, reference));
        (hidden != text).then_some(hidden)
    }
}
