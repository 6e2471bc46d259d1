//! `milena schema`: the schemas of the cluster's registry, or of any other.

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use registry::{Client, Code};
use schema::Format;
use tools_common::{
    List, ToJson as _,
    schemas::{self, Addition, Files, Reference, SchemaError, Urls, Verdict},
};

use super::config::Assignment;
use crate::{
    ask::Consent,
    context::{Context, Out, Shared, stopped},
    failure::Usage,
    terminal::{self, note},
    text,
};

mod change;
mod show;

/// An export with all schemas of a large registry fits.
const EXPORT_BYTES_MAX: usize = 1 << 30;

/// Manage Avro, JSON Schema and Protobuf schemas
///
/// These commands read and write the _schemas topic directly. If you do not have access to it, use --registry.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Schema {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(flatten)]
    place: Place,
    #[command(subcommand)]
    action: Action,
}

/// The option of every command that needs schemas.
#[derive(Debug, Args)]
pub(crate) struct Place {
    /// Use the schema registry at this URL instead of the _schemas topic [default: schema.registry.url from
    /// --command-config]
    #[arg(long, value_name = "URL", global = true)]
    registry: Option<String>,
}

impl Place {
    pub(crate) fn is_given(&self) -> bool {
        self.registry.is_some()
    }

    fn urls(&self) -> Result<Option<Urls>, Usage> {
        // Clap would repeat a wrong value, which may have a password.
        self.registry.as_deref().map(str::parse).transpose().map_err(|why| Usage(format!("--registry: {why}")))
    }

    pub(crate) async fn client(&self, context: &Context) -> Result<Client> {
        match schemas::remote(context.options(), self.urls()?.as_ref())? {
            Some(remote) => Ok(remote),
            // Only the errors of a connection have hints.
            None => context.cluster().await.map(|_| schemas::own(context.options())),
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatArg {
    Avro,
    /// JSON Schema
    Json,
    Protobuf,
}

/// How a schema file is read.
#[derive(Debug, Args)]
struct Reading {
    /// The schema format, if the file name does not end in .avsc, .json or .proto
    #[arg(long, value_name = "FORMAT", ignore_case = true)]
    format: Option<FormatArg>,
    /// An additional directory to search for imports; may be repeated
    #[arg(short = 'I', long = "include", value_name = "DIRECTORY")]
    includes: Vec<PathBuf>,
    /// Resolve an import or a type from a subject, by default from its latest version; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]")]
    references: Vec<Reference>,
}

impl Reading {
    fn read(&self, file: &Path) -> Result<Files, SchemaError> {
        let format = self.format.map(|format| [Format::Avro, Format::Json, Format::Protobuf][format as usize]);
        Files::read(file, format, &self.includes, &self.references)
    }
}

#[derive(Debug, Args)]
struct New {
    /// The subject; serializers use TOPIC-value and TOPIC-key
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    subject: String,
    /// The schema file, or - for standard input
    file: PathBuf,
    #[command(flatten)]
    reading: Reading,
    /// Ignore the order of JSON keys, imports and options
    #[arg(long)]
    normalize: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Register a schema as the next version of a subject
    ///
    /// Imported files are registered first, each with its path or type name as the subject.
    #[command(after_help = "Examples:
  milena schema add orders-value order.avsc
  milena schema add orders-value shop/order.proto --include vendor")]
    Add(New),
    /// Check whether `add` would succeed, without registering the schema; exit with 1 if not
    ///
    /// This does not check whether you are authorized to register the schema.
    #[command(after_help = "Examples:\n  milena schema check orders-value order.avsc")]
    Check(New),
    /// List the subjects
    #[command(after_help = "Examples:\n  milena schema list\n  milena schema list orders --deleted")]
    List {
        /// List only subjects with this prefix
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        /// Include soft-deleted subjects and versions
        #[arg(long)]
        deleted: bool,
    },
    /// Show the versions and settings of a subject, and its latest schema
    #[command(after_help = "Examples:
  milena schema describe orders-value
  milena schema describe --id 41
  milena schema describe orders-value --version 2 --schema-only > order.avsc")]
    Describe {
        #[arg(required_unless_present = "id", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Show this version's schema
        #[arg(long, value_name = "N", default_value = "latest")]
        version: String,
        /// Show the schema with this ID in the default context
        #[arg(long, value_name = "ID", conflicts_with_all = ["subject", "version"])]
        id: Option<i32>,
        /// Print only the schema
        #[arg(long)]
        schema_only: bool,
    },
    /// Show the changes between two versions and their effect on compatibility
    #[command(after_help = "Examples:
  milena schema diff orders-value
  milena schema diff orders-value 1 3
  milena schema diff orders-value latest order.avsc")]
    Diff {
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        subject: String,
        /// The old schema: a version, 'latest' or a file [default: the version before the latest]
        old: Option<String>,
        /// The new schema: a version, 'latest' or a file
        #[arg(default_value = "latest")]
        new: String,
        #[command(flatten)]
        reading: Reading,
    },
    /// Change the compatibility level, the mode or other configs of a subject
    #[command(after_help = "Examples:
  milena schema alter orders-value --level FULL
  milena schema alter orders-value --set compatibilityPolicy=LENIENT
  milena schema alter --global --mode READONLY")]
    #[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
    Alter {
        /// A subject, or a context such as :.eu:
        #[arg(required_unless_present = "global", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        subject: Option<String>,
        /// Change the global defaults, which apply unless a subject or its context overrides them
        #[arg(long, conflicts_with = "subject")]
        global: bool,
        /// NONE, BACKWARD, BACKWARD_TRANSITIVE, FORWARD, FORWARD_TRANSITIVE, FULL or FULL_TRANSITIVE
        #[arg(long, value_name = "LEVEL", group = "change", alias = "compatibility")]
        level: Option<String>,
        /// READWRITE, READONLY, READONLY_OVERRIDE or IMPORT
        #[arg(long, value_name = "MODE", group = "change")]
        mode: Option<String>,
        /// Set a config: normalize, alias, compatibilityPolicy, compatibilityGroup, or a JSON config such as
        /// defaultMetadata
        #[arg(long = "set", value_name = "NAME=VALUE", group = "change")]
        configs: Vec<Assignment>,
        /// Remove the existing compatibility level, config and mode overrides first
        #[arg(long, group = "change")]
        reset: bool,
        /// Switch to IMPORT mode even if schemas already exist
        #[arg(long, requires = "mode")]
        force: bool,
    },
    /// Delete a subject or a version
    ///
    /// Without --permanent, this is a soft delete: the schema IDs still resolve, so existing records remain readable.
    /// The command shows what it will delete and asks for confirmation.
    #[command(after_help = "Examples:
  milena schema delete orders-value --version 3
  milena schema delete orders-value --permanent --yes")]
    Delete {
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        subject: String,
        /// Delete only this version: a number or 'latest'
        #[arg(long, value_name = "N", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        version: Option<String>,
        /// Delete permanently: records with these schema IDs can no longer be decoded, unless another version uses the
        /// same IDs
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Print all schemas with their IDs, configs and modes as JSON
    ///
    /// Exports from other registries omit the settings of subjects without versions, such as aliases. If a Milena node
    /// cannot read the _schemas topic, the command fails, because that node may be missing newer schemas.
    #[command(after_help = "Examples:\n  milena schema export > schemas.json")]
    Export {
        /// Export from the memory of the node at --registry, even if it cannot read the _schemas topic
        #[arg(long)]
        from_memory: bool,
    },
    /// Restore the output of `export`, preserving schema IDs
    ///
    /// Schemas and settings that are not in the file are kept. Milena's registry first reserves the file's IDs, and
    /// assigns no new IDs in the file's contexts during the import. If the import is interrupted, run it again.
    #[command(after_help = "Examples:\n  milena schema import schemas.json")]
    Import {
        /// The export file, or - for standard input
        file: PathBuf,
    },
}

pub(crate) async fn run(context: &mut Context, command: &Schema) -> Result<()> {
    context.is_about_cluster = !command.place.is_given();
    if let Some(urls) = command.place.urls()? {
        terminal::before_a_question(format!("Registry: {urls}"));
    }
    let files = match &command.action {
        Action::Add(new) | Action::Check(new) => Some(new.reading.read(&new.file)?),
        _ => None,
    };
    let client = command.place.client(context).await?;
    let is_about_all =
        matches!(command.action, Action::Export { .. } | Action::Import { .. } | Action::Alter { subject: None, .. });
    if is_about_all && !client.context().is_empty() {
        bail!(Usage(format!(
            "this command applies to the whole registry, but the URL specifies context {0}; omit /contexts/{0}. For \
             that context's settings, use the subject :{0}:",
            client.context()
        )));
    }
    let out = &mut context.out;
    match (&command.action, &files) {
        (Action::Add(New { subject, normalize, .. }), Some(files)) => {
            add(context, &client, Addition { subject: &client.qualified(subject), files, normalizes: *normalize }).await
        }
        (Action::Check(New { subject, normalize, .. }), Some(files)) => {
            let subject = &client.qualified(subject);
            let verdict = Addition { subject, files, normalizes: *normalize }.check(&client).await?;
            context.has_said_no = matches!(verdict, Verdict::Refused { .. });
            context.out.print(&verdict, |out, verdict| print_verdict(out, subject, verdict))
        }
        (Action::Add(_) | Action::Check(_), None) => unreachable!("their files are read"),
        (Action::List { prefix, deleted }, _) => show::list(out, &client, &client.qualified(prefix), *deleted).await,
        (Action::Describe { subject, version, id, schema_only }, _) => {
            show::describe(out, &client, (subject.as_deref(), version), *id, *schema_only).await
        }
        (Action::Diff { subject, old, new, reading }, _) => {
            show::diff(out, &client, &client.qualified(subject), (old.as_deref(), new), reading).await
        }
        (Action::Alter { subject, level, mode, configs, reset, force, .. }, _) => {
            let alter = change::Alter {
                level: level.as_deref(),
                mode: mode.as_deref(),
                configs,
                resets: *reset,
                is_forced: *force,
            };
            alter.run(context, &client, &client.qualified(subject.as_deref().unwrap_or_default())).await
        }
        (Action::Delete { subject, version, permanent, consent }, _) => {
            change::delete(out, &client, (&client.qualified(subject), version.as_deref()), *permanent, consent).await
        }
        (Action::Export { from_memory }, _) => export(out, &client, *from_memory).await,
        (Action::Import { file }, _) => import(out, &client, file).await,
    }
}

async fn add(context: &mut Context, client: &Client, addition: Addition<'_>) -> Result<()> {
    let mut added = Vec::new();
    let result = addition.add(client, &mut added).await;
    let out = &mut context.out;
    let shown = if out.is_json() { &[][..] } else { &added[..] };
    for one in shown {
        let (stored, already) = (&one.stored, if one.is_new { "" } else { " It was already registered." });
        out.line(format!("{} has version {}, ID {}.{already}", stored.subject(), stored.version(), stored.id()))?;
    }
    if let Some(one) = shown.last().filter(|one| result.is_ok() && !one.is_new)
        && let Ok(latest) = client.version(one.stored.subject(), "latest", false).await
        && latest.version() > one.stored.version()
    {
        out.line(format!("Version {} is still the latest.", latest.version()))?;
    }
    if let Err(error) = result {
        let Some(Verdict::Refused { subject, messages }) = Verdict::of(addition.subject, &error) else { bail!(error) };
        if out.is_json() {
            bail!("{subject}: {}. {}", messages[0], messages[1..].join(" "));
        }
        context.epilogue.extend(messages[1..].iter().map(|cause| format!("  {cause}")));
        bail!("{subject}: {}", messages[0]);
    }
    if let Some((last, references)) = added.split_last().filter(|_| out.is_json()) {
        let mut json = last.to_json();
        json["references"] = references.to_json();
        out.json(&json)?;
    }
    Ok(())
}

fn print_verdict(out: &mut Out, asked: &str, verdict: &Verdict) -> Result<()> {
    match verdict {
        Verdict::Known(stored) => out.line(format!(
            "yes: the schema is already registered as version {}, ID {}.",
            stored.version(),
            stored.id()
        ))?,
        Verdict::Compatible => {
            out.line(format!("yes: the schema can be registered as the next version of {asked}."))?
        }
        Verdict::Refused { subject, messages } => {
            let place = if subject == asked { String::new() } else { format!("in {subject}, ") };
            out.advice(format!(
                "no: {place}{}.",
                messages.first().map_or("the schema is incompatible", String::as_str)
            ))?;
            messages.iter().skip(1).try_for_each(|cause| out.line(format!("  {cause}")))?;
        }
    }
    Ok(())
}

/// Says from time to time how many things are done, and of how many.
fn progress(noun: &'static str) -> impl FnMut(usize, usize) {
    let (mut told, pause) = (Instant::now(), Duration::from_secs(if io::stderr().is_terminal() { 2 } else { 10 }));
    move |done, all| {
        if told.elapsed() > pause {
            note!("{} of {}", text::count(done as i64), text::counted(all as i64, noun));
            told = Instant::now();
        }
    }
}

async fn export(out: &mut Out, client: &Client, from_memory: bool) -> Result<()> {
    let why = if from_memory {
        if !client.is_remote() {
            bail!(Usage("--from-memory requires --registry".to_owned()));
        }
        String::new()
    } else {
        match schemas::export(&client.reading_topic(), &mut progress("subject")).await.map_err(SchemaError::from) {
            Ok(export) => {
                if export["modes"].as_object().is_some_and(|modes| modes.values().any(|mode| mode == "IMPORT")) {
                    note!("warning: all or part of the registry is in IMPORT mode, so schemas may be missing");
                }
                return Ok(out.json(&export)?);
            }
            // No topic is left that could have more.
            Err(error) if error.is(&[Code::TOPIC_LOST]) => format!("{error}, so "),
            Err(error) if client.is_remote() && error.is(&[Code::STORE]) => bail!(
                "{error}. Try another node, or try again later. If this is the only remaining Milena node, do not \
                 restart it: {} saves the schemas in its memory, which may not include the newest",
                client.advice("`milena schema export --from-memory`")
            ),
            Err(error) => bail!(error),
        }
    };
    let export = schemas::export(&client.reading_memory(), &mut progress("subject")).await;
    out.json(&export.map_err(SchemaError::from)?)?;
    note!(
        "warning: {why}this export comes from the memory of one node. If other nodes registered schemas that this \
         node has not read, they are missing from the export; in that case, raise max_ids in the file before \
         importing it, or their IDs will be reused"
    );
    Ok(())
}

async fn import(out: &mut Out, client: &Client, file: &Path) -> Result<()> {
    let export = match serde_json::from_str(&schemas::read_text(file, EXPORT_BYTES_MAX)?) {
        Ok(export) => export,
        Err(why) => bail!("{} is not valid JSON: {why}", file.display()),
    };
    let stop = async {
        if stopped().await.is_err() {
            std::future::pending::<()>().await;
        }
    };
    out.print(&schemas::import(client, &export, &mut progress("version"), stop).await?, |out, imported| {
        let known = match imported.known {
            0 => String::new(),
            known => format!(" The registry already had {} of them.", text::count(known as i64)),
        };
        out.line(format!("Imported {}.{known}", text::counted(imported.versions as i64, "version")))?;
        if imported.mode != "READWRITE" {
            let command = client.advice("`milena schema alter --global --mode READWRITE`");
            out.advice(format!(
                "The registry is in {} mode. Run {command} to let clients register schemas.",
                imported.mode
            ))?;
        }
        Ok(())
    })
}

/// Prints a list, or a sentence if it is empty.
fn print_or<T>(out: &mut Out, list: &List<T>, if_none: &str, table: impl FnOnce(&[T]) -> text::Table) -> Result<()> {
    Ok(if list.items.is_empty() { out.advice(if_none) } else { out.table(&table(&list.items), 0) }?)
}
