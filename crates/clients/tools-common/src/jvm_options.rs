//! The options that Apache Kafka's JVM would get from the environment, as far as they concern security.
//!
//! Some of Kafka's security is in no config: the JAAS file, the trust store that counts if none is configured, and
//! checks for revoked certificates. Milena follows such an option, or names it. The others, such as the size of the
//! heap, mean nothing here.
//!
//! Source: Kafka `kafka-run-class.sh`, `kafka-server-start.sh`; the manual of `java`; Java's `ConfigFile`,
//! `TrustStoreManager` and `PKIXValidator`.

use std::{fmt, path::Path};

use metadata::config::properties::Properties;
use security::{
    Secret,
    jaas::JaasFile,
    oauth,
    settings::Jvm,
    ssl::{CRL, TrustStore},
};

use crate::small_file;

/// The variables in the order in which the JVM gets them, so the last option counts. Java splits those with `JAVA` and
/// `OPTIONS` in their names itself, and knows quotes. The shell splits the others, and leaves quotes as they are.
const VARIABLES: [&str; 11] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "JAVA_DEBUG_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

const JAAS_FILE: &str = "java.security.auth.login.config";
const KEYTAB: &str = "KRB5_KTNAME";
const TRUST_STORE: &str = "javax.net.ssl.trustStore";

const ANOTHER_OPTION: &str = "its value seems to contain another option; put a space between them";

/// The options whose effect [`CRL`] has.
const REVOCATION: [&str; 2] = ["com.sun.net.ssl.checkRevocation", "com.sun.security.enableCRLDP"];

/// How the properties begin that may change which peers and certificates Java accepts.
const OF_TLS: [&str; 7] = [
    "com.sun.net.ssl.",
    "com.sun.security.",
    "javax.net.ssl.",
    "jdk.certpath.",
    "jdk.security.",
    "jdk.tls.",
    "sun.security.ssl.",
];

/// How those of them begin that keep out nobody whom Milena lets in.
const HARMLESS: [&str; 14] = [
    // They only count for the checks of `REVOCATION`, or let Java find more certificates.
    "com.sun.security.crl.",
    "com.sun.security.enableAIAcaIssuers",
    "com.sun.security.ocsp.",
    // Kafka never uses Java's default key store.
    "javax.net.ssl.keyStore",
    // Milena has neither DHE nor renegotiation.
    "jdk.tls.ephemeralDHKeySize",
    "jdk.tls.rejectClientInitiatedRenegotiation",
    "sun.security.ssl.allow",
    // They change how a connection begins or ends, not who may have one.
    "javax.net.ssl.sessionCacheSize",
    "jdk.tls.acknowledgeCloseNotify",
    "jdk.tls.client.enableSessionTicketExtension",
    "jdk.tls.client.enableStatusRequestExtension",
    "jdk.tls.server.enableSessionTicketExtension",
    "jdk.tls.server.enableStatusRequestExtension",
    // For Java's login modules, which have no say in TLS.
    "com.sun.security.auth.",
];

/// An option `-Dname=value`.
struct SystemProperty {
    name: String,
    value: String,
    variable: &'static str,
}

/// What the node or the tool does, which decides the options that concern it.
#[derive(Clone, Copy)]
pub struct Uses {
    pub tls: bool,
    /// Whether [`CRL`] is set wherever it uses TLS.
    pub crl: bool,
}

/// The options of the JVM.
#[derive(Default)]
pub struct JvmOptions {
    /// Each name once, with the value that counts.
    properties: Vec<SystemProperty>,
    /// The variables that name a file with further options.
    with_files: Vec<&'static str>,
    /// The variables of Strimzi by the names of their options, and that for the keytab.
    of_logins: Vec<(String, Secret)>,
}

impl JvmOptions {
    /// The options of a node.
    pub fn of_node() -> Self {
        Self::read(variable)
    }

    /// The options of a tool. Only the script that starts a node passes `EXTRA_ARGS`.
    pub(crate) fn of_tool() -> Self {
        Self::read(|name| variable(name).filter(|_| name != "EXTRA_ARGS"))
    }

    /// The options in the variables that `get` returns.
    pub fn read(get: impl Fn(&str) -> Option<String>) -> Self {
        let mut options = Self::default();
        let spellings = |name: String| [name.to_uppercase().replace('.', "_"), name];
        let of_strimzi = oauth::options_of_strimzi().filter_map(|name| {
            spellings(name.clone()).iter().find_map(|variable| get(variable)).map(|value| (name, value.into()))
        });
        options.of_logins = of_strimzi.chain(get(KEYTAB).map(|path| (KEYTAB.to_owned(), path.into()))).collect();
        let debugs = get("KAFKA_DEBUG").is_some_and(|value| !value.is_empty());
        for variable in VARIABLES.into_iter().filter(|name| debugs || *name != "JAVA_DEBUG_OPTS") {
            let text = get(variable).unwrap_or_default();
            for word in if variable.ends_with("_OPTIONS") { java_words(&text) } else { shell_words(&text) } {
                if let Some(property) = word.strip_prefix("-D") {
                    let (name, value) = property.split_once('=').unwrap_or((property, ""));
                    options.properties.retain(|earlier| earlier.name != name);
                    options.properties.push(SystemProperty { name: name.into(), value: value.into(), variable });
                } else if word.starts_with('@') || word.starts_with("-XX:VMOptionsFile=") {
                    options.with_files.push(variable);
                }
            }
        }
        options
    }

    fn find(&self, name: &str) -> Option<&SystemProperty> {
        self.properties.iter().find(|property| property.name == name)
    }

    /// The value of a system property. Of those that Java sets itself, Milena has the three that paths are made of.
    fn get(&self, name: &str) -> Option<String> {
        self.find(name).map(|property| property.value.clone()).or_else(|| match name {
            "file.separator" => Some("/".to_owned()),
            "user.dir" => Some(std::env::current_dir().ok()?.display().to_string()),
            "user.home" => variable("HOME"),
            _ => None,
        })
    }

    /// The JAAS file, with the system properties in its values filled in. It is empty if no option names one.
    pub fn jaas_file(&self) -> Result<JaasFile, String> {
        let Some(SystemProperty { value, variable, .. }) = self.find(JAAS_FILE) else { return Ok(JaasFile::default()) };
        let unusable = |reason: &dyn fmt::Display| format!("-D{JAAS_FILE} in {variable}: {reason}");
        // A second `=` tells Java to read no other file, and Milena never does.
        let path = security::jaas::expand(value.trim_matches(['"', '\'', '=']), &|name| self.get(name));
        let path = path.map_err(|error| unusable(&error))?;
        let path = without_scheme(&path);
        if has_another_option(path) {
            return Err(unusable(&ANOTHER_OPTION));
        }
        let text = small_file::read(Path::new(path)).map_err(|error| unusable(&error))?;
        let file = JaasFile::parse(&protocol::text::decode_lossy(&text), &|name| self.get(name));
        file.map_err(|error| format!("{path}: {error}"))
    }

    /// What counts for logins by OAUTHBEARER and GSSAPI, and for HTTP proxies.
    pub fn of_logins(&self) -> Jvm {
        let counts =
            |name: &str| ["oauth.", "java.security.krb5.", "http.", "https."].iter().any(|it| name.starts_with(it));
        let own = self.properties.iter().filter(|property| counts(&property.name));
        let own = own.map(|SystemProperty { name, value, .. }| (name.clone(), value.trim_matches('"').into()));
        Jvm { properties: self.of_logins.iter().cloned().chain(own).collect(), trust_store: self.trust_store() }
    }

    /// Fails if an option forbids this login module.
    pub fn allow_module(&self, class: &str) -> Result<(), String> {
        let lists =
            [("org.apache.kafka.allowed.login.modules", true), ("org.apache.kafka.disallowed.login.modules", false)];
        let list = lists.into_iter().find_map(|(name, allows)| Some((self.find(name)?, allows)));
        let Some((SystemProperty { name, value, variable }, allows)) = list else { return Ok(()) };
        let is_listed = value.split(',').any(|listed| listed.trim() == class);
        if is_listed == allows { Ok(()) } else { Err(format!("-D{name} in {variable} does not allow {class}")) }
    }

    /// The trust store that counts where the configs name none.
    pub fn trust_store(&self) -> Option<TrustStore> {
        let password = self.get("javax.net.ssl.trustStorePassword").filter(|password| !password.is_empty());
        // Errors show the path. Another store must not count instead, so the path stays one that does not exist.
        let path = self.get(TRUST_STORE)?;
        let path = if has_another_option(&path) { format!("-D{TRUST_STORE}=…") } else { path };
        Some(TrustStore::File { path: path.into(), password: password.map(Secret::from) })
    }

    /// The options that may keep somebody out, and that Milena does not follow: a sentence for each, without its value.
    pub fn not_followed(&self, uses: Uses) -> Vec<String> {
        let files = self.with_files.iter().map(|variable| {
            format!(
                "{variable} references an options file, which Milena does not read; put the options in the variable"
            )
        });
        let properties = self.properties.iter().filter_map(|property| {
            // Without its `=`, a password is a part of the name.
            let name = property.name.split_inclusive("assword").next().unwrap_or_default();
            Some(format!("-D{name} in {}: {}", property.variable, objection(property, uses)?))
        });
        files.chain(properties).collect()
    }
}

/// Why Milena cannot go on as if it followed a property, and what to do.
fn objection(property: &SystemProperty, uses: Uses) -> Option<String> {
    let SystemProperty { name, value, .. } = property;
    let begins = |with: &[&str]| with.iter().any(|start| name.starts_with(start));
    let is_one_of = |values: &[&str]| values.iter().any(|known| known.eq_ignore_ascii_case(value));
    let instead = match name.as_str() {
        "java.security.properties" if only_caches_addresses(value) => return None,
        "java.security.manager" if is_one_of(&["allow", "disallow"]) => return None,
        "java.security.properties" | "java.security.manager" => "",
        TRUST_STORE if has_another_option(value) => return Some(ANOTHER_OPTION.to_owned()),
        _ if !uses.tls || !begins(&OF_TLS) || begins(&HARMLESS) => return None,
        TRUST_STORE | "javax.net.ssl.trustStorePassword" => return None,
        "javax.net.ssl.trustStoreType" if is_one_of(&["JKS", "PKCS12"]) => return None,
        name if REVOCATION.contains(&name) => {
            let text = format!("Milena reads revoked certificates only from a file; specify it in {CRL}");
            return (is_one_of(&["true"]) && !uses.crl).then_some(text);
        }
        name if name.ends_with(".protocols") => "set ssl.enabled.protocols, and ",
        name if name.ends_with(".cipherSuites") => "set ssl.cipher.suites, and ",
        _ => "",
    };
    Some(format!(
        "Milena does not support this Java option, and ignoring it could allow unauthorized access; {instead}remove \
         the option"
    ))
}

/// Whether a path runs on into the next option, which may have a password.
fn has_another_option(path: &str) -> bool {
    (path.contains('=') || security::secret::may_be_in(path)) && !Path::new(path).exists()
}

/// Whether a file of security properties only says how long Java remembers the address of a host.
fn only_caches_addresses(path: &str) -> bool {
    let file = small_file::read(Path::new(without_scheme(path))).ok().and_then(|file| Properties::read(&file).ok());
    file.is_some_and(|file| file.iter().all(|property| property.key.starts_with("networkaddress.cache.")))
}

/// The path in an option that may be a URL.
fn without_scheme(path: &str) -> &str {
    path.strip_prefix("file:").unwrap_or(path)
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Java would not start with quotes around a whole option, so there they cannot be meant as text.
fn shell_words(text: &str) -> Vec<String> {
    let words = text.split_ascii_whitespace();
    words.map(|word| if word.starts_with(['"', '\'']) { word.trim_matches(['"', '\'']) } else { word }.into()).collect()
}

fn java_words(text: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for c in text.chars() {
        match quote {
            Some(open) if c == open => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            None if c.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(variables: &[(&str, &str)]) -> JvmOptions {
        JvmOptions::read(|name| variables.iter().find(|(known, _)| *known == name).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn the_last_option_counts_and_only_java_takes_quotes_away() {
        let options = options(&[
            ("_JAVA_OPTIONS", "-Da='x y'\"z\""),
            ("EXTRA_ARGS", "-name kafkaServer -Da=1 -Db=extra"),
            ("KAFKA_OPTS", "-Db=1 -Dc=1 -Dc=\"two\""),
            ("JAVA_DEBUG_OPTS", "-Dd=debug"),
            ("JAVA_TOOL_OPTIONS", "-Dc=0 -Dd=tool"),
        ]);
        assert_eq!(["a", "b", "c", "d"].map(|name| options.get(name).unwrap()), ["x yz", "extra", "\"two\"", "tool"]);
    }

    #[test]
    fn options_for_tls_concern_only_those_who_use_it() {
        let named = |text, tls, crl| options(&[("KAFKA_OPTS", text)]).not_followed(Uses { tls, crl }).len();
        let revocation = "-Dcom.sun.net.ssl.checkRevocation=true -Dcom.sun.security.enableCRLDP=true";
        assert_eq!(named(revocation, true, false), 2);
        assert_eq!((named(revocation, true, true), named(revocation, false, false)), (0, 0));
        assert_eq!(
            named("-Dcom.sun.net.ssl.checkRevocation=true -Dcom.sun.net.ssl.checkRevocation=false", true, false),
            0
        );
        let usual = "-Xmx1G -javaagent:/jmx.jar=7071:/jmx.yml -Djava.security.egd=file:/dev/urandom \
                     -Djdk.tls.ephemeralDHKeySize=2048 -Dcom.sun.management.jmxremote.ssl=false -Djavax.net.debug=ssl";
        assert_eq!(named(usual, true, false), 0);
    }
}
