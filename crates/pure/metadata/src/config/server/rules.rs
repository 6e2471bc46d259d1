//! Rules that involve several configs.

use std::path::Path;

use protocol::sorted::SortedMap;
use security::mapping;

use super::listeners::{Listener, ProtocolMap, SecurityProtocol, check_distinct, parse_listener, parse_protocol_map};
use super::roles::{self, Roles};
use super::{About, Notice, ServerConfigError, consumer_assignors, rule};
use crate::config::layers::BrokerLayers;
use crate::config::value::{Address, Voter, parse_address};
use crate::config::{normalized_dir, per_address};

/// The only authorizer.
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The class that stores the state of share groups.
const SHARE_PERSISTER: &str = "org.apache.kafka.server.share.persister.DefaultStatePersister";

fn require(holds: bool, otherwise: ServerConfigError) -> Result<(), ServerConfigError> {
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Broken rules.
#[derive(Default)]
pub(super) struct Broken(Vec<ServerConfigError>);

impl Broken {
    pub(super) fn unless(&mut self, holds: bool, otherwise: ServerConfigError) {
        if !holds {
            self.0.push(otherwise);
        }
    }
}

/// Checks all rules that do not involve listeners, and returns the broken ones.
pub(super) fn check(layers: BrokerLayers<'_>, notices: &mut Vec<Notice>) -> Vec<ServerConfigError> {
    let mut broken = Broken::default();
    roles::check(layers, &mut broken, notices);
    check_remote_storage(layers, &mut broken, notices);
    check_logs(layers, &mut broken);
    broken.0.extend(cordoned_log_dirs(layers, Path::new("")).err());
    let selector = layers.string("replica.selector.class").filter(|class| !class.is_empty());
    if selector.is_some_and(|class| class != super::RACK_AWARE_SELECTOR) {
        let text = format!(
            "Milena does not support plugins, so all consumers fetch from leaders; to fetch from a replica in the same \
             rack, set this config to {}",
            super::RACK_AWARE_SELECTOR
        );
        notices.push(Notice { line: None, name: "replica.selector.class".to_owned(), about: About::Other(text) });
    }
    let authorizer = layers.string("authorizer.class.name").filter(|class| !class.is_empty());
    broken.unless(
        authorizer.as_ref().is_none_or(|class| class == AUTHORIZER),
        rule(
            &["authorizer.class.name"],
            format!(
                "authorizer.class.name must be {AUTHORIZER}: Milena does not support plugins, and without an \
                 authorizer every client has full access"
            ),
        ),
    );
    if authorizer.is_some() {
        notices.retain(|notice| !["super.users", "allow.everyone.if.no.acl.found"].contains(&notice.name.as_str()));
        if layers.file.get("super.users").is_some_and(|of| of.split(';').any(|user| user.trim() == "User:ANONYMOUS")) {
            let text =
                "User:ANONYMOUS gives full access to every client on a listener without authentication".to_owned();
            notices.push(Notice { line: None, name: "super.users".to_owned(), about: About::Other(text) });
        }
    }
    let persister = layers.string("group.share.persister.class.name").filter(|class| !class.is_empty());
    broken.unless(
        persister.is_none_or(|class| class == SHARE_PERSISTER),
        rule(
            &["group.share.persister.class.name"],
            format!(
                "group.share.persister.class.name must be {SHARE_PERSISTER} or unset: Milena does not support plugins"
            ),
        ),
    );
    check_network(layers, &mut broken);
    let overrides = layers.string("max.connections.per.ip.overrides").unwrap_or_default();
    broken.unless(
        layers.int("max.connections.per.ip") != 0 || per_address::without_effect(&overrides).is_empty(),
        rule(
            &["max.connections.per.ip", "max.connections.per.ip.overrides"],
            "max.connections.per.ip=0 would block the hosts that max.connections.per.ip.overrides lists by name; \
             specify their IP addresses",
        ),
    );
    let (min, max) = ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms");
    broken.unless(layers.long(min) <= layers.long(max), rule(&[min, max], format!("{min} must be at most {max}")));
    let heartbeat = layers.int("broker.heartbeat.interval.ms");
    let session = layers.int("broker.session.timeout.ms");
    if i64::from(heartbeat) * 2 > i64::from(session) {
        let text = format!(
            "{heartbeat} is more than half of broker.session.timeout.ms, {session}: a broker that \
                            misses one heartbeat is fenced"
        );
        let name = "broker.heartbeat.interval.ms".to_owned();
        notices.push(Notice { line: None, name, about: About::Other(text) });
    }
    broken.0
}

/// Checks the rules that a dynamic change could break.
pub(in crate::config) fn check_dynamic(layers: BrokerLayers<'_>) -> Result<(), ServerConfigError> {
    let mut broken = Broken::default();
    check_logs(layers, &mut broken);
    check_network(layers, &mut broken);
    broken.0.into_iter().next().map_or(Ok(()), Err)
}

fn check_logs(layers: BrokerLayers<'_>, broken: &mut Broken) {
    if let Err(reason) = crate::config::topic_rules::TopicRules::of(layers) {
        broken.unless(false, rule(&crate::config::topic_rules::CONFIGS, reason));
    }
    let positive = |name: &str, least: i64| layers.long_if_set(name).is_none_or(|value| value >= least);
    broken.unless(positive("log.roll.ms", 1), rule(&["log.roll.ms"], "log.roll.ms must be at least 1"));
    broken.unless(
        positive("log.roll.jitter.ms", 0),
        rule(&["log.roll.jitter.ms"], "log.roll.jitter.ms must be at least 0"),
    );
    // Every negative retention means forever. A retention of 0 would delete records that were just written.
    let retention = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    let holding = retention.iter().find_map(|name| Some((name, layers.long_if_set(name)?)));
    if let Some((name, 0)) = holding {
        broken.unless(false, rule(&[name], format!("{name} must be -1 (forever) or at least 1")));
    }
    let per_thread = layers.long("log.cleaner.dedupe.buffer.size") / layers.long("log.cleaner.threads").max(1);
    broken.unless(
        per_thread > 1 << 20,
        rule(
            &["log.cleaner.dedupe.buffer.size", "log.cleaner.threads"],
            "log.cleaner.dedupe.buffer.size must be over 1 MiB for each of log.cleaner.threads",
        ),
    );
    let wait = layers.int("replica.fetch.wait.max.ms");
    broken.unless(
        wait <= layers.int("replica.socket.timeout.ms"),
        rule(
            &["replica.socket.timeout.ms", "replica.fetch.wait.max.ms"],
            "replica.socket.timeout.ms must be at least replica.fetch.wait.max.ms",
        ),
    );
    broken.unless(
        i64::from(wait) <= layers.long("replica.lag.time.max.ms"),
        rule(
            &["replica.fetch.wait.max.ms", "replica.lag.time.max.ms"],
            "replica.fetch.wait.max.ms must be at most replica.lag.time.max.ms, or followers keep leaving the ISR",
        ),
    );
    let protocols = layers.list("group.coordinator.rebalance.protocols").unwrap_or_default();
    broken.unless(
        protocols.iter().any(|protocol| protocol == "classic"),
        rule(&["group.coordinator.rebalance.protocols"], "group.coordinator.rebalance.protocols must contain classic"),
    );
    broken.unless(
        consumer_assignors(layers).iter().all(|name| ["uniform", "range"].contains(&name.as_str())),
        rule(
            &["group.consumer.assignors"],
            "group.consumer.assignors can only contain uniform and range: Milena does not load classes",
        ),
    );
    let of_shares = ["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"];
    broken.unless(
        layers.list("group.share.assignors").unwrap_or_default().iter().all(|name| of_shares.contains(&name.as_str())),
        rule(&["group.share.assignors"], "group.share.assignors can only contain simple: Milena does not load classes"),
    );
    let of_streams = ["sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"];
    broken.unless(
        layers.list("group.streams.assignors").unwrap_or_default().iter().all(|name| of_streams.contains(&&**name)),
        rule(
            &["group.streams.assignors"],
            "group.streams.assignors can only contain sticky: Milena does not load classes",
        ),
    );
    for name in ["offsets.topic.compression.codec", "share.coordinator.state.topic.compression.codec"] {
        broken.unless((0..=4).contains(&layers.int(name)), rule(&[name], format!("{name} must be between 0 and 4")));
    }
}

fn check_network(layers: BrokerLayers<'_>, broken: &mut Broken) {
    let queued = layers.long("queued.max.request.bytes");
    broken.unless(
        queued <= 0 || queued >= layers.long("socket.request.max.bytes"),
        rule(
            &["queued.max.request.bytes", "socket.request.max.bytes"],
            "queued.max.request.bytes must be at least socket.request.max.bytes",
        ),
    );
    let overrides = layers.string("max.connections.per.ip.overrides").unwrap_or_default();
    broken.unless(
        layers.int("max.connections.per.ip") != 0 || !overrides.is_empty(),
        rule(
            &["max.connections.per.ip", "max.connections.per.ip.overrides"],
            "max.connections.per.ip can be 0 only if max.connections.per.ip.overrides is set",
        ),
    );
    let idle = layers.long("connections.max.idle.ms");
    broken.unless(
        idle < 0 || layers.long("connection.failed.authentication.delay.ms") < idle,
        rule(
            &["connection.failed.authentication.delay.ms", "connections.max.idle.ms"],
            "connection.failed.authentication.delay.ms must be less than connections.max.idle.ms",
        ),
    );
}

/// The log directories, at least one.
pub(super) fn log_dirs(layers: BrokerLayers<'_>) -> Result<Vec<String>, ServerConfigError> {
    let dirs = layers.list("log.dirs").or_else(|| layers.list("log.dir")).unwrap_or_default();
    require(
        !dirs.is_empty(),
        rule(&["log.dirs", "log.dir"], "at least one log directory must be specified in log.dirs or log.dir"),
    )?;
    Ok(dirs)
}

/// The log directories that get no new partitions (KIP-1066), as `log.dirs` writes them.
///
/// # Arguments
/// - `working_dir`: where relative paths begin; empty if that is not known.
///
/// # Errors
/// `cordoned.log.dirs` names something else.
pub fn cordoned_log_dirs(layers: BrokerLayers<'_>, working_dir: &Path) -> Result<Vec<String>, ServerConfigError> {
    let cordoned = layers.list("cordoned.log.dirs").unwrap_or_default();
    let dirs = log_dirs(layers)?;
    if cordoned.iter().any(|dir| dir == "*") {
        let alone = "When cordoned.log.dirs is set to *, it must not contain other values";
        return require(cordoned.len() == 1, rule(&["cordoned.log.dirs"], alone)).map(|()| dirs);
    }
    let find =
        |dir: &String| dirs.iter().find(|known| normalized_dir(known, working_dir) == normalized_dir(dir, working_dir));
    let unknown = cordoned.iter().filter(|dir| find(dir).is_none()).map(String::as_str).collect::<Vec<_>>();
    let missing = format!(
        "All entries in cordoned.log.dirs must be present in log.dirs or log.dir. Missing entries : {}",
        unknown.join(", ")
    );
    require(unknown.is_empty(), rule(&["cordoned.log.dirs", "log.dirs", "log.dir"], missing))
        .map(|()| cordoned.iter().filter_map(find).cloned().collect())
}

/// The address of an HTTP listener, if it is set.
pub(super) fn http_listener(layers: BrokerLayers<'_>, name: &str) -> Result<Option<Address>, ServerConfigError> {
    match layers.string(name) {
        Some(text) if !text.is_empty() => {
            // Without a host it listens on every address, as in `listeners`.
            let address = match text.strip_prefix(':') {
                Some(port) => port.parse().ok().map(|port| Address { host: String::new(), port }),
                None => parse_address(&text),
            };
            Ok(Some(address.ok_or_else(|| rule(&[name], format!("{name} must be host:port or :port, but is {text}")))?))
        }
        _ => Ok(None),
    }
}

/// Apache Kafka's plugin that keeps segments in a folder.
const LOCAL_TIERED_STORAGE: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";

/// Aiven's plugin for Apache Kafka, which keeps segments in object stores.
pub const AIVEN_PLUGIN: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";

/// How the copies in the remote store are named: as by one of two plugins for Apache Kafka.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteLayout {
    /// `LocalTieredStorage`
    Local,
    /// [`AIVEN_PLUGIN`]
    Aiven,
}

pub(super) fn remote_layout(layers: BrokerLayers<'_>) -> RemoteLayout {
    let class = layers.string("remote.log.storage.manager.class.name");
    if class.is_some_and(|class| class == AIVEN_PLUGIN) { RemoteLayout::Aiven } else { RemoteLayout::Local }
}

/// The folder or URL of the remote store: `milena.remote.storage`, or the folder of Apache Kafka's plugin.
#[must_use]
pub fn remote_storage(layers: BrokerLayers<'_>) -> Option<String> {
    let ours = layers.string("milena.remote.storage").filter(|path| !path.is_empty());
    let kafkas = of_plugin(layers, "remote.log.storage.manager.impl.prefix", "dir");
    ours.or_else(|| kafkas.filter(|_| layers.boolean("remote.log.storage.system.enable")).map(str::to_owned))
}

/// The S3 settings of Aiven's plugin.
pub(super) fn of_s3(layers: BrokerLayers<'_>, name: &str) -> Option<String> {
    let value = of_plugin(layers, "remote.log.storage.manager.impl.prefix", &format!("storage.s3.{name}"));
    value.filter(|value| !value.is_empty()).map(str::to_owned)
}

/// A config of a plugin of tiered storage. Another config has the prefix of its name.
fn of_plugin<'a>(layers: BrokerLayers<'a>, prefix: &str, name: &str) -> Option<&'a str> {
    Some(layers.file.get(&format!("{}{name}", layers.string(prefix)?))?.trim())
}

/// A number of the topic that lists the copies in the remote store: that of its partitions or of its replicas.
pub(super) fn remote_metadata(layers: BrokerLayers<'_>, name: &str, default: i16) -> Result<i16, ServerConfigError> {
    let name = format!("remote.log.metadata.topic.{name}");
    let Some(text) = of_plugin(layers, "remote.log.metadata.manager.impl.prefix", &name) else { return Ok(default) };
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| rule(&[&name], format!("{name} must be a number from 1 to {}, but is {text}", i16::MAX)))
}

fn check_remote_storage(layers: BrokerLayers<'_>, broken: &mut Broken, notices: &mut Vec<Notice>) {
    let name = "remote.log.storage.manager.class.name";
    let is_known = layers.string(name).is_none_or(|class| ["", LOCAL_TIERED_STORAGE, AIVEN_PLUGIN].contains(&&*class));
    if !is_known && !layers.boolean("remote.log.storage.system.enable") && remote_storage(layers).is_none() {
        let about = About::Other("ignored, as in Apache Kafka, because tiered storage is disabled".to_owned());
        return notices.push(Notice { line: None, name: name.to_owned(), about });
    }
    broken.unless(
        is_known,
        rule(
            &["remote.log.storage.manager.class.name"],
            format!(
                "remote.log.storage.manager.class.name must be {LOCAL_TIERED_STORAGE}, {AIVEN_PLUGIN} or unset: Milena \
                 does not support plugins and implements only these two storage layouts"
            ),
        ),
    );
    if remote_layout(layers) == RemoteLayout::Aiven {
        check_aiven(layers, broken);
    } else {
        broken.unless(
            !layers.boolean("remote.log.storage.system.enable") || remote_storage(layers).is_some(),
            rule(
                &["remote.log.storage.system.enable", "milena.remote.storage", "rsm.config.dir"],
                "remote.log.storage.system.enable requires a remote storage location: set milena.remote.storage or \
                 rsm.config.dir",
            )
            .asking_for("milena.remote.storage"),
        );
    }
    if let Some(store) = remote_storage(layers) {
        // The node would take a folder such as `archive-1` for a partition that nobody needs.
        let around = log_dirs(layers).unwrap_or_default().into_iter().find(|dir| Path::new(&store).starts_with(dir));
        let inside = around
            .map(|dir| format!("the remote storage directory {store} must not be inside the log directory {dir}"));
        broken.unless(inside.is_none(), rule(&[], inside.unwrap_or_default()));
    }
    if let Some((scheme, rest)) = remote_storage(layers).as_deref().and_then(|store| store.split_once("://")) {
        broken.unless(
            OBJECT_STORES.contains(&scheme),
            rule(
                &["milena.remote.storage"],
                format!(
                    "milena.remote.storage must be a directory, s3://bucket/prefix, gs://bucket/prefix or \
                     az://container/prefix, but it begins with {scheme}://"
                ),
            ),
        );
        // A trailing slash is harmless. Other empty or relative names do not survive in a path.
        let rest = rest.strip_suffix('/').unwrap_or(rest);
        broken.unless(
            rest.split('/').all(|name| !["", ".", ".."].contains(&name)),
            rule(
                &["milena.remote.storage"],
                format!(
                    "milena.remote.storage must specify a bucket and must not contain empty or relative path segments: \
                     {scheme}://{rest}"
                ),
            ),
        );
    }
}

/// Checks that this node can use the store of Aiven's plugin.
fn check_aiven(layers: BrokerLayers<'_>, broken: &mut Broken) {
    let get = |name: &str| of_plugin(layers, "remote.log.storage.manager.impl.prefix", name);
    let is_on = |name| get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    broken.unless(
        !is_on("compression.enabled")
            && !is_on("encryption.enabled")
            && get("segment.format").is_none_or(|format| format.eq_ignore_ascii_case("kafka")),
        rule(
            &[],
            "Milena cannot read segments that Aiven's plugin has compressed, encrypted or turned into Iceberg \
                   tables",
        ),
    );
    let prefix = get("key.prefix").unwrap_or_default();
    broken.unless(
        prefix.is_empty() || prefix.ends_with('/'),
        rule(&["key.prefix"], "key.prefix of Aiven's plugin must be empty or end with /"),
    );
    let places =
        [("s3://", "s3.bucket.name"), ("gs://", "gcs.bucket.name"), ("az://", "azure.container.name"), ("", "root")];
    let place = places.into_iter().find_map(|(scheme, name)| Some((scheme, get(&format!("storage.{name}"))?)));
    let its = place.map(|(scheme, bucket)| format!("{scheme}{}/{prefix}", bucket.trim_end_matches('/')));
    let its = its.as_deref().map(|url| url.trim_end_matches('/'));
    // The credentials are not taken from the plugin's lines, so the operator has to say it on purpose.
    let ours = layers.string("milena.remote.storage").filter(|ours| !ours.is_empty());
    broken.unless(
        ours.is_some_and(|ours| its.is_none_or(|its| its == ours.trim_end_matches('/'))),
        rule(
            &["milena.remote.storage"],
            format!(
                "to use the remote storage written by Aiven's plugin, set milena.remote.storage={} and provide the \
                 credentials as environment variables",
                its.unwrap_or("s3://bucket/prefix")
            ),
        )
        .asking_for("milena.remote.storage"),
    );
}

/// How the URLs of S3, Google Cloud Storage and Azure begin.
const OBJECT_STORES: [&str; 3] = ["s3", "gs", "az"];

/// All listeners of a node, by their purpose.
pub(super) struct Listeners {
    pub(super) broker: Vec<Listener>,
    pub(super) advertised_broker: Vec<Listener>,
    pub(super) controller: Vec<Listener>,
    pub(super) advertised_controller: Vec<Listener>,
    pub(super) inter_broker_name: String,
    pub(super) controller_name: String,
    pub(super) controller_protocol: SecurityProtocol,
}

/// Reads and checks the listeners of a node with these roles.
pub(super) fn listeners(layers: BrokerLayers<'_>, roles: Roles) -> Result<Listeners, ServerConfigError> {
    let controller_names: Vec<String> = layers
        .list("controller.listener.names")
        .unwrap_or_default()
        .iter()
        .map(|name| name.to_ascii_uppercase())
        .collect();
    let texts = layers.list("listeners").unwrap_or_default();
    check_controller_names(&controller_names, &texts, roles)?;
    let protocols = protocol_map(layers, &controller_names, &texts)?;
    let all = read("listeners", &texts, &protocols, true)?;
    let is_controller = |listener: &Listener| controller_names.contains(&listener.name);
    let (controller, broker): (Vec<_>, Vec<_>) = all.into_iter().partition(is_controller);
    let advertised = match layers.list("advertised.listeners") {
        Some(texts) => Some(read("advertised.listeners", &texts, &protocols, false)?),
        None => None,
    };
    let (advertised_controller, advertised_broker) = match advertised {
        Some(advertised) => advertised.into_iter().partition(is_controller),
        None => (Vec::new(), broker.clone()),
    };
    let advertised_controller = advertise_controllers(layers, &controller, &advertised_controller);
    if let Some(wildcard) = advertised_broker.iter().find(|listener| is_wildcard(&listener.host)) {
        return Err(rule(
            &["advertised.listeners"],
            format!(
                "{wildcard} cannot be advertised because it is not routable: set advertised.listeners to an address or \
                 host name that clients can reach"
            ),
        )
        .asking_for("advertised.listeners"));
    }
    let inter_broker_name = inter_broker_name(layers)?;
    if roles.broker {
        check_broker(&broker, &advertised_broker, &inter_broker_name)?;
    } else {
        require(
            broker.is_empty() && advertised_broker.is_empty(),
            rule(
                &["listeners", "controller.listener.names"],
                "listeners must contain only the names in controller.listener.names: this node is only a controller \
                 and does not serve clients",
            ),
        )?;
        require(
            layers.string("inter.broker.listener.name").is_none() || !controller_names.contains(&inter_broker_name),
            rule(
                &["inter.broker.listener.name", "controller.listener.names"],
                "inter.broker.listener.name must not be one of controller.listener.names",
            ),
        )?;
    }
    let controller_name = controller_names[0].clone();
    let controller_protocol = match protocols.get(&controller_name) {
        Some(protocol) => *protocol,
        None => {
            return Err(rule(
                &["listener.security.protocol.map"],
                format!(
                    "no security protocol is defined for controller listener {controller_name}; add it to \
                     listener.security.protocol.map"
                ),
            ));
        }
    };
    Ok(Listeners {
        broker,
        advertised_broker,
        controller,
        advertised_controller,
        inter_broker_name,
        controller_name,
        controller_protocol,
    })
}

/// A controller opens the listeners that `controller.listener.names` names. A broker only connects to them.
fn check_controller_names(names: &[String], listeners: &[String], roles: Roles) -> Result<(), ServerConfigError> {
    let is_listener = |name: &String| {
        listeners
            .iter()
            .filter_map(|text| text.split_once(':'))
            .any(|(listener, _)| listener.eq_ignore_ascii_case(name))
    };
    if roles.controller {
        return require(
            !names.is_empty() && names.iter().all(is_listener),
            rule(
                &["controller.listener.names", "listeners"],
                "controller.listener.names must contain at least one of this node's listeners and no other names; for \
                 example controller.listener.names=CONTROLLER with listeners=PLAINTEXT://:9092,CONTROLLER://:9093",
            ),
        );
    }
    require(
        !names.is_empty(),
        rule(
            &["controller.listener.names"],
            "controller.listener.names must specify the controller listener that this broker connects to; for example \
             controller.listener.names=CONTROLLER",
        ),
    )?;
    let opened: Vec<&str> = names.iter().filter(|name| is_listener(name)).map(String::as_str).collect();
    // This is the file of a node with both roles, unless no listener would be left.
    if !opened.is_empty() && opened.len() < listeners.len() {
        return Err(rule(
            &["listeners", "advertised.listeners", "controller.listener.names"],
            format!(
                "remove {} from listeners and advertised.listeners: this node is only a broker, and only controllers \
                 open the listeners in controller.listener.names",
                opened.join(" and ")
            ),
        ));
    }
    require(
        opened.is_empty(),
        rule(
            &["controller.listener.names", "listeners"],
            "controller.listener.names must not contain any of this node's listeners: this node is only a broker, and \
             the names refer to listeners on the controllers",
        ),
    )
}

/// Checks the listeners for clients and other brokers.
fn check_broker(
    listeners: &[Listener],
    advertised: &[Listener],
    inter_broker_name: &str,
) -> Result<(), ServerConfigError> {
    require(
        !advertised.is_empty(),
        rule(
            &["controller.listener.names", "listeners"],
            "there must be a listener for clients; perhaps all listeners are in controller.listener.names?",
        ),
    )?;
    if let Some(stray) = advertised.iter().find(|a| !listeners.iter().any(|b| b.name == a.name)) {
        return Err(rule(
            &["advertised.listeners", "listeners"],
            format!("advertised.listeners: {} is not one of the listeners", stray.name),
        ));
    }
    if !advertised.iter().any(|listener| listener.name == inter_broker_name) {
        let names: Vec<&str> = advertised.iter().map(|listener| listener.name.as_str()).collect();
        return Err(rule(
            &["inter.broker.listener.name", "listeners"],
            format!(
                "inter.broker.listener.name must be one of the advertised listeners, {}, but is {inter_broker_name}",
                names.join(", ")
            ),
        ));
    }
    Ok(())
}

fn is_wildcard(host: &str) -> bool {
    host == "0.0.0.0"
}

fn read(
    name: &str,
    texts: &[String],
    protocols: &ProtocolMap,
    ports_must_differ: bool,
) -> Result<Vec<Listener>, ServerConfigError> {
    let listeners: Result<Vec<Listener>, _> = texts.iter().map(|text| parse_listener(text, protocols)).collect();
    let checked = listeners.and_then(|listeners| {
        check_distinct(&listeners, ports_must_differ).map(|()| listeners).map_err(|problem| (None, problem))
    });
    checked.map_err(|(other, problem)| rule(&[&[name], other.as_slice()].concat(), format!("{name}: {problem}")))
}

/// Parses `listener.security.protocol.map`. If it is not set, controller listeners use PLAINTEXT whatever their name,
/// unless another listener is named after a secure protocol.
fn protocol_map(
    layers: BrokerLayers<'_>,
    controller_names: &[String],
    listeners: &[String],
) -> Result<ProtocolMap, ServerConfigError> {
    let name = "listener.security.protocol.map";
    let text = layers.string(name).unwrap_or_default();
    let mut map = parse_protocol_map(&text).map_err(|problem| rule(&[name], format!("{name}: {problem}")))?;
    let names = listeners.iter().filter_map(|text| text.split_once(':')).map(|(name, _)| name.to_ascii_uppercase());
    let secure = |name: &str| SecurityProtocol::from_name(name).is_some_and(|p| p != SecurityProtocol::Plaintext);
    let any_secure = names.chain(controller_names.iter().cloned()).any(|name| secure(&name));
    if !layers.file.contains_key(name) && !any_secure {
        map.extend(controller_names.iter().map(|name| (name.clone(), SecurityProtocol::Plaintext)));
    }
    Ok(map)
}

/// A controller that listens on every address is advertised with its address among the voters, or otherwise with the
/// machine's name.
fn advertise_controllers(layers: BrokerLayers<'_>, controller: &[Listener], advertised: &[Listener]) -> Vec<Listener> {
    let node_id = layers.int("node.id");
    let voters = layers.list("controller.quorum.voters").unwrap_or_default();
    let own = voters.iter().filter_map(|voter| Voter::parse(voter)).find(|voter| voter.id == node_id);
    let advertise = |(index, listener): (usize, &Listener)| {
        if let Some(advertised) = advertised.iter().find(|a| a.name == listener.name) {
            return advertised.clone();
        }
        let everywhere = listener.host.is_empty() || is_wildcard(&listener.host);
        let mut listener = listener.clone();
        match &own {
            Some(own) if index == 0 && everywhere => {
                listener.host = own.address.host.clone();
                listener.port = own.address.port;
            }
            _ if everywhere => listener.host.clear(),
            _ => {}
        }
        listener
    };
    controller.iter().enumerate().map(advertise).collect()
}

fn inter_broker_name(layers: BrokerLayers<'_>) -> Result<String, ServerConfigError> {
    match layers.string("inter.broker.listener.name") {
        Some(_) if layers.file.contains_key("security.inter.broker.protocol") => Err(rule(
            &["inter.broker.listener.name", "security.inter.broker.protocol"],
            "only one of inter.broker.listener.name and security.inter.broker.protocol can be set",
        )),
        Some(name) => Ok(name.to_ascii_uppercase()),
        None => Ok(layers.string("security.inter.broker.protocol").unwrap_or_default()),
    }
}

/// How the subject of a client's certificate becomes a principal, by listener.
pub(super) fn ssl_principals<'l>(
    layers: BrokerLayers<'_>,
    listeners: impl Iterator<Item = &'l str>,
) -> Result<SortedMap<String, mapping::Rules>, ServerConfigError> {
    let name = "ssl.principal.mapping.rules";
    let of_all = layers.string(name).unwrap_or_default();
    let rules = listeners.map(|listener| {
        let text = layers.listener_text(listener, None, name).unwrap_or(&of_all);
        let rules = mapping::Rules::parse(text);
        let rules = rules.map_err(|error| rule(&[name], format!("{name} for listener {listener}: {error}")))?;
        Ok((listener.to_owned(), rules))
    });
    rules.collect()
}
