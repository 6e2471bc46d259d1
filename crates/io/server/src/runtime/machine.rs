//! Detects the cores and memory that this process may use.

use std::{fs, num::NonZero, thread};

use metadata::config::server::Machine;

/// The memory limits of cgroup v2 and v1. Without a limit, they contain `max` or a huge number.
const MEMORY_LIMITS: [&str; 2] = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

pub(super) fn detect() -> Machine {
    let host = rustix::system::sysinfo();
    let limits = MEMORY_LIMITS.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    Machine {
        cores: thread::available_parallelism().map_or(1, NonZero::get),
        memory_bytes: limits.fold(host.totalram.saturating_mul(host.mem_unit.into()), u64::min),
    }
}
