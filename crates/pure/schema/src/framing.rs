//! How a record names its schema, as the serializers of Confluent write it.
//!
//! ```text
//! 0, the id in 4 bytes    ┐ then, for Protobuf, the indexes of the message: their number and each, as zigzag varints.
//! 1, the GUID in 16 bytes ┘ A single 0 stands for [0], the first message.
//! ```
//!
//! All that is either in front of the data, or the value of a header. A header counts first.

pub const KEY_HEADER: &str = "__key_schema_id";
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

impl SchemaId {
    /// The id at the start of `bytes`, and what follows it.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => rest.split_first_chunk().map(|(id, rest)| (Self::Id(i32::from_be_bytes(*id)), rest)),
            (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (Self::Guid(*guid), rest)),
            _ => None,
        }
    }

    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Id(id) => out.extend([0].into_iter().chain(id.to_be_bytes())),
            Self::Guid(guid) => out.extend([1].into_iter().chain(guid)),
        }
    }
}

fn read_index(bytes: &mut &[u8]) -> Option<u32> {
    let length = bytes.iter().take(5).position(|byte| *byte < 0x80)? + 1;
    let zigzag = bytes.split_off(..length)?.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f));
    u32::try_from(zigzag).ok().filter(|zigzag| zigzag % 2 == 0).map(|zigzag| zigzag / 2)
}

/// Reads the indexes of a message into `indexes`, and returns what follows them.
pub fn read_indexes<'a>(mut bytes: &'a [u8], indexes: &mut Vec<u32>) -> Option<&'a [u8]> {
    indexes.clear();
    let count = read_index(&mut bytes).filter(|count| *count as usize <= crate::SCHEMA_DEPTH_MAX)?;
    if count == 0 {
        indexes.push(0);
    }
    for _ in 0..count {
        indexes.push(read_index(&mut bytes)?);
    }
    Some(bytes)
}

pub fn write_indexes(indexes: &[u32], out: &mut Vec<u8>) {
    let indexes = if indexes == [0] { &[] } else { indexes };
    for index in [indexes.len() as u32].iter().chain(indexes) {
        let mut zigzag = u64::from(*index) * 2;
        while zigzag >= 0x80 {
            out.push(zigzag as u8 | 0x80);
            zigzag >>= 7;
        }
        out.push(zigzag as u8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_indexes_have_the_bytes_of_the_serializers() {
        for (indexes, bytes) in [(&[0][..], &[0][..]), (&[1, 0], &[4, 2, 0]), (&[64], &[2, 0x80, 1])] {
            let (mut out, mut read) = (Vec::new(), Vec::new());
            SchemaId::Id(258).write(&mut out);
            write_indexes(indexes, &mut out);
            assert_eq!(out, [&[0, 0, 0, 1, 2], bytes].concat());
            let (id, rest) = SchemaId::read(&out).unwrap();
            assert_eq!((id, read_indexes(rest, &mut read)), (SchemaId::Id(258), Some(&[][..])));
            assert_eq!(read, indexes);
        }
        assert_eq!(SchemaId::read(&[1, 2, 3, 4, 5]), None);
        assert_eq!(read_indexes(&[0xfe, 0xff, 0xff, 0xff, 0x0f], &mut Vec::new()), None);
    }
}
