//! JKS, the oldest format of Java's key stores, and JCEKS, which begins with CE CE CE CE and encrypts keys otherwise.
//!
//! ```text
//! FE ED FE ED, version, number of entries
//! 1, alias, time, private key, its certificates      keys have a password of their own
//! 2, alias, time, certificate                        trusted
//! SHA-1 of the store's password, "Mighty Aphrodite" and all before
//! ```
//!
//! Numbers are big-endian with 4 bytes, times have 8. A text has its length before it in 2 bytes.
//!
//! Source: Java's `JavaKeyStore.engineLoad`.

use ring::digest;

use crate::{
    encrypted::utf16,
    store::{ENTRIES_MAX, Entries, KeyEntry, Problem},
};

const MAGICS: [u32; 2] = [0xfeed_feed, 0xcece_cece];

/// The kind of an entry of JCEKS that is a serialized object of Java. Only Java knows where it ends.
const SECRET_KEY: u32 = 3;

/// Whether a file begins like JKS or JCEKS.
pub(crate) fn is_jks(bytes: &[u8]) -> bool {
    MAGICS.iter().any(|magic| bytes.starts_with(&magic.to_be_bytes()))
}

/// Reads a store. Without a password, its integrity is not checked.
pub(crate) fn read(bytes: &[u8], password: Option<&str>) -> Result<Entries, Problem> {
    let (content, hash) = bytes.split_last_chunk::<20>().ok_or(Problem::Format)?;
    if let Some(password) = password {
        let all = [&utf16(password), &b"Mighty Aphrodite"[..], content].concat();
        if digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &all).as_ref() != hash {
            return Err(Problem::Password);
        }
    }
    let mut reader = Reader(content);
    entries(&mut reader).unwrap_or(Err(Problem::Format)).and_then(|entries| {
        let certificates = entries.keys.iter().map(|key| key.chain.len()).sum::<usize>() + entries.trusted.len();
        if certificates > ENTRIES_MAX { Err(Problem::TooLarge) } else { Ok(entries) }
    })
}

/// `None` if it is damaged.
fn entries(reader: &mut Reader<'_>) -> Option<Result<Entries, Problem>> {
    let (magic, version) = (reader.number()?, reader.number()?);
    if !MAGICS.contains(&magic) || !(1..=2).contains(&version) {
        return None;
    }
    let mut entries = Entries::default();
    for _ in 0..reader.number()? {
        let kind = reader.number()?;
        reader.text()?;
        reader.take(8)?;
        match kind {
            1 => {
                let key = reader.bytes()?.to_vec();
                let chain = (0..reader.number()?).map(|_| reader.certificate(version)).collect::<Option<_>>()?;
                entries.keys.push(KeyEntry { key, is_encrypted: true, chain });
            }
            2 => entries.trusted.push(reader.certificate(version)?),
            SECRET_KEY => return Some(Err(Problem::SecretKey)),
            _ => return None,
        }
    }
    reader.0.is_empty().then_some(Ok(entries))
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length as usize)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(usize::from(length))
    }

    /// Version 2 names the type of each certificate, which is always X.509.
    fn certificate(&mut self, version: u32) -> Option<rustls::pki_types::CertificateDer<'static>> {
        if version == 2 {
            self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }
}
