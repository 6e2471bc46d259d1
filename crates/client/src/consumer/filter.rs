//! Selects records by their key and their value.

use memchr::memmem::Finder;

use super::ConsumedRecord;

/// Conditions that a record must all meet. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    key: Option<Vec<u8>>,
    in_key: Option<Finder<'static>>,
    in_value: Option<Finder<'static>>,
}

impl Filter {
    /// Takes the records whose key is `key`, and that have `in_key` in their key and `in_value` in their value.
    #[must_use]
    pub fn new(key: Option<&str>, in_key: Option<&str>, in_value: Option<&str>) -> Self {
        let finder = |text: &str| Finder::new(text.as_bytes()).into_owned();
        Self { key: key.map(|key| key.as_bytes().to_vec()), in_key: in_key.map(finder), in_value: in_value.map(finder) }
    }

    /// Whether it takes a record.
    #[must_use]
    pub fn takes(&self, record: &ConsumedRecord) -> bool {
        self.takes_parts([record.key.as_deref(), record.value.as_deref()])
    }

    /// Whether it takes a record with this key and this value.
    #[must_use]
    pub fn takes_parts(&self, [key, value]: [Option<&[u8]>; 2]) -> bool {
        let has = |part: Option<&[u8]>, text: &Option<Finder<'_>>| {
            text.as_ref().is_none_or(|text| part.is_some_and(|part| text.find(part).is_some()))
        };
        (self.key.is_none() || key == self.key.as_deref()) && has(key, &self.in_key) && has(value, &self.in_value)
    }
}
