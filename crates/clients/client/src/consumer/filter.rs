//! Selects records by their key and their value.

use super::ConsumedRecord;
use crate::search::Needle;

/// Conditions that a record must all meet. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    key: Option<Needle>,
    in_key: Option<Needle>,
    in_value: Option<Needle>,
}

impl Filter {
    /// Takes the records whose key is `key`, and that have `in_key` in their key and `in_value` in their value.
    #[must_use]
    pub fn new(key: Option<&str>, in_key: Option<&str>, in_value: Option<&str>, ignores_case: bool) -> Self {
        let [key, in_key, in_value] = [key, in_key, in_value].map(|text| Some(Needle::new(text?, ignores_case)));
        Self { key, in_key, in_value }
    }

    /// Whether it takes a record.
    #[must_use]
    pub fn takes(&self, record: &ConsumedRecord) -> bool {
        self.takes_parts([record.key.as_deref(), record.value.as_deref()])
    }

    /// Whether it takes a record with this key and this value.
    #[must_use]
    pub fn takes_parts(&self, [key, value]: [Option<&[u8]>; 2]) -> bool {
        let has = |part: Option<&[u8]>, text: &Option<Needle>| {
            text.as_ref().is_none_or(|text| part.is_some_and(|part| text.find(part).is_some()))
        };
        self.key.as_ref().is_none_or(|wanted| key.is_some_and(|key| wanted.equals(key)))
            && has(key, &self.in_key)
            && has(value, &self.in_value)
    }
}
