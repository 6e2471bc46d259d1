//! Counts the entries that a thread visits in large collections.
//!
//! Tests use the count to verify that an operation does not scan unrelated state. Unlike CPU time, it is the same on
//! every machine. Iterators of [`sorted`](crate::sorted) collections report here, and so must any other collection that
//! grows with the cluster.
//!
//! Without the test-only `bugs` feature, counting compiles to nothing.

#[cfg(feature = "bugs")]
thread_local! {
    static VISITED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Reports that this thread visited `entries` entries.
#[inline]
#[cfg_attr(not(feature = "bugs"), expect(unused_variables, reason = "only tests count"))]
pub fn add(entries: usize) {
    #[cfg(feature = "bugs")]
    VISITED.set(VISITED.get().wrapping_add(entries));
}

/// Runs `work`, and returns how many entries it visited on this thread.
#[cfg(feature = "bugs")]
pub fn count(work: impl FnOnce()) -> usize {
    let before = VISITED.get();
    work();
    VISITED.get().wrapping_sub(before)
}
