//! `milena quota`: limits for users, client ids and addresses.

use std::net::IpAddr;

use anyhow::Result;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use client::Admin;
use tools::{
    quota::{self, AlterQuotas, CLIENT_ID, Entity, IP, QuotaType, Quotas, USER},
    user,
};
use tools_common::{Plan as _, ToJson, Unattended, Usage};

use crate::{
    context::{Context, Out, Shared},
    terminal::note,
    text::{self, Table},
};

/// How much of a name to show; JSON has more.
const NAME_LEN: usize = 70;

/// How many clients the text shows.
const CLIENTS_MAX: usize = 30;

/// Manage quotas for users, client IDs and IP addresses
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Quota {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Set quotas; they take effect immediately, and all except --partitions apply per broker
    #[command(after_help = "Examples:
  milena quota set --user etl --produce 10MiB --consume 20MiB
  milena quota set --default-user --default-client-id --request-time 50
  milena quota set --ip 10.0.0.7 --connections 20")]
    Set {
        #[command(flatten)]
        whose: Whose,
        #[command(flatten)]
        limits: Limits,
    },
    /// Remove the specified quotas, or all quotas for a user, client ID or IP address
    #[command(after_help = "Examples:
  milena quota remove --user etl
  milena quota remove --user etl --consume")]
    Remove {
        #[command(flatten)]
        whose: Whose,
        #[command(flatten)]
        which: Which,
    },
    /// List all quotas and their usage in the last minute
    List,
    /// Show which quotas apply to a client, and why
    #[command(after_help = "Examples:
  milena quota check --user etl --client-id night
  milena quota check --ip 10.0.0.7")]
    Check(Client),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Whose {
    /// A user name, without `User:`. Unauthenticated clients are ANONYMOUS
    #[arg(long, value_name = "NAME", value_parser = user::parse_name)]
    user: Option<String>,
    /// The default for users without their own quota
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client.id
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// The default for client IDs without their own quota
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// A client IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = OF_CLIENTS)]
    ip: Option<String>,
    /// The default for IP addresses without their own quota
    #[arg(long, conflicts_with_all = OF_CLIENTS, conflicts_with = "ip")]
    default_ip: bool,
}

const OF_CLIENTS: [&str; 4] = ["user", "default_user", "client_id", "default_client_id"];

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Limits {
    /// Bytes produced per second, such as 10MiB (producer_byte_rate)
    #[arg(long, value_name = "SIZE", value_parser = limit(QuotaType::Produce))]
    produce: Option<f64>,
    /// Bytes consumed per second (consumer_byte_rate)
    #[arg(long, value_name = "SIZE", value_parser = limit(QuotaType::Fetch))]
    consume: Option<f64>,
    /// Request handling time, as a percentage of one thread (request_percentage)
    #[arg(long, value_name = "PERCENT", value_parser = limit(QuotaType::Request))]
    request_time: Option<f64>,
    /// Partitions created or deleted per second (controller_mutation_rate)
    #[arg(long, value_name = "RATE", value_parser = limit(QuotaType::Mutation))]
    partitions: Option<f64>,
    /// New connections per second from an IP address (connection_creation_rate)
    #[arg(long, value_name = "RATE", value_parser = limit(QuotaType::Connection))]
    connections: Option<f64>,
}

#[derive(Debug, Args)]
struct Which {
    /// Remove the producer_byte_rate quota
    #[arg(long)]
    produce: bool,
    /// Remove the consumer_byte_rate quota
    #[arg(long)]
    consume: bool,
    /// Remove the request_percentage quota
    #[arg(long)]
    request_time: bool,
    /// Remove the controller_mutation_rate quota
    #[arg(long)]
    partitions: bool,
    /// Remove the connection_creation_rate quota
    #[arg(long)]
    connections: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Client {
    /// The client's user name [default: ANONYMOUS]
    #[arg(long, value_name = "NAME", value_parser = user::parse_name)]
    user: Option<String>,
    /// The client ID [default: one without its own quota]
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The client's IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
}

fn limit(of: QuotaType) -> impl Fn(&str) -> Result<f64, Usage> + Clone {
    move |text| quota::parse_limit(of, text)
}

impl Whose {
    fn entity(&self) -> Entity {
        let parts = [
            (USER, &self.user, self.default_user),
            (CLIENT_ID, &self.client_id, self.default_client_id),
            (IP, &self.ip, self.default_ip),
        ];
        let parts = parts.into_iter().filter(|(_, name, is_default)| name.is_some() || *is_default);
        Entity::new(parts.map(|(of, name, _)| (of, name.as_deref())))
    }
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Quota) -> Result<()> {
    match &command.action {
        Action::Set { whose, limits: Limits { produce, consume, request_time, partitions, connections } } => {
            let all = QuotaType::ALL.into_iter().zip([produce, consume, request_time, partitions, connections]);
            let edits = all.filter(|(_, limit)| limit.is_some()).map(|(of, limit)| (of, *limit)).collect();
            let plan = AlterQuotas::new(whose.entity(), edits)?;
            let admin = context.admin().await?;
            apply(&mut context.out, &admin, plan).await
        }
        Action::Remove { whose, which: Which { produce, consume, request_time, partitions, connections } } => {
            let named = [produce, consume, request_time, partitions, connections].map(|is_named| *is_named);
            let all = QuotaType::ALL.into_iter().zip(named).filter(|(_, is_named)| *is_named || !named.contains(&true));
            let (types, admin) = (all.map(|(of, _)| of).collect::<Vec<_>>(), context.admin().await?);
            let plan = AlterQuotas::remove(&admin, whose.entity(), &types).await?;
            apply(&mut context.out, &admin, plan).await
        }
        Action::List => {
            let all = quota::list(&context.admin().await?).await?;
            context.out.print(&all, print_all)
        }
        Action::Check(client) => check(context, client).await,
    }
}

async fn apply(out: &mut Out, admin: &Admin, plan: AlterQuotas) -> Result<()> {
    let outcome = plan.apply(admin, &Unattended).await?;
    out.print(&outcome, |out, outcome| Ok(out.line(outcome.to_string())?))
}

fn name(entity: &Entity) -> String {
    text::shortened(&entity.to_string(), NAME_LEN)
}

fn print_all(out: &mut Out, all: &Quotas) -> Result<()> {
    if all.quotas.is_empty() {
        out.line("The cluster has no quotas.")?;
        return Ok(out.advice("`milena quota set --default-user --produce 50MiB` sets one for each user.")?);
    }
    let mut table = Table::new(&["ENTITY", "QUOTA", ">LIMIT"]);
    for quota in &all.quotas {
        table.row([name(&quota.entity), quota.of.key().to_owned(), quota::amount(quota.of, quota.limit)]);
    }
    out.table(&table, 0)?;
    if !all.usage.is_empty() {
        out.line("")?;
        out.title("Usage in the last minute")?;
        let mut table = Table::new(&["CLIENT", ">BROKER", "QUOTA", ">USED", ">LIMIT", ">THROTTLED"]);
        for usage in all.usage.iter().take(CLIENTS_MAX) {
            let [rate, limit] = [usage.rate, usage.quota.limit].map(|value| quota::amount(usage.quota.of, value));
            let key = usage.quota.of.key().to_owned();
            table.row([name(&usage.client), usage.broker.to_string(), key, rate, limit, usage.waits()]);
        }
        out.table(&table, 0)?;
    }
    if let Some(more @ 1..) = all.usage.len().checked_sub(CLIENTS_MAX) {
        out.line(format!("and {more} more; --output json lists them all"))?;
    }
    all.caveat().inspect(|caveat| note!("{caveat}"));
    all.unanswered.iter().for_each(|(id, why)| note!("warning: quota usage on broker {id} is unknown: {why}"));
    Ok(())
}

async fn check(context: &mut Context, Client { user, client_id, ip }: &Client) -> Result<()> {
    let checks = quota::check(&context.admin().await?, user.as_deref(), client_id.as_deref(), *ip).await?;
    if context.out.is_json() {
        return Ok(context.out.json(&checks.iter().map(ToJson::to_json).collect())?);
    }
    let mut table = Table::new(&["QUOTA", ">LIMIT", "SOURCE"]);
    for quota::Check { of, fitting } in &checks {
        let Some((quota, weaker)) = fitting.split_first() else {
            table.row([of.key().to_owned(), "none".to_owned(), "no matching quota".to_owned()]);
            continue;
        };
        let weaker =
            weaker.iter().map(|it| format!(", overrides {} for {}", quota::amount(*of, it.limit), name(&it.entity)));
        let why = format!("set for {}{}", name(&quota.entity), weaker.collect::<String>());
        table.row([of.key().to_owned(), quota::amount(*of, quota.limit), why]);
    }
    Ok(context.out.table(&table, 0)?)
}
