//! Private keys in PKCS#8, as Java and OpenSSL write them, and the public keys of certificates.
//!
//! ```text
//! SEQUENCE { version, SEQUENCE { algorithm, its parameters }, OCTET STRING { the key } }
//! ```
//!
//! Java leaves the public key out of an EC key, and `ring` wants it there. The certificate has it.
//!
//! cert-manager and `openssl ecparam` write only the inner key: PKCS#1 for RSA, SEC 1 for EC.

use std::sync::Arc;

use rustls::{crypto::KeyProvider, pki_types::PrivateKeyDer, sign::SigningKey};

use crate::{
    curves,
    der::{Reader, magnitude, tag, write},
    pss, signature,
    store::Problem,
};

pub(crate) const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
pub(crate) const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4, 1];
pub(crate) const EC: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
pub(crate) const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
pub(crate) const ED448: &[u8] = &[0x2b, 0x65, 0x71];

/// The curves, with the bytes of a private key.
const CURVES: [(&[u8], usize); 3] = [
    (&[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7], 32),
    (&[0x2b, 0x81, 4, 0, 0x22], 48),
    (&[0x2b, 0x81, 4, 0, 0x23], P521_BYTES),
];
const P521_BYTES: usize = 66;

/// The public key in a certificate.
pub(crate) struct Public<'a> {
    pub(crate) algorithm: &'a [u8],
    pub(crate) parameters: Reader<'a>,
    /// A point, or the numbers of RSA.
    pub(crate) bytes: &'a [u8],
}

impl<'a> Public<'a> {
    pub(crate) fn read(der: &'a [u8]) -> Option<Self> {
        let mut fields = Reader::new(der).enter(tag::SEQUENCE)?;
        let mut parameters = fields.enter(tag::SEQUENCE)?;
        let algorithm = parameters.take(tag::OID)?;
        // The first byte counts unused bits.
        Some(Self { algorithm, parameters, bytes: fields.take(tag::BIT_STRING)?.strip_prefix(&[0])? })
    }

    /// The modulus and the exponent.
    pub(crate) fn rsa_numbers(&self) -> Option<[&'a [u8]; 2]> {
        let mut numbers = Reader::new(self.bytes).enter(tag::SEQUENCE)?;
        Some([numbers.take(tag::INTEGER)?, numbers.take(tag::INTEGER)?].map(magnitude))
    }

    fn curve(&self) -> Option<&'a [u8]> {
        { self.parameters }.take(tag::OID)
    }

    /// The size of the private key, if it has a known curve.
    pub(crate) fn private_bytes(&self) -> Option<usize> {
        CURVES.iter().find(|(id, _)| Some(*id) == self.curve()).map(|(_, bytes)| *bytes)
    }
}

/// Reads a key. `public` is the public key in its certificate.
pub(crate) fn load(key: &[u8], public: &[u8], provider: &dyn KeyProvider) -> Result<Arc<dyn SigningKey>, Problem> {
    let read = || -> Option<_> {
        let mut reader = Reader::new(key).enter(tag::SEQUENCE)?;
        reader.take(tag::INTEGER);
        let whole = reader.value(tag::SEQUENCE)?;
        let mut algorithm = Reader::new(whole.content);
        Some((algorithm.take(tag::OID)?, algorithm.take(tag::OID), whole.whole, reader.next()?.content))
    };
    let (algorithm, curve, description, private) = read().ok_or(Problem::Key)?;
    let (unusable, public) = (signature::unusable(public), Public::read(public).ok_or(Problem::Certificate)?);
    if (algorithm, curve) != (public.algorithm, public.curve()) {
        return Err(Problem::OtherKey);
    }
    if let Some(what) = unusable {
        return Err(Problem::UnusableKey(what));
    }
    let load = |key: Vec<u8>| provider.load_private_key(PrivateKeyDer::Pkcs8(key.into()));
    let key = match algorithm {
        RSA | pss::ID => load(of_pkcs1(private)).map_err(|_| why_not_rsa(private))?,
        EC => {
            let number = public.private_bytes().and_then(|length| ec_number(private, length)).ok_or(Problem::Key)?;
            if number.len() == P521_BYTES {
                return curves::p521_key(&number, public.bytes);
            }
            // `ring` compares an EC key with its public key.
            load(pkcs8(description, &with_public_key(&number, public.bytes))).map_err(|_| Problem::OtherKey)?
        }
        _ => load(pkcs8(description, private)).map_err(|_| Problem::Key)?,
    };
    if key.public_key().is_some_and(|own| Public::read(&own).is_none_or(|own| own.bytes != public.bytes)) {
        return Err(Problem::OtherKey);
    }
    Ok(if algorithm == pss::ID { pss::limited(key, &public) } else { key })
}

/// Why `ring` does not sign with an RSA key. It checks the signatures of more keys than it signs with.
fn why_not_rsa(private: &[u8]) -> Problem {
    let read = || {
        let mut numbers = Reader::new(private).enter(tag::SEQUENCE)?;
        numbers.take(tag::INTEGER)?;
        Some([numbers.take(tag::INTEGER)?, numbers.take(tag::INTEGER)?].map(bits))
    };
    match read() {
        Some([2048 | 3072 | 4096, ..=16]) => Problem::UnusableKey("RSA with an exponent below 65537".to_owned()),
        Some([2048 | 3072 | 4096, _]) | None => Problem::Key,
        Some([bits, _]) => Problem::UnusableKey(format!("RSA with {bits} bits")),
    }
}

fn pkcs8(algorithm: &[u8], private: &[u8]) -> Vec<u8> {
    write(tag::SEQUENCE, &[&write(tag::INTEGER, &[&[0]]), algorithm, &write(tag::OCTET_STRING, &[private])])
}

/// An `RSA PRIVATE KEY` in PKCS#8.
pub(crate) fn of_pkcs1(private: &[u8]) -> Vec<u8> {
    const NULL: &[u8] = &[5, 0];
    pkcs8(&write(tag::SEQUENCE, &[&write(tag::OID, &[RSA]), NULL]), private)
}

/// An `EC PRIVATE KEY` in PKCS#8. `None` if it is damaged, or does not name its curve.
pub(crate) fn of_sec1(private: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Reader::new(private).enter(tag::SEQUENCE)?;
    fields.take(tag::INTEGER)?;
    fields.take(tag::OCTET_STRING)?;
    let curve = fields.enter(tag::explicit(0))?.value(tag::OID)?;
    Some(pkcs8(&write(tag::SEQUENCE, &[&write(tag::OID, &[EC]), curve.whole]), private))
}

/// The size of a number.
pub(crate) fn bits(number: &[u8]) -> usize {
    let number = magnitude(number);
    number.first().map_or(0, |first| number.len() * 8 - first.leading_zeros() as usize)
}

/// The number of an EC key, in `length` bytes.
fn ec_number(private: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut reader = Reader::new(private).enter(tag::SEQUENCE)?;
    reader.take(tag::INTEGER)?;
    let number = magnitude(reader.take(tag::OCTET_STRING)?);
    Some([&vec![0; length.checked_sub(number.len())?], number].concat())
}

/// An EC key as `ring` wants it.
fn with_public_key(number: &[u8], point: &[u8]) -> Vec<u8> {
    let public = write(tag::explicit(1), &[&write(tag::BIT_STRING, &[&[0], point])]);
    write(tag::SEQUENCE, &[&write(tag::INTEGER, &[&[1]]), &write(tag::OCTET_STRING, &[number]), &public])
}
