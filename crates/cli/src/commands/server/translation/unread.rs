//! Finds mounted files that configured the old container, and that this node does not read.
//!
//! Whether the old container read such a file depends on its `command:`, which is gone by now. So the content decides.
//!
//! An unread file prevents startup if it secures the node or sets the location of its data.

use std::path::Path;

use metadata::config::properties::Properties;

use super::{Draft, MOUNTED_FILES, Machine, variables};

/// Where the images have their configs.
const DIRS: [&str; 10] = [
    "/bitnami/kafka/config",
    "/bitnami/kafka/config/kraft",
    "/etc/kafka",
    "/etc/kafka/docker",
    "/etc/kafka/kraft",
    "/mnt/shared/config",
    "/opt/bitnami/kafka/config",
    "/opt/bitnami/kafka/config/kraft",
    "/opt/kafka/config",
    "/opt/kafka/config/kraft",
];

const NAMES: [&str; 4] = ["server.properties", "kafka.properties", "broker.properties", "controller.properties"];

/// Where the images have the scripts and templates that write their configs.
const SCRIPTS: [&str; 3] = ["/etc/confluent/docker", "/etc/kafka/docker", "/opt/bitnami/scripts"];

/// The files for a node that are mounted, are in the directories of the images, or may be in one that is closed.
pub(in super::super) fn config_files(machine: &dyn Machine) -> Vec<String> {
    let mounted = machine.mount_points().into_iter().flat_map(|point| files_at(point, machine));
    DIRS.iter().flat_map(|dir| files_in(dir, machine)).chain(mounted).collect()
}

/// The files for a node that are mounted at this path, or in it.
fn files_at(point: String, machine: &dyn Machine) -> Vec<String> {
    let has_name = NAMES.iter().any(|name| Path::new(&point).ends_with(name));
    if has_name && !is_of_a_client(&point, machine) || point.ends_with(".properties") && is_of_a_node(&point, machine) {
        vec![point]
    } else if machine.why_closed(&point).is_none() {
        files_in(&point, machine)
    } else {
        Vec::new()
    }
}

/// Whether a file has one of these keys.
fn has_any(path: &str, machine: &dyn Machine, keys: &[&str]) -> bool {
    let file = machine.read(path).ok().and_then(|bytes| Properties::read(&bytes).ok());
    file.is_some_and(|file| keys.iter().any(|key| file.get(key).is_some()))
}

/// Other servers have `listeners`, too.
fn is_of_a_node(path: &str, machine: &dyn Machine) -> bool {
    has_any(path, machine, &["process.roles", "controller.listener.names", "log.dirs"])
}

fn files_in(dir: &str, machine: &dyn Machine) -> Vec<String> {
    let paths = NAMES.iter().map(|name| format!("{dir}/{name}"));
    paths.filter(|path| machine.has(path) && !is_of_a_client(path, machine)).collect()
}

/// A health check may have a file with such a name.
fn is_of_a_client(path: &str, machine: &dyn Machine) -> bool {
    has_any(path, machine, &["bootstrap.servers", "security.protocol"])
        && !has_any(path, machine, &["listeners", "process.roles"])
}

/// Says so if this user cannot enter a directory. It names the highest closed one, because only that surely exists.
pub(super) fn closed(dir: &str, machine: &dyn Machine) -> Option<String> {
    let above = Path::new(dir).ancestors().filter_map(Path::to_str);
    let (dir, reason) = above.map_while(|dir| Some((dir, machine.why_closed(dir)?))).last()?;
    Some(format!("cannot read {dir}, which may contain configs: {reason}"))
}

/// `is_needed`: nothing else configures the node. `is_chosen`: the command line names the file to read.
pub(super) fn name_files(draft: &mut Draft<'_>, is_needed: bool, is_chosen: bool) {
    let (machine, read) = (draft.machine, draft.out.file.as_ref().map(|(path, _)| path.clone()));
    let mut files = Vec::new();
    for dir in DIRS {
        let Some(text) = closed(dir, machine) else {
            files.extend(files_in(dir, machine));
            continue;
        };
        let said = if is_chosen { &mut draft.out.warnings } else { &mut draft.out.errors };
        if !said.contains(&text) {
            said.push(text);
        }
    }
    for point in machine.mount_points() {
        let found = files_at(point.clone(), machine);
        let is_script = SCRIPTS.iter().any(|dir| Path::new(&point).starts_with(dir)) && !point.contains("log4j");
        if is_script && !found.contains(&point) {
            draft.out.errors.push(format!(
                "{point}: this image does not support custom launch scripts or templates; use environment variables \
                 instead, and remove that volume"
            ));
        } else {
            files.extend(found);
        }
    }
    files.sort();
    files.dedup();
    // A directory with the node's file often has Apache Kafka's examples, too.
    let beside = read.as_deref().and_then(|path| Path::new(path).parent()).filter(|dir| dir.parent().is_some());
    files.retain(|path| Some(path) != read.as_ref() && !beside.is_some_and(|dir| Path::new(path).starts_with(dir)));
    files.retain(|path| !draft.unreadable.contains(path));
    files.retain(|path| !is_referred_to(draft, path));
    let advice = match &read {
        Some(read) => format!("move its lines to {read}, and remove it"),
        None => format!("mount it at {}, or remove it", MOUNTED_FILES[0]),
    };
    for path in files {
        let (is_grave, what) = match grave_lines(draft, &path) {
            Ok(keys) if keys.is_empty() => (is_needed, String::new()),
            Ok(keys) => (true, format!(", {} ({})", variables::GRAVE, keys.join(", "))),
            Err(reason) => (true, format!(", and cannot be checked ({reason})")),
        };
        let said = if is_grave && !is_chosen { &mut draft.out.errors } else { &mut draft.out.warnings };
        said.push(format!("{path}: not read{what}; {advice}"));
    }
}

/// Whether a config has the path in its value, as in `${file:PATH:KEY}` or `${directory:DIR:NAME}`.
fn is_referred_to(draft: &Draft<'_>, path: &str) -> bool {
    let (dir, name) = path.rsplit_once('/').unwrap_or_default();
    let is_of_a_path = |c: char| c.is_alphanumeric() || "._-/".contains(c);
    let has = |value: &str, text: &str| {
        let is_whole =
            |at: usize| !value[..at].ends_with(is_of_a_path) && !value[at + text.len()..].starts_with(is_of_a_path);
        value.match_indices(text).any(|(at, _)| is_whole(at))
    };
    let keys = draft.file.iter().map(|entry| &entry.key).chain(draft.out.configs.keys());
    let mut references = keys.filter_map(|key| draft.get(key)).filter(|value| value.contains("${"));
    references.any(|value| has(value, path) || has(value, &format!("{dir}:{name}")))
}

/// The configs in a file that guard the node or its data, and that the node does not have with that value.
fn grave_lines(draft: &Draft<'_>, path: &str) -> Result<Vec<String>, String> {
    let file = Properties::read(&draft.machine.read(path)?).map_err(|error| error.to_string())?;
    let mut keys = Vec::new();
    for entry in file.iter() {
        let is_grave = variables::is_grave(&draft.out.names.spelled(&entry.key), &entry.key);
        if is_grave && draft.get(&entry.key).unwrap_or_default() != entry.value.trim() {
            keys.push(entry.key.clone());
        }
    }
    Ok(keys)
}
