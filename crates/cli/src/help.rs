//! Groups the commands in `milena --help` under headings, which clap only supports for options.

use clap::{Command, CommandFactory as _};

/// The headings and their commands, in display order.
pub(crate) const GROUPS: &[(&str, &[&str])] = &[
    ("Server", &["dev", "server", "format", "health", "console"]),
    ("Topics and records", &["topic", "produce", "consume", "group", "transaction"]),
    ("Schemas and analytics", &["schema", "sql", "table"]),
    ("Cluster administration", &["cluster", "mirror", "config", "controller", "feature", "storage"]),
    ("Security and quotas", &["acl", "user", "token", "quota"]),
    ("Utilities", &["profile", "dump-log", "wire", "random-uuid"]),
];

/// The definition of the command line, with grouped help.
pub(crate) fn command() -> Command {
    let root = crate::Cli::command();
    let commands = command_list(&root);
    root.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{commands}\nOptions:\n{{options}}{{after-help}}"
    ))
}

/// Lets clap align and wrap the commands as one list, and then inserts the headings.
fn command_list(root: &Command) -> String {
    let names = GROUPS.iter().flat_map(|(_, names)| names.iter().copied());
    let entries =
        names.filter_map(|name| Some(Command::new(name).about(root.find_subcommand(name)?.get_about()?.clone())));
    let mut flat = Command::new("").disable_help_subcommand(true).help_template("{subcommands}").subcommands(entries);
    let mut list = format!("\n{}", flat.render_help());
    for (heading, names) in GROUPS {
        let first = format!("\n  {} ", names[0]);
        list = list.replacen(&first, &format!("\n\n{heading}:{first}"), 1);
    }
    list.split_off(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_listed_once_under_its_heading() {
        let mut root = command();
        let help = root.render_help().to_string();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible = visible.map(Command::get_name).collect::<Vec<_>>();
        let mut listed = Vec::new();
        for (heading, names) in GROUPS {
            let section = help.split("\n\n").find(|section| section.starts_with(&format!("{heading}:\n"))).unwrap();
            assert!(names.iter().all(|name| section.contains(&format!("\n  {name} "))), "{section}");
            listed.extend_from_slice(names);
        }
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible);
    }

    #[test]
    fn connection_options_have_their_own_heading() {
        fn check(command: &Command) {
            for arg in command.get_arguments() {
                if matches!(arg.get_long(), Some("bootstrap-server" | "command-config" | "profile")) {
                    assert_eq!(arg.get_help_heading(), Some(options::CONNECTION_OPTIONS), "{command}");
                }
            }
            command.get_subcommands().for_each(check);
        }
        check(&command());
    }
}
