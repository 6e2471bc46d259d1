//! The codecs of record batches, with limits when they decompress.
//!
//! A few kilobytes in any codec can announce gigabytes. So decompression has a limit, and never allocates more memory
//! than the received bytes can justify: it compares an announced length with the largest possible output of that many
//! compressed bytes, and lets the output grow from there. Exceeding the limit is a separate error, because the bytes
//! may be valid.
//!
//! How Kafka uses each codec:
//!
//! | codec | read | written |
//! |---|---|---|
//! | gzip | any number of members | one member |
//! | snappy | xerial framing (what Java writes) or one raw block (what others write) | xerial, blocks of 32 KiB |
//! | lz4 | one frame, blocks independent or linked | independent blocks of 64 KiB, as Java does |
//! | zstd | any number of frames | one frame |
//!
//! The levels are Kafka's (KIP-390). The LZ4 encoder has only its fastest level; a higher one is accepted and has no
//! effect.
//!
//! Source: Kafka `common.compress`, `CompressionType`.

use std::{
    borrow::Cow,
    cell::RefCell,
    fmt,
    io::{Read, Write},
    ops::RangeInclusive,
};

mod lz4;
mod snappy;

/// How the body of a batch is compressed, in the order of the ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum CompressionType {
    /// Not at all.
    #[default]
    None = 0,
    /// Gzip (RFC 1952).
    Gzip = 1,
    /// Snappy.
    Snappy = 2,
    /// LZ4 frames.
    Lz4 = 3,
    /// Zstandard (KIP-110).
    Zstd = 4,
}

impl CompressionType {
    /// All of them, by id.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec with this id in the attributes of a batch.
    #[must_use]
    pub const fn from_id(id: u8) -> Option<Self> {
        match id {
            0 => Some(Self::None),
            1 => Some(Self::Gzip),
            2 => Some(Self::Snappy),
            3 => Some(Self::Lz4),
            4 => Some(Self::Zstd),
            _ => None,
        }
    }

    /// The codec with this name in a config.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// Its name in a config.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// The levels that Kafka allows, if the codec has levels. For gzip, -1 (its default) is allowed too.
    #[must_use]
    pub const fn levels(self) -> Option<RangeInclusive<i32>> {
        match self {
            Self::None | Self::Snappy => None,
            Self::Gzip => Some(1..=9),
            Self::Lz4 => Some(1..=17),
            Self::Zstd => Some(-131_072..=22),
        }
    }

    /// Kafka's default level; 0 if the codec has no levels.
    #[must_use]
    pub const fn level_default(self) -> i32 {
        match self {
            Self::None | Self::Snappy => 0,
            Self::Gzip => -1,
            Self::Lz4 => 9,
            Self::Zstd => 3,
        }
    }
}

impl fmt::Display for CompressionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A codec with a level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    codec: CompressionType,
    level: i32,
}

impl Compression {
    /// No compression.
    pub const NONE: Self = Self::of(CompressionType::None);

    /// A codec with its default level.
    #[must_use]
    pub const fn of(codec: CompressionType) -> Self {
        Self { codec, level: codec.level_default() }
    }

    /// A codec with this `level`; `None` if Kafka does not allow it. Codecs without levels only accept their default,
    /// 0.
    #[must_use]
    pub fn at_level(codec: CompressionType, level: i32) -> Option<Self> {
        let allowed = level == codec.level_default() || codec.levels().is_some_and(|levels| levels.contains(&level));
        allowed.then_some(Self { codec, level })
    }

    /// The codec.
    #[must_use]
    pub const fn codec(self) -> CompressionType {
        self.codec
    }

    /// Compresses `input` and appends it to `output`.
    pub fn compress(self, input: &[u8], output: &mut Vec<u8>) {
        const INFALLIBLE: &str = "writing to memory does not fail";
        match self.codec {
            CompressionType::None => output.extend_from_slice(input),
            CompressionType::Gzip => {
                let level = match u32::try_from(self.level) {
                    Ok(level) => flate2::Compression::new(level),
                    Err(_) => flate2::Compression::default(),
                };
                let mut encoder = flate2::write::GzEncoder::new(output, level);
                encoder.write_all(input).expect(INFALLIBLE);
                encoder.finish().expect(INFALLIBLE);
            }
            CompressionType::Snappy => snappy::compress(input, output),
            CompressionType::Lz4 => lz4::compress(input, output),
            CompressionType::Zstd => {
                let compressed = zstd::bulk::compress(input, self.level).expect("the level is in range");
                output.extend_from_slice(&compressed);
            }
        }
    }
}

/// Why the body of a batch could not be decompressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    /// The attributes contain an unknown codec.
    #[error("the batch uses an unknown compression codec")]
    UnknownCodec,
    /// The body is not valid for this codec, or is truncated.
    #[error("the batch's records cannot be decompressed as {codec}")]
    Corrupt {
        /// The codec.
        codec: CompressionType,
    },
    /// The decompressed body is larger than the limit.
    #[error("the batch's records decompress to more than {limit} bytes")]
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
}

/// Decompresses `body`. If it is not compressed, the result borrows from it.
///
/// # Errors
/// [`DecompressError::Corrupt`], or [`DecompressError::TooLarge`] if the output would exceed `limit` bytes. Memory use
/// stays below twice `limit` plus a constant, whatever the bytes announce.
pub fn decompress(codec: CompressionType, body: &[u8], limit: usize) -> Result<Cow<'_, [u8]>, DecompressError> {
    decompress_with(codec, body, limit, true)
}

/// The same. `has_right_frames` is whether to check the checksum in the header of an LZ4 frame: old clients wrote a
/// wrong one.
pub(super) fn decompress_with(
    codec: CompressionType,
    body: &[u8],
    limit: usize,
    has_right_frames: bool,
) -> Result<Cow<'_, [u8]>, DecompressError> {
    let output = match codec {
        CompressionType::None => return Ok(Cow::Borrowed(body)),
        CompressionType::Gzip => read_to_end(flate2::bufread::MultiGzDecoder::new(body), limit),
        CompressionType::Snappy => snappy::decompress(body, limit),
        CompressionType::Lz4 => lz4::decompress(body, limit, has_right_frames),
        CompressionType::Zstd => decompress_zstd(body, limit),
    };
    output.map(Cow::Owned).map_err(|problem| match problem {
        Problem::Corrupt => DecompressError::Corrupt { codec },
        Problem::TooLarge => DecompressError::TooLarge { limit },
    })
}

/// A [`DecompressError`] without codec and limit.
enum Problem {
    Corrupt,
    TooLarge,
}

fn read_to_end(mut from: impl Read, limit: usize) -> Result<Vec<u8>, Problem> {
    const STEP_MIN: usize = 16 * 1024;
    let mut output = Vec::new();
    let mut length = 0;
    loop {
        if length == output.len() {
            // One byte more than the limit shows that there is more.
            let step = length.max(STEP_MIN).min((limit - length).saturating_add(1));
            output.resize(length + step, 0);
        }
        match from.read(&mut output[length..]) {
            Ok(0) => {
                output.truncate(length);
                return Ok(output);
            }
            Ok(count) => length += count,
            Err(_) => return Err(Problem::Corrupt),
        }
        if length > limit {
            return Err(Problem::TooLarge);
        }
    }
}

thread_local! {
    /// Creating a context takes 160 KB and more work than a small batch. A context keeps nothing between calls.
    static ZSTD: RefCell<zstd::zstd_safe::DCtx<'static>> = RefCell::new(zstd::zstd_safe::DCtx::create());
}

/// Decompresses whole frames directly into the output, which then also serves as the window, so a frame that announces
/// a window of gigabytes costs nothing. If the size is unknown, this tries again with a larger output, which takes at
/// most a third more work.
fn decompress_zstd(body: &[u8], limit: usize) -> Result<Vec<u8>, Problem> {
    use zstd::zstd_safe;

    /// The result of zstd if the output is full: its error 70, as a negative `size_t`.
    const OUTPUT_TOO_SMALL: usize = 0usize.wrapping_sub(70);
    /// A block has a header of three bytes, and at most this much content.
    const BLOCK_SIZE_MAX: usize = 128 * 1024;

    // The announced size is that of one frame. Damaged bytes may announce more than there is.
    let announced = match zstd_safe::get_frame_content_size(body).map_err(|_| Problem::Corrupt)? {
        Some(size) if zstd_safe::find_frame_compressed_size(body) == Ok(body.len()) => {
            usize::try_from(size).unwrap_or(usize::MAX)
        }
        _ => usize::MAX,
    };
    let possible = announced.min((body.len() / 3).saturating_mul(BLOCK_SIZE_MAX));
    // Expect at most the compression ratio of ordinary data.
    let plausible = body.len().saturating_mul(8).saturating_add(16 * 1024);
    let mut room = possible.min(plausible).min(limit);
    loop {
        let mut output = Vec::with_capacity(room);
        match ZSTD.with_borrow_mut(|context| context.decompress(&mut output, body)) {
            Ok(_) if output.len() > limit => return Err(Problem::TooLarge),
            Ok(_) => return Ok(output),
            Err(OUTPUT_TOO_SMALL) if room < possible.min(limit) => {
                room = room.max(1024).saturating_mul(4).min(possible).min(limit);
            }
            Err(OUTPUT_TOO_SMALL) if limit < possible => return Err(Problem::TooLarge),
            Err(_) => return Err(Problem::Corrupt),
        }
    }
}

#[cfg(test)]
mod tests;
