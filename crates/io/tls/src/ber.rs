//! BER, in which Bouncy Castle and NSS write PKCS#12. Unlike DER, it lets two zeros end a value in place of a length
//! before it, and lets a string come in pieces.
//!
//! Source: X.690, sections 8.1.3.6 and 8.7.3.

use crate::der::{Reader, tag};

/// How deep values may be in each other. A store needs a third of that.
const DEPTH_MAX: usize = 32;

/// The bit of a tag that says that the value consists of others.
const CONSTRUCTED: u8 = 0x20;

/// The first value as DER, and what follows it. What is in strings stays as it is.
pub(crate) fn to_der(ber: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut der, mut rest) = (Vec::with_capacity(ber.len()), ber);
    append(&mut der, &mut rest, false, 0)?;
    Some((der, rest))
}

/// The string that these pieces make.
pub(crate) fn joined(mut pieces: Reader<'_>) -> Option<Vec<u8>> {
    let mut whole = Vec::new();
    while !pieces.is_empty() {
        whole.extend_from_slice(pieces.take(tag::OCTET_STRING)?);
    }
    Some(whole)
}

/// Moves one value from `ber` to `der`. Of a piece of a string, only the content counts.
fn append(der: &mut Vec<u8>, ber: &mut &[u8], is_piece: bool, depth: usize) -> Option<()> {
    let (kind, start) = (*ber.first()?, der.len());
    let is_string = kind & !CONSTRUCTED == tag::OCTET_STRING;
    if depth > DEPTH_MAX || is_piece && !is_string {
        return None;
    }
    if kind & CONSTRUCTED != 0 && ber.get(1) == Some(&0x80) {
        *ber = &ber[2..];
        while !ber.starts_with(&[0, 0]) {
            append(der, ber, is_string, depth + 1)?;
        }
        *ber = &ber[2..];
    } else {
        let value = Reader::new(ber).next()?;
        *ber = &ber[value.whole.len()..];
        let mut content = value.content;
        if kind & CONSTRUCTED == 0 {
            der.extend_from_slice(std::mem::take(&mut content));
        }
        while !content.is_empty() {
            append(der, &mut content, is_string, depth + 1)?;
        }
    }
    if !is_piece {
        // In place, so that deep values need no more memory than flat ones.
        let length = der.len() - start;
        let zeros = (length | 1).leading_zeros() as usize / 8;
        let count = (length >= 0x80).then(|| 0x80 | (size_of::<usize>() - zeros).to_le_bytes()[0]);
        let kind = if is_string { tag::OCTET_STRING } else { kind };
        let end = der.len();
        der.extend([kind].into_iter().chain(count).chain(length.to_be_bytes().into_iter().skip(zeros)));
        let header = der.len() - end;
        der[start..].rotate_right(header);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_added_and_pieces_are_joined() {
        let ber = [0x30, 0x80, 2, 1, 0, 0x24, 0x80, 4, 2, 0, 0, 0x24, 3, 4, 1, 7, 0, 0, 0, 0, 9];
        assert_eq!(to_der(&ber), Some((vec![0x30, 8, 2, 1, 0, 4, 3, 0, 0, 7], &[9][..])));
        for end in 0..ber.len() - 1 {
            assert_eq!(to_der(&ber[..end]), None, "cut after {end} bytes");
        }
    }

    #[test]
    fn a_deep_value_does_not_exhaust_the_stack() {
        assert_eq!(to_der(&[[0x30, 0x80].repeat(1 << 20), vec![0; 2 << 20]].concat()), None);
    }
}
