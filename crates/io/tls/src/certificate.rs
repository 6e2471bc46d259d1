//! What is in an X.509 certificate, of any version.
//!
//! What Java cannot read is not read here either.
//!
//! Source: RFC 5280, section 4.1; Java's `X509CertInfo`.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, Ipv6Addr},
};

use rustls::pki_types::ServerName;

use crate::{
    der::{self, Reader, Value, tag},
    extension::{self, ALTERNATIVE_NAMES, BASIC_CONSTRAINTS, Extensions, kind},
    name::{self, Canonical},
    signature::Signed,
};

/// The fields of a certificate.
#[derive(Clone, Debug)]
pub(crate) struct Certificate<'a> {
    pub(crate) signed: Signed<'a>,
    /// 1 to 3.
    pub(crate) version: usize,
    /// Without zeros before it.
    pub(crate) serial: &'a [u8],
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    /// The issuer and the subject, as they are compared.
    pub(crate) issued_by: Canonical,
    pub(crate) name: Canonical,
    /// In seconds since 1970.
    pub(crate) valid_from: i64,
    pub(crate) valid_until: i64,
    /// The public key with its algorithm.
    pub(crate) key: &'a [u8],
    pub(crate) extensions: Extensions<'a>,
}

impl<'a> Certificate<'a> {
    pub(crate) fn read(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::read(der)?;
        let mut inner = Reader::new(signed.message).enter(tag::SEQUENCE)?;
        let version = match inner.enter(tag::explicit(0)) {
            Some(mut version) => der::count(version.take(tag::INTEGER)?).filter(|version| *version < 3)? + 1,
            None => 1,
        };
        let serial = der::magnitude(inner.take(tag::INTEGER)?);
        inner.take(tag::SEQUENCE).filter(|algorithm| signed.has_algorithm(algorithm))?;
        let issuer = inner.value(tag::SEQUENCE)?.whole;
        let mut validity = inner.enter(tag::SEQUENCE)?;
        let (valid_from, valid_until) = (time(validity.next()?)?, time(validity.next()?)?);
        let subject = inner.value(tag::SEQUENCE)?.whole;
        let key = inner.value(tag::SEQUENCE)?.whole;
        if version > 1 {
            inner.value(tag::implicit(1));
            inner.value(tag::implicit(2));
        }
        let extensions = match inner.enter(tag::explicit(3)) {
            Some(mut extensions) if version == 3 => Extensions::read(extensions.enter(tag::SEQUENCE)?)?,
            Some(_) => return None,
            None => Extensions::default(),
        };
        let (issued_by, name) = (Canonical::of(issuer)?, Canonical::of(subject)?);
        let has_name = !name.is_empty() || extensions.get(ALTERNATIVE_NAMES).is_some_and(|names| names.is_critical);
        let is_whole = inner.is_empty() && validity.is_empty() && !issued_by.is_empty() && has_name;
        is_whole.then_some(Self {
            signed,
            version,
            serial,
            issuer,
            subject,
            issued_by,
            name,
            valid_from,
            valid_until,
            key,
            extensions,
        })
    }

    /// The subject, for messages.
    pub(crate) fn title(&self) -> String {
        name::title(self.subject)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.issued_by == self.name
    }

    pub(crate) fn is_marked_as_authority(&self) -> bool {
        let constraints = self.extensions.get(BASIC_CONSTRAINTS);
        let constraints = constraints.and_then(|mut extension| extension.content.enter(tag::SEQUENCE));
        constraints.and_then(|mut constraints| constraints.take(tag::BOOLEAN)).is_some_and(|value| value != [0])
    }

    /// The names that are not in the subject. The tag of each is its [`kind`].
    pub(crate) fn alternative_names(&self) -> Vec<Value<'a>> {
        let names = self.extensions.get(ALTERNATIVE_NAMES).and_then(|mut names| names.content.enter(tag::SEQUENCE));
        let mut names = names.unwrap_or(Reader::new(&[]));
        std::iter::from_fn(|| names.next()).collect()
    }

    /// Whether it has alternative names, and Java can read all of them.
    pub(crate) fn has_readable_names(&self) -> bool {
        let names = self.extensions.find(ALTERNATIVE_NAMES, |content| content.enter(tag::SEQUENCE)?.each(Reader::next));
        names.flatten().is_some_and(|names| !names.is_empty() && names.into_iter().all(extension::is_readable))
    }

    /// The alternative names, to be read and compared.
    pub(crate) fn names(&self) -> BTreeSet<String> {
        let names = self.alternative_names().into_iter();
        names
            .map(|name| match (name.tag, name.content) {
                (kind::DNS, name) => format!("DNS:{}", String::from_utf8_lossy(name)),
                (kind::IP, bytes) => match (<[u8; 4]>::try_from(bytes), <[u8; 16]>::try_from(bytes)) {
                    (Ok(v4), _) => format!("IP:{}", Ipv4Addr::from(v4)),
                    (_, Ok(v6)) => format!("IP:{}", Ipv6Addr::from(v6)),
                    _ => format!("IP:{bytes:02x?}"),
                },
                _ => format!("other:{}", name::hex(name.whole)),
            })
            .collect()
    }

    /// The hosts that it is for, for messages.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let names = self.names();
        let is_host = |name: &&String| name.starts_with("DNS:") || name.starts_with("IP:");
        let mut hosts: Vec<_> = names.iter().filter(is_host).cloned().collect();
        if !names.iter().any(|name| name.starts_with("DNS:")) {
            hosts.extend(name::common_name(self.subject).map(|name| format!("CN={name}")));
        }
        hosts
    }

    /// Whether the certificate is for this server. The CN counts only if there are no DNS names, and never for an
    /// address.
    ///
    /// Source: Java's `HostnameChecker`; RFC 2818, section 3.1.
    pub(crate) fn is_for(&self, server: &ServerName<'_>) -> bool {
        match server {
            ServerName::IpAddress(address) => {
                let address = std::net::IpAddr::from(*address);
                let fits = |bytes: &[u8]| match address {
                    std::net::IpAddr::V4(address) => bytes == address.octets(),
                    std::net::IpAddr::V6(address) => bytes == address.octets(),
                };
                self.alternative_names().iter().any(|name| name.tag == kind::IP && fits(name.content))
            }
            ServerName::DnsName(host) => self.is_for_name(host.as_ref()),
            _ => false,
        }
    }

    /// The same for a host that is no address.
    pub(crate) fn is_for_name(&self, host: &str) -> bool {
        let dns = self.alternative_names().into_iter().filter(|name| name.tag == kind::DNS);
        let mut dns = dns.map(|name| String::from_utf8_lossy(name.content));
        match dns.next() {
            Some(first) => std::iter::once(first).chain(dns).any(|name| covers(&name, host)),
            None => name::common_name(self.subject).is_some_and(|name| covers(&name, host)),
        }
    }
}

/// Whether a name in a certificate fits a host. `*` stands for the first part of a host name, or for some of it.
fn covers(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase());
    let Some((before, after)) = name.split_once('*') else { return name == host };
    let (Some((end, domain)), Some((first, rest))) = (after.split_once('.'), host.split_once('.')) else {
        return false;
    };
    let has_room = !first.is_empty() && first.len() >= before.len() + end.len();
    !domain.is_empty() && domain == rest && has_room && first.starts_with(before) && first.ends_with(end)
}

/// A time as seconds since 1970.
pub(crate) fn time(value: Value<'_>) -> Option<i64> {
    let digits = std::str::from_utf8(value.content).ok()?.strip_suffix('Z')?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (year, rest) = match value.tag {
        tag::UTC_TIME if digits.len() == 12 => {
            let year: i32 = digits[..2].parse().ok()?;
            (if year < 50 { 2000 + year } else { 1900 + year }, &digits[2..])
        }
        tag::GENERALIZED_TIME if digits.len() == 14 => (digits[..4].parse().ok()?, &digits[4..]),
        _ => return None,
    };
    let part = |at: usize| rest[at..at + 2].parse().ok();
    protocol::calendar::seconds((year, part(0)?, part(2)?), (part(4)?, part(6)?, part(8)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_seconds_since_1970() {
        for (kind, text, seconds) in [
            (tag::UTC_TIME, "700101000000Z", Some(0)),
            (tag::UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (tag::UTC_TIME, "500101000000Z", Some(-631_152_000)),
            (tag::GENERALIZED_TIME, "20240229120000Z", Some(1_709_208_000)),
            (tag::GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (tag::UTC_TIME, "7001010000Z", None),
            (tag::UTC_TIME, "701301000000Z", None),
            (tag::GENERALIZED_TIME, "2024022912000aZ", None),
        ] {
            let der = [&[kind, text.len() as u8][..], text.as_bytes()].concat();
            assert_eq!(time(Reader::new(&der).next().unwrap()), seconds, "{text}");
        }
    }

    #[test]
    fn a_star_stays_in_the_first_part_of_a_name() {
        for (name, host, fits) in [
            ("One.example", "one.Example.", true),
            ("*.example.com", "one.example.com", true),
            ("*.example.com", "example.com", false),
            ("*.example.com", "one.two.example.com", false),
            ("*.example.com", ".example.com", false),
            ("node-*.example.com", "node-1.example.com", true),
            ("node-*.example.com", "one.example.com", false),
            ("a*a.example.com", "a.example.com", false),
            ("one.*.com", "one.example.com", false),
            ("*.local", "one.local", true),
            ("*", "example", false),
            ("*.", "example.", false),
            ("one.example", "two.example", false),
        ] {
            assert_eq!(covers(name, host), fits, "{name} for {host}");
        }
    }
}
