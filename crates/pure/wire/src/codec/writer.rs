//! Collects encoded bytes, and the positions where bytes from elsewhere belong.

use super::{
    EncodeError, EncodeProblem, Format,
    reader::{Length, STRING_LEN_MAX},
};

/// A position in the encoded bytes where other bytes belong: the records in a response to Fetch, which go directly from
/// the file to the socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Splice {
    /// How many encoded bytes come before it.
    pub position: usize,
    /// How many bytes belong there. The lengths around it include them.
    pub length: usize,
}

/// Room for the bytes of a new writer. Most messages and stored records fit, and need no more memory while they are
/// written.
const ROOM: usize = 128;

/// Collects encoded bytes.
#[derive(Debug, Default)]
pub struct Writer {
    pub(super) bytes: Vec<u8>,
    pub(super) splices: Vec<Splice>,
}

impl Writer {
    /// An empty writer.
    #[must_use]
    pub fn new() -> Self {
        Self::over(Vec::with_capacity(ROOM))
    }

    /// A writer that appends to `bytes`.
    #[must_use]
    pub const fn over(bytes: Vec<u8>) -> Self {
        Self { bytes, splices: Vec::new() }
    }

    /// The encoded bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The encoded bytes, for example to fill in a length.
    pub fn bytes_mut(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    /// The encoded bytes.
    ///
    /// # Panics
    /// If there are splices, which would be lost.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        assert!(self.splices.is_empty(), "records from elsewhere belong between these bytes");
        self.bytes
    }

    /// The encoded bytes, and the splices in ascending order.
    #[must_use]
    pub fn into_parts(self) -> (Vec<u8>, Vec<Splice>) {
        (self.bytes, self.splices)
    }

    /// The total length of the splices.
    #[must_use]
    pub fn elsewhere(&self) -> usize {
        self.splices.iter().map(|splice| splice.length).sum()
    }

    /// The number of encoded bytes, without those of splices.
    #[must_use]
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether nothing has been encoded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Appends bytes unchanged.
    pub fn put(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// An unsigned varint.
    pub fn unsigned_varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    /// A zigzag varint, as records use it.
    pub fn varint(&mut self, value: i32) {
        self.unsigned_varint(((value << 1) ^ (value >> 31)) as u32);
    }

    /// A zigzag varint of up to ten bytes, as records use it.
    pub fn varlong(&mut self, value: i64) {
        let mut value = ((value << 1) ^ (value >> 63)) as u64;
        while value >= 0x80 {
            self.bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.bytes.push(value as u8);
    }

    pub(super) fn length(&mut self, length: usize, kind: Length, format: Format) -> Result<(), EncodeError> {
        let too_long = EncodeError { field: "", problem: EncodeProblem::TooLong { length } };
        if kind == Length::String && length > STRING_LEN_MAX {
            return Err(too_long);
        }
        if format.flexible {
            let length = i32::try_from(length).map_err(|_| too_long)?;
            self.unsigned_varint(length as u32 + 1);
        } else if kind == Length::String {
            self.put(&(length as i16).to_be_bytes());
        } else {
            self.put(&i32::try_from(length).map_err(|_| too_long)?.to_be_bytes());
        }
        Ok(())
    }

    pub(super) fn null(&mut self, kind: Length, format: Format) {
        if format.flexible {
            self.bytes.push(0);
        } else if kind == Length::String {
            self.put(&(-1i16).to_be_bytes());
        } else {
            self.put(&(-1i32).to_be_bytes());
        }
    }

    /// Encodes a tagged field: the tag, the size, and what `value` writes.
    ///
    /// # Errors
    /// Those of `value`.
    pub fn tagged_field(
        &mut self,
        tag: u32,
        value: impl FnOnce(&mut Self) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.unsigned_varint(tag);
        let start = self.bytes.len();
        value(self)?;
        self.precede(start, |writer, size| writer.unsigned_varint(size as u32));
        Ok(())
    }

    /// Puts a size before the bytes from `start` on, because it is only known after they are written.
    pub fn precede(&mut self, start: usize, size: impl FnOnce(&mut Self, usize)) {
        let end = self.bytes.len();
        size(self, end - start);
        let moved = self.bytes.len() - end;
        self.bytes[start..].rotate_right(moved);
    }
}
