//! What the configs of GSSAPI say: whose keys or tickets to use, and how a ticket's name becomes a user.
//!
//! Source: Java's `Krb5LoginModule`; Kafka `KerberosLogin`.

mod rules;

pub use rules::Rules;

use crate::settings::{SettingError, Settings, wrong};

const SERVICE: &str = "sasl.kerberos.service.name";

/// Who a process is for Kerberos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Without it, the one that `kinit` has logged in.
    pub principal: Option<String>,
    /// The variables for MIT's library.
    pub environment: Vec<(&'static str, String)>,
    /// What counts instead if the keytab cannot be read.
    pub of_kinit: Option<Box<Identity>>,
}

impl Identity {
    fn read(settings: Settings<'_>, uses_keytab: bool) -> Result<Self, SettingError> {
        if let Some(name) =
            ["java.security.krb5.realm", "java.security.krb5.kdc"].iter().find(|it| settings.jvm.get(it).is_some())
        {
            return wrong(format!(
                "-D{name}: Milena reads realms from krb5.conf; configure the realm there and remove this option"
            ));
        }
        let file = |path: &str| path.trim_start_matches("file://").trim_start_matches("file:").to_owned();
        let (principal, keytab) = (settings.text("principal"), settings.get("keyTab").map(file));
        let mut environment = Vec::new();
        environment.extend(settings.jvm.get("java.security.krb5.conf").map(|path| ("KRB5_CONFIG", file(path))));
        if uses_keytab {
            if principal.is_none() {
                return wrong("useKeyTab=true also requires principal=\"NAME@REALM\"");
            }
            let keytab = keytab.or_else(|| settings.jvm.get("KRB5_KTNAME").map(str::to_owned));
            let keytab = keytab.unwrap_or_else(|| "/etc/krb5.keytab".to_owned());
            environment.extend([("KRB5_KTNAME", keytab.clone()), ("KRB5_CLIENT_KTNAME", keytab)]);
            environment.push(("KRB5CCNAME", "MEMORY:milena".to_owned()));
        } else if settings.flag("useTicketCache")? == Some(true) {
            environment.extend(settings.text("ticketCache").map(|cache| ("KRB5CCNAME", cache)));
        } else {
            return wrong("Krb5LoginModule requires useKeyTab=true with keyTab and principal, or useTicketCache=true");
        }
        Ok(Self { principal, environment, of_kinit: None })
    }

    fn of_client(settings: Settings<'_>) -> Result<Self, SettingError> {
        let [keytab, cache] = ["useKeyTab", "useTicketCache"].map(|name| Ok(settings.flag(name)? == Some(true)));
        match (keytab?, cache?) {
            (true, true) if settings.get("principal").is_some() => {
                Ok(Self { of_kinit: Some(Self::read(settings, false)?.into()), ..Self::read(settings, true)? })
            }
            (keytab, cache) => Self::read(settings, keytab && !cache),
        }
    }

    #[must_use]
    pub fn keytab(&self) -> Option<&str> {
        self.environment.iter().find(|(name, _)| *name == "KRB5_KTNAME").map(|(_, path)| &**path)
    }
}

/// Which tickets a listener takes.
#[derive(Clone, Debug, PartialEq)]
pub struct Acceptor {
    pub identity: Identity,
    pub rules: Rules,
}

impl Acceptor {
    /// # Errors
    /// The settings name no keytab, or the rules are not valid.
    pub fn read(settings: Settings<'_>) -> Result<Self, SettingError> {
        if settings.flag("useKeyTab")? != Some(true) {
            return wrong("a listener requires useKeyTab=true keyTab=\"FILE\" principal=\"kafka/HOST@REALM\"");
        }
        let rules = Rules::parse(settings.raw(rules::CONFIG).unwrap_or("DEFAULT"))?;
        Ok(Self { identity: Identity::read(settings, true)?, rules })
    }
}

/// How a client or a node gets its tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initiator {
    pub identity: Identity,
    /// The first part of the brokers' principals.
    pub service: String,
}

impl Initiator {
    /// # Errors
    /// The settings name no keys or tickets, or not exactly one service.
    pub fn read(settings: Settings<'_>) -> Result<Self, SettingError> {
        match (settings.text("serviceName"), settings.text(SERVICE)) {
            (Some(one), Some(other)) if one != other => {
                wrong(format!("serviceName differs from {SERVICE}; remove one"))
            }
            (Some(service), _) | (_, Some(service)) => Ok(Self { identity: Identity::of_client(settings)?, service }),
            (None, None) => wrong(format!("no Kerberos service name is configured; set {SERVICE}=kafka")),
        }
    }
}
