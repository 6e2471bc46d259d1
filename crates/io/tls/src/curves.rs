//! What `ring` lacks of elliptic curves, from RustCrypto: ECDSA with SHA-512, and everything with P-521.
//!
//! This file only fits those crates to the traits of rustls. They are slower than `ring`, so they come last.

use std::sync::{Arc, LazyLock};

use p521::{
    ecdh::EphemeralSecret,
    ecdsa::signature::{Signer as _, hazmat::PrehashVerifier as _},
    elliptic_curve::{
        Generate as _,
        rand_core::{TryCryptoRng, TryRng, utils},
        sec1::ToSec1Point as _,
    },
};
use ring::{
    digest::{self, SHA256, SHA384, SHA512},
    rand::{SecureRandom as _, SystemRandom},
};
use rustls::{
    Error, NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme,
    crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms},
    pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id},
    sign::{Signer, SigningKey},
};

use crate::store::Problem;

/// The first byte of a point with both coordinates. TLS and Java know no other form.
pub(crate) const UNCOMPRESSED: u8 = 4;

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
struct Ecdsa(Curve, &'static digest::Algorithm, AlgorithmIdentifier);

static P256_SHA512: Ecdsa = Ecdsa(Curve::P256, &SHA512, alg_id::ECDSA_SHA512);
static P384_SHA512: Ecdsa = Ecdsa(Curve::P384, &SHA512, alg_id::ECDSA_SHA512);
static P521_SHA256: Ecdsa = Ecdsa(Curve::P521, &SHA256, alg_id::ECDSA_SHA256);
static P521_SHA384: Ecdsa = Ecdsa(Curve::P521, &SHA384, alg_id::ECDSA_SHA384);
static P521_SHA512: Ecdsa = Ecdsa(Curve::P521, &SHA512, alg_id::ECDSA_SHA512);

/// The algorithms of `ring`, and after them those of this file.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    type Algorithm = &'static dyn SignatureVerificationAlgorithm;
    let of_ring = crate::ring_provider().signature_verification_algorithms;
    // TLS 1.3 takes only the first algorithm of a scheme. In TLS 1.2, a scheme does not say which curve the key has.
    let more = |scheme: SignatureScheme| -> Vec<Algorithm> {
        match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => vec![&P521_SHA256],
            SignatureScheme::ECDSA_NISTP384_SHA384 => vec![&P521_SHA384],
            SignatureScheme::ECDSA_NISTP521_SHA512 => vec![&P521_SHA512, &P256_SHA512, &P384_SHA512],
            _ => Vec::new(),
        }
    };
    let (mut all, mut mapping) = (of_ring.all.to_vec(), of_ring.mapping.to_vec());
    mapping.push((SignatureScheme::ECDSA_NISTP521_SHA512, &[]));
    for (scheme, algorithms) in &mut mapping {
        all.extend(more(*scheme));
        *algorithms = [algorithms.to_vec(), more(*scheme)].concat().leak();
    }
    WebPkiSupportedAlgorithms { all: all.leak(), mapping: mapping.leak() }
});

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let Self(curve, hash, _) = self;
        if key.first() != Some(&UNCOMPRESSED) {
            return Err(InvalidSignature);
        }
        let hash = digest::digest(hash, message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key)
                    .and_then(|key| key.verify_prehash(hash.as_ref(), &$curve::ecdsa::Signature::from_der(signature)?))
            };
        }
        match curve {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        }
        .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.2
    }
}

/// Verifies ECDSA with P-521 and SHA-512. `signature` has both numbers with a fixed length, as in JOSE's ES512.
#[must_use]
pub fn is_signed_with_p521(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    p521::ecdsa::Signature::from_slice(signature)
        .is_ok_and(|signature| P521_SHA512.verify_signature(key, message, signature.to_der().as_bytes()).is_ok())
}

/// A private key with P-521. Its `Debug` does not show the number.
#[derive(Clone, Debug)]
struct P521Key(Arc<p521::ecdsa::SigningKey>);

/// A private key with P-521, from its 66 bytes. `public` is the point in its certificate.
pub(crate) fn p521_key(private: &[u8], public: &[u8]) -> Result<Arc<dyn SigningKey>, Problem> {
    let key = p521::ecdsa::SigningKey::from_slice(private).map_err(|_| Problem::Key)?;
    match key.verifying_key().to_sec1_point(false).as_bytes() == public {
        true => Ok(Arc::new(P521Key(Arc::new(key)))),
        false => Err(Problem::OtherKey),
    }
}

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as _)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: p521::ecdsa::Signature =
            self.0.try_sign(message).map_err(|_| Error::General("signing with P-521 failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}

/// The random numbers of `ring`. The feature `getrandom` of these crates would also reach the pure ones, which share
/// their hashes.
struct SystemRng;

impl TryRng for SystemRng {
    type Error = Error;

    fn try_next_u32(&mut self) -> Result<u32, Error> {
        utils::next_word_via_fill(self)
    }

    fn try_next_u64(&mut self) -> Result<u64, Error> {
        utils::next_word_via_fill(self)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        SystemRandom::new().fill(bytes).map_err(|_| Error::FailedToGetRandomBytes)
    }
}

impl TryCryptoRng for SystemRng {}

/// The key exchange with P-521.
#[derive(Debug)]
pub(crate) struct P521Group;

impl SupportedKxGroup for P521Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let secret = EphemeralSecret::try_generate_from_rng(&mut SystemRng)?;
        let public = secret.public_key().to_sec1_point(false).as_bytes().to_vec();
        Ok(Box::new(P521Exchange { secret, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    secret: EphemeralSecret,
    public: Vec<u8>,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let point = p521::PublicKey::from_sec1_bytes(peer).ok().filter(|_| peer.first() == Some(&UNCOMPRESSED));
        let shared = self.secret.diffie_hellman(&point.ok_or(PeerMisbehaved::InvalidKeyShare)?);
        Ok(SharedSecret::from(&shared.raw_secret_bytes()[..]))
    }

    fn pub_key(&self) -> &[u8] {
        &self.public
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
