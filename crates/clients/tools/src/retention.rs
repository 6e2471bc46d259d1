//! Answers "what would this retention policy delete?" for config changes and imports.
//!
//! Counts are upper bounds: they count offsets, and brokers delete only whole segments. Planning never fails, because
//! an operator must be able to change retention during an outage. A plan lists what it could not determine instead.

use std::time::Duration;

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigResource},
    cluster::Topic,
    instant,
};
pub use metadata::config::retention::RetentionPolicy;
use metadata::config::{TopicConfig, topic::TimestampType};
use protocol::types::Timestamp;
use serde_json::{Value, json};
use tools_common::{ToJson, error::message};

use self::configs::Defaults;

mod configs;
mod estimate;
mod warning;

pub(crate) use configs::policy_names;
pub use warning::{RetentionWarning, age_limit};

/// The longest wait for each step of planning.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// The default of `log.retention.check.interval.ms`.
const DEFAULT_GRACE_MS: u64 = 300_000;

/// How long the brokers wait before they enforce a stricter policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grace {
    /// A broker has a nearly full disk.
    Skipped,
    /// A broker has no grace period: it runs Apache Kafka or an earlier Milena.
    Unsupported,
    #[default]
    Unknown,
    Millis(u64),
}

/// What a policy would delete from one topic.
#[derive(Clone, Debug)]
pub struct TopicLoss {
    pub topic: Topic,
    /// The limits in question. For a config change, only those that become stricter.
    pub policy: RetentionPolicy,
    /// Whether the topic has been compacted, so that an old record may be the last value of its key.
    pub is_compacted: bool,
    is_tiered: bool,
    /// How many records are beyond `retention.ms` or `retention.bytes`.
    pub expired: i64,
    /// How many other records compaction would examine. Only reading them shows which ones it removes.
    pub compactable: i64,
    /// Whether these counts cover all partitions.
    pub is_complete: bool,
    /// The groups that have not read all of these records, and how many each has left.
    pub unread: Vec<(String, i64)>,
}

impl TopicLoss {
    fn new(topic: Topic, policy: RetentionPolicy, current: &TopicConfig) -> Self {
        let (is_compacted, is_tiered) = (current.cleanup_compact, current.remote_storage);
        Self {
            topic,
            policy,
            is_compacted,
            is_tiered,
            expired: 0,
            compactable: 0,
            is_complete: true,
            unread: Vec::new(),
        }
    }

    /// How many records may be deleted, in the partitions that could be checked.
    #[must_use]
    pub fn records(&self) -> i64 {
        self.expired.saturating_add(self.compactable)
    }

    /// Whether retention would delete values that compaction keeps.
    #[must_use]
    pub fn loses_last_values(&self) -> bool {
        self.is_compacted && self.policy.ms.or(self.policy.bytes).is_some()
    }
}

/// What retention would delete.
#[derive(Clone, Debug, Default)]
pub struct RetentionPlan {
    /// The largest loss first.
    pub topics: Vec<TopicLoss>,
    pub grace: Grace,
    /// Why more records may be deleted.
    pub unknown: Vec<String>,
    /// Why more groups may be affected.
    pub unknown_groups: Vec<String>,
}

impl RetentionPlan {
    /// The effect of changing a topic's configs or the brokers' defaults. `None` if no policy becomes stricter.
    pub async fn of_change(admin: &Admin, resource: &ConfigResource, changes: &[ConfigChange]) -> Option<Self> {
        let mut plan = match configs::tightened(admin, resource, changes).await {
            Ok(plan) => plan,
            Err(why) => Self { unknown: vec![why], ..Self::default() },
        };
        // Records keep aging during the grace period.
        let delay_ms = match plan.grace {
            Grace::Millis(ms) => ms,
            Grace::Skipped => 0,
            Grace::Unsupported | Grace::Unknown => DEFAULT_GRACE_MS,
        };
        plan.estimate(admin, Timestamp(instant::now().0.saturating_add_unsigned(delay_ms))).await;
        (!plan.topics.is_empty() || !plan.unknown.is_empty()).then_some(plan)
    }

    /// What the next retention check deletes from a topic, after an import of expired records.
    pub async fn of_import(admin: &Admin, name: &str, expiry: &Expiry) -> Self {
        let mut plan = Self::default();
        let policy = RetentionPolicy { ms: Some(expiry.retention_ms()), ..RetentionPolicy::KEEP_ALL };
        match step(admin, admin.topics(Some(&[name]))).await {
            Ok(topics) => plan.topics.extend(topics.into_iter().map(|it| TopicLoss::new(it, policy, &expiry.config))),
            Err(why) => plan.unknown.push(why),
        }
        plan.estimate(admin, instant::now()).await;
        plan
    }

    /// Whether a person should confirm it.
    #[must_use]
    pub fn may_lose_records(&self) -> bool {
        !self.unknown.is_empty() || self.topics.iter().any(|loss| loss.records() > 0 || loss.loses_last_values())
    }
}

impl ToJson for RetentionPlan {
    fn to_json(&self) -> Value {
        let topics = self.topics.iter().map(|loss| {
            let groups =
                loss.unread.iter().map(|(group, records)| json!({ "group": group, "unread_records": records }));
            json!({
                "topic": loss.topic.name,
                "records": loss.is_complete.then_some(loss.expired),
                "compactable_records": loss.is_complete.then_some(loss.compactable),
                "groups": groups.collect::<Value>(),
            })
        });
        let grace_ms = match self.grace {
            Grace::Millis(ms) => Some(ms),
            Grace::Skipped | Grace::Unsupported => Some(0),
            Grace::Unknown => None,
        };
        json!({
            "topics": topics.collect::<Value>(),
            "grace_ms": grace_ms,
            "may_be_incomplete": !self.unknown.is_empty(),
            "groups_may_be_incomplete": !self.unknown.is_empty() || !self.unknown_groups.is_empty(),
        })
    }
}

/// The age at which a topic deletes records that keep their original timestamps.
#[derive(Clone, Debug)]
pub struct Expiry {
    config: TopicConfig,
    since: Timestamp,
    /// Whether the configs could not be read, so that this is Kafka's default.
    pub is_assumed: bool,
}

impl Expiry {
    /// `None` if the records' own timestamps do not matter. A topic that does not exist yet has the broker defaults.
    pub async fn of(admin: &Admin, topic: &str) -> Option<Self> {
        let known = configs::current(admin, topic).await;
        let is_assumed = known.is_none();
        let config = known.unwrap_or_else(|| Defaults::default().topic_config(&Default::default()));
        let ms = RetentionPolicy::of(&config).ms.filter(|_| config.timestamp_type == TimestampType::CreateTime)?;
        Some(Self { config, since: Timestamp(instant::now().0.saturating_sub(ms)), is_assumed })
    }

    #[must_use]
    pub fn retention_ms(&self) -> i64 {
        self.config.retention_ms
    }

    /// Whether a record has already expired. One without a timestamp ages from the time it is written.
    #[must_use]
    pub fn covers(&self, timestamp: Option<Timestamp>) -> bool {
        timestamp.is_some_and(|time| (0..self.since.0).contains(&time.0))
    }
}

/// Runs one step of planning. The error is the reason that the plan shows.
async fn step<T>(admin: &Admin, request: impl Future<Output = Result<T, AdminError>>) -> Result<T, String> {
    let limit = admin.cluster().options().connect.request_timeout.min(STEP_TIMEOUT);
    match tokio::time::timeout(limit, request).await {
        Ok(result) => result.map_err(|error| message(&error)),
        Err(_) => Err("the request timed out".to_owned()),
    }
}
