//! Reads a `server.properties` as people write it, finds its directories, and collects warnings about it.

use std::{fs::File, io::Read as _, path::Path};

use anyhow::{Context as _, Result, ensure};
use metadata::config::{
    Notice, ServerConfig,
    properties::{Properties, Property},
    server::{About, ServerConfigError},
};
use protocol::sorted::SortedSet;
use security::jaas::JaasFile;
use server::providers;

use crate::commands::node;

/// The largest file to read. A larger one cannot be a `server.properties`.
const BYTES_MAX: u64 = 16 << 20;

/// The result of reading a file.
pub(super) struct Reading {
    /// The settings, or all errors.
    pub(super) config: Result<ServerConfig, Vec<ServerConfigError>>,
    /// Warnings.
    pub(super) notices: Vec<Notice>,
}

/// Reads the file at `path`. `overrides` replace its settings.
pub(super) fn read(path: &Path, overrides: &[(String, String)]) -> Result<Reading> {
    let file = path.display();
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {file}"))?;
    ensure!(bytes.len() as u64 <= BYTES_MAX, "{file} is larger than 16 MiB: it is no server.properties");
    let mut properties = Properties::read(&bytes).with_context(|| format!("{file} cannot be read as properties"))?;
    for (name, value) in overrides {
        properties.set(name, value);
    }
    let (mut doubts, mut undecided) = (Vec::new(), Vec::new());
    let references = providers::resolve_for_node(&mut properties);
    let references = references.map_err(|error| undecided.push(ServerConfigError::Rule(error.to_string())));
    let dirs = if properties.get("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    properties.settle(&[dirs, "metadata.log.dir"], |entry, in_java| {
        find_dirs(entry, in_java, &mut doubts).unwrap_or_else(|error| {
            undecided.push(error);
            entry.value.clone()
        })
    });
    let (mut config, mut notices) = ServerConfig::from_properties(&properties);
    if let (Ok(config), Ok(references)) = (&mut config, references) {
        config.references = references;
    }
    if !undecided.is_empty() {
        undecided.extend(config.err().unwrap_or_default());
        config = Err(undecided);
    }
    notices.extend(doubts);
    notices.sort_by_key(|notice| notice.line.unwrap_or(usize::MAX));
    Ok(Reading { config, notices })
}

impl Reading {
    /// Checks what logins need, too. Only a node that starts needs that.
    pub(super) fn with_logins(self) -> Result<Self> {
        let Self { config, mut notices } = self;
        let config = match config {
            Ok(config) => config.with_logins(jaas_file()?).map(|(config, more)| {
                notices.extend(more);
                config
            }),
            errors => errors,
        };
        Ok(Self { config, notices })
    }
}

/// The JAAS file that `KAFKA_OPTS` names, as operators of Apache Kafka set it.
fn jaas_file() -> Result<JaasFile> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let mut words = options.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let Some(path) = words.find_map(|word| word.strip_prefix("-Djava.security.auth.login.config=")) else {
        return Ok(JaasFile::default());
    };
    let path = path.strip_prefix("file:").unwrap_or(path).trim_matches(['"', '\'', '=']);
    let text = std::fs::read(path).with_context(|| format!("cannot read {path}, which KAFKA_OPTS names"))?;
    JaasFile::parse(&String::from_utf8_lossy(&text)).with_context(|| path.to_owned())
}

/// The settings in the file. Prints warnings to standard error.
pub(crate) fn read_config(path: &Path, overrides: &[(String, String)]) -> Result<ServerConfig> {
    settings(read(path, overrides)?, path)
}

/// The same for a node that starts.
pub(super) fn read_for_start(path: &Path, overrides: &[(String, String)]) -> Result<ServerConfig> {
    settings(read(path, overrides)?.with_logins()?, path)
}

fn settings(reading: Reading, path: &Path) -> Result<ServerConfig> {
    let Reading { config, notices } = reading;
    // Print one line for all settings with the same warning.
    let mut said = SortedSet::new();
    for about in notices.iter().map(|notice| notice.about.to_string()) {
        if said.insert(about.clone()) {
            let alike = notices.iter().filter(|notice| notice.about.to_string() == about);
            let mut names: Vec<&str> = alike.map(|notice| notice.name.as_str()).collect();
            names.dedup();
            eprintln!("warning: {}: {about}", names.join(", "));
        }
    }
    config.map_err(|errors| node::config_errors(&errors, Some(&path.display())))
}

/// Finds the log directories in an entry that Apache Kafka reads differently. A directory that Kafka created has the
/// name that Kafka read. So this returns the path that has data or, if neither has, the path as written.
fn find_dirs(entry: &Property, in_java: &str, doubts: &mut Vec<Notice>) -> Result<String, ServerConfigError> {
    let mut dirs = Vec::new();
    for (written, in_java) in entry.value.split(',').zip(in_java.split(',')) {
        let (written, in_java) = (written.trim(), in_java.trim());
        if written == in_java {
            dirs.push(written);
            continue;
        }
        let mut doubt = |text: String| {
            doubts.push(Notice { line: entry.line, name: entry.key.clone(), about: About::Other(text) });
        };
        dirs.push(match (has_data(written), has_data(in_java)) {
            (true, true) => {
                let line = entry.line.map(|line| format!("line {line}: ")).unwrap_or_default();
                return Err(ServerConfigError::Rule(format!(
                    "{line}{}: there is data in {written} and in {in_java}, which is how Apache Kafka reads this line. \
                     Write {} for the first, {} for the second",
                    entry.key,
                    in_ascii(written),
                    in_ascii(in_java)
                )));
            }
            (false, true) => {
                doubt(format!("using {in_java}, which has the data: Apache Kafka reads {written} that way"));
                in_java
            }
            (true, false) => written,
            (false, false) => {
                doubt(format!(
                    "read as {written}; Apache Kafka reads {in_java}, and neither has data yet. Both read {} the same way",
                    in_ascii(written)
                ));
                written
            }
        });
    }
    Ok(dirs.join(","))
}

/// A path in ASCII, which means the same in any encoding of the file.
fn in_ascii(path: &str) -> String {
    let mut text = String::new();
    for c in path.chars() {
        match c {
            ' '..='~' => text.push(c),
            _ => text.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}"))),
        }
    }
    text
}

/// Whether a directory contains anything. If it cannot be read, we assume that it does.
fn has_data(dir: &str) -> bool {
    match std::fs::read_dir(dir) {
        Ok(entries) => entries.flatten().any(|entry| entry.file_name() != "lost+found"),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    }
}
