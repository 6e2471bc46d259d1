//! Reads a mirror's settings from the properties file of a Java or librdkafka client.

use std::path::Path;

use metadata::{
    config::properties::{Properties, Property},
    mirror::{MirrorConfig, keys},
};
use tools_common::{Error, command_config, small_file};

use super::settings::Settings;

const OWN_KEYS: [&str; 7] = [
    keys::BOOTSTRAP_SERVERS,
    keys::TOPICS_INCLUDE,
    keys::TOPICS_EXCLUDE,
    keys::TOPIC_CONFIGS,
    keys::GROUPS_INCLUDE,
    keys::ACL_PRINCIPALS,
    keys::MAX_BYTES_PER_SECOND,
];

/// Returns the settings, and how many other entries the file has. Those are not named, since a broken line may be a
/// part of a secret. Paths and references to config providers are left for the brokers to resolve.
pub fn read(path: &Path) -> Result<(Settings, usize), Error> {
    let invalid = |reason: String| Error::usage(format!("{}: {reason}", path.display()));
    let bytes = small_file::read(path).map_err(Error::usage)?;
    let properties = Properties::read(&bytes).map_err(|error| invalid(error.to_string()))?;
    settings(&properties).map_err(invalid)
}

fn settings(properties: &Properties) -> Result<(Settings, usize), String> {
    let (mut settings, mut ignored) = (Settings::new(), 0);
    for Property { key, value, .. } in command_config::in_java_terms(properties)?.iter() {
        match OWN_KEYS.contains(&key.as_str()) || MirrorConfig::is_security_key(key) {
            true => _ = settings.insert(key.clone(), Some(value.clone())),
            false => ignored += 1,
        }
    }
    Ok((settings, ignored))
}

#[cfg(test)]
mod tests {
    use security::jaas::Module;

    use super::*;

    #[test]
    fn a_librdkafka_file_becomes_the_configs_of_a_java_client() {
        let text = "metadata.broker.list=old:9093\nsecurity.protocol=sasl_ssl\nsasl.mechanisms=SCRAM-SHA-512\n\
                    sasl.username=mirror\nsasl.password=a\"b\\\\c;\nssl.ca.location=/etc/ca.pem\nacks=all\n";
        let (mut settings, ignored) = settings(&Properties::parse(text).unwrap()).unwrap();
        let login = Module::parse(&settings.remove("sasl.jaas.config").unwrap().unwrap()).unwrap();
        assert_eq!((login.option("username"), login.option("password")), (Some("mirror"), Some("a\"b\\c;")));
        let pairs =
            settings.iter().map(|(key, value)| format!("{key}={}", value.as_ref().unwrap())).collect::<Vec<_>>();
        let expected = [
            "bootstrap.servers=old:9093",
            "sasl.mechanism=SCRAM-SHA-512",
            "security.protocol=SASL_SSL",
            "ssl.truststore.location=/etc/ca.pem",
            "ssl.truststore.type=PEM",
        ];
        assert_eq!((pairs, ignored), (expected.map(str::to_owned).to_vec(), 1));
    }
}
