//! The extensions of a certificate, or of a list of revoked ones.
//!
//! Source: RFC 5280, sections 4.2 and 5.2.

use crate::der::{Reader, Value, tag};

pub(crate) const KEY_ID: &[u8] = &[0x55, 0x1d, 14];
pub(crate) const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
pub(crate) const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
pub(crate) const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
pub(crate) const LIST_NUMBER: &[u8] = &[0x55, 0x1d, 20];
pub(crate) const REASON: &[u8] = &[0x55, 0x1d, 21];
pub(crate) const DELTA: &[u8] = &[0x55, 0x1d, 27];
pub(crate) const ISSUING_POINT: &[u8] = &[0x55, 0x1d, 28];
pub(crate) const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
pub(crate) const DISTRIBUTION_POINTS: &[u8] = &[0x55, 0x1d, 31];
pub(crate) const POLICIES: &[u8] = &[0x55, 0x1d, 32];
pub(crate) const POLICY_MAPPINGS: &[u8] = &[0x55, 0x1d, 33];
pub(crate) const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
pub(crate) const POLICY_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 36];
pub(crate) const PURPOSES: &[u8] = &[0x55, 0x1d, 37];
pub(crate) const INHIBIT_ANY_POLICY: &[u8] = &[0x55, 0x1d, 54];
pub(crate) const NETSCAPE_TYPE: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf8, 0x42, 1, 1];

/// One extension.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extension<'a> {
    pub(crate) id: &'a [u8],
    /// A reader that does not know the extension must refuse the certificate or list.
    pub(crate) is_critical: bool,
    pub(crate) content: Reader<'a>,
}

/// All extensions, sorted by their ids. None is there twice.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extensions<'a>(Vec<Extension<'a>>);

impl<'a> Extensions<'a> {
    /// Reads what is in their sequence.
    pub(crate) fn read(reader: Reader<'a>) -> Option<Self> {
        let mut all = reader.each(|reader| {
            let mut extension = reader.enter(tag::SEQUENCE)?;
            let id = extension.take(tag::OID)?;
            let is_critical = extension.take(tag::BOOLEAN).is_some_and(|value| value != [0]);
            let content = extension.enter(tag::OCTET_STRING)?;
            extension.is_empty().then_some(Extension { id, is_critical, content })
        })?;
        all.sort_unstable_by_key(|extension| extension.id);
        all.windows(2).all(|pair| pair[0].id != pair[1].id).then_some(Self(all))
    }

    pub(crate) fn get(&self, id: &[u8]) -> Option<Extension<'a>> {
        self.0.iter().find(|extension| extension.id == id).copied()
    }

    /// What `read` finds in an extension: `Some(None)` if there is no such extension, and `None` if it is damaged.
    pub(crate) fn find<T>(&self, id: &[u8], read: impl FnOnce(&mut Reader<'a>) -> Option<T>) -> Option<Option<T>> {
        let Some(Extension { mut content, .. }) = self.get(id) else { return Some(None) };
        read(&mut content).filter(|_| content.is_empty()).map(Some)
    }

    /// Whether an extension of bits has this one among its first eight, or is not there. `None` if it is damaged.
    pub(crate) fn allows(&self, id: &[u8], bit: u8) -> Option<bool> {
        // The first byte counts the unused bits of the last one.
        let first = |content: &mut Reader<'a>| match *content.take(tag::BIT_STRING)? {
            [0] => Some(0),
            [unused @ 0..8, only] => Some(only & (0xff << unused)),
            [0..8, first, _, ..] => Some(first),
            _ => None,
        };
        Some(self.find(id, first)?.is_none_or(|bits| bits & (0x80 >> bit) != 0))
    }

    /// The id of a critical extension that is not among `known`.
    pub(crate) fn unknown(&self, known: &[&[u8]]) -> Option<&'a [u8]> {
        let is_unknown = |extension: &&Extension<'a>| extension.is_critical && !known.contains(&extension.id);
        self.0.iter().find(is_unknown).map(|extension| extension.id)
    }

    /// The id of the certificate's own key.
    pub(crate) fn key_id(&self) -> Option<&'a [u8]> {
        self.get(KEY_ID)?.content.take(tag::OCTET_STRING)
    }

    /// What it says about who has signed it: the id of the key, and the serial number of the certificate.
    pub(crate) fn signer(&self) -> (Option<&'a [u8]>, Option<&'a [u8]>) {
        let fields = self.get(AUTHORITY_KEY_ID).and_then(|mut extension| extension.content.enter(tag::SEQUENCE));
        let Some(mut fields) = fields else { return (None, None) };
        let key = fields.take(tag::implicit(0));
        fields.value(tag::explicit(1));
        (key, fields.take(tag::implicit(2)))
    }
}

/// The tags of the kinds of names in extensions.
pub(crate) mod kind {
    pub(crate) const OTHER: u8 = 0xa0;
    pub(crate) const MAIL: u8 = 0x81;
    pub(crate) const DNS: u8 = 0x82;
    pub(crate) const X400: u8 = 0xa3;
    pub(crate) const DIRECTORY: u8 = 0xa4;
    pub(crate) const EDI: u8 = 0xa5;
    pub(crate) const URI: u8 = 0x86;
    pub(crate) const IP: u8 = 0x87;
    pub(crate) const ID: u8 = 0x88;
}

/// Whether Java can read a name. If not, it refuses a critical extension, and ignores any other as a whole.
///
/// Source: Java's `GeneralName`.
pub(crate) fn is_readable(name: Value<'_>) -> bool {
    let text = name.content;
    match name.tag {
        kind::MAIL => {
            let host = text.iter().position(|byte| *byte == b'@').map_or(text, |at| &text[at + 1..]);
            !matches!(host, b"" | b".")
        }
        kind::URI => {
            let Some(colon) = text.iter().position(|byte| *byte == b':') else { return false };
            let is_escape =
                |at: usize| text.get(at + 1..at + 3).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
            let is_allowed = |(at, byte): (usize, &u8)| match byte {
                b'%' => is_escape(at),
                _ => byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(byte),
            };
            text[0].is_ascii_alphabetic()
                && text[..colon].iter().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))
                && colon + 1 < text.len()
                && text.iter().enumerate().all(is_allowed)
        }
        kind::IP => matches!(text.len(), 4 | 8 | 16 | 32),
        kind::DIRECTORY => crate::name::parts(text).is_some(),
        kind::OTHER => {
            let mut fields = Reader::new(text);
            fields.take(tag::OID).and_then(|_| fields.take(tag::explicit(0))).is_some()
        }
        kind::DNS | kind::X400 | kind::EDI | kind::ID => true,
        _ => false,
    }
}
