//! The names that librdkafka has for the configs of a connection, so that the file of kcat works too.
//!
//! If a file has both names of a config, Java's counts, and a warning names the other one.
//!
//! Source: librdkafka `CONFIGURATION.md`.

use std::path::Path;

use metadata::config::properties::Properties;
use protocol::sorted::SortedMap;
use security::{
    Mechanism,
    jaas::Module,
    ssl::{CRL, KEY_FILE},
};

use crate::small_file;

/// Its configs of TLS that Java does not have.
pub(super) const TLS: [&str; 7] = [
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.crl.location",
    "ssl.key.location",
    "ssl.key.pem",
];

/// Whether a message may repeat the value of this config.
pub(super) fn is_shown(name: &str) -> bool {
    ["metadata.broker.list", "sasl.mechanisms", "sasl.username", "ssl.ca.location", "ssl.crl.location"].contains(&name)
}

/// What librdkafka's name for a config of OAUTHBEARER is, and what the file says under that name, in Java's words.
pub(super) fn of_oauth<'a>(properties: &'a Properties, name: &str) -> Option<(&'static str, &'a str)> {
    const GRANT: &str = "sasl.oauthbearer.grant.type";
    const TEMPLATE: &str = "sasl.oauthbearer.assertion.jwt.template.file";
    match name.strip_prefix("sasl.oauthbearer.")? {
        "assertion.template.file" => Some((TEMPLATE, properties.get(TEMPLATE)?)),
        "jwt.retriever.class" => match properties.get(GRANT)?.ends_with("jwt-bearer") {
            true => Some((GRANT, "org.apache.kafka.common.security.oauthbearer.JwtBearerJwtRetriever")),
            false => Some((GRANT, "")),
        },
        _ => None,
    }
}

/// Reads a file by the names of both clients, and remembers which of librdkafka's it has used.
pub(super) struct Translated<'a> {
    properties: &'a Properties,
    used: Vec<&'static str>,
}

impl<'a> Translated<'a> {
    pub(super) fn of(properties: &'a Properties) -> Self {
        Self { properties, used: Vec::new() }
    }

    pub(super) fn has_used(&self, name: &str) -> bool {
        self.used.contains(&name)
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        self.properties.get(name).map(str::trim).filter(|text| !text.is_empty())
    }

    fn take(&mut self, name: &'static str) -> Option<&'a str> {
        self.get(name).inspect(|_| self.used.push(name))
    }

    pub(super) fn servers(&mut self) -> Option<&'a str> {
        self.get("bootstrap.servers").or_else(|| self.take("metadata.broker.list"))
    }

    pub(super) fn mechanism(&mut self) -> Option<&'a str> {
        self.get("sasl.mechanism").or_else(|| self.take("sasl.mechanisms"))
    }

    /// The name and the password of the user.
    pub(super) fn login(&mut self) -> Result<Option<(&'a str, &'a str)>, String> {
        match (self.take("sasl.username"), self.take("sasl.password")) {
            (Some(_), None) => Err("sasl.username requires sasl.password".to_owned()),
            (None, Some(_)) => Err("sasl.password requires sasl.username".to_owned()),
            (user, password) => Ok(user.zip(password)),
        }
    }

    /// Java's login module for what the file says about tickets or tokens.
    pub(super) fn module(&mut self, mechanism: Mechanism) -> Result<Option<Module>, String> {
        let mut options = Vec::new();
        let mut add = |name: &str, value: Option<&'a str>| options.extend(value.map(|value| (name.to_owned(), value)));
        match mechanism {
            Mechanism::Gssapi => {
                let keytab = self.take("sasl.kerberos.keytab");
                if keytab.is_some() && self.get("sasl.kerberos.principal").is_none() {
                    return Err("sasl.kerberos.keytab requires sasl.kerberos.principal".to_owned());
                }
                add(if keytab.is_some() { "useKeyTab" } else { "useTicketCache" }, Some("true"));
                add("keyTab", keytab);
                add("principal", keytab.and_then(|_| self.take("sasl.kerberos.principal")));
                add("serviceName", self.get("sasl.kerberos.service.name").or(Some("kafka")));
            }
            Mechanism::OauthBearer => {
                self.take("sasl.oauthbearer.method");
                add("clientId", self.take("sasl.oauthbearer.client.id"));
                add("clientSecret", self.take("sasl.oauthbearer.client.secret"));
                let authority = self.authority("https.ca.location", "https.ca.pem");
                add(authority.map_or("", |(name, _)| name), authority.map(|(_, value)| value));
                add("ssl.truststore.type", authority.map(|_| "PEM"));
                let extensions = self.take("sasl.oauthbearer.extensions").unwrap_or_default().split(',');
                for (name, value) in extensions.filter_map(|extension| extension.split_once('=')) {
                    add(&format!("extension_{}", name.trim()), Some(value));
                }
            }
            Mechanism::Plain | Mechanism::Scram(_) => return Ok(None),
        }
        Ok(Some(Module::new(mechanism.login_module(), options.iter().map(|(name, value)| (&**name, *value)))))
    }

    /// Whether the file itself says who logs in by a ticket or a token. Then a JAAS file does not count.
    pub(super) fn names_user(&self) -> bool {
        self.get("sasl.kerberos.keytab").or(self.get("sasl.oauthbearer.client.id")).is_some()
    }

    /// Java's config for the trusted certificates in a file or a text.
    fn authority(&mut self, location: &'static str, text: &'static str) -> Option<(&'static str, &'a str)> {
        // These two stand for the certificates of the system, which count anyway.
        match self.get(location).is_some_and(|ca| ca != "probe" && !Path::new(ca).is_dir()) {
            true => Some(("ssl.truststore.location", self.take(location)?)),
            false => Some(("ssl.truststore.certificates", self.take(text)?)),
        }
    }

    /// Java's configs for what the file says about TLS in the words of librdkafka.
    pub(super) fn tls(&mut self) -> Result<SortedMap<&'static str, String>, String> {
        let mut configs = Vec::new();
        if self.get("ssl.truststore.location").or(self.get("ssl.truststore.certificates")).is_none() {
            let trusted = self.authority("ssl.ca.location", "ssl.ca.pem").map(|(name, it)| (name, it.to_owned()));
            configs.extend(trusted.into_iter().flat_map(|store| [store, ("ssl.truststore.type", "PEM".to_owned())]));
        }
        let has_key_store = self.get("ssl.keystore.location").or(self.get("ssl.keystore.key")).is_some();
        let files = [("ssl.key.location", KEY_FILE), ("ssl.certificate.location", "ssl.keystore.location")];
        if !has_key_store && files.iter().all(|(name, _)| self.get(name).is_some_and(|file| Path::new(file).is_file()))
        {
            // As files, they are read again when they change.
            configs.push(("ssl.keystore.type", "PEM".to_owned()));
            configs
                .extend(files.into_iter().filter_map(|(name, of_java)| Some((of_java, self.take(name)?.to_owned()))));
        } else if !has_key_store {
            let key = self.pem("ssl.key.location", "ssl.key.pem")?;
            match (key, self.pem("ssl.certificate.location", "ssl.certificate.pem")?) {
                (Some(key), Some(chain)) => configs.extend([
                    ("ssl.keystore.type", "PEM".to_owned()),
                    ("ssl.keystore.key", key),
                    ("ssl.keystore.certificate.chain", chain),
                ]),
                (Some(_), None) => return Err("a key requires ssl.certificate.location".to_owned()),
                (None, Some(_)) => return Err("a certificate requires ssl.key.location".to_owned()),
                (None, None) => {}
            }
        }
        if self.get(CRL).is_none() {
            configs.extend(self.take("ssl.crl.location").map(|file| (CRL, file.to_owned())));
        }
        let algorithm = "ssl.endpoint.identification.algorithm";
        if self.get(algorithm) == Some("none") {
            configs.push((algorithm, String::new()));
        }
        Ok(configs.into_iter().collect())
    }

    /// The PEM in the file that one config names, or in another config itself.
    fn pem(&mut self, location: &'static str, text: &'static str) -> Result<Option<String>, String> {
        let Some(file) = self.take(location) else { return Ok(self.take(text).map(str::to_owned)) };
        let bytes = small_file::read(Path::new(file)).map_err(|error| format!("{location}: {error}"))?;
        Ok(Some(protocol::text::decode_lossy(&bytes)))
    }
}
