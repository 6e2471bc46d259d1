//! `milena user`: users that log in by SCRAM.

use std::io::{self, BufRead as _, IsTerminal as _};

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use client::{
    Admin,
    admin::{AdminError, ScramChange, ScramUser},
};
use protocol::ErrorCode;
use security::sasl::scram::{Hash, nonce};
use serde_json::json;

use crate::{
    context::{Context, Shared},
    terminal,
    text::Table,
};

/// Users that log in with a name and a password (SCRAM)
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
    /// Add a user, or change its password
    ///
    /// The password is read from standard input, so it appears neither in the history of the shell nor in a list of
    /// processes.
    #[command(after_help = "Examples:
  milena user add app
  milena user add app < password.txt")]
    Add {
        /// The name of the user
        name: String,
        #[command(flatten)]
        mechanism: OfMechanism,
        /// How often the password is hashed: more rounds make it harder to guess, and logins slower
        #[arg(long, value_name = "N", default_value_t = 8192, value_parser = clap::value_parser!(u32).range(4096..=16384))]
        rounds: u32,
    },
    /// Remove a user; its open connections stay
    Remove {
        /// The name of the user
        name: String,
        #[command(flatten)]
        mechanism: OfMechanism,
    },
    /// List all users
    List,
}

#[derive(Clone, Copy, Debug, Args)]
struct OfMechanism {
    /// Only the password for this mechanism [default: all that the user has; `add` always sets scram-sha-512]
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
            let users = context.admin().await?.scram_users().await?;
            if context.out.is_json() {
                let user = |user: &ScramUser| json!({ "user": user.name, "mechanism": user.mechanism.mechanism(), "rounds": user.rounds });
                return Ok(context.out.json(&users.iter().map(user).collect())?);
            }
            let mut table = Table::new(&["USER", "MECHANISM", ">ROUNDS"]);
            for user in &users {
                table.row([user.name.clone(), user.mechanism.mechanism().to_owned(), user.rounds.to_string()]);
            }
            if users.is_empty() {
                context
                    .out
                    .line("No users log in by SCRAM. Those who log in by PLAIN are in the files of the brokers.")?;
            }
            context.out.table(&table, 0)?;
        }
    }
    Ok(())
}

/// Sets a password. One request cannot change a user twice, so each mechanism takes one.
async fn add(context: &mut Context, name: &str, only: Option<Hash>, rounds: u32) -> Result<()> {
    let (hash, password) = (only.unwrap_or(Hash::Sha512), read_password(name)?);
    let admin = context.admin().await?;
    let others = other_mechanisms(&admin, name, hash).await?;
    let (changed, kept) = if only.is_some() { (Vec::new(), others) } else { (others, Vec::new()) };
    let changed = [vec![hash], changed].concat();
    for (done, hash) in changed.iter().enumerate() {
        let salt = new_salt()?;
        let change = ScramChange::Set { salted: hash.salt(&password, &salt, rounds), salt, rounds };
        let result = admin.alter_scram_user(name, *hash, change).await;
        result.with_context(|| halfway(name, "changed", &changed[..done], *hash))?;
    }
    warn_of_kept(name, &kept);
    if context.out.is_json() {
        let all = changed.iter().map(|hash| hash.mechanism()).collect::<Vec<_>>();
        return Ok(context.out.json(&json!({ "user": name, "mechanism": hash.mechanism(), "mechanisms": all }))?);
    }
    if changed.len() > 1 {
        context.out.line(format!("Set the password for {}.", in_words(&changed)))?;
    }
    context.out.line(format!("{name} can log in now. A client needs these lines:"))?;
    let lines = client_lines(name, hash, context.uses_tls());
    Ok(lines.iter().try_for_each(|line| context.out.line(format!("  {line}")))?)
}

/// Removes passwords. The controller is asked for each mechanism, because the list of a broker may lag.
async fn remove(context: &mut Context, name: &str, only: Option<Hash>) -> Result<()> {
    let admin = context.admin().await?;
    let kept = match only {
        Some(hash) => other_mechanisms(&admin, name, hash).await?,
        None => Vec::new(),
    };
    let mut removed = Vec::new();
    for hash in only.map_or_else(|| vec![Hash::Sha512, Hash::Sha256], |hash| vec![hash]) {
        match admin.alter_scram_user(name, hash, ScramChange::Delete).await {
            Ok(()) => removed.push(hash),
            Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::RESOURCE_NOT_FOUND => {}
            Err(error) => return Err(error).context(halfway(name, "removed", &removed, hash)),
        }
    }
    warn_of_kept(name, &kept);
    if removed.is_empty() {
        let mechanism = only.map_or("SCRAM", Hash::mechanism);
        bail!("user '{name}' has no password for {mechanism}; users of PLAIN are in the files of the brokers");
    }
    if context.out.is_json() {
        return Ok(());
    }
    context.out.line(match kept.is_empty() {
        true => format!("Removed {name}"),
        false => format!("Removed the password of {name} for {}", in_words(&removed)),
    })?;
    context.out.line("Its open connections stay, at most for connections.max.reauth.ms if that is set.")?;
    Ok(context.out.line("If the JAAS config of a broker has this user too, it can still log in by PLAIN.")?)
}

/// The mechanisms beside `hash` for which a user has a password.
async fn other_mechanisms(admin: &Admin, name: &str, hash: Hash) -> Result<Vec<Hash>> {
    let users = admin.scram_users().await.with_context(|| format!("user '{name}'"))?;
    Ok(users.iter().filter(|user| user.name == name && user.mechanism != hash).map(|user| user.mechanism).collect())
}

fn warn_of_kept(name: &str, kept: &[Hash]) {
    if !kept.is_empty() {
        let kept = in_words(kept);
        terminal::note!("warning: {name} keeps its password for {kept}; without --mechanism, this applies to all");
    }
}

/// How far a command has come when its request for `failed` fails.
fn halfway(name: &str, verb: &str, done: &[Hash], failed: Hash) -> String {
    match done {
        [] => format!("user '{name}'"),
        _ => format!(
            "user '{name}': {verb} the password for {}, but the old one may still work for {}",
            in_words(done),
            failed.mechanism()
        ),
    }
}

fn in_words(hashes: &[Hash]) -> String {
    hashes.iter().map(|hash| hash.mechanism()).collect::<Vec<_>>().join(" and ")
}

/// A new salt for a password.
pub(super) fn new_salt() -> Result<Vec<u8>> {
    let mut random = [0; 32];
    getrandom::fill(&mut random).map_err(|error| anyhow::anyhow!("the system has no random numbers: {error}"))?;
    Ok(nonce(&random, 0).into_bytes())
}

/// What a client's properties file needs.
fn client_lines(name: &str, hash: Hash, uses_tls: bool) -> [String; 3] {
    // A JAAS value may have any character, but quotes and backslashes need a backslash.
    let name = name.replace('\\', "\\\\").replace('"', "\\\"");
    [
        format!("security.protocol={}", if uses_tls { "SASL_SSL" } else { "SASL_PLAINTEXT" }),
        format!("sasl.mechanism={}", hash.mechanism()),
        format!(
            "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{name}\" \
             password=\"PASSWORD\";"
        ),
    ]
}

/// Reads a line. On a terminal, it asks for it, and hides what is typed.
fn read_password(name: &str) -> Result<String> {
    if let Some(password) = crate::embedded::input() {
        return Ok(password);
    }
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
    Ok(password.to_owned())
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
