//! RSA-PSS, whose signatures have parameters, and the keys that may sign only with it.
//!
//! `ring` wants a salt as long as the hash. OpenSSL 3.0 writes the longest one that fits, and the crate `rsa` checks
//! those. That crate never gets a private key: its protection against timing attacks is new.
//!
//! Source: RFC 4055; RFC 8446, section 4.2.3; Java's `RSAPSSSignature`.

use std::sync::Arc;

use ring::signature::{self as of_ring, UnparsedPublicKey};
use rsa::{BoxedUint, Pss, PublicKey};
use rustls::{
    Error, SignatureAlgorithm, SignatureScheme,
    sign::{Signer, SigningKey},
};
use sha2::{Digest as _, Sha256, Sha384, Sha512};

use crate::{
    der::{self, Reader, tag},
    key::{self, Public},
    signature::{self, Fault},
};

/// The id of such signatures, and of such keys.
pub(crate) const ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];
const MGF1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 8];
const SHA1: &[u8] = &[0x2b, 0x0e, 3, 2, 0x1a];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// How a signature is made. In a key, `salt` is the least.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameters {
    hash: Hash,
    salt: usize,
}

/// The schemes of a handshake: for a key that is only for RSA-PSS, and for any other RSA key.
const SCHEMES: [(u16, SignatureScheme, Parameters); 3] = [
    (0x0809, SignatureScheme::RSA_PSS_SHA256, Parameters { hash: Hash::Sha256, salt: 32 }),
    (0x080a, SignatureScheme::RSA_PSS_SHA384, Parameters { hash: Hash::Sha384, salt: 48 }),
    (0x080b, SignatureScheme::RSA_PSS_SHA512, Parameters { hash: Hash::Sha512, salt: 64 }),
];

/// The schemes for keys that are only for RSA-PSS. rustls has no names for them, and allows them only in TLS 1.3.
pub(crate) fn schemes() -> impl Iterator<Item = SignatureScheme> {
    SCHEMES.into_iter().map(|(number, ..)| number.into())
}

impl Parameters {
    /// Those of one of the [`schemes`].
    pub(crate) fn of_scheme(scheme: SignatureScheme) -> Option<Self> {
        SCHEMES.into_iter().find(|(number, ..)| *number == u16::from(scheme)).map(|(.., parameters)| parameters)
    }

    /// Reads what follows the [`ID`].
    pub(crate) fn read(mut after_id: Reader<'_>) -> Result<Self, Fault> {
        let mut read = || {
            let mut fields = after_id.enter(tag::SEQUENCE).filter(|_| after_id.is_empty())?;
            let hash = fields.enter(tag::explicit(0)).map_or(Some(SHA1), hash_id)?;
            let mask = fields.enter(tag::explicit(1)).map_or(Some(SHA1), |mut field| {
                let mut function = field.enter(tag::SEQUENCE)?;
                function.take(tag::OID).filter(|id| *id == MGF1)?;
                hash_id(function)
            })?;
            let mut number = |field, default| match fields.enter(tag::explicit(field)) {
                Some(mut field) => der::count(field.take(tag::INTEGER)?),
                None => Some(default),
            };
            let (salt, trailer) = (number(2, 20)?, number(3, 1)?);
            (trailer == 1 && fields.is_empty()).then_some((hash, mask, salt))
        };
        let (id, mask, salt) = read().ok_or(Fault::Unknown("RSA-PSS with unknown parameters"))?;
        let hash = match id {
            SHA1 => return Err(Fault::Weak),
            [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1] => Hash::Sha256,
            [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2] => Hash::Sha384,
            [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3] => Hash::Sha512,
            _ => return Err(Fault::Unknown("RSA-PSS with a hash other than SHA-256, SHA-384 or SHA-512")),
        };
        if mask == id { Ok(Self { hash, salt }) } else { Err(Fault::Unknown("RSA-PSS with a different hash for MGF1")) }
    }

    /// Whether a key may sign like this.
    fn fits(self, key: &Public<'_>) -> bool {
        match key.algorithm {
            key::RSA => true,
            ID if key.parameters.is_empty() => true,
            ID => Self::read(key.parameters).is_ok_and(|limit| limit.hash == self.hash && limit.salt <= self.salt),
            _ => false,
        }
    }

    /// Whether `key`, as a certificate has it, has made this signature.
    pub(crate) fn is_good(self, key: &[u8], message: &[u8], signature: &[u8]) -> bool {
        let usable = Public::read(key).filter(|public| self.fits(public) && signature::unusable(key).is_none());
        let Some(key) = usable else { return false };
        let algorithm = match (self.hash, self.salt) {
            (Hash::Sha256, 32) => &of_ring::RSA_PSS_2048_8192_SHA256,
            (Hash::Sha384, 48) => &of_ring::RSA_PSS_2048_8192_SHA384,
            (Hash::Sha512, 64) => &of_ring::RSA_PSS_2048_8192_SHA512,
            _ => return self.is_good_with_any_salt(&key, message, signature),
        };
        UnparsedPublicKey::new(algorithm, key.bytes).verify(message, signature).is_ok()
    }

    fn is_good_with_any_salt(self, key: &Public<'_>, message: &[u8], signature: &[u8]) -> bool {
        let Some(numbers) = key.rsa_numbers() else { return false };
        let [modulus, exponent] = numbers.map(BoxedUint::from_be_slice_vartime);
        let checked = PublicKey::new(modulus, exponent).and_then(|key| match self.hash {
            Hash::Sha256 => key.verify(Pss::<Sha256>::new_with_salt(self.salt), &Sha256::digest(message), signature),
            Hash::Sha384 => key.verify(Pss::<Sha384>::new_with_salt(self.salt), &Sha384::digest(message), signature),
            Hash::Sha512 => key.verify(Pss::<Sha512>::new_with_salt(self.salt), &Sha512::digest(message), signature),
        });
        checked.is_ok()
    }
}

fn hash_id(mut field: Reader<'_>) -> Option<&[u8]> {
    field.enter(tag::SEQUENCE)?.take(tag::OID)
}

/// A private key that is only for RSA-PSS. It signs as any RSA key does, but the schemes have other numbers.
#[derive(Debug)]
struct Key {
    rsa: Arc<dyn SigningKey>,
    schemes: Vec<(SignatureScheme, SignatureScheme)>,
}

/// Limits an RSA key to what its certificate allows.
pub(crate) fn limited(rsa: Arc<dyn SigningKey>, public: &Public<'_>) -> Arc<dyn SigningKey> {
    let allowed = SCHEMES.into_iter().filter(|(.., parameters)| parameters.fits(public));
    Arc::new(Key { rsa, schemes: allowed.map(|(number, usual, _)| (number.into(), usual)).collect() })
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, usual) = self.schemes.iter().find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(Renamed(self.rsa.choose_scheme(&[*usual])?, *scheme)))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct Renamed(Box<dyn Signer>, SignatureScheme);

impl Signer for Renamed {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}
