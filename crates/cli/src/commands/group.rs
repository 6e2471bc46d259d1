//! `milena group`: list, describe and delete groups, and move their offsets.

use std::cmp::Reverse;

use anyhow::{Error, Result};
use clap::{Args, Subcommand, ValueEnum};
use client::{
    Admin,
    admin::{GroupDescription, GroupMember},
};
use health::{Part, Total};
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::ErrorCode;
use tools::{
    deletion::DeletePlan,
    group::{self, GroupList, GroupReport, StandaloneConsumer},
};
use tools_common::{Operation, RequiredAcl, ToJson as _};

mod delete_offsets;
mod reset_offsets;

use super::{
    if_empty,
    listing::{self, Listing},
    note_hidden, print_deletions, strs, transaction, warn_of_offline,
};
use crate::{
    context::{Context, Out, Shared},
    instant,
    terminal::note,
    text::{self, Table},
};

/// List, describe and delete groups, and reset their offsets
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Group {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List groups with their state and lag
    #[command(after_help = "Examples:
  milena group list
  milena group list billing
  milena group list --sort lag
  milena group list --output json")]
    List {
        #[command(flatten)]
        listing: Listing,
        /// The sort order; lag is descending
        #[arg(long, value_name = "COLUMN", default_value = "name")]
        sort: Sort,
    },
    /// Show the members, offsets and lag of groups
    #[command(after_help = "Examples:\n  milena group describe billing\n  milena group describe --output json")]
    Describe {
        /// The groups to describe; defaults to all groups
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Delete groups that have no members, including their committed offsets
    #[command(after_help = "Examples:\n  milena group delete billing")]
    Delete {
        /// The groups to delete
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
    ResetOffsets(reset_offsets::ResetOffsets),
    DeleteOffsets(delete_offsets::DeleteOffsets),
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Sort {
    Name,
    Lag,
    State,
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Group) -> Result<()> {
    let (admin, out) = (context.admin().await?, &mut context.out);
    match &command.action {
        Action::List { listing, sort } => {
            let matches = listing.filter()?;
            let mut groups = group::list_reachable(&admin).await?;
            groups.items = tools::pattern::try_filter(std::mem::take(&mut groups.items), |group| matches(&group.id))?;
            if let Err(error) = groups.measure_lag(&admin).await {
                note!("warning: cannot determine the lag: {error}");
            }
            let mut items = std::mem::take(&mut groups.items);
            match sort {
                Sort::Name => {}
                Sort::Lag => items.sort_by_cached_key(|group| Reverse(groups.lag(&group.id).map(Total::rank))),
                Sort::State => items.sort_by(|a, b| a.state.cmp(&b.state)),
            }
            if listing.reverse {
                items.reverse();
            }
            groups.items = items;
            let no_match = listing.no_match("group", groups.may_be_incomplete());
            let none = warn_of_gaps(&admin, &groups, &out.program).await;
            out.print(&groups, |out, groups| print_list(out, groups, no_match.as_deref().unwrap_or(none)))?;
            let brokers = Part::Brokers(groups.unanswered.iter().map(|(id, _)| *id).collect());
            let Some((_, error)) = groups.unanswered.into_iter().next() else { return Ok(()) };
            Err(Error::from(error).context(format!("groups may be missing, because {brokers} did not respond")))
        }
        Action::Describe { groups } => describe(out, &admin, groups).await,
        Action::Delete { groups } => {
            StandaloneConsumer::find(&admin, &strs(groups)).await.iter().for_each(warn_of_standalone);
            out.print_batch(DeletePlan::Groups(&strs(groups)).apply(&admin).await, print_deletions)
        }
        Action::ResetOffsets(command) => reset_offsets::run(out, &admin, command).await,
        Action::DeleteOffsets(command) => delete_offsets::run(out, &admin, command).await,
    }
}

fn warn_of_standalone(consumer: &StandaloneConsumer) {
    note!("Warning: {consumer}");
}

const NO_GROUPS: [&str; 2] = [
    "There are no groups. `milena consume TOPIC --group GROUP` creates one.",
    "No groups are visible to this user. An administrator can check the ACLs with `acl list`.",
];

/// Warns if groups may be missing, and returns what to say if there are none.
async fn warn_of_gaps(admin: &Admin, groups: &GroupList, program: &str) -> &'static str {
    warn_of_offline(groups.leaderless, program, CONSUMER_OFFSETS, "groups");
    note_hidden(groups.may_hide, &groups.items, "groups");
    match groups.leaderless + groups.unanswered.len() {
        0 => if_empty(admin, &groups.items, NO_GROUPS).await,
        _ => "Could not determine whether any groups exist.",
    }
}

fn print_list(out: &mut Out, groups: &GroupList, if_none: &str) -> Result<()> {
    if groups.items.is_empty() {
        return Ok(out.advice(if_none)?);
    }
    let lag_title = if groups.may_hide_topics { ">LAG IN VISIBLE TOPICS" } else { ">LAG" };
    let mut table = Table::new(&["GROUP", "STATE", "TYPE", "PROTOCOL TYPE", lag_title]);
    for group in &groups.items {
        let or_dash = |text: &str| text::or_dash(Some(text).filter(|text| !text.is_empty()));
        let lag = text::or_dash(groups.lag(&group.id).map(|lag| listing::cell(lag, text::count)));
        table.row([group.id.clone(), or_dash(&group.state), or_dash(&group.kind), or_dash(&group.protocol_type), lag]);
    }
    Ok(out.table(&table, 0)?)
}

/// Prints each group as soon as it is known, because thousands of them take long.
async fn describe(out: &mut Out, admin: &Admin, groups: &[String]) -> Result<()> {
    let mut may_be_incomplete = None;
    let (ids, none) = match groups {
        [] => {
            let all = group::list(admin).await?;
            let none = warn_of_gaps(admin, &all, &out.program).await;
            may_be_incomplete = Some(all.may_be_incomplete());
            (all.items.into_iter().map(|group| group.id).collect(), none)
        }
        groups => (groups.to_vec(), ""),
    };
    // Coordinators leave out the offsets in topics that the user may not see.
    let may_hide = tools_common::may_hide_topics(admin).await;
    let mut all = Vec::new();
    for (i, id) in ids.iter().enumerate() {
        let report = group::describe_one_of_many(admin, id, may_hide).await.map_err(|error| match error.code() {
            Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => {
                error.requires(RequiredAcl::groups(Operation::Describe, &strs(groups)))
            }
            _ => error,
        })?;
        if out.is_json() {
            all.push(report);
            continue;
        }
        if i > 0 {
            out.line("")?;
        }
        print_report(out, &report)?;
    }
    if out.is_json() {
        let mut all = group::GroupReport::list(all);
        all.may_be_incomplete = may_be_incomplete;
        out.json(&all.to_json())?;
    } else if ids.is_empty() {
        out.advice(none)?;
    }
    Ok(())
}

/// The known values as a list, or a dash.
fn listed(of: impl Iterator<Item = String>) -> String {
    let of = of.collect::<Vec<_>>();
    text::or_dash((!of.is_empty()).then(|| of.join(", ")))
}

/// How much of a reader's name to show. Names in Kafka Streams are twice as long; JSON has all of it.
const READER_LEN: usize = 40;

/// The name to show for a member: its client id, followed by the start of its member id if several members share that.
fn label(group: &GroupDescription, member: &GroupMember) -> String {
    const UNIQUE_LEN: usize = 4;
    let same = group.members.iter().filter(|other| other.client_id == member.client_id).count();
    let unique = member.id.strip_prefix(&member.client_id).unwrap_or(&member.id).trim_start_matches('-');
    match unique.get(..UNIQUE_LEN) {
        Some(unique) if same > 1 => format!("{}-{unique}", member.client_id),
        _ => member.client_id.clone(),
    }
}

fn print_report(out: &mut Out, report: &GroupReport) -> Result<()> {
    let GroupReport { group, last_commit, partitions, transactions, may_hide_topics, .. } = report;
    out.title(&group.id)?;
    let protocol = if group.protocol.is_empty() { String::new() } else { format!(", {} assignor", group.protocol) };
    out.line(format!("  state    {}{protocol}", group.state))?;
    out.line(format!("  members  {}", group.members.len()))?;
    if let Some(at) = last_commit {
        let age = text::duration(client::instant::now().0.saturating_sub(at.0).max(0).unsigned_abs());
        out.line(format!("  offsets  last committed {age} ago"))?;
    }
    let lag = report.lag().and_then(|lag| lag.show(|sum| text::counted(sum, "record")));
    let lag = match partitions.iter().any(|p| p.progress.committed.is_some()) {
        true => lag.unwrap_or_else(|| "unknown".to_owned()),
        false if *may_hide_topics => "unknown".to_owned(),
        false => "unknown (no committed offsets)".to_owned(),
    };
    let age = report.age_ms().map_or_else(String::new, |age| {
        let which = if age.is_whole { "the oldest" } else { "one of them" };
        format!(", {which} written {} ago", text::duration(age.known.unsigned_abs()))
    });
    out.line(format!("  lag      {lag}{age}"))?;
    report.remarks().iter().try_for_each(|remark| out.advice(format!("           {remark}")))?;
    if *may_hide_topics {
        out.line("           Only topics visible to this user are included.")?;
    }
    if !partitions.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", "CONSUMER", "HOST"]);
        for p in partitions {
            let readers = || report.readers(&p.partition);
            table.row([
                p.partition.topic.clone(),
                p.partition.partition.to_string(),
                text::or_dash(p.progress.committed),
                text::or_dash(p.progress.log.end),
                text::or_dash(p.progress.lag.map(text::count)),
                listed(readers().map(|member| text::shortened(&label(group, member), READER_LEN))),
                listed(readers().map(|member| member.host.clone())),
            ]);
        }
        out.table(&table, 2)?;
    }
    // Shorter ones will end soon; JSON has them.
    let long = || transactions.iter().filter(|one| one.is_long());
    if long().next().is_some() {
        out.line("")?;
        out.line("  Long-running transactions are blocking read_committed consumers:")?;
        out.table(&transaction::open_table(long()), 2)?;
        transaction::advise(out, transactions, 2)?;
    }
    if !group.rebalances.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["RECENT REBALANCES", "DURATION", "REASON"]);
        for rebalance in &group.rebalances {
            let took = rebalance.took_ms.map_or_else(|| "in progress".to_owned(), text::duration);
            table.row([instant::show(rebalance.began), took, rebalance.reason()]);
        }
        out.table(&table, 2)?;
    }
    let idle: Vec<&GroupMember> = group.members.iter().filter(|member| member.assignment.is_empty()).collect();
    if !idle.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["IDLE MEMBER", "CLIENT ID", "HOST"]);
        for member in idle {
            table.row([member.id.clone(), member.client_id.clone(), member.host.clone()]);
        }
        out.table(&table, 2)?;
    }
    Ok(())
}
