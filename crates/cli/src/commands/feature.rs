//! `milena feature`: shows and changes the levels of the cluster's features.

use anyhow::Result;
use clap::{Args, Subcommand};
use client::{Admin, connection::Feature as Levels};
use tools::feature::{self, FeaturePlan, Update, Wanted, show_level};
use tools_common::{AclExt, List, Plan as _, Unattended};

use crate::{
    ask::Consent,
    context::{Context, Out, Shared},
    text::{self, Table},
};

/// Where lines end.
const WIDTH: usize = 80;

/// Show, upgrade and downgrade the features of the cluster, such as metadata.version
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Feature {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List features and their levels
    #[command(after_help = "Examples:\n  milena feature list\n  milena feature list --output json")]
    List,
    /// Upgrade feature levels
    ///
    /// Every node must support the new levels, so upgrade all nodes first. The command shows the changes and prompts
    /// for confirmation.
    #[command(after_help = "Examples:
  milena feature upgrade
  milena feature upgrade metadata.version=4.3 share.version=1
  milena feature upgrade kraft.version=1 --yes")]
    Upgrade {
        /// A feature and its new level, by default the highest; if omitted, all features except kraft.version
        #[arg(value_name = "NAME[=LEVEL]")]
        features: Vec<Wanted>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Downgrade feature levels
    ///
    /// The cluster rejects a downgrade that would lose metadata. The command shows the changes and prompts for
    /// confirmation.
    #[command(after_help = "Examples:\n  milena feature downgrade transaction.version=1")]
    Downgrade {
        /// A feature and its new level
        #[arg(required = true, value_name = "NAME=LEVEL", value_parser = with_level)]
        features: Vec<Wanted>,
        #[command(flatten)]
        consent: Consent,
    },
    /// Disable features by downgrading them to level 0
    #[command(after_help = "Examples:\n  milena feature disable share.version")]
    Disable {
        /// The features
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        consent: Consent,
    },
}

fn with_level(text: &str) -> Result<Wanted, &'static str> {
    let wanted = text.parse::<Wanted>()?;
    if wanted.level.is_some() { Ok(wanted) } else { Err("specify the new level, as in transaction.version=1") }
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Feature) -> Result<()> {
    let (admin, out) = (context.admin().await?, &mut context.out);
    let (plan, consent) = match &command.action {
        Action::List => return out.print(&feature::list(&admin).await?, print_list),
        Action::Upgrade { features, consent } => (FeaturePlan::new(&admin, features, false).await?, consent),
        Action::Downgrade { features, consent } => (FeaturePlan::new(&admin, features, true).await?, consent),
        Action::Disable { names, consent } => {
            let features = names.iter().map(|name| Wanted { name: name.clone(), level: Some(0) });
            (FeaturePlan::new(&admin, &features.collect::<Vec<_>>(), true).await?, consent)
        }
    };
    change(out, &admin, plan, consent).await
}

async fn change(out: &mut Out, admin: &Admin, mut plan: FeaturePlan, consent: &Consent) -> Result<()> {
    if plan.updates.is_empty() {
        return out.print(&plan, |out, plan| {
            out.line("The features are already at these levels.")?;
            mention_kraft_version(out, plan)
        });
    }
    if !consent.is_given(out, &plan, print_plan, "Continue?")? {
        return Ok(());
    }
    if consent.is_interactive() {
        plan.verify(admin).await?;
    }
    let result = plan.apply(admin, &Unattended).await.map_err(Into::into);
    let verb = if plan.is_downgrade { "Downgraded" } else { "Upgraded" };
    out.print_outcome(&plan, result, |out, ()| {
        Ok(out.line(format!("{verb} {}.", text::counted(plan.updates.len() as i64, "feature")))?)
    })
}

fn print_list(out: &mut Out, features: &List<Levels>) -> Result<()> {
    if features.items.is_empty() {
        return Ok(out.line("The broker reports no features.")?);
    }
    let mut table = Table::new(&["FEATURE", "LEVEL", "SUPPORTED BY THIS BROKER"]);
    for Levels { name, level, supported_min, supported_max } in &features.items {
        let [level, least, most] = [level, supported_min, supported_max].map(|level| show_level(name, *level));
        table.row([name.clone(), level, if least == most { most } else { format!("{least} to {most}") }]);
    }
    Ok(out.table(&table, 0)?)
}

fn print_plan(out: &mut Out, plan: &FeaturePlan) -> Result<()> {
    let mut table = Table::new(&["FEATURE", "LEVEL", "NEW LEVEL"]);
    for Update { name, from, to } in &plan.updates {
        table.row([name.clone(), show_level(name, *from), show_level(name, *to)]);
    }
    out.table(&table, 0)?;
    out.line("")?;
    for consequence in plan.updates.iter().filter_map(Update::consequence) {
        text::wrap(consequence, WIDTH).iter().try_for_each(|line| out.line(line))?;
    }
    if !plan.activated_acls.is_empty() {
        out.line("These ACLs allow an address range. They have had no effect, and will now grant access:")?;
        plan.activated_acls.iter().try_for_each(|acl| out.line(format!("  {}", acl.sentence())))?;
    }
    mention_kraft_version(out, plan)
}

fn mention_kraft_version(out: &mut Out, plan: &FeaturePlan) -> Result<()> {
    if plan.leaves_kraft_version {
        out.advice("kraft.version is not included; upgrade it with `milena feature upgrade kraft.version`.")?;
    }
    Ok(())
}
