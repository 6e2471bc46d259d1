//! The rooms of the broker, as a test: which of its modules may name which.
//!
//! From the ground up, each may name only some of those above it in the table, so there is no circle: what others have
//! to act on, a module gives back. Change the table only together with its copy in `broker/src/lib.rs`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The modules of the crate, from the ground up, and those that each may name; `None` for all above it.
const ROOMS: &[(&str, Option<&[&str]>)] = &[
    ("answer", Some(&[])),
    ("failures", Some(&[])),
    ("format", Some(&[])),
    ("loggers", Some(&[])),
    ("logging", Some(&[])),
    ("metrics", Some(&[])),
    ("notify", Some(&[])),
    ("pace", Some(&[])),
    ("published", Some(&[])),
    ("random", Some(&[])),
    ("stall", Some(&[])),
    ("outbox", Some(&["answer"])),
    ("sources", Some(&["outbox"])),
    ("pipeline", Some(&["answer"])),
    ("quotas", Some(&["logging", "pace", "published"])),
    ("telemetry", Some(&["published"])),
    ("request", Some(&["answer", "metrics", "quotas", "telemetry"])),
    ("authenticator", Some(&["answer", "logging", "outbox", "published", "request"])),
    ("quorum", Some(&["answer", "failures", "metrics", "notify", "outbox", "published"])),
    (
        "replicas",
        Some(&[
            "answer",
            "failures",
            "logging",
            "metrics",
            "notify",
            "outbox",
            "pace",
            "published",
            "quorum",
            "random",
            "sources",
            "stall",
        ]),
    ),
    ("broker", Some(&["answer", "failures", "logging", "notify", "outbox", "replicas", "request"])),
    (
        "coordinators",
        Some(&[
            "answer",
            "failures",
            "logging",
            "metrics",
            "notify",
            "outbox",
            "published",
            "random",
            "replicas",
            "request",
            "stall",
        ]),
    ),
    ("controller", Some(&["answer", "broker", "logging", "metrics", "outbox", "published", "quorum", "random"])),
    (
        "shares",
        Some(&["answer", "broker", "coordinators", "logging", "notify", "outbox", "published", "replicas", "request"]),
    ),
    (
        "mirrors",
        Some(&["answer", "broker", "coordinators", "logging", "notify", "outbox", "pace", "published", "sources"]),
    ),
    ("node", None),
    ("handlers", None),
    ("dispatch", None),
    ("work", None),
];

/// Those that the module in a row may name.
fn allowed(row: usize) -> Vec<&'static str> {
    let above = ROOMS[..row].iter().map(|(name, _)| *name);
    let listed = ROOMS[row].1;
    above.filter(|name| listed.is_none_or(|listed| listed.contains(name))).collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The files of a module and of those in it.
fn files(path: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(path).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// The modules of the crate that a text names: in `crate::name`, and in the braces of `crate::{…}`.
fn named(text: &str) -> BTreeSet<String> {
    let code = text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n");
    let ident = |text: &str| text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let mut names = BTreeSet::new();
    for (at, found) in code.match_indices("crate::") {
        let rest = &code[at + found.len()..];
        let Some(group) = rest.strip_prefix('{') else {
            names.insert(ident(rest));
            continue;
        };
        let mut depth = 0;
        let mut starts = true;
        for (i, c) in group.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                ',' if depth == 0 => starts = true,
                c if c.is_whitespace() => {}
                _ if starts => {
                    starts = false;
                    names.insert(ident(&group[i..]));
                }
                _ => {}
            }
        }
    }
    names
}

#[test]
fn names_are_found_wherever_they_stand() {
    let text =
        "use crate::{\n    answer::{Reply, Wait},\n    node::Node,\n};\nfn f(x: crate::net::Peer) {} // crate::http";
    assert_eq!(named(text), BTreeSet::from(["answer", "net", "node"].map(str::to_owned)));
}

#[test]
fn each_room_of_the_broker_names_only_those_it_may() {
    let source = root().join("crates/broker/src");
    let library = fs::read_to_string(source.join("lib.rs")).unwrap();
    let modules: BTreeSet<&str> =
        library.lines().filter_map(|line| line.strip_prefix("pub mod ")?.strip_suffix(';')).collect();
    assert_eq!(modules, ROOMS.iter().map(|(room, _)| *room).collect(), "each module has a row");
    let mut wrong = BTreeMap::new();
    for (row, (room, listed)) in ROOMS.iter().enumerate() {
        let may_name = allowed(row);
        assert_eq!(listed.map_or(may_name.len(), <[_]>::len), may_name.len(), "{room} may name only rooms above it");
        let mut paths = vec![source.join(format!("{room}.rs"))];
        if source.join(room).is_dir() {
            files(&source.join(room), &mut paths);
        }
        for path in paths {
            let mut names = named(&fs::read_to_string(&path).unwrap());
            names.retain(|name| name != room && !may_name.contains(&name.as_str()));
            if !names.is_empty() {
                wrong.insert(path, names);
            }
        }
    }
    assert!(wrong.is_empty(), "these name rooms that they may not: {wrong:#?}");
}

#[test]
fn the_crate_header_shows_the_table() {
    let text = fs::read_to_string(root().join("crates/broker/src/lib.rs")).unwrap();
    let mut at = 0;
    for (room, listed) in ROOMS {
        let names = match listed {
            None => "all above".to_owned(),
            Some([]) => "none".to_owned(),
            Some(listed) => listed.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", "),
        };
        let row = format!("\n//! | `{room}` | {names} | ");
        at += text[at..].find(&row).unwrap_or_else(|| panic!("broker/src/lib.rs lacks the row {row} in this order"));
    }
}
