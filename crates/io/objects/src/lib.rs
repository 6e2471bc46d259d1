//! Object stores as a [`Disk`](storage::Disk): S3, Google Cloud Storage and Azure.
//!
//! The remote store of tiered topics (in `tiered-storage`) works on a `Disk`. With this crate, it may be
//! an object store, with the same files as in a folder:
//!
//! ```text
//! s3://bucket/prefix/kafka-tiered-storage/orders-0-MWJ6HFTfRYy67jzwZdeqSQ/00000000000000000000-tqimKeZwStOEOwRzT3L5oQ.log
//! ```
//!
//! - [`disk`]: the operations on names.
//! - [`upload`]: a new file. It is uploaded while it is written.
//! - [`object`]: a file in the store. Its bytes can be read after they were fetched.
//! - [`cache`]: what was fetched, in memory.
//! - [`store`]: from a URL and environment variables to a store.
//! - [`client`]: the requests, and how long to wait for them; [`uplink`] knows that for uploads.
//! - [`failure`]: the library's errors, for people.
//! - [`bucket`] and [`signer`]: for the tables of `milena-lake`, which is async itself.
//!
//! Nothing here uses a disk of this machine. Copies are what empties a full disk, and the partitions of one disk must
//! not depend on another one.
//!
//! The library is async, and a node is not. Its tasks run on two threads of their own ([`tasks`]), and callers
//! wait for them.

mod bucket;
mod cache;
mod client;
mod disk;
mod failure;
mod object;
mod signer;
mod store;
mod tasks;
#[cfg(test)]
mod tests;
mod uplink;
mod upload;

pub use bucket::{Bucket, Listed};
pub use client::Timeouts;
pub use disk::ObjectDisk;
pub use signer::Signer;
pub use store::{Settings, StoreUrlError, set_cryptography};
