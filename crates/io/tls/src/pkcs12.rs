//! PKCS#12, the format in which `keytool` has written key stores since Java 9, also into files called `.jks`.
//!
//! ```text
//! version, content, MAC                  the MAC proves the password
//!   content: one or more bags of bags, plain or encrypted as a whole
//!     a key, usually encrypted by itself    the same password
//!     a certificate                      belongs to a key, or to a chain, or is trusted
//! ```
//!
//! Attributes of a bag say which certificate belongs to which key. A certificate is trusted if Java's own attribute
//! says so.
//!
//! Source: RFC 7292; Java's `PKCS12KeyStore.engineLoad`.

use ring::{digest, hmac};
use rustls::pki_types::CertificateDer;

use crate::{
    ber,
    certificate::Certificate,
    der::{Reader, tag},
    encrypted,
    store::{ENTRIES_MAX, Entries, KeyEntry, Problem},
};

const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 0x0c, 0x0a, 1];
const KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 0x15];
/// 2.16.840.1.113894.746875.1.1
const TRUSTED: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];

/// How deep bags may be in each other.
const DEPTH_MAX: usize = 8;

/// Whether a file begins like PKCS#12: a sequence with the version 3 in it.
pub(crate) fn is_pkcs12(bytes: &[u8]) -> bool {
    bytes.starts_with(&[tag::SEQUENCE, 0x80, tag::INTEGER, 1, 3])
        || Reader::new(bytes).enter(tag::SEQUENCE).and_then(|mut content| content.take(tag::INTEGER)) == Some(&[3])
}

/// Reads a store. Without a password, only what is not encrypted is there.
pub(crate) fn read(bytes: &[u8], password: Option<&str>) -> Result<Entries, Problem> {
    let bytes = to_der(bytes)?;
    let mut reader = Reader::new(&bytes).enter(tag::SEQUENCE).ok_or(Problem::Format)?;
    reader.take(tag::INTEGER).ok_or(Problem::Format)?;
    let content = plain_data(reader.enter(tag::SEQUENCE)).ok_or(Problem::Format)?;
    if let (Some(password), Some(mac)) = (password, reader.enter(tag::SEQUENCE)) {
        check_mac(mac, content, password)?;
    }
    let mut bags = Bags::default();
    let content = to_der(content)?;
    let mut parts = Reader::new(&content).enter(tag::SEQUENCE).ok_or(Problem::Format)?;
    while !parts.is_empty() {
        let mut part = parts.enter(tag::SEQUENCE).ok_or(Problem::Format)?;
        if let Some(plain) = plain_data(Some(part)) {
            bags.read(&to_der(plain)?, 0)?;
        } else if part.take(tag::OID) == Some(ENCRYPTED_DATA) {
            match (encrypted_data(part).ok_or(Problem::Format)?, password) {
                ((algorithm, encrypted), Some(password)) => {
                    bags.read(&encrypted::decrypt(algorithm, &encrypted, password)?, 0)?
                }
                (_, None) => return Err(Problem::NeedsPassword),
            }
        } else {
            return Err(Problem::Format);
        }
    }
    Ok(bags.sort())
}

/// Each layer may be in [BER](ber).
fn to_der(bytes: &[u8]) -> Result<Vec<u8>, Problem> {
    Ok(ber::to_der(bytes).ok_or(Problem::Format)?.0)
}

/// The content of a part that is not encrypted.
fn plain_data(part: Option<Reader<'_>>) -> Option<&[u8]> {
    let mut part = part?;
    part.take(tag::OID).filter(|id| *id == DATA)?;
    part.enter(tag::explicit(0))?.take(tag::OCTET_STRING)
}

fn encrypted_data(mut part: Reader<'_>) -> Option<(Reader<'_>, Vec<u8>)> {
    let mut data = part.enter(tag::explicit(0))?.enter(tag::SEQUENCE)?;
    data.take(tag::INTEGER)?;
    let mut content = data.enter(tag::SEQUENCE)?;
    content.take(tag::OID)?;
    let algorithm = content.enter(tag::SEQUENCE)?;
    match content.take(tag::implicit(0)) {
        Some(encrypted) => Some((algorithm, encrypted.to_vec())),
        None => Some((algorithm, ber::joined(content.enter(tag::explicit(0))?)?)),
    }
}

fn check_mac(mut mac: Reader<'_>, content: &[u8], password: &str) -> Result<(), Problem> {
    let mut proof = mac.enter(tag::SEQUENCE).ok_or(Problem::Format)?;
    let hash = proof.enter(tag::SEQUENCE).and_then(|mut hash| hash.take(tag::OID)).ok_or(Problem::Format)?;
    let (algorithm, hash) = match hash {
        [0x2b, 0x0e, 3, 2, 0x1a] => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &digest::SHA1_FOR_LEGACY_USE_ONLY),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1] => (hmac::HMAC_SHA256, &digest::SHA256),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2] => (hmac::HMAC_SHA384, &digest::SHA384),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3] => (hmac::HMAC_SHA512, &digest::SHA512),
        _ => return Err(Problem::Cipher),
    };
    let proof = proof.take(tag::OCTET_STRING).ok_or(Problem::Format)?;
    let salt = mac.take(tag::OCTET_STRING).ok_or(Problem::Format)?;
    let rounds = if mac.is_empty() { std::num::NonZeroU32::MIN } else { encrypted::rounds(&mut mac)? };
    let is_proved = encrypted::spellings(password).any(|password| {
        let key = encrypted::derive(hash, 3, password, salt, rounds, hash.output_len());
        hmac::verify(&hmac::Key::new(algorithm, &key), content, proof).is_ok()
    });
    if is_proved { Ok(()) } else { Err(Problem::Password) }
}

/// What is in the bags, before it is clear what belongs together.
#[derive(Default)]
struct Bags {
    keys: Vec<Key>,
    certificates: Vec<Bagged>,
}

struct Key {
    key: Vec<u8>,
    is_encrypted: bool,
    id: Option<Vec<u8>>,
}

struct Bagged {
    der: CertificateDer<'static>,
    /// That of the key it belongs to.
    id: Option<Vec<u8>>,
    is_trusted: bool,
}

impl Bags {
    fn read(&mut self, content: &[u8], depth: usize) -> Result<(), Problem> {
        let mut bags = Reader::new(content).enter(tag::SEQUENCE).ok_or(Problem::Format)?;
        while !bags.is_empty() {
            if self.keys.len() + self.certificates.len() >= ENTRIES_MAX || depth > DEPTH_MAX {
                return Err(Problem::TooLarge);
            }
            self.read_one(bags.enter(tag::SEQUENCE).ok_or(Problem::Format)?, depth)?;
        }
        Ok(())
    }

    fn read_one(&mut self, mut bag: Reader<'_>, depth: usize) -> Result<(), Problem> {
        let kind = bag.take(tag::OID).and_then(|id| id.strip_prefix(BAG)).ok_or(Problem::Format)?;
        let mut value = bag.enter(tag::explicit(0)).ok_or(Problem::Format)?;
        let (mut id, mut is_trusted) = (None, false);
        let mut attributes = bag.enter(tag::SET).unwrap_or(Reader::new(&[]));
        while let Some(mut attribute) = attributes.enter(tag::SEQUENCE) {
            match attribute.take(tag::OID) {
                Some(KEY_ID) => {
                    let value = attribute.enter(tag::SET).and_then(|mut values| values.take(tag::OCTET_STRING));
                    id = value.map(<[u8]>::to_vec);
                }
                Some(TRUSTED) => is_trusted = true,
                _ => {}
            }
        }
        match kind {
            [1 | 2] => {
                let key = value.value(tag::SEQUENCE).ok_or(Problem::Format)?.whole.to_vec();
                self.keys.push(Key { key, is_encrypted: *kind == [2], id });
            }
            [3] => {
                let mut certificate = value.enter(tag::SEQUENCE).ok_or(Problem::Format)?;
                certificate.take(tag::OID);
                let der = certificate.enter(tag::explicit(0)).and_then(|mut value| value.take(tag::OCTET_STRING));
                let der = der.ok_or(Problem::Format)?.to_vec().into();
                self.certificates.push(Bagged { der, id, is_trusted });
            }
            [6] => self.read(value.value(tag::SEQUENCE).ok_or(Problem::Format)?.whole, depth + 1)?,
            // Lists of revoked certificates, and secrets that are no keys for TLS.
            _ => {}
        }
        Ok(())
    }

    /// Gives each key its certificates: its own, that of the issuer, and so on. A certificate goes to one key only, so
    /// that a large one is not copied for many. Only the first key is used.
    fn sort(self) -> Entries {
        let trusted = self.certificates.iter().filter(|bagged| bagged.is_trusted);
        let mut entries = Entries { keys: Vec::new(), trusted: trusted.map(|bagged| bagged.der.clone()).collect() };
        let (is_alone, mut left) = (self.keys.len() == 1, self.certificates);
        for Key { key, is_encrypted, id } in self.keys {
            let own = left.iter().position(|bagged| bagged.id.is_some() && bagged.id == id);
            // Without ids, a single key belongs to the first certificate.
            let mut next = own.or_else(|| (is_alone && id.is_none() && !left.is_empty()).then_some(0));
            let mut chain = Vec::new();
            while let Some(at) = next {
                let der = left.remove(at).der;
                next = Certificate::read(&der).and_then(|certificate| {
                    let is_issuer = |bagged: &Bagged| {
                        Certificate::read(&bagged.der).is_some_and(|issuer| issuer.name == certificate.issued_by)
                    };
                    left.iter().position(is_issuer).filter(|_| !certificate.is_self_issued())
                });
                chain.push(der);
            }
            entries.keys.push(KeyEntry { key, is_encrypted, chain });
        }
        entries
    }
}
