//! Why internal topics of Kafka Streams applications could not be created.
//!
//! Each thread of an application sends heartbeats, and each could trigger another attempt. The failures kept here
//! report the reason in heartbeat responses, and space out the attempts.
//!
//! Source: Kafka `ExpiringErrorCache`, `KafkaApis.handleStreamsGroupHeartbeat`.

use std::{fmt::Write as _, sync::Arc};

use protocol::{ErrorCode, messages::create_topics::CreatableTopicResult, sorted::SortedMap, types::Monotonic};

/// The most failures to keep. Topics beyond that are retried with each heartbeat.
const FAILURES_MAX: usize = 1_000;

/// The most failures that one heartbeat's response names.
const NAMED_MAX: usize = 3;

/// Why a topic could not be created.
#[derive(Clone, Debug)]
struct Failure {
    /// The earliest time for another attempt.
    again_at: Monotonic,
    reason: Arc<str>,
}

/// See the [module](self). Copies share the failures until one changes.
#[derive(Clone, Debug, Default)]
pub struct Failures(Arc<SortedMap<String, Failure>>);

impl Failures {
    /// Whether it is too early for another attempt to create the topic.
    pub(super) fn is_resting(&self, name: &str, now: Monotonic) -> bool {
        self.0.get(name).is_some_and(|failure| now < failure.again_at)
    }

    /// Notes the result for a topic. After a failure, the topic rests for `rest_ms`.
    pub(super) fn note(&mut self, result: &CreatableTopicResult<'_>, rest_ms: u64, now: Monotonic) {
        let name = result.name.to_text();
        let is_made = [ErrorCode::NONE, ErrorCode::TOPIC_ALREADY_EXISTS].contains(&result.error_code);
        if is_made && !self.0.contains_key(&*name) {
            return;
        }
        let failures = Arc::make_mut(&mut self.0);
        failures.remove(&*name);
        if is_made {
            return;
        }
        if failures.len() >= FAILURES_MAX {
            failures.retain(|_, failure| now < failure.again_at);
        }
        if failures.len() < FAILURES_MAX {
            let given = result.error_message.as_ref().filter(|reason| !reason.is_empty());
            let reason = given.map_or_else(|| result.error_code.message().into(), |reason| reason.to_text().into());
            failures.insert(name.into_owned(), Failure { again_at: now.plus_ms(rest_ms), reason });
        }
    }

    /// The text about `missing` topics that could not be created, for a heartbeat's response. It begins as Kafka's
    /// does.
    #[must_use]
    pub fn text(&self, missing: &[Arc<str>]) -> Option<String> {
        let mut failed = missing.iter().filter_map(|name| Some((name, &self.0.get(&**name)?.reason))).peekable();
        failed.peek()?;
        let mut text = String::from("; Creation failed: ");
        for (at, (name, reason)) in failed.by_ref().take(NAMED_MAX).enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            let _ = write!(text, "{comma}{name} ({reason})");
        }
        match failed.count() {
            0 => text.push('.'),
            more => _ = write!(text, " and {more} more."),
        }
        Some(text)
    }
}
