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
    credentials::Source,
    jaas::{self, JaasFile, Module},
    kerberos::Acceptor,
    oauth::{Grant, Retrieval, Validation},
    sasl::Validator,
    settings::{Jvm, Settings},
};

use super::{About, Notice, SecurityProtocol, ServerConfig, ServerConfigError, rule};
use crate::config::{
    ResourceType,
    access::{self, PLUGINS, Verdict},
    layers::BrokerLayers,
    resolved::is_for,
    table::{self, LISTENER_PREFIX},
};

/// The configs and the JAAS file that logins are read from.
#[derive(Clone, Copy, Debug)]
pub struct Logins<'a> {
    pub layers: BrokerLayers<'a>,
    pub jaas_file: &'a JaasFile,
    pub jvm: &'a Jvm,
}

/// Why a mechanism cannot be used on a listener.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(transparent)]
pub struct LoginConfigError(ServerConfigError);

impl<'a> Logins<'a> {
    /// The value of a config for a listener, or for all.
    fn text(&self, listener: &str, name: &str) -> Option<&str> {
        self.layers.listener_text(listener, None, name).or_else(|| self.layers.text(name))
    }

    /// The value of a config for a mechanism, in the most specific of its forms. Those that need a restart, such as the
    /// URLs, count only from the file.
    fn setting(&self, listener: &str, mechanism: Mechanism, name: &str) -> Option<&'a str> {
        let is_read_only = table::find(ResourceType::Broker, name)?.is_read_only();
        let layers = if is_read_only { BrokerLayers::of_file(self.layers.file) } else { self.layers };
        let own = table::works_for_a_mechanism(name, &mechanism.name().to_lowercase()).then_some(mechanism.name());
        let own = layers.listener_text(listener, own, name);
        own.or_else(|| layers.listener_text(listener, None, name)).or_else(|| layers.text(name))
    }

    /// Fails if OAUTHBEARER or GSSAPI would need a plugin, or a config that Apache Kafka has left in the metadata.
    fn can_follow(&self, listener: &str, mechanism: Mechanism) -> Result<(), LoginConfigError> {
        let prefix = format!("{LISTENER_PREFIX}{listener}.{mechanism}.").to_lowercase();
        let is_used = |name: &&str| mechanism == Mechanism::OauthBearer || !name.starts_with("sasl.oauthbearer.");
        for name in PLUGINS.map(|(name, _)| name).into_iter().filter(|name| name.starts_with("sasl.")).filter(is_used) {
            let key = format!("{prefix}{name}");
            let is_shared = !name.starts_with("sasl.oauthbearer.") && !self.layers.file.contains_key(&key);
            let class = self.setting(listener, mechanism, name).filter(|_| !is_shared);
            if class.is_some_and(|class| access::verdict(&key, class) != Some(Verdict::BuiltIn)) {
                return Err(LoginConfigError(rule(
                    &[&key],
                    format!(
                        "{key}: Milena does not support plugins, and ignoring this one could allow unauthorized access"
                    ),
                )));
            }
        }
        let is_dropped = |(key, value): &(&String, &String)| {
            let is_own =
                key.starts_with(&prefix) || mechanism == Mechanism::OauthBearer && key.contains(".sasl.oauthbearer.");
            let is_read_only = table::find_broker(key).is_some_and(|def| def.is_read_only());
            is_own && is_read_only && is_for(key, listener) && self.layers.file.get(*key) != Some(value)
        };
        match self.layers.per_broker.iter().find(is_dropped) {
            Some((key, _)) => Err(LoginConfigError(rule(
                &[key],
                format!("{key} is set as a dynamic config; move it to the node's config file"),
            ))),
            None => Ok(()),
        }
    }

    /// Which tokens or tickets a listener takes; `None` for a mechanism with passwords.
    ///
    /// # Errors
    /// The settings are missing or wrong. The message names the config.
    pub fn validator(&self, listener: &str, mechanism: Mechanism) -> Result<Option<Validator>, LoginConfigError> {
        if mechanism.has_passwords() {
            return Ok(None);
        }
        self.can_follow(listener, mechanism)?;
        let about = |reason: &dyn fmt::Display| {
            LoginConfigError(rule(&[], format!("{mechanism} on listener {listener}: {reason}")))
        };
        let (modules, class) = (self.modules(listener, mechanism)?, mechanism.login_module());
        let module = modules.iter().find(|module| module.class == class);
        let module = module.ok_or_else(|| self.missing(listener, mechanism))?;
        let settings = Settings { configs: &|name| self.setting(listener, mechanism, name), module, jvm: self.jvm };
        let validator = match mechanism {
            Mechanism::Gssapi => Acceptor::read(settings).map(Validator::Tickets),
            _ => Validation::read(settings).map(|validation| Validator::Tokens(validation.into())),
        };
        validator.map(Some).map_err(|error| about(&error))
    }

    /// The largest request of a login.
    #[must_use]
    pub fn request_bytes_max(&self, listener: &str, mechanism: Mechanism) -> usize {
        let bytes = self.setting(listener, mechanism, "sasl.server.max.receive.size");
        bytes.and_then(|bytes| bytes.trim().parse().ok()).unwrap_or(usize::MAX)
    }

    fn missing(&self, listener: &str, mechanism: Mechanism) -> LoginConfigError {
        let (config, class) = (jaas_config(listener, mechanism), mechanism.login_module());
        let (options, or) = match mechanism {
            Mechanism::Plain => (" user_NAME=\"PASSWORD\"", ""),
            Mechanism::Gssapi => (
                " useKeyTab=true keyTab=\"FILE\" principal=\"kafka/HOST@REALM\"",
                " GSSAPI is the default for sasl.enabled.mechanisms; set that config to use another mechanism",
            ),
            _ => ("", ""),
        };
        LoginConfigError(rule(
            &["sasl.enabled.mechanisms"],
            format!(
                "listener {listener} uses {mechanism}, but has no JAAS configuration; add {config}={class} \
                 required{options};{or}"
            ),
        ))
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
            let is_dynamic = self.layers.per_broker.contains_key(&config);
            let check = |module: Module| match is_dynamic {
                true => access::dynamic_module(&module).map(|()| module),
                false => module.is_known().map(|()| module).map_err(|error| error.to_string()),
            };
            let module = Module::parse(text).map_err(|error| error.to_string()).and_then(check);
            return module
                .map(|module| vec![module].into())
                .map_err(|error| LoginConfigError(rule(&[&config], format!("{config}: {error}"))));
        }
        for section in [format!("{}.KafkaServer", listener.to_lowercase()), "KafkaServer".to_owned()] {
            let Some(modules) = self.jaas_file.section(&section) else { continue };
            let known = modules.iter().try_for_each(Module::is_known);
            known
                .map_err(|error| LoginConfigError(rule(&[], format!("section {section} of the JAAS file: {error}"))))?;
            return Ok(modules.into());
        }
        Err(self.missing(listener, mechanism))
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
        let instead = format!("use {}", Mechanism::NAMES);
        let mechanism = Mechanism::from_name(mechanism).ok_or_else(|| {
            LoginConfigError(rule(&[name], format!("{name}: Milena does not support {mechanism}; {instead}")))
        })?;
        let modules = self.modules(listener, mechanism);
        let has_module = modules.as_ref().is_ok_and(|all| all.iter().any(|module| module.class == jaas::KERBEROS));
        if mechanism == Mechanism::Gssapi && !has_module && !self.enabled(listener).contains(&mechanism.to_string()) {
            return Err(LoginConfigError(rule(
                &[name],
                format!("{name}: the default, GSSAPI, is not configured; {instead}"),
            )));
        }
        if !mechanism.has_passwords() {
            self.can_follow(listener, mechanism)?;
        }
        let own = Credentials::read(mechanism, &modules?, &|name| self.setting(listener, mechanism, name), self.jvm);
        let about =
            |error| LoginConfigError(rule(&[], format!("this node's credentials for listener {listener}: {error}")));
        own.map_err(about)?.ok_or_else(|| {
            LoginConfigError(rule(
                &[name, &jaas_config(listener, mechanism)],
                format!(
                    "this node has no credentials for listener {listener}; add username=\"NAME\" password=\"PASSWORD\" \
                     to {}",
                    jaas_config(listener, mechanism)
                ),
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
        let (logins, instead) = (self.logins(BrokerLayers::of_file(&self.file)), format!("use {}", Mechanism::NAMES));
        for listener in self.listeners.iter().chain(&self.controller_listeners) {
            if !listener.protocol.has_logins() {
                continue;
            }
            let name = &listener.name;
            let enabled = logins.enabled(name);
            if enabled.is_empty() {
                errors.push(rule(
                    &["sasl.enabled.mechanisms"],
                    format!("listener {name} requires a mechanism in sasl.enabled.mechanisms; {instead}"),
                ));
            }
            for mechanism in enabled {
                match Mechanism::from_name(&mechanism) {
                    Some(mechanism) => match logins.modules(name, mechanism) {
                        Err(error) => errors.push(error.0),
                        Ok(all) if mechanism == Mechanism::Plain && all.iter().all(|m| m.class != jaas::PLAIN) => {
                            let text = format!(
                                "no client can authenticate to listener {name} with PLAIN, because the \
                                     listener has no {}",
                                jaas::PLAIN
                            );
                            notices.push(warning(jaas_config(name, mechanism), text));
                        }
                        Ok(_) => {}
                    },
                    None => errors.push(rule(
                        &["sasl.enabled.mechanisms"],
                        format!(
                            "sasl.enabled.mechanisms: Milena does not support {mechanism}, which listener {name} would \
                             use; {instead}"
                        ),
                    )),
                }
            }
        }
        for (listener, validator) in self.validators(logins) {
            match validator {
                Ok(Validator::Tokens(validation)) if validation.key_set.is_none() => notices.push(warning(
                    jaas_config(listener, Mechanism::OauthBearer),
                    format!(
                        "listener {listener} accepts unsigned tokens, so any client can authenticate as any user; set \
                         sasl.oauthbearer.jwks.endpoint.url"
                    ),
                )),
                Ok(Validator::Tokens(validation)) if validation.rules.needs_issue_time => {
                    let layers = BrokerLayers::of_file(&self.file);
                    let any_issuer = "tokens from any issuer that uses the same signing keys";
                    let lacks_audience = validation.rules.audiences.as_ref().is_some_and(|it| it.value.is_empty());
                    for (claim, is_unset, accepted) in [
                        ("issuer", validation.rules.issuer.is_none(), any_issuer),
                        ("audience", lacks_audience, "only tokens without an audience"),
                    ] {
                        let flag = format!("sasl.oauthbearer.allow.unverified.{claim}");
                        let own = [Some("OAUTHBEARER"), None].map(|of| layers.listener_text(listener, of, &flag));
                        let is_allowed = own.into_iter().flatten().chain(layers.text(&flag)).next();
                        if is_unset && !is_allowed.is_some_and(|text| text.trim().eq_ignore_ascii_case("true")) {
                            let text = format!(
                                "listener {listener} accepts {accepted}; set this config. Without it or {flag}=true, \
                                 Apache Kafka 4.4 does not start"
                            );
                            notices.push(warning(format!("sasl.oauthbearer.expected.{claim}"), text));
                        }
                    }
                }
                Ok(_) => {}
                Err(error) => errors.push(error.0),
            }
        }
        errors.extend(self.check_own_logins(logins, &mut notices));
        errors.dedup();
        match errors.is_empty() {
            true => Ok((self, notices)),
            false => Err(errors),
        }
    }

    /// What each listener with OAUTHBEARER or GSSAPI takes.
    #[must_use]
    pub fn validators(&self, logins: Logins<'_>) -> Vec<(&str, Result<Validator, LoginConfigError>)> {
        let mut all = Vec::new();
        for listener in self.listeners.iter().chain(&self.controller_listeners).filter(|it| it.protocol.has_logins()) {
            for mechanism in logins.enabled(&listener.name).iter().filter_map(|name| Mechanism::from_name(name)) {
                all.extend(logins.validator(&listener.name, mechanism).transpose().map(|it| (&*listener.name, it)));
            }
        }
        all
    }

    /// Why this node and others could not log in to each other with `layers`, which may have dynamic configs.
    #[must_use]
    pub fn obstacles_to_own_logins(&self, layers: BrokerLayers<'_>) -> Vec<String> {
        let mut notices = Vec::new();
        let errors = self.check_own_logins(self.logins(layers), &mut notices);
        let mut obstacles: Vec<String> = errors.iter().map(ToString::to_string).collect();
        // A file may be right all the same, if each node has a user of its own. Then it says the same as before.
        obstacles.extend(notices.iter().filter(|notice| notice.name.ends_with("sasl.jaas.config")).map(|notice| {
            format!("{}: this node's password does not match its user's entry in the same config", notice.name)
        }));
        obstacles
    }

    fn check_own_logins(&self, logins: Logins<'_>, notices: &mut Vec<Notice>) -> Vec<ServerConfigError> {
        let mut errors = Vec::new();
        let others = [
            (self.roles.broker, &self.inter_broker_listener_name, self.inter_broker_protocol(), true),
            (true, &self.controller_listener_name, self.controller_protocol, false),
        ];
        for (is_used, listener, _, for_brokers) in others.into_iter().filter(|(.., protocol, _)| protocol.has_logins())
        {
            match logins.credentials(listener, for_brokers) {
                Err(error) if is_used => errors.push(error.0),
                Err(_) => {}
                Ok(own) => {
                    let text = if for_brokers { "between brokers" } else { "between controllers" };
                    let is_enabled = logins.enabled(listener).iter().any(|name| name == own.mechanism.name());
                    let is_here = self.listeners.iter().chain(&self.controller_listeners).any(|l| l.name == *listener);
                    if is_here && !is_enabled {
                        errors.push(rule(
                            &["sasl.enabled.mechanisms"],
                            format!(
                                "the mechanism used {text}, {}, must be in sasl.enabled.mechanisms of listener \
                                 {listener}",
                                own.mechanism
                            ),
                        ));
                    }
                    if let (Source::Provider(Retrieval { grant: Grant::Unsigned { .. }, .. }), true) =
                        (&own.source, is_here)
                        && let Ok(Some(Validator::Tokens(validation))) = logins.validator(listener, own.mechanism)
                        && let Some(keys) = validation.key_set
                    {
                        errors.push(
                            rule(
                                &["sasl.oauthbearer.token.endpoint.url"],
                                format!(
                                    "nodes would authenticate to {listener} with unsigned tokens, which are rejected \
                                     when {} is set; set sasl.oauthbearer.token.endpoint.url and remove the \
                                     unsecuredLogin… options",
                                    keys.endpoint.config
                                ),
                            )
                            .asking_for("sasl.oauthbearer.token.endpoint.url"),
                        );
                    }
                    let user = &own.user;
                    let doubt = match logins.password(listener, user) {
                        _ if !is_here || own.mechanism != Mechanism::Plain => None,
                        None => Some(format!("does not define that user: add user_{user}=\"PASSWORD\"")),
                        Some(password) if Some(&*password) != own.password() => Some(format!(
                            "password differs from user_{user}, so nodes with this configuration reject each other"
                        )),
                        Some(_) => None,
                    };
                    if let Some(doubt) = doubt {
                        let text = format!("this node authenticates as {user} {text}, but {doubt}");
                        notices.push(warning(jaas_config(listener, Mechanism::Plain), text));
                    }
                    notices
                        .extend(self.doubt_about_controller(user).filter(|_| !for_brokers && own.password().is_some()));
                    // The users of SCRAM are in the log that the voters must agree on first.
                    let is_one_of_several = self.roles.controller && self.has_several_voters();
                    if !for_brokers && is_one_of_several && matches!(own.mechanism, Mechanism::Scram(_)) {
                        errors.push(rule(
                            &["sasl.mechanism.controller.protocol"],
                            format!(
                                "sasl.mechanism.controller.protocol: controllers cannot authenticate to each other \
                                 with {}, because its credentials are stored in the metadata log, which requires a \
                                 quorum; use PLAIN",
                                own.mechanism
                            ),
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
        Logins { layers, jaas_file: &self.jaas_file, jvm: &self.jvm }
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
