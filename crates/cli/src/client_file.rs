//! The file of `--command-config`: the same configs of a client that Kafka's tools read.

use std::{path::Path, time::Duration};

use anyhow::{Context as _, Result, bail};
use client::ClusterOptions;
use metadata::config::{
    properties::{Properties, Property, has_name},
    server::SecurityProtocol,
    table,
};
use security::{
    Credentials, Mechanism,
    jaas::{self, Module},
    secret,
    ssl::{CRL, SslConfig},
};
use server::providers;

use crate::{java, referenced::Referenced, small_file, terminal::note};

/// What Milena reads from the file, beside the configs of TLS.
const READ: [&str; 6] =
    ["bootstrap.servers", "client.id", "request.timeout.ms", "sasl.jaas.config", "sasl.mechanism", "security.protocol"];

/// The configs of clients whose names do not look like names, because they have no dot.
const WORDS: [&str; 2] = ["acks", "retries"];

/// What the configs of TLS begin with.
const SSL: &str = "ssl.";

/// Applies the file to `options`: its servers, too, if the command line names none.
pub(crate) fn apply(path: &Path, options: &mut ClusterOptions, names_servers: bool) -> Result<()> {
    let file = path.display();
    let bytes = small_file::read(path)?;
    let mut properties = Properties::read(&bytes).with_context(|| format!("{file} cannot be read as properties"))?;
    let written = properties.clone();
    providers::resolve_for_client(&mut properties).with_context(|| file.to_string())?;
    for (place, what) in properties.nameless(is_nameless) {
        note!("warning: {file}: {place}: {what}");
    }
    let java = java::Options::of_tool();
    let hide =
        |error: anyhow::Error| Referenced::of(&written).hidden(&format!("{error:#}")).map_or(error, anyhow::Error::msg);
    let unused = apply_to(&properties, &java, options, names_servers);
    let unused = unused.map_err(hide).with_context(|| file.to_string())?;
    if options.connect.tls.is_some() {
        for option in java.not_followed(java::Uses { tls: true, crl: properties.get(CRL).is_some() }) {
            note!("warning: {option}");
        }
    }
    if !unused.is_empty() {
        note!("warning: {file}: no effect here: {}", unused.join(", "));
    }
    let lists = options.connect.tls.as_ref().and_then(tls::Connector::lists);
    if let Some(warning) = lists.and_then(|lists| lists.outdated(server::runtime::Clock::start().now().wall.0)) {
        note!("warning: {warning}");
    }
    Ok(())
}

fn is_nameless(entry: &Property) -> bool {
    let key = entry.key.as_str();
    !has_name(key, &entry.value) && !READ.contains(&key) && !WORDS.contains(&key) && table::find_broker(key).is_none()
}

/// Returns the configs that have no effect.
fn apply_to<'a>(
    properties: &'a Properties,
    java: &java::Options,
    options: &mut ClusterOptions,
    names_servers: bool,
) -> Result<Vec<&'a str>> {
    let text = |name: &str| properties.get(name).map(str::trim).filter(|text| !text.is_empty());
    for Property { key, value, .. } in properties.iter() {
        let is_misplaced = match table::find_broker(key) {
            Some(def) => def.is_misplaced_secret(value),
            None => READ.contains(&key.as_str()) && secret::may_be_in(value),
        };
        if is_misplaced {
            bail!("{key}: {}", secret::IN_A_VALUE);
        }
    }
    let named = properties.iter().filter(|entry| !is_nameless(entry));
    let mut unused: Vec<&str> =
        named.map(|property| property.key.as_str()).filter(|name| !READ.contains(name)).collect();
    let protocol = text("security.protocol").unwrap_or("PLAINTEXT");
    let Some(protocol) = SecurityProtocol::from_name(&protocol.to_ascii_uppercase()) else {
        bail!("security.protocol: there is no {protocol}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
    };
    if let Some(servers) = text("bootstrap.servers").filter(|_| names_servers) {
        options.bootstrap = ClusterOptions::bootstrap(servers).context("bootstrap.servers")?.bootstrap;
    }
    if let Some(id) = text("client.id") {
        id.clone_into(&mut options.connect.client_id);
    }
    if let Some(ms) = text("request.timeout.ms") {
        let ms = ms.parse().with_context(|| format!("request.timeout.ms: {ms} is not a number of milliseconds"))?;
        options.connect.request_timeout = options.connect.request_timeout.min(Duration::from_millis(ms));
    }
    match protocol.has_logins() {
        true => options.connect.login = Some(credentials(properties, java)?.into()),
        false => unused.extend(["sasl.jaas.config", "sasl.mechanism"].iter().filter(|name| text(name).is_some())),
    }
    if protocol.has_tls() {
        unused.retain(|name| !name.starts_with(SSL) && *name != CRL);
        let mut config = SslConfig::read(|name| properties.get(name))?;
        config.trust_store = config.trust_store.or_else(|| java.trust_store());
        options.connect.tls = Some(tls::client(&config)?);
    }
    Ok(unused)
}

fn credentials(properties: &Properties, java: &java::Options) -> Result<Credentials> {
    let name = properties.get("sasl.mechanism").unwrap_or("GSSAPI").trim();
    let mechanism = Mechanism::from_name(name).with_context(|| {
        format!("sasl.mechanism: Milena does not have {name}; use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512")
    })?;
    let (modules, place) = match properties.get("sasl.jaas.config") {
        Some(text) => (vec![Module::parse(text).context("sasl.jaas.config")?], "sasl.jaas.config"),
        None => {
            let modules = java.jaas_file()?.section("KafkaClient").unwrap_or_default().to_vec();
            (modules, "section KafkaClient of the JAAS file")
        }
    };
    modules.iter().try_for_each(Module::is_known).context(place)?;
    jaas::credentials(&modules, mechanism).with_context(|| {
        let class = mechanism.login_module();
        let line = format!("sasl.jaas.config={class} required username=\"NAME\" password=\"PASSWORD\";");
        format!("it does not say who you are; write {line}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(ClusterOptions, Vec<String>)> {
        let mut options = ClusterOptions::bootstrap("localhost:9092")?;
        let properties = Properties::parse(text)?;
        let unused = apply_to(&properties, &java::Options::default(), &mut options, true)?
            .into_iter()
            .map(str::to_owned)
            .collect();
        Ok((options, unused))
    }

    #[test]
    fn the_file_of_a_java_client_says_who_you_are() {
        let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nacks=all\nrequest.timeout.ms=5000\n\
             bootstrap.servers=prod:9092\n\
             sasl.jaas.config={module} required username=\"ann\" password=\"secret\";\n"
        );
        let (options, unused) = read(&text).unwrap();
        assert_eq!(options.bootstrap, ClusterOptions::bootstrap("prod:9092").unwrap().bootstrap);
        let login = options.connect.login.unwrap();
        assert_eq!((login.mechanism, &*login.user, login.password.reveal()), (Mechanism::Plain, "ann", "secret"));
        assert_eq!((options.connect.request_timeout, unused), (Duration::from_secs(5), vec!["acks".to_owned()]));
        for (text, reason) in [
            (text.replace("SASL_PLAINTEXT", "TLS"), "there is no TLS"),
            (text.replace("SASL_PLAINTEXT", "SASL_SSL") + "ssl.truststore.location=/nowhere.jks", "/nowhere.jks"),
            (text.replace("=PLAIN\n", "=GSSAPI\n"), "does not have GSSAPI"),
            (text.replace("org.apache.kafka.common", "com.example"), "cannot run com.example."),
            (text.replace("sasl.jaas", "x"), "it does not say who you are"),
            (text.replace(" password=\"secret\"", ""), "it does not say who you are"),
        ] {
            let error = format!("{:#}", read(&text).map(|_| ()).unwrap_err());
            assert!(error.contains(reason) && !error.contains("secret"), "{error}");
        }
        assert_eq!(read(&text.replace("SASL_PLAINTEXT", "PLAINTEXT")).unwrap().1.len(), 3, "it would not log in");
    }
}
