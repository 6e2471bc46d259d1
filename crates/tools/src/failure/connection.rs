//! What to do if there is no connection to a broker.

use std::io::ErrorKind;

use client::connection::ConnectError;
use security::{Mechanism, login::LoginError};

const IN_THE_FILE: &str = "in the file of --command-config";

/// The hint for the bootstrap servers. One that has answered says more than one that is down.
pub(super) fn of_bootstrap(tried: &[ConnectError]) -> String {
    if let Some(hint) = tried.iter().find_map(of_settings) {
        return hint;
    }
    let hint = match tried.first() {
        Some(ConnectError::Address { .. }) => "Write --bootstrap-server as host:port, for example localhost:9092.",
        Some(ConnectError::Resolve { .. }) => "Check the name of the host in --bootstrap-server.",
        Some(ConnectError::NotKafka { .. } | ConnectError::Refusal { .. }) => {
            "Is this the port of a broker? Use --bootstrap-server for another address."
        }
        Some(ConnectError::TimedOut { .. }) => {
            "The broker may be stuck, or a firewall may be in the way. Use --bootstrap-server for another address."
        }
        _ => "Is the broker running? Use --bootstrap-server for another address.",
    };
    hint.to_owned()
}

/// The hint if a broker has answered, but the settings of the client do not fit its listener.
pub(super) fn of_settings(error: &ConnectError) -> Option<String> {
    Some(match error {
        ConnectError::NotKafka { guess, .. } if guess.contains("TLS") => {
            format!("Set security.protocol=SSL {IN_THE_FILE}, or SASL_SSL if the listener also wants a login.")
        }
        // A listener without TLS closes the connection.
        ConnectError::Tls { error, .. } if error.kind() != ErrorKind::InvalidData => format!(
            "If the listener has no TLS, set security.protocol=PLAINTEXT {IN_THE_FILE}, or SASL_PLAINTEXT for a login."
        ),
        ConnectError::Tls { error, .. } => match error.to_string() {
            said if said.contains("ssl.truststore.location") => format!(
                "Set ssl.truststore.location {IN_THE_FILE}. For a certificate in PEM, also set ssl.truststore.type=PEM."
            ),
            said if said.contains(", and not for ") => {
                "Reach the broker by a name that its certificate has, or give it a certificate with this name.".into()
            }
            _ => "Check the certificates of both ends. The log of the broker may say more.".to_owned(),
        },
        ConnectError::Login { error: LoginError::Mechanism { enabled, .. }, .. } => {
            match enabled.iter().find_map(|name| Mechanism::from_name(name)) {
                Some(mechanism) => format!("Set sasl.mechanism={mechanism} {IN_THE_FILE}."),
                None => "Milena has none of these. Use --bootstrap-server for another listener.".to_owned(),
            }
        }
        ConnectError::Login { error: LoginError::NotNeeded, .. } => {
            format!("Set security.protocol=PLAINTEXT {IN_THE_FILE}, or SSL if it has SASL_SSL now.")
        }
        ConnectError::Login { error: LoginError::Refused { .. }, .. } => {
            format!("Check the user, the password and sasl.mechanism {IN_THE_FILE}.")
        }
        ConnectError::Login { error: LoginError::Server(_), .. } => {
            "Check that this is the address of the right broker.".to_owned()
        }
        _ => return None,
    })
}
