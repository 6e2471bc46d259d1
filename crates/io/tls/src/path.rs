//! Whether a certificate leads to a CA in the trust store, by the rules of Java.
//!
//! `webpki` has the rules of the public web. It checks neither key usage nor policies, and refuses much that the CAs of
//! companies sign. So it only checks the signatures here.
//!
//! The search follows the names of issuers, through what the other end has sent, up to the trust store. Then the path
//! is checked from the top, signatures first: no rule is read from a certificate that nobody vouches for, and no
//! message quotes one. The first good path counts.
//!
//! Trust stores also hold the plain certificates of nodes and clients. These admit only themselves: if they counted as
//! a CA, each client could sign a certificate for `CN=admin`.
//!
//! Source: RFC 5280, section 6.1; Java's `PKIXValidator`, `PKIXCertPathValidator`, `EndEntityChecker`.
//!
//! An IPv6 address never matches an IPv4 name constraint; Java 17 compares its first four bytes. A name that might be
//! an excluded one is rejected: `*.example` if `a.example` is excluded, or a directory name that differs only outside
//! ASCII. The CN is not checked against a trust anchor's constraints.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use rustls::pki_types::CertificateDer;

use crate::{
    certificate::Certificate,
    der::{self, Reader, tag},
    explain::Refusal,
    extension as id,
    name::{self, Canonical},
    revocation::Lists,
    signature::{self, Algorithms},
};

mod names;
mod policies;

/// The most CAs between a certificate and the trust store.
const INTERMEDIATES_MAX: usize = 10;

/// The peer chooses the certificates, so the work is bounded: those sent, the steps of the search, and the
/// signatures that are checked.
const SENT_MAX: usize = 64;
const STEPS_MAX: usize = 200;
const SIGNATURES_MAX: usize = 50;

/// The extensions that may be critical.
const KNOWN: [&[u8]; 9] = [
    id::KEY_USAGE,
    id::ALTERNATIVE_NAMES,
    id::BASIC_CONSTRAINTS,
    id::NAME_CONSTRAINTS,
    id::POLICIES,
    id::POLICY_MAPPINGS,
    id::POLICY_CONSTRAINTS,
    id::PURPOSES,
    id::INHIBIT_ANY_POLICY,
];

/// Bits of the key usage.
const DIGITAL_SIGNATURE: u8 = 0;
const KEY_CERT_SIGN: u8 = 5;

/// Which end shows a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Server,
    Client,
}

/// A certificate of the trust store.
#[derive(Clone, Debug)]
pub(crate) struct Trusted {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) subject: Canonical,
    /// Whether the log says that it has expired. Anybody can show it, also without its key, so once is enough.
    pub(crate) has_warned: Arc<AtomicBool>,
}

/// What a chain is judged by.
#[derive(Clone, Copy)]
pub(crate) struct Rules<'a> {
    pub(crate) trusted: &'a [Trusted],
    pub(crate) algorithms: Algorithms,
    pub(crate) lists: Option<&'a Lists>,
    pub(crate) purpose: Purpose,
    /// In seconds since 1970. Without it, nothing has expired.
    pub(crate) now: Option<i64>,
}

impl Rules<'_> {
    /// Judges the certificate of the other end, which has also sent `others`.
    pub(crate) fn judge(&self, der: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Result<(), Refusal> {
        let own = Certificate::read(der).ok_or(Refusal::Damaged)?;
        if let Some(trusted) = self.trusted.iter().find(|trusted| trusted.der == *der) {
            if self.lists.is_some_and(|lists| lists.name_trusted(&own)) {
                return Err(Refusal::Revoked);
            }
            if self.check_time(&own).is_err() && !trusted.has_warned.swap(true, Ordering::Relaxed) {
                let subject = own.title();
                tracing::warn!(
                    "the certificate of {subject} has expired; it is accepted because it is in the truststore"
                );
            }
            return Ok(());
        }
        if others.len() > SENT_MAX {
            return Err(Refusal::TooLong);
        }
        let sent =
            others.iter().map(|der| Certificate::read(der)).collect::<Option<Vec<_>>>().ok_or(Refusal::Damaged)?;
        let mut search = Search { rules: self, sent: &sent, steps: 0, signatures: 0, refusal: Refusal::UnknownIssuer };
        if search.finds(&mut vec![&own]) { Ok(()) } else { Err(search.refusal) }
    }

    fn check_time(&self, certificate: &Certificate<'_>) -> Result<(), Refusal> {
        match self.now {
            Some(now) if now < certificate.valid_from => Err(Refusal::NotValidYet),
            Some(now) if now > certificate.valid_until => Err(Refusal::Expired),
            _ => Ok(()),
        }
    }

    /// Checks a path whose signatures are good. It begins in the trust store, and has at least two certificates.
    fn check(&self, path: &[&Certificate<'_>]) -> Result<(), Refusal> {
        let [anchor, between @ .., own] = path else { return Err(Refusal::UnknownIssuer) };
        check_anchor(anchor, path[1])?;
        let mut may_follow = usize::MAX;
        for ca in between {
            let title = || ca.title();
            self.check_time(ca).map_err(|refusal| match refusal {
                Refusal::Expired => Refusal::ExpiredAuthority(title()),
                _ => Refusal::Rule(format!("the certificate of the CA {} is not valid yet", title())),
            })?;
            check_extensions(ca)?;
            let most = check_authority(ca)?;
            if !ca.is_self_issued() {
                let too_many =
                    || Refusal::Rule(format!("the CA {} exceeds the path length constraint of a CA above it", title()));
                may_follow = may_follow.checked_sub(1).ok_or_else(too_many)?;
            }
            may_follow = may_follow.min(most);
        }
        self.check_time(own)?;
        check_key(own)?;
        check_extensions(own)?;
        check_use(own, self.purpose)?;
        names::check(path)?;
        policies::check(&path[1..])?;
        self.lists.map_or(Ok(()), |lists| lists.check(path, self.algorithms))
    }
}

/// The search for a good path.
struct Search<'a> {
    rules: &'a Rules<'a>,
    sent: &'a [Certificate<'a>],
    steps: usize,
    signatures: usize,
    /// The best reason so far.
    refusal: Refusal,
}

impl<'a> Search<'a> {
    /// Whether a good path goes on from `below`, which begins with the certificate of the other end.
    fn finds(&mut self, below: &mut Vec<&'a Certificate<'a>>) -> bool {
        let Some(&last) = below.last() else { return false };
        self.steps += 1;
        if self.steps > STEPS_MAX || below.len() > INTERMEDIATES_MAX + 1 {
            self.note(Refusal::TooLong);
            return false;
        }
        let (rules, sent) = (self.rules, self.sent);
        let anchors = rules.trusted.iter().filter(|trusted| trusted.subject == last.issued_by);
        for anchor in anchors.filter_map(|trusted| Certificate::read(&trusted.der)) {
            let path: Vec<_> = std::iter::once(&anchor).chain(below.iter().rev().copied()).collect();
            match self.check_signatures(&path).and_then(|()| rules.check(&path)) {
                Ok(()) => return true,
                Err(refusal) => self.note(refusal),
            }
        }
        for next in sent.iter().filter(|next| next.name == last.issued_by) {
            if below.iter().all(|used| (used.key, &used.name) != (next.key, &next.name)) {
                below.push(next);
                if self.finds(below) {
                    return true;
                }
                below.pop();
            }
        }
        false
    }

    fn check_signatures(&mut self, path: &[&Certificate<'_>]) -> Result<(), Refusal> {
        for (at, pair) in path.windows(2).enumerate() {
            let (issuer, signed) = (pair[0], pair[1].signed);
            self.signatures += 1;
            if self.signatures > SIGNATURES_MAX {
                return Err(Refusal::TooLong);
            }
            check_key(issuer)?;
            if let Some(fault) = signed.fault(self.rules.algorithms) {
                let which =
                    if at + 2 == path.len() { "the certificate" } else { "the certificate of an intermediate CA" };
                return Err(Refusal::Rule(format!("{which} {fault}")));
            }
            if signed.needs_pss(issuer.key) {
                let ca = issuer.title();
                return Err(Refusal::Rule(format!(
                    "the key of {ca} is restricted to RSA-PSS, but the signature is not"
                )));
            }
            if !signed.is_by(issuer.key, self.rules.algorithms) {
                return Err(Refusal::BadSignature);
            }
        }
        Ok(())
    }

    /// Keeps the reason of the path that came furthest.
    fn note(&mut self, refusal: Refusal) {
        let rank = |refusal: &Refusal| match refusal {
            Refusal::UnknownIssuer => 0,
            Refusal::BadSignature => 1,
            Refusal::TooLong => 2,
            Refusal::Revoked | Refusal::RevokedAuthority(_) => 4,
            _ => 3,
        };
        if rank(&refusal) > rank(&self.refusal) {
            self.refusal = refusal;
        }
    }
}

pub(crate) fn check_key(certificate: &Certificate<'_>) -> Result<(), Refusal> {
    let Some(what) = signature::unusable(certificate.key) else { return Ok(()) };
    Err(Refusal::Rule(format!(
        "the key of {} is {what}; use RSA with 2048 to 8192 bits, EC with P-256, P-384 or P-521, or Ed25519",
        certificate.title()
    )))
}

/// Whether a certificate of the trust store may begin a path. Its time, its limit for further CAs and its policies do
/// not count.
///
/// Source: Java's `PKIXValidator.verifyTrustAnchor`, `AdaptableX509CertSelector`.
fn check_anchor(anchor: &Certificate<'_>, first: &Certificate<'_>) -> Result<(), Refusal> {
    // Java takes any of version 1, also one that a CA has given to a client.
    if anchor.version != 1 || !anchor.is_self_issued() {
        check_authority(anchor)?;
    }
    let (key, serial) = first.extensions.signer();
    let has_other_key = key.zip(anchor.extensions.key_id()).is_some_and(|(named, own)| named != own);
    let has_other_serial = anchor.version == 3 && serial.is_some_and(|named| der::magnitude(named) != anchor.serial);
    if has_other_key || has_other_serial {
        return Err(Refusal::Rule(format!(
            "the authority key identifier of {} does not match the certificate of {} in the truststore",
            first.title(),
            anchor.title()
        )));
    }
    Ok(())
}

/// Whether it may sign certificates. Returns how many CAs may follow.
fn check_authority(ca: &Certificate<'_>) -> Result<usize, Refusal> {
    let refused = |why| Refusal::Rule(format!("{} signed a certificate, but {why}", ca.title()));
    let most = basic_constraints(ca)?.ok_or_else(|| refused("is not a CA"))?;
    match ca.extensions.allows(id::KEY_USAGE, KEY_CERT_SIGN).ok_or(Refusal::Damaged)? {
        true => Ok(most),
        false => Err(refused("its key usage lacks keyCertSign")),
    }
}

/// How many CAs may follow, if it is marked as a CA.
fn basic_constraints(certificate: &Certificate<'_>) -> Result<Option<usize>, Refusal> {
    let read = |content: &mut Reader<'_>| {
        let mut fields = content.enter(tag::SEQUENCE)?;
        let is_ca = fields.take(tag::BOOLEAN).is_some_and(|value| value != [0]);
        let most = fields.take(tag::INTEGER).map_or(Some(usize::MAX), der::count)?;
        fields.is_empty().then_some(is_ca.then_some(most))
    };
    Ok(certificate.extensions.find(id::BASIC_CONSTRAINTS, read).ok_or(Refusal::Damaged)?.flatten())
}

fn purposes<'a>(certificate: &Certificate<'a>) -> Result<Option<Vec<&'a [u8]>>, Refusal> {
    let read = |content: &mut Reader<'a>| content.enter(tag::SEQUENCE)?.each(|ids| ids.take(tag::OID));
    certificate.extensions.find(id::PURPOSES, read).ok_or(Refusal::Damaged)
}

/// Refuses critical extensions that are unknown, and damaged ones that no other check may come to read.
fn check_extensions(certificate: &Certificate<'_>) -> Result<(), Refusal> {
    if let Some(unknown) = certificate.extensions.unknown(&KNOWN) {
        let (title, unknown) = (certificate.title(), name::numbers(unknown).unwrap_or_default());
        return Err(Refusal::Rule(format!(
            "the certificate of {title} has the critical extension {unknown:.60}, which is not supported"
        )));
    }
    basic_constraints(certificate)?;
    purposes(certificate)?;
    let is_critical = certificate.extensions.get(id::ALTERNATIVE_NAMES).is_some_and(|names| names.is_critical);
    if is_critical && !certificate.has_readable_names() { Err(Refusal::Damaged) } else { Ok(()) }
}

/// Whether this end of a connection may show it. All cipher suites of rustls sign with the key.
fn check_use(own: &Certificate<'_>, purpose: Purpose) -> Result<(), Refusal> {
    const ANY: &[u8] = &[0x55, 0x1d, 0x25, 0];
    let (wanted, netscape_bit, end): (&[u8], _, _) = match purpose {
        Purpose::Client => (&[0x2b, 6, 1, 5, 5, 7, 3, 2], 0, "client"),
        Purpose::Server => (&[0x2b, 6, 1, 5, 5, 7, 3, 1], 1, "server"),
    };
    if !own.extensions.allows(id::KEY_USAGE, DIGITAL_SIGNATURE).ok_or(Refusal::Damaged)? {
        return Err(Refusal::Rule(format!("the key usage of {} lacks digitalSignature", own.title())));
    }
    if purposes(own)?.is_some_and(|purposes| !purposes.contains(&wanted) && !purposes.contains(&ANY)) {
        return Err(Refusal::Purpose);
    }
    if !own.extensions.allows(id::NETSCAPE_TYPE, netscape_bit).ok_or(Refusal::Damaged)? {
        return Err(Refusal::Rule(format!("the nsCertType of {} lacks {end}", own.title())));
    }
    Ok(())
}
