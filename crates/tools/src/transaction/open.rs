//! Finds the open transactions that hold back readers of committed records, and which of them will end by themselves.

use client::{
    Admin,
    admin::{AdminError, OpenTransaction, TransactionDescription},
    instant,
};
use protocol::sorted::{SortedMap, SortedSet};
use serde_json::{Value, json};

use super::decision::{Decision, decisions};
use crate::{List, ToJson, error::OperationError};

/// A transaction that has been open for longer than this is worth a look.
const LONG_MS: i64 = 5000;

/// A transaction that is open in a partition.
#[derive(Debug)]
pub struct BlockingTransaction {
    pub open: OpenTransaction,
    /// Its transactional id. Without one, it hangs: it will never end by itself.
    pub owner: Option<TransactionDescription>,
    /// How it was supposed to end, if it hangs and this is still known.
    pub decision: Option<Decision>,
}

impl BlockingTransaction {
    /// Whether it holds readers back for a long time, or forever.
    #[must_use]
    pub fn is_long(&self) -> bool {
        let began = self.owner.as_ref().and_then(|one| one.started);
        began.is_none_or(|began| instant::now().0 - began.0 >= LONG_MS)
    }
}

/// The open transactions in these topics, or in all topics if there are none.
pub async fn open(admin: &Admin, topics: &[&str]) -> Result<List<BlockingTransaction>, AdminError> {
    let mut found = find_where(admin, topics, |_| true).await?;
    let hanging = found.iter_mut().filter(|one| one.owner.is_none()).collect::<Vec<_>>();
    if !hanging.is_empty() {
        let open = hanging.iter().map(|one| &one.open).collect::<Vec<_>>();
        // A user who may not read the log still gets the transactions.
        let decisions = decisions(admin, &open).await.unwrap_or_else(|_| vec![None; open.len()]);
        hanging.into_iter().zip(decisions).for_each(|(one, decision)| one.decision = decision);
    }
    Ok(List::new("transactions", found))
}

/// Those of them that no coordinator will ever end.
pub async fn find_hanging(admin: &Admin, topics: &[&str]) -> Result<List<BlockingTransaction>, OperationError> {
    const UNSEEN: &str = "a live transaction that you may not see would look as if it hung";
    admin.check_sight_of_transactions().await.map_err(|error| OperationError::request(UNSEEN, error))?;
    let mut found = open(admin, topics).await?;
    found.items.retain(|one| one.owner.is_none());
    Ok(found)
}

/// The matching open transactions in these topics, without decisions. The coordinators are asked after the leaders, and
/// may have ended a transaction meanwhile. So transactions that they do not know are checked again.
pub(super) async fn find_where(
    admin: &Admin,
    topics: &[&str],
    matches: impl Fn(&OpenTransaction) -> bool,
) -> Result<Vec<BlockingTransaction>, AdminError> {
    let names = (!topics.is_empty()).then_some(topics);
    let mut open = admin.open_transactions(names).await?;
    open.retain(&matches);
    if open.is_empty() {
        return Ok(Vec::new());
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
        .map(|open| BlockingTransaction { owner: owner(&open), open, decision: None })
        .collect::<Vec<_>>();
    if found.iter().any(|one| one.owner.is_none()) {
        let still = admin.open_transactions(names).await?;
        found.retain(|one| one.owner.is_some() || still.contains(&one.open));
    }
    Ok(found)
}

impl ToJson for BlockingTransaction {
    fn to_json(&self) -> Value {
        let Self { open, owner, decision } = self;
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
            "decided": decision.map(Decision::done),
        })
    }
}
