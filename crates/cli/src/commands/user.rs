//! `milena user`: users that log in by SCRAM.

use std::io::{self, BufRead as _, IsTerminal as _};

use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand, ValueEnum};
use security::{sasl::scram::Hash, secret::Secret};
use tools::user::{self, RemoveUser, SetPassword, UserGuard};
use tools_common::{Plan as _, ToJson as _, Unattended};

use crate::{
    context::{Context, Shared},
    terminal,
    text::Table,
};

/// Manage SCRAM users and their passwords
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct User {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add a SCRAM user or change a user's password
    ///
    /// The password is read from standard input, so it does not appear in the shell history or the process list.
    #[command(after_help = "Examples:
  milena user add app
  milena user add app < password.txt")]
    Add {
        /// The user name
        name: String,
        #[command(flatten)]
        mechanism: OfMechanism,
        /// The SCRAM iteration count; more iterations make the password harder to crack, but slow down authentication
        #[arg(long, value_name = "N", default_value_t = user::DEFAULT_ITERATIONS)]
        #[arg(value_parser = clap::value_parser!(u32).range(4096..=16384))]
        rounds: u32,
    },
    /// Remove a SCRAM user; existing connections stay open
    Remove {
        /// The user name
        name: String,
        #[command(flatten)]
        mechanism: OfMechanism,
    },
    /// List SCRAM users
    List,
}

#[derive(Clone, Copy, Debug, Args)]
struct OfMechanism {
    /// Apply only to this mechanism [default: all of the user's mechanisms; `add` always sets scram-sha-512]
    #[arg(long, value_name = "NAME", ignore_case = true)]
    mechanism: Option<Mechanism>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mechanism {
    #[value(name = "scram-sha-256")]
    ScramSha256,
    #[value(name = "scram-sha-512")]
    ScramSha512,
}

impl OfMechanism {
    fn hash(self) -> Option<Hash> {
        self.mechanism.map(|mechanism| match mechanism {
            Mechanism::ScramSha256 => Hash::Sha256,
            Mechanism::ScramSha512 => Hash::Sha512,
        })
    }
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &User) -> Result<()> {
    match &command.action {
        Action::Add { name, mechanism, rounds } => add(context, name, mechanism.hash(), *rounds).await?,
        Action::Remove { name, mechanism } => remove(context, name, mechanism.hash()).await?,
        Action::List => {
            let users = user::list(&context.admin().await?).await?;
            if context.out.is_json() {
                return Ok(context.out.json(&users.to_json())?);
            }
            let mut table = Table::new(&["USER", "MECHANISM", ">ITERATIONS"]);
            for user in &users {
                table.row([user.name.clone(), user.mechanism.mechanism().to_owned(), user.rounds.to_string()]);
            }
            if users.is_empty() {
                context
                    .out
                    .line("There are no SCRAM users. PLAIN users are defined in the broker configuration files.")?;
            }
            context.out.table(&table, 0)?;
        }
    }
    Ok(())
}

async fn add(context: &mut Context, name: &str, only: Option<Hash>, rounds: u32) -> Result<()> {
    let password = read_password(name)?;
    let (admin, uses_tls) = (context.admin().await?, context.uses_tls());
    let plan = SetPassword::new(&admin, name, password, only, rounds).await?;
    let warnings = plan.warnings();
    let outcome = plan.apply(&admin, &Unattended).await?;
    warnings.iter().for_each(|warning| terminal::note!("warning: {warning}"));
    context
        .out
        .print(&outcome, |out, outcome| Ok(outcome.lines(uses_tls).iter().try_for_each(|line| out.line(line))?))
}

async fn remove(context: &mut Context, name: &str, only: Option<Hash>) -> Result<()> {
    let admin = context.admin().await?;
    let plan = RemoveUser::new(&admin, name, only).await?;
    let warnings = plan.warnings();
    let result = plan.apply(&admin, &Unattended).await;
    // If the user has no credential for this mechanism, the warning names the one that it has.
    if result.as_ref().err().is_none_or(|error| error.guard::<UserGuard>().is_some()) {
        warnings.iter().for_each(|warning| terminal::note!("warning: {warning}"));
    }
    let outcome = result?;
    if !context.out.is_json() {
        outcome.lines().iter().try_for_each(|line| context.out.line(line))?;
    }
    Ok(())
}

/// Reads one line from standard input. A terminal gets a prompt, and does not echo the input.
fn read_password(name: &str) -> Result<Secret> {
    let input = io::stdin();
    let _hidden = if input.is_terminal() {
        terminal::prompt(&format!("Password for {name}: "));
        Hidden::begin()
    } else {
        None
    };
    let mut line = String::new();
    input.lock().read_line(&mut line).context("cannot read the password")?;
    let password = line.trim_end_matches(['\r', '\n']);
    ensure!(!password.is_empty(), "the password is empty; type it, or pass it on standard input");
    Ok(password.into())
}

/// While this exists, the terminal does not show what is typed.
struct Hidden(rustix::termios::Termios);

impl Hidden {
    fn begin() -> Option<Self> {
        let before = rustix::termios::tcgetattr(io::stdin()).ok()?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(rustix::termios::LocalModes::ECHO);
        rustix::termios::tcsetattr(io::stdin(), rustix::termios::OptionalActions::Flush, &hidden).ok()?;
        Some(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        _ = rustix::termios::tcsetattr(io::stdin(), rustix::termios::OptionalActions::Flush, &self.0);
        terminal::to_stderr("\n");
    }
}
