//! `milena server --check`: the errors and warnings of a start, without starting.

use std::{io::ErrorKind, path::Path};

use anyhow::{Result, bail};
use metadata::config::{BrokerLayers, ServerConfig};
use server::runtime::{self, Obstacle};

use super::{
    Server,
    file::{self, Reading},
    format_hint, last_start,
    needs::{self, Needs},
};
use crate::context::Out;

/// What a start would say.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// The verdict of a check that found only warnings, with their count in words. It fails, but is not shown as an error.
#[derive(Debug, thiserror::Error)]
#[error("valid, with {0}")]
pub(super) struct ValidWithWarnings(String);

/// Prints all errors and warnings. Fails if there are any.
pub(super) fn run(command: &Server, path: &Path, needs: &mut Needs) -> Result<()> {
    let Reading { config, notices, .. } = file::read_for_start(path, &command.overrides, needs)?;
    let (notices, notes): (Vec<_>, Vec<_>) = notices.into_iter().partition(metadata::config::Notice::is_warning);
    let mut found = Findings { warnings: notices.iter().map(ToString::to_string).collect(), ..Findings::default() };
    match &config {
        Ok(config) => {
            for obstacle in runtime::obstacles(config) {
                match obstacle {
                    Obstacle::Running { .. } => found.notes.push(obstacle.to_string()),
                    Obstacle::Offline(_) | Obstacle::Expiring(_) | Obstacle::ClosedListener(_) => {
                        found.warnings.push(obstacle.to_string())
                    }
                    Obstacle::Start(error) if error.is_not_formatted() => {
                        let hint = format_hint(path, config);
                        found.errors.push(format!("{error}{}", hint.replace('\n', "\n         ")));
                    }
                    Obstacle::Start(error) => found.errors.push(error.to_string()),
                }
            }
            last_start::check(config, &|error| error.to_string(), &mut found);
            needs::check(config, &|_, text| text.to_owned(), &mut found);
            found.notes.extend(single_node_notes(config));
        }
        Err(wrong) => found.errors.extend(wrong.iter().map(ToString::to_string)),
    }
    found.notes.extend(notes.iter().map(ToString::to_string));
    needs.advise(found.warnings.iter_mut().chain(&mut found.errors));
    report(&path.display().to_string(), "this file", &found)
}

/// The internal topics that a node cannot create, if it is the only voter and stays the only broker. These are notes
/// rather than warnings, because other brokers may join it.
pub(super) fn single_node_notes(config: &ServerConfig) -> impl Iterator<Item = String> {
    const FEATURES: [(&str, &str); 3] = [
        ("offsets.topic.replication.factor", "consumer groups"),
        ("transaction.state.log.replication.factor", "transactions and the schema registry"),
        ("share.coordinator.state.topic.replication.factor", "share groups"),
    ];
    let is_single = config.roles.broker && matches!(&config.quorum_voters[..], [only] if only.id == config.node_id);
    FEATURES.into_iter().filter_map(move |(name, features)| {
        let factor = BrokerLayers::of_file(&config.file).int(name);
        (is_single && factor > 1).then(|| {
            format!(
                "{name} is {factor}, so {features} require {factor} brokers; set it to 1 if this is the only broker"
            )
        })
    })
}

/// Prints the findings under a title. The last line calls their source `subject`.
pub(super) fn report(title: &str, subject: &str, Findings { errors, warnings, notes }: &Findings) -> Result<()> {
    let is_fine = errors.is_empty() && warnings.is_empty();
    let mut lines = vec![format!("{title}:{}", if is_fine { " no errors or warnings" } else { "" })];
    lines.extend(errors.iter().map(|error| format!("  error    {error}")));
    lines.extend(warnings.iter().map(|warning| format!("  warning  {warning}")));
    lines.extend(notes.iter().map(|note| format!("  note     {note}")));
    let mut out = Out::new(false);
    // Even if the reader closes the output early, the exit code shows whether there are errors.
    match out.line_keeping(&lines.join("\n"), &['\n']).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => return Err(error.into()),
        _ => {}
    }
    let count = |count: usize, what: &str| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
    match (errors.len(), warnings.len()) {
        (0, 0) => Ok(()),
        (0, warnings) => Err(ValidWithWarnings(count(warnings, "warning")).into()),
        (errors, 0) => bail!("{}; the node cannot start with {subject}", count(errors, "error")),
        (errors, warnings) => {
            bail!("{} and {}; the node cannot start with {subject}", count(errors, "error"), count(warnings, "warning"))
        }
    }
}
