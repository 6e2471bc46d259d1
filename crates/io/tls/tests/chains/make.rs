//! Makes certificates and lists of revoked ones, also such as no tool would write.
//!
//! All keys are Ed25519 and follow from a name, so each run makes the same bytes.

use base64::{Engine, engine::general_purpose::STANDARD};
use ring::{
    digest::{SHA256, digest},
    signature::{Ed25519KeyPair, KeyPair},
};

pub(crate) type Der = Vec<u8>;

pub(crate) const PAST: &str = "20010101000000Z";
pub(crate) const NEVER: &str = "99991231235959Z";
pub(crate) const ED25519: &str = "1.3.101.112";

pub(crate) fn der(tag: u8, content: impl AsRef<[u8]>) -> Der {
    let content = content.as_ref();
    let length: Der = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let length = match content.len() {
        ..0x80 => vec![content.len() as u8],
        _ => [vec![0x80 | length.len() as u8], length].concat(),
    };
    [&[tag][..], &length, content].concat()
}

pub(crate) fn sequence(parts: &[Der]) -> Der {
    der(0x30, parts.concat())
}

pub(crate) fn oid(text: &str) -> Der {
    let mut numbers: Vec<u32> = text.split('.').map(|number| number.parse().unwrap()).collect();
    let first = numbers.remove(0);
    numbers[0] += first * 40;
    let mut bytes = Vec::new();
    for number in numbers {
        let higher = [28, 21, 14, 7].into_iter().map(|shift| number >> shift).filter(|rest| *rest > 0);
        bytes.extend(higher.map(|rest| rest as u8 | 0x80).chain([number as u8 & 0x7f]));
    }
    der(6, bytes)
}

pub(crate) fn integer(number: u32) -> Der {
    let bytes: Der = number.to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    der(2, if bytes.first().is_none_or(|first| *first >= 0x80) { [vec![0], bytes].concat() } else { bytes })
}

/// A name such as `O=Example,CN=app`, in the order of its bytes, with this type of string.
pub(crate) fn name_as(tag: u8, text: &str) -> Der {
    let part = |(keyword, value)| {
        let (id, tag) = match keyword {
            "CN" => ("2.5.4.3", tag),
            "O" => ("2.5.4.10", tag),
            _ => ("1.2.840.113549.1.9.1", 0x16),
        };
        der(0x31, sequence(&[oid(id), der(tag, value)]))
    };
    sequence(&text.split(',').filter_map(|part| part.split_once('=')).map(part).collect::<Vec<_>>())
}

pub(crate) fn name(text: &str) -> Der {
    name_as(0x0c, text)
}

pub(crate) fn extension(id: &str, value: Der) -> Der {
    sequence(&[oid(id), der(4, value)])
}

pub(crate) fn critical(id: &str, value: Der) -> Der {
    sequence(&[oid(id), der(1, [0xff]), der(4, value)])
}

/// The mark of a CA, with the most CAs that may follow.
pub(crate) fn authority(most: Option<u32>) -> Der {
    critical("2.5.29.19", sequence(&[der(1, [0xff]), most.map(integer).unwrap_or_default()]))
}

pub(crate) fn bits(first: u8) -> Der {
    der(3, [first.trailing_zeros() as u8 % 8, first])
}

pub(crate) fn usage(first: u8) -> Der {
    critical("2.5.29.15", bits(first))
}

pub(crate) fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}

fn pair(key: &str) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(digest(&SHA256, key.as_bytes()).as_ref()).unwrap()
}

pub(crate) fn public_key(algorithm: &[Der], key: &[u8]) -> Der {
    sequence(&[sequence(algorithm), der(3, [&[0], key].concat())])
}

fn signed(fields: &[Der], algorithm: &str, key: &str) -> Der {
    let fields = sequence(fields);
    let signature = der(3, [&[0], pair(key).sign(&fields).as_ref()].concat());
    sequence(&[fields, sequence(&[oid(algorithm)]), signature])
}

/// A certificate before it is signed.
#[derive(Clone)]
pub(crate) struct Draft {
    pub(crate) version: u32,
    pub(crate) serial: u32,
    pub(crate) subject: Der,
    pub(crate) valid: [&'static str; 2],
    pub(crate) extensions: Vec<Der>,
    /// What the private key follows from.
    pub(crate) key: String,
    /// In place of the name of who signs it.
    pub(crate) issuer: Option<Der>,
    /// In place of its own public key.
    pub(crate) public_key: Option<Der>,
    /// What it says about its signature, within what is signed and outside.
    pub(crate) algorithms: [&'static str; 2],
}

pub(crate) fn draft(subject: &str, extensions: &[Der]) -> Draft {
    Draft {
        version: 3,
        serial: 1,
        subject: name(subject),
        valid: ["20000101000000Z", NEVER],
        extensions: extensions.to_vec(),
        key: subject.to_owned(),
        issuer: None,
        public_key: None,
        algorithms: [ED25519; 2],
    }
}

pub(crate) fn ca(subject: &str, extensions: &[Der]) -> Draft {
    draft(subject, &[&[authority(None)], extensions].concat())
}

impl Draft {
    pub(crate) fn by(&self, issuer: &Self) -> Der {
        let own = || public_key(&[oid(ED25519)], pair(&self.key).public_key().as_ref());
        let fields = [
            if self.version == 1 { Vec::new() } else { der(0xa0, integer(self.version - 1)) },
            integer(self.serial),
            sequence(&[oid(self.algorithms[0])]),
            self.issuer.clone().unwrap_or_else(|| issuer.subject.clone()),
            sequence(&self.valid.map(|time| der(0x18, time))),
            self.subject.clone(),
            self.public_key.clone().unwrap_or_else(own),
            if self.extensions.is_empty() { Vec::new() } else { der(0xa3, sequence(&self.extensions)) },
        ];
        signed(&fields, self.algorithms[1], &issuer.key)
    }

    /// In PKCS#8.
    pub(crate) fn private_key(&self) -> Der {
        sequence(&[integer(0), sequence(&[oid(ED25519)]), der(4, der(4, digest(&SHA256, self.key.as_bytes())))])
    }

    /// A list of this CA.
    pub(crate) fn list(&self, entries: &[Der], extensions: &[Der], next_update: &str) -> Der {
        let fields = [
            integer(1),
            sequence(&[oid(self.algorithms[0])]),
            self.subject.clone(),
            der(0x18, "20000101000000Z"),
            der(0x18, next_update),
            if entries.is_empty() { Vec::new() } else { sequence(entries) },
            if extensions.is_empty() { Vec::new() } else { der(0xa0, sequence(extensions)) },
        ];
        signed(&fields, self.algorithms[1], &self.key)
    }
}

/// An entry of a list.
pub(crate) fn entry(serial: u32, extensions: &[Der]) -> Der {
    sequence(&[integer(serial), der(0x18, PAST), if extensions.is_empty() { Vec::new() } else { sequence(extensions) }])
}

/// What one end shows, and what the other end trusts.
#[derive(Clone)]
pub(crate) struct Chain {
    pub(crate) key: Der,
    pub(crate) sent: Vec<Der>,
    pub(crate) trusted: Vec<Der>,
}

/// Each signs the next. The first is trusted, and the others are sent.
pub(crate) fn chain(drafts: &[Draft]) -> Chain {
    Chain {
        key: drafts.last().unwrap().private_key(),
        sent: drafts.windows(2).rev().map(|pair| pair[1].by(&pair[0])).collect(),
        trusted: vec![drafts[0].by(&drafts[0])],
    }
}
