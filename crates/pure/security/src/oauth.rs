//! What the configs of OAUTHBEARER say, in Kafka's words or in Strimzi's. Reading them opens no file and no connection:
//! the crate `identity` does that.
//!
//! Java's classes count as names for what they do.
//!
//! Source: Kafka `ConfigurationUtils`, `JaasOptionsUtils`; Strimzi `Config`, `ServerConfig`, `ClientConfig`.

mod endpoint;
mod retrieval;
mod strimzi;
mod validation;

pub use endpoint::{Address, Endpoint, Place};
pub use retrieval::{Assertion, Grant, Material, Refresh, Retrieval, Signing, TokenRequest, form_encoded};
pub(crate) use strimzi::is_option as is_option_of_strimzi;
pub use strimzi::options as options_of_strimzi;
pub use validation::{KeySet, Validation};

use crate::{
    jaas::Module,
    secret,
    settings::{SettingError, Settings, wrong},
};

const KAFKA: &str = "org.apache.kafka.common.security.oauthbearer.";

const SERVER_HANDLER: &str = "sasl.server.callback.handler.class";
const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class";
const RETRIEVER: &str = "sasl.oauthbearer.jwt.retriever.class";
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";

/// What a class does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Kafka,
    Strimzi,
    Unsecured,
    /// The retriever for the grant `jwt-bearer`.
    JwtBearer,
}

/// The config, the class, and what it does. Those of Kafka lack their package.
const CLASSES: [(&str, &str, Class); 18] = [
    (SERVER_HANDLER, "OAuthBearerValidatorCallbackHandler", Class::Kafka),
    (SERVER_HANDLER, "secured.OAuthBearerValidatorCallbackHandler", Class::Kafka),
    (SERVER_HANDLER, "internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler", Class::Unsecured),
    (SERVER_HANDLER, "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler", Class::Strimzi),
    (LOGIN_HANDLER, "OAuthBearerLoginCallbackHandler", Class::Kafka),
    (LOGIN_HANDLER, "secured.OAuthBearerLoginCallbackHandler", Class::Kafka),
    (LOGIN_HANDLER, "internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler", Class::Unsecured),
    (LOGIN_HANDLER, "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler", Class::Strimzi),
    ("sasl.client.callback.handler.class", "internals.OAuthBearerSaslClientCallbackHandler", Class::Kafka),
    ("sasl.login.class", "internals.OAuthBearerRefreshingLogin", Class::Kafka),
    (RETRIEVER, "DefaultJwtRetriever", Class::Kafka),
    (RETRIEVER, "ClientCredentialsJwtRetriever", Class::Kafka),
    (RETRIEVER, "FileJwtRetriever", Class::Kafka),
    (RETRIEVER, "JwtBearerJwtRetriever", Class::JwtBearer),
    (VALIDATOR, "DefaultJwtValidator", Class::Kafka),
    (VALIDATOR, "BrokerJwtValidator", Class::Kafka),
    (VALIDATOR, "ClientJwtValidator", Class::Kafka),
    ("principal.builder.class", "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder", Class::Strimzi),
];

fn class(config: &str, value: &str) -> Option<Class> {
    let is_it =
        |name: &str| if name.starts_with("io.") { value == name } else { value.strip_prefix(KAFKA) == Some(name) };
    CLASSES.iter().find(|(of, name, _)| *of == config && is_it(name)).map(|(.., class)| *class)
}

/// Whether Milena does what this class does for OAUTHBEARER.
#[must_use]
pub fn is_built_in(config: &str, value: &str) -> bool {
    class(config, value).is_some()
}

/// The first option of a module that names a URL or a file. With it, a node could be made to send any of its files to
/// any address.
#[must_use]
pub fn option_with_place(module: &Module) -> Option<&str> {
    let is_place = |name: &&str| name.ends_with(".uri") && *name != strimzi::ISSUER || name.ends_with(".location");
    module.options().map(|(name, _)| name).filter(|name| secret::is_like_a_name(name)).find(is_place)
}

impl Settings<'_> {
    /// `None` also for the class of another mechanism, in a config that all of them share.
    fn class(&self, config: &str) -> Result<Option<Class>, SettingError> {
        let Some(value) = self.get(config) else { return Ok(None) };
        match class(config, value) {
            None if !value.starts_with("org.apache.kafka.common.security.") => {
                let class = if secret::is_like_a_name(value) { value } else { "this class" };
                wrong(format!("{config}: Milena does not support plugins, so it cannot load {class}"))
            }
            class => Ok(class),
        }
    }

    /// The first and the longest wait after a failure, from `<prefix>.retry.backoff.*`.
    fn backoff_ms(&self, prefix: &str) -> Result<(u64, u64), SettingError> {
        let first = self.number(&format!("{prefix}.retry.backoff.ms"))?.unwrap_or(100).max(10);
        Ok((first, self.number(&format!("{prefix}.retry.backoff.max.ms"))?.unwrap_or(10_000).max(first)))
    }
}

#[cfg(test)]
mod tests;
