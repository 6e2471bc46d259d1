//! Private keys in PKCS#8, as Java and OpenSSL write them, for `ring`.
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
    der::{Reader, magnitude, tag, write},
    store::Problem,
};

pub(crate) const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4, 1];
pub(crate) const EC: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
pub(crate) const ED25519: &[u8] = &[0x2b, 0x65, 0x70];

/// The curves that `ring` has, with the bytes of a private key.
pub(crate) const CURVES: &[(&[u8], usize)] =
    &[(&[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7], 32), (&[0x2b, 0x81, 4, 0, 0x22], 48)];

/// Reads a key. `public` is the public key in its certificate.
pub(crate) fn load(key: &[u8], public: &[u8], provider: &dyn KeyProvider) -> Result<Arc<dyn SigningKey>, Problem> {
    let read = |der| -> Option<_> {
        let mut reader = Reader::new(der).enter(tag::SEQUENCE)?;
        reader.take(tag::INTEGER);
        let whole = reader.value(tag::SEQUENCE)?;
        let mut algorithm = Reader::new(whole.content);
        Some((algorithm.take(tag::OID)?, algorithm.take(tag::OID), whole.whole, reader.next()?.content))
    };
    let (algorithm, curve, description, private) = read(key).ok_or(Problem::Key)?;
    let (public_algorithm, public_curve, _, public_key) = read(public).ok_or(Problem::Certificate)?;
    let unusable = |what: &str| Err(Problem::UnusableKey(what.to_owned()));
    if (algorithm, curve) != (public_algorithm, public_curve) {
        return Err(Problem::OtherKey);
    }
    let private = match algorithm {
        RSA => match rsa_bits(private).ok_or(Problem::Key)? {
            2048..=4096 => private.to_vec(),
            bits => return unusable(&format!("RSA with {bits} bits")),
        },
        EC => match CURVES.iter().find(|(id, _)| Some(*id) == curve) {
            Some((_, length)) => with_public_key(private, *length, public_key).ok_or(Problem::Key)?,
            None => return unusable("EC with another curve"),
        },
        ED25519 => private.to_vec(),
        DSA => return unusable("DSA"),
        _ => return unusable("of an unknown algorithm"),
    };
    let whole = pkcs8(description, &private);
    // `ring` compares an EC key with its public key.
    let key = provider.load_private_key(PrivateKeyDer::Pkcs8(whole.into())).map_err(|_| match algorithm {
        EC => Problem::OtherKey,
        _ => Problem::Key,
    })?;
    if key.public_key().is_some_and(|key| key.as_ref() != public) { Err(Problem::OtherKey) } else { Ok(key) }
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

fn rsa_bits(private: &[u8]) -> Option<usize> {
    let mut numbers = Reader::new(private).enter(tag::SEQUENCE)?;
    numbers.take(tag::INTEGER)?;
    bits(numbers.take(tag::INTEGER)?)
}

/// The size of an RSA key.
pub(crate) fn bits(modulus: &[u8]) -> Option<usize> {
    let modulus = magnitude(modulus);
    Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
}

/// An EC key as `ring` wants it. `public` is a bit string, whose first byte counts unused bits.
fn with_public_key(private: &[u8], length: usize, public: &[u8]) -> Option<Vec<u8>> {
    let mut reader = Reader::new(private).enter(tag::SEQUENCE)?;
    reader.take(tag::INTEGER)?;
    let number = magnitude(reader.take(tag::OCTET_STRING)?);
    let number = [&vec![0; length.checked_sub(number.len())?], number].concat();
    let public = write(tag::explicit(1), &[&write(tag::BIT_STRING, &[public])]);
    Some(write(tag::SEQUENCE, &[&write(tag::INTEGER, &[&[1]]), &write(tag::OCTET_STRING, &[&number]), &public]))
}
