//! Key stores and trust stores, from the variables and directories that the images have for them.

use super::{
    BITNAMI_CONFIG, Draft, Given,
    variables::{left_over, unescaped},
};

const SECRETS: &str = "/etc/kafka/secrets";

/// The variables of Apache's and Confluent's images that name a file in [`SECRETS`], and their configs.
const IN_SECRETS: [(&str, &str); 5] = [
    ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
];

pub(super) fn configure(draft: &mut Draft<'_>) {
    let listeners = draft.listeners();
    let with_tls: Vec<&String> = listeners.iter().filter(|(_, it)| it.has_tls()).map(|(name, _)| name).collect();
    if with_tls.is_empty() {
        return;
    }
    from_secrets(draft);
    for listener in with_tls {
        if let Some(given) = draft.take(&format!("KAFKA_TLS_{listener}_CLIENT_AUTH")) {
            client_auth(draft, &format!("listener.name.{}.ssl.client.auth", listener.to_lowercase()), &given);
        }
    }
    if let Some(given) = draft.take("KAFKA_TLS_CLIENT_AUTH") {
        // The config is only for listeners without logins, and without one of their own.
        let is_affected = listeners.iter().any(|(name, protocol)| {
            let own = format!("listener.name.{}.ssl.client.auth", name.to_lowercase());
            protocol.has_tls() && !protocol.has_logins() && draft.get(&own).is_none()
        });
        let is_old_name = given.variable.starts_with("KAFKA_CFG_") && draft.get("ssl.client.auth").is_none();
        if is_old_name && given.value.trim() != "required" && is_affected {
            let text = "recent releases of the old image ignore it, and require client certificates";
            draft.out.errors.push(format!("{}: {text}; remove it, or use KAFKA_TLS_CLIENT_AUTH", given.variable));
        }
        client_auth(draft, "ssl.client.auth", &given);
    }
    let own = ["KAFKA_TLS_TYPE", "KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_CERTIFICATE_PASSWORD"];
    if draft.is_bitnami && draft.out.file.is_none() || own.iter().any(|name| draft.own.contains_key(*name)) {
        from_certs(draft);
    }
}

fn client_auth(draft: &mut Draft<'_>, key: &str, given: &Given) {
    if draft.get(key).is_some_and(|other| !other.eq_ignore_ascii_case(given.value.trim())) {
        let error = format!("{} and {} differ; remove one of them", draft.name(key), given.variable);
        return draft.out.errors.push(error);
    }
    let replaces = draft.get("ssl.client.auth").is_some_and(|all| !all.eq_ignore_ascii_case(given.value.trim()));
    if replaces && !draft.is_bitnami {
        return left_over(draft, &given.variable);
    }
    draft.set(key, &given.value, &given.variable);
}

fn from_secrets(draft: &mut Draft<'_>) {
    // Only then the images read these variables, and they replace the configs. Otherwise they fill gaps here.
    let reads_keys = draft.get("advertised.listeners").is_some_and(|listeners| listeners.contains("SSL://"));
    let reads_trust = reads_keys && draft.get("ssl.client.auth").is_some_and(|auth| auth.starts_with("req"));
    for (variable, key) in IN_SECRETS {
        let Some(Given { variable, value }) = draft.take(variable) else { continue };
        if draft.is_bitnami && key == "ssl.truststore.location" {
            left_over(draft, &variable);
            continue;
        }
        let wins = if key.contains("truststore") { reads_trust } else { reads_keys };
        let (inside, value) = (format!("{SECRETS}/{}", value.trim()), value.trim());
        let path = if value.starts_with('/') && !draft.machine.has(&inside) { value.to_owned() } else { inside };
        let is_set = draft.get(key).is_some();
        if is_set && !wins && !draft.machine.has(&path) {
            draft.out.warnings.push(format!("{variable}: overridden by {}", draft.name(key)));
            continue;
        }
        let value = match key.ends_with(".location") {
            true => path,
            false => match draft.text_in(&variable, &path, &format!(" in {SECRETS} with the password")) {
                // A store may have an empty password, but the job that writes the file may also have failed.
                Some(text) if text.is_empty() => {
                    draft.out.notes.push(format!("{variable} points to an empty file, so the password is empty"));
                    text
                }
                Some(text) => unescaped(&text).unwrap_or(text),
                None => continue,
            },
        };
        if wins && draft.get(key).is_some_and(|other| other != value) {
            draft.out.warnings.push(format!("{}: overridden by {variable}", draft.name(key)));
            draft.set(key, &value, &variable);
        }
        draft.fill_from(key, &Given { variable, value });
    }
}

/// Bitnami's image has fixed names for the files.
fn from_certs(draft: &mut Draft<'_>) {
    let kind = draft.take("KAFKA_TLS_TYPE");
    let is_pem = match kind.as_ref().map(|kind| (kind.value.trim().to_ascii_uppercase(), &kind.variable)) {
        Some((kind, _)) if kind == "PEM" => true,
        Some((kind, variable)) if kind != "JKS" => {
            return draft.out.errors.push(format!("{variable} must be JKS or PEM; JKS also reads PKCS#12"));
        }
        _ => false,
    };
    if draft.is_bitnami && draft.get("ssl.client.auth").is_none() {
        draft.set("ssl.client.auth", "required", "KAFKA_TLS_CLIENT_AUTH");
    }
    let has = |draft: &Draft<'_>, ends: [&str; 2]| {
        let is_set = |key: &str| ends.iter().any(|end| key.ends_with(end));
        draft.out.configs.keys().any(|key| is_set(key)) || draft.file.iter().any(|entry| is_set(&entry.key))
    };
    let has_keys = has(draft, ["ssl.keystore.location", "ssl.keystore.key"]);
    let has_trust = has(draft, ["ssl.truststore.location", "ssl.truststore.certificates"]);
    if is_pem {
        draft.fill("ssl.keystore.type", "PEM");
        draft.fill("ssl.truststore.type", "PEM");
        for (key, name) in [("ssl.keystore.key", "key"), ("ssl.keystore.certificate.chain", "pem")] {
            let path = find(draft, &format!("kafka.keystore.{name}"), has_keys);
            let Some(path) = path.filter(|_| draft.get(key).or(draft.get("ssl.keystore.location")).is_none()) else {
                continue;
            };
            match draft.machine.read(&path) {
                Ok(bytes) => draft.set(key, &protocol::text::decode_lossy(&bytes), &path),
                Err(reason) => draft.report_unreadable(&path, &reason),
            }
        }
    } else if let Some(path) = find(draft, "kafka.keystore.jks", has_keys) {
        fill_with_store(draft, "ssl.keystore.location", &path);
    }
    if let Some(mut given) = draft.take("KAFKA_TLS_TRUSTSTORE_FILE") {
        given.value = draft.original_of(&given.value).unwrap_or(given.value);
        draft.fill_from("ssl.truststore.location", &given);
    } else if let Some(path) =
        find(draft, &format!("kafka.truststore.{}", if is_pem { "pem" } else { "jks" }), has_trust)
        && draft.get("ssl.truststore.certificates").is_none()
    {
        fill_with_store(draft, "ssl.truststore.location", &path);
    }
    let password = draft.take("KAFKA_CERTIFICATE_PASSWORD");
    let keys = ["ssl.key.password", "ssl.keystore.password", "ssl.truststore.password"];
    for key in &keys[..if is_pem { 1 } else { 3 }] {
        match &password {
            Some(password) => draft.fill_from(key, password),
            None if draft.get(key).is_none() => draft.out.names.set(key, "KAFKA_CERTIFICATE_PASSWORD"),
            None => {}
        }
    }
}

/// No variable names such a store, so messages name the file.
fn fill_with_store(draft: &mut Draft<'_>, key: &str, path: &str) {
    if draft.get(key).is_none() {
        draft.set(key, path, path);
    }
}

/// The path of a store. It has to be there, unless configs name another one.
fn find(draft: &mut Draft<'_>, name: &str, is_optional: bool) -> Option<String> {
    let path = draft.of_bitnami(&format!("certs/{name}"));
    if path.is_none() && !is_optional {
        draft.out.errors.push(draft.out.names.mark_unset(&format!(
            "a listener uses TLS, but there is no {name} in {}/certs or {BITNAMI_CONFIG}/certs; mount it there, or \
             change KAFKA_TLS_TYPE",
            draft.config_dir
        )));
    }
    path
}
