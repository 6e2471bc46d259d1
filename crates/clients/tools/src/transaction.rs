//! Lists, describes and ends transactions, as Kafka's `TransactionsCommand` does.

use client::{
    Admin,
    admin::{AdminError, TransactionDescription, TransactionListing},
};
use health::OPEN_STATES;
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{sorted::SortedSet, types::Timestamp};
use serde_json::{Value, json};
use tools_common::{Error, List, Operation, RequiredAcl, Resource, ResultExt as _, ToJson};

use crate::topic;

mod decision;
mod end;
mod guard;
mod open;

pub use decision::Decision;
pub use end::{EndPlan, Ended, TerminatePlan, Terminated};
pub use guard::TransactionGuard;
pub use open::{BlockingTransaction, Doubt, OpenTransactions, acls_to_find_open, find_hanging, open};

/// The state of a transaction whose end is not decided.
pub const ONGOING: &str = "Ongoing";

/// The transactional ids that have a coordinator.
#[derive(Debug)]
pub struct TransactionList {
    pub items: Vec<TransactionListing>,
    /// How many partitions of the topic of transactions have no leader. Their ids are missing.
    pub leaderless: usize,
    /// Whether ACLs may have left some out.
    pub may_hide: bool,
}

/// The transactional ids in these states, or all if there are no states.
pub async fn list(admin: &Admin, states: &[&str]) -> Result<TransactionList, AdminError> {
    let items = admin.list_transactions(states, &SortedSet::new()).await?;
    let may_hide = tools_common::may_hide_transactions(admin).await;
    Ok(TransactionList { items, may_hide, leaderless: topic::leaderless_partitions(admin, TRANSACTION_STATE).await? })
}

impl ToJson for TransactionList {
    fn to_json(&self) -> Value {
        json!({ "transactions": self.items.to_json(), "may_be_incomplete": self.leaderless > 0 || self.may_hide })
    }
}

pub async fn describe(admin: &Admin, ids: &[&str]) -> Result<List<TransactionDescription>, Error> {
    let mut all = Vec::new();
    for id in ids {
        let described = admin.describe_transaction(id).await.about(Resource::transactional_id(*id));
        all.push(described.map_err(|error| error.requires(RequiredAcl::transactional_ids(Operation::Describe, ids)))?);
    }
    Ok(List::new("transactions", all))
}

/// The transactions that began before a time and have not ended, the oldest first. Unlike [`open()`], it asks only the
/// coordinators, so it is cheap with many partitions, and misses transactions that hang.
pub async fn open_before(admin: &Admin, time: Timestamp) -> Result<Vec<TransactionDescription>, AdminError> {
    let mut open = admin.describe_transactions(&list(admin, &OPEN_STATES).await?.items).await?;
    open.retain(|one| one.started.is_some_and(|started| started < time));
    open.sort_by_key(|one| one.started);
    Ok(open)
}
