//! `milena server --from-env`: a node configured by the variables of a container.

use std::{collections::BTreeSet, path::Path, sync::OnceLock};

use anyhow::{Result, bail};
use metadata::config::{Notice, ServerConfig, server::About};
use server::{
    net::certificates::CertificateError,
    runtime::{self, Obstacle, StartError},
};
use tools_common::{JvmOptions, small_file};
use tracing_subscriber::filter::LevelFilter;

use super::{
    Server,
    check::{self, Findings},
    file::{self, Reading},
    last_start,
    machine::ThisMachine,
    needs::{self, Needs},
    translation::{self, Names, Options, Translation, Variables},
    volumes,
};
use crate::{failure::Listed, terminal::note};

/// What the user has called the configs of the node in this process, if it runs from variables.
static NAMES: OnceLock<Names> = OnceLock::new();

/// A message of the running node with variables in place of configs. `None` if it runs from a file.
pub(crate) fn in_variables(text: &str) -> Option<String> {
    let names = NAMES.get()?;
    Some(names.as_written(&names.in_text(text)))
}

/// Whether the node in this process runs from variables.
pub(crate) fn is_from_variables() -> bool {
    NAMES.get().is_some()
}

/// All variables, and the names of those whose values are not UTF-8.
fn environment() -> (Variables, Vec<String>) {
    let (mut all, mut garbled) = (Variables::new(), Vec::new());
    for (name, value) in std::env::vars_os() {
        // A file with variables may begin with a byte-order mark.
        let name = name.to_string_lossy().trim_start_matches('\u{feff}').to_owned();
        garbled.extend(value.to_str().is_none().then(|| name.clone()));
        all.insert(name, value.to_string_lossy().into_owned());
    }
    (all, garbled)
}

/// The names of the variables that were set for one of Apache Kafka's images.
fn variables() -> Vec<String> {
    environment().0.into_iter().filter(|(name, value)| translation::counts(name, value)).map(|(name, _)| name).collect()
}

/// Whether this container has variables or a file for one of Apache Kafka's images.
pub(crate) fn is_configured_by_image() -> bool {
    !variables().is_empty() || !config_files().is_empty()
}

/// The files that were mounted for one of Apache Kafka's images.
pub(crate) fn config_files() -> Vec<String> {
    translation::config_files(&ThisMachine::new())
}

/// Each of the [`variables`], with its config and value if it only sets one, and has no effect on access.
pub(crate) fn plain_configs() -> Vec<(String, Option<(String, String)>)> {
    let mut configs = translation::configs_by_variable(&environment().0, &ThisMachine::new());
    let with_config = |variable: String| {
        let config = configs.remove(&variable).filter(|_| !translation::guards(&variable));
        (variable, config)
    };
    variables().into_iter().map(with_config).collect()
}

/// Where a node that runs from the variables keeps its data. That depends on the container's volumes. `None` if several
/// of the usual directories have data.
pub(crate) fn log_dir_of_variables() -> Option<String> {
    translation::translate(&environment().0, Options::default(), &ThisMachine::new()).configs.remove("log.dirs")
}

/// Names the variables that a start with only this file ignores. Fails if one of them controls access.
pub(super) fn name_unread(path: &Path) -> Result<()> {
    // A config provider may read a variable.
    let text = protocol::text::decode_lossy(&small_file::read(path).unwrap_or_default());
    let of_jvm = environment().0.into_keys().filter(|name| translation::is_file_of_jvm(name));
    let all: BTreeSet<String> = variables().into_iter().chain(of_jvm).collect();
    let unread: Vec<String> = all.into_iter().filter(|name| !text.contains(name.as_str())).collect();
    if unread.iter().any(|name| translation::guards(name)) {
        bail!("this command would ignore {}; add --from-env, or unset what you do not need", unread.join(", "));
    }
    if !unread.is_empty() {
        note!("warning: {}: no effect without --from-env", unread.join(", "));
    }
    Ok(())
}

pub(super) fn run(command: &Server) -> Result<()> {
    let mut needs = Needs::default();
    check_or_start(command, &mut needs).map_err(|error| needs.explain(error))
}

/// The files and directories that the variables name.
fn needs_of(translation: &Translation, machine: &ThisMachine) -> Needs {
    let file = translation.file.as_ref().map(|(_, bytes)| &bytes[..]).unwrap_or_default();
    let mut needs = Needs::of(file, translation.configs.iter());
    machine.asked.borrow().iter().for_each(|path| needs.add_file(path));
    translation.jvm_files.values().chain([&translation.kafka_opts]).for_each(|options| needs.add_options(options));
    needs
}

fn check_or_start(command: &Server, needs: &mut Needs) -> Result<()> {
    let (variables, garbled) = environment();
    let file = command.config.as_deref().map(Path::to_string_lossy);
    let options = Options { file: file.as_deref(), overrides: &command.overrides };
    let machine = ThisMachine::new();
    let mut translation = translation::translate(&variables, options, &machine);
    *needs = needs_of(&translation, &machine);
    let mut found = Findings {
        errors: std::mem::take(&mut translation.errors),
        warnings: std::mem::take(&mut translation.warnings),
        notes: std::mem::take(&mut translation.notes),
    };
    let garbled = garbled.iter().filter(|name| translation::counts(name, "?"));
    found.errors.extend(garbled.map(|name| format!("{name} is not valid UTF-8")));
    let config = if found.errors.is_empty() { read(&translation, &variables, &mut found)? } else { None };
    config.iter().for_each(|config| needs.add_dirs(config));
    let Translation { names, formatting, .. } = &translation;
    let node = config.map(|config| (volumes::plan(&config, formatting, names, &mut found), config));
    found.errors.dedup();
    let refusal = |errors: Vec<String>| {
        let items = errors.iter().map(|error| names.as_written(error)).collect();
        anyhow::Error::from(Listed { title: "the node cannot start with these variables:".to_owned(), items })
    };
    if command.check {
        if let Some((plan, config)) = node.filter(|_| found.errors.is_empty()) {
            found.notes.extend(plan.empty.iter().map(|dir| format!("{dir} will be formatted at startup")));
            add_obstacles(&config, names, &mut found);
            last_start::check(&config, &|error| in_words(error, names, &config), &mut found);
            needs::check(&config, &|dir, text| names.about_dir(dir, &config, text), &mut found);
            found.notes.extend(check::single_node_notes(&config).map(|note| names.in_text(&note)));
        }
        found.errors = found.errors.iter().map(|error| names.as_written(error)).collect();
        needs.advise(found.warnings.iter_mut().chain(&mut found.errors));
        return check::report("the environment", "these variables", &found);
    }
    command.log.start(LevelFilter::INFO);
    found.warnings.iter().for_each(|warning| note!("warning: {warning}"));
    found.notes.iter().for_each(|text| note!("note: {text}"));
    let Some((plan, config)) = node.filter(|_| found.errors.is_empty()) else { return Err(refusal(found.errors)) };
    // A volume keeps its first voters and users, so it is formatted only for a start that can succeed.
    if !plan.empty.is_empty() {
        add_obstacles(&config, names, &mut found);
        if !found.errors.is_empty() {
            return Err(refusal(found.errors));
        }
    }
    plan.apply(&config, formatting)?;
    _ = NAMES.set(names.clone());
    let explained = |error: &StartError| in_words(error, names, &config);
    super::serve(command, config.clone(), &formatting.scram_users, needs, &explained)
}

/// The settings of the node, unless they have errors.
fn read(translation: &Translation, variables: &Variables, found: &mut Findings) -> Result<Option<ServerConfig>> {
    let (path, bytes) = translation.file.clone().unwrap_or_default();
    let configs: Vec<_> = translation.configs.clone().into_iter().collect();
    let options = JvmOptions::read(|name| match name {
        "KAFKA_OPTS" => Some(translation.kafka_opts.clone()),
        _ => translation.jvm_files.get(name).or(variables.get(name)).cloned(),
    });
    let Reading { config, notices, .. } =
        file::read_bytes(Path::new(&path), &bytes, &configs)?.for_start_with(&options);
    let names = &translation.names;
    let with_file = |has_line: bool, text: String| if has_line { format!("{path}, {text}") } else { text };
    // One line for all variables with the same notice.
    let mut alike: Vec<(&Notice, Vec<String>)> = Vec::new();
    for notice in &notices {
        let is_config = translation.configs.contains_key(&notice.name);
        let name = if is_config { names.of(&notice.name) } else { names.in_text_about(&notice.name, ["listeners"]) };
        let has_line = notice.line.is_some() || matches!(notice.about, About::Lines(_));
        let name = with_file(has_line, notice.line.map_or_else(|| name.clone(), |line| format!("line {line}: {name}")));
        match alike.iter_mut().find(|(first, _)| first.about == notice.about) {
            Some((_, all)) => all.push(name),
            None => alike.push((notice, vec![name])),
        }
    }
    for (notice, all) in alike {
        let line = format!("{}: {}", all.join(", "), names.in_notice(&notice.about));
        if notice.is_warning() { &mut found.warnings } else { &mut found.notes }.push(line);
    }
    let errors = config.as_ref().err().into_iter().flatten();
    found.errors.extend(errors.map(|error| with_file(error.line().is_some(), names.in_error(error))));
    Ok(config.ok())
}

fn add_obstacles(config: &ServerConfig, names: &Names, found: &mut Findings) {
    for obstacle in runtime::obstacles(config) {
        match obstacle {
            Obstacle::Running { dir, process } => found.notes.push(format!("process {process} is using {dir}")),
            Obstacle::Offline(storage::LogDirError::NotFormatted { .. }) => {}
            Obstacle::Offline(_) | Obstacle::Expiring(_) | Obstacle::ClosedListener(_) => {
                found.warnings.push(obstacle.to_string())
            }
            Obstacle::Start(error) if error.is_not_formatted() => {}
            Obstacle::Start(error) => found.errors.push(in_words(&error, names, config)),
        }
    }
}

/// Why a node does not start, with the variables that concern it.
fn in_words(error: &StartError, names: &Names, config: &ServerConfig) -> String {
    let text = names.in_text(&error.to_string());
    let mut variables = match error {
        StartError::Bind(_) => vec![names.of("listeners")],
        StartError::Open(_) => {
            let dir = config.all_log_dirs().into_iter().filter(|dir| text.contains(*dir)).max_by_key(|dir| dir.len());
            dir.and_then(|dir| names.that_placed(dir, config)).into_iter().collect()
        }
        StartError::Certificate(error) => of_stores(error, names, config),
        _ => Vec::new(),
    };
    variables.dedup();
    // A store that was mounted for Bitnami's image has its path for a name.
    variables.retain(|name| !name.contains('/'));
    let text = if variables.is_empty() || text.contains("KAFKA_") {
        text
    } else {
        format!("{}: {text}", variables.join(", "))
    };
    names.mark_unset_if(&text, |name| variables.iter().any(|variable| variable == name))
}

/// The variables for the stores that an error names: those with their passwords, if it is about a password.
fn of_stores(error: &CertificateError, names: &Names, config: &ServerConfig) -> Vec<String> {
    let (paths, is_of_password) = (error.locations(), error.is_store_password());
    let is_set = |wanted: &str| config.file.iter().any(|(key, _)| key == wanted);
    let mut variables = Vec::new();
    for (key, _) in config.file.iter().filter(|(_, path)| !path.is_empty() && paths.contains(path.as_str())) {
        let Some(store) = key.strip_suffix(".location") else { continue };
        let own = format!("{store}.password");
        // A listener without a password of its own has that of the node.
        let inherited = own.rfind("ssl.").map(|start| &own[start..]).filter(|it| !is_set(&own) && is_set(it));
        variables.push(names.of(if is_of_password { inherited.unwrap_or(&own) } else { key }));
    }
    variables
}
