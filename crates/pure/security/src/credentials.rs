//! As whom a client or a node logs in.

use std::{
    any::Any,
    fmt,
    sync::{Mutex, OnceLock},
};

use crate::{
    Mechanism, Secret,
    jaas::{self, Module},
    kerberos::Initiator,
    oauth::{Grant, Material, Retrieval},
    sasl::scram,
    settings::{Jvm, SettingError, Settings, wrong},
};

/// How a client logs in.
pub struct Credentials {
    pub mechanism: Mechanism,
    /// As far as the client knows it: the id of a delegation token, a Kerberos principal, or nothing.
    pub user: String,
    pub source: Source,
    /// The last salted password. Nodes open several connections to each other, and each would take milliseconds.
    pub(crate) salted: Mutex<Option<scram::Salted>>,
    /// Where `identity` keeps the current token, or the process with the tickets. They end with the credentials.
    pub kept: OnceLock<Box<dyn Any + Send + Sync>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    Password(Secret),
    DelegationToken(Secret),
    Provider(Retrieval),
    Kerberos(Initiator),
}

impl Credentials {
    /// A name and a password. For OAUTHBEARER, the password is the token.
    #[must_use]
    pub fn new(mechanism: Mechanism, user: String, password: Secret) -> Self {
        let source = match mechanism {
            Mechanism::OauthBearer => {
                Source::Provider(Retrieval { grant: Grant::Ready(Material::Given(password)), extensions: Vec::new() })
            }
            _ => Source::Password(password),
        };
        Self::of(mechanism, user, source)
    }

    fn of(mechanism: Mechanism, user: String, source: Source) -> Self {
        Self { mechanism, user, source, salted: Mutex::default(), kept: OnceLock::new() }
    }

    /// Reads them from login modules and configs. `None` if the modules have no name with a password. Those for PLAIN
    /// and SCRAM serve both mechanisms; that of `mechanism` comes first.
    ///
    /// # Errors
    /// The settings for a token or a ticket are wrong.
    pub fn read<'a>(
        mechanism: Mechanism,
        modules: &'a [Module],
        configs: &'a dyn Fn(&str) -> Option<&'a str>,
        jvm: &'a Jvm,
    ) -> Result<Option<Self>, SettingError> {
        let of = |class: &'static str| modules.iter().filter(move |module| module.class == class);
        if mechanism.has_passwords() {
            return Ok([mechanism.login_module(), jaas::PLAIN, jaas::SCRAM].into_iter().flat_map(of).find_map(
                |module| {
                    let (user, password) = (module.option("username")?.to_owned(), module.option("password")?.into());
                    let is_token = module.option("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true"));
                    let source = if is_token { Source::DelegationToken(password) } else { Source::Password(password) };
                    Some(Self::of(mechanism, user, source))
                },
            ));
        }
        let Some(module) = of(mechanism.login_module()).next() else {
            return wrong(format!("{mechanism} requires the login module {}", mechanism.login_module()));
        };
        let settings = Settings { configs, module, jvm };
        Ok(Some(if mechanism == Mechanism::Gssapi {
            let initiator = Initiator::read(settings)?;
            Self::of(mechanism, initiator.identity.principal.clone().unwrap_or_default(), Source::Kerberos(initiator))
        } else {
            Self::of(mechanism, String::new(), Source::Provider(Retrieval::read(settings)?))
        }))
    }

    /// The password of a user. Other credentials have none.
    #[must_use]
    pub fn password(&self) -> Option<&str> {
        if let Source::Password(password) = &self.source { Some(password.reveal()) } else { None }
    }
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        (self.mechanism, &self.user, &self.source) == (other.mechanism, &other.user, &other.source)
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("mechanism", &self.mechanism)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
