//! `milena profile`: names a cluster and its login once.

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use client::ClusterOptions;
use serde_json::json;
use tools_common::{
    List,
    profile::{self, Access, NONE, ProfileError, Profiles},
    target::{self, Naming},
};

use crate::{
    context::{Out, OutputKind},
    failure::Usage,
    terminal::note,
    text::Table,
};

/// Manage saved cluster addresses and credentials
#[derive(Debug, Args)]
#[command(
    arg_required_else_help = true,
    after_help = "Examples:
  milena profile create prod -b kafka:9092 --command-config admin.properties
  milena topic list --profile prod
  milena profile use prod
  milena profile use none

The cluster is selected in this order of precedence:
  1. --bootstrap-server, --profile, or bootstrap.servers in --command-config
  2. MILENA_BOOTSTRAP_SERVER, MILENA_PROFILE, or bootstrap.servers in the
     MILENA_COMMAND_CONFIG file
  3. the current profile
  4. localhost:9092

A profile's credentials are sent only to its own servers. Profiles are files in ~/.config/milena/profiles, or under \
XDG_CONFIG_HOME, readable only by you."
)]
pub(crate) struct Profile {
    #[command(flatten)]
    pub(crate) output: OutputKind,
    /// Comma-separated broker addresses, for `create`
    #[arg(short, long, value_name = "HOST:PORT,…", value_parser = ClusterOptions::bootstrap, global = true)]
    #[arg(help_heading = options::CONNECTION_OPTIONS)]
    bootstrap_server: Option<ClusterOptions>,
    /// A properties file with connection settings and credentials, for `create`; the profile keeps a copy
    #[arg(long, value_name = "FILE", global = true)]
    #[arg(help_heading = options::CONNECTION_OPTIONS)]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Save a cluster's address and credentials as a profile
    #[command(after_help = "Examples:
  milena profile create test -b kafka:9092 --use
  milena profile create prod -b kafka:9092 --command-config admin.properties")]
    Create {
        /// The name of the profile
        name: String,
        /// Also make it the current profile
        #[arg(long = "use")]
        is_chosen: bool,
        /// Replace an existing profile with the same name
        #[arg(long)]
        replace: bool,
    },
    /// Make a profile the current one, in all terminals
    #[command(after_help = "Examples:\n  milena profile use prod\n  milena profile use none")]
    Use {
        /// The name of the profile, or 'none'
        name: String,
    },
    /// List the profiles
    #[command(after_help = "Examples:\n  milena profile list")]
    List,
    /// Show a profile, without its secrets
    #[command(after_help = "Examples:\n  milena profile show\n  milena profile show prod")]
    Show {
        /// The name of the profile; by default MILENA_PROFILE, or the current profile
        name: Option<String>,
    },
    /// Delete a profile; the cluster is not affected
    #[command(after_help = "Examples:\n  milena profile delete prod")]
    Delete {
        /// The name of the profile
        name: String,
    },
}

/// Runs the command.
pub(crate) fn run(command: &Profile) -> Result<()> {
    let mut out = Out::new(command.output.is_json());
    act(&mut out, command).map_err(|error| match error.downcast_ref() {
        Some(ProfileError::Name | ProfileError::NoServers) => Usage(error.to_string()).into(),
        _ => error,
    })?;
    Ok(out.flush()?)
}

fn act(out: &mut Out, command: &Profile) -> Result<()> {
    let profiles = Profiles::of_user();
    let servers = command.bootstrap_server.as_ref().map(|options| &options.bootstrap[..]);
    let file = command.command_config.as_deref();
    match &command.action {
        Action::Create { name, is_chosen, replace } => {
            profiles.create(name, servers, file, *replace, &mut |warning| note!("warning: {warning}"))?;
            if *is_chosen {
                profiles.choose(name)?;
                warn_of_variables();
            }
            out.print(&profiles.describe(name)?, |out, profile| {
                out.line(format!("Created profile {name} for {}", servers_of(profile)))?;
                Ok(out.line(match profile.is_current {
                    true => "It is the current profile.".to_owned(),
                    false => format!("Add --profile {name} to a command, or run `milena profile use {name}`."),
                })?)
            })
        }
        _ if servers.is_some() || file.is_some() => {
            bail!(Usage("only `milena profile create` takes --bootstrap-server and --command-config".to_owned()))
        }
        Action::Use { name } => {
            profiles.choose(name)?;
            warn_of_variables();
            match name.as_str() {
                NONE if out.is_json() => Ok(out.json(&json!({ "name": null, "current": true }))?),
                NONE => Ok(out.line("No profile is selected.")?),
                _ => out.print(&profiles.describe(name)?, |out, profile| {
                    Ok(out.line(format!("The current profile is now {name}, for {}", servers_of(profile)))?)
                }),
            }
        }
        Action::List => {
            warn_of_variables();
            out.print(&profiles.list()?, print_list)
        }
        Action::Show { name } => {
            let name = match name.clone().or(Naming::of_environment().profile) {
                None => profiles.current()?,
                name => name.filter(|name| name != NONE),
            };
            let Some(name) = name else { bail!("no profile is selected; `milena profile list` shows all profiles") };
            out.print(&profiles.describe(&name)?, print_profile)
        }
        Action::Delete { name } => match (profiles.delete(name)?, out.is_json()) {
            (was_current, true) => Ok(out.json(&json!({ "name": name, "deleted": true, "was_current": was_current }))?),
            (true, false) => Ok(out.line(format!("Deleted profile {name}. No profile is selected."))?),
            (false, false) => Ok(out.line(format!("Deleted profile {name}"))?),
        },
    }
}

fn warn_of_variables() {
    let Naming { servers, file, profile } = Naming::of_environment();
    let variables = [
        (target::BOOTSTRAP_SERVER, servers.is_some()),
        (target::COMMAND_CONFIG, file.is_some()),
        (target::PROFILE, profile.is_some()),
    ];
    for (name, _) in variables.iter().filter(|(_, is_set)| *is_set) {
        note!("warning: {name} is set and takes precedence over the current profile");
    }
}

fn servers_of(profile: &profile::Profile) -> String {
    profile.access.as_ref().map_or_else(|_| "unknown servers".to_owned(), |access| access.servers.join(","))
}

fn login_of(access: &Access) -> String {
    access.login.as_ref().map_or_else(|| "-".to_owned(), |(user, mechanism)| format!("{user} ({mechanism})"))
}

fn tls_of(access: &Access) -> &'static str {
    if access.uses_tls { "yes" } else { "no" }
}

fn print_list(out: &mut Out, profiles: &List<profile::Profile>) -> Result<()> {
    if profiles.items.is_empty() {
        return Ok(out.line("There are no profiles yet. `milena profile create NAME -b HOST:PORT` creates one.")?);
    }
    let mut table = Table::new(&["PROFILE", "CURRENT", "SERVERS", "TLS", "USER"]);
    for profile in &profiles.items {
        let [servers, tls, login] = match &profile.access {
            Ok(access) => [access.servers.join(","), tls_of(access).to_owned(), login_of(access)],
            Err(problem) => {
                note!("warning: profile '{}' cannot be used: {problem}", profile.name);
                ["unknown"; 3].map(str::to_owned)
            }
        };
        table.row([profile.name.clone(), if profile.is_current { "yes" } else { "" }.to_owned(), servers, tls, login]);
    }
    Ok(out.table(&table, 0)?)
}

fn print_profile(out: &mut Out, profile: &profile::Profile) -> Result<()> {
    out.title(&format!("{}{}", profile.name, if profile.is_current { " (current)" } else { "" }))?;
    match &profile.access {
        Ok(access) => {
            out.line(format!("  servers  {}", access.servers.join(",")))?;
            out.line(format!("  TLS      {}", tls_of(access)))?;
            out.line(format!("  user     {}", login_of(access)))?;
        }
        Err(problem) => out.line(format!("  problem  {problem}"))?,
    }
    Ok(out.line(format!("  file     {}", profile.file.display()))?)
}
