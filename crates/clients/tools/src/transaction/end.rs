//! Ends transactions that would stay open: through their coordinator, or in one partition if they hang.

use std::{convert::Infallible, fmt};

use client::{
    Admin,
    admin::{OpenTransaction, TransactionDescription},
    cluster::ClusterError,
    instant,
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{
    ErrorCode,
    types::{Offset, TopicPartition},
};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Fingerprint, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson,
    Value as PlanValue, human, stale,
};

use super::{
    BlockingTransaction, Decision, ONGOING, TransactionGuard, acls_to_find_open, decision::decisions, open::find_where,
};

/// Aborts the open transaction of a transactional id, and fences its producer.
#[derive(Debug)]
pub struct TerminatePlan(TransactionDescription);

/// A transaction as it was before it was aborted.
#[derive(Debug)]
pub struct Terminated(pub TransactionDescription);

impl TerminatePlan {
    /// Checks that the id has an open transaction. For an unknown id, the request would create a new one.
    pub async fn new(admin: &Admin, id: &str) -> Result<Self, Error> {
        let found = admin.describe_transaction(id).await.map_err(|error| not_terminated(id, error.into()))?;
        if found.state != ONGOING {
            return Err(TransactionGuard::NotOngoing { id: id.to_owned(), state: found.state }.into());
        }
        Ok(Self(found))
    }
}

impl Plan for TerminatePlan {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = Terminated;

    fn changes(&self) -> Vec<Change> {
        let since = self.0.started.map(|at| format!(" since {}", instant::show(at))).unwrap_or_default();
        let (old, new) = (PlanValue::Text(format!("open{since}")), PlanValue::State(Decision::Abort.done()));
        vec![Change::new(&self.0.id, old, new)]
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(&self.0.id, self.0.producer_id, self.0.producer_epoch, self.0.started))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Terminated, Error> {
        admin.terminate_transaction(&self.0.id).await.map_err(|error| not_terminated(&self.0.id, error.into()))?;
        Ok(Terminated(self.0))
    }
}

fn not_terminated(id: &str, error: Error) -> Error {
    error.about(Resource::transactional_id(id)).requires([RequiredAcl::transactional_id(Operation::Write, id)])
}

impl fmt::Display for Terminated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Aborted the transaction of {} in {}", self.0.id, human::list(&self.0.partitions))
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
    /// otherwise. Without `wanted`, it ends as its producer has decided.
    pub async fn new(
        admin: &Admin,
        partition: TopicPartition,
        start: Offset,
        wanted: Option<Decision>,
        force: bool,
    ) -> Result<Self, Error> {
        let acls = acls_to_end(&partition.topic);
        Self::find(admin, partition, start, wanted, force).await.requires(acls)
    }

    async fn find(
        admin: &Admin,
        partition: TopicPartition,
        start: Offset,
        wanted: Option<Decision>,
        force: bool,
    ) -> Result<Self, Error> {
        let is_it = |open: &OpenTransaction| open.partition == partition && open.start == start;
        let found = find_where(admin, &[&partition.topic], is_it).await?;
        if found.leaderless.contains(&partition) {
            return Err(ClusterError::NoLeader { partition, code: ErrorCode::LEADER_NOT_AVAILABLE }.into());
        }
        let Some(BlockingTransaction { open, owner, doubt, .. }) = found.items.into_iter().next() else {
            return Err(TransactionGuard::NotOpen { partition, start }.into());
        };
        let decided = async || Ok::<_, Error>(decisions(admin, &[&open]).await?.pop().flatten());
        let (wanted, is_chosen) = match wanted {
            Some(wanted) => (wanted, true),
            None => (decided().await?.ok_or(TransactionGuard::UnknownDecision)?, false),
        };
        if !force {
            if let Some(TransactionDescription { id, state, .. }) = owner {
                return Err(TransactionGuard::NotHanging { id, state, wanted }.into());
            }
            if let Some(doubt) = doubt {
                return Err(TransactionGuard::MayNotBeHanging { doubt, wanted }.into());
            }
            if is_chosen && let Some(decided) = decided().await?.filter(|one| *one != wanted) {
                return Err(TransactionGuard::DecidedOtherwise { decided, wanted }.into());
            }
        }
        Ok(Self(Ended { open, decision: wanted }))
    }

    #[must_use]
    pub fn decision(&self) -> Decision {
        self.0.decision
    }
}

impl Plan for EndPlan {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = Ended;

    fn changes(&self) -> Vec<Change> {
        let Ended { open, decision } = &self.0;
        let subject = format!("in {} at offset {}", open.partition, open.start);
        vec![Change::new(subject, PlanValue::State("hanging"), PlanValue::State(decision.done()))]
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.changes(), self.0.open.producer_id, self.0.open.producer_epoch))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Ended, Error> {
        let acls = acls_to_end(&self.0.open.partition.topic);
        // The marker ends whichever transaction the producer has open in the partition.
        let OpenTransaction { partition, start, producer_id, .. } = &self.0.open;
        let topic = crate::topic::select_one(admin, &partition.topic, &[partition.partition]).await?;
        let now = admin.open_transactions(&[topic]).await?;
        if !now.iter().any(|open| (open.start, open.producer_id) == (*start, *producer_id)) {
            return Err(stale(format!("the open transaction in {partition}")));
        }
        admin.end_transaction(&self.0.open, self.0.decision == Decision::Commit).await.requires(acls)?;
        Ok(self.0)
    }
}

fn acls_to_end(topic: &str) -> Vec<RequiredAcl> {
    let mut acls = acls_to_find_open(&[topic]);
    acls.extend([RequiredAcl::topic(Operation::Read, TRANSACTION_STATE), RequiredAcl::cluster(Operation::Alter)]);
    acls
}

impl ToJson for Ended {
    fn to_json(&self) -> Value {
        json!({ self.decision.done(): self.open.partition.to_json(), "start_offset": self.open.start.0 })
    }
}
