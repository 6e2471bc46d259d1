//! What to do if there is no connection to a broker.

use std::io::ErrorKind;

use client::connection::ConnectError;
use security::{Mechanism, login::LoginError};

use super::Origin;

/// The hint for the bootstrap servers. One that has answered says more than one that is down.
pub(super) fn of_bootstrap(tried: &[ConnectError], origin: &Origin) -> String {
    if let Some(hint) = tried.iter().find_map(|error| of_settings(error, origin)) {
        return hint;
    }
    let (servers, another) = (origin.servers(), origin.for_another("address"));
    match tried.first() {
        Some(ConnectError::Address { .. }) => format!("Write {servers} as host:port, for example localhost:9092."),
        Some(ConnectError::Resolve { .. }) => format!("Check the name of the host in {servers}."),
        Some(error) if error.is_turned_away() => {
            format!("Is this the port of a broker? If so, its log names the limit. {another}")
        }
        Some(ConnectError::NotKafka { .. } | ConnectError::Refusal { .. }) => {
            format!("Is this the port of a broker? {another}")
        }
        Some(ConnectError::TimedOut { .. }) => {
            format!("The broker may be stuck, or a firewall may be in the way. {another}")
        }
        _ => format!("Is the broker running? {another}"),
    }
}

/// The hint if a broker has answered, but the settings of the client do not fit its listener.
pub(super) fn of_settings(error: &ConnectError, origin: &Origin) -> Option<String> {
    let file = origin.file();
    Some(match error {
        ConnectError::NotKafka { guess, .. } if guess.contains("TLS") => {
            format!("Set security.protocol=SSL in {file}, or SASL_SSL if the listener also wants a login.")
        }
        // A listener without TLS closes the connection.
        ConnectError::Tls { error, .. } if error.kind() != ErrorKind::InvalidData => format!(
            "If the listener has no TLS, set security.protocol=PLAINTEXT in {file}, or SASL_PLAINTEXT for a login."
        ),
        ConnectError::Tls { error, .. } => match error.to_string() {
            said if said.contains("ssl.truststore.location") => format!(
                "Set ssl.truststore.location in {file}. For a certificate in PEM, also set ssl.truststore.type=PEM."
            ),
            said if said.contains(", and not for ") => {
                "Reach the broker by a name that its certificate has, or give it a certificate with this name.".into()
            }
            _ => "Check the certificates of both ends. The log of the broker may say more.".to_owned(),
        },
        ConnectError::Login { error: LoginError::Mechanism { enabled, .. }, .. } => {
            match enabled.iter().find_map(|name| Mechanism::from_name(name)) {
                Some(mechanism) => format!("Set sasl.mechanism={mechanism} in {file}."),
                None => format!("Milena has none of these. {}", origin.for_another("listener")),
            }
        }
        ConnectError::Login { error: LoginError::NotNeeded, .. } => {
            format!("Set security.protocol=PLAINTEXT in {file}, or SSL if it has SASL_SSL now.")
        }
        ConnectError::Login { error: LoginError::Refused { message, .. }, .. }
            if message.contains("invalid_token") || message.contains("GSSAPI") =>
        {
            "The log of the broker has the reason.".to_owned()
        }
        ConnectError::Login { error: error @ LoginError::Credential(_), .. } if error.is_retriable() => {
            format!("If the KDC or the identity provider is up, check its address in krb5.conf or in {file}.")
        }
        ConnectError::Login { error: LoginError::Credential(_), .. } => format!("Check the login in {file}."),
        ConnectError::Login { error: LoginError::Closed, .. } => {
            "The broker may be starting, or cannot check tokens or tickets now. Try again, or see its log.".to_owned()
        }
        ConnectError::Login { error: LoginError::Refused { .. }, .. } => {
            format!("Check the user, the password and sasl.mechanism in {file}.")
        }
        ConnectError::Login { error: LoginError::Server(_), .. } => {
            "Check that this is the address of the right broker.".to_owned()
        }
        _ => return None,
    })
}
