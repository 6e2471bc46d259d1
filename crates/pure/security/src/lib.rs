//! Who somebody is: principals, logins by SASL, and the login modules of JAAS.
//!
//! Everything here is a plain function or state machine. Passwords, random numbers and messages come from the caller,
//! so the simulator can log in as well.
//!
//! - [`principal`]: the name under which a client is known.
//! - [`sasl`]: the mechanisms, for both ends.
//! - [`jwt`], [`oauth`], [`kerberos`]: which tokens and tickets count, and how to get them, by [`settings`].
//! - [`delegation`]: the passwords of delegation tokens.
//! - [`node_key`]: how a node proves that it belongs to the cluster.
//! - [`login`]: the client's end, with Kafka's requests around the messages of the mechanism.
//! - [`mapping`]: from the subject of a certificate to a principal.
//! - [`pattern`]: regular expressions as Java writes them.
//! - [`jaas`]: the format in which Java programs keep users and passwords.
//! - [`secret`]: text that no message may repeat.
//! - [`ssl`]: what the configs `ssl.*` say.
//! - [`url`]: the addresses of HTTP servers and their proxies.
//!
//! Source: Kafka `org.apache.kafka.common.security`.

pub mod credentials;
pub mod delegation;
pub mod jaas;
pub mod jwt;
pub mod kerberos;
pub mod login;
pub mod mapping;
pub mod node_key;
pub mod oauth;
pub mod pattern;
pub mod principal;
pub mod sasl;
pub mod secret;
pub mod settings;
pub mod ssl;
pub mod url;

pub use credentials::Credentials;
pub use principal::Principal;
pub use sasl::Mechanism;
pub use secret::Secret;
