//! The file of `--command-config`: the same configs of a client that Kafka's tools read, or those of librdkafka.

use std::{cell::RefCell, fmt, path::Path, time::Duration};

use client::ClusterOptions;
use metadata::config::{
    properties::{Properties, Property, blanks_after_backslashes, has_name},
    providers::PROVIDERS,
    server::SecurityProtocol,
    table,
};
use providers::Redaction;
use security::{
    Credentials, Mechanism,
    jaas::{self, Module},
    secret,
    ssl::{CRL, KEY_FILE, SslConfig},
};

use crate::{
    jvm_options::{JvmOptions, Uses},
    small_file,
};

mod librdkafka;
mod registry;

/// What Milena reads from the file, beside the configs of TLS and the names of [`librdkafka`].
const READ: [&str; 6] =
    ["bootstrap.servers", "client.id", "request.timeout.ms", "sasl.jaas.config", "sasl.mechanism", "security.protocol"];

/// How many names or places the warnings about a file list. The wrong file may have thousands.
const LISTED_MAX: usize = 10;

/// The configs of clients whose names do not look like names, because they have no dot.
const WORDS: [&str; 2] = ["acks", "retries"];

/// What the configs of TLS begin with.
const SSL: &str = "ssl.";

/// Applies the file to `options`. An error is only text, because the values of references are taken out of it.
///
/// # Arguments
/// - `names_servers`: whether its `bootstrap.servers` count, because the user has named no others.
/// - `warn`: gets each warning. Some come before an error, and may explain it.
pub fn apply(
    path: &Path,
    options: &mut ClusterOptions,
    names_servers: bool,
    warn: &mut dyn FnMut(String),
) -> Result<(), String> {
    let file = path.display().to_string();
    let bytes = small_file::read(path)?;
    let mut properties = Properties::read(&bytes).map_err(within(&format!("{file} is not a valid properties file")))?;
    let written = properties.clone();
    providers::resolve_for_client(&mut properties).map_err(within(&file))?;
    for line in blanks_after_backslashes(&bytes).into_iter().take(LISTED_MAX) {
        warn(format!("{file}: line {line}: {}", small_file::BLANK_AFTER_BACKSLASH));
    }
    let nameless = properties.nameless(is_nameless);
    for (place, what) in nameless.iter().take(LISTED_MAX) {
        warn(format!("{file}: {place}: {what}"));
    }
    if nameless.len() > LISTED_MAX {
        warn(format!("{file}: more lines contain no known config; is this the right file?"));
    }
    let jvm = JvmOptions::of_tool();
    let unused = apply_to(&properties, &jvm, options, names_servers);
    let unused =
        unused.map_err(|reason| Redaction::of(&written).hidden(&reason).unwrap_or(reason)).map_err(within(&file))?;
    if let Some(Err(reason)) = &mut options.registry.tls {
        *reason = Redaction::of(&written).hidden(reason).unwrap_or(reason.clone());
    }
    if options.connect.tls.is_some() {
        jvm.not_followed(Uses { tls: true, crl: properties.get(CRL).is_some() }).into_iter().for_each(&mut *warn);
    }
    if !unused.is_empty() {
        let (listed, others) = unused.split_at(unused.len().min(LISTED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        warn(format!("{file}: ignoring unused configs: {}{more}", listed.join(", ")));
    }
    let lists = options.connect.tls.as_ref().and_then(tls::Connector::lists);
    lists.and_then(|lists| lists.outdated(client::instant::now().0)).into_iter().for_each(warn);
    Ok(())
}

/// Only the servers of a file, whose login another one replaces. There may be none.
pub(crate) fn servers(path: &Path) -> Result<Vec<String>, String> {
    let file = path.display().to_string();
    let bytes = small_file::read(path)?;
    let mut properties = Properties::read(&bytes).map_err(within(&format!("{file} is not a valid properties file")))?;
    properties.edit(|Property { key, .. }| {
        ["bootstrap.servers", "metadata.broker.list"].contains(&key.as_str()) || key.starts_with(PROVIDERS)
    });
    let written = properties.clone();
    providers::resolve_for_client(&mut properties).map_err(within(&file))?;
    let mut options = crate::profile::without_servers();
    apply_to(&properties, &JvmOptions::default(), &mut options, true)
        .map_err(|reason| Redaction::of(&written).hidden(&reason).unwrap_or(reason))
        .map_err(within(&file))?;
    Ok(options.bootstrap)
}

/// The same configs with librdkafka's names replaced by Java's, for a broker that connects as this client.
pub fn in_java_terms(properties: &Properties) -> Result<Properties, String> {
    let mut translated = librdkafka::Translated::of(properties);
    let mut added = translated.tls()?;
    added.extend(translated.servers().map(|servers| ("bootstrap.servers", servers.to_owned())));
    added.extend(properties.get("security.protocol").map(|name| ("security.protocol", name.trim().to_uppercase())));
    let mechanism = translated.mechanism();
    added.extend(mechanism.map(|name| ("sasl.mechanism", name.to_owned())));
    if let Some(mechanism) = mechanism.and_then(Mechanism::from_name)
        && properties.get("sasl.jaas.config").is_none()
    {
        let module = match translated.login()? {
            Some((user, password)) => {
                Some(Module::new(mechanism.login_module(), [("username", user), ("password", password)]))
            }
            None => translated.module(mechanism)?,
        };
        added.extend(module.map(|module| ("sasl.jaas.config", jaas_line(&module))));
    }
    let mut java = properties.clone();
    java.edit(|entry| !translated.has_used(&entry.key));
    added.iter().for_each(|(name, value)| java.set(name, value));
    Ok(java)
}

fn jaas_line(module: &Module) -> String {
    let quoted =
        |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
    let options = module.options().map(|(name, value)| format!(" {name}=\"{}\"", quoted(value)));
    format!("{} required{};", module.class, options.collect::<String>())
}

fn is_nameless(entry: &Property) -> bool {
    let key = entry.key.as_str();
    !has_name(key, &entry.value) && !READ.contains(&key) && !WORDS.contains(&key) && table::find_broker(key).is_none()
}

/// Returns the configs that have no effect, or what is wrong.
fn apply_to<'a>(
    properties: &'a Properties,
    jvm: &JvmOptions,
    options: &mut ClusterOptions,
    names_servers: bool,
) -> Result<Vec<&'a str>, String> {
    let text = |name: &str| properties.get(name).map(str::trim).filter(|text| !text.is_empty());
    for Property { key, value, .. } in properties.iter() {
        let is_misplaced = match table::find_broker(key) {
            Some(def) => def.is_misplaced_secret(value),
            None => (READ.contains(&key.as_str()) || librdkafka::is_shown(key)) && secret::may_be_in(value),
        };
        if is_misplaced {
            return Err(format!("{key}: {}", secret::IN_A_VALUE));
        }
    }
    let named = properties.iter().filter(|entry| !is_nameless(entry));
    let mut unused: Vec<&str> =
        named.map(|property| property.key.as_str()).filter(|name| !READ.contains(name)).collect();
    let protocol = text("security.protocol").unwrap_or("PLAINTEXT");
    let Some(protocol) = SecurityProtocol::from_name(&protocol.to_ascii_uppercase()) else {
        return Err(format!(
            "security.protocol: unknown protocol {protocol}; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
        ));
    };
    let mut translated = librdkafka::Translated::of(properties);
    if let Some(servers) = translated.servers().filter(|_| names_servers) {
        options.bootstrap = ClusterOptions::bootstrap(servers).map_err(within("bootstrap.servers"))?.bootstrap;
    }
    if let Some(id) = text("client.id") {
        id.clone_into(&mut options.connect.client_id);
    }
    if let Some(ms) = text("request.timeout.ms") {
        let ms = ms.parse().map_err(within(&format!("request.timeout.ms: {ms} is not a number of milliseconds")))?;
        options.connect.request_timeout = options.connect.request_timeout.min(Duration::from_millis(ms));
    }
    let asked = RefCell::new(Vec::new());
    let names_login = |it: &Property| it.key.starts_with("sasl.") && !it.key.starts_with("sasl.mechanism");
    let has_login = || {
        properties.iter().any(names_login) || jvm.jaas_file().is_ok_and(|file| file.section("KafkaClient").is_some())
    };
    match protocol.has_logins() {
        true if options.lacks_login.is_some() && !has_login() => options.lacks_login = Some(true),
        true => options.connect.login = Some(credentials(properties, &mut translated, jvm, &asked)?.into()),
        false => unused.extend(["sasl.jaas.config", "sasl.mechanism"].iter().filter(|name| text(name).is_some())),
    }
    if protocol.has_tls() {
        unused.retain(|name| {
            (!name.starts_with(SSL) || librdkafka::TLS.contains(name)) && ![CRL, KEY_FILE].contains(name)
        });
        let of_java = translated.tls()?;
        let get = |name: &str| of_java.get(name).map(String::as_str).or_else(|| properties.get(name));
        let mut config = SslConfig::read(get).map_err(|error| error.to_string())?;
        config.trust_store = config.trust_store.or_else(|| jvm.trust_store());
        options.connect.tls = Some(tls::renewing_client(&config).map_err(|error| error.to_string())?);
    }
    options.registry = registry::options(properties, options.connect.login.as_deref());
    let was_asked = |name: &str| asked.borrow().iter().any(|asked: &String| asked == name);
    unused.retain(|name| !translated.has_used(name) && !registry::is_read(name, &options.registry) && !was_asked(name));
    Ok(unused)
}

/// `asked` gets the names of the configs that count.
fn credentials(
    properties: &Properties,
    translated: &mut librdkafka::Translated<'_>,
    jvm: &JvmOptions,
    asked: &RefCell<Vec<String>>,
) -> Result<Credentials, String> {
    const ALL: &str = Mechanism::NAMES;
    let line = properties.iter().filter(|entry| entry.key == "sasl.jaas.config").last();
    let jaas = line.map_or("", |line| &line.value);
    // It is the default of Java and of librdkafka.
    let is_kerberos = jaas.contains(jaas::KERBEROS) || properties.iter().any(|it| it.key.starts_with("sasl.kerberos."));
    let of_file = || Ok::<_, String>(jvm.jaas_file()?.section("KafkaClient").unwrap_or_default().to_vec());
    let is_in_file = || of_file().is_ok_and(|all| all.iter().any(|module| module.class == jaas::KERBEROS));
    let Some(name) = translated.mechanism().or_else(|| (is_kerberos || is_in_file()).then_some("GSSAPI")) else {
        let line = match () {
            () if jaas.contains(jaas::PLAIN) => "add sasl.mechanism=PLAIN".to_owned(),
            () if jaas.contains(jaas::SCRAM) => "add sasl.mechanism=SCRAM-SHA-512, or SCRAM-SHA-256".to_owned(),
            () if jaas.contains(jaas::OAUTH) => "add sasl.mechanism=OAUTHBEARER".to_owned(),
            () => format!("set it to {ALL}"),
        };
        return Err(format!("sasl.mechanism is missing; {line}"));
    };
    let mechanism = Mechanism::from_name(name)
        .ok_or_else(|| format!("sasl.mechanism: Milena does not support {name}; use {ALL}"))?;
    let (mut modules, place) = match line {
        Some(Property { value, line, .. }) => {
            let place = line.map(|line| format!("line {line}: ")).unwrap_or_default() + "sasl.jaas.config";
            (vec![Module::parse(value).map_err(within(&place))?], place)
        }
        None if mechanism.has_passwords()
            && let Some((user, password)) = translated.login()? =>
        {
            return Ok(Credentials::new(mechanism, user.to_owned(), password.into()));
        }
        None if !mechanism.has_passwords() && translated.names_user() => (Vec::new(), String::new()),
        None => (of_file()?, "section KafkaClient of the JAAS file".to_owned()),
    };
    modules.iter().try_for_each(Module::is_known).map_err(within(&place))?;
    if modules.is_empty() {
        modules.extend(translated.module(mechanism)?);
    }
    let configs = |name: &str| {
        let found = properties.get(name).map(|value| (name, value)).or_else(|| librdkafka::of_oauth(properties, name));
        found.inspect(|(name, _)| asked.borrow_mut().push((*name).to_owned())).map(|(_, value)| value)
    };
    let read = Credentials::read(mechanism, &modules, &configs, &jvm.of_logins()).map_err(|error| error.to_string())?;
    read.ok_or_else(|| {
        let class = mechanism.login_module();
        let line = format!("sasl.jaas.config={class} required username=\"NAME\" password=\"PASSWORD\";");
        format!("no credentials are configured; add {line}")
    })
}

/// Puts the place of an error before its text.
fn within<E: fmt::Display>(place: &str) -> impl Fn(E) -> String {
    move |error| format!("{place}: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<(ClusterOptions, Vec<String>), String> {
        let mut options = ClusterOptions::bootstrap("localhost:9092").unwrap();
        let properties = Properties::parse(text).unwrap();
        let unused =
            apply_to(&properties, &JvmOptions::default(), &mut options, true)?.into_iter().map(str::to_owned).collect();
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
        assert_eq!((login.mechanism, &*login.user, login.password()), (Mechanism::Plain, "ann", Some("secret")));
        assert_eq!((options.connect.request_timeout, unused), (Duration::from_secs(5), vec!["acks".to_owned()]));
        for (text, reason) in [
            (text.replace("SASL_PLAINTEXT", "TLS"), "unknown protocol TLS"),
            (text.replace("SASL_PLAINTEXT", "SASL_SSL") + "ssl.truststore.location=/nowhere.jks", "/nowhere.jks"),
            (text.replace("=PLAIN\n", "=NTLM\n"), "does not support NTLM"),
            (text.replace("=PLAIN\n", "=GSSAPI\n"), "requires the login module com.sun.security"),
            (text.replace("org.apache.kafka.common", "com.example"), "cannot load com.example."),
            (text.replace("sasl.jaas", "x"), "no credentials are configured"),
            (text.replace(" password=\"secret\"", ""), "no credentials are configured"),
        ] {
            let error = read(&text).map(|_| ()).unwrap_err();
            assert!(error.contains(reason) && !error.contains("secret"), "{error}");
        }
        assert_eq!(read(&text.replace("SASL_PLAINTEXT", "PLAINTEXT")).unwrap().1.len(), 3, "it would not log in");
    }
}
