//! Warnings about certificates that expire, for the log and the health endpoint.

use std::path::Path;

use metadata::config::{Overrides, ServerConfig, providers::PROVIDERS, table::LISTENER_PREFIX};
use protocol::{
    sorted::SortedMap,
    status::{CertificateStatus, DAY_MS},
    types::{BrokerId, Timestamp},
};
use security::ssl::{KeyStore, SslConfig, TrustStore};

/// How many days before a certificate expires the log warns.
const WARN_DAYS: [i64; 3] = [30, 7, 1];

/// What to replace to give a listener another key store, and another trust store.
///
/// # Arguments
/// - `dynamic`: the configs that were set for this node at run time, with their references.
pub(super) fn places(node: &ServerConfig, dynamic: &Overrides, listener: &str, ssl: &SslConfig) -> [String; 2] {
    let place = |name: &str, path: Option<&Path>| {
        let own = format!("{LISTENER_PREFIX}{}.{name}", listener.to_ascii_lowercase());
        let written =
            |name: &str| [dynamic, &node.references.written, &node.file].into_iter().find_map(|of| of.get(name));
        let (name, text) = written(&own).map_or((name, written(name)), |text| (own.as_str(), Some(text)));
        // What a reference names may be a secret.
        let reference = text.filter(|text| text.contains("${"));
        match (path, reference) {
            (Some(path), None) => path.display().to_string(),
            (Some(_), Some(_)) => format!("the file specified by {name}"),
            (None, _) => {
                reference.and_then(|text| whole_file(node, text)).unwrap_or_else(|| format!("the value of {name}"))
            }
        }
    };
    let key_store = match &ssl.key_store {
        Some(KeyStore::File { path, .. } | KeyStore::PemFile { path, .. }) => {
            place("ssl.keystore.location", Some(path))
        }
        Some(KeyStore::Pem { .. }) | None => place("ssl.keystore.certificate.chain", None),
    };
    let trust_store = match &ssl.trust_store {
        Some(TrustStore::File { path, .. } | TrustStore::PemFile { path }) => {
            place("ssl.truststore.location", Some(path))
        }
        Some(TrustStore::Pem { .. }) => place("ssl.truststore.certificates", None),
        None => "the CA in the system truststore".to_owned(),
    };
    [key_store, trust_store]
}

/// The file that a reference to a `DirectoryConfigProvider` names.
fn whole_file(node: &ServerConfig, reference: &str) -> Option<String> {
    let inner = reference.trim().strip_prefix("${")?.strip_suffix('}').filter(|inner| !inner.contains('}'))?;
    let (provider, (dir, file)) = inner.split_once(':').and_then(|(name, rest)| Some((name, rest.split_once(':')?)))?;
    let class = node.references.providers.get(&format!("{PROVIDERS}.{provider}.class"))?;
    class.trim().ends_with("DirectoryConfigProvider").then(|| Path::new(dir).join(file).display().to_string())
}

/// Warns before certificates expire, and logs an error each day afterwards. `warned` has the last warnings.
pub(super) fn warn(reports: &[CertificateStatus], now: Timestamp, warned: &mut SortedMap<String, Option<i64>>) {
    for report in reports {
        let left = report.expires_ms - now.0;
        let days = left.div_euclid(DAY_MS);
        let due = if left <= 0 { Some(days) } else { WARN_DAYS.into_iter().filter(|days| left <= days * DAY_MS).min() };
        if due.is_none() || warned.insert(format!("{report:?}"), due) == Some(due) {
            continue;
        }
        let (listener, file, subject) = (report.listeners.join(","), &report.location, &report.subject);
        let date = report.date();
        if left <= 0 {
            tracing::error!(listener, file, subject, date, "a certificate has expired: replace the file");
        } else {
            tracing::warn!(listener, days, file, subject, date, "a certificate expires soon");
        }
    }
}

/// The lines for `/health`. They need no login, so they have neither subjects nor directories.
pub(crate) fn warnings(node: BrokerId, reports: &[CertificateStatus], now: Timestamp) -> String {
    let line = |report: &CertificateStatus| {
        let file = report.location.rsplit('/').next().unwrap_or_default().replace(char::is_control, "\u{fffd}");
        let (listeners, expiry) = (report.listeners_phrase(), report.expiry_phrase(now.0));
        format!("warning: a certificate of node {node} for {listeners} {expiry}: replace {file}\n")
    };
    reports.iter().filter(|report| report.is_due(now.0)).map(line).collect()
}
