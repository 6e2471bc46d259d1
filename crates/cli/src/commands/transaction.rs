//! `milena transaction`: shows transactions, and finds those that hold back readers of committed records.

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use client::{
    Admin,
    admin::{OpenTransaction, TransactionDescription},
};
use protocol::{
    sorted::SortedSet,
    types::{Timestamp, TopicPartition},
};
use serde_json::{Value, json};

use crate::{
    context::{Context, Shared},
    instant,
    text::{self, Table},
};

mod decision;
mod open;

use decision::Decision;
pub(super) use open::{Found, advise, find, open_json, open_table};

/// Show transactions, and end those that nobody else ends
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Transaction {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List transactional ids
    #[command(after_help = "Examples:\n  milena transaction list\n  milena transaction list --state Ongoing")]
    List {
        /// Only those in this state; may be repeated
        #[arg(long, value_name = "STATE", ignore_case = true)]
        state: Vec<State>,
    },
    /// Show the producer and the partitions of transactional ids
    #[command(after_help = "Examples:\n  milena transaction describe billing-1")]
    Describe {
        /// The transactional ids
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// Show what holds back readers of committed records
    ///
    /// They read a partition only as far as its first open transaction.
    #[command(after_help = "Examples:\n  milena transaction open\n  milena transaction open orders")]
    Open {
        /// The topics; all topics if none is given
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Abort the open transaction of a transactional id, whose producer is gone
    ///
    /// If the producer still runs, it cannot write any more, and has to be started again.
    #[command(after_help = "Examples:\n  milena transaction terminate billing-1")]
    Terminate {
        /// The transactional id
        id: String,
    },
    /// Find transactions that no coordinator will ever end
    #[command(after_help = "Examples:\n  milena transaction find-hanging\n  milena transaction find-hanging orders")]
    FindHanging {
        /// The topics; all topics if none is given
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Commit a transaction that `find-hanging` has found: readers get its records
    #[command(after_help = "Examples:\n  milena transaction commit orders 3 --start-offset 1042")]
    Commit(End),
    /// Abort a transaction that `find-hanging` has found: readers of committed records never get its records
    #[command(after_help = "Examples:\n  milena transaction abort orders 3 --start-offset 1042")]
    Abort(End),
}

#[derive(Debug, Args)]
struct End {
    /// The topic
    topic: String,
    /// The partition
    partition: i32,
    /// The first offset of the transaction
    #[arg(long, value_name = "OFFSET")]
    start_offset: i64,
    /// Do it even if its coordinator is to end it, or its producer decided otherwise
    #[arg(long)]
    force: bool,
}

/// The state of a transactional id.
#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum State {
    /// It has had no transaction yet
    Empty,
    /// A transaction is open
    Ongoing,
    /// It is committed, and its partitions are being told
    PrepareCommit,
    /// It is aborted, and its partitions are being told
    PrepareAbort,
    /// The last transaction was committed
    CompleteCommit,
    /// The last transaction was aborted
    CompleteAbort,
    /// It is being aborted, because a new producer has taken over
    PrepareEpochFence,
    /// It has expired
    Dead,
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Transaction) -> Result<()> {
    let admin = context.admin().await?;
    match &command.action {
        Action::List { state } => list(context, &admin, state).await,
        Action::Describe { ids } => describe(context, &admin, ids).await,
        Action::Open { topics } => open(context, &admin, topics, false).await,
        Action::Terminate { id } => terminate(context, &admin, id).await,
        Action::FindHanging { topics } => {
            let sight = admin.check_sight_of_transactions().await;
            sight.context("a live transaction that you may not see would look as if it hung")?;
            open(context, &admin, topics, true).await
        }
        Action::Commit(ends) => end(context, &admin, Decision::Commit, ends).await,
        Action::Abort(ends) => end(context, &admin, Decision::Abort, ends).await,
    }
}

async fn list(context: &mut Context, admin: &Admin, states: &[State]) -> Result<()> {
    let states = states.iter().filter_map(State::to_possible_value).collect::<Vec<_>>();
    let names = states.iter().map(|state| state.get_name()).collect::<Vec<_>>();
    let listed = admin.list_transactions(&names, &SortedSet::new()).await?;
    super::warn_of_offline(admin, &context.out.program, "__transaction_state", "transactional ids").await?;
    if context.out.is_json() {
        let one = |one: &client::admin::TransactionListing| {
            json!({
                "transactional_id": one.id,
                "state": one.state,
                "producer_id": one.producer_id.0,
                "coordinator": one.coordinator.0,
            })
        };
        let listed: Vec<Value> = listed.iter().map(one).collect();
        return Ok(context.out.json(&json!({ "transactions": listed }))?);
    }
    if listed.is_empty() {
        return Ok(context.out.line("There are no such transactions.")?);
    }
    let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", ">PRODUCER ID", ">COORDINATOR"]);
    for one in listed {
        table.row([one.id, one.state, one.producer_id.to_string(), one.coordinator.to_string()]);
    }
    Ok(context.out.table(&table, 0)?)
}

async fn describe(context: &mut Context, admin: &Admin, ids: &[String]) -> Result<()> {
    let mut all = Vec::new();
    for id in ids {
        all.push(admin.describe_transaction(id).await.with_context(|| format!("transactional id '{id}'"))?);
    }
    if context.out.is_json() {
        let all: Vec<Value> = all.iter().map(described).collect();
        return Ok(context.out.json(&json!({ "transactions": all }))?);
    }
    for (i, one) in all.iter().enumerate() {
        if i > 0 {
            context.out.line("")?;
        }
        context.out.title(&one.id)?;
        context.out.line(format!("  state        {}", one.state))?;
        context.out.line(format!("  producer     {}, epoch {}", one.producer_id, one.producer_epoch))?;
        context.out.line(format!("  coordinator  {}", one.coordinator))?;
        if let Some(began) = one.started {
            context.out.line(format!("  began        {} ago", age(began)))?;
        }
        let timeout = match one.timeout_ms {
            NEVER_MS => "none, because somebody else decides about the transaction".to_owned(),
            ms => text::duration(u64::try_from(ms).unwrap_or(0)),
        };
        context.out.line(format!("  timeout      {timeout}"))?;
        let partitions = one.partitions.iter().map(ToString::to_string).collect::<Vec<_>>();
        context.out.line(format!("  partitions   {}", text::list(partitions)))?;
    }
    Ok(())
}

fn described(one: &TransactionDescription) -> Value {
    let partitions = one.partitions.iter().map(partition_json);
    json!({
        "transactional_id": one.id,
        "state": one.state,
        "producer_id": one.producer_id.0,
        "producer_epoch": one.producer_epoch.0,
        "coordinator": one.coordinator.0,
        "timeout_ms": one.timeout_ms,
        "started_at_ms": one.started.map(|time| time.0),
        "partitions": partitions.collect::<Vec<_>>(),
    })
}

fn partition_json(partition: &TopicPartition) -> Value {
    json!({ "topic": partition.topic, "partition": partition.partition })
}

/// The timeout of producers that leave the decision to an external coordinator (KIP-939).
const NEVER_MS: i32 = i32::MAX;

async fn open(context: &mut Context, admin: &Admin, topics: &[String], only_hanging: bool) -> Result<()> {
    let mut found = find(admin, topics).await?;
    found.retain(|one| !only_hanging || one.owner.is_none());
    if context.out.is_json() {
        let found: Vec<Value> = found.iter().map(open_json).collect();
        return Ok(context.out.json(&json!({ "transactions": found }))?);
    }
    if found.is_empty() {
        let none = if only_hanging { "No transaction hangs." } else { "No transaction is open." };
        return Ok(context.out.line(none)?);
    }
    context.out.table(&open_table(found.iter()), 0)?;
    advise(&mut context.out, &found, 0)
}

async fn terminate(context: &mut Context, admin: &Admin, id: &str) -> Result<()> {
    let about = || format!("transactional id '{id}'");
    // Check that the id is known: the request would create a new one.
    let found = admin.describe_transaction(id).await.with_context(about)?;
    if found.state != open::ONGOING {
        bail!("transactional id '{id}' has no open transaction; its state is {}", found.state);
    }
    admin.terminate_transaction(id).await.with_context(about)?;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({ "terminated": described(&found) }))?);
    }
    let partitions = found.partitions.iter().map(ToString::to_string).collect::<Vec<_>>();
    Ok(context.out.line(format!("Aborted the transaction of {id} in {}", text::list(partitions)))?)
}

/// The age of a timestamp.
fn age(time: Timestamp) -> String {
    text::duration(u64::try_from(instant::now().0 - time.0).unwrap_or(0))
}

async fn end(context: &mut Context, admin: &Admin, decision: Decision, ends: &End) -> Result<()> {
    let End { topic, partition, start_offset, force } = ends;
    let place = TopicPartition::new(topic.as_str(), *partition);
    let is_it = |open: &OpenTransaction| open.partition == place && open.start.0 == *start_offset;
    let found = open::find_where(admin, std::slice::from_ref(topic), is_it).await?;
    let Some(Found { open, owner, .. }) = found.first() else {
        bail!("no transaction is open in {place} that begins at offset {start_offset}");
    };
    let (verb, done) = (decision.verb(), decision.done());
    if !force {
        if let Some(TransactionDescription { id, state, .. }) = owner {
            bail!(
                "it belongs to transactional id '{id}' ({state}), which will end it; --force {verb}s it here all the same"
            );
        }
        if let Some(other) = decision::decisions(admin, &[open]).await?.pop().flatten().filter(|one| *one != decision) {
            bail!(
                "it was {}, so use `milena transaction {}`; --force {verb}s it all the same",
                other.done(),
                other.verb()
            );
        }
    }
    admin.end_transaction(open, decision == Decision::Commit).await?;
    if context.out.is_json() {
        return Ok(context.out.json(&json!({ done: partition_json(&place), "start_offset": start_offset }))?);
    }
    let done = if decision == Decision::Commit { "Committed" } else { "Aborted" };
    Ok(context.out.line(format!("{done} the transaction at offset {start_offset} of {place}"))?)
}
