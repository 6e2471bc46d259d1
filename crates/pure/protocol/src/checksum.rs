//! CRC-32C, the checksum of record batches and of Milena's own files.

use crc_fast::{CrcAlgorithm, Digest};

#[must_use]
#[inline]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The same for bytes that come in parts. It costs more to set up than a short batch takes to check.
#[derive(Clone, Copy, Debug)]
pub struct Crc32c(Digest);

impl Default for Crc32c {
    fn default() -> Self {
        Self(Digest::new(CrcAlgorithm::Crc32Iscsi))
    }
}

impl Crc32c {
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    #[must_use]
    pub fn value(&self) -> u32 {
        self.0.finalize() as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bit_by_bit(bytes: &[u8]) -> u32 {
        let shift = |crc: u32, _| crc >> 1 ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
        !bytes.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
    }

    /// The library selects its instructions by length and alignment.
    #[test]
    fn every_length_and_alignment_agrees_with_the_definition() {
        assert_eq!(bit_by_bit(b"123456789"), 0xe306_9283);
        let bytes = (0..70_000_u32).map(|at| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect::<Vec<_>>();
        for len in (0..1100).chain([4095, 16_363, 65_536]) {
            let part = &bytes[len % 64..][..len];
            let mut in_parts = Crc32c::default();
            part.chunks(len / 3 + 1).for_each(|chunk| in_parts.update(chunk));
            assert_eq!([crc32c(part), in_parts.value()], [bit_by_bit(part); 2], "{len}");
        }
    }
}
