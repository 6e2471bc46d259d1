//! What TLS needs to know about a listener: its certificate, whom it trusts, and whether clients need a certificate.
//!
//! Source: Kafka `ChannelBuilders.channelBuilderConfigs`, `SaslChannelBuilder`.

use security::ssl::{SslConfig, SslConfigError};

use super::ServerConfig;
use crate::config::layers::BrokerLayers;

/// The HTTP listener, as configs call it: `listener.name.http.ssl.keystore.location`.
pub const HTTP: &str = "http";

/// The same for `milena.web.listener`.
pub const WEB: &str = "web";

impl ServerConfig {
    /// Whether this node uses TLS or logins before it has read the metadata: with controllers, or for HTTP.
    #[must_use]
    pub fn needs_security_at_start(&self) -> bool {
        let mut protocols = self.controller_listeners.iter().map(|own| own.protocol).chain([self.controller_protocol]);
        self.has_https(HTTP)
            || self.has_https(WEB)
            || protocols.any(|protocol| protocol.has_tls() || protocol.has_logins())
    }

    /// Whether [`HTTP`] or [`WEB`] uses TLS: the file gives it a key store of its own.
    #[must_use]
    pub fn has_https(&self, listener: &str) -> bool {
        let file = BrokerLayers::of_file(&self.file);
        let has = |name: &&str| file.listener_text(listener, None, name).is_some();
        // A listener for Kafka's protocol may be called WEB, too.
        (listener == HTTP || self.web.is_some()) && ["ssl.keystore.location", "ssl.keystore.key"].iter().any(has)
    }

    /// The `ssl.*` configs of a listener. This node also uses them to connect to listeners of that name elsewhere.
    /// `layers` has the configs that were set while the node runs.
    ///
    /// # Errors
    /// They contradict each other, or one is missing. The message names it.
    pub fn ssl(&self, layers: BrokerLayers<'_>, listener: &str) -> Result<SslConfig, SslConfigError> {
        let is_own = [HTTP, WEB].contains(&listener) || self.protocol_of(listener).has_logins();
        let is_for_nodes = listener == self.inter_broker_listener_name || listener == self.controller_listener_name;
        let mut config = SslConfig::read(|name| {
            let own = layers.listener_text(listener, None, name);
            // Apache Kafka finds out only when it connects that a value such as `none` means nothing to Java.
            if name == "ssl.endpoint.identification.algorithm" && !is_for_nodes {
                return own.or_else(|| layers.text(name)).filter(|algorithm| algorithm.trim().is_empty());
            }
            // Where clients log in, and for the metrics, a certificate is only asked for if that listener says so.
            if name == "ssl.client.auth" && is_own { own } else { own.or_else(|| layers.text(name)) }
        })?;
        config.trust_store = config.trust_store.or_else(|| self.default_trust_store.clone());
        Ok(config)
    }
}
