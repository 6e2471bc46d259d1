//! The files and directories that a node needs, and those of them that its user may not use.
//!
//! A start ends at the first such file. Advice for that one alone could take the next one away, so it covers all.

use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use anyhow::{Error, anyhow};
use metadata::config::{ServerConfig, properties::Properties, providers};
use rustix::{fs::Access, io::Errno};

use super::{
    check::Findings,
    machine,
    permissions::{self, Use},
};
use crate::failure::Listed;

/// The options of the JVM whose files a node reads.
const OPTIONS: [&str; 2] = ["-Djava.security.auth.login.config=", "-Djavax.net.ssl.trustStore="];

/// The ends of the files that a node changes in place. It replaces the others, which needs only their directory.
const CHANGED: [&str; 4] = [".lock", ".log", "index", ".snapshot"];

#[derive(Default)]
pub(crate) struct Needs {
    /// What the node reads.
    files: BTreeSet<PathBuf>,
    /// Where it writes.
    dirs: BTreeSet<PathBuf>,
}

impl Needs {
    pub(crate) fn of_dirs<'a>(dirs: impl IntoIterator<Item = &'a str>) -> Self {
        Self { files: BTreeSet::new(), dirs: dirs.into_iter().map(PathBuf::from).collect() }
    }

    /// What a `server.properties`, its overrides and the variables of the JVM name. The configs may have errors.
    pub(super) fn of<'a>(file: &[u8], overrides: impl Iterator<Item = (&'a String, &'a String)>) -> Self {
        let mut configs = Properties::read(file).unwrap_or_default();
        overrides.for_each(|(key, value)| configs.set(key, value));
        let dirs = [configs.get("log.dirs").or(configs.get("log.dir")), configs.get("metadata.log.dir")];
        let dirs = dirs.into_iter().flatten().flat_map(|dirs| dirs.split(',')).map(str::trim);
        let mut needs = Self::of_dirs(dirs.filter(|dir| !dir.is_empty() && !dir.contains("${")));
        for entry in configs.iter() {
            if entry.key.contains("ssl.") && entry.key.ends_with(".location") {
                needs.add_file(entry.value.trim());
            }
            _ = providers::replace(&entry.value, |reference| {
                let path = Path::new(reference.path);
                needs.add_file(if path.is_dir() { path.join(reference.key) } else { path.to_owned() });
                Ok::<_, ()>(None)
            });
        }
        std::env::vars_os().for_each(|(_, value)| needs.add_options(&value.to_string_lossy()));
        needs
    }

    pub(super) fn add_file(&mut self, path: impl Into<PathBuf>) {
        self.files.insert(path.into());
    }

    pub(super) fn add_options(&mut self, options: &str) {
        for word in options.split_whitespace() {
            if let Some(path) = OPTIONS.iter().find_map(|option| word.strip_prefix(option)) {
                self.add_file(path.trim_matches(['"', '\'', '=']));
            }
        }
    }

    /// Adds the directories that have come from defaults and references.
    pub(super) fn add_dirs(&mut self, config: &ServerConfig) {
        self.dirs.extend(config.all_log_dirs().into_iter().map(PathBuf::from));
    }

    /// Adds the advice to the last of these messages that is about permissions, and to each about a read-only
    /// directory.
    pub(super) fn advise<'a>(&self, messages: impl IntoIterator<Item = &'a mut String>) {
        let (mut named, mut last) = (BTreeSet::<PathBuf>::new(), None);
        for message in messages {
            if is_denial(message) {
                // Dynamic configs name files, too.
                let words =
                    message.split([' ', '\n', ':', '=', ',', ';', '"', '\'', '`']).filter(|word| word.contains('/'));
                named.extend(words.map(PathBuf::from));
                last = Some(message);
            } else if message.contains(&io::Error::from(Errno::ROFS).to_string())
                && let Some(dir) = self.dirs.iter().find(|dir| message.contains(&*dir.to_string_lossy()))
            {
                *message = format!("{message}; {}", machine::how_to_write(dir));
            }
        }
        let Some(message) = last else { return };
        named.retain(|path| !self.dirs.iter().any(|dir| path.starts_with(dir) || dir.starts_with(path)));
        let files = self.files.union(&named).flat_map(|file| uses_of_file(file));
        let uses: Vec<Use> = files.chain(self.dirs.iter().flat_map(|dir| uses_of_dir(dir))).collect();
        if let Some(advice) = permissions::advice(&uses) {
            // An error with several lines may go on after this one.
            let line = message.lines().rfind(|line| is_denial(line)).unwrap_or_default();
            let end = message.rfind(line).map_or(message.len(), |start| start + line.len());
            message.insert_str(end, &format!(". {advice}"));
        }
    }

    /// The error with the advice, if there is any.
    pub(crate) fn explain(&self, mut error: Error) -> Error {
        if let Some(listed) = error.downcast_mut::<Listed>() {
            self.advise(&mut listed.items);
            return error;
        }
        let causes = tools_common::error::causes(error.as_ref()).map(ToString::to_string);
        let plain = causes.collect::<Vec<_>>().join(": ");
        let mut text = plain.clone();
        self.advise([&mut text]);
        if text == plain { error } else { anyhow!(text) }
    }
}

/// Whether a message quotes the system's error for missing permissions.
fn is_denial(message: &str) -> bool {
    message.to_ascii_lowercase().contains(&ErrorKind::PermissionDenied.to_string())
}

/// Adds what the node could not write in its formatted directories. It opens no file but `.lock`.
pub(super) fn check(config: &ServerConfig, about: &dyn Fn(&str, &str) -> String, found: &mut Findings) {
    for dir in config.all_log_dirs() {
        let is_known = found.errors.iter().chain(&found.warnings).any(|text| is_denial(text) && text.contains(dir));
        let Some(text) = obstacle(Path::new(dir)).filter(|_| !is_known) else { continue };
        // The node that runs there has another user, and a `chown` would take its files away.
        if storage::log_dir::holder(Path::new(dir)).is_some() && Use::of_dir(Path::new(dir)).is_denied() {
            found.notes.push(format!("this user cannot write to {dir}; run --check as the node's user"));
        } else if dir != config.metadata_log_dir {
            found.warnings.push(about(dir, &format!("{dir} may go offline: {text}")));
        } else if let Some(text) = first_obstacle(Path::new(dir), |path| !is_of_topic(Path::new(dir), path)) {
            found.errors.push(about(dir, &text));
        } else {
            found.warnings.push(about(dir, &format!("a partition may go offline, or stop the node later: {text}")));
        }
    }
}

/// The first thing in a formatted directory that this user may not use.
pub(super) fn obstacle(dir: &Path) -> Option<String> {
    first_obstacle(dir, |_| true)
}

fn first_obstacle(dir: &Path, counts: impl Fn(&Path) -> bool) -> Option<String> {
    if is_unformatted(dir) {
        return None;
    }
    let cannot = |path: &Path, error: Errno| format!("cannot use {}: {}", path.display(), io::Error::from(error));
    if machine::is_read_only(dir) {
        return Some(cannot(dir, Errno::ROFS));
    }
    let denied = uses_of_dir(dir).into_iter().find(|it| counts(&it.path) && it.is_denied())?;
    Some(cannot(&denied.path, Errno::ACCESS))
}

/// Whether a path in a log directory belongs to a partition other than the metadata log.
fn is_of_topic(dir: &Path, path: &Path) -> bool {
    let top = path.strip_prefix(dir).ok().and_then(|inside| inside.iter().next());
    top.is_some_and(|name| name != "__cluster_metadata-0" && dir.join(name).is_dir())
}

fn is_unformatted(dir: &Path) -> bool {
    fs::metadata(dir.join("meta.properties")).is_err_and(|error| error.kind() != ErrorKind::PermissionDenied)
}

/// The directories that the node has to pass on its way to a path, from the top.
fn way_to(path: &Path) -> Vec<Use> {
    let above = path.ancestors().skip(1).filter(|dir| dir.is_dir());
    let mut uses: Vec<Use> = above.map(|dir| Use { path: dir.into(), access: Access::EXEC_OK, tree: None }).collect();
    uses.reverse();
    uses
}

fn uses_of_file(file: &Path) -> Vec<Use> {
    let mut uses = way_to(file);
    let access = if file.is_dir() { Access::EXEC_OK } else { Access::READ_OK };
    uses.push(Use { path: file.to_owned(), access, tree: None });
    uses
}

fn uses_of_dir(dir: &Path) -> Vec<Use> {
    let mut uses = way_to(dir);
    if !dir.exists() {
        // The node has to create it, unless it only cannot see it.
        if let Some(parent) = uses.last().filter(|parent| !parent.is_denied()) {
            uses.push(Use { tree: Some(dir.to_owned()), ..Use::of_dir(&parent.path) });
        }
        return uses;
    }
    // By mistake, the directory may be one of the system, so no command is to change all that is in it.
    if is_unformatted(dir) {
        uses.push(Use::of_dir(dir));
        return uses;
    }
    let mut add = |path: PathBuf| {
        let is_changed = CHANGED.iter().any(|end| path.to_string_lossy().ends_with(end));
        let access = match path.is_dir() {
            true => Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK,
            false if is_changed => Access::READ_OK | Access::WRITE_OK,
            false => Access::READ_OK,
        };
        uses.push(Use { path, access, tree: Some(dir.to_owned()) });
    };
    add(dir.to_owned());
    for path in inside(dir).filter(|path| is_of_node(path)) {
        let files = inside(&path);
        add(path);
        files.for_each(&mut add);
    }
    uses
}

fn inside(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Whether a node uses this entry of a log directory. File systems and people leave other things there.
fn is_of_node(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let end = name.rsplit_once('-').map(|(_, end)| end).unwrap_or_default();
    match path.is_dir() {
        true => end.parse::<u32>().is_ok() || ["delete", "future"].contains(&end),
        false => end == "checkpoint" || [".lock", "meta.properties", storage::manifest::FILE_NAME].contains(&&*name),
    }
}
