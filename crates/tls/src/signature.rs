//! Signatures: of certificates, of lists of revoked ones, and of handshakes. `webpki` and `ring` do the mathematics.

use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;

use crate::{
    der::{Reader, tag},
    key,
};

/// The algorithms that can be checked.
pub(crate) type Algorithms = &'static [&'static dyn SignatureVerificationAlgorithm];

/// RSA with MD2, MD5 and SHA-1, and ECDSA with SHA-1.
const WEAK: [&[u8]; 4] = [
    &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 2],
    &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 4],
    &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5],
    &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 1],
];

/// Something with its signature.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signed<'a> {
    /// What is signed: a sequence.
    pub(crate) message: &'a [u8],
    /// With which algorithm, without the sequence around it.
    pub(crate) algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Signed<'a> {
    pub(crate) fn read(der: &'a [u8]) -> Option<Self> {
        let mut whole = Reader::new(der);
        let mut outer = whole.enter(tag::SEQUENCE)?;
        let message = outer.value(tag::SEQUENCE)?.whole;
        let algorithm = outer.take(tag::SEQUENCE)?;
        let signature = outer.take(tag::BIT_STRING)?.strip_prefix(&[0])?;
        (whole.is_empty() && outer.is_empty()).then_some(Self { message, algorithm, signature })
    }

    /// Whether the algorithm that is named in the message is that of the signature. NULL is the same as no parameters.
    pub(crate) fn has_algorithm(&self, named: &[u8]) -> bool {
        let bare = |algorithm| {
            let mut reader = Reader::new(algorithm);
            (reader.take(tag::OID), reader.next().map(|value| value.whole).filter(|value| *value != [5, 0]))
        };
        bare(self.algorithm) == bare(named)
    }

    /// What is wrong with its algorithm, as the end of a sentence.
    pub(crate) fn fault(&self, algorithms: Algorithms) -> Option<&'static str> {
        if self.fitting(algorithms).next().is_some() {
            None
        } else if Reader::new(self.algorithm).take(tag::OID).is_some_and(|id| WEAK.contains(&id)) {
            Some("has a weak signature, such as SHA-1; sign it anew with SHA-256")
        } else {
            Some(
                "is signed by an algorithm that Milena cannot check, such as ECDSA with SHA-512 or RSA-PSS with a long \
                 salt; sign it anew with SHA-256 or SHA-384",
            )
        }
    }

    pub(crate) fn is_by(&self, key: &[u8], algorithms: Algorithms) -> bool {
        is_good(key, self.fitting(algorithms), self.message, self.signature)
    }

    fn fitting(&self, algorithms: Algorithms) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
        algorithms.iter().copied().filter(|algorithm| *algorithm.signature_alg_id() == *self.algorithm)
    }
}

/// Checks a signature with those of the algorithms that fit the key.
pub(crate) fn is_good<'a>(
    key: &[u8],
    mut algorithms: impl Iterator<Item = &'a dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(key);
    RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| algorithms.any(|algorithm| key.verify_signature(algorithm, message, signature).is_ok()))
}

/// What a public key is, if its signatures cannot be checked.
pub(crate) fn unusable(public: &[u8]) -> Option<String> {
    let read = || {
        let mut public = Reader::new(public).enter(tag::SEQUENCE)?;
        let mut algorithm = public.enter(tag::SEQUENCE)?;
        Some((algorithm.take(tag::OID)?, algorithm.take(tag::OID), public.take(tag::BIT_STRING)?.get(1..)?))
    };
    match read() {
        Some((key::RSA, _, numbers)) => {
            let modulus = Reader::new(numbers).enter(tag::SEQUENCE).and_then(|mut numbers| numbers.take(tag::INTEGER));
            let bits = modulus.and_then(key::bits).unwrap_or(0);
            // `ring` counts whole bytes.
            (!(256..=1024).contains(&bits.div_ceil(8))).then(|| format!("RSA with {bits} bits"))
        }
        Some((key::EC, curve, _)) if key::CURVES.iter().any(|(id, _)| Some(*id) == curve) => None,
        Some((key::EC, ..)) => Some("EC with another curve".to_owned()),
        Some((key::ED25519, ..)) => None,
        _ => Some("of another algorithm".to_owned()),
    }
}
