//! What people type who know rpk, kcat or Kafka's own tools.
//!
//! Another name for an option of Milena just works. Anything else gets Milena's form as the answer, because it would
//! not quite do what it does there. Both apply only to a command line that is wrong as it stands.

use std::ffi::OsString;

use clap::{
    Command, CommandFactory as _,
    error::{ContextKind, Error},
};
use tools::consume::Span;

/// The command (empty for any), the other tool's option, and Milena's.
const SPELLINGS: &[(&str, &str, &str)] = &[
    ("", "--brokers", "--bootstrap-server"),
    ("", "--broker-list", "--bootstrap-server"),
    ("", "-F", "--command-config"),
    ("", "--consumer.config", "--command-config"),
    ("", "--producer.config", "--command-config"),
    ("", "-J", "--output=json"),
    ("consume", "-c", "--max-records"),
    ("consume", "--num", "--max-records"),
    ("consume", "--max-messages", "--max-records"),
    ("consume", "--isolation-level", "--isolation"),
    ("consume", "--read-committed", "--isolation=read_committed"),
    ("consume", "--partitions", "--partition"),
    ("produce", "--compression-codec", "--compression"),
    ("produce", "--request-required-acks", "--acks"),
    ("topic", "--replicas", "--replication-factor"),
    ("topic", "--topic-config", "--config"),
];

/// Options of other tools whose value is an argument of its own here.
const OPERANDS: &[(&str, &[&str])] = &[
    ("consume", &["-t", "--topic"]),
    ("produce", &["-t", "--topic"]),
    ("topic", &["-t", "--topic"]),
    ("group", &["-g", "--group"]),
];

const PRODUCE: &str = "`milena produce TOPIC` writes lines; --key KEY gives them a key";
const CONSUME: &str = "`milena consume TOPIC` prints existing records; --follow waits for more";
const TOPICS: &str = "use `milena topic list`, or `milena topic create|describe|alter|delete TOPIC`";
const GROUPS: &str = "use `milena group list`, or `milena group describe|delete|reset-offsets GROUP`";
const CONFIGS: &str = "use `milena config describe topic TOPIC`, or `milena config alter topic TOPIC --set \
     NAME=VALUE`; for all brokers, use `broker default`";
const ACLS: &str = "use `milena acl list`, or `milena acl add User:NAME produce|consume TOPIC`";

/// The command (empty for any), words that it does not know, and what to write.
const ANSWERS: &[(&str, &[&str], &str)] = &[
    ("", &["-P", "console-producer"], PRODUCE),
    ("", &["-C", "console-consumer"], CONSUME),
    ("", &["-t", "--topic"], "put the command first: `milena consume TOPIC`, or `milena produce TOPIC`"),
    ("", &["-G"], "use `milena consume TOPIC --group GROUP --follow`"),
    ("", &["-L"], "`milena cluster describe` shows the brokers, and `milena topic describe` the topics"),
    ("", &["-Q", "get-offsets"], "`milena topic describe TOPIC` shows the log start and end offsets"),
    (
        "",
        &["-X", "--user", "--password"],
        "specify the cluster with -b, and put credentials in a --command-config file",
    ),
    ("", &["--format"], "--output json prints JSON"),
    ("", &["topics"], TOPICS),
    ("", &["groups", "consumer-groups"], GROUPS),
    ("", &["configs"], CONFIGS),
    ("", &["acls"], ACLS),
    ("", &["security"], "`milena user` manages users, and `milena acl` manages ACLs"),
    ("", &["container", "redpanda", "start"], "`milena dev` starts a node, and `milena dev --nodes 3` a cluster"),
    ("topic", &["produce"], PRODUCE),
    ("topic", &["consume"], CONSUME),
    ("topic", &["ls", "--list", "--create", "--describe", "--alter", "--delete"], TOPICS),
    ("topic", &["alter-config"], "use `milena topic alter TOPIC --set NAME=VALUE`"),
    ("topic", &["add-partitions"], "use `milena topic alter TOPIC --partitions N`, where N is the new total"),
    ("topic", &["trim-prefix"], "use `milena topic trim TOPIC --before-offset N`"),
    ("group", &["ls", "--list", "--describe", "--delete", "--reset-offsets"], GROUPS),
    ("group", &["seek"], "use `milena group reset-offsets GROUP --topic TOPIC --to-earliest --execute`"),
    ("group", &["--by-duration"], "use --to-datetime -1h"),
    ("cluster", &["info", "metadata", "status", "health"], "use `milena cluster describe`"),
    ("cluster", &["config"], CONFIGS),
    ("config", &["--describe", "--alter", "--entity-type", "--add-config"], CONFIGS),
    ("acl", &["create", "--add", "--list", "--allow-principal"], ACLS),
    ("user", &["create"], "use `milena user add NAME`"),
    ("consume", &["-e"], "omit -e: without --follow, the command stops at the end"),
    ("consume", &["-q", "-u"], "omit this option: the command prints only records, and prints them immediately"),
    ("consume", &["-K", "--property", "--formatter-property"], r"--format '%k\t%v\n' prints keys and values"),
    (
        "consume",
        &["--timeout-ms"],
        "without --follow, the command stops at the end; --max-time 10s limits the whole run",
    ),
    ("consume", &["--include", "--whitelist"], "use `milena consume --regex PATTERN`"),
    ("consume", &["-s", "--key-deserializer", "--value-deserializer"], "use --key-type, --value-type or --decode"),
    ("consume", &["--filter-key", "--filter-value"], "use --key, --key-contains or --value-contains"),
    ("produce", &["--property", "--reader-property"], "--key-separator : splits each line into key and value"),
    ("produce", &["-f", "--format"], "--key-separator splits lines, and --input json reads whole records"),
    ("produce", &["-l"], "omit -l: each line of a file is a record"),
];

/// Rewrites what would be misread as it stands. `words` have their command first.
pub(crate) fn unmistakable(mut words: Vec<OsString>) -> Vec<OsString> {
    match words.get(1).and_then(|word| word.to_str()) {
        Some("version") => words[1] = "--version".into(),
        Some("help") => {
            words.remove(1);
            words.push("--help".into());
        }
        // Elsewhere, `-f` is the format. No topic has a `%` in its name.
        Some("consume") => {
            for at in 2..words.len() - 1 {
                if words[at] == "-f"
                    && words[at + 1].to_str().is_some_and(|next| next.contains('%') && !next.starts_with('-'))
                {
                    words[at] = "--format".into();
                }
            }
        }
        _ => {}
    }
    words
}

/// The same command line with Milena's names of options.
pub(crate) fn respelled(words: &[OsString]) -> Vec<OsString> {
    let command = words.get(1).and_then(|word| word.to_str()).unwrap_or_default();
    let mut new: Vec<OsString> = Vec::new();
    let mut rest = words.iter();
    let all = crate::Cli::command();
    let mut innermost = &all;
    while let Some(word) = rest.next() {
        innermost = innermost.find_subcommand(word).unwrap_or(innermost);
        let (name, attached) = split(word.to_str().unwrap_or_default());
        let value = attached.or_else(|| rest.as_slice().first()?.to_str());
        let is_operand = OPERANDS.iter().any(|(of, names)| *of == command && names.contains(&name));
        let spelling = SPELLINGS.iter().find(|(of, theirs, _)| [command, ""].contains(of) && *theirs == name);
        match (name, value, spelling) {
            ("--", ..) => new.extend([word].into_iter().chain(rest.by_ref()).cloned()),
            _ if (is_operand || spelling.is_some()) && has_option(innermost, name) => new.push(word.clone()),
            ("help", None, _) if new.len() == 2 => new.push("--help".into()),
            // The topic of `produce` stands before its file.
            (_, Some(value), _) if is_operand => {
                new.insert(if command == "produce" { 2 } else { new.len() }, value.into());
                if attached.is_none() {
                    rest.next();
                }
            }
            // Elsewhere, `-o` is the offset.
            ("-o", Some(value), _) if command == "consume" && is_like_an_offset(value) => {
                new.push(format!("--offset={value}").into());
                if attached.is_none() {
                    rest.next();
                }
            }
            (_, _, Some((.., ours))) => {
                new.push(attached.map_or((*ours).to_owned(), |value| format!("{ours}={value}")).into())
            }
            _ => new.push(word.clone()),
        }
    }
    new
}

/// Whether a command has an option of this name itself, such as `--brokers` of `topic replicas`.
fn has_option(command: &Command, name: &str) -> bool {
    command.get_arguments().any(|option| {
        let longs = option.get_long().into_iter().chain(option.get_all_aliases().unwrap_or_default());
        let shorts = option.get_short().into_iter().chain(option.get_all_short_aliases().unwrap_or_default());
        longs.map(|long| format!("--{long}")).chain(shorts.map(|short| format!("-{short}"))).any(|own| own == name)
    })
}

fn is_like_an_offset(text: &str) -> bool {
    text == "stored" || text.contains(['@', ':']) || text.parse::<Span>().is_ok()
}

/// An option, and the value that is part of the same word.
fn split(word: &str) -> (&str, Option<&str>) {
    match word.split_at_checked(2) {
        Some(("--", _)) => word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value))),
        Some((name, value)) if name.starts_with('-') && !value.is_empty() => (name, Some(value)),
        _ => (word, None),
    }
}

/// The error with Milena's form as its tip, if it is about a word of another tool.
pub(crate) fn answered(error: Error, words: &[OsString]) -> Error {
    let command = words.get(1).and_then(|word| word.to_str()).unwrap_or_default();
    let unknown = error.get(ContextKind::InvalidSubcommand).or_else(|| error.get(ContextKind::InvalidArg));
    let unknown = unknown.map(ToString::to_string).unwrap_or_default();
    // Those of a command come last in the list, and win.
    match ANSWERS.iter().rev().find(|(of, theirs, _)| [command, ""].contains(of) && theirs.contains(&&*unknown)) {
        Some((.., answer)) => {
            Error::raw(error.kind(), format!("'{unknown}' is not supported here\n\n  tip: {answer}\n"))
        }
        None => error,
    }
}

/// Whether the command line has this long option, and not only its short form or its default.
pub(crate) fn is_typed(option: &str) -> bool {
    std::env::args_os().any(|word| word.to_str().is_some_and(|word| split(word).0 == option))
}
