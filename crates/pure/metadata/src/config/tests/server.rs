use crate::config::properties::Properties;
use crate::config::server::{About, Dev, SecurityProtocol, ServerConfigError};
use crate::config::topic::{Compression, Durability, RecordValidation};
use crate::config::value::Address;
use crate::config::{BrokerLayers, Notice, Overrides, ServerConfig, TopicConfig};

/// The minimum that a node needs.
const BASE: &str = "\
process.roles=broker,controller
node.id=3
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=localhost:9093
";

fn read(more: &str) -> Result<(ServerConfig, Vec<Notice>), Vec<String>> {
    let properties = Properties::parse(&format!("{BASE}{more}")).expect("well-formed");
    let (result, notices) = ServerConfig::from_properties(&properties);
    let told = |errors: Vec<ServerConfigError>| errors.iter().map(ToString::to_string).collect();
    result.map(|config| (config, notices)).map_err(told)
}

/// The notices about a file that is accepted.
fn told(more: &str) -> Vec<String> {
    read(more).expect("a good file").1.iter().map(ToString::to_string).collect()
}

/// The names that have no effect, in the order of the file.
fn without_effect(more: &str) -> Vec<String> {
    let mut notices = read(more).expect("a good file").1;
    notices.retain(|notice| notice.about == About::WithoutEffect);
    notices.into_iter().map(|notice| notice.name).collect()
}

fn config(more: &str) -> ServerConfig {
    read(more).expect("a good file").0
}

/// The configs of a topic that sets none itself.
pub(super) fn topic_defaults(config: &ServerConfig) -> TopicConfig {
    TopicConfig::new(BrokerLayers::of_file(&config.file), &Overrides::new())
}

/// Checks that a file is refused with one error that contains the text.
fn refused(more: &str, why: &str) {
    let errors = read(more).expect_err(more);
    assert!(errors.len() == 1 && errors[0].contains(why), "{more}\n{errors:?}\n{why}");
}

#[test]
fn a_minimal_file_gives_kafkas_defaults() {
    let (config, notices) = read("").expect("a good file");
    assert_eq!(notices, []);
    assert_eq!((config.node_id, config.log_dirs[0].as_str()), (3, "/tmp/kafka-logs"));
    assert_eq!(config.metadata_log_dir, config.log_dirs[0]);
    assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://:9092");
    assert_eq!(config.advertised_listeners, config.listeners);
    assert_eq!(config.controller_listeners[0].to_string(), "CONTROLLER://:9093");
    assert_eq!(config.controller_listeners[0].protocol, SecurityProtocol::Plaintext);
    assert_eq!(config.inter_broker_listener_name, "PLAINTEXT");
    assert_eq!(config.network.socket_request_max_bytes, 104_857_600);
    assert_eq!(config.network.queued_max_request_bytes, None);
    assert_eq!(config.groups.offsets_retention_ms, 7 * 24 * 3_600_000);
    let defaults = topic_defaults(&config);
    assert_eq!(defaults.retention_ms, 7 * 24 * 3_600_000);
    assert_eq!(defaults.segment_ms, 7 * 24 * 3_600_000);
    assert_eq!(defaults.flush_ms, i64::MAX);
    assert_eq!(defaults.compression, Compression::Producer);
    assert_eq!(defaults.durability, Durability::Auto);
    assert_eq!(defaults.record_validation, RecordValidation::Walk);
    assert_eq!(config.http_listener, None);
}

#[test]
fn a_typing_error_is_refused_with_its_line_and_the_name_that_was_meant() {
    refused("log.retention.hour=1", "line 6: unknown config log.retention.hour; did you mean log.retention.hours?");
    for (name, meant) in [
        ("Log.Dirs", "log.dirs"),
        ("log_retention_hours", "log.retention.hours"),
        ("listener.name.internal.ssl.keystore.loction", "ssl.keystore.location"),
        ("authorizer.class.names", "authorizer.class.name"),
        ("min.insync.replica", "min.insync.replicas"),
    ] {
        refused(&format!("{name}=2"), &format!("unknown config {name}; did you mean {meant}?"));
    }
    refused("milena.nonsense=yes", "line 6: unknown config milena.nonsense");
}

#[test]
fn a_topics_config_is_refused_in_a_brokers_file_with_the_name_it_has_there() {
    refused(
        "retention.ms=1",
        "line 6: retention.ms is a topic config; to apply it to every topic, set log.retention.ms",
    );
    refused("cleanup.policy=compact", "set log.cleanup.policy");
    assert!(told("remote.storage.enable=true")[0].ends_with("it is a topic config; set it on the topic"));
}

#[test]
fn what_kafka_has_removed_is_taken_with_what_became_of_it() {
    let file = "zookeeper.connect=zk:2181/kafka\ninter.broker.protocol.version=3.6\nlog.message.format.version=3.0\n\
                advertised.host.name=a\nport=9092\npassword.encoder.secret=x";
    let expected = [
        "line 6: zookeeper.connect: no effect since Apache Kafka 4.0; ZooKeeper is no longer used",
        "line 7: inter.broker.protocol.version: no effect since Apache Kafka 4.0; replaced by the cluster's \
         metadata.version",
        "line 8: log.message.format.version: no effect since Apache Kafka 4.0; only one record format is supported",
        "line 9: advertised.host.name: no effect since Apache Kafka 3.0; use advertised.listeners",
        "line 10: port: no effect since Apache Kafka 3.0; use listeners",
        "line 11: password.encoder.secret: no effect since Apache Kafka 4.0; the metadata log stores passwords \
         unencrypted",
    ];
    assert_eq!(told(file), expected);
}

/// Names as they are in the files of other products, plugins and operators.
#[test]
fn names_of_others_keep_no_node_from_starting() {
    let names = [
        "confluent.license.topic.replication.factor",
        "confluent.metadata.topic.replication.factor",
        "confluent.support.metrics.enable",
        "confluent.balancer.enable",
        "confluent.metrics.reporter.topic.replicas",
        "confluent.schema.registry.url",
        "cruise.control.metrics.reporter.bootstrap.servers",
        "cruise.control.metrics.topic.replication.factor",
        "opa.authorizer.url",
        "strimzi.authorization.token.endpoint.uri",
        "aiven.acl.authorizer.configuration",
        "client.quota.callback.static.produce",
        "listener.name.external.my.plugin.key",
        "bootstrap.servers",
    ];
    let file: String = names.iter().map(|name| format!("{name}=1\n")).collect();
    let (_, notices) = read(&file).expect("a good file");
    let unknown = notices.iter().filter(|notice| matches!(notice.about, About::Unknown { .. }));
    assert_eq!(unknown.map(|notice| notice.name.as_str()).collect::<Vec<_>>(), names);
}

#[test]
fn every_problem_is_told_at_once() {
    let file = "num.partitions=0\nlog.dir.=1\nauthorizer.class.name=org.acme.Guard\nlog.roll.ms=0\nbroker.id=4";
    let errors = read(file).expect_err("bad");
    assert_eq!(errors.len(), 5, "{errors:?}");
    assert_eq!(errors[0], "line 6: Invalid value 0 for configuration num.partitions: Value must be at least 1");
    assert!(errors[1].starts_with("line 7: unknown config log.dir.; did you mean log.dir?"), "{errors:?}");
    for part in ["authorizer.class.name", "log.roll.ms must be", "node.id and broker.id"] {
        assert!(errors[2..].iter().any(|error| error.contains(part)), "{part}: {errors:?}");
    }
}

#[test]
fn a_wrong_value_brings_no_complaint_about_a_missing_one() {
    refused("node.id=one", "line 6: Invalid value one for configuration node.id");
    refused("process.roles=worker", "line 6: Invalid value worker for configuration process.roles");
    refused("log.dirs=", "line 6: Configuration 'log.dirs' must not be empty");
}

/// Brokers of a ZooKeeper cluster could have this value, and got their ids from ZooKeeper.
#[test]
fn a_broker_id_that_is_no_node_id_is_refused() {
    let file = BASE.replace("node.id=3", "broker.id=-1");
    let errors = ServerConfig::from_properties(&Properties::parse(&file).expect("well-formed")).0.expect_err("no id");
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    assert_eq!(errors, ["line 2: Invalid value -1 for configuration node.id: Value must be at least 0"]);
    refused("node.id=-1\nbroker.id=-1", "line 6: Invalid value -1 for configuration node.id");
}

#[test]
fn a_comment_behind_a_value_belongs_to_it() {
    let why =
        "String must be one of: compact, delete; the text after # is part of the value; put comments on their own line";
    refused("log.cleanup.policy=delete   # gone after a week", why);
    refused("log.message.timestamp.type=LogAppendTime  # our clock", "the text after #");
    refused("log.retention.hours=24 # a day", "Not a number of type INT; the text after #");
    refused("log.retention.hours='24'", "Not a number of type INT; the quotes are part of the value; remove them");
    let told = told("broker.rack=a#1\nlog.dirs=/data  # the large disk");
    let expected = "line 7: log.dirs: the text after # is part of the value; put comments on their own line";
    assert_eq!(told, [expected]);
}

#[test]
fn what_apache_kafka_reads_otherwise_is_told() {
    let told = told("broker.rack=Gen\u{e8}ve\nssl.key.password=p\u{e8}re\n# \u{e8}");
    assert_eq!(told[0], "line 6: broker.rack: read as Gen\u{e8}ve; Apache Kafka reads Gen\u{c3}\u{a8}ve");
    assert!(!told.iter().any(|notice| notice.contains("p\u{e8}re")), "a secret: {told:?}");
}

#[test]
fn what_has_no_effect_yet_is_told_only_if_it_was_changed() {
    let file = "num.io.threads=16\nsasl.login.retry.backoff.ms=100\nmetric.reporters=my.Reporter\n\
                transaction.state.log.load.buffer.size=1\nlistener.name.plaintext.max.connections=7\n\
                listener.name.plaintext.num.io.threads=7";
    let expected = ["metric.reporters", "listener.name.plaintext.num.io.threads"];
    assert_eq!(without_effect(file), expected);
    let told = told("log.cleanup.policy=compact\nbroker.heartbeat.interval.ms=9000");
    assert_eq!(told.len(), 1, "{told:?}");
    assert!(told[0].starts_with("broker.heartbeat.interval.ms: 9000 is more than half"), "{told:?}");
}

#[test]
fn what_milena_lacks_is_never_called_unknown() {
    let file = "super.users=User:admin\nallow.everyone.if.no.acl.found=true\nrsm.config.chunk.size=1\n\
                rlmm.config.remote.log.metadata.consume.wait.ms=1\nmetrics.jmx.include=kafka.*\n\
                config.providers.env.class=org.acme.Env";
    let told = told(file);
    assert_eq!(told.len(), 6);
    assert_eq!(
        told[0],
        "line 6: super.users: used only by the authorizer; without authorizer.class.name, every client has full access"
    );
    assert!(told[..5].iter().all(|notice| notice.contains(": used only by ")), "{told:?}");
    assert!(told[5].contains(": specifies a plugin"), "{told:?}");
    let errors = read("super.users=User:admin\nauthorizer.class.name=org.acme.Guard").expect_err("nobody would guard");
    assert!(errors.len() == 1 && errors[0].contains("authorizer.class.name must be org.apache.kafka"), "{errors:?}");
}

#[test]
fn what_a_promise_depends_on_is_refused_unless_at_its_default() {
    refused("remote.log.storage.system.enable=true", "requires a remote storage location");
    refused(
        "remote.log.storage.manager.class.name=org.acme.Store\nmilena.remote.storage=/a",
        "Milena does not support plugins",
    );
    let aiven = "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager\n\
                 rsm.config.storage.s3.bucket.name=b\nrsm.config.key.prefix=k/\n";
    refused(aiven, "set milena.remote.storage=s3://b/k and");
    refused(&format!("{aiven}milena.remote.storage=s3://b"), "set milena.remote.storage=s3://b/k and");
    let aiven = format!("{aiven}milena.remote.storage=s3://b/k/\n");
    assert_eq!(config(&aiven).remote_layout, crate::config::server::RemoteLayout::Aiven);
    let s3 = config(&format!("{aiven}rsm.config.storage.s3.region=r\nrsm.config.storage.s3.endpoint.url=e"));
    assert_eq!((s3.remote_region.as_deref(), s3.remote_endpoint.as_deref()), (Some("r"), Some("e")));
    refused(&format!("{aiven}rsm.config.compression.enabled=true"), "compressed");
    refused(&format!("{aiven}rsm.config.encryption.enabled=TRUE"), "encrypted");
    refused(&aiven.replace("prefix=k/", "prefix=k"), "end with /");
    refused("milena.remote.storage=hdfs://host/archive", "s3://bucket/prefix");
    refused("milena.remote.storage=s3://", "must specify a bucket");
    refused("milena.remote.storage=s3://bucket/../other", "relative");
    refused("log.dirs=/data\nmilena.remote.storage=/data/archive-1", "must not be inside the log directory");
    refused("create.topic.policy.class.name=org.acme.Policy", "remove the line");
    refused("group.share.persister.class.name=org.acme.Persister", "DefaultStatePersister or unset");
    let guarded = "super.users=User:a\nallow.everyone.if.no.acl.found=false\n\
                   authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    assert!(told(guarded).is_empty(), "both count");
    let told = told(&guarded.replace("User:a", "User:a; User:ANONYMOUS"));
    assert!(told.len() == 1 && told[0].contains("listener without authentication"), "{told:?}");
    config("remote.log.storage.system.enable=false\nauthorizer.class.name=\nlog.dirs=/data");
}

#[test]
fn the_remote_store_is_a_folder_or_a_bucket_by_our_config_or_by_kafkas() {
    let kafkas = "remote.log.storage.system.enable=true\nrsm.config.dir=/mnt/archive\n\
                  remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage";
    assert_eq!(config(kafkas).remote_storage.as_deref(), Some("/mnt/archive"));
    assert_eq!(config("milena.remote.storage=/mnt/archive").remote_storage.as_deref(), Some("/mnt/archive"));
    assert_eq!(config("rsm.config.dir=/mnt/archive").remote_storage, None);
    let prefixed = "remote.log.storage.system.enable=true\nremote.log.storage.manager.impl.prefix=rsm.config.nfs.\n\
                    rsm.config.nfs.dir=/mnt/archive";
    assert_eq!(config(prefixed).remote_storage.as_deref(), Some("/mnt/archive"));
    for url in ["s3://bucket", "s3://bucket/a/b/", "gs://bucket/a", "az://container/a"] {
        assert_eq!(config(&format!("milena.remote.storage={url}")).remote_storage.as_deref(), Some(url));
    }
}

#[test]
fn the_remote_log_metadata_topic_has_as_many_partitions_as_kafkas_configs_say() {
    let numbers = |file: &str| {
        let config = config(file);
        (config.remote_metadata_partitions, config.remote_metadata_replicas)
    };
    assert_eq!(numbers(""), (50, 3));
    let topic = "rlmm.config.remote.log.metadata.topic";
    assert_eq!(numbers(&format!("{topic}.num.partitions=5\n{topic}.replication.factor=1")), (5, 1));
    refused(&format!("{topic}.num.partitions=0"), "must be a number from 1");
}

#[test]
fn logs_are_in_one_directory_or_in_several_and_metadata_in_one_of_them_or_in_another() {
    let dirs = |more: &str| {
        let config = config(more);
        (config.log_dirs.join(" "), config.metadata_log_dir.clone(), config.all_log_dirs().join(" "))
    };
    let expect = |logs: &str, metadata: &str, all: &str| (logs.to_owned(), metadata.to_owned(), all.to_owned());
    assert_eq!(dirs("log.dir=/x\nlog.dirs=/a,/b"), expect("/a /b", "/a", "/a /b"));
    assert_eq!(dirs("log.dir=/a,/b\nmetadata.log.dir=/b"), expect("/a /b", "/b", "/b /a"));
    assert_eq!(dirs("log.dirs=/a,/b\nmetadata.log.dir=/m"), expect("/a /b", "/m", "/m /a /b"));
    assert_eq!(dirs("log.dirs=/a,/b,/a"), expect("/a /b", "/a", "/a /b"));
}

#[test]
fn a_file_as_apache_kafka_ships_it_starts_a_node() {
    let file = "\
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
inter.broker.listener.name=PLAINTEXT
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
transaction.state.log.replication.factor=1
log.retention.hours=168";
    let config = config(file);
    assert_eq!(config.log_dirs, ["/tmp/kraft-combined-logs"]);
    assert_eq!(config.advertised_controller_listeners[0].to_string(), "CONTROLLER://localhost:9093");
    assert!(without_effect(file).is_empty());
}

#[test]
fn each_listener_has_a_security_protocol() {
    refused("listeners=SSL://:9092,CONTROLLER://:9093", "no security protocol is defined for listener CONTROLLER");
    refused("listener.security.protocol.map=A:TLS", "TLS is not a security protocol");
    let map = "listener.security.protocol.map=CLIENTS:SASL_SSL,CONTROLLER:SSL\n";
    let listeners = "listeners=CLIENTS://:9092,CONTROLLER://:9093\ninter.broker.listener.name=CLIENTS\n";
    let config = config(&format!("{BASE}{map}{listeners}"));
    assert!(config.inter_broker_protocol().has_tls() && config.controller_protocol.has_tls());
}

#[test]
fn each_listener_can_have_rules_for_the_subjects_of_certificates() {
    let config = config(
        "listeners=PARTNERS://:9092,INSIDE://:9094,CONTROLLER://:9093\ninter.broker.listener.name=INSIDE\n\
         listener.security.protocol.map=PARTNERS:SSL,INSIDE:SSL,CONTROLLER:PLAINTEXT\n\
         ssl.principal.mapping.rules=RULE:^CN=([^,]+).*$/$1/\n\
         listener.name.partners.ssl.principal.mapping.rules=DEFAULT\n",
    );
    let names = ["INSIDE", "PARTNERS"].map(|listener| config.ssl_principals[listener].apply("CN=admin,O=Partner"));
    assert_eq!(names.map(Option::unwrap), ["admin", "CN=admin,O=Partner"]);
}

#[test]
fn listeners_are_checked_against_each_other() {
    refused("listeners=PLAINTEXT://:9092,CONTROLLER://:9092", "must have a different port");
    refused("listeners=PLAINTEXT://:9092,plaintext://:9094,CONTROLLER://:9093", "must have a different name");
    refused("listeners=CONTROLLER://:9093", "there must be a listener for clients");
    refused("controller.listener.names=OTHER", "controller.listener.names must contain");
    refused("listeners=PLAINTEXT:9092,CONTROLLER://:9093", "expected NAME://host:port");
    refused("listeners=PLAINTEXT://:99999,CONTROLLER://:9093", "99999 in PLAINTEXT://:99999 is not a valid port");
    refused("listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093", "cannot be advertised");
    refused("advertised.listeners=ELSEWHERE://a:1", "no security protocol is defined for listener ELSEWHERE");
    refused("inter.broker.listener.name=CONTROLLER", "must be one of the advertised listeners, PLAINTEXT");
    config("listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://[::1]:9092");
    config("listeners=PLAINTEXT://:0,CONTROLLER://:0");
}

#[test]
fn clients_are_told_what_the_file_advertises() {
    let more = "listeners=IN://0.0.0.0:9092,OUT://0.0.0.0:9095,CONTROLLER://0.0.0.0:9093\n\
                advertised.listeners=IN://broker.internal:9092,OUT://[2001:db8::1]:19095\n\
                listener.security.protocol.map=IN:PLAINTEXT,OUT:plaintext,CONTROLLER:PLAINTEXT\n\
                inter.broker.listener.name=in\ncontroller.quorum.voters=3@ctl.internal:9093";
    let config = config(more);
    let told: Vec<_> = config.advertised_listeners.iter().map(ToString::to_string).collect();
    assert_eq!(told, ["IN://broker.internal:9092", "OUT://[2001:db8::1]:19095"]);
    assert_eq!(config.inter_broker_listener_name, "IN");
    assert_eq!(config.advertised_controller_listeners[0].to_string(), "CONTROLLER://ctl.internal:9093");
}

#[test]
fn rules_between_configs_are_kafkas() {
    refused("node.id=3\nbroker.id=4", "node.id and broker.id must be the same");
    refused("controller.quorum.voters=4@a:1", "controller.quorum.voters must contain this node");
    refused("controller.quorum.bootstrap.servers=", "controller.quorum.voters is required");
    refused("log.retention.ms=0", "log.retention.ms must be -1 (forever) or at least 1");
    refused("log.roll.ms=0", "log.roll.ms must be at least 1");
    refused("queued.max.request.bytes=1000", "must be at least socket.request.max.bytes");
    refused("max.connections.per.ip=0", "can be 0 only if");
    refused("replica.socket.timeout.ms=100", "replica.socket.timeout.ms must be at least");
    refused("group.coordinator.rebalance.protocols=consumer", "must contain classic");
    refused("milena.http.listener=nowhere", "must be host:port");
    refused("milena.http.listener=9100", "must be host:port or :port");
    refused("log.cleaner.min.compaction.lag.ms=2\nlog.cleaner.max.compaction.lag.ms=1", "must be at most");
    let errors = ServerConfig::from_properties(&Properties::default()).0.expect_err("empty");
    for missing in ["process.roles is missing", "node.id is missing", "controller.listener.names must contain"] {
        assert!(errors.iter().any(|error| error.to_string().contains(missing)), "{missing}: {errors:?}");
    }
}

#[test]
fn a_console_without_logins_needs_a_broker_without_them() {
    let web = config("milena.web.listener=:8081\nmilena.web.hosts=a,b").web.unwrap();
    assert_eq!((web.listener.port, web.hosts.len(), web.read_rate), (8081, 2, 67_108_864));
    assert_eq!(config("").web, None);
    refused("milena.web.listener=8081", "milena.web.listener must be host:port or :port");
    let acls = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:a\n";
    assert_eq!(web.anonymous, None, "it depends on the address");
    let secured = format!("{acls}milena.web.listener=:8081\nmilena.web.proxies=10.1.0.0/16,::1\n");
    let web = config(&secured).web.unwrap();
    assert_eq!(web.anonymous.unwrap().to_string(), "none");
    let is_proxy = |address: &str| web.proxies.iter().any(|one| one.contains(address.parse().unwrap()));
    assert_eq!(
        ["10.1.9.9", "::ffff:10.1.0.1", "::1", "10.2.0.0", "::2"].map(is_proxy),
        [true, true, true, false, false]
    );
    refused(&format!("{secured}milena.web.anonymous=changes"), "changes also requires pages");
    refused(&format!("{secured}milena.web.session.key=short"), "at least 32 characters");
    refused(&format!("{secured}milena.web.oidc.issuer=https://idp"), "milena.web.oidc.client.id");
    refused(&format!("{secured}milena.web.anonymous=schema"), "specify none, or a list");
}

#[test]
fn the_http_listener_needs_no_host() {
    let listener = |text| config(&format!("milena.http.listener={text}")).http_listener.unwrap();
    assert_eq!((listener(":9100").host, listener(":9100").port), (String::new(), 9100));
    assert_eq!(listener("[::1]:9100").host, "::1");
}

#[test]
fn coarser_units_count_while_finer_ones_are_unset() {
    let retention = |more| topic_defaults(&config(more)).retention_ms;
    assert_eq!(retention("log.retention.hours=2"), 7_200_000);
    assert_eq!(retention("log.retention.hours=2\nlog.retention.minutes=3"), 180_000);
    assert_eq!(retention("log.retention.minutes=3\nlog.retention.ms=4"), 4);
    assert_eq!(retention("log.retention.hours=-1"), -1);
    assert_eq!(topic_defaults(&config("log.roll.hours=2")).segment_ms, 7_200_000);
    assert_eq!(topic_defaults(&config("log.flush.scheduler.interval.ms=9")).flush_ms, 9);
}

#[test]
fn what_came_from_the_command_line_has_no_line() {
    let mut properties = Properties::parse(BASE).expect("well-formed");
    properties.set("node.id", "9");
    assert_eq!(ServerConfig::from_properties(&properties).0.expect("good").node_id, 9);
    properties.set("milena.nonsense", "9");
    let errors = ServerConfig::from_properties(&properties).0.expect_err("unknown");
    assert_eq!(errors[0].to_string(), "unknown config milena.nonsense");
}

#[test]
fn a_development_node_needs_no_file() {
    let dev = |host: &str, port| Dev {
        host: host.to_owned(),
        port,
        advertised: None,
        data_dir: "./milena-data".to_owned(),
        http: Some(Address { host: "127.0.0.1".to_owned(), port: 0 }),
    };
    let config = ServerConfig::dev(&dev("127.0.0.1", 9092)).expect("good");
    assert_eq!(config.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
    assert_eq!(config.controller_listeners[0].to_string(), "CONTROLLER://127.0.0.1:9093");
    assert_eq!(config.log_dirs, ["./milena-data"]);
    assert_eq!(BrokerLayers::of_file(&config.file).int("offsets.topic.replication.factor"), 1);
    assert_eq!(config.groups.initial_rebalance_delay_ms, 0);
    let free = ServerConfig::dev(&dev("::1", 0)).expect("good");
    assert_eq!((free.listeners[0].port, free.controller_listeners[0].port), (0, 0));
    let everywhere = ServerConfig::dev(&dev("0.0.0.0", 9092)).expect("good");
    assert_eq!(everywhere.advertised_listeners[0].host, "", "the machine's own name");
    assert!(ServerConfig::dev(&dev("127.0.0.1", 65535)).is_err());
}

#[test]
fn no_password_is_in_the_debug_text() {
    let config = config("ssl.key.password=hunter2\nlistener.name.a.ssl.key.password=hunter3");
    let text = format!("{config:?}");
    assert!(text.contains("node_id: 3") && !text.contains("hunter"), "{text}");
}

#[test]
fn a_suggested_name_comes_with_the_converted_value() {
    refused("log.retention.s=60", "did you mean log.retention.ms=60000?");
}

#[test]
fn single_sign_on_configs_without_an_issuer_cause_a_warning() {
    let listener = "milena.web.listener=:8081\n";
    let provider = "milena.web.oidc.issuer=https://idp.example\nmilena.web.oidc.client.id=console\n";
    for name in ["client.secret", "name", "principal.claim", "scope"].map(|name| format!("milena.web.oidc.{name}")) {
        let warnings = told(&format!("{listener}{name}=hush"));
        assert!(matches!(&warnings[..], [one] if one.contains(&name) && one.contains("issuer")), "{warnings:?}");
        assert!(!warnings[0].contains("hush"));
        for harmless in [format!("{listener}{name}="), format!("{listener}{provider}{name}=hush")] {
            assert_eq!(told(&harmless), [""; 0]);
        }
    }
}
