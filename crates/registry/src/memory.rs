//! How the registry draws on the memory budget of the request that it serves.

use budget::{Account, Exceeded};
use schema::{Full, Nested, Scalar, Sink, Undecodable};
use serde_json::Value;

use crate::{ApiError, Code};

/// The memory of a parsed JSON value with its key, besides their text.
pub(crate) const VALUE_BYTES: usize = 160;

impl From<Exceeded> for ApiError {
    fn from(error: Exceeded) -> Self {
        let code = if error == Exceeded::Busy { Code::BUSY } else { Code::REQUEST_TOO_LARGE };
        code.because(format!("Cannot serve the request: {error}."))
    }
}

/// Runs `work` in an account, and discards its result if the budget was busy. A schema that could not be parsed for
/// that reason looks invalid or different, which would give a wrong verdict or a duplicate version.
pub(crate) fn unless_busy<T>(account: &Account, work: impl FnOnce() -> T) -> Result<T, ApiError> {
    match account.enter(|| budget::watch(work)) {
        (_, Some(Exceeded::Busy)) => Err(Exceeded::Busy.into()),
        (result, _) => Ok(result),
    }
}

/// An estimate of the memory of parsed JSON.
pub(crate) fn footprint(value: &Value) -> usize {
    VALUE_BYTES
        + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(footprint).sum(),
            Value::Object(members) => members.iter().map(|(key, value)| key.len() + footprint(value)).sum(),
            _ => 0,
        }
}

/// Counts the values of a JSON text without parsing it. Fails with `TooLarge` beyond `max`.
pub(crate) fn count_values(json: &[u8], max: usize) -> Result<usize, Undecodable> {
    let mut counter = Counter { count: 0, max };
    schema::json::decode(json, &mut counter).map(|()| counter.count)
}

struct Counter {
    count: usize,
    max: usize,
}

impl Sink for Counter {
    fn scalar(&mut self, _: Scalar<'_>) -> Result<(), Full> {
        self.count += 1;
        if self.count > self.max { Err(Full) } else { Ok(()) }
    }

    fn begin(&mut self, _: Nested) -> Result<(), Full> {
        self.scalar(Scalar::Null)
    }

    fn field(&mut self, _: &str) -> Result<bool, Full> {
        Ok(true)
    }

    fn end(&mut self, _: Nested) -> Result<(), Full> {
        Ok(())
    }
}
