//! How the registry draws on the memory budget of the request that it serves.

use std::future::poll_fn;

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

/// Runs a comparison with stored versions, and discards its result if it ran out of memory.
pub(crate) fn compared<T>(work: impl FnOnce() -> T) -> Result<T, ApiError> {
    let (result, failure) = budget::watch(work);
    failure.map_or(Ok(result), |error| Err(not_compared(error)))
}

/// Runs a search of stored versions. A match always holds, but a miss only if memory did not run out.
pub(crate) fn searched<T>(work: impl FnOnce() -> Option<T>) -> Result<Option<T>, ApiError> {
    match budget::watch(work) {
        (None, Some(error)) => Err(not_compared(error)),
        (found, _) => Ok(found),
    }
}

fn not_compared(error: Exceeded) -> ApiError {
    ApiError::from(error).code.because(format!("Cannot compare the schema with a stored version: {error}."))
}

/// [`budget::watch`] for a future.
pub(crate) async fn watched<T>(work: impl Future<Output = T>) -> (T, Option<Exceeded>) {
    let (mut work, mut worst) = (Box::pin(work), None::<Exceeded>);
    poll_fn(|cx| {
        let (poll, failure) = budget::watch(|| work.as_mut().poll(cx));
        worst = worst.max(failure);
        poll.map(|result| (result, worst))
    })
    .await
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
