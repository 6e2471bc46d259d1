//! Coverage marks, which show that simulated faults reach the code that is supposed to handle them.

/// Records that a recovery branch was reached. The name is `subsystem.what-happens`.
///
/// `cargo xtask explore` finds every mark in the source, and fails if no seed reaches it. A plan can also inject a
/// fault right after a mark.
#[macro_export]
macro_rules! mark {
    ($name:literal) => {
        $crate::marks::reach($name)
    };
}

#[cfg(feature = "bugs")]
thread_local! {
    /// `None` unless the thread [collects](take) marks, so that those of a real node do not accumulate.
    static REACHED: std::cell::RefCell<Option<Vec<&'static str>>> = const { std::cell::RefCell::new(None) };
}

#[doc(hidden)]
#[cfg(not(feature = "bugs"))]
#[inline]
pub const fn reach(_name: &'static str) {}

#[doc(hidden)]
#[cfg(feature = "bugs")]
pub fn reach(name: &'static str) {
    REACHED.with_borrow_mut(|reached| reached.iter_mut().for_each(|reached| reached.push(name)));
}

/// Returns the marks that this thread has reached since the last call. The first call starts the collection.
#[cfg(feature = "bugs")]
pub fn take() -> Vec<&'static str> {
    REACHED.replace(Some(Vec::new())).unwrap_or_default()
}
