//! Logins: which mechanisms a listener accepts, who may log in there, and who this node is at others.
//!
//! The login modules of a mechanism are in the first of these places that has any:
//!
//! 1. the config `listener.name.<listener>.<mechanism>.sasl.jaas.config`, in lower case;
//! 2. the JAAS file, section `<listener>.KafkaServer`;
//! 3. the JAAS file, section `KafkaServer`.
//!
//! Everything is read anew for each login, because most of these configs can be changed while the node runs.
//!
//! Source: Kafka `JaasContext.loadServerContext`, `ChannelBuilders`, `SaslServerAuthenticator`.

use std::{borrow::Cow, fmt};

use security::{
    Credentials, Mechanism,
    jaas::{self, JaasFile, Module},
};

use super::{About, Notice, SecurityProtocol, ServerConfig, ServerConfigError};
use crate::config::layers::BrokerLayers;

/// The mechanisms that people may bring, and what to use instead.
const INSTEAD: &str = "use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512";

/// The configs and the JAAS file that logins are read from.
#[derive(Clone, Copy, Debug)]
pub struct Logins<'a> {
    pub layers: BrokerLayers<'a>,
    pub jaas_file: &'a JaasFile,
}

/// Why a mechanism cannot be used on a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginConfigError(String);

impl fmt::Display for LoginConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for LoginConfigError {}

impl<'a> Logins<'a> {
    /// The value of a config for a listener, or for all.
    fn text(&self, listener: &str, name: &str) -> Option<&str> {
        self.layers.listener_text(listener, None, name).or_else(|| self.layers.text(name))
    }

    /// The names of the mechanisms that clients may use on a listener.
    #[must_use]
    pub fn enabled(&self, listener: &str) -> Vec<String> {
        let names = self.text(listener, "sasl.enabled.mechanisms").unwrap_or_default().split(',');
        names.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
    }

    /// How long a login by `mechanism` lasts, in milliseconds; `None` for as long as the connection.
    #[must_use]
    pub fn lifetime_ms(&self, listener: &str, mechanism: Mechanism) -> Option<u64> {
        let name = "connections.max.reauth.ms";
        let own = self.layers.listener_text(listener, Some(mechanism.name()), name);
        own.or_else(|| self.text(listener, name)).and_then(|text| text.trim().parse().ok()).filter(|ms| *ms > 0)
    }

    /// The login modules of a mechanism. As in Apache Kafka, they need not be of that mechanism.
    ///
    /// # Errors
    /// There is none, or one is not valid, or a plugin. The message names the config or section.
    pub fn modules(&self, listener: &str, mechanism: Mechanism) -> Result<Cow<'a, [Module]>, LoginConfigError> {
        let config = jaas_config(listener, mechanism);
        if let Some(text) = self.layers.listener_text(listener, Some(mechanism.name()), "sasl.jaas.config") {
            let module = Module::parse(text).and_then(|module| module.is_known().map(|()| vec![module].into()));
            return module.map_err(|error| LoginConfigError(format!("{config}: {error}")));
        }
        for section in [format!("{}.KafkaServer", listener.to_lowercase()), "KafkaServer".to_owned()] {
            let Some(modules) = self.jaas_file.section(&section) else { continue };
            let known = modules.iter().try_for_each(Module::is_known);
            known.map_err(|error| LoginConfigError(format!("section {section} of the JAAS file: {error}")))?;
            return Ok(modules.into());
        }
        let users = if mechanism == Mechanism::Plain { " user_NAME=\"PASSWORD\"" } else { "" };
        Err(LoginConfigError(format!(
            "listener {listener} uses {mechanism}, but nothing says who may log in; add {config}={} required{users};",
            mechanism.login_module()
        )))
    }

    /// The password with which a user may log in to a listener by PLAIN.
    #[must_use]
    pub fn password(&self, listener: &str, user: &str) -> Option<String> {
        jaas::password(&self.modules(listener, Mechanism::Plain).ok()?, user).map(str::to_owned)
    }

    /// Who this node is at a listener of other nodes.
    ///
    /// # Errors
    /// The configs do not say it, or name a mechanism that Milena does not have.
    pub fn credentials(&self, listener: &str, for_brokers: bool) -> Result<Credentials, LoginConfigError> {
        let name = match for_brokers {
            true => "sasl.mechanism.inter.broker.protocol",
            false => "sasl.mechanism.controller.protocol",
        };
        let mechanism = self.layers.text(name).unwrap_or_default().trim();
        let mechanism = Mechanism::from_name(mechanism)
            .ok_or_else(|| LoginConfigError(format!("{name}: Milena does not have {mechanism}; {INSTEAD}")))?;
        jaas::credentials(&self.modules(listener, mechanism)?, mechanism).ok_or_else(|| {
            LoginConfigError(format!(
                "nothing says who this node is at listener {listener}; add username=\"NAME\" password=\"PASSWORD\" \
                 to {}",
                jaas_config(listener, mechanism)
            ))
        })
    }
}

/// The name of the config with the login module of a mechanism.
fn jaas_config(listener: &str, mechanism: Mechanism) -> String {
    format!("listener.name.{listener}.{mechanism}.sasl.jaas.config").to_lowercase()
}

impl ServerConfig {
    /// Sets the JAAS file, and checks everything that logins need. Commands that do not start a node can do without it.
    ///
    /// # Errors
    /// Everything that is missing or wrong. Nobody can log in there, or this node cannot log in elsewhere.
    pub fn with_logins(mut self, jaas_file: JaasFile) -> Result<(Self, Vec<Notice>), Vec<ServerConfigError>> {
        self.jaas_file = jaas_file.into();
        let (mut errors, mut notices) = (Vec::new(), Vec::new());
        let logins = self.logins(BrokerLayers::of_file(&self.file));
        for listener in self.listeners.iter().chain(&self.controller_listeners) {
            if !listener.protocol.has_logins() {
                continue;
            }
            let name = &listener.name;
            let enabled = logins.enabled(name);
            if enabled.is_empty() {
                errors.push(format!("listener {name} needs a mechanism in sasl.enabled.mechanisms; {INSTEAD}"));
            }
            for mechanism in enabled {
                match Mechanism::from_name(&mechanism) {
                    Some(mechanism) => match logins.modules(name, mechanism) {
                        Err(error) => errors.push(error.to_string()),
                        Ok(all) if mechanism == Mechanism::Plain && all.iter().all(|m| m.class != jaas::PLAIN) => {
                            let text =
                                format!("nobody can log in to {name} by PLAIN, because it has no {}", jaas::PLAIN);
                            notices.push(warning(jaas_config(name, mechanism), text));
                        }
                        Ok(_) => {}
                    },
                    None => errors.push(format!(
                        "sasl.enabled.mechanisms: Milena does not have {mechanism}, which listener {name} would use; \
                         {INSTEAD}"
                    )),
                }
            }
        }
        errors.extend(self.check_own_logins(logins, &mut notices));
        errors.dedup();
        match errors.is_empty() {
            true => Ok((self, notices)),
            false => Err(errors.into_iter().map(ServerConfigError::Rule).collect()),
        }
    }

    /// Why this node and others could not log in to each other with `layers`, which may have dynamic configs.
    #[must_use]
    pub fn obstacles_to_own_logins(&self, layers: BrokerLayers<'_>) -> Vec<String> {
        let mut notices = Vec::new();
        let mut obstacles = self.check_own_logins(self.logins(layers), &mut notices);
        // A file may be right all the same, if each node has a user of its own. Then it says the same as before.
        obstacles.extend(
            notices.iter().filter(|notice| notice.name.ends_with("sasl.jaas.config")).map(|notice| {
                format!("{}: this node's password is not that of its user in the same line", notice.name)
            }),
        );
        obstacles
    }

    fn check_own_logins(&self, logins: Logins<'_>, notices: &mut Vec<Notice>) -> Vec<String> {
        let mut errors = Vec::new();
        let others = [
            (self.roles.broker, &self.inter_broker_listener_name, self.inter_broker_protocol(), true),
            (true, &self.controller_listener_name, self.controller_protocol, false),
        ];
        for (is_used, listener, _, for_brokers) in others.into_iter().filter(|(.., protocol, _)| protocol.has_logins())
        {
            match logins.credentials(listener, for_brokers) {
                Err(error) if is_used => errors.push(error.to_string()),
                Err(_) => {}
                Ok(own) => {
                    let text = if for_brokers { "between brokers" } else { "between controllers" };
                    let is_enabled = logins.enabled(listener).iter().any(|name| name == own.mechanism.name());
                    let is_here = self.listeners.iter().chain(&self.controller_listeners).any(|l| l.name == *listener);
                    if is_here && !is_enabled {
                        errors.push(format!(
                            "the mechanism {text}, {}, must be in sasl.enabled.mechanisms of listener {listener}",
                            own.mechanism
                        ));
                    }
                    let user = &own.user;
                    let doubt = match logins.password(listener, user) {
                        _ if !is_here || own.mechanism != Mechanism::Plain => None,
                        None => Some(format!("does not know that user itself: add user_{user}=\"PASSWORD\"")),
                        Some(password) if password != own.password.reveal() => Some(format!(
                            "password differs from user_{user}, so nodes with this file refuse each other"
                        )),
                        Some(_) => None,
                    };
                    if let Some(doubt) = doubt {
                        let text = format!("this node logs in as {user} {text}, but {doubt}");
                        notices.push(warning(jaas_config(listener, Mechanism::Plain), text));
                    }
                    notices.extend(self.doubt_about_controller(user).filter(|_| !for_brokers));
                    // The users of SCRAM are in the log that the voters must agree on first.
                    let is_one_of_several = self.roles.controller && self.has_several_voters();
                    if !for_brokers && is_one_of_several && own.mechanism != Mechanism::Plain {
                        errors.push(format!(
                            "sasl.mechanism.controller.protocol: several controllers cannot use {} among themselves, \
                             because its users are in the log that they must agree on first; use PLAIN",
                            own.mechanism
                        ));
                    }
                }
            }
        }
        errors
    }

    /// Where logins are read from. `layers` has the configs that were set while the node runs.
    #[must_use]
    pub fn logins<'a>(&'a self, layers: BrokerLayers<'a>) -> Logins<'a> {
        Logins { layers, jaas_file: &self.jaas_file }
    }

    /// The security protocol of a listener of this node.
    #[must_use]
    pub fn protocol_of(&self, listener: &str) -> SecurityProtocol {
        let listeners = self.listeners.iter().chain(&self.controller_listeners);
        listeners.into_iter().find(|known| known.name == listener).map_or(SecurityProtocol::Plaintext, |l| l.protocol)
    }

    /// The security protocol between brokers.
    #[must_use]
    pub fn inter_broker_protocol(&self) -> SecurityProtocol {
        self.protocol_of(&self.inter_broker_listener_name)
    }
}

fn warning(name: String, text: String) -> Notice {
    Notice { line: None, name, about: About::Other(text) }
}
