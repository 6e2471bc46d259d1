//! Record batches. Producers send, disks store and consumers fetch the same bytes.
//!
//! A batch of format v2 is a header of 61 bytes, followed by records that may be compressed together:
//!
//! ```text
//!      0             8       12        16      17    21           23                  27
//!      ┌─────────────┬───────┬─────────┬───────┬─────┬────────────┬───────────────────┬─ ─ ─
//!      │ base offset │ batch │ leader  │ magic │ CRC │ attributes │ last offset delta │
//!      │             │ length│ epoch   │  = 2  │     │            │                   │
//!      └─────────────┴───────┴─────────┴───────┴─────┴────────────┴───────────────────┴─ ─ ─
//!      ╰──── the broker's: placement ──╯             ╰──── the producer's: CRC-32C covers it, to the end ─ ─ ─
//!
//!       27               35              43            51               53              57             61
//!  ─ ─ ─┬────────────────┬───────────────┬─────────────┬────────────────┬───────────────┬──────────────┬─ ─ ─ ─ ─
//!       │ base timestamp │ max timestamp │ producer id │ producer epoch │ base sequence │ record count │ records
//!  ─ ─ ─┴────────────────┴───────────────┴─────────────┴────────────────┴───────────────┴──────────────┴─ ─ ─ ─ ─
//!
//! attributes   0–2 compression   3 LogAppendTime   4 transactional   5 control   6 base timestamp is delete horizon
//!
//! record       length · attributes · timestamp delta · offset delta · key · value · header count · (key · value)*
//!              all lengths, deltas and counts zigzag varints; a length of -1 is null
//! ```
//!
//! The important point is that the fields a leader sets (base offset and leader epoch) come *before* the CRC, which
//! does not cover them, and that everything inside a batch is relative to them. So a leader stores a batch as it
//! arrived, with only sixteen bytes changed, and the producer's checksum stays valid all the way to the consumer.
//!
//! - [`batch`]: the header, views of batches, and the changes that a broker makes.
//! - [`record`]: the records of an uncompressed body.
//! - [`compression`]: the codecs, with limits when they decompress.
//! - [`builder`]: builds batches.
//! - [`control`]: the types of records that are not for consumers.
//! - [`legacy`]: batches of the formats before v2, in old logs.
//! - [`validate`]: the checks of a leader before it accepts a batch.
//!
//! Source: Kafka `DefaultRecordBatch`, `DefaultRecord`; KIP-98 (format v2), KIP-534 (delete horizon).

mod attributes;
pub mod batch;
pub mod builder;
pub mod compression;
pub mod control;
pub mod legacy;
pub mod record;
pub mod schema_ids;
pub mod validate;

pub use attributes::{Attributes, TimestampType};
pub use batch::{BatchError, BatchHeader, HEADER_SIZE, RecordBatch, next_batch};
pub use builder::BatchBuilder;
pub use compression::{Compression, CompressionType, DecompressError};
pub use control::ControlRecordType;
pub use legacy::{StoredBatch, next_stored};
pub use record::{Header, Headers, Record, RecordError, Records};
pub use validate::{Rules, ValidatedBatch, ValidationPolicy, validate_produce};

#[cfg(test)]
mod tests;
