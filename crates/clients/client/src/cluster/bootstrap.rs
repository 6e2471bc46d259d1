//! The addresses through which to reach a cluster: `bootstrap.servers` in Kafka's clients.
//!
//! People copy such a list from a config file, from `advertised.listeners` or from a variable. So it may contain a
//! listener's name (`PLAINTEXT://host:9092`), spaces, a line end, and addresses without a port.

use std::net::Ipv6Addr;

/// The port of an address that does not have one.
const DEFAULT_PORT: u16 = 9092;

/// Why a list of servers is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    /// The list is empty.
    #[error("no server was specified; expected host:port, such as localhost:9092")]
    Empty,
    /// A server is not in the form `host:port`.
    #[error("invalid address '{server}'; expected host:port, such as localhost:9092")]
    Address {
        /// The server as given.
        server: String,
    },
}

/// The addresses in a list, each as `host:port`.
pub(super) fn parse(servers: &str) -> Result<Vec<String>, BootstrapError> {
    let named = servers.split(|c: char| c == ',' || c.is_whitespace()).filter(|server| !server.is_empty());
    let addresses = named.map(address).collect::<Result<Vec<_>, _>>()?;
    if addresses.is_empty() { Err(BootstrapError::Empty) } else { Ok(addresses) }
}

fn address(server: &str) -> Result<String, BootstrapError> {
    let wrong = || BootstrapError::Address { server: server.to_owned() };
    let address = match server.split_once("://") {
        None => server,
        Some((_, address)) => address.strip_suffix('/').unwrap_or(address),
    };
    let is_v6 = |host: &str| host.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
    if is_v6(address) {
        return Ok(format!("[{address}]:{DEFAULT_PORT}"));
    }
    let (host, port) = match address.rsplit_once(':') {
        // A colon in brackets belongs to an IPv6 address.
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| wrong())?),
        _ => (address, DEFAULT_PORT),
    };
    let is_host = match host.strip_prefix('[').map(|host| host.strip_suffix(']')) {
        Some(host) => host.is_some_and(is_v6),
        // The resolver would take 9092 for the address 0.0.35.132.
        None => !host.is_empty() && address.parse::<u16>().is_err() && !host.contains([':', '/', '[', ']']),
    };
    if is_host && port != 0 { Ok(format!("{host}:{port}")) } else { Err(wrong()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_understood_as_people_write_them() {
        for (given, meant) in [
            ("localhost", "localhost:9092"),
            ("localhost:29192", "localhost:29192"),
            ("[::1]", "[::1]:9092"),
            ("[::1]:1", "[::1]:1"),
            ("::1", "[::1]:9092"),
            ("fe80::1%eth0", "[fe80::1%eth0]:9092"),
            ("PLAINTEXT://kafka:9092", "kafka:9092"),
            ("plaintext://[::1]:9093", "[::1]:9093"),
            ("INTERNAL://kafka", "kafka:9092"),
            ("http://kafka:9092/", "kafka:9092"),
            ("kafka:9092\r\n", "kafka:9092"),
            ("SASL_SSL://kafka:9093", "kafka:9093"),
        ] {
            assert_eq!(parse(given), Ok(vec![meant.to_owned()]), "{given}");
        }
        assert_eq!(parse("a:1, b,\tc:3 "), Ok(["a:1", "b:9092", "c:3"].map(str::to_owned).to_vec()));
    }

    #[test]
    fn what_is_no_address_is_named() {
        for server in ":9092 9092 kafka: kafka:port kafka:99999 kafka:0 a:1:2 kafka/topic [kafka]:1 x://".split(' ') {
            assert_eq!(parse(server), Err(BootstrapError::Address { server: server.to_owned() }));
        }
        for server in ["", " ", ",", "\r\n"] {
            assert_eq!(parse(server), Err(BootstrapError::Empty));
        }
    }
}
