//! Signatures: of certificates, of lists of revoked ones, and of handshakes. `ring` does the mathematics, and
//! RustCrypto for [some curves](crate::curves) and for [RSA-PSS](crate::pss).

use rustls::pki_types::{SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use webpki::RawPublicKeyEntity;

use crate::{
    curves,
    der::{Reader, tag},
    key::{self, Public},
    name, pss,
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

/// What the ids of ECDSA with SHA-2 begin with.
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3];

/// RSA and ECDSA with SHA-224.
const SHA224: [&[u8]; 2] = [&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 14], &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 1]];

/// Why the algorithm of a signature does not count.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Weak,
    /// Its name.
    Unknown(&'static str),
}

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
    pub(crate) fn fault(&self, algorithms: Algorithms) -> Option<String> {
        let id = self.id();
        let unknown =
            |name: &str| format!("is signed with an unsupported algorithm ({name:.80}); reissue it with SHA-256");
        let fault = match self.pss() {
            Some(parameters) => parameters.err()?,
            None if self.fitting(algorithms).next().is_some() => return None,
            None if WEAK.contains(&id) => Fault::Weak,
            None if SHA224.contains(&id) => Fault::Unknown("SHA-224"),
            None => return Some(unknown(&name::numbers(id).unwrap_or_default())),
        };
        Some(match fault {
            Fault::Weak => "has a weak signature, such as SHA-1; reissue it with SHA-256".to_owned(),
            Fault::Unknown(name) => unknown(name),
        })
    }

    pub(crate) fn is_by(&self, key: &[u8], algorithms: Algorithms) -> bool {
        match self.pss() {
            Some(read) => read.is_ok_and(|parameters| parameters.is_good(key, self.message, self.signature)),
            None => is_good(key, self.fitting(algorithms), self.message, self.signature),
        }
    }

    /// Whether the key may sign only with RSA-PSS, and this is another signature.
    pub(crate) fn needs_pss(&self, key: &[u8]) -> bool {
        self.id() != pss::ID && Public::read(key).is_some_and(|key| key.algorithm == pss::ID)
    }

    fn id(&self) -> &'a [u8] {
        Reader::new(self.algorithm).take(tag::OID).unwrap_or_default()
    }

    /// `None` if it has another algorithm than RSA-PSS.
    fn pss(&self) -> Option<Result<pss::Parameters, Fault>> {
        let mut algorithm = Reader::new(self.algorithm);
        (algorithm.take(tag::OID)? == pss::ID).then(|| pss::Parameters::read(algorithm))
    }

    fn fitting(&self, algorithms: Algorithms) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
        // Old versions of `keytool` wrote NULL after the id of ECDSA.
        let bare = self.algorithm.strip_suffix(&[5, 0]).filter(|_| self.id().starts_with(ECDSA));
        let named = bare.unwrap_or(self.algorithm);
        algorithms.iter().copied().filter(move |algorithm| *algorithm.signature_alg_id() == *named)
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
    let Some(public) = Public::read(public) else { return Some("damaged".to_owned()) };
    let what = match public.algorithm {
        pss::ID if !public.parameters.is_empty() && pss::Parameters::read(public.parameters).is_err() => {
            "limited to RSA-PSS with a weak hash, an unknown one, or two hashes"
        }
        key::RSA | pss::ID => {
            let [modulus, exponent] = public.rsa_numbers().unwrap_or_default().map(key::bits);
            // `ring` counts whole bytes.
            if !(256..=1024).contains(&modulus.div_ceil(8)) {
                return Some(format!("RSA with {modulus} bits"));
            }
            (exponent > 33).then_some("RSA with an exponent of more than 33 bits")?
        }
        key::EC if public.private_bytes().is_none() => "EC with an unsupported curve",
        key::EC => (public.bytes.first() != Some(&curves::UNCOMPRESSED)).then_some("EC with a compressed point")?,
        key::ED25519 => return None,
        key::ED448 => "Ed448",
        key::DSA => "DSA",
        _ => "of an unknown algorithm",
    };
    Some(what.to_owned())
}
