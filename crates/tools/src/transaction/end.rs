//! Ends transactions that nobody else ends: through their coordinator, or in one partition if they hang.

use std::fmt;

use client::{
    Admin,
    admin::{AdminError, OpenTransaction, TransactionDescription},
};
use protocol::types::{Offset, TopicPartition};
use serde_json::{Value, json};

use super::{BlockingTransaction, Decision, ONGOING, decision::decisions, open::find_where};
use crate::{
    ToJson,
    error::{RequestError, about, operation_error},
};

/// Aborts the open transaction of a transactional id, and fences its producer.
#[derive(Debug)]
pub struct TerminatePlan(TransactionDescription);

/// A transaction as it was before it was aborted.
#[derive(Debug)]
pub struct Terminated(pub TransactionDescription);

/// Why a transaction cannot be terminated.
#[derive(Debug)]
pub enum TerminateError {
    NotOpen { id: String, state: String },
    Request(RequestError),
}
operation_error!(TerminateError);

impl fmt::Display for TerminateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOpen { id, state } => {
                write!(f, "transactional id '{id}' has no open transaction; its state is {state}")
            }
            Self::Request(error) => error.fmt(f),
        }
    }
}

impl TerminatePlan {
    /// Checks that the id has an open transaction. For an unknown id, the request would create a new one.
    pub async fn new(admin: &Admin, id: &str) -> Result<Self, TerminateError> {
        let found = admin.describe_transaction(id).await.map_err(about("transactional id", id))?;
        match found.state == ONGOING {
            true => Ok(Self(found)),
            false => Err(TerminateError::NotOpen { id: found.id, state: found.state }),
        }
    }

    pub async fn apply(self, admin: &Admin) -> Result<Terminated, RequestError> {
        admin.terminate_transaction(&self.0.id).await.map_err(about("transactional id", &self.0.id))?;
        Ok(Terminated(self.0))
    }
}

impl ToJson for Terminated {
    fn to_json(&self) -> Value {
        json!({ "terminated": self.0.to_json() })
    }
}

/// Commits or aborts a transaction in one partition.
#[derive(Debug)]
pub struct EndPlan(Ended);

/// A transaction that has ended in one partition.
#[derive(Debug)]
pub struct Ended {
    pub open: OpenTransaction,
    pub decision: Decision,
}

/// Why a transaction cannot be ended in a partition.
#[derive(Debug)]
pub enum EndError {
    NotOpen {
        partition: TopicPartition,
        start: Offset,
    },
    /// It does not hang: its coordinator will end it.
    HasOwner {
        id: String,
        state: String,
        wanted: Decision,
    },
    /// Its producer has decided otherwise.
    Contradicts {
        decided: Decision,
        wanted: Decision,
    },
    Request(RequestError),
}
operation_error!(EndError);

impl fmt::Display for EndError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOpen { partition, start } => {
                write!(f, "no transaction is open in {partition} that begins at offset {start}")
            }
            Self::HasOwner { id, state, wanted } => write!(
                f,
                "it belongs to transactional id '{id}' ({state}), which will end it; --force {}s it here all the same",
                wanted.verb()
            ),
            Self::Contradicts { decided, wanted } => {
                let (done, verb, wanted) = (decided.done(), decided.verb(), wanted.verb());
                write!(f, "it was {done}, so use `milena transaction {verb}`; --force {wanted}s it all the same")
            }
            Self::Request(error) => error.fmt(f),
        }
    }
}

impl EndPlan {
    /// Finds the transaction that begins at `start`. Without `force`, it has to hang, and must not have been decided
    /// otherwise.
    pub async fn new(
        admin: &Admin,
        partition: TopicPartition,
        start: Offset,
        wanted: Decision,
        force: bool,
    ) -> Result<Self, EndError> {
        let is_it = |open: &OpenTransaction| open.partition == partition && open.start == start;
        let found = find_where(admin, &[&partition.topic], is_it).await?;
        let Some(BlockingTransaction { open, owner, .. }) = found.into_iter().next() else {
            return Err(EndError::NotOpen { partition, start });
        };
        if !force {
            if let Some(TransactionDescription { id, state, .. }) = owner {
                return Err(EndError::HasOwner { id, state, wanted });
            }
            if let Some(decided) = decisions(admin, &[&open]).await?.pop().flatten().filter(|one| *one != wanted) {
                return Err(EndError::Contradicts { decided, wanted });
            }
        }
        Ok(Self(Ended { open, decision: wanted }))
    }

    pub async fn apply(self, admin: &Admin) -> Result<Ended, AdminError> {
        admin.end_transaction(&self.0.open, self.0.decision == Decision::Commit).await?;
        Ok(self.0)
    }
}

impl ToJson for Ended {
    fn to_json(&self) -> Value {
        json!({ self.decision.done(): self.open.partition.to_json(), "start_offset": self.open.start.0 })
    }
}
