//! How a mirror authenticates to its source. The settings are those of a Java client.
//!
//! They never fall back to the node's own keystore, JAAS file, OAuth client or Kerberos ticket cache.

use security::{
    Credentials, Mechanism,
    credentials::Source,
    jaas::Module,
    oauth::{self, Assertion, Grant, Material, Place, Retrieval},
    settings::Jvm,
    ssl::SslConfig,
};

use crate::{config::server::SecurityProtocol, image::Configs};

const JAAS: &str = "sasl.jaas.config";

/// The TLS settings and SASL credentials of a mirror.
#[derive(Debug)]
pub struct SourceSecurity {
    pub tls: Option<SslConfig>,
    pub credentials: Option<Credentials>,
}

/// Names a setting, and contains no value of a sensitive one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SourceSecurityError(String);

fn invalid(reason: impl ToString) -> SourceSecurityError {
    SourceSecurityError(reason.to_string())
}

impl SourceSecurity {
    /// Reads [`MirrorConfig::security`](super::MirrorConfig::security), with its references resolved. It opens no file.
    /// Of the node's `jvm` options, only the default truststore, the proxies and the location of `krb5.conf` apply.
    ///
    /// # Errors
    /// A setting is missing or invalid, has no effect with the security protocol, or is unsafe in a dynamic config.
    pub fn read(values: &Configs, jvm: &Jvm) -> Result<Self, SourceSecurityError> {
        let get = |key: &str| values.get(key).map(String::as_str);
        let protocol = SecurityProtocol::from_name(get("security.protocol").unwrap_or("PLAINTEXT").trim())
            .ok_or_else(|| invalid("security.protocol: expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))?;
        for (prefix, is_used) in
            [("ssl.", protocol.has_tls()), ("milena.ssl.", protocol.has_tls()), ("sasl.", protocol.has_logins())]
        {
            if let Some(key) = values.keys().find(|key| !is_used && key.starts_with(prefix)) {
                return Err(invalid(format!("{key} has no effect with security.protocol={}", protocol.name())));
            }
        }
        let mut tls = protocol.has_tls().then(|| SslConfig::read(get)).transpose().map_err(invalid)?;
        if let Some(tls) = tls.as_mut().filter(|tls| tls.trust_store.is_none()) {
            tls.trust_store.clone_from(&jvm.trust_store);
        }
        let credentials = protocol.has_logins().then(|| credentials(values, jvm)).transpose()?;
        Ok(Self { tls, credentials })
    }
}

fn credentials(values: &Configs, jvm: &Jvm) -> Result<Credentials, SourceSecurityError> {
    let get = |key: &str| values.get(key).map(String::as_str);
    let mechanism = Mechanism::from_name(get("sasl.mechanism").unwrap_or("GSSAPI").trim())
        .ok_or_else(|| invalid(format!("sasl.mechanism: expected {}", Mechanism::NAMES)))?;
    let text = get(JAAS).ok_or_else(|| invalid(format!("{JAAS} is required for SASL")))?;
    let module = Module::parse(text).and_then(|module| module.is_known().map(|()| module));
    let modules = [module.map_err(|error| invalid(format!("{JAAS}: {error}")))?];
    if let Some(option) = oauth::option_with_place(&modules[0]) {
        return Err(invalid(format!("{JAAS}: a mirror cannot use the option {option}")));
    }
    let mut jvm = jvm.clone();
    jvm.properties.retain(|name, _| name.starts_with("http") || name.starts_with("java.security.krb5."));
    let credentials = Credentials::read(mechanism, &modules, &get, &jvm)
        .map_err(|error| invalid(format!("sasl.mechanism={mechanism}: {error}")))?
        .ok_or_else(|| invalid(format!("{JAAS}: {mechanism} requires a username and a password")))?;
    match &credentials.source {
        Source::Provider(retrieval) if !is_confined(retrieval) => {
            Err(invalid("a mirror obtains OAuth tokens only from an https:// endpoint, and never from a file"))
        }
        Source::Kerberos(it) if it.identity.of_kinit.is_some() || !names_keytab(&modules[0], it.identity.keytab()) => {
            Err(invalid(format!("{JAAS}: a mirror requires useKeyTab=true with keyTab, and uses no ticket cache")))
        }
        _ => Ok(credentials),
    }
}

/// Otherwise a client could make a broker send the source any of its files, or a token from a local metadata service.
fn is_confined(retrieval: &Retrieval) -> bool {
    match &retrieval.grant {
        Grant::Ready(Material::Given(_)) | Grant::Unsigned { .. } => true,
        Grant::Ready(Material::File(_)) => false,
        Grant::Requested(request) => {
            matches!(&request.endpoint.place, Place::Http(address) if address.tls.is_some())
                && matches!(request.assertion, None | Some((_, Assertion::Ready(Material::Given(_)))))
        }
    }
}

/// The default keytab and the ticket cache hold the node's own identity.
fn names_keytab(module: &Module, keytab_in_use: Option<&str>) -> bool {
    keytab_in_use.is_some() && module.option("keyTab").is_some_and(|path| !path.trim().is_empty())
}
