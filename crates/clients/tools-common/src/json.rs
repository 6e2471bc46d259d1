//! Results as JSON. Programs rely on its keys, so they stay the same from release to release.

use protocol::types::{BrokerId, TopicPartition};
use serde_json::{Value, json};

mod admin;

/// A result that programs can read.
pub trait ToJson {
    fn to_json(&self) -> Value;
}

/// The result of an operation on several topics, groups or transactions.
#[derive(Debug)]
pub struct List<T> {
    /// The name of the items in JSON.
    key: &'static str,
    pub items: Vec<T>,
    /// Whether there may be more; `None` if the user has named the items.
    pub may_be_incomplete: Option<bool>,
}

impl<T> List<T> {
    pub fn new(key: &'static str, items: Vec<T>) -> Self {
        Self { key, items, may_be_incomplete: None }
    }

    /// Makes it a list of all items, and says whether there may be more.
    #[must_use]
    pub fn of_all(self, may_be_incomplete: bool) -> Self {
        Self { may_be_incomplete: Some(may_be_incomplete), ..self }
    }
}

impl<T: ToJson> ToJson for List<T> {
    fn to_json(&self) -> Value {
        let doubt = self.may_be_incomplete.map(|may| ("may_be_incomplete", Value::from(may)));
        [(self.key, self.items.to_json())].into_iter().chain(doubt).collect()
    }
}

impl<T: ToJson> ToJson for [T] {
    fn to_json(&self) -> Value {
        self.iter().map(T::to_json).collect()
    }
}

impl ToJson for BrokerId {
    fn to_json(&self) -> Value {
        self.0.into()
    }
}

impl ToJson for TopicPartition {
    fn to_json(&self) -> Value {
        json!({ "topic": self.topic, "partition": self.partition })
    }
}
