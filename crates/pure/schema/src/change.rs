//! How a new version of a schema differs from an old one.

/// Which schema reads the records of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Readers with the new schema get records that were written with the old one.
    Backward,
    /// Readers with the old schema get records that were written with the new one.
    Forward,
}

/// The config `compatibilityPolicy`. Only JSON Schema looks at it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// Assumes that records have only the properties that their schema names.
    Lenient,
}

/// One difference, as seen in one direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The field or type: `Order.currency`.
    pub path: String,
    /// For programs, in the words of the format's own tools: `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub kind: &'static str,
    /// A sentence without a full stop, from old to new, and the same in both directions: `Order.currency is new and has
    /// no default`.
    pub what: String,
    /// What to do in the new schema, if the change breaks the reader: `Give it one`. Also without a full stop.
    pub helps: Option<String>,
}

impl Change {
    #[must_use]
    pub fn breaks(&self) -> bool {
        self.helps.is_some()
    }
}

/// Collects changes. It keeps a bounded number of each sort, so harmless ones never crowd out one that breaks.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    breaking: Vec<Change>,
    harmless: Vec<Change>,
}

impl Changes {
    const EACH_MAX: usize = 200;

    pub(crate) fn add(&mut self, change: Change) {
        let list = if change.breaks() { &mut self.breaking } else { &mut self.harmless };
        let bytes = 2 * (change.path.len() + change.what.len() + change.helps.as_ref().map_or(0, String::len));
        if list.len() < Self::EACH_MAX && !list.contains(&change) && budget::charge(bytes).is_ok() {
            list.push(change);
        }
    }

    /// Those that break come first.
    pub(crate) fn finish(mut self) -> Vec<Change> {
        self.breaking.append(&mut self.harmless);
        self.breaking
    }
}
