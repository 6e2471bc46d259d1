//! Finds the open transactions that hold back readers of committed records, and which of them will end by themselves.

use client::{
    Admin,
    admin::{AdminError, OpenTransaction, TransactionDescription},
    instant,
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::TopicPartition,
};
use serde_json::{Value, json};
use tools_common::{
    Error, Operation, RequiredAcl, ResultExt as _, ToJson, check_transactions, failure::is_denied, may_hide_topics,
};

use super::decision::{Decision, decisions};
use crate::topic::leaderless_partitions;

/// A transaction that has been open for longer than this is worth a look.
const LONG_MS: i64 = 5000;

/// A transaction that is open in a partition.
#[derive(Debug)]
pub struct BlockingTransaction {
    pub open: OpenTransaction,
    /// Its transactional id, if a coordinator has named one.
    pub owner: Option<TransactionDescription>,
    /// Why it may have an owner although none was named.
    pub doubt: Option<Doubt>,
    /// How it was supposed to end, if it hangs and this is still known.
    pub decision: Option<Decision>,
}

/// Why the coordinators may not have named all their transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// A partition of the topic of transactions has no leader.
    NoCoordinator,
    /// The user may not see all transactional ids.
    Hidden,
}

impl Doubt {
    /// The reason, as a clause.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::NoCoordinator => "some transactional IDs currently have no coordinator",
            Self::Hidden => "this user is not authorized to describe all transactional IDs",
        }
    }
}

/// The open transactions of some topics, and what could not be seen.
#[derive(Debug)]
pub struct OpenTransactions {
    pub items: Vec<BlockingTransaction>,
    /// The partitions without a leader. Only a leader knows which transactions are open.
    pub leaderless: Vec<TopicPartition>,
    /// How many open transactions [`find_hanging`] has left out, because their coordinator may be the one that is down.
    pub undecided: usize,
    /// Whether all topics were meant, and ACLs may hide some.
    pub may_hide_topics: bool,
}

impl OpenTransactions {
    #[must_use]
    pub fn may_be_incomplete(&self) -> bool {
        !self.leaderless.is_empty() || self.undecided > 0
    }
}

impl BlockingTransaction {
    /// Whether it will never end by itself.
    #[must_use]
    pub fn hangs(&self) -> bool {
        self.owner.is_none() && self.doubt.is_none()
    }

    /// Whether it holds readers back for a long time, or forever.
    #[must_use]
    pub fn is_long(&self) -> bool {
        let began = self.owner.as_ref().and_then(|one| one.started);
        began.is_none_or(|began| instant::now().0 - began.0 >= LONG_MS)
    }
}

/// The open transactions in these topics, or in all topics if there are none.
pub async fn open(admin: &Admin, topics: &[&str]) -> Result<OpenTransactions, AdminError> {
    let mut found = find_where(admin, topics, |_| true).await?;
    let hanging = found.items.iter_mut().filter(|one| one.hangs()).collect::<Vec<_>>();
    if !hanging.is_empty() {
        let open = hanging.iter().map(|one| &one.open).collect::<Vec<_>>();
        // A user who may not read the log still gets the transactions.
        let decisions = decisions(admin, &open).await.unwrap_or_else(|_| vec![None; open.len()]);
        hanging.into_iter().zip(decisions).for_each(|(one, decision)| one.decision = decision);
    }
    Ok(found)
}

/// Those of them that no coordinator will ever end.
pub async fn find_hanging(admin: &Admin, topics: &[&str]) -> Result<OpenTransactions, Error> {
    const UNSEEN: &str = "an active transaction hidden by ACLs would appear to be hanging";
    check_sight(admin)
        .await
        .map_err(|error| match is_denied(&error) {
            true => Error::request(UNSEEN, error),
            false => error.into(),
        })
        .requires(acls_to_find_open(topics))?;
    let mut found = open(admin, topics).await.requires(acls_to_find_open(topics))?;
    found.undecided = found.items.iter().filter(|one| one.doubt.is_some()).count();
    found.items.retain(BlockingTransaction::hangs);
    Ok(found)
}

/// The ACLs that [`open`] and [`find_hanging`] require.
#[must_use]
pub fn acls_to_find_open(topics: &[&str]) -> Vec<RequiredAcl> {
    [RequiredAcl::topics(Operation::Read, topics), RequiredAcl::transactional_ids(Operation::Describe, &[])].concat()
}

/// Whether all transactional ids have a coordinator. If so, fails if the user may not see all of them.
async fn check_sight(admin: &Admin) -> Result<bool, AdminError> {
    if leaderless_partitions(admin, TRANSACTION_STATE).await? > 0 {
        return Ok(false);
    }
    admin.check_sight_of_transactions().await?;
    check_transactions(admin).await.map(|()| true)
}

/// The matching open transactions in these topics, without decisions. The coordinators are asked after the leaders, and
/// may have ended a transaction meanwhile. So transactions that they do not know are checked again.
pub(super) async fn find_where(
    admin: &Admin,
    topics: &[&str],
    matches: impl Fn(&OpenTransaction) -> bool,
) -> Result<OpenTransactions, AdminError> {
    let may_hide_topics = topics.is_empty() && may_hide_topics(admin).await;
    let topics = admin.topics((!topics.is_empty()).then_some(topics)).await?;
    let leaderless = topics.iter().flat_map(|topic| {
        let offline = topic.partitions.iter().filter(|partition| partition.leader.is_none());
        offline.map(|partition| TopicPartition::new(topic.name.clone(), partition.index))
    });
    let leaderless = leaderless.collect();
    let mut open = admin.open_transactions(&topics).await?;
    open.retain(&matches);
    if open.is_empty() {
        return Ok(OpenTransactions { items: Vec::new(), leaderless, undecided: 0, may_hide_topics });
    }
    let producers = open.iter().map(|open| open.producer_id).collect::<SortedSet<_>>();
    let listed = admin.list_transactions(&[], &producers).await?;
    let known = admin.describe_transactions(&listed).await?;
    let known = known.into_iter().map(|one| (one.producer_id, one)).collect::<SortedMap<_, _>>();
    // The producer may have another transaction, which does not include this partition.
    let owner = |open: &OpenTransaction| {
        known.get(&open.producer_id).filter(|one| one.partitions.contains(&open.partition)).cloned()
    };
    let mut found = open
        .into_iter()
        .map(|open| BlockingTransaction { owner: owner(&open), open, doubt: None, decision: None })
        .collect::<Vec<_>>();
    if found.iter().any(|one| one.owner.is_none()) {
        let doubt = match check_sight(admin).await {
            Ok(true) => None,
            Ok(false) => Some(Doubt::NoCoordinator),
            Err(error) if is_denied(&error) => Some(Doubt::Hidden),
            Err(error) => return Err(error),
        };
        let still = admin.open_transactions(&topics).await?;
        found.retain(|one| one.owner.is_some() || still.contains(&one.open));
        found.iter_mut().filter(|one| one.owner.is_none()).for_each(|one| one.doubt = doubt);
    }
    Ok(OpenTransactions { items: found, leaderless, undecided: 0, may_hide_topics })
}

impl ToJson for OpenTransactions {
    fn to_json(&self) -> Value {
        json!({
            "transactions": self.items.to_json(),
            "may_be_incomplete": self.may_be_incomplete() || self.may_hide_topics,
            "leaderless_partitions": self.leaderless.to_json(),
        })
    }
}

impl ToJson for BlockingTransaction {
    fn to_json(&self) -> Value {
        let Self { open, owner, doubt, decision } = self;
        json!({
            "topic": open.partition.topic,
            "partition": open.partition.partition,
            "start_offset": open.start.0,
            "producer_id": open.producer_id.0,
            "producer_epoch": open.producer_epoch,
            "last_write_at_ms": open.last_write.0,
            "transactional_id": owner.as_ref().map(|one| &one.id),
            "state": owner.as_ref().map(|one| &one.state),
            "started_at_ms": owner.as_ref().and_then(|one| Some(one.started?.0)),
            "hangs": doubt.is_none().then(|| self.hangs()),
            "decided": decision.map(Decision::done),
        })
    }
}
