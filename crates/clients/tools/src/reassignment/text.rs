//! Formatting shared by this module's messages.

pub(super) use tools_common::human::abridged;

use std::time::Duration;

use tools_common::human;

pub(super) fn plural<'a>(count: usize, one: &'a str, many: &'a str) -> &'a str {
    if count == 1 { one } else { many }
}

pub(super) fn counted(count: impl TryInto<i64>, noun: &str) -> String {
    human::counted(count.try_into().unwrap_or(i64::MAX), noun)
}

pub(super) fn size(bytes: u64) -> String {
    human::size(bytes.try_into().unwrap_or(i64::MAX))
}

pub(super) fn duration(duration: Duration) -> String {
    human::duration(duration.as_millis() as u64)
}
