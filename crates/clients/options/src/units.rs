//! Options that take a duration. A number alone means seconds.

use std::time::Duration;

/// `--timeout`.
pub fn timeout(text: &str) -> Result<Duration, String> {
    at_most(text, Duration::from_secs(3600), "1h")
}

/// `--transaction-timeout`. The protocol has 31 bits for its milliseconds.
pub fn transaction_timeout(text: &str) -> Result<Duration, String> {
    at_most(text, Duration::from_millis(i32::MAX as u64), "24d")
}

/// A time limit.
pub fn limit(text: &str) -> Result<Duration, String> {
    at_most(text, Duration::from_secs(365 * 86_400), "365d")
}

fn at_most(text: &str, max: Duration, max_text: &str) -> Result<Duration, String> {
    let duration = tools_common::units::duration(text, Duration::from_secs(1)).map_err(|error| error.to_string())?;
    if duration.is_zero() || duration > max {
        Err(format!("expected a duration from 1ms to {max_text}"))
    } else {
        Ok(duration)
    }
}
