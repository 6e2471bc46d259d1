//! Facts about groups that Kafka's messages lack. Milena sends them in tagged fields, and only to clients that opt in,
//! because not every client library skips unknown tags correctly.

use std::fmt;

use crate::{
    Message,
    types::{Offset, Str, Timestamp},
};

/// A share partition's progress, as its share coordinator knows it.
///
/// Kafka's start offset trails by one write. The timestamps and the drop count are kept in memory only, so they start
/// over when the share coordinator moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Message)]
pub struct SharePartitionStatus {
    /// The first offset that is neither acknowledged nor archived; -1 if unknown.
    #[field(default = Offset(-1))]
    pub start_offset: Offset,
    /// How many later offsets are acknowledged or archived.
    pub completed_after_start: i64,
    /// When a consumer last accepted a record; -1 if unknown.
    #[field(default = Timestamp(-1))]
    pub last_acknowledged: Timestamp,
    /// How many records were archived because they reached the delivery limit.
    pub dropped_records: i64,
    /// When that last happened; -1 if it has not.
    #[field(default = Timestamp(-1))]
    pub last_dropped: Timestamp,
}

/// The wire form of a [`Rebalance`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct DescribedRebalance<'a> {
    /// The resulting epoch or generation.
    pub epoch: i32,
    /// When it began.
    pub began: Timestamp,
    /// Its duration; -1 while it is in progress.
    pub took_ms: i64,
    /// See [`Cause::code`].
    pub cause: i16,
    /// The member that caused it, or empty.
    pub member: Str<'a>,
    /// The first few members that it waits for.
    pub awaited: Vec<Str<'a>>,
    /// How many more members it waits for.
    pub more_awaited: u32,
}

/// One of a group's recent rebalances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rebalance {
    /// The resulting epoch or generation.
    pub epoch: i32,
    /// When it began.
    pub began: Timestamp,
    /// Its duration; `None` while it is in progress.
    pub took_ms: Option<u64>,
    /// `None` for a cause that only a newer release knows.
    pub cause: Option<Cause>,
    /// The first few members that it waits for.
    pub awaited: Vec<String>,
    /// How many more members it waits for.
    pub more_awaited: u32,
}

impl Rebalance {
    /// The cause and the awaited members, for display.
    #[must_use]
    pub fn reason(&self) -> String {
        let cause = self.cause.as_ref().map_or_else(|| "unknown".to_owned(), Cause::to_string);
        match (&self.awaited[..], self.more_awaited) {
            ([], _) => cause,
            (members, 0) => format!("{cause}; waiting for {}", members.join(", ")),
            (members, more) => format!("{cause}; waiting for {} and {more} more", members.join(", ")),
        }
    }
}

impl From<Rebalance> for DescribedRebalance<'_> {
    fn from(rebalance: Rebalance) -> Self {
        let cause = rebalance.cause.as_ref();
        Self {
            epoch: rebalance.epoch,
            began: rebalance.began,
            took_ms: rebalance.took_ms.map_or(-1, |ms| i64::try_from(ms).unwrap_or(i64::MAX)),
            cause: cause.map_or(-1, |cause| cause.code().into()),
            member: cause.and_then(Cause::member).unwrap_or_default().to_owned().into(),
            awaited: rebalance.awaited.into_iter().map(Str::from).collect(),
            more_awaited: rebalance.more_awaited,
        }
    }
}

impl From<&DescribedRebalance<'_>> for Rebalance {
    fn from(described: &DescribedRebalance<'_>) -> Self {
        let member = described.member.to_text();
        Self {
            epoch: described.epoch,
            began: described.began,
            took_ms: u64::try_from(described.took_ms).ok(),
            cause: u8::try_from(described.cause).ok().and_then(|code| Cause::from_code(code, &member)),
            awaited: described.awaited.iter().map(|member| member.to_text().into_owned()).collect(),
            more_awaited: described.more_awaited,
        }
    }
}

/// Why a group needs another assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// This member is new.
    Joined(String),
    /// This member joined again, as it does when something has changed for it.
    JoinedAgain(String),
    /// This member subscribes to other topics.
    Resubscribed(String),
    /// This member left, or was removed by an administrator.
    Left(String),
    /// No heartbeat came from this member in time.
    Silent(String),
    /// This member did not join, sync or give up its partitions in time.
    Late(String),
    /// Topics that the group reads came, went or got other partitions.
    Topics,
    /// The settings of the group have changed.
    Settings,
    /// A share group can read new partitions, because their state is initialized now.
    Ready,
}

impl Cause {
    /// The metric label of each [`code`](Self::code).
    pub const LABELS: [&str; 9] =
        ["joined", "joined-again", "resubscribed", "left", "silent", "late", "topics", "settings", "ready"];

    /// Its number on the wire.
    #[must_use]
    pub const fn code(&self) -> u8 {
        match self {
            Self::Joined(_) => 0,
            Self::JoinedAgain(_) => 1,
            Self::Resubscribed(_) => 2,
            Self::Left(_) => 3,
            Self::Silent(_) => 4,
            Self::Late(_) => 5,
            Self::Topics => 6,
            Self::Settings => 7,
            Self::Ready => 8,
        }
    }

    pub(crate) fn from_code(code: u8, member: &str) -> Option<Self> {
        let member = member.to_owned();
        Some(match code {
            0 => Self::Joined(member),
            1 => Self::JoinedAgain(member),
            2 => Self::Resubscribed(member),
            3 => Self::Left(member),
            4 => Self::Silent(member),
            5 => Self::Late(member),
            6 => Self::Topics,
            7 => Self::Settings,
            8 => Self::Ready,
            _ => return None,
        })
    }

    pub(crate) fn member(&self) -> Option<&str> {
        match self {
            Self::Joined(member)
            | Self::JoinedAgain(member)
            | Self::Resubscribed(member)
            | Self::Left(member)
            | Self::Silent(member)
            | Self::Late(member) => Some(member),
            Self::Topics | Self::Settings | Self::Ready => None,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joined(member) => write!(f, "{member} joined"),
            Self::JoinedAgain(member) => write!(f, "{member} rejoined"),
            Self::Resubscribed(member) => write!(f, "{member} changed its subscription"),
            Self::Left(member) => write!(f, "{member} left"),
            Self::Silent(member) => write!(f, "{member} exceeded its session timeout"),
            Self::Late(member) => write!(f, "{member} exceeded its rebalance timeout"),
            Self::Topics => write!(f, "subscribed topics changed"),
            Self::Settings => write!(f, "group config changed"),
            Self::Ready => write!(f, "share partitions were initialized"),
        }
    }
}
