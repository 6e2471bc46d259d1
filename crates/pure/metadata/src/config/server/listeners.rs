//! Parses and checks listeners.
//!
//! Source: Kafka `SocketServerConfigs.listenerListToEndPoints`,
//! `AbstractKafkaConfig.effectiveListenerSecurityProtocolMap` and `listenerListToEndPoints`.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use protocol::sorted::SortedMap;
/// An address to listen on, or one that is advertised to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The name, in capitals.
    pub name: String,
    /// The name or address, without brackets. If it is empty, a listener accepts connections on every address of the
    /// machine, and an advertised one has the machine's own name.
    pub host: String,
    /// The port. 0 picks a free one, which is then also advertised.
    pub port: u16,
    /// The security protocol.
    pub protocol: SecurityProtocol,
}

impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "{}://[{}]:{}", self.name, self.host, self.port)
        } else {
            write!(f, "{}://{}:{}", self.name, self.host, self.port)
        }
    }
}

/// The security protocol of a listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    #[default]
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL over TLS.
    SaslSsl,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// The name in configs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether clients log in by SASL.
    pub fn has_logins(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether connections are encrypted.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// The code in metadata records.
    pub fn code(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    /// The protocol of that name, in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }
}

/// The security protocol of each listener, by name.
pub(super) type ProtocolMap = SortedMap<String, SecurityProtocol>;

/// Parses `NAME:PROTOCOL,…`. Names are compared in capitals.
pub(super) fn parse_protocol_map(text: &str) -> Result<ProtocolMap, String> {
    let pairs = text.split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let read = |pair: &str| {
        let (name, protocol) =
            pair.rsplit_once(':').ok_or_else(|| format!("{pair} is not of the form NAME:PROTOCOL"))?;
        let protocol = SecurityProtocol::from_name(protocol.trim()).ok_or_else(|| {
            let known = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
            format!("{} is not a security protocol; use one of {known}", protocol.trim())
        })?;
        Ok((name.trim().to_ascii_uppercase(), protocol))
    };
    pairs.map(read).collect()
}

/// Parses `NAME://host:port`, where the host may be empty or an IPv6 address in brackets. An error comes with the other
/// config that it involves, if any.
pub(super) fn parse_listener(text: &str, protocols: &ProtocolMap) -> Result<Listener, (Option<&'static str>, String)> {
    let unreadable = || (None, format!("unable to parse {text}: expected NAME://host:port"));
    let (name, address) = text.split_once("://").ok_or_else(unreadable)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(unreadable)?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').ok_or_else(unreadable)?,
        None => host,
    };
    let in_a_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-%._:".contains(&byte);
    if name.is_empty() || !host.bytes().all(in_a_host) {
        return Err(unreadable());
    }
    let port = port.parse().map_err(|_| (None, format!("{port} in {text} is not a valid port; use 0 to 65535")))?;
    let name = name.to_ascii_uppercase();
    let protocol = *protocols.get(&name).ok_or_else(|| {
        let map = "listener.security.protocol.map";
        (Some(map), format!("no security protocol is defined for listener {name}; add it to {map}"))
    })?;
    Ok(Listener { name, host: host.to_owned(), port, protocol })
}

/// Checks that names differ. Ports must differ too, unless they are 0, or two listeners share one over IPv4 and IPv6.
pub(super) fn check_distinct(listeners: &[Listener], ports_too: bool) -> Result<(), String> {
    for (index, one) in listeners.iter().enumerate() {
        for other in &listeners[..index] {
            if one.name == other.name {
                return Err(format!("each listener must have a different name, but there are two named {}", one.name));
            }
            if ports_too && one.port != 0 && one.port == other.port && !share_a_port(one, other) {
                return Err(format!(
                    "each listener must have a different port, but {other} and {one} share one; only an IPv4 and an \
                     IPv6 address can share a port",
                ));
            }
        }
    }
    Ok(())
}

fn share_a_port(one: &Listener, other: &Listener) -> bool {
    let is_v4 = |listener: &Listener| listener.host.parse::<Ipv4Addr>().is_ok();
    let is_v6 = |listener: &Listener| listener.host.parse::<Ipv6Addr>().is_ok();
    (is_v4(one) && is_v6(other)) || (is_v6(one) && is_v4(other))
}
