//! `milena mirror`: copies topics from another cluster.

use std::{
    cell::RefCell,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use metadata::mirror::keys;
use serde_json::json;
use tools::mirror::{
    self, Patterns, Waiting, config_file,
    recover::RecoverPlan,
    settings::{self, DeletePlan, Settings},
    start::StartPlan,
    stop::StopPlan,
};
use tools_common::{Plan as _, Progress, Unattended};

use crate::{
    ask::Consent,
    context::{Context, Shared, until_stopped},
    failure::Usage,
    terminal::note,
    text,
};

mod plans;
mod report;

/// The least time between two progress messages.
const PROGRESS_PAUSE: Duration = Duration::from_secs(3);

/// Copy topics from another cluster, for migration or disaster recovery
///
/// A mirror keeps offsets unchanged, and also copies topic configs, committed offsets and, on request, ACLs. Its topics
/// are read-only until it stops. Run these commands against the destination cluster.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Mirror {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a mirror, after a broker has tested the connection to the source
    #[command(after_help = r"Examples:
  milena mirror create dr --source old:9092 --topics 'shop\..*,_schemas'
  milena mirror create dr --mirror-config source.properties --topics '.*'")]
    Create {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        options: Options,
    },
    /// List mirrors with their state and lag
    List,
    /// Show the state and lag of each topic, and everything that is not being copied
    Describe {
        /// The mirror's name [default: all]
        name: Option<String>,
        /// Only the topics that match these regular expressions
        #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new, requires = "name")]
        topics: Option<Patterns>,
        /// Show every partition
        #[arg(long)]
        partitions: bool,
    },
    /// Change a mirror's settings; topics that it already copies are not affected by new patterns
    #[command(after_help = "Examples:
  milena mirror alter dr --max 50MiB
  milena mirror alter dr --mirror-config rotated.properties
  milena mirror alter dr --delete max.bytes.per.second")]
    Alter {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        options: Options,
        /// Remove a setting; may be repeated
        #[arg(long, value_name = "KEY")]
        delete: Vec<String>,
    },
    /// Pause copying; the topics stay read-only
    Pause(Selection),
    /// Continue copying after a pause
    Resume(Selection),
    /// Make the topics writable, once they have caught up with the source
    ///
    /// The command waits until lag is 0, no transaction is open, the source has been idle for 5 seconds, and committed
    /// offsets have been copied once more. If that does not happen before the timeout, nothing changes. It fails at
    /// once, also with --dry-run, if something cannot be copied. With --topics, the mirror releases the matching names.
    #[command(after_help = "Examples:
  milena mirror stop dr --dry-run
  milena mirror stop dr
  milena mirror stop dr --force --yes")]
    Stop {
        #[command(flatten)]
        selection: Selection,
        /// Stop at once, without the source; records not yet copied are missing, and open transactions are aborted
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Make existing topics read-only copies of the source's, for a switchover or failback
    ///
    /// Nothing is deleted. A partition with records that the source does not have becomes FAILED until `recover`.
    Start {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete the records that the source does not have, so that failed partitions are copied again
    Recover {
        #[command(flatten)]
        selection: Selection,
        /// Confirm that diverged records are deleted; this cannot be undone
        #[arg(long, required_unless_present = "dry_run")]
        truncate: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Remove the notes about skipped and unverified offsets, once you have dealt with them
    Dismiss {
        #[command(flatten)]
        name: Name,
        /// Only the topics that match these regular expressions [default: all of the mirror]
        #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
        topics: Option<Patterns>,
    },
    /// Delete a stopped mirror and its credentials; its topics stay
    Delete {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Args)]
struct Name {
    /// The mirror's name
    #[arg(value_parser = settings::parse_name)]
    name: String,
}

#[derive(Debug, Args)]
struct Selection {
    /// The mirror's name
    #[arg(value_parser = settings::parse_name)]
    name: String,
    /// Only the topics that match these regular expressions [default: all of the mirror]
    #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
    topics: Option<Patterns>,
    /// How long to wait for the partitions
    // It replaces the option of all commands, so it needs the same name and type.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = crate::units::limit)]
    timeout: Duration,
}

#[derive(Debug, Args)]
struct Options {
    /// The bootstrap servers of the source cluster (bootstrap.servers)
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// A client properties file with the servers and credentials for the source. The brokers resolve its paths
    #[arg(long, value_name = "FILE")]
    mirror_config: Option<PathBuf>,
    /// The topics to copy, as comma-separated regular expressions for whole names; none by default (topics.include)
    #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
    topics: Option<Patterns>,
    /// Topics to leave out (topics.exclude)
    #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
    exclude: Option<Patterns>,
    /// A config for the topics that the mirror creates, such as remote.storage.enable=true; may be repeated
    /// (topic.configs)
    #[arg(long, value_name = "KEY=VALUE")]
    topic_config: Vec<String>,
    /// The groups whose committed offsets are copied; all by default (groups.include)
    #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
    groups: Option<Patterns>,
    /// The principals whose ACLs are replaced with the source's, such as 'User:.*'; none by default (acls.principals)
    #[arg(long, value_name = "PATTERNS", value_parser = Patterns::new)]
    acls: Option<Patterns>,
    /// Bytes per second that each broker copies at most, such as 50MiB (max.bytes.per.second)
    #[arg(long, value_name = "RATE", value_parser = tools::reassignment::parse_rate)]
    max: Option<u64>,
    /// Set any setting; may be repeated. Put secrets into --mirror-config instead
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl Options {
    fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::new();
        if let Some(path) = &self.mirror_config {
            let ignored;
            (settings, ignored) = config_file::read(path)?;
            if ignored > 0 {
                let entries = text::counted(ignored as i64, "config");
                note!("warning: {}: ignoring {entries} unrelated to connecting", path.display());
            }
        }
        for pair in &self.set {
            let Some((key, value)) = pair.split_once('=') else { bail!(Usage("--set takes KEY=VALUE".to_owned())) };
            settings.insert(key.trim().to_owned(), Some(value.to_owned()));
        }
        let text = |patterns: &Option<Patterns>| patterns.as_ref().map(|patterns| patterns.as_str().to_owned());
        let flags = [
            (keys::BOOTSTRAP_SERVERS, self.source.clone()),
            (keys::TOPICS_INCLUDE, text(&self.topics)),
            (keys::TOPICS_EXCLUDE, text(&self.exclude)),
            (keys::TOPIC_CONFIGS, Some(self.topic_config.join(",")).filter(|configs| !configs.is_empty())),
            (keys::GROUPS_INCLUDE, text(&self.groups)),
            (keys::ACL_PRINCIPALS, text(&self.acls)),
            (keys::MAX_BYTES_PER_SECOND, self.max.map(|rate| rate.to_string())),
        ];
        settings
            .extend(flags.into_iter().filter(|(_, value)| value.is_some()).map(|(key, value)| (key.to_owned(), value)));
        Ok(settings)
    }
}

/// Prints what a command is waiting for, when that changes.
struct WaitLog(RefCell<(Instant, Option<Waiting>)>);

impl WaitLog {
    fn new() -> Self {
        Self(RefCell::new((Instant::now(), None)))
    }
}

impl Progress<Waiting> for WaitLog {
    fn report(&self, waiting: Waiting) {
        let (printed_at, printed) = &mut *self.0.borrow_mut();
        if printed_at.elapsed() >= PROGRESS_PAUSE && printed.as_ref() != Some(&waiting) {
            waiting.0.iter().for_each(|reason| note!("Waiting: {reason}"));
            (*printed_at, *printed) = (Instant::now(), Some(waiting));
        }
    }
}

pub(crate) async fn run(context: &mut Context, command: &Mirror) -> Result<()> {
    let mut settings = match &command.action {
        Action::Create { options, .. } | Action::Alter { options, .. } => options.settings()?,
        _ => Settings::new(),
    };
    let (admin, log) = (context.admin_for_waiting().await?, WaitLog::new());
    let (out, report) = (&mut context.out, |waiting| log.report(waiting));
    match &command.action {
        Action::Create { name: Name { name }, .. } => {
            out.print(&settings::create(&admin, name, settings).await?, report::print_created)
        }
        Action::List => out.print(&mirror::describe(&admin).await?, report::print_list),
        Action::Describe { name, topics, partitions } => {
            let mirrors = match name {
                Some(name) => mirror::describe_topics(&admin, name, topics.as_ref()).await?,
                None => mirror::describe(&admin).await?,
            };
            out.print(&mirrors, |out, mirrors| report::print_all(out, mirrors, *partitions))
        }
        Action::Alter { name: Name { name }, options, delete } => {
            settings.extend(delete.iter().map(|key| (key.clone(), None)));
            if settings.is_empty() {
                bail!(Usage("name at least one setting to change".to_owned()));
            }
            let keys = settings.keys().cloned().collect::<Vec<_>>();
            settings::alter(&admin, name, settings, options.mirror_config.is_some()).await?;
            match out.is_json() {
                true => Ok(out.json(&json!({ "mirror": name, "changed": keys }))?),
                false => Ok(out.line(format!("Changed {} of mirror {name}.", text::list(keys)))?),
            }
        }
        action @ (Action::Pause(Selection { name, topics, timeout })
        | Action::Resume(Selection { name, topics, timeout })) => {
            let is_paused = matches!(action, Action::Pause(_));
            let changed = mirror::set_paused(&admin, name, topics.as_ref(), is_paused, *timeout, &log).await?;
            let (verb, count) =
                (if is_paused { "Paused" } else { "Resumed" }, text::counted(changed.len() as i64, "topic"));
            match out.is_json() {
                true => Ok(out.json(&json!({ "mirror": name, "topics": changed }))?),
                false => Ok(out.line(format!("{verb} {count} of mirror {name}."))?),
            }
        }
        Action::Stop { selection: Selection { name, topics, timeout }, force, consent } => {
            let mut plan = StopPlan::new(&admin, name, topics.as_ref(), *force, *timeout).await?;
            if plan.is_empty() {
                return out.print(&plan, |out, _| Ok(out.line("Already stopped.")?));
            }
            if consent.is_dry_run() {
                plan.check_before_fencing()?;
            }
            if !consent.is_given(out, &plan, plans::print_stop, "Stop mirroring?")? {
                return Ok(());
            }
            let shown = plan.not_copied.clone();
            let result = until_stopped(&mut plan, &admin, report).await;
            out.print_outcome(&plan, result, |out, ()| plans::print_stopped(out, &plan, &shown))
        }
        Action::Start { selection: Selection { name, topics, timeout }, consent } => {
            let mut plan = StartPlan::new(&admin, name, topics.as_ref(), *timeout).await?;
            if !consent.is_given(out, &plan, plans::print_start, "Start mirroring?")? {
                return Ok(());
            }
            let result = until_stopped(&mut plan, &admin, report).await;
            out.print_outcome(&plan, result, |out, ()| plans::print_started(out, &plan))
        }
        Action::Recover { selection: Selection { name, topics, timeout }, consent, .. } => {
            let mut plan = RecoverPlan::new(&admin, name, topics.as_ref(), *timeout, &log).await?;
            if !plan.is_empty() {
                if !consent.is_given(out, &plan, plans::print_recover, "Delete these records?")? {
                    return Ok(());
                }
                let result = until_stopped(&mut plan, &admin, report).await;
                out.print_outcome(&plan, result, |out, ()| plans::print_recovered(out, &plan))?;
            } else {
                out.print(&plan, plans::print_recovered)?;
            }
            context.has_said_no = !plan.remaining.is_empty();
            Ok(())
        }
        Action::Dismiss { name: Name { name }, topics } => {
            let changed = mirror::dismiss(&admin, name, topics.as_ref()).await?;
            match out.is_json() {
                true => Ok(out.json(&json!({ "mirror": name, "topics": changed }))?),
                false => {
                    Ok(out.line(format!("Dismissed the notes of {}.", text::counted(changed.len() as i64, "topic")))?)
                }
            }
        }
        Action::Delete { name: Name { name }, consent } => {
            let mut plan = DeletePlan::new(&admin, name).await?;
            if !consent.is_given(out, &plan, plans::print_delete, "Delete the mirror?")? {
                return Ok(());
            }
            let result = plan.apply(&admin, &Unattended).await.map_err(Into::into);
            out.print_outcome(&plan, result, |out, ()| Ok(out.line(format!("Deleted mirror {name}."))?))
        }
    }
}
