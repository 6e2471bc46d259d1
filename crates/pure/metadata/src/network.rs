//! IP address ranges in CIDR notation.

use std::net::IpAddr;

/// An address and a prefix length. The bits after the prefix are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpAddr, u32);

impl Network {
    /// Parses a range, or a single address.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, bits) = text.split_once('/').map_or((text, None), |(address, bits)| (address, Some(bits)));
        let address = address.parse::<IpAddr>().ok()?;
        let all = if address.is_ipv4() { 32 } else { 128 };
        Some(Self(address, bits.map_or(Some(all), |bits| bits.parse().ok().filter(|bits| *bits <= all))?))
    }

    /// Parses the host of an ACL, if it is a range (KIP-1276). Like Kafka, this accepts leading zeros in an IPv4
    /// address, and rejects an IPv4-mapped IPv6 address, which would match no client.
    #[must_use]
    pub fn of_acl_host(host: &str) -> Option<Self> {
        let (address, bits) = host.split_once('/')?;
        if address.contains(':') {
            return Self::parse(host).filter(|network| network.0.to_canonical().is_ipv6());
        }
        let mut octets = address.splitn(4, '.').map(decimal);
        let address = [octets.next()??, octets.next()??, octets.next()??, octets.next()??];
        Some(Self(address.into(), decimal(bits).filter(|count| *count <= 32 && bits.len() <= 2)?.into()))
    }

    #[must_use]
    pub fn contains(self, address: IpAddr) -> bool {
        match (self.0, address.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros() >= self.1,
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros() >= self.1,
            _ => false,
        }
    }
}

fn decimal(text: &str) -> Option<u8> {
    text.parse().ok().filter(|_| text.len() <= 3 && !text.starts_with('+'))
}
