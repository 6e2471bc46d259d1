//! `milena group delete-offsets`: lets a group forget a topic.

use anyhow::Result;
use clap::Args;
use client::Admin;
use tools::group::delete_offsets::DeleteOffsetsPlan;
use tools_common::{Plan as _, Unattended};

use crate::{
    ask::Consent,
    context::Out,
    text::{self, Table},
};

/// Delete a group's committed offsets for a topic that it no longer consumes
///
/// The group keeps its other offsets, and its members can continue to consume other topics. The command shows the
/// offsets and prompts for confirmation.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena group delete-offsets billing --topic old-orders
  milena group delete-offsets billing --topic orders --partition 3 --yes")]
pub(crate) struct DeleteOffsets {
    /// The group
    group: String,
    /// The topic
    #[arg(short, long)]
    topic: String,
    /// Delete only the offset in this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',')]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    #[command(flatten)]
    consent: Consent,
}

/// Runs the command.
pub(super) async fn run(out: &mut Out, admin: &Admin, command: &DeleteOffsets) -> Result<()> {
    let mut plan = DeleteOffsetsPlan::new(admin, &command.group, &command.topic, &command.partitions).await?;
    plan.standalone.iter().for_each(super::warn_of_standalone);
    if !command.consent.is_given(out, &plan, print_plan, "Continue?")? {
        return Ok(());
    }
    if command.consent.is_interactive() {
        plan.verify(admin).await?;
    }
    let result = plan.apply(admin, &Unattended).await.map_err(Into::into);
    out.print_outcome(&plan, result, |out, ()| Ok(out.line(format!("Deleted {}.", offsets(&plan)))?))
}

fn offsets(DeleteOffsetsPlan { group, topic, offsets, .. }: &DeleteOffsetsPlan) -> String {
    format!("{} for {group} in {topic}", text::counted(offsets.len() as i64, "offset"))
}

fn print_plan(out: &mut Out, plan: &DeleteOffsetsPlan) -> Result<()> {
    let mut table = Table::new(&[">PARTITION", ">OFFSET"]);
    plan.offsets.iter().for_each(|(index, offset)| table.row([index.to_string(), offset.to_string()]));
    out.table(&table, 0)?;
    out.line("")?;
    out.line(format!("This deletes {}.", offsets(plan)))?;
    Ok(out.line("If the group consumes these partitions again, auto.offset.reset applies.")?)
}
