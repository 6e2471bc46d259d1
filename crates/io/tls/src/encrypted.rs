//! Password-based encryption (RFC 8018, RFC 7292): private keys in every format, and the certificates of PKCS#12.
//!
//! ```text
//! EncryptedPrivateKeyInfo ::= SEQUENCE { SEQUENCE { algorithm, its parameters }, OCTET STRING }
//! ```
//!
//! | algorithm | who writes it |
//! |---|---|
//! | PBES2 with AES or triple DES | Java since 2020, OpenSSL |
//! | triple DES or RC2 with SHA-1, of PKCS#12 | Java 8, old versions of OpenSSL |
//! | DES with MD5, of PBES1 | `openssl pkcs8 -topk8` before version 1.1 |
//! | triple DES with MD5 | Java into JCEKS |
//! | Sun's own | Java into JKS |
//!
//! Source: RFC 8018, RFC 7292 (appendix B); Java's `KeyProtector`, `PBES1Core`.

use std::num::NonZeroU32;

use aes::cipher::{Block, BlockCipherDecrypt, KeyInit};
use md5::{Digest as _, Md5};
use ring::{digest, pbkdf2};

use crate::{
    ber,
    der::{Reader, tag},
    store::Problem,
};

/// The most that Java reads. It and OpenSSL write 2,048 to 200,000 rounds. A million takes a second.
const ROUNDS_MAX: u32 = 5_000_000;

const SUN: &[u8] = &[0x2b, 6, 1, 4, 1, 0x2a, 2, 0x11, 1, 1];
const MD5_TRIPLE_DES: &[u8] = &[0x2b, 6, 1, 4, 1, 0x2a, 2, 0x13, 1];
const MD5_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 3];
const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 0x0d];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 0x0c];
const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2];
const TRIPLE_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];
const OF_PKCS12: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 0x0c, 1];

/// Decrypts a private key, with its algorithm before it.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, Problem> {
    let mut reader = Reader::new(encrypted).enter(tag::SEQUENCE).ok_or(Problem::Format)?;
    let algorithm = reader.enter(tag::SEQUENCE).ok_or(Problem::Format)?;
    let encrypted = reader.take(tag::OCTET_STRING).ok_or(Problem::Format)?;
    decrypt(algorithm, encrypted, password)
}

/// Decrypts with an algorithm, and returns DER. The plaintext is always one value, which tells whether the password was
/// right.
pub(crate) fn decrypt(mut algorithm: Reader<'_>, encrypted: &[u8], password: &str) -> Result<Vec<u8>, Problem> {
    let id = algorithm.take(tag::OID).ok_or(Problem::Format)?;
    let parameters = algorithm.enter(tag::SEQUENCE);
    for password in spellings(password) {
        let plaintext = match (id, parameters) {
            (SUN, _) => sun(encrypted, password),
            (_, None) => return Err(Problem::Format),
            (PBES2, Some(parameters)) => pbes2(parameters, encrypted, password)?,
            (MD5_DES | MD5_TRIPLE_DES, Some(parameters)) => with_md5(id, parameters, encrypted, password)?,
            (_, Some(parameters)) => old(id, parameters, encrypted, password)?,
        };
        let value = plaintext.as_deref().filter(|plaintext| plaintext.first() == Some(&tag::SEQUENCE));
        if let Some((der, [])) = value.and_then(ber::to_der) {
            return Ok(der);
        }
    }
    Err(Problem::Password)
}

/// The ways to write a password. In PKCS#12, OpenSSL and Java end an empty one with two zeros, like any other, and
/// Bouncy Castle takes no bytes at all. As in Java, [`NO_BYTES`] stands for that.
pub(crate) fn spellings(password: &str) -> impl Iterator<Item = &str> {
    std::iter::once(password).chain(password.is_empty().then_some(NO_BYTES))
}

const NO_BYTES: &str = "\0";

/// The number of rounds, if it is sensible.
pub(crate) fn rounds(reader: &mut Reader<'_>) -> Result<NonZeroU32, Problem> {
    let number = reader.take(tag::INTEGER).ok_or(Problem::Format)?;
    let number = number.iter().try_fold(0_u32, |sum, byte| sum.checked_mul(256)?.checked_add(u32::from(*byte)));
    number.filter(|rounds| *rounds <= ROUNDS_MAX).and_then(NonZeroU32::new).ok_or(Problem::Rounds)
}

/// `None` if the result makes no sense, because the password is wrong.
type Plaintext = Option<Vec<u8>>;

fn pbes2(mut parameters: Reader<'_>, encrypted: &[u8], password: &str) -> Result<Plaintext, Problem> {
    let read = || -> Option<_> {
        let mut derivation = parameters.enter(tag::SEQUENCE)?;
        let id = derivation.take(tag::OID)?;
        let mut derivation = derivation.enter(tag::SEQUENCE)?;
        let salt = derivation.take(tag::OCTET_STRING)?;
        let mut cipher = parameters.enter(tag::SEQUENCE)?;
        Some((id, derivation, salt, cipher.take(tag::OID)?, cipher.take(tag::OCTET_STRING)?))
    };
    let (id, mut derivation, salt, cipher, start) = { read }().ok_or(Problem::Format)?;
    if id != PBKDF2 {
        return Err(Problem::Cipher);
    }
    let rounds = rounds(&mut derivation)?;
    derivation.take(tag::INTEGER);
    let hash = match derivation.enter(tag::SEQUENCE).and_then(|mut hash| hash.take(tag::OID)) {
        None => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(id) => match id.strip_prefix(HMAC) {
            Some([7]) => pbkdf2::PBKDF2_HMAC_SHA1,
            Some([9]) => pbkdf2::PBKDF2_HMAC_SHA256,
            Some([10]) => pbkdf2::PBKDF2_HMAC_SHA384,
            Some([11]) => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(Problem::Cipher),
        },
    };
    let derive = |length: usize| {
        let mut key = vec![0; length];
        pbkdf2::derive(hash, rounds, salt, password.as_bytes(), &mut key);
        key
    };
    match cipher.strip_prefix(AES) {
        Some([2]) => Ok(decrypt_cbc::<aes::Aes128>(&derive(16), start, encrypted)),
        Some([22]) => Ok(decrypt_cbc::<aes::Aes192>(&derive(24), start, encrypted)),
        Some([42]) => Ok(decrypt_cbc::<aes::Aes256>(&derive(32), start, encrypted)),
        None if cipher == TRIPLE_DES => Ok(decrypt_cbc::<des::TdesEde3>(&derive(24), start, encrypted)),
        _ => Err(Problem::Cipher),
    }
}

/// The ciphers of PKCS#12 before it had those of PBES2.
fn old(id: &[u8], mut parameters: Reader<'_>, encrypted: &[u8], password: &str) -> Result<Plaintext, Problem> {
    let salt = parameters.take(tag::OCTET_STRING).ok_or(Problem::Format)?;
    let rounds = rounds(&mut parameters)?;
    let derive = |purpose, length| derive(&digest::SHA1_FOR_LEGACY_USE_ONLY, purpose, password, salt, rounds, length);
    match id.strip_prefix(OF_PKCS12) {
        Some([3]) => Ok(decrypt_cbc::<des::TdesEde3>(&derive(1, 24), &derive(2, 8), encrypted)),
        Some([5]) => Ok(decrypt_cbc::<rc2::Rc2>(&derive(1, 16), &derive(2, 8), encrypted)),
        Some([6]) => Ok(decrypt_cbc::<rc2::Rc2>(&derive(1, 5), &derive(2, 8), encrypted)),
        _ => Err(Problem::Cipher),
    }
}

/// The ciphers whose key and first block come from MD5.
fn with_md5(id: &[u8], mut parameters: Reader<'_>, encrypted: &[u8], password: &str) -> Result<Plaintext, Problem> {
    let salt = parameters.take(tag::OCTET_STRING).and_then(|salt| <[u8; 8]>::try_from(salt).ok());
    let (mut salt, password) = (salt.ok_or(Problem::Format)?, password.as_bytes());
    let rounds = rounds(&mut parameters)?.get();
    let hash = |first: &[u8], second: &[u8]| Md5::new().chain_update(first).chain_update(second).finalize();
    if id == MD5_DES {
        let derived = (1..rounds).fold(hash(password, &salt), |last, _| hash(&last, &[]));
        return Ok(decrypt_cbc::<des::Des>(&derived[..8], &derived[8..], encrypted));
    }
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }
    let half = |salt| (1..rounds).fold(hash(salt, password), |last, _| hash(&last, password)).to_vec();
    let derived = [half(&salt[..4]), half(&salt[4..])].concat();
    Ok(decrypt_cbc::<des::TdesEde3>(&derived[..24], &derived[24..], encrypted))
}

/// Cipher block chaining. The last bytes say how many of them fill up the last block.
fn decrypt_cbc<Cipher: BlockCipherDecrypt + KeyInit>(key: &[u8], start: &[u8], encrypted: &[u8]) -> Plaintext {
    let (cipher, size) = (Cipher::new_from_slice(key).ok()?, Cipher::block_size());
    if start.len() != size || !encrypted.len().is_multiple_of(size) {
        return None;
    }
    let (mut plaintext, mut before) = (encrypted.to_vec(), start);
    for (block, encrypted) in plaintext.chunks_exact_mut(size).zip(encrypted.chunks_exact(size)) {
        cipher.decrypt_block(<&mut Block<Cipher>>::try_from(&mut *block).ok()?);
        block.iter_mut().zip(before).for_each(|(byte, before)| *byte ^= before);
        before = encrypted;
    }
    let filling = usize::from(*plaintext.last()?);
    let end = plaintext.len().checked_sub(filling).filter(|_| (1..=size).contains(&filling))?;
    plaintext[end..].iter().all(|byte| usize::from(*byte) == filling).then(|| plaintext[..end].to_vec())
}

/// PKCS#12 makes keys from a password like this. `purpose` is 1 for a key, 2 for a first block, and 3 for a MAC.
pub(crate) fn derive(
    hash: &'static digest::Algorithm,
    purpose: u8,
    password: &str,
    salt: &[u8],
    rounds: NonZeroU32,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let fill =
        |bytes: &[u8]| -> Vec<u8> { bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)).collect() };
    let password = if password == NO_BYTES { Vec::new() } else { [utf16(password), vec![0, 0]].concat() };
    let mut input = [fill(salt), fill(&password)].concat();
    let mut key = Vec::new();
    while key.len() < length {
        let mut part = digest::digest(hash, &[&vec![purpose; block], &*input].concat());
        for _ in 1..rounds.get() {
            part = digest::digest(hash, part.as_ref());
        }
        key.extend_from_slice(part.as_ref());
        // Each block of the input is a large number. The part, repeated, and 1 are added to it.
        let part: Vec<u8> = part.as_ref().iter().copied().cycle().take(block).collect();
        for number in input.chunks_exact_mut(block) {
            let mut carry = 1;
            for (byte, add) in number.iter_mut().zip(&part).rev() {
                carry += u16::from(*byte) + u16::from(*add);
                *byte = carry.to_le_bytes()[0];
                carry >>= 8;
            }
        }
    }
    key.truncate(length);
    key
}

/// In Java's old formats, a password is UTF-16.
pub(crate) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Sun's own way: hashes of the password hide the key. 20 random bytes are before it, and a hash of it comes after.
fn sun(encrypted: &[u8], password: &str) -> Plaintext {
    let (salt, encrypted) = encrypted.split_first_chunk::<20>()?;
    let (encrypted, hash) = encrypted.split_last_chunk::<20>()?;
    let password = utf16(password);
    let sha1 = |bytes: &[u8]| digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, &[&password, bytes].concat());
    let (mut plaintext, mut mask) = (encrypted.to_vec(), sha1(salt));
    for part in plaintext.chunks_mut(20) {
        part.iter_mut().zip(mask.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        mask = sha1(mask.as_ref());
    }
    (sha1(&plaintext).as_ref() == hash).then_some(plaintext)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_cannot_keep_the_processor_busy() {
        let read = |number: &[u8]| rounds(&mut Reader::new(&crate::der::write(tag::INTEGER, &[number])));
        assert_eq!(read(&[0x4c, 0x4b, 0x40]).map(NonZeroU32::get), Ok(5_000_000));
        for number in [&[0x4c, 0x4b, 0x41][..], &[0], &[], &[1, 0, 0, 0, 0]] {
            assert_eq!(read(number), Err(Problem::Rounds), "{number:?}");
        }
    }
}
