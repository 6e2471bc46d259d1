//! A change to a cluster has two steps. Planning runs the guards and computes the values, and changes nothing.
//! Applying writes exactly these values. In between, a person may review the plan at a prompt or on a page.
//!
//! A plan can go stale during that review, so whoever waited for the person checks it: a page plans again and compares
//! fingerprints, and a prompt calls the plan's `verify`. Scripts do neither. To them, a broker that is catching up with
//! their previous command, or a second run of the same script, would look like a conflict.

use std::{
    fmt,
    future::pending,
    hash::{DefaultHasher, Hash, Hasher as _},
    pin::Pin,
};

use client::Admin;
use protocol::types::{BrokerId, Offset};

use crate::{Error, error::Guard, human};

mod topic_ids;

pub use topic_ids::TopicIds;

/// A change that has passed its guards.
///
/// A plan that records how far it got implements this for `&mut Self`, so that its caller can still report that after
/// an error or a cancellation.
pub trait Plan: Sized {
    /// Commands in its text are between backticks.
    type Warning: fmt::Display;
    /// What a long operation reports while it runs.
    type Event;
    type Outcome;

    fn changes(&self) -> Vec<Change>;

    fn warnings(&self) -> Vec<Self::Warning> {
        Vec::new()
    }

    /// Identifies the values to write and the state that they depend on. It must leave out what drifts on a busy
    /// cluster, such as sizes and lag, or the plan would always be stale.
    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.changes())
    }

    /// Writes the planned values. It repeats only those checks that protect data, such as the topic ID before a trim.
    fn apply(
        self,
        admin: &Admin,
        progress: &dyn Progress<Self::Event>,
    ) -> impl Future<Output = Result<Self::Outcome, Error>>;
}

/// One row of a plan. It never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    pub subject: String,
    pub old: Value,
    pub new: Value,
}

impl Change {
    pub fn new(subject: impl fmt::Display, old: Value, new: Value) -> Self {
        Self { subject: subject.to_string(), old, new }
    }
}

/// A value before or after a change.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Value {
    None,
    /// A default applies.
    Unset,
    Unknown,
    /// An existing secret.
    Hidden,
    NewSecret,
    Count(i64),
    Brokers(Vec<BrokerId>),
    Offset {
        offset: Offset,
        lag: Option<i64>,
    },
    State(&'static str),
    Text(String),
}

impl From<Offset> for Value {
    fn from(offset: Offset) -> Self {
        Self::Offset { offset, lag: None }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::Unset => f.write_str("not set"),
            Self::Unknown => f.write_str("unknown"),
            Self::Hidden => f.write_str("(hidden)"),
            Self::NewSecret => f.write_str("(a new secret)"),
            Self::Count(count) => f.write_str(&human::count(*count)),
            Self::Offset { offset, lag } => {
                f.write_str(&human::count(offset.0))?;
                lag.map_or(Ok(()), |lag| write!(f, " (lag {})", human::count(lag)))
            }
            Self::Brokers(ids) => f.write_str(&human::list(ids)),
            Self::State(state) => f.write_str(state),
            Self::Text(text) => f.write_str(text),
        }
    }
}

/// A digest of a plan. Another build may compute a different one, which only makes the plan stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    pub fn of(value: &(impl Hash + ?Sized)) -> Self {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// Connects a long operation to the terminal or page that watches it.
pub trait Progress<E> {
    fn report(&self, event: E);

    /// Resolves once the user asks to stop.
    fn cancelled(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(pending())
    }
}

/// Ignores progress, and never cancels.
#[derive(Clone, Copy, Debug)]
pub struct Unattended;

impl<E> Progress<E> for Unattended {
    fn report(&self, _: E) {}
}

#[derive(Debug, thiserror::Error)]
#[error("interrupted before the plan completed")]
pub(crate) struct Cancelled;

impl Guard for Cancelled {}

/// Drops `work` when the user cancels, so it must record its progress before each request.
pub async fn cancellable<E>(
    progress: &dyn Progress<E>,
    work: impl Future<Output = Result<(), Error>>,
) -> Result<(), Error> {
    tokio::select! {
        result = work => result,
        () = progress.cancelled() => Err(Cancelled.into()),
    }
}

pub fn stale(subject: impl fmt::Display) -> Error {
    Error::stale_plan(format!("{subject} has changed since the plan was made"))
}
