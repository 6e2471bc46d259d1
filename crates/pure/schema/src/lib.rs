//! Schemas in Avro, JSON Schema and Protobuf: parses, prints and compares them, and decodes and encodes their records.
//!
//! - [`Schema`]: the same operations for all formats. `avro`, `json_schema` and `protobuf` carry them out.
//! - [`Change`]: how two versions differ, and whether that breaks a reader.
//! - [`Sink`]: takes a decoded record as events. [`PlainJson`] writes them as JSON that is alike for all formats.
//! - [`Shape`]: the fields and types of these events.
//! - [`framing`]: how a record names its schema.
//! - [`json`]: JSON that keeps its numbers as they were written. `time` and `decimal` are the text of such values.
//!
//! Work whose output can be much larger than its input draws on the current [`budget`] account, if there is one.
//!
//! Pure: no IO, no clock, no randomness. Nothing that a schema refers to is fetched.

mod avro;
mod change;
mod decimal;
mod error;
pub mod framing;
pub mod json;
mod json_schema;
mod memory;
mod number;
mod plain;
mod protobuf;
mod schema;
mod shape;
mod sink;
pub mod time;

pub use change::{Change, Direction, Policy};
pub use decimal::compare_numbers;
pub use error::{Invalid, Undecodable, Unfit};
pub use plain::{JsonKey, PlainJson};
pub use schema::{Dialect, Format, Schema};
pub use shape::{Annotation, Field, Shape};
pub use sink::{Discard, Full, Nested, Scalar, Sink};

/// How deep the types of a schema may nest in its text.
pub const SCHEMA_DEPTH_MAX: usize = 100;

/// How deep the values of a record may nest. A recursive type has no limit of its own.
pub const VALUE_DEPTH_MAX: usize = 256;

/// The size of a decoded record. An array of nulls can claim 2^60 items in ten bytes.
pub const DECODED_BYTES_MAX: usize = 64 << 20;

/// A hash map with a defined order.
pub(crate) type Map<K, V> = indexmap::IndexMap<K, V, foldhash::fast::FixedState>;
pub(crate) type Set<K> = indexmap::IndexSet<K, foldhash::fast::FixedState>;
