//! Systematic tests of what the storage engine guarantees.
//!
//! - [`crash`]: workloads on the simulated disk, with a crash at every change of it.
//! - [`model`]: the log compared with a simple list of batches and their epochs.
//! - [`damage`]: changed bytes in any file of a log directory.
//! - [`full_disk`]: a disk that is full at each single write.
//! - [`switches`]: known bugs of other storage engines, switched on one at a time; some check must notice each.
//!
//! `docs/development/testing.md` explains the method.

extern crate milena_storage as storage;

mod crash;
mod damage;
mod full_disk;
mod model;
mod mover;
mod node;
mod switches;
