//! `milena controller`: lists, adds and removes the voters of the metadata quorum.

use anyhow::Result;
use clap::{Args, Subcommand};
use client::{Admin, admin::Endpoint};
use protocol::types::BrokerId;
use tools::controller::{self, Controllers, Step, VoterPlan};

use crate::{
    ask::Consent,
    context::{Context, Out, Shared, until_stopped},
    text::{self, Table},
};

/// List, add and remove the controllers that vote in the metadata quorum
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Controller {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the quorum's voters and the controllers that are observers
    #[command(after_help = "Examples:\n  milena controller list\n  milena controller list --output json")]
    List,
    /// Add a running controller to the quorum as a voter
    ///
    /// First format the node with --no-initial-controllers and start it. The command discovers the node's directory ID
    /// and listeners. If the node is a voter whose disk was replaced, the command prompts for confirmation and replaces
    /// the old directory ID with the new one.
    #[command(after_help = "Examples:\n  milena controller add 2")]
    Add {
        /// The controller's node.id
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
        /// The controller's endpoint, if it cannot be discovered; may be repeated
        #[arg(long = "listener", value_name = "NAME://HOST:PORT", value_delimiter = ',')]
        listeners: Vec<Endpoint>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Remove a voter from the quorum, even if it is down
    ///
    /// A majority of the other voters must be running. The command shows the remaining voters and prompts for
    /// confirmation. With metadata.version 4.4-IV2, it also unregisters a controller that is stopped or is no voter.
    #[command(after_help = "Examples:\n  milena controller remove 3\n  milena controller remove 3 --yes")]
    Remove {
        /// The controller's node.id
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        id: i32,
        #[command(flatten)]
        consent: Consent,
    },
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Controller) -> Result<()> {
    let (admin, out) = (context.admin().await?, &mut context.out);
    match &command.action {
        Action::List => out.print(&controller::list(&admin).await?, print_list),
        Action::Add { id, listeners, consent } => {
            change(out, &admin, VoterPlan::add(&admin, BrokerId(*id), listeners).await?, consent).await
        }
        Action::Remove { id, consent } => {
            change(out, &admin, VoterPlan::remove(&admin, BrokerId(*id)).await?, consent).await
        }
    }
}

async fn change(out: &mut Out, admin: &Admin, mut plan: VoterPlan, consent: &Consent) -> Result<()> {
    let goes_on = match (&plan.removal, &plan.addition) {
        (None, None) if plan.unregistration.is_none() => {
            return out.print(&plan, |out, plan| Ok(out.line(format!("Node {} is already a voter.", plan.id))?));
        }
        (None, Some(_)) => !consent.only_shows(out, &plan, print_plan)?,
        _ => consent.is_given(out, &plan, print_plan, "Continue?")?,
    };
    if !goes_on {
        return Ok(());
    }
    let result = until_stopped(&mut plan, admin, drop).await;
    out.print(&plan, print_steps)?;
    result?;
    // A plan that was shown has said this already.
    if plan.removal.is_none() && plan.addition.is_some() && !out.is_json() {
        out.line(format!("The voters are {}. {}", text::list(&plan.voters), tolerance(&plan)))?;
    }
    if plan.stays_registered && !out.is_json() {
        let id = plan.id;
        out.advice(format!("Once controller {id} has stopped, run `milena controller remove {id}` to unregister it."))?;
    }
    Ok(())
}

fn listed(endpoints: &[Endpoint]) -> String {
    if endpoints.is_empty() { "unknown".to_owned() } else { text::list(endpoints) }
}

fn print_list(out: &mut Out, Controllers { items, is_dynamic, may_have_brokers }: &Controllers) -> Result<()> {
    let mut table = Table::new(&[">NODE", "ROLE", "LISTENERS", "DIRECTORY ID", ">LAG", ">LAST FETCH"]);
    for one in items {
        table.row([
            one.id.to_string(),
            one.role.to_owned(),
            listed(&one.endpoints),
            text::or_dash(one.directory_id),
            one.lag.map_or_else(|| "unknown".to_owned(), text::count),
            match one.last_fetch_ms_ago {
                None => "unknown".to_owned(),
                Some(..2000) => "now".to_owned(),
                Some(ms) => format!("{} ago", text::duration(ms.unsigned_abs())),
            },
        ]);
    }
    out.table(&table, 0)?;
    let has_observers = items.iter().any(|one| one.role == "observer");
    if items.iter().any(|one| one.role == "elected") {
        out.line("")?;
        out.advice(
            "There is no active controller: the elected leader cannot commit. Run `milena cluster describe` for \
             details.",
        )?;
    } else if !is_dynamic {
        out.line("")?;
        out.line("The quorum is static (controller.quorum.voters), so its voters cannot change.")?;
        out.advice("Run `milena feature upgrade kraft.version=1` to make the quorum dynamic.")?;
    } else if has_observers {
        out.line("")?;
        let which = if *may_have_brokers { ", if it has the controller role" } else { "" };
        out.advice(format!("`milena controller add ID` makes an observer a voter{which}."))?;
    }
    Ok(())
}

/// How many voters may fail.
fn tolerance(plan: &VoterPlan) -> String {
    match (plan.voters.len(), plan.voters.len().saturating_sub(1) / 2) {
        (1, _) => "The quorum is unavailable whenever that node is down.".to_owned(),
        (_, 0) => "The quorum is unavailable whenever one of them is down.".to_owned(),
        (_, spare) => format!("The quorum tolerates the failure of {spare} of them, including any that are down now."),
    }
}

fn print_plan(out: &mut Out, plan: &VoterPlan) -> Result<()> {
    let id = plan.id;
    if let Some(Step { directory_id, .. }) = &plan.removal {
        out.line(format!("This removes voter {id} with directory ID {directory_id}."))?;
    }
    if let Some(Step { directory_id, .. }) = &plan.addition {
        out.line(format!("This adds voter {id} with directory ID {directory_id}, at {}.", listed(&plan.endpoints)))?;
    }
    if plan.unregistration.is_some() {
        let again = if plan.is_running { " If it still runs as a controller, it will register again." } else { "" };
        out.line(format!("This unregisters controller {id}.{again}"))?;
    }
    if plan.removal.is_none() && plan.addition.is_none() {
        return Ok(());
    }
    let voters = if plan.voters.len() == 1 { "only voter will be" } else { "voters will be" };
    out.line(format!("The {voters} {}. {}", text::list(&plan.voters), tolerance(plan)))?;
    if plan.addition.is_none() && plan.is_running {
        out.line(format!("If node {id} runs with controller.quorum.auto.join.enable=true, it will rejoin."))?;
    }
    Ok(())
}

fn print_steps(out: &mut Out, plan: &VoterPlan) -> Result<()> {
    let VoterPlan { id, removal, addition, unregistration, endpoints, .. } = plan;
    match removal.as_ref().map(|step| step.is_done) {
        Some(Some(true)) => out.line(format!("Removed voter {id}."))?,
        Some(None) => out.line(format!("Voter {id} may or may not have been removed."))?,
        _ => {}
    }
    match addition.as_ref().map(|step| step.is_done) {
        Some(Some(true)) => out.line(format!("Added voter {id} at {}.", listed(endpoints)))?,
        Some(None) => out.line(format!("Voter {id} may or may not have been added."))?,
        _ => {}
    }
    if unregistration.as_ref().is_some_and(|step| step.is_done == Some(true)) {
        out.line(format!("Unregistered controller {id}."))?;
    }
    Ok(())
}
