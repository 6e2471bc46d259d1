//! Name constraints: a CA may be limited to some names, or kept from some.
//!
//! A constraint only concerns names of its own kind. The CN is the principal, and counts as a host or an address if
//! the certificate has no other name of that kind.
//!
//! Java ignores the constraints of a CA in the trust store, and those that it cannot read. Here they hold as the RFC
//! has them, which leaves out the CN.
//!
//! Source: RFC 5280, section 4.2.1.10; Java's `NameConstraintsExtension`, `DNSName`, `RFC822Name`, `URIName`.

use std::net::{IpAddr, Ipv6Addr};

use crate::{
    certificate::Certificate,
    der::{Reader, Value, tag},
    explain::Refusal,
    extension::{self as id, kind},
    name::{self, Canonical},
};

/// The most pairs of a name and a constraint, for one certificate and one CA.
const PAIRS_MAX: usize = 100_000;

/// A name, in the form in which it is compared.
enum Name {
    /// A host, an e-mail address or a URI, in lower case.
    Text(u8, String),
    Ip(Vec<u8>),
    Directory(Canonical),
    /// Nobody can say what is below it.
    Other(u8),
}

impl Name {
    fn of(value: Value<'_>) -> Self {
        match value.tag {
            kind::DNS | kind::MAIL | kind::URI => Self::text(value.tag, &String::from_utf8_lossy(value.content)),
            kind::IP => Self::Ip(value.content.to_vec()),
            kind::DIRECTORY => Canonical::of(value.content).map_or(Self::Other(value.tag), Self::Directory),
            other => Self::Other(other),
        }
    }

    fn text(kind: u8, text: &str) -> Self {
        Self::Text(kind, text.to_ascii_lowercase())
    }

    fn kind(&self) -> u8 {
        match self {
            Self::Text(kind, _) | Self::Other(kind) => *kind,
            Self::Ip(_) => kind::IP,
            Self::Directory(_) => kind::DIRECTORY,
        }
    }

    /// Whether it is `base` or below; `None` if that is not certain.
    fn is_within(&self, base: &Self) -> Option<bool> {
        match (self, base) {
            (Self::Text(..), Self::Text(_, base)) if base.is_empty() => Some(true),
            (Self::Text(kind::DNS, host), Self::Text(_, base)) => {
                let is_below = |host: &str| {
                    host.strip_suffix(base.as_str())
                        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.') != base.starts_with('.'))
                };
                // A star may stand for the first part of `base`, and a dot at the end changes no host.
                let may_be = host.trim_end_matches('.');
                let starred = may_be.split_once('.').filter(|(first, _)| first.contains('*')).map(|(_, rest)| rest);
                let is_covered = starred.is_some() && starred == base.split_once('.').map(|(_, rest)| rest);
                if is_below(host) { Some(true) } else { (!is_below(may_be) && !is_covered).then_some(false) }
            }
            (Self::Text(kind::MAIL, address), Self::Text(_, base)) if base.contains('@') => Some(address == base),
            (Self::Text(kind::MAIL, address), Self::Text(_, base)) => Some(is_at(address.rsplit('@').next()?, base)),
            (Self::Text(_, uri), Self::Text(_, base)) => Some(is_at(host_of(uri)?, base)),
            (Self::Ip(address), Self::Ip(base)) if matches!(address.len(), 4 | 16) => {
                let (net, mask) = base.split_at(base.len() / 2);
                let masked = address.iter().zip(mask).map(|(byte, mask)| byte & mask);
                Some(address == base || base.len() == 2 * address.len() && masked.eq(net.iter().copied()))
            }
            (Self::Directory(name), Self::Directory(base)) => name.begins_with(base),
            _ => None,
        }
    }
}

/// For e-mail addresses and URIs, a constraint is one host, or with a dot before it all hosts in a domain.
fn is_at(host: &str, base: &str) -> bool {
    if base.starts_with('.') { host.ends_with(base) } else { host == base }
}

fn host_of(uri: &str) -> Option<&str> {
    let authority = uri.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.split_once('@').map_or(authority, |(_, host)| host);
    let (host, port) = host.split_once(':').unwrap_or((host, ""));
    (is_host(host) && port.bytes().all(|byte| byte.is_ascii_digit())).then_some(host)
}

fn is_host(text: &str) -> bool {
    text.split('.').all(|part| {
        part.starts_with(|c: char| c.is_ascii_alphanumeric())
            && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    })
}

/// The address that Java sees in a CN. In IPv4, the last number fills all bytes that are left: `10.1` is `10.0.0.1`.
fn address(text: &str) -> Option<Vec<u8>> {
    if let Ok(v6) = text.split('%').next()?.parse::<Ipv6Addr>() {
        return Some(match v6.to_canonical() {
            IpAddr::V4(v4) => v4.octets().to_vec(),
            IpAddr::V6(v6) => v6.octets().to_vec(),
        });
    }
    if text.len() > 15 || !text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    let mut numbers = text.split('.');
    let last = numbers.next_back()?.parse::<u32>().ok()?.to_be_bytes();
    let first = numbers.map(|number| number.parse().ok()).collect::<Option<Vec<u8>>>()?;
    let (unused, rest) = last.split_at_checked(first.len()).filter(|(_, rest)| !rest.is_empty())?;
    unused.iter().all(|byte| *byte == 0).then(|| [&first[..], rest].concat())
}

/// All names of a certificate that constraints concern.
fn names_of(certificate: &Certificate<'_>, with_common_name: bool) -> Vec<Name> {
    let others = certificate.alternative_names();
    let mut names: Vec<_> = others.iter().copied().map(Name::of).collect();
    let seen = if certificate.has_readable_names() { &others[..] } else { &[] };
    let lacks = |kind| seen.iter().all(|name| name.tag != kind);
    let parts = name::parts(certificate.subject).unwrap_or_default();
    if !parts.is_empty() {
        names.push(Name::Directory(certificate.name.clone()));
    }
    if seen.is_empty() {
        let addresses = parts.iter().flat_map(|part| name::texts(part, name::MAIL));
        names.extend(addresses.map(|address| Name::text(kind::MAIL, &address)));
    }
    let common = parts.iter().rev().map(|part| name::texts(part, name::COMMON_NAME)).find(|texts| !texts.is_empty());
    for text in common.filter(|_| with_common_name).unwrap_or_default() {
        match address(&text) {
            // A plain number is neither of both.
            Some(address) if lacks(kind::IP) && text.contains(['.', ':']) => names.push(Name::Ip(address)),
            None if lacks(kind::DNS) && is_host(&text) => names.push(Name::text(kind::DNS, &text)),
            _ => {}
        }
    }
    names
}

/// What a CA may sign.
struct Constraints {
    permitted: Vec<Name>,
    excluded: Vec<Name>,
    /// Whether Java can read them.
    are_readable: bool,
    /// Whether one limits the distance from its name, which the RFC forbids.
    have_distance: bool,
}

impl Constraints {
    fn read(content: &mut Reader<'_>) -> Option<Self> {
        let (mut fields, mut are_readable, mut have_distance) = (content.enter(tag::SEQUENCE)?, true, false);
        let mut trees = |number| {
            fields.enter(tag::explicit(number)).unwrap_or(Reader::new(&[])).each(|trees| {
                let mut tree = trees.enter(tag::SEQUENCE)?;
                let base = tree.next()?;
                let least = tree.take(tag::implicit(0));
                have_distance |= least.is_some_and(|least| least != [0]) || !tree.is_empty();
                are_readable &= match base.tag {
                    kind::URI => str::from_utf8(base.content).is_ok_and(|host| is_host(host.trim_start_matches('.'))),
                    _ => id::is_readable(base),
                };
                Some(Name::of(base))
            })
        };
        let (permitted, excluded) = (trees(0)?, trees(1)?);
        fields.is_empty().then_some(Self { permitted, excluded, are_readable, have_distance })
    }

    /// What is not certain counts against the name.
    fn allow(&self, name: &Name, as_java: bool) -> bool {
        let of_its_kind = |base: &&Name| base.kind() == name.kind();
        // To Java, no host is below the empty name.
        let is_void = |base: &Name| as_java && matches!(base, Name::Text(_, text) if text.is_empty());
        let mut permitted = self.permitted.iter().filter(of_its_kind).peekable();
        self.excluded.iter().filter(of_its_kind).all(|base| name.is_within(base) == Some(false))
            && (permitted.peek().is_none()
                || permitted.any(|base| !is_void(base) && name.is_within(base) == Some(true)))
    }
}

/// Checks a path that begins in the trust store.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), Refusal> {
    for (at, ca) in path.iter().enumerate() {
        let constraints = ca.extensions.find(id::NAME_CONSTRAINTS, Constraints::read).ok_or(Refusal::Damaged)?;
        let Some(constraints) = constraints else { continue };
        let is_critical = ca.extensions.get(id::NAME_CONSTRAINTS).is_some_and(|extension| extension.is_critical);
        if at > 0 && is_critical && !constraints.are_readable {
            return Err(Refusal::Damaged);
        }
        let as_java = at > 0 && constraints.are_readable;
        for (below, certificate) in path.iter().enumerate().skip(at + 1) {
            // A CA's certificate for its own new key has no new name.
            if below + 1 < path.len() && certificate.is_self_issued() {
                continue;
            }
            let names = names_of(certificate, as_java);
            let why = if constraints.have_distance {
                "have a minimum or a maximum, which is not supported"
            } else if names.len() * (constraints.permitted.len() + constraints.excluded.len()) > PAIRS_MAX {
                "are too numerous to check against this many names"
            } else if let Some(name) = names.iter().find(|name| !constraints.allow(name, as_java)) {
                match name.kind() {
                    kind::DNS => "forbid its host name, or its CN if it has no DNS name",
                    kind::IP => "forbid its IP address",
                    kind::MAIL => "forbid its e-mail address",
                    kind::URI => "forbid its URI",
                    kind::DIRECTORY => "forbid its subject, or a directory name",
                    _ => "use an unsupported name type",
                }
            } else {
                continue;
            };
            let (ca, title) = (ca.title(), certificate.title());
            return Err(Refusal::Rule(format!("the CA {ca} may not sign {title}: the name constraints {why}")));
        }
    }
    Ok(())
}
