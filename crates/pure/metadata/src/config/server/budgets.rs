//! Sizes a node's thread pools and buffers for its machine.
//!
//! A limit that suits two cores throttles a large server, so such limits are derived here instead of being constants.
//! Callers wait when a budget is exhausted. `storage::disk::OpenFileLimits` divides file descriptors in the same way.

const MIB: u64 = 1024 * 1024;

/// The resources that the process may use. The driver detects them, including container limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// CPU cores.
    pub cores: usize,
    /// Physical memory.
    pub memory_bytes: u64,
}

/// A small fixed machine, so that simulations do not depend on their host.
impl Default for Machine {
    fn default() -> Self {
        Self { cores: 2, memory_bytes: 4096 * MIB }
    }
}

impl Machine {
    /// The threads that serve client connections. With more threads than cores, a few can block on a disk without
    /// being replaced.
    #[must_use]
    pub fn client_threads(self) -> usize {
        self.cores.max(4)
    }

    /// How many fetch responses from leaders can be written at once. Writers mostly wait for disks, so a small machine
    /// needs more of them than it has cores.
    #[must_use]
    pub fn follower_writers(self) -> usize {
        self.cores.max(8)
    }

    /// The memory for incoming requests, unless `queued.max.request.bytes` is set.
    #[must_use]
    pub fn request_bytes(self) -> u64 {
        (self.memory_bytes / 8).clamp(128 * MIB, 512 * MIB * self.cores.div_ceil(8).max(1) as u64)
    }

    /// The memory by which all replica fetches together may exceed their initial sizes.
    #[must_use]
    pub fn extra_fetch_bytes(self) -> usize {
        usize::try_from((self.memory_bytes / 32).min(1024 * MIB)).unwrap_or(usize::MAX)
    }

    /// The upper limit of the memory for cached segment indexes, in all log directories together. It fills on demand.
    #[must_use]
    pub fn index_cache_bytes(self) -> usize {
        usize::try_from((self.memory_bytes / 64).max(48 * MIB)).unwrap_or(usize::MAX)
    }

    /// The upper limit of `milena.remote.cache.bytes`.
    #[must_use]
    pub fn remote_cache_bytes_max(self) -> u64 {
        self.memory_bytes / 4
    }
}
