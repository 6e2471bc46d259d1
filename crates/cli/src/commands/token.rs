//! `milena token`: delegation tokens. Commands name a token by its id, so its password is in no argument.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use client::{admin::DelegationToken, instant, units};
use protocol::types::Timestamp;
use serde_json::json;
use tools::{token, user};
use tools_common::ToJson as _;

use crate::{
    context::{Context, Shared},
    text::{self, Table},
};

/// Manage delegation tokens
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Token {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a delegation token and print its client configs
    ///
    /// The output includes the token's password. Messages go to standard error, so you can redirect the configs to a
    /// file.
    #[command(after_help = "Examples:
  milena token create > worker.properties
  milena token create --owner etl --renewer scheduler --max-life 12h")]
    Create {
        /// The user that the token authenticates as; requires the create-tokens permission on that user [default: you]
        #[arg(long, value_name = "NAME", value_parser = user::parse_name)]
        owner: Option<String>,
        /// Another user who can renew and expire the token; may be repeated
        #[arg(long = "renewer", value_name = "NAME", value_parser = user::parse_name)]
        renewers: Vec<String>,
        /// The token's maximum lifetime [default and limit: delegation.token.max.lifetime.ms, 7d]
        #[arg(long, value_name = "DURATION", value_parser = period)]
        max_life: Option<i64>,
    },
    /// List the tokens that you are authorized to describe, without their passwords
    List,
    /// Extend a token's expiry time
    #[command(after_help = "Examples:
  milena token renew 4fQ0Zb3ZQ0mX1c9sT7yLpw --for 2h")]
    Renew {
        /// The token ID
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// The renewal period, starting now [default and limit: delegation.token.expiry.time.ms, 1d]
        #[arg(long = "for", value_name = "DURATION", value_parser = period)]
        period: Option<i64>,
    },
    /// Expire a token now or later; existing connections stay open until its previous expiry time
    #[command(after_help = "Examples:
  milena token expire 4fQ0Zb3ZQ0mX1c9sT7yLpw")]
    Expire {
        /// The token ID
        #[arg(allow_hyphen_values = true)]
        id: String,
        /// The time until the token expires [default: immediately]
        #[arg(long = "in", value_name = "DURATION", value_parser = period)]
        period: Option<i64>,
    },
}

/// In milliseconds. A number alone means seconds.
fn period(text: &str) -> Result<i64, &'static str> {
    let ms = units::duration(text, Duration::from_secs(1)).ok().and_then(|time| i64::try_from(time.as_millis()).ok());
    ms.filter(|ms| *ms > 0).ok_or("expected a positive duration, such as 30m, 12h or 7d")
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Token) -> Result<()> {
    let admin = context.admin().await?;
    match &command.action {
        Action::Create { owner, renewers, max_life } => {
            let token = admin.create_token(owner.as_deref(), renewers, *max_life).await?;
            print_new(context, &token)
        }
        Action::List => print_all(context, &admin.tokens().await?),
        Action::Renew { id, period } => {
            let expires = token::renew(&admin, id, *period).await?;
            print_expiry(context, id, expires)
        }
        Action::Expire { id, period } => {
            let expires = token::expire(&admin, id, *period).await?;
            match period.is_none() && !context.out.is_json() {
                true => Ok(context.out.line(format!("Removed token {id}."))?),
                false => print_expiry(context, id, expires),
            }
        }
    }
}

fn print_expiry(context: &mut Context, id: &str, expires: Timestamp) -> Result<()> {
    Ok(match context.out.is_json() {
        true => context.out.json(&json!({ "id": id, "expires_ms": expires.0 })),
        false => context.out.line(format!("Token {id} expires at {}.", instant::show(expires))),
    }?)
}

fn print_new(context: &mut Context, token: &DelegationToken) -> Result<()> {
    if context.out.is_json() {
        let mut json = token.to_json();
        json["password"] = token.password().reveal().into();
        return Ok(context.out.json(&json)?);
    }
    let (id, expires) = (&token.id, instant::show(token.expires));
    crate::terminal::note!("Token {id} authenticates as {} on SCRAM listeners until {expires}.", token.owner);
    let lines = token::client_properties(token, context.uses_tls());
    Ok(lines.into_iter().try_for_each(|line| context.out.line(line))?)
}

fn print_all(context: &mut Context, tokens: &[DelegationToken]) -> Result<()> {
    if context.out.is_json() {
        return Ok(context.out.json(&tokens.to_json())?);
    }
    if tokens.is_empty() {
        return Ok(context.out.line("No tokens are visible to this user. Create one with `milena token create`.")?);
    }
    let mut table = Table::new(&["ID", "OWNER", "RENEWERS", "EXPIRES", "RENEWABLE UNTIL"]);
    for token in tokens {
        let renewers = text::or_dash(Some(text::list(&token.renewers)).filter(|list| !list.is_empty()));
        let [expires, at_most] = [token.expires, token.expires_at_most].map(instant::show);
        let expires = if token.expires < instant::now() { format!("{expires} (expired)") } else { expires };
        table.row([token.id.clone(), token.owner.clone(), renewers, expires, at_most]);
    }
    Ok(context.out.table(&table, 0)?)
}
