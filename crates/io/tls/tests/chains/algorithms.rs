//! The rows of the table whose signatures are from OpenSSL: see `algorithms/make.sh`.

use milena_tls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, pem::PemObject as _};

use crate::{
    java::{
        Row,
        Verdict::{Admitted, Refused, Stricter},
    },
    make::*,
};

const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/algorithms");

fn certificate(name: &str) -> Der {
    CertificateDer::from_pem_file(format!("{DIR}/{name}.pem")).unwrap().to_vec()
}

/// The certificate that this CA has signed in this way.
fn signed(ca: &str, how: &str) -> Chain {
    Chain {
        key: PrivatePkcs8KeyDer::from_pem_file(format!("{DIR}/app.key")).unwrap().secret_pkcs8_der().to_vec(),
        sent: vec![certificate(&format!("{ca}-{how}"))],
        trusted: vec![certificate(&format!("ca-{ca}"))],
    }
}

fn position(der: &[u8], bytes: &[u8]) -> usize {
    der.windows(bytes.len()).position(|window| window == bytes).unwrap()
}

/// With another name than the CA has signed.
fn forged(mut chain: Chain) -> Chain {
    let at = position(&chain.sent[0], b"kafka.1");
    chain.sent[0][at] = b'K';
    chain
}

/// With a trust store that describes the CA's key in another way. No signature in a trust store is checked.
fn under_key(chain: Chain, name: &str, algorithm: &[Der], key: &[u8]) -> Chain {
    let ca = Draft { public_key: Some(public_key(algorithm, key)), ..ca(&format!("CN={name}"), &[]) };
    Chain { trusted: vec![ca.by(&ca)], ..chain }
}

/// The CA's RSA key is only for RSA-PSS, perhaps with the number of a hash and the least salt.
fn limited(how: &str, limit: Option<(u32, u32)>) -> Chain {
    let parameters = limit.map(|(hash, salt)| {
        let hash = sequence(&[oid(&format!("2.16.840.1.101.3.4.2.{hash}")), der(5, [])]);
        let mask = sequence(&[oid("1.2.840.113549.1.1.8"), hash.clone()]);
        sequence(&[der(0xa0, hash), der(0xa1, mask), der(0xa2, integer(salt))])
    });
    let ca = certificate("ca-rsa");
    let key = &ca[position(&ca, &[0x30, 0x82, 1, 0x0a, 2, 0x82, 1, 1])..][..270];
    under_key(signed("rsa", how), "rsa", &[oid("1.2.840.113549.1.1.10"), parameters.unwrap_or_default()], key)
}

fn compressed() -> Chain {
    let ca = certificate("ca-p521");
    let point = &ca[position(&ca, &[3, 0x81, 0x86, 0, 4]) + 4..][..133];
    let key = [&[2 + point[132] % 2], &point[1..67]].concat();
    under_key(signed("p521", "sha512"), "p521", &[oid("1.2.840.10045.2.1"), oid("1.3.132.0.35")], &key)
}

pub(crate) fn rows() -> Vec<Row> {
    let other = Refused("signature does not match its CA");
    vec![
        ("P-256 with SHA-512", signed("p256", "sha512"), Admitted),
        ("P-384 with SHA-512", signed("p384", "sha512"), Admitted),
        ("P-521 with SHA-256", signed("p521", "sha256"), Admitted),
        ("P-521 with SHA-384", signed("p521", "sha384"), Admitted),
        ("P-521 with SHA-512", signed("p521", "sha512"), Admitted),
        ("P-256 with SHA-512, forged", forged(signed("p256", "sha512")), other),
        ("P-521 with SHA-512, forged", forged(signed("p521", "sha512")), other),
        ("P-521 with a compressed point", compressed(), Refused("compressed point")),
        ("SHA-224", signed("p256", "sha224"), Stricter("(SHA-224)")),
        ("Ed448", signed("ed448", "pure"), Stricter("is Ed448")),
        ("PSS with the usual salt", signed("rsa", "pss-32"), Admitted),
        ("PSS with the longest salt", signed("rsa", "pss-sha256"), Admitted),
        ("the same with SHA-384", signed("rsa", "pss-sha384"), Admitted),
        ("the same with SHA-512", signed("rsa", "pss-sha512"), Admitted),
        ("the same with SHA-1", signed("rsa", "pss-sha1"), Stricter("weak signature")),
        ("PSS with two hashes", signed("rsa", "pss-mixed"), Stricter("different hash")),
        ("PSS with the usual salt, forged", forged(signed("rsa", "pss-32")), other),
        ("PSS with the longest salt, forged", forged(signed("rsa", "pss-sha256")), other),
        ("a key only for PSS", limited("pss-sha256", None), Admitted),
        ("a key only for PSS with this hash", limited("pss-sha256", Some((1, 33))), Admitted),
        ("a key only for PSS with another hash", limited("pss-sha256", Some((2, 32))), other),
        ("a key only for PSS with more salt", limited("pss-32", Some((1, 33))), other),
        ("a key only for PSS signs without it", limited("sha256", None), Stricter("restricted to RSA-PSS")),
    ]
}
