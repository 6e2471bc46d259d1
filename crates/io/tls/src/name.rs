//! The subject of a certificate as text, exactly as Java writes it, because ACLs and `super.users` compare it.
//! Names of CAs are compared in [another form](Canonical).
//!
//! Source: RFC 2253; Java's `X500Principal.getName`, `AVA.toRFC2253String`.

use std::fmt::Write;

use crate::der::{Reader, Value, tag};

pub(crate) const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
pub(crate) const MAIL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];

/// How much of a name a message shows.
const TITLE_CHARS_MAX: usize = 200;

/// The attributes that have a short name. Java writes all others as numbers.
const KEYWORDS: &[(&[u8], &str)] = &[
    (COMMON_NAME, "CN"),
    (&[0x55, 0x04, 0x06], "C"),
    (&[0x55, 0x04, 0x07], "L"),
    (&[0x55, 0x04, 0x08], "ST"),
    (&[0x55, 0x04, 0x09], "STREET"),
    (&[0x55, 0x04, 0x0a], "O"),
    (&[0x55, 0x04, 0x0b], "OU"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 0x01, 0x01], "UID"),
    (&[0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 0x01, 0x19], "DC"),
];

/// Writes a name, the last part first: `CN=one.example,O=Example,C=DE`.
pub(crate) fn write(name: &[u8]) -> Option<String> {
    let (mut parts, mut reader) = (Vec::new(), Reader::new(name).enter(tag::SEQUENCE)?);
    while !reader.is_empty() {
        let (mut part, mut attributes) = (String::new(), reader.enter(tag::SET)?);
        while !attributes.is_empty() {
            let (id, value) = attribute(&mut attributes)?;
            if !part.is_empty() {
                part.push('+');
            }
            match KEYWORDS.iter().find(|(known, _)| *known == id).zip(text(value)) {
                Some(((_, keyword), text)) => {
                    let _ = write!(part, "{keyword}={}", escape(&text));
                }
                None => {
                    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id);
                    let keyword = keyword.map_or_else(|| numbers(id), |(_, keyword)| Some((*keyword).to_owned()))?;
                    let _ = write!(part, "{keyword}=#{}", hex(value.whole));
                }
            }
        }
        parts.push(part);
    }
    parts.reverse();
    Some(parts.join(","))
}

/// A name for a message: one line, and not too long.
pub(crate) fn title(name: &[u8]) -> String {
    let text = write(name).filter(|text| !text.is_empty()).unwrap_or_else(|| "(no subject)".to_owned());
    text.chars().take(TITLE_CHARS_MAX).map(|c| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c }).collect()
}

/// The id of an attribute, and its value.
type Attribute<'a> = (&'a [u8], Value<'a>);

/// The parts of a name, each with at least one attribute.
pub(crate) fn parts(name: &[u8]) -> Option<Vec<Vec<Attribute<'_>>>> {
    let mut parts = Reader::new(name);
    parts.enter(tag::SEQUENCE)?.each(|parts| parts.enter(tag::SET)?.each(attribute).filter(|part| !part.is_empty()))
}

/// The texts of the attributes with this id. Here, Java also reads a UniversalString.
pub(crate) fn texts(part: &[Attribute<'_>], wanted: &[u8]) -> Vec<String> {
    let universal = |value: Value<'_>| {
        let (units, _) = value.content.as_chunks();
        (value.tag == 0x1c).then(|| units.iter().filter_map(|unit| char::from_u32(u32::from_be_bytes(*unit))).collect())
    };
    part.iter()
        .filter(|(id, _)| *id == wanted)
        .filter_map(|(_, value)| text(*value).or_else(|| universal(*value)))
        .collect()
}

/// A name as it is compared: without regard to case, to further blanks, and to the two usual types of strings. Java
/// also decomposes characters, so names outside ASCII that differ here may be the same there.
///
/// Source: Java's `AVA.toRFC2253CanonicalString`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Canonical(Vec<Vec<(Vec<u8>, Compared)>>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Compared {
    Text(String),
    Bytes(Vec<u8>),
}

impl Canonical {
    pub(crate) fn of(name: &[u8]) -> Option<Self> {
        let compared = |(id, value): Attribute<'_>| {
            let is_text = matches!(value.tag, 0x0c | 0x13) && KEYWORDS.iter().any(|(known, _)| *known == id);
            let value = match text(value).filter(|_| is_text) {
                Some(text) => {
                    let words = text.trim_matches(|c| c <= ' ').split(' ').filter(|word| !word.is_empty());
                    Compared::Text(words.collect::<Vec<_>>().join(" ").to_uppercase().to_lowercase())
                }
                None => Compared::Bytes(value.whole.to_vec()),
            };
            (id.to_vec(), value)
        };
        let sorted = |part: Vec<Attribute<'_>>| {
            let mut part: Vec<_> = part.into_iter().map(compared).collect();
            part.sort_unstable();
            part
        };
        Some(Self(parts(name)?.into_iter().map(sorted).collect()))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether its first parts are those of `base`; `None` if only characters outside ASCII may tell them apart.
    pub(crate) fn begins_with(&self, base: &Self) -> Option<bool> {
        if self.0.starts_with(&base.0) {
            return Some(true);
        }
        let is_plain = |(_, value): &(Vec<u8>, Compared)| !matches!(value, Compared::Text(text) if !text.is_ascii());
        let mut pairs = self.0.iter().zip(&base.0);
        let differs = pairs.any(|(own, other)| own != other && own.iter().chain(other).all(is_plain));
        (differs || self.0.len() < base.0.len()).then_some(false)
    }
}

/// The last CN in a name.
pub(crate) fn common_name(name: &[u8]) -> Option<String> {
    let (mut last, mut reader) = (None, Reader::new(name).enter(tag::SEQUENCE)?);
    while let Some(mut attributes) = reader.enter(tag::SET) {
        while let Some((id, value)) = attribute(&mut attributes) {
            if id == COMMON_NAME {
                last = text(value);
            }
        }
    }
    last
}

fn attribute<'a>(attributes: &mut Reader<'a>) -> Option<Attribute<'a>> {
    let mut attribute = attributes.enter(tag::SEQUENCE)?;
    let pair = (attribute.take(tag::OID)?, attribute.next()?);
    attribute.is_empty().then_some(pair)
}

/// A value, if Java takes its type for text. Java 17 reads all types as UTF-8, which damages some names. This is what
/// Java 25 does.
fn text(value: Value<'_>) -> Option<String> {
    match value.tag {
        // UTF8String
        0x0c => Some(String::from_utf8_lossy(value.content).into_owned()),
        // PrintableString, T61String, IA5String and GeneralString are read as Latin-1.
        0x13 | 0x14 | 0x16 | 0x1b => Some(value.content.iter().copied().map(char::from).collect()),
        // BMPString
        0x1e => Some(protocol::text::Utf16::Big.decode_lossy(value.content)),
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    let is_blank = |c| c == ' ' || c == '\r';
    let begin = text.len() - text.trim_start_matches(is_blank).len();
    let end = text.trim_end_matches(is_blank).len();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => escaped.extend(['\\', c]),
            _ if at < begin || at >= end => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
}

/// An object identifier: `2.5.4.3`.
pub(crate) fn numbers(id: &[u8]) -> Option<String> {
    let (mut text, mut number) = (String::new(), 0_u128);
    for byte in id {
        number = number.checked_mul(128)? | u128::from(byte & 0x7f);
        if byte & 0x80 != 0 {
            continue;
        }
        if text.is_empty() {
            let first = (number / 40).min(2);
            let _ = write!(text, "{first}.{}", number - first * 40);
        } else {
            let _ = write!(text, ".{number}");
        }
        number = 0;
    }
    Some(text)
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `new X500Principal(name).getName()` of Java 25 gave each text.
    #[test]
    fn names_are_those_of_java() {
        for (der, text) in [
            (
                "3077310b3009060355040613024445310f300d06035504080c0642617965726e3111300f06035504070c084dc3bc6e6368656e310e300c06035504090c05576567203131163014060355040a0c0d4578616d706c652c20496e632e310e300c060355040b0c0553616c6573310c300a06035504030c03617070",
                "CN=app,OU=Sales,O=Example\\, Inc.,STREET=Weg 1,L=München,ST=Bayern,C=DE",
            ),
            (
                "301e311c301a06035504030c1320612b623d6320226422203c653e3b5c236620",
                "CN=\\ a\\+b\\=c \\\"d\\\" \\<e\\>\\;\\\\\\#f\\ ",
            ),
            (
                "3034310c300a06035504030c03610062310c300a06035504030c030d2078310b300906035504030c0220203109300706035504030c00",
                "CN=,CN=\\ \\ ,CN=\\\r\\ x,CN=a\\00b",
            ),
            (
                "305d31173015060a0992268993f22c64011916076578616d706c6531123010060a0992268993f22c6401010c0275313114301206092a864886f70d01090116056140622e63310b3009060355040513023737310b3009060355040c0c024472",
                "2.5.4.12=#0c024472,2.5.4.5=#13023737,1.2.840.113549.1.9.1=#16056140622e63,UID=u1,DC=example",
            ),
            ("3021311f300a06035504030c0374776f3011060a0992268993f22c6401010c036f6e65", "CN=two+UID=one"),
            (
                "3033310f300d060355040314064dfc6c6c6572310d300b06035504031e04004d00fc3111300f06035504031c080000004d000000fc",
                "CN=#1c080000004d000000fc,CN=Mü,CN=Müller",
            ),
            ("301f310f300d06035504030c064dfc6c6c6572310c300a060355040316034dfc6c", "CN=Mül,CN=M\u{fffd}ller"),
            ("300e310c300a06035504030303006162", "CN=#0303006162"),
            ("3000", ""),
        ] {
            let bytes = (0..der.len()).step_by(2).map(|at| u8::from_str_radix(&der[at..at + 2], 16).unwrap());
            assert_eq!(write(&bytes.collect::<Vec<_>>()).as_deref(), Some(text), "{der}");
        }
    }
}
