//! Turns the variables of a container into configs, as the images of Apache, Confluent and Bitnami do.
//!
//! [`translate`] is a pure function: it learns about files and mounts only from a [`Machine`]. Each variable becomes a
//! config or a part of the [`Formatting`], or a message names it. No message has a value that may be a secret.
//!
//! Source: Kafka `docker/resources/common-scripts` and `KafkaDockerWrapper`; Confluent's `configure` and
//! `configureDefaults`; Bitnami's `libkafka.sh` and `kafka-env.sh`.

use std::collections::{BTreeMap, BTreeSet};

use metadata::config::{
    ResourceType,
    properties::{self, Properties},
    server::SecurityProtocol,
    table,
};
use security::{Secret, sasl::scram::Hash};

mod defaults;
mod logins;
mod names;
mod stores;
#[cfg(test)]
mod tests;
mod unread;
mod variables;

pub(super) use names::Names;
pub(super) use unread::config_files;
pub(super) use variables::{counts, guards, is_file_of_jvm};

/// Names with their values.
pub(super) type Variables = BTreeMap<String, String>;

/// Where Bitnami's image has its files. It copies those that are mounted at [`BITNAMI_MOUNTED`] there.
const BITNAMI_CONFIG: &str = "/opt/bitnami/kafka/config";
const BITNAMI_MOUNTED: &str = "/bitnami/kafka/config";

/// The files that the images read.
const MOUNTED_FILES: [&str; 3] = [
    "/mnt/shared/config/server.properties",
    "/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
];

/// The variable with the directories whose data must not keep an empty one from being formatted.
pub(super) const IGNORE_DATA_IN: &str = "MILENA_IGNORE_DATA_IN";

/// The variable in which the image's launch script passes each `--add-scram` of `kafka-storage`, one per line.
const ADD_SCRAM: &str = "MILENA_ADD_SCRAM";

/// What is mounted at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mount {
    /// A volume or a directory that the user has named.
    Volume,
    /// A volume that the container engine made, because the image asks for one.
    Anonymous,
    /// A `tmpfs`.
    Memory,
}

/// The container's files.
pub(super) trait Machine {
    /// The content of a small file, or the reason why not. The reason does not repeat the path.
    fn read(&self, path: &str) -> Result<Vec<u8>, String>;
    /// Whether this is a file or stands for one, or is a directory with something in it.
    fn has(&self, path: &str) -> bool;
    /// Why this user cannot enter a directory. Every path in it then counts for [`Self::has`].
    fn why_closed(&self, dir: &str) -> Option<String>;
    /// The absolute path of a directory that may not exist yet, without links and `..`.
    fn resolved(&self, dir: &str) -> String;
    fn mount(&self, path: &str) -> Option<Mount>;
    /// The paths at which the user may have mounted something for this node.
    fn mount_points(&self) -> Vec<String>;
    /// Whether the volume at this path may be meant for data: it has a name, is writable, and has no other files.
    fn is_for_data(&self, point: &str) -> bool;
}

/// A value, and the variable that has it.
#[derive(Clone)]
pub(super) struct Given {
    pub(super) variable: String,
    pub(super) value: String,
}

pub(super) struct ScramUser {
    pub(super) hash: Hash,
    pub(super) name: String,
    pub(super) password: Secret,
}

/// What the variables say about empty directories.
#[derive(Default)]
pub(super) struct Formatting {
    pub(super) cluster_id: Option<Given>,
    /// Neither roles nor a quorum are configured, so no other node has to agree on the cluster ID.
    pub(super) is_single_node: bool,
    pub(super) initial_controllers: Option<Given>,
    pub(super) scram_users: Vec<ScramUser>,
    /// More users, in the syntax of `milena format --add-scram`.
    pub(super) add_scram: Vec<Secret>,
    /// The variable that forbids formatting.
    pub(super) forbidden_by: Option<String>,
    /// The directories in [`IGNORE_DATA_IN`].
    pub(super) ignored: Vec<String>,
}

#[derive(Default)]
pub(super) struct Translation {
    /// The path and content of a `server.properties`. The configs replace its lines.
    pub(super) file: Option<(String, Vec<u8>)>,
    pub(super) configs: BTreeMap<String, String>,
    pub(super) names: Names,
    /// What counts as `KAFKA_OPTS`.
    pub(super) kafka_opts: String,
    /// What counts for other variables of the JVM, because one with `_FILE` replaces them.
    pub(super) jvm_files: Variables,
    pub(super) formatting: Formatting,
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// What the command line adds.
#[derive(Clone, Copy, Default)]
pub(super) struct Options<'a> {
    /// The file to read instead of a mounted one.
    pub(super) file: Option<&'a str>,
    pub(super) overrides: &'a [(String, String)],
}

pub(super) fn translate(variables: &Variables, options: Options<'_>, machine: &dyn Machine) -> Translation {
    let mut draft = Draft::new(variables, machine);
    draft.read_file(options.file);
    for (name, value) in options.overrides {
        draft.set(name, value, name);
    }
    if draft.refuses_zookeeper() {
        variables::name_doubts(&mut draft);
        return draft.out;
    }
    draft.find_copies();
    // If nothing else configures the node, it would start without the logins in a file that it does not read.
    let needs_a_file = draft.out.file.is_none() && draft.get("process.roles").is_none();
    defaults::node(&mut draft);
    names::check_listeners(&mut draft);
    stores::configure(&mut draft);
    logins::configure(&mut draft, variables);
    defaults::log_dirs(&mut draft);
    unread::name_files(&mut draft, needs_a_file, options.file.is_some());
    draft.formatting();
    variables::name_doubts(&mut draft);
    let ignored = variables.get(IGNORE_DATA_IN).into_iter().flat_map(|dirs| dirs.split(',')).map(str::trim);
    draft.out.formatting.ignored = ignored.filter(|dir| !dir.is_empty()).map(str::to_owned).collect();
    let added = variables.get(ADD_SCRAM).into_iter().flat_map(|users| users.lines());
    draft.out.formatting.add_scram = added.map(Secret::from).collect();
    // After an error, steps may have lacked what would have needed these variables.
    if draft.out.errors.is_empty() {
        variables::name_unused(&mut draft);
    }
    draft.out
}

/// The config and value that each variable sets by itself, without the defaults of any image.
pub(super) fn configs_by_variable(variables: &Variables, machine: &dyn Machine) -> BTreeMap<String, (String, String)> {
    let Translation { configs, names, .. } = Draft::new(variables, machine).out;
    configs.into_iter().map(|(key, value)| (names.of(&key), (key, value))).collect()
}

/// A translation in the making.
struct Draft<'a> {
    machine: &'a dyn Machine,
    /// Whether the variables were written for Bitnami's image, which has defaults of its own.
    is_bitnami: bool,
    /// If that is only a guess: the variables whose effect depends on it.
    in_doubt: Option<BTreeSet<String>>,
    /// The variables that are no configs, until a step takes them.
    own: BTreeMap<String, Given>,
    /// Where files for Bitnami's image are mounted.
    config_dir: String,
    file: Properties,
    /// The files that have an error already, because they cannot be read.
    unreadable: BTreeSet<String>,
    out: Translation,
}

/// An entry of `listeners` or `advertised.listeners`. The check of the configs reports those that are malformed.
struct Endpoint {
    name: String,
    host: String,
    port: String,
}

impl<'a> Draft<'a> {
    /// Starts with the configs that the variables name.
    fn new(variables: &Variables, machine: &'a dyn Machine) -> Self {
        let is_bitnami = variables::are_for_bitnami(variables, machine);
        let mut draft = Self {
            machine,
            is_bitnami,
            in_doubt: variables::have_both_spellings(variables).then(BTreeSet::new),
            own: BTreeMap::new(),
            config_dir: BITNAMI_MOUNTED.to_owned(),
            file: Properties::default(),
            unreadable: BTreeSet::new(),
            out: Translation { names: Names::new(is_bitnami, variables), ..Translation::default() },
        };
        variables::sort(&mut draft, variables);
        draft
    }

    /// The value of a config, unless it is unset or empty.
    fn get(&self, key: &str) -> Option<&str> {
        let value = self.out.configs.get(key).map(String::as_str).or_else(|| self.file.get(key));
        value.map(str::trim).filter(|value| !value.is_empty())
    }

    fn list(&self, key: &str) -> Vec<String> {
        let items = self.get(key).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    fn set(&mut self, key: &str, value: &str, origin: &str) {
        self.out.configs.insert(key.to_owned(), value.to_owned());
        self.out.names.set(key, origin);
    }

    /// Sets a config that has no value yet.
    fn fill(&mut self, key: &str, value: &str) {
        if self.get(key).is_none() {
            self.out.configs.insert(key.to_owned(), value.to_owned());
        }
    }

    /// The same with the value of a variable. That has no effect if the config has another value.
    fn fill_from(&mut self, key: &str, Given { variable, value }: &Given) {
        match self.get(key) {
            None => self.set(key, value, variable),
            Some(other) if other == value.trim() => {}
            Some(_) => self.out.warnings.push(format!("{variable}: overridden by {}", self.name(key))),
        }
    }

    fn name(&self, key: &str) -> String {
        self.out.names.of(key)
    }

    fn report_unreadable(&mut self, path: &str, reason: &str) {
        self.out.errors.push(format!("cannot read {path}: {reason}"));
        self.unreadable.insert(path.to_owned());
    }

    fn take(&mut self, variable: &str) -> Option<Given> {
        self.own.remove(variable)
    }

    /// The text in the file that a variable names. People put the secret itself there, so no error repeats the path.
    fn text_in(&mut self, variable: &str, path: &str, place: &str) -> Option<String> {
        let text = self.machine.read(path).map(|bytes| protocol::text::decode_lossy(&bytes));
        let failed = |reason| format!("{variable} must point to a readable file{place}: {reason}");
        let text = text.map_err(|reason| self.out.errors.push(failed(reason))).ok()?;
        Some(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    fn endpoints(&self, key: &str) -> Vec<Endpoint> {
        let parse = |text: &String| {
            let (name, address) = text.split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            Some(Endpoint { name: name.to_ascii_uppercase(), host: host.to_owned(), port: port.to_owned() })
        };
        self.list(key).iter().filter_map(parse).collect()
    }

    fn controller_listeners(&self) -> Vec<String> {
        self.list("controller.listener.names").iter().map(|name| name.to_ascii_uppercase()).collect()
    }

    /// The listeners that this node opens or connects to, with their protocols.
    fn listeners(&self) -> BTreeMap<String, SecurityProtocol> {
        let map = self.list("listener.security.protocol.map");
        let with_protocol = |name: String| {
            let mut pairs = map.iter().filter_map(|pair| pair.rsplit_once(':'));
            let mapped = pairs.rfind(|(listener, _)| listener.trim().eq_ignore_ascii_case(&name));
            let protocol = SecurityProtocol::from_name(mapped.map_or(name.as_str(), |(_, protocol)| protocol.trim()));
            (name, protocol.unwrap_or_default())
        };
        let own = self.endpoints("listeners").into_iter().map(|endpoint| endpoint.name);
        own.chain(self.controller_listeners()).map(with_protocol).collect()
    }

    fn has_role(&self, role: &str) -> bool {
        self.list("process.roles").iter().any(|known| known == role)
    }

    /// The path of a file that was mounted for Bitnami's image.
    fn of_bitnami(&self, name: &str) -> Option<String> {
        let paths = [self.config_dir.as_str(), BITNAMI_CONFIG].map(|dir| format!("{dir}/{name}"));
        paths.into_iter().find(|path| self.machine.has(path))
    }

    fn read_file(&mut self, named: Option<&str>) {
        if let Some(dir) = self.take("KAFKA_MOUNTED_CONF_DIR") {
            self.config_dir = dir.value;
        }
        let mounted = || Some(MOUNTED_FILES[0].to_owned()).filter(|path| self.machine.has(path));
        let path = named.map(str::to_owned).or_else(mounted).or_else(|| self.of_bitnami("server.properties"));
        if self.machine.has("/docker-entrypoint-initdb.d") {
            let text = "this image does not run these scripts; remove that volume, and run them in a separate service";
            self.out.errors.push(format!("/docker-entrypoint-initdb.d: {text}"));
        }
        let Some(path) = path else { return };
        // The file may not be there at all.
        let dir = path.rsplit_once('/').filter(|_| named.is_none()).map(|(dir, _)| dir);
        if let Some(error) = dir.and_then(|dir| unread::closed(dir, self.machine)) {
            return self.out.errors.push(error);
        }
        let read = |bytes: Vec<u8>| Ok((Properties::read(&bytes).map_err(|error| error.to_string())?, bytes));
        let (file, bytes) = match self.machine.read(&path).and_then(read) {
            Ok(read) => read,
            Err(reason) => return self.report_unreadable(&path, &reason),
        };
        // Bitnami's image ignores all variables beside its file, so these are new to the node.
        let is_of_bitnami = named.is_none() && path != MOUNTED_FILES[0];
        for (key, value) in self.out.configs.clone().iter().filter(|_| is_of_bitnami) {
            let variable = self.name(key);
            if let Some(why) = variables::contradicts(&file, &variable, key, value) {
                variables::refuse(
                    self,
                    &variable,
                    format!("the old image ignores it when {path} exists, {why}; remove it"),
                );
            }
        }
        // Only Apache's image reads that file, and only Bitnami's these variables.
        let is_mixed = named.is_none() && path == MOUNTED_FILES[0] && self.is_bitnami;
        for (key, value) in self.out.configs.clone().iter().filter(|_| is_mixed) {
            let variable = self.name(key);
            if let Some(why) = variables::contradicts(&file, &variable, key, value) {
                let advice = "if it is intended, move it into that file; otherwise remove it";
                self.out.errors.push(format!("{variable}: it differs from {path}, {why}; {advice}"));
            }
        }
        let key = "kraft.bootstrap.scram.users";
        if is_of_bitnami && self.out.configs.get(key).is_some_and(|value| variables::is_yes(value)) {
            self.out.errors.push(format!(
                "{}: this image creates no users when {path} exists; remove it. Existing users are kept, and `milena \
                 format --add-scram` creates a new cluster's initial users",
                self.name(key)
            ));
        }
        self.own.retain(|name, Given { variable, .. }| {
            let is_ignored = is_of_bitnami && name.starts_with("KAFKA_") && guards(name);
            if is_ignored {
                self.out.warnings.push(format!("{variable}: no effect when {path} exists, as in the old image"));
            }
            !is_ignored
        });
        for entry in file.iter() {
            match self.out.configs.get(&entry.key) {
                None => self.out.names.set(&entry.key, &entry.key),
                Some(value) if self.is_bitnami && value.trim() != entry.value.trim() => {
                    self.out.warnings.push(format!("{}: overrides the value in {path}", self.name(&entry.key)));
                }
                Some(_) => {}
            }
        }
        self.out.names.is_of_file = is_of_bitnami;
        self.file = file;
        self.out.file = Some((path, bytes));
    }

    fn refuses_zookeeper(&mut self) -> bool {
        let needs_it = self.get("zookeeper.connect").is_some() && self.get("process.roles").is_none();
        if needs_it {
            let names = &self.out.names;
            let listeners = names.mark_unset(&names.of("listeners"));
            self.out.errors.push(names.in_text(&format!(
                "zookeeper.connect: Milena works without ZooKeeper, as Apache Kafka 4 does. For a single node, \
                 remove this line. For several, replace it with process.roles=broker,controller and \
                 controller.listener.names=CONTROLLER and controller.quorum.voters=1@HOST1:29093,2@HOST2:29093,…; \
                 add CONTROLLER:PLAINTEXT to listener.security.protocol.map if that is set; and make sure \
                 {listeners} includes each advertised listener and CONTROLLER://:29093. Start with empty volumes"
            )));
        }
        needs_it
    }

    /// Points configs at the mounted files whose copies they name.
    fn find_copies(&mut self) {
        let in_file = self.file.iter().map(|entry| entry.key.clone());
        for key in in_file.chain(self.out.configs.keys().cloned()).collect::<Vec<_>>() {
            if let Some(path) = self.get(&key).and_then(|value| self.original_of(value)) {
                self.out.configs.insert(key, path);
            }
        }
    }

    fn original_of(&self, path: &str) -> Option<String> {
        self.of_bitnami(path.strip_prefix(BITNAMI_CONFIG)?.strip_prefix('/')?)
    }

    fn formatting(&mut self) {
        let mut order = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];
        order.rotate_left(usize::from(self.is_bitnami));
        let mut ids = order.map(|variable| self.take(variable)).into_iter().flatten();
        if let Some(Given { variable, value }) = ids.next() {
            let value = value.trim().to_owned();
            for other in ids.filter(|other| other.value.trim() != value) {
                self.out.warnings.push(format!("{}: overridden by {variable}", other.variable));
            }
            if value.len() > 255 || value.contains(|c: char| !c.is_ascii() || c.is_control() || c == '\\') {
                self.out.errors.push(format!("{variable} is not a valid cluster ID; `milena random-uuid` creates one"));
            }
            self.out.names.spell("CLUSTER_ID", &variable);
            self.out.formatting.cluster_id = Some(Given { variable, value });
        }
        let skip = self.take("KAFKA_SKIP_KRAFT_STORAGE_INIT").filter(|skip| variables::is_yes(&skip.value));
        self.out.formatting.forbidden_by = skip.map(|skip| skip.variable);
    }
}

/// Whether a message may name this key. The check of the configs hides others, as they may be parts of a secret.
fn is_explained(key: &str, value: &str) -> bool {
    let is_known = table::find_broker(key).is_some() || table::removed(key).is_some();
    is_known || properties::has_name(key, value) || table::misspelt(ResourceType::Broker, key).is_some()
}
