//! What the binary does only in the container image: it chooses the default command, runs a container's command that
//! names another program, and stands in for Apache Kafka's tools. The image's scripts are in `packaging/image`.

use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode},
};

use anyhow::{Error, anyhow};
use clap::CommandFactory as _;

use crate::{
    commands::{dev, health, server},
    failure,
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

/// Runs a command line that is not for Milena's parser. Returns `None` for all others.
pub(crate) fn intercept(typed: &[OsString]) -> Option<ExitCode> {
    let words: Vec<_> = typed.iter().map(|word| word.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(|word| &**word).collect();
    match words[..] {
        [_, "entrypoint"] if server::is_configured_by_image() => Some(milena(["server", "--from-env"])),
        [_, "entrypoint"] => Some(match server::why_not_writable(Path::new(DATA), true) {
            Some(reason) => failure::report_lines(Err(server::Needs::of_dirs([DATA]).explain(Error::msg(reason)))),
            None => {
                server::name_unused_volumes(DATA);
                milena(["dev", "--host", "0.0.0.0", "--advertised", "localhost:9092", "--data-dir", DATA])
            }
        }),
        [program, ..] if file_name(program) != "milena" && is_this() => Some(stand_in(program, &typed[1..])),
        [_, "dev", ..] if is_this() && !words.contains(&"--help") => {
            refusal_of_dev().map(|error| match dev::wants_json(typed) {
                true => failure::report(Err(error), true),
                false => failure::report_lines(Err(error)),
            })
        }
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

/// Why `milena dev` must not run in this container, if it must not.
fn refusal_of_dev() -> Option<Error> {
    let variables = server::variables();
    let (all, them) = (variables.join(", "), if variables.len() == 1 { "the variable" } else { "the variables" });
    let advice = format!("Remove the container's `command:`, so that the image uses {them}, or remove {them}.");
    (!variables.is_empty()).then(|| anyhow!("`milena dev` would ignore {all}\n  {advice}"))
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
