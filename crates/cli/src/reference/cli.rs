//! Generates `docs/reference/cli.md` from clap's definitions.

use std::fmt::Write as _;

use clap::{Arg, Args as _, Command};

use super::page::{self, escape, row};
use crate::help;

const INTRODUCTION: &str = "\
# Command-line reference

This page lists every `milena` command and option. `milena COMMAND --help` prints the same information.

| Category | Commands |
|---|---|
";

const SHARED: &str = "
## Shared options

Every command that connects to a cluster accepts these options, before or after the command name.
";

fn argument_row(arg: &Arg) -> String {
    let short = arg.get_short().filter(|_| arg.get_long().is_some()).map(|short| format!("-{short}, "));
    let mut description = escape(&arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default());
    let mut note = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            write!(description, " [{label}: `{}`]", values.join("`, `")).unwrap();
        }
    };
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
        note("values", values.map(|value| value.get_name().to_owned()).collect());
        if !arg.is_hide_default_value_set() {
            note("default", arg.get_default_values().iter().map(|value| value.display().to_string()).collect());
        }
    }
    note("env", arg.get_env().iter().map(|name| name.display().to_string()).collect());
    note("alias", arg.get_visible_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")).collect());
    row(&[&format!("`{}{arg}`", short.unwrap_or_default()), &description])
}

fn argument_rows(command: &Command) -> Vec<String> {
    command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help").map(argument_row).collect()
}

fn write_table(out: &mut String, rows: &[String]) {
    if !rows.is_empty() {
        write!(out, "\n| Argument | Description |\n|---|---|\n{}", rows.concat()).unwrap();
    }
}

/// Writes help text. Indented lines, such as examples, become code blocks.
fn write_text(out: &mut String, text: &str) {
    for paragraph in text.split("\n\n") {
        let lines = paragraph.lines().collect::<Vec<_>>();
        for block in lines.chunk_by(|one, next| one.starts_with("  ") == next.starts_with("  ")) {
            match block.iter().map(|line| line.strip_prefix("  ")).collect::<Option<Vec<_>>>() {
                Some(code) => writeln!(out, "\n```text\n{}\n```", code.join("\n")),
                None => writeln!(out, "\n{}", escape(&block.join("\n"))),
            }
            .unwrap();
        }
    }
}

/// Writes a command and its subcommands, omitting the rows of options that are `shared` or `inherited` from its parent.
fn write_command(out: &mut String, command: &mut Command, shared: &[String], inherited: &[String]) {
    let name = command.get_bin_name().unwrap().to_owned();
    writeln!(out, "\n{} {name}", "#".repeat(name.split(' ').count())).unwrap();
    write_text(out, &command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default());
    let usage = command.render_usage().to_string();
    let usage = usage.trim_start_matches("Usage:").lines().map(str::trim).collect::<Vec<_>>();
    writeln!(out, "\nUsage: `{}`", usage.join("` or `")).unwrap();

    let all = argument_rows(command);
    let mut own = all.iter().filter(|row| !inherited.contains(row)).cloned().collect::<Vec<_>>();
    if shared.iter().all(|row| own.contains(row)) {
        own.retain(|row| !shared.contains(row));
        out.push_str("\nAccepts the [shared options](#shared-options).\n");
    }
    write_table(out, &own);
    if let Some(text) = command.get_after_long_help().or(command.get_after_help()) {
        // The page starts with the common exit codes.
        write_text(out, &text.to_string().replace(options::EXIT_CODES, ""));
    }
    let globals = command.get_arguments().filter(|arg| arg.is_global_set()).map(argument_row).collect::<Vec<_>>();
    for subcommand in command.get_subcommands_mut().filter(|it| !it.is_hide_set() && it.get_name() != "help") {
        write_command(out, subcommand, shared, &globals);
    }
}

#[test]
fn cli_page() {
    let (mut root, mut shared) = (help::command(), options::Shared::augment_args(Command::new("shared")));
    root.build();
    shared.build();
    let shared = argument_rows(&shared);

    let mut out = INTRODUCTION.to_owned();
    for (heading, names) in help::GROUPS {
        let links = names.iter().map(|name| format!("[{name}](#milena-{name})")).collect::<Vec<_>>();
        out.push_str(&row(&[heading, &links.join(", ")]));
    }
    write_text(&mut out, crate::AFTER_HELP);
    out.push_str(SHARED);
    write_table(&mut out, &shared);
    for name in help::GROUPS.iter().flat_map(|(_, names)| *names) {
        write_command(&mut out, root.find_subcommand_mut(name).unwrap(), &shared, &[]);
    }
    page::check("cli", "the help texts in crates/cli and crates/clients/options", &out);
}
