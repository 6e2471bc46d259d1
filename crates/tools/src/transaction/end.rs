//! Ends transactions that would stay open: through their coordinator, or in one partition if they hang.

use client::{
    Admin,
    admin::{AdminError, OpenTransaction, TransactionDescription},
    cluster::ClusterError,
};
use protocol::{
    ErrorCode,
    types::{Offset, TopicPartition},
};
use serde_json::{Value, json};

use super::{BlockingTransaction, Decision, ONGOING, decision::decisions, open::find_where};
use crate::{
    ToJson,
    error::{OperationError, about},
};

/// Aborts the open transaction of a transactional id, and fences its producer.
#[derive(Debug)]
pub struct TerminatePlan(TransactionDescription);

/// A transaction as it was before it was aborted.
#[derive(Debug)]
pub struct Terminated(pub TransactionDescription);

impl TerminatePlan {
    /// Checks that the id has an open transaction. For an unknown id, the request would create a new one.
    pub async fn new(admin: &Admin, id: &str) -> Result<Self, OperationError> {
        let found = admin.describe_transaction(id).await.map_err(about("transactional id", id))?;
        if found.state != ONGOING {
            let reason = format!("transactional id '{id}' has no open transaction; its state is {}", found.state);
            return Err(OperationError::Rejected(reason));
        }
        Ok(Self(found))
    }

    #[must_use]
    pub fn transaction(&self) -> &TransactionDescription {
        &self.0
    }

    pub async fn apply(self, admin: &Admin) -> Result<Terminated, OperationError> {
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

impl EndPlan {
    /// Finds the transaction that begins at `start`. Without `force`, it has to hang, and must not have been decided
    /// otherwise.
    pub async fn new(
        admin: &Admin,
        partition: TopicPartition,
        start: Offset,
        wanted: Decision,
        force: bool,
    ) -> Result<Self, OperationError> {
        let is_it = |open: &OpenTransaction| open.partition == partition && open.start == start;
        let found = find_where(admin, &[&partition.topic], is_it).await?;
        if found.leaderless.contains(&partition) {
            return Err(ClusterError::NoLeader { partition, code: ErrorCode::LEADER_NOT_AVAILABLE }.into());
        }
        let Some(BlockingTransaction { open, owner, doubt, .. }) = found.items.into_iter().next() else {
            let reason = format!("no transaction is open in {partition} that begins at offset {start}");
            return Err(OperationError::Rejected(reason));
        };
        if !force {
            let verb = wanted.verb();
            if let Some(TransactionDescription { id, state, .. }) = owner {
                let reason = format!("it belongs to transactional id '{id}' ({state}), which will end it");
                return Err(OperationError::Rejected(format!("{reason}; --force {verb}s it here all the same")));
            }
            if let Some(doubt) = doubt {
                let reason = format!("its producer may still end it: {}", doubt.reason());
                return Err(OperationError::Rejected(format!("{reason}; --force {verb}s it here all the same")));
            }
            if let Some(decided) = decisions(admin, &[&open]).await?.pop().flatten().filter(|one| *one != wanted) {
                let reason = format!("it was {}, so use `milena transaction {}`", decided.done(), decided.verb());
                return Err(OperationError::Rejected(format!("{reason}; --force {verb}s it all the same")));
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
