//! The full name of this machine, which clients get if no address is advertised.
//!
//! Clients outside the machine's own domain often cannot resolve its short name. So, as in Java, the short name is
//! resolved to an address, and that address back to a name. The system does both, so `/etc/hosts` counts as well as
//! DNS. Unlike in Java, the result is never `localhost`, which every client would take for itself.
//!
//! Source: Kafka `ListenerInfo.withWildcardHostnamesResolved`, Java `InetAddress.getCanonicalHostName`.

use std::{
    io,
    net::{IpAddr, ToSocketAddrs},
};

/// The full name of this machine, or its address if that has no name.
#[must_use]
pub fn canonical_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let addresses = |host: &str| Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect());
    canonical(name, addresses, |address| dns_lookup::lookup_addr(&address).map_err(Into::into))
}

/// The full name of the machine `name`. `addresses` resolves a name, `name_of` an address.
fn canonical(
    name: String,
    addresses: impl Fn(&str) -> io::Result<Vec<IpAddr>>,
    name_of: impl Fn(IpAddr) -> io::Result<String>,
) -> String {
    let own = addresses(&name).unwrap_or_default().into_iter().min_by_key(IpAddr::is_ipv6);
    // Apache Kafka would refuse to start here, but clients may still be able to resolve the name.
    let Some(own) = own else { return name };
    let leads_back = |full: &String| addresses(full).is_ok_and(|found| found.contains(&own));
    match name_of(own).ok().filter(leads_back) {
        Some(full) if full != "localhost" && !full.starts_with("localhost.") => full,
        _ if own.is_loopback() => name,
        _ => own.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 5));

    fn unknown<T>() -> io::Result<T> {
        Err(io::ErrorKind::NotFound.into())
    }

    #[test]
    fn clients_get_the_full_name() {
        let addresses = |_: &str| Ok(vec!["fe80::1".parse().expect("an address"), OWN]);
        let name = canonical("broker1".into(), addresses, |address| {
            assert_eq!(address, OWN, "IPv4 comes first");
            Ok("broker1.example.com".into())
        });
        assert_eq!(name, "broker1.example.com");
    }

    #[test]
    fn clients_get_an_address_that_has_no_name_of_its_own() {
        let addresses = |name: &str| if name == "broker1" { Ok(vec![OWN]) } else { unknown() };
        assert_eq!(canonical("broker1".into(), addresses, |_| unknown()), "10.0.0.5");
        // The address resolves to another machine's name.
        assert_eq!(canonical("broker1".into(), addresses, |_| Ok("old.example.com".into())), "10.0.0.5");
    }

    #[test]
    fn clients_never_get_localhost() {
        let addresses = |_: &str| Ok(vec!["127.0.0.1".parse().expect("an address")]);
        assert_eq!(canonical("broker1".into(), addresses, |_| Ok("localhost".into())), "broker1");
        assert_eq!(canonical("broker1".into(), addresses, |_| unknown()), "broker1");
        assert_eq!(canonical("broker1".into(), addresses, |_| Ok("broker1.lan".into())), "broker1.lan");
    }

    #[test]
    fn clients_get_the_short_name_if_it_does_not_resolve() {
        assert_eq!(canonical("broker1".into(), |_| unknown(), |_| unknown()), "broker1");
    }
}
