//! `milena transaction`: shows transactions, and finds those that hold back readers of committed records.

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use client::{Admin, admin::TransactionDescription};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::types::{Offset, Timestamp, TopicPartition};
use tools::transaction::{self, BlockingTransaction, Decision, EndPlan, Ended, TerminatePlan, TransactionList};
use tools_common::{Plan as _, ResultExt as _, Unattended};

use super::{if_empty, note_hidden, strs, warn_of_offline};
use crate::{
    context::{Context, Out, Shared},
    instant,
    text::{self, Table},
};

mod open;

pub(super) use open::{advise, open_table};

/// List transactions and resolve hanging ones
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
    /// List transactional IDs
    #[command(after_help = "Examples:\n  milena transaction list\n  milena transaction list --state Ongoing")]
    List {
        /// List only transactions in this state; may be repeated
        #[arg(long, value_name = "STATE", ignore_case = true)]
        state: Vec<State>,
    },
    /// Show the producer and partitions for transactional IDs
    #[command(after_help = "Examples:\n  milena transaction describe billing-1")]
    Describe {
        /// The transactional IDs
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
    },
    /// List the open transactions that block read_committed consumers
    ///
    /// These consumers can read a partition only up to its first open transaction (the last stable offset).
    #[command(after_help = "Examples:\n  milena transaction open\n  milena transaction open orders")]
    Open {
        /// The topics; defaults to all topics
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Abort the open transaction of a producer that is gone
    ///
    /// If the producer is still running, it is fenced and must be restarted.
    #[command(after_help = "Examples:\n  milena transaction terminate billing-1")]
    Terminate {
        /// The transactional ID
        id: String,
    },
    /// Find hanging transactions, which no coordinator will complete
    #[command(after_help = "Examples:\n  milena transaction find-hanging\n  milena transaction find-hanging orders")]
    FindHanging {
        /// The topics; defaults to all topics
        #[arg(value_name = "TOPIC")]
        topics: Vec<String>,
    },
    /// Commit a hanging transaction, making its records visible to read_committed consumers
    #[command(after_help = "Examples:\n  milena transaction commit orders 3 --start-offset 1042")]
    Commit(End),
    /// Abort a hanging transaction, so that read_committed consumers skip its records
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
    /// Proceed even if the transaction is not hanging, or its producer decided on the opposite outcome
    #[arg(long)]
    force: bool,
}

/// The state of a transactional id.
#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum State {
    /// No transaction has started yet
    Empty,
    /// A transaction is open
    Ongoing,
    /// The coordinator is writing commit markers
    PrepareCommit,
    /// The coordinator is writing abort markers
    PrepareAbort,
    /// The last transaction was committed
    CompleteCommit,
    /// The last transaction was aborted
    CompleteAbort,
    /// The transaction is being aborted because a new producer fenced the old one
    PrepareEpochFence,
    /// The transactional ID expired
    Dead,
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Transaction) -> Result<()> {
    let (admin, out) = (context.admin().await?, &mut context.out);
    match &command.action {
        Action::List { state } => {
            let states = state.iter().filter_map(State::to_possible_value).collect::<Vec<_>>();
            let listed =
                transaction::list(&admin, &states.iter().map(|one| one.get_name()).collect::<Vec<_>>()).await?;
            warn_of_offline(listed.leaderless, &out.program, TRANSACTION_STATE, "transactional IDs");
            note_hidden(listed.may_hide, &listed.items, "transactional IDs");
            let none = ["There are no matching transactions.", "No matching transactions are visible to this user."];
            let none = match listed.leaderless {
                0 => if_empty(&admin, &listed.items, none).await,
                _ => "Cannot determine whether there are matching transactions.",
            };
            out.print(&listed, |out, listed| print_list(out, listed, none))
        }
        Action::Describe { ids } => {
            let described = transaction::describe(&admin, &strs(ids)).await?;
            out.print(&described, |out, all| out.paragraphs(&all.items, print_description))
        }
        Action::Open { topics } => {
            let acls = transaction::acls_to_find_open(&strs(topics));
            let open = transaction::open(&admin, &strs(topics)).await.requires(acls)?;
            let none = [
                "There are no open transactions.",
                "There are no open transactions in the topics visible to this user.",
            ];
            note_hidden(open.may_hide_topics, &open.items, "topics");
            open::warn_of_gaps(&open, &out.program);
            let none = match open.may_be_incomplete() {
                true => "Cannot determine whether there are open transactions.",
                false => if_empty(&admin, &open.items, none).await,
            };
            out.print(&open, |out, open| print_open(out, &open.items, none))
        }
        Action::FindHanging { topics } => {
            let hanging = transaction::find_hanging(&admin, &strs(topics)).await?;
            let none = [
                "There are no hanging transactions.",
                "There are no hanging transactions in the topics visible to this user.",
            ];
            note_hidden(hanging.may_hide_topics, &hanging.items, "topics");
            open::warn_of_gaps(&hanging, &out.program);
            let none = match hanging.may_be_incomplete() {
                true => "Cannot determine whether there are hanging transactions.",
                false => if_empty(&admin, &hanging.items, none).await,
            };
            out.print(&hanging, |out, hanging| print_open(out, &hanging.items, none))
        }
        Action::Terminate { id } => {
            let terminated = TerminatePlan::new(&admin, id).await?.apply(&admin, &Unattended).await?;
            out.print(&terminated, |out, terminated| Ok(out.line(terminated.to_string())?))
        }
        Action::Commit(which) => end(out, &admin, which, Decision::Commit).await,
        Action::Abort(which) => end(out, &admin, which, Decision::Abort).await,
    }
}

fn print_list(out: &mut Out, listed: &TransactionList, if_none: &str) -> Result<()> {
    if listed.items.is_empty() {
        return Ok(out.line(if_none)?);
    }
    let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", ">PRODUCER ID", ">COORDINATOR"]);
    for one in &listed.items {
        table.row([one.id.clone(), one.state.clone(), one.producer_id.to_string(), one.coordinator.to_string()]);
    }
    Ok(out.table(&table, 0)?)
}

/// The timeout of producers that leave the decision to an external coordinator (KIP-939).
const NEVER_MS: i32 = i32::MAX;

fn print_description(out: &mut Out, one: &TransactionDescription) -> Result<()> {
    out.title(&one.id)?;
    out.line(format!("  state        {}", one.state))?;
    out.line(format!("  producer     {}, epoch {}", one.producer_id, one.producer_epoch))?;
    out.line(format!("  coordinator  {}", one.coordinator))?;
    if let Some(began) = one.started {
        out.line(format!("  started      {} ago", age(began)))?;
    }
    let timeout = match one.timeout_ms {
        NEVER_MS => "none (two-phase commit with an external coordinator)".to_owned(),
        ms => text::duration(u64::try_from(ms).unwrap_or(0)),
    };
    out.line(format!("  timeout      {timeout}"))?;
    Ok(out.line(format!("  partitions   {}", text::list(&one.partitions)))?)
}

fn print_open(out: &mut Out, open: &[BlockingTransaction], if_none: &str) -> Result<()> {
    if open.is_empty() {
        return Ok(out.line(if_none)?);
    }
    out.table(&open_table(open.iter()), 0)?;
    advise(out, open, 0)
}

/// The age of a timestamp.
fn age(time: Timestamp) -> String {
    text::duration(u64::try_from(instant::now().0 - time.0).unwrap_or(0))
}

async fn end(out: &mut Out, admin: &Admin, which: &End, decision: Decision) -> Result<()> {
    let partition = TopicPartition::new(which.topic.as_str(), which.partition);
    let plan = EndPlan::new(admin, partition, Offset(which.start_offset), Some(decision), which.force).await?;
    out.print(&plan.apply(admin, &Unattended).await?, |out, Ended { open, .. }| {
        let done = if decision == Decision::Commit { "Committed" } else { "Aborted" };
        Ok(out.line(format!("{done} the transaction at offset {} of {}", open.start, open.partition))?)
    })
}
