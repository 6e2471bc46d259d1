//! What `milena produce` says about its records, and how it goes on after a failure.

use std::{
    fs::OpenOptions,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use anyhow::Result;
use client::escape::{for_shell, operands};
use serde_json::json;
use tools::produce::{Import, ImportError, LineSet, Progress, Written};
use tools_common::ToJson as _;

use super::{Produce, WriteError};
use crate::{
    context::{Context, Out},
    instant, text,
};

/// How many partitions, or ranges of lines, a sentence names.
const NAMED_MAX: usize = 4;
/// The longest value of `--skip` that is printed. A longer one goes into a file.
const ARGUMENT_MAX: usize = 200;

pub(super) const NOTHING_WRITTEN: &str = "This run wrote nothing.";

/// Reads the value of `--skip`.
pub(super) fn lines_to_skip(text: &str) -> Result<LineSet, String> {
    match text.strip_prefix('@') {
        None => Ok(text.parse()?),
        Some(path) => {
            let bytes = tools_common::small_file::read(Path::new(path))?;
            Ok(protocol::text::decode_lossy(&bytes).parse()?)
        }
    }
}

/// `missing_keys` is `None` unless a search for the keys to delete has completed.
pub(super) fn written(
    out: &mut Out,
    command: &Produce,
    written: &Written,
    missing_keys: Option<Vec<String>>,
) -> Result<()> {
    let (topic, count) = (&command.topic, written.values().map(|(count, _)| count).sum::<i64>());
    if out.is_json() {
        let partitions: Vec<_> = written
            .iter()
            .map(|(partition, (count, offsets))| {
                json!({
                    "partition": partition,
                    "records": count,
                    "first_offset": offsets.as_ref().map(|o| o.start.0),
                    "last_offset": offsets.as_ref().map(|o| o.end.0 - 1),
                })
            })
            .collect();
        let mut value = json!({ "topic": topic, "records": count, "partitions": partitions });
        if !command.delete.is_empty() && command.partition.is_none() {
            value["keys_not_found"] = json!(missing_keys);
        }
        if let Some(id) = &command.transactional_id {
            value["transaction"] = json!({ "transactional_id": id, "state": "committed" });
        }
        return Ok(out.json(&value)?);
    }
    let mut places: Vec<String> = Vec::new();
    for (partition, (_, offsets)) in written {
        places.push(match offsets {
            None => format!("partition {partition}"),
            Some(o) if o.end.0 - o.start.0 == 1 => format!("partition {partition} offset {}", o.start),
            Some(o) => format!("partition {partition} offsets {}-{}", o.start, o.end.0 - 1),
        });
    }
    let places = match places.len() {
        0 => String::new(),
        1..=NAMED_MAX => format!(": {}", places.join(", ")),
        more => format!(" ({more} partitions)"),
    };
    let how = if command.transactional_id.is_some() { " in a committed transaction" } else { "" };
    Ok(out.line(format!("Wrote {} to {topic}{how}{places}", text::counted(count, "record")))?)
}

/// Says which lines are written, and how to go on.
pub(super) fn failed(context: &mut Context, command: &Produce, import: &Import, error: &WriteError) {
    let cause = if let WriteError::Produce(cause) = error { Some(cause) } else { None };
    let Progress { written, unknown, skip } = match cause {
        Some(client::producer::ProduceError::Recreated { .. }) => Progress::default(),
        _ => import.progress(),
    };
    let bad_line = match error {
        WriteError::Line(ImportError::Line { number, .. } | ImportError::TooLarge { number, .. }) => Some(*number),
        _ => None,
    };
    context.is_about_cluster = !error.is_invalid_line();
    if import.lines() == 0 && bad_line.is_none() {
        return;
    }
    if context.out.is_json() {
        let progress = json!({
            "topic": command.topic,
            "written_lines": written.to_json(),
            "unknown_lines": unknown.to_json(),
            "skip_written": skip.argument(),
            "skip_written_and_unknown": skip.with(&unknown).argument(),
        });
        // The error matters more than a closed pipe.
        _ = context.out.json(&progress);
        return;
    }
    let lines = &mut context.epilogue;
    // Above this, the limit of requests is in the way, too.
    if let WriteError::Line(ImportError::TooLarge { size: size @ ..100_000_000, limit: Some(_), .. }) = error {
        let (limit, topic) = ((*size + 1024).next_multiple_of(1 << 20), operands(&[command.topic.as_str()]));
        let program = &context.out.program;
        lines.push(format!(
            "  To allow this size, run `{program} topic alter --set max.message.bytes={limit} {topic}`."
        ));
    }
    if matches!(cause, Some(client::producer::ProduceError::Recreated { .. })) {
        return lines.push("To write all lines to the new topic, run the command again without --skip.".to_owned());
    } else if written.is_empty() && unknown.is_empty() {
        lines.push(NOTHING_WRITTEN.to_owned());
    } else {
        lines.push(String::new());
        lines.push(format!("  written      {}", named(&written)));
        if !unknown.is_empty() {
            lines.push(format!("  unknown      {}: sent, but not acknowledged", named(&unknown)));
        }
        lines.push("  not written  all other lines".to_owned());
        lines.push(String::new());
    }
    if !written.is_empty() && cause.is_some_and(client::producer::ProduceError::is_unknown_topic) {
        lines.push("If the topic was deleted, these lines were lost with it; start over without --skip.".to_owned());
    }
    // Lines that were typed do not come again.
    if command.file.is_none() && io::stdin().is_terminal() {
        return;
    }
    if command.reads_a_pipe() && (bad_line.is_some() || !written.is_empty() || !unknown.is_empty()) {
        lines.push("--skip requires the same lines in the same order. `milena consume` does not".to_owned());
        lines.push("guarantee the same order across several partitions.".to_owned());
    }
    let again = match error {
        // The same input would fail at the same place.
        WriteError::Input(error) if error.kind() == io::ErrorKind::InvalidData => {
            "repair the rest of the input, and run the command again with --skip"
        }
        _ => "run the command again with the same input and --skip",
    };
    match (unknown.is_empty(), written.is_empty()) {
        (true, true) => {}
        (true, false) => lines.push(format!("To resume without duplicates, {again} {}", argument(&skip))),
        (false, _) => {
            lines.push(format!("To resume, {again} {}", argument(&skip)));
            let all = argument(&skip.with(&unknown));
            lines.push(format!(
                "That may write the unknown lines twice. If they are already in the topic, use --skip {all}"
            ));
            lines.push("A slow or throttling broker may still write them after this command exits.".to_owned());
        }
    }
    if let Some(number) = bad_line.filter(|_| unknown.is_empty()) {
        let skip = argument(&skip.with(&LineSet::first(number)));
        lines.push(format!("To skip line {number}, use --skip {skip}"));
    }
}

fn named(lines: &LineSet) -> String {
    match lines.ranges() {
        [] => "no lines".to_owned(),
        _ if lines.count() == 1 => format!("line {lines}"),
        [first, .., last] if lines.ranges().len() > NAMED_MAX => {
            format!("{} of the lines {}-{}", text::count(lines.count() as i64), first.start, last.end - 1)
        }
        _ => format!("lines {lines}"),
    }
}

/// The value of `--skip` for these lines, for a shell.
fn argument(lines: &LineSet) -> String {
    let text = lines.argument();
    match (text.len() > ARGUMENT_MAX).then(|| saved(&text, lines.count())).flatten() {
        Some(file) => for_shell(&format!("@{}", file.display())),
        None => text,
    }
}

fn saved(text: &str, count: u64) -> Option<PathBuf> {
    let name = format!("milena-skip-{count}-{}-{}.txt", std::process::id(), instant::now().0);
    let path = std::env::temp_dir().join(name);
    let mut file = OpenOptions::new().write(true).create_new(true).open(&path).ok()?;
    file.write_all(format!("{text}\n").as_bytes()).ok().map(|()| path)
}
