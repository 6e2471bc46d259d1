//! Detects the cores and memory that this process may use.

use std::{num::NonZero, thread};

use metadata::config::server::Machine;

use crate::platform;

pub(super) fn detect() -> Machine {
    Machine {
        cores: thread::available_parallelism().map_or(1, NonZero::get),
        // This only sizes buffers and caches, so a small machine is a safe assumption.
        memory_bytes: platform::memory_bytes().unwrap_or(Machine::default().memory_bytes),
    }
}
