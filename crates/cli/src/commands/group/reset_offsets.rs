//! `milena group reset-offsets`: lets a group read records again, or skip them.
//!
//! It changes nothing without `--execute`, and only shows the new offsets.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use client::Admin;
use protocol::types::{Offset, Timestamp};
use tools::group::{
    offsets_file,
    reset_offsets::{Move, ResetPlan, Scope, Target},
};
use tools_common::{Plan as _, Unattended};

use crate::{
    context::Out,
    failure::Usage,
    instant,
    text::{self, Table},
};

/// Reset the offsets of a group that has no members; without --execute, this is a dry run
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena group reset-offsets billing --topic orders --to-earliest
  milena group reset-offsets billing --topic orders:3 --to-offset 9 --execute
  milena group reset-offsets billing --all-topics --execute \\
    --to-datetime 2026-11-25T08:00:00Z
  milena group reset-offsets billing --all-topics --shift-by -100 --execute
  milena group reset-offsets billing-2 --all-topics --to-group billing --execute
  milena group describe billing --output json > offsets.json
  milena group reset-offsets billing --all-topics --from-file offsets.json")]
pub(crate) struct ResetOffsets {
    /// The group; created if it does not exist
    group: String,
    #[command(flatten)]
    scope: ScopeArgs,
    /// Reset only this partition of each topic; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', requires = "topics")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    #[command(flatten)]
    target: TargetArgs,
    /// Apply the reset; the default is a dry run
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct ScopeArgs {
    /// A topic whose offsets to reset, or some of its partitions, as in orders:0,1; may be repeated
    #[arg(short, long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// All topics that the group has committed offsets for, or all topics in --to-group or --from-file
    #[arg(long)]
    all_topics: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct TargetArgs {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time, such as 2026-11-25T08:00:00Z, or -1h for an hour ago
    #[arg(long, value_name = "TIME", value_parser = instant::parse, allow_hyphen_values = true)]
    to_datetime: Option<Timestamp>,
    /// Shift the offsets forward by this amount, or backward if it is negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Reset to another group's committed offsets
    #[arg(long, value_name = "GROUP")]
    to_group: Option<String>,
    /// Reset to the offsets in this file: lines of TOPIC,PARTITION,OFFSET, or the JSON output of `group describe`
    #[arg(long, alias = "to-file", value_name = "FILE")]
    from_file: Option<PathBuf>,
}

/// Shows the new offsets, and sets them with `--execute`.
pub(super) async fn run(out: &mut Out, admin: &Admin, command: &ResetOffsets) -> Result<()> {
    let topics = parse_topics(&command.scope.topics, &command.partitions)?;
    let scope = if command.scope.all_topics { Scope::AllTopics } else { Scope::PerTopic(&topics) };
    let target = match command.target {
        TargetArgs { to_offset: Some(offset), .. } => Target::Offset(Offset(offset)),
        TargetArgs { to_datetime: Some(time), .. } => Target::Datetime(time),
        TargetArgs { shift_by: Some(by), .. } => Target::ShiftBy(by),
        TargetArgs { to_earliest: true, .. } => Target::Earliest,
        _ => Target::Latest,
    };
    let mut plan = match (&command.target.to_group, &command.target.from_file) {
        (Some(other), _) => ResetPlan::copy_group(admin, &command.group, scope, other).await?,
        (_, Some(file)) => {
            let file = offsets_file::read(file)?;
            let mut plan = ResetPlan::copy(admin, &command.group, scope, &file.offsets).await?;
            plan.may_be_incomplete = command.scope.all_topics && file.may_be_incomplete;
            plan
        }
        _ => ResetPlan::new(admin, &command.group, scope, target).await?,
    };
    if command.scope.all_topics && command.target.to_group.is_some() {
        plan.may_be_incomplete = tools_common::may_hide_topics(admin).await;
    }
    plan.standalone.iter().for_each(super::warn_of_standalone);
    out.print(&if command.execute { plan.apply(admin, &Unattended).await? } else { plan }, print_plan)
}

/// Commas separate topics, except that they separate partitions after a colon, as in Kafka's tool.
fn parse_topics<'a>(words: &'a [String], common: &[i32]) -> Result<Vec<(&'a str, Vec<i32>)>, Usage> {
    let mut topics = Vec::<(&str, Vec<i32>)>::new();
    for word in words {
        let invalid = || Usage(format!("--topic {word}: expected TOPIC or TOPIC:PARTITIONS, such as orders:0,1"));
        let index = |text: &str| text.parse::<i32>().ok().filter(|index| *index >= 0).ok_or_else(invalid);
        let mut is_in_list = false;
        for item in word.split(',') {
            match (item.split_once(':'), topics.last_mut()) {
                (Some(_), _) if !common.is_empty() => {
                    return Err(Usage("--partition cannot be used with --topic TOPIC:PARTITIONS".to_owned()));
                }
                (Some((name, first)), _) => {
                    topics.push((name, vec![index(first)?]));
                    is_in_list = true;
                }
                (None, Some((_, partitions))) if is_in_list => partitions.push(index(item)?),
                (None, _) => topics.push((item, common.to_vec())),
            }
        }
    }
    Ok(topics)
}

fn print_plan(
    out: &mut Out,
    ResetPlan { group, target, moves, is_applied, has_members, may_be_incomplete, .. }: &ResetPlan,
) -> Result<()> {
    if let Target::Datetime(time) = target {
        out.line(format!("To {}:", instant::show(*time)))?;
    }
    let mut table = Table::new(&["TOPIC", ">PARTITION", ">CURRENT OFFSET", ">NEW OFFSET", ">NEW LAG"]);
    for Move { partition, from, to, lag, .. } in moves {
        let (topic, index) = (partition.topic.clone(), partition.partition.to_string());
        table.row([topic, index, text::or_dash(*from), to.to_string(), text::count(*lag)]);
    }
    out.table(&table, 0)?;
    out.line("")?;
    for Move { partition, beyond_end, .. } in moves {
        if let Some(offset) = beyond_end {
            out.line(format!(
                "Offset {offset} is beyond the log end offset of {partition}. If the partition lost records, \
                 resetting to the end skips new ones."
            ))?;
        }
    }
    if *may_be_incomplete {
        out.line("ACLs may hide other topics. Offsets in those topics are not reset.")?;
    }
    let offsets = text::counted(moves.len() as i64, "offset");
    Ok(out.line(match is_applied {
        true => format!("Reset {offsets} for {group}."),
        false if *has_members => {
            format!("No changes were made. Stop the members of {group} first, then add --execute to reset {offsets}.")
        }
        false => format!("No changes were made. Add --execute to reset {offsets} for {group}."),
    })?)
}
