//! The three places that configure a login by OAUTHBEARER or GSSAPI: Kafka's configs, the options of the login module,
//! and Java's system properties.

use std::str::FromStr;

use protocol::sorted::SortedMap;

use crate::{Secret, jaas::Module, ssl::TrustStore};

/// What the options of the JVM, and Strimzi's variables, say about logins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Jvm {
    /// System properties. A variable `OAUTH_CLIENT_ID` counts as `oauth.client.id`.
    pub properties: SortedMap<String, Secret>,
    /// It counts where the login module names none.
    pub trust_store: Option<TrustStore>,
}

impl Jvm {
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(Secret::reveal)
    }
}

/// See the [module](self).
#[derive(Clone, Copy)]
pub struct Settings<'a> {
    /// The value of a config such as `sasl.kerberos.service.name`.
    pub configs: &'a dyn Fn(&str) -> Option<&'a str>,
    pub module: &'a Module,
    pub jvm: &'a Jvm,
}

/// What is wrong with the settings. It names the config, and never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", &.0)]
pub struct SettingError(pub(crate) String);

pub(crate) fn wrong<T>(reason: impl Into<String>) -> Result<T, SettingError> {
    Err(SettingError(reason.into()))
}

impl<'a> Settings<'a> {
    /// A config if its name begins with `sasl.`, and otherwise an option. As in Strimzi, the JVM overrides `oauth.*`,
    /// but not with an empty variable: that would turn a check off.
    pub(crate) fn raw(&self, name: &str) -> Option<&'a str> {
        match name.split('.').next() {
            Some("sasl") => (self.configs)(name),
            Some("oauth") => {
                let of_jvm = self.jvm.get(name);
                of_jvm.filter(|text| !text.trim().is_empty()).or_else(|| self.module.option(name)).or(of_jvm)
            }
            _ => self.module.option(name),
        }
    }

    /// The same, if it is not blank.
    pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
        self.raw(name).map(str::trim).filter(|text| !text.is_empty())
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.get(name).map(str::to_owned)
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, SettingError> {
        let parse = |text: &str| text.parse().or_else(|_| wrong(format!("{name} must be a non-negative number")));
        self.get(name).map(parse).transpose()
    }

    pub(crate) fn flag(&self, name: &str) -> Result<Option<bool>, SettingError> {
        let parse = |text: &str| match &*text.to_ascii_lowercase() {
            "true" | "yes" | "y" | "1" => Ok(true),
            "false" | "no" | "n" | "0" => Ok(false),
            _ => wrong(format!("{name} must be true or false")),
        };
        let text = if name.starts_with("oauth.") { self.raw(name).map(str::trim) } else { self.get(name) };
        text.map(parse).transpose()
    }

    /// The options whose names begin with `prefix`, without it.
    pub(crate) fn with_prefix(&self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.module.options().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }
}
