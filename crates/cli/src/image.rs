//! What the binary does only in the container image: it chooses the default command, runs a container's command that
//! names another program, and stands in for Apache Kafka's tools. The image's scripts are in `packaging/image`.

use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode},
};

use anyhow::anyhow;
use clap::CommandFactory as _;

use crate::{
    commands::{health, server},
    failure, habits,
};

mod kafka_tools;

/// The line of a compose file that always works.
pub(crate) const HEALTH_CHECK: &str = r#"test: ["CMD", "milena", "health"]"#;

/// The image's own volume.
pub(crate) const DATA: &str = "/var/lib/milena";

/// Only the image has this file.
pub(crate) const MARK: &str = "/etc/milena/image";

/// Runs a container's command, and forwards signals to everything that it starts.
const INIT: &str = "/usr/libexec/milena/init";

/// Whether this process runs in the image. Tests set the variable, which a release build lacks.
pub(crate) fn is_this() -> bool {
    Path::new(MARK).exists() || cfg!(debug_assertions) && std::env::var_os("MILENA_IMAGE").is_some()
}

/// Whether the container exists to run this process, unlike one that `docker exec` has started. The parent may be an
/// init process.
pub(crate) fn is_container_command() -> bool {
    is_this() && (std::process::id() == 1 || std::os::unix::process::parent_id() == 1)
}

/// Runs a command line that is not for Milena's parser. Returns `None` for all others.
pub(crate) fn intercept(typed: &[OsString]) -> Option<ExitCode> {
    let words: Vec<_> = typed.iter().map(|word| word.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    match words[..] {
        [_, "entrypoint"] if server::is_configured_by_image() => Some(milena(["server", "--from-env"])),
        [_, "entrypoint"] => Some(default_node(&[])),
        [program, ..] if file_name(program) != "milena" && is_this() => Some(stand_in(program, &typed[1..])),
        [_, _, ..] if is_container_command() && has_only_options(typed) => Some(default_node(&typed[1..])),
        [_, first, ..] if is_this() && is_a_program(first) => {
            let error = Command::new(INIT).args(&typed[1..]).exec();
            Some(failure::report_lines(Err(anyhow!("cannot run {INIT}: {error}"))))
        }
        _ => None,
    }
}

/// Whether the first argument names a program, as `command:` does for an image without an entry point.
fn is_a_program(word: &str) -> bool {
    let is_program = word.contains('/') || word.starts_with("kafka-") || Path::new("/usr/bin").join(word).is_file();
    is_program && !word.starts_with('-') && crate::Cli::command().find_subcommand(word).is_none()
}

/// Whether a command line that has options names no command, and does not ask for help.
fn has_only_options(typed: &[OsString]) -> bool {
    let first = &crate::command_first(habits::respelled(typed))[1];
    first.as_encoded_bytes().starts_with(b"-") && !["-h", "--help", "-V", "--version"].iter().any(|it| first == it)
}

/// Runs a development node with the image's defaults, of which each option replaces one.
fn default_node(options: &[OsString]) -> ExitCode {
    let command = ["milena", "dev", "--image-defaults"].map(OsString::from);
    crate::run([&command, options].concat())
}

fn milena<'a>(arguments: impl IntoIterator<Item = &'a str>) -> ExitCode {
    crate::run(["milena"].into_iter().chain(arguments).map(OsString::from).collect())
}

/// Runs as a link to this binary. The command line may have secrets, so no message repeats it.
fn stand_in(program: &str, arguments: &[OsString]) -> ExitCode {
    kafka_tools::run(file_name(program).trim_end_matches(".sh"), arguments).unwrap_or_else(|| {
        health::log_failed_command();
        failure::report_lines(Err(anyhow!(
            "Milena's image has no {program}, and cannot run this command\n  \
             As a health check, use: {HEALTH_CHECK}\n  \
             For topics, groups and more, see `milena --help`, or run Apache Kafka's tools in their own image."
        )))
    })
}

fn file_name(program: &str) -> &str {
    program.rsplit('/').next().unwrap_or(program)
}

/// Logs the phrases that Testcontainers and similar tools wait for. Call it only once clients can connect.
pub(crate) fn log_readiness(node_id: i32) {
    if is_this() {
        tracing::info!(
            "ready for clients, which Apache Kafka logs as 'Transitioning from RECOVERY to RUNNING', 'Kafka Server \
             started' or '[KafkaServer id={node_id}] started'"
        );
    }
}

/// Adding a variable to a container without any takes its console away, so the log has to say how to get one.
pub(crate) fn log_missing_console() {
    if is_this() {
        tracing::info!(
            "the console and the schema registry are disabled; to enable them, set KAFKA_MILENA_WEB_LISTENER=:8081"
        );
    }
}
