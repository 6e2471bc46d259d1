//! `milena quota`: limits for users, client ids and addresses.

use std::net::IpAddr;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};
use serde_json::{Value, json};
use tools::{
    ToJson,
    quota::{self, CLIENT_ID, Entity, IP, QuotaType, Quotas, USER},
};

use crate::{
    context::{Context, Out, Shared},
    failure::Usage,
    terminal::note,
    text::{self, Table},
};

/// How much of a name to show; JSON has more.
const NAME_LEN: usize = 70;

/// How many clients the text shows.
const CLIENTS_MAX: usize = 30;

/// Limit what users, clients and addresses may use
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
    /// Set quotas; they count at once, and all but --partitions at each broker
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
    /// Remove quotas: those that you name, or else all of a user, client id or address
    #[command(after_help = "Examples:
  milena quota remove --user etl
  milena quota remove --user etl --consume")]
    Remove {
        #[command(flatten)]
        whose: Whose,
        #[command(flatten)]
        which: Which,
    },
    /// List all quotas, and what clients have used of them in the last minute
    List,
    /// Show which quotas count for a client, and why
    #[command(after_help = "Examples:
  milena quota check --user etl --client-id night
  milena quota check --ip 10.0.0.7")]
    Check(Client),
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Whose {
    /// The name of a user, without `User:`. Clients without a login are ANONYMOUS
    #[arg(long, value_name = "NAME", value_parser = user)]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client.id
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Each client.id that has no quota of its own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// The address of a client
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = OF_CLIENTS)]
    ip: Option<String>,
    /// Each address that has no quota of its own
    #[arg(long, conflicts_with_all = OF_CLIENTS, conflicts_with = "ip")]
    default_ip: bool,
}

const OF_CLIENTS: [&str; 4] = ["user", "default_user", "client_id", "default_client_id"];

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Limits {
    /// Bytes that it may write in a second, such as 10MiB (producer_byte_rate)
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    produce: Option<f64>,
    /// Bytes that it may read in a second (consumer_byte_rate)
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    consume: Option<f64>,
    /// Time for its requests; 100 is one thread (request_percentage)
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    request_time: Option<f64>,
    /// Partitions that it may create or delete in a second (controller_mutation_rate)
    #[arg(long, value_name = "RATE", value_parser = rate)]
    partitions: Option<f64>,
    /// Connections that an address may open in a second (connection_creation_rate)
    #[arg(long, value_name = "RATE", value_parser = rate)]
    connections: Option<f64>,
}

#[derive(Debug, Args)]
struct Which {
    /// That for writing
    #[arg(long)]
    produce: bool,
    /// That for reading
    #[arg(long)]
    consume: bool,
    /// That for the time of requests
    #[arg(long)]
    request_time: bool,
    /// That for creating and deleting partitions
    #[arg(long)]
    partitions: bool,
    /// That for opening connections
    #[arg(long)]
    connections: bool,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Client {
    /// The name of its user [default: ANONYMOUS]
    #[arg(long, value_name = "NAME", value_parser = user)]
    user: Option<String>,
    /// Its client.id [default: one that has no quota of its own]
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Its address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
}

/// ACLs name the same user as `User:NAME`, and a quota for that would count for nobody.
pub(super) fn user(text: &str) -> Result<String, &'static str> {
    Some(text.strip_prefix("User:").unwrap_or(text))
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .ok_or("it is empty")
}

fn bytes(text: &str) -> Result<f64, String> {
    match tools::units::size(text.trim_end_matches("/s"), 1).map_err(|error| error.to_string())? {
        0 => Err("it has to be at least one byte".to_owned()),
        bytes => Ok(bytes as f64),
    }
}

fn rate(text: &str) -> Result<f64, &'static str> {
    let number = text.trim_end_matches("/s").trim().parse::<f64>().ok();
    number.filter(|number| number.is_finite() && *number > 0.0).ok_or("write a number above 0")
}

fn percent(text: &str) -> Result<f64, &'static str> {
    rate(text.trim_end_matches('%'))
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
            let changes = all.filter(|(_, limit)| limit.is_some()).map(|(of, limit)| (of, *limit)).collect::<Vec<_>>();
            let entity = whose.entity();
            if changes.iter().any(|(of, _)| (*of == QuotaType::Connection) != entity.part(IP).is_some()) {
                bail!(Usage("--connections is for --ip and --default-ip, and these take no other quota".to_owned()));
            }
            change(context, &entity, &changes).await
        }
        Action::Remove { whose, which: Which { produce, consume, request_time, partitions, connections } } => {
            let named = [produce, consume, request_time, partitions, connections].map(|is_named| *is_named);
            let all = QuotaType::ALL.into_iter().zip(named).filter(|(_, is_named)| *is_named || !named.contains(&true));
            let (entity, image) = (whose.entity(), quota::image(&context.admin().await?).await?);
            let changes = all.filter(|(of, _)| image.get(&entity, of.key()).is_some()).map(|(of, _)| (of, None));
            match &changes.collect::<Vec<_>>()[..] {
                [] => bail!("{entity} has no such quota; `milena quota list` shows all"),
                changes => change(context, &entity, changes).await,
            }
        }
        Action::List => {
            let all = quota::list(&context.admin().await?).await?;
            context.out.print(&all, print_all)
        }
        Action::Check(client) => check(context, client).await,
    }
}

async fn change(context: &mut Context, entity: &Entity, changes: &[(QuotaType, Option<f64>)]) -> Result<()> {
    let values = changes.iter().map(|(of, limit)| (of.key(), *limit)).collect::<Vec<_>>();
    let admin = context.admin().await?;
    admin.alter_quotas(&entity.parts().collect::<Vec<_>>(), &values).await.with_context(|| entity.to_string())?;
    if context.out.is_json() {
        let changes = values.into_iter().collect::<Value>();
        return Ok(context.out.json(&json!({ "entity": quota::entity_json(entity), "changes": changes }))?);
    }
    let described = changes.iter().map(|(of, limit)| match limit {
        Some(limit) => format!("{} = {}", of.key(), quota::amount(*of, *limit)),
        None => format!("{} removed", of.key()),
    });
    Ok(context.out.line(format!("Changed {entity}: {}", described.collect::<Vec<_>>().join(", ")))?)
}

fn name(entity: &Entity) -> String {
    text::shortened(&entity.to_string(), NAME_LEN)
}

fn print_all(out: &mut Out, all: &Quotas) -> Result<()> {
    if all.quotas.is_empty() {
        out.line("The cluster has no quotas.")?;
        return Ok(out.advice("`milena quota set --default-user --produce 50MiB` sets one for each user.")?);
    }
    let mut table = Table::new(&["FOR", "QUOTA", ">LIMIT"]);
    for quota in &all.quotas {
        table.row([name(&quota.entity), quota.of.key().to_owned(), quota::amount(quota.of, quota.limit)]);
    }
    out.table(&table, 0)?;
    if !all.usage.is_empty() {
        out.line("")?;
        out.title("In the last minute")?;
        let mut table = Table::new(&["CLIENT", ">BROKER", "QUOTA", ">USED", ">LIMIT", ">WAITING"]);
        for usage in all.usage.iter().take(CLIENTS_MAX) {
            let [rate, limit] = [usage.rate, usage.quota.limit].map(|value| quota::amount(usage.quota.of, value));
            let key = usage.quota.of.key().to_owned();
            table.row([name(&usage.client), usage.broker.to_string(), key, rate, limit, usage.waits()]);
        }
        out.table(&table, 0)?;
    }
    if let Some(more @ 1..) = all.usage.len().checked_sub(CLIENTS_MAX) {
        out.line(format!("and {more} more; --output json has all"))?;
    }
    all.caveat().inspect(|caveat| note!("{caveat}"));
    all.unanswered.iter().for_each(|(id, why)| note!("warning: the use at broker {id} is not known: {why}"));
    Ok(())
}

async fn check(context: &mut Context, Client { user, client_id, ip }: &Client) -> Result<()> {
    let client = (user.as_deref().unwrap_or("ANONYMOUS"), client_id.as_deref().unwrap_or_default());
    let image = quota::image(&context.admin().await?).await?;
    let checks = quota::check(&image, (user.is_some() || client_id.is_some()).then_some(client), *ip);
    if context.out.is_json() {
        return Ok(context.out.json(&checks.iter().map(ToJson::to_json).collect())?);
    }
    let mut table = Table::new(&["QUOTA", ">LIMIT", "WHY"]);
    for quota::Check { of, fitting } in &checks {
        let Some((quota, weaker)) = fitting.split_first() else {
            table.row([of.key().to_owned(), "none".to_owned(), "no quota fits".to_owned()]);
            continue;
        };
        let weaker =
            weaker.iter().map(|it| format!(", before {} of {}", quota::amount(*of, it.limit), name(&it.entity)));
        let why = format!("that of {}{}", name(&quota.entity), weaker.collect::<String>());
        table.row([of.key().to_owned(), quota::amount(*of, quota.limit), why]);
    }
    Ok(context.out.table(&table, 0)?)
}
