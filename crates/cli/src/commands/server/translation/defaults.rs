//! What the images fill in: roles, listeners, the quorum, and the directory for the data.

use std::path::Path;

use metadata::config::value::Voter;

use super::{Draft, Machine, Mount};

/// Bitnami's image has these for every node, the others for a node without `process.roles`.
const ONE_REPLICA: [&str; 5] = [
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

const CONFLUENT_DATA: &str = "/var/lib/kafka/data";
const BITNAMI_DATA: &str = "/bitnami/kafka/data";
const OWN_DATA: &str = "/var/lib/milena";
const APACHE_DATA: &str = "/tmp/kafka-logs";

/// Where the images keep their data, and where a volume may be mounted for that.
const PLACES: [(&str, &[&str]); 5] = [
    (CONFLUENT_DATA, &[CONFLUENT_DATA, "/var/lib/kafka"]),
    (BITNAMI_DATA, &[BITNAMI_DATA, "/bitnami/kafka", "/bitnami"]),
    ("/tmp/kraft-combined-logs", &["/tmp/kraft-combined-logs"]),
    (APACHE_DATA, &[APACHE_DATA]),
    (OWN_DATA, &[OWN_DATA]),
];

pub(super) fn node(draft: &mut Draft<'_>) {
    // As in `confluent-local`, a few variables are enough for a single node.
    let is_bare = draft.get("process.roles").is_none();
    let replicas = draft.get(ONE_REPLICA[0]).and_then(|text| text.parse::<i16>().ok()).unwrap_or(1);
    if is_bare {
        draft.fill("process.roles", "broker,controller");
        draft.fill("controller.listener.names", "CONTROLLER");
        draft.fill("group.initial.rebalance.delay.ms", "0");
        if draft.get("broker.id").is_none() {
            draft.fill("node.id", "1");
        }
    }
    if is_bare || draft.is_bitnami && draft.out.file.is_none() {
        ONE_REPLICA.iter().for_each(|key| draft.fill(key, "1"));
    }
    listeners(draft, is_bare);
    if let Some(initial) = draft.take("KAFKA_INITIAL_CONTROLLERS") {
        let address = |voter| Some(str::rsplit_once(voter, ':')?.0.split_once('@')?.1);
        let servers = initial.value.split(',').map(address).collect::<Option<Vec<&str>>>();
        match servers.map(|servers| servers.join(",")) {
            Some(_) if draft.get("controller.quorum.voters").is_some() => {}
            Some(_) if draft.get("controller.quorum.bootstrap.servers").is_some() => {}
            Some(servers) => draft.set("controller.quorum.bootstrap.servers", &servers, &initial.variable),
            None => draft.out.errors.push(format!("{}: expected ID@HOST:PORT:DIRECTORY-ID,…", initial.variable)),
        }
        draft.out.formatting.initial_controllers = Some(initial);
    }
    let has_quorum =
        ["voters", "bootstrap.servers"].map(|end| draft.get(&format!("controller.quorum.{end}")).is_some());
    if has_quorum == [false; 2] && (is_bare || draft.is_bitnami) && draft.has_role("controller") {
        draft.out.formatting.is_single_node = is_bare;
        alone(draft, replicas);
    }
}

fn listeners(draft: &mut Draft<'_>, is_bare: bool) {
    if is_bare && draft.get("listeners").or(draft.get("advertised.listeners")).is_none() {
        draft.fill("listeners", "PLAINTEXT://localhost:29092,PLAINTEXT_HOST://0.0.0.0:9092");
        draft.fill("advertised.listeners", "PLAINTEXT://localhost:29092,PLAINTEXT_HOST://localhost:9092");
    }
    let advertised = draft.endpoints("advertised.listeners");
    if draft.get("listeners").is_none() && !advertised.is_empty() && draft.has_role("broker") {
        let all: Vec<_> = advertised.iter().map(|it| format!("{}://0.0.0.0:{}", it.name, it.port)).collect();
        draft.fill("listeners", &all.join(","));
    }
    if !is_bare {
        return;
    }
    let (own, mut map) = (draft.endpoints("listeners"), draft.list("listener.security.protocol.map"));
    let has = |name: &str| own.iter().any(|listener| listener.name == name);
    if map.is_empty() && has("PLAINTEXT_HOST") {
        map.extend(["PLAINTEXT:PLAINTEXT".to_owned(), "PLAINTEXT_HOST:PLAINTEXT".to_owned()]);
    }
    // This listener has no login, so only the container itself may reach it.
    if !has("CONTROLLER") && !own.is_empty() && draft.controller_listeners() == ["CONTROLLER"] {
        let port = (29093..).find(|port: &u32| own.iter().all(|listener| listener.port != port.to_string()));
        let voters = draft.list("controller.quorum.voters");
        let port = match &voters[..] {
            [] => port,
            [only] => Voter::parse(only).filter(|it| it.address.host == "localhost").map(|it| it.address.port.into()),
            _ => None,
        };
        let Some(port) = port else { return };
        let all = format!("{},CONTROLLER://localhost:{port}", draft.list("listeners").join(","));
        draft.out.configs.insert("listeners".to_owned(), all);
    }
    if !map.is_empty() && !map.iter().any(|pair| pair.to_ascii_uppercase().starts_with("CONTROLLER:")) {
        map.push("CONTROLLER:PLAINTEXT".to_owned());
        draft.out.configs.insert("listener.security.protocol.map".to_owned(), map.join(","));
    }
}

/// Makes the node the only voter.
fn alone(draft: &mut Draft<'_>, replicas: i16) {
    let name = draft.controller_listeners().into_iter().next();
    let listener = draft.endpoints("listeners").into_iter().find(|listener| Some(&listener.name) == name.as_ref());
    let (Some(listener), Some(id)) = (listener, draft.get("node.id").or(draft.get("broker.id"))) else { return };
    // An id that is no number gets an error of its own.
    let id = id.parse::<i32>().unwrap_or_default();
    let host = if ["", "0.0.0.0", "[::]"].contains(&listener.host.as_str()) { "localhost" } else { &listener.host };
    let (voter, voters) = (format!("{id}@{host}:{}", listener.port), draft.name("controller.quorum.voters"));
    draft.fill("controller.quorum.voters", &voter);
    if replicas > 1 {
        draft.out.errors.push(draft.out.names.mark_unset(&format!(
            "{} is {replicas}, but this node would form a single-node cluster; list all controllers in {voters}",
            draft.name(ONE_REPLICA[0])
        )));
    } else {
        draft.out.notes.push(format!("{voters} is not set, so this node forms a single-node cluster"));
    }
}

/// The variables do not tell Apache's image from Confluent's. So the data stays where it is, or goes to the volume.
pub(super) fn log_dirs(draft: &mut Draft<'_>) {
    let (machine, variable) = (draft.machine, draft.name("log.dirs"));
    let mut places = PLACES;
    places.swap(0, usize::from(draft.is_bitnami));
    let is_named = |point: &&str| machine.mount(point).is_some_and(|mount| mount != Mount::Anonymous);
    let volume = places.iter().find_map(|(dir, points)| Some((*dir, points.iter().copied().find(is_named)?)));
    let has_data = |dir: &&str| machine.has(&format!("{dir}/meta.properties"));
    let named = [draft.list("log.dirs"), draft.list("log.dir")].into_iter().find(|dirs| !dirs.is_empty());
    if let Some(dirs) = named {
        let missed = volume.filter(|_| !dirs.iter().any(|dir| is_in_a_volume(machine, dir)));
        // Only Apache's image keeps the data in `log.dir`.
        let with_data = places.iter().map(|(dir, _)| *dir).filter(|dir| *dir != OWN_DATA).find(has_data);
        let other = with_data
            .or(missed.map(|(dir, _)| dir))
            .filter(|dir| !dirs.iter().any(|named| Path::new(named) == Path::new(dir)));
        if let Some(dir) = other.filter(|_| draft.get("log.dirs").is_none()) {
            let single = draft.name("log.dir");
            draft.out.errors.push(
                draft.out.names.mark_unset(&format!(
                    "{single} would put the data outside {dir}; specify its location in {variable}"
                )),
            );
        } else if let Some((dir, point)) = missed {
            draft.out.warnings.push(format!(
                "{}: the data is not in the volume at {point}, and will be lost when the container is removed; use \
                 {dir}",
                draft.name(key_of_logs(draft))
            ));
            name_dirs_without_volume(draft, Some(key_of_logs(draft)));
        } else {
            name_dirs_without_volume(draft, None);
        }
        return;
    }
    let with_data: Vec<&str> = places.iter().map(|(dir, _)| *dir).filter(has_data).collect();
    let dir = match (&with_data[..], volume) {
        // The engine keeps the image's own volume, with the data of an earlier `milena dev`, beside a new one.
        ([OWN_DATA], Some((dir, _))) if machine.mount(OWN_DATA) == Some(Mount::Anonymous) => dir,
        ([dir, OWN_DATA], _) if machine.mount(OWN_DATA) == Some(Mount::Anonymous) => dir,
        ([dir], _) => dir,
        ([], Some((dir, _))) => dir,
        ([], None) if is_image(machine) && machine.mount("/tmp") == Some(Mount::Volume) => APACHE_DATA,
        ([], None) if machine.mount(OWN_DATA).is_none() => places[0].0,
        ([], None) => OWN_DATA,
        (several, _) => {
            let several = several.join(" and in ");
            return draft
                .out
                .errors
                .push(draft.out.names.mark_unset(&format!("there is data in {several}; choose one with {variable}")));
        }
    };
    draft.fill("log.dirs", dir);
    match volume.filter(|(other, _)| *other != dir) {
        Some((_, point)) => {
            draft.out.warnings.push(format!("the volume at {point} is unused, because the data is in {dir}"));
            name_dirs_without_volume(draft, Some("log.dirs"));
        }
        None => name_dirs_without_volume(draft, None),
    }
}

/// CRI-O mounts nothing for the image's own volume.
fn is_image(machine: &dyn Machine) -> bool {
    machine.mount(OWN_DATA).is_some() || machine.has(crate::image::MARK)
}

fn key_of_logs(draft: &Draft<'_>) -> &'static str {
    if draft.get("log.dirs").is_some() { "log.dirs" } else { "log.dir" }
}

/// The path and kind of the mount that has a directory, unless that is the root.
fn mount_of(machine: &dyn Machine, dir: &str) -> Option<(String, Mount)> {
    let dir = machine.resolved(dir);
    let mut above = Path::new(&dir).ancestors().filter_map(Path::to_str).filter(|path| *path != "/");
    above.find_map(|path| Some((path.to_owned(), machine.mount(path)?)))
}

fn is_in_a_volume(machine: &dyn Machine, dir: &str) -> bool {
    mount_of(machine, dir).is_some_and(|(_, mount)| mount != Mount::Anonymous)
}

/// Names each directory that the container takes with it. That is a mistake if it has a volume for data. A warning
/// has named those of the config `named` already.
fn name_dirs_without_volume(draft: &mut Draft<'_>, named: Option<&str>) {
    let (machine, mut dirs) = (draft.machine, Vec::new());
    for key in [key_of_logs(draft), "metadata.log.dir", "milena.remote.storage", "rsm.config.dir"] {
        for dir in draft.list(key).into_iter().filter(|dir| !dir.contains("://") && !dir.contains("${")) {
            dirs.push((key, mount_of(machine, &dir), dir));
        }
    }
    let points = machine.mount_points();
    let mounts: Vec<&(String, Mount)> = dirs.iter().filter_map(|(_, mount, _)| mount.as_ref()).collect();
    let keeps_some = mounts.iter().any(|(point, mount)| *mount == Mount::Volume && points.contains(point));
    let unused = points.iter().find(|point| {
        dirs.iter().all(|(_, _, dir)| !Path::new(&machine.resolved(dir)).starts_with(point))
            && machine.is_for_data(point)
    });
    let has_volume = keeps_some || unused.is_some_and(|point| machine.mount(point) == Some(Mount::Volume));
    for (key, mount, dir) in dirs.iter().filter(|(key, ..)| Some(*key) != named) {
        // A node that has only a tmpfs is meant to forget.
        if matches!(mount, Some((_, Mount::Volume))) || matches!(mount, Some((_, Mount::Memory))) && !has_volume {
            continue;
        }
        let (variable, lost) =
            (draft.name(key), format!("the data in {dir} will be lost when the container is removed"));
        if let Some(point) = unused {
            let advice = format!("specify a directory on that volume in {variable}");
            draft.out.warnings.push(format!("the volume at {point} is unused, and {lost}; {advice}"));
        } else if keeps_some {
            let advice = format!("mount a named volume there, or specify a directory on a volume in {variable}");
            draft.out.warnings.push(format!("{lost}, unlike the node's other data; {advice}"));
        } else if is_image(machine) {
            draft.out.notes.push(format!("{lost}; to keep it, mount a named volume there"));
        }
    }
}
