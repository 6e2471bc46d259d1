//! Sums of which parts may be unknown.

/// A sum of the parts that are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Total {
    pub known: i64,
    /// Whether all parts are known.
    pub is_whole: bool,
}

impl Total {
    pub const UNKNOWN: Self = Self { known: 0, is_whole: false };

    /// The sum, unless a part is unknown.
    #[must_use]
    pub fn exact(self) -> Option<i64> {
        self.is_whole.then_some(self.known)
    }

    /// A sort key. A lower bound ranks above an exact sum of the same value, so unknown ranks above 0.
    #[must_use]
    pub fn rank(self) -> (i64, bool) {
        (self.known, !self.is_whole)
    }

    /// Adds up the parts; `None` if there are none.
    pub fn of(parts: impl IntoIterator<Item = Option<i64>>) -> Option<Self> {
        let parts = parts.into_iter().map(|part| Self { known: part.unwrap_or(0), is_whole: part.is_some() });
        parts.reduce(|a, b| Self { known: a.known + b.known, is_whole: a.is_whole && b.is_whole })
    }

    /// The sum for people, such as `at least 12`; `None` if nothing is known about it.
    pub fn show(self, show: fn(i64) -> String) -> Option<String> {
        match (self.known, self.is_whole) {
            (known, true) => Some(show(known)),
            (0, false) => None,
            (known, false) => Some(format!("at least {}", show(known))),
        }
    }
}
