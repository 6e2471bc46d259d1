//! The open transactions that hold back readers of committed records: which of them will end, and how to end the
//! others.

use anyhow::Result;
use client::{
    Admin,
    admin::{OpenTransaction, TransactionDescription},
    escape::operands,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::TopicPartition,
};
use serde_json::{Value, json};

use super::{
    age,
    decision::{Decision, decisions},
};
use crate::{
    context::Out,
    instant,
    text::{self, Table},
};

/// An open transaction and its transactional id. Without a transactional id, it will never end by itself.
pub(crate) struct Found {
    pub(crate) open: OpenTransaction,
    pub(super) owner: Option<TransactionDescription>,
    /// How it was supposed to end, if it hangs and this is still known.
    pub(super) decision: Option<Decision>,
}

/// The state of a transaction whose end is not decided.
pub(super) const ONGOING: &str = "Ongoing";

/// A transaction that has been open for longer than this is worth a look.
const LONG_MS: i64 = 5000;

impl Found {
    /// Whether it holds readers back for a long time, or forever.
    pub(crate) fn is_long(&self) -> bool {
        let began = self.owner.as_ref().and_then(|one| one.started);
        began.is_none_or(|began| instant::now().0 - began.0 >= LONG_MS)
    }

    /// Its state, in a word or two.
    fn state(&self) -> String {
        match (&self.owner, self.decision) {
            (Some(owner), _) => owner.state.clone(),
            (None, Some(decision)) => format!("hanging, {}", decision.done()),
            (None, None) => "hanging".to_owned(),
        }
    }

    /// The arguments of the command that ends it this way.
    fn command(&self, decision: Decision) -> String {
        let OpenTransaction { partition: TopicPartition { topic, partition }, start, .. } = &self.open;
        let place = operands(&[topic, &partition.to_string()]);
        format!("transaction {} --start-offset {start} {place}", decision.verb())
    }
}

/// The open transactions in these topics, or in all topics if there are none.
pub(crate) async fn find(admin: &Admin, topics: &[String]) -> Result<Vec<Found>> {
    let mut found = find_where(admin, topics, |_| true).await?;
    let hanging = found.iter_mut().filter(|one| one.owner.is_none()).collect::<Vec<_>>();
    if !hanging.is_empty() {
        let open = hanging.iter().map(|one| &one.open).collect::<Vec<_>>();
        // A user who may not read the log still gets the transactions.
        let decisions = decisions(admin, &open).await.unwrap_or_else(|_| vec![None; open.len()]);
        hanging.into_iter().zip(decisions).for_each(|(one, decision)| one.decision = decision);
    }
    Ok(found)
}

/// The matching open transactions in these topics, without decisions. The coordinators are asked after the leaders, and
/// may have ended a transaction meanwhile. So transactions that they do not know are checked again.
pub(super) async fn find_where(
    admin: &Admin,
    topics: &[String],
    matches: impl Fn(&OpenTransaction) -> bool,
) -> Result<Vec<Found>> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let names = (!names.is_empty()).then_some(&names[..]);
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
    let mut found =
        open.into_iter().map(|open| Found { owner: owner(&open), open, decision: None }).collect::<Vec<_>>();
    if found.iter().any(|one| one.owner.is_none()) {
        let still = admin.open_transactions(names).await?;
        found.retain(|one| one.owner.is_some() || still.contains(&one.open));
    }
    Ok(found)
}

/// Explains how to end the transactions that hold readers back for long.
pub(crate) fn advise(out: &mut Out, found: &[Found], indent: usize) -> Result<()> {
    let (indent, program) = (" ".repeat(indent), out.program.clone());
    let mut say = |title: &str, commands: &[String]| -> Result<()> {
        if !commands.is_empty() {
            out.line("")?;
            out.line(format!("{indent}{title}"))?;
            commands.iter().try_for_each(|command| out.line(format!("{indent}  {program} {command}")))?;
        }
        Ok(())
    };
    // All others are about to end, and cannot be stopped.
    let ongoing = found.iter().filter(|one| one.is_long()).filter_map(|one| one.owner.as_ref());
    let ongoing = ongoing.filter(|owner| owner.state == ONGOING);
    let owners = ongoing.map(|owner| owner.id.as_str()).collect::<SortedSet<_>>();
    let terminate = owners.iter().map(|id| format!("transaction terminate {}", operands(&[id]))).collect::<Vec<_>>();
    say("To abort a transaction whose producer is gone, without waiting for its timeout:", &terminate)?;
    let hanging = |decision: Option<Decision>| {
        found.iter().filter(move |one| one.owner.is_none() && one.decision == decision).collect::<Vec<_>>()
    };
    for decision in [Decision::Commit, Decision::Abort] {
        let commands = hanging(Some(decision)).iter().map(|one| one.command(decision)).collect::<Vec<_>>();
        let title = format!("No coordinator ends these, which were {}. To let readers go on:", decision.done());
        say(&title, &commands)?;
    }
    let unclear = hanging(None);
    let look = |one: &&Found| {
        let OpenTransaction { partition: TopicPartition { topic, partition }, start, .. } = &one.open;
        format!("consume --partition {partition} --offset {start} {}", operands(&[topic]))
    };
    let title = "No coordinator ends these, and they may have been committed. Look at their records:";
    say(title, &unclear.iter().map(look).collect::<Vec<_>>())?;
    if let Some(first) = unclear.first() {
        let title = "Then let readers have the records, or drop them. For example:";
        say(title, &[first.command(Decision::Commit), first.command(Decision::Abort)])?;
    }
    Ok(())
}

/// A table of what holds back readers of committed records, for people.
pub(crate) fn open_table<'a>(found: impl Iterator<Item = &'a Found>) -> Table {
    let columns =
        ["TOPIC", ">PARTITION", ">START", ">OPEN FOR", ">LAST WRITE", ">PRODUCER ID", "TRANSACTIONAL ID", "STATE"];
    let mut table = Table::new(&columns);
    for one in found {
        let Found { open, owner, .. } = one;
        table.row([
            open.partition.topic.clone(),
            open.partition.partition.to_string(),
            open.start.to_string(),
            text::or_dash(owner.as_ref().and_then(|one| one.started).map(age)),
            format!("{} ago", age(open.last_write)),
            open.producer_id.to_string(),
            text::or_dash(owner.as_ref().map(|one| &one.id)),
            one.state(),
        ]);
    }
    table
}

/// The same, for programs.
pub(crate) fn open_json(Found { open, owner, decision }: &Found) -> Value {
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
