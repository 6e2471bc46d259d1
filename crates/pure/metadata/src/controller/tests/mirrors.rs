use protocol::{
    ErrorCode,
    messages::{
        alter_configs::{self, AlterConfigsRequest},
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    types::LeaderEpoch,
};

use super::*;
use crate::{
    config::{Overrides, ResourceType, describe},
    controller::mirrors::MirrorPartitions,
    mirror::{MirrorConfig, TOPIC_CONFIG, TopicMirror, TopicState, config_name},
};

const OK: ErrorCode = ErrorCode::NONE;
const INVALID: ErrorCode = ErrorCode::INVALID_CONFIG;
const STALE: ErrorCode = ErrorCode::INVALID_UPDATE_VERSION;
const POLICY: ErrorCode = ErrorCode::POLICY_VIOLATION;

const SERVERS: (&str, Option<&str>) = ("bootstrap.servers", Some("old:9092"));
const JAAS: (&str, Option<&str>) = (
    "sasl.jaas.config",
    Some(r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="hunter2";"#),
);
const SECURED: [(&str, Option<&str>); 4] =
    [SERVERS, ("security.protocol", Some("SASL_SSL")), ("sasl.mechanism", Some("PLAIN")), JAAS];

type Changes<'a> = &'a [(&'a str, Option<&'a str>)];

fn resource(kind: ResourceType, name: &str, changes: Changes<'_>) -> AlterConfigsResource<'static> {
    let config = |(name, value): &(&str, Option<&str>)| AlterableConfig {
        name: (*name).to_owned().into(),
        config_operation: value.is_none().into(),
        value: value.map(|value| value.to_owned().into()),
    };
    let configs = changes.iter().map(config).collect();
    AlterConfigsResource { resource_type: kind.code(), resource_name: name.to_owned().into(), configs }
}

fn of_mirror(name: &str, changes: Changes<'_>) -> AlterConfigsResource<'static> {
    let mut resource = resource(ResourceType::Broker, "", changes);
    resource.configs.iter_mut().for_each(|config| config.name = config_name(name, &config.name.to_text()).into());
    resource
}

fn of_topic(name: &str, mirror: Option<&str>) -> AlterConfigsResource<'static> {
    resource(ResourceType::Topic, name, &[(TOPIC_CONFIG, mirror)])
}

impl World {
    /// The mirror `dr` with its topic `t`, and the ordinary topic `own`.
    fn mirroring() -> Self {
        let mut world = Self::up();
        assert_eq!(world.alter_one(of_mirror("dr", &[SERVERS])).0, OK);
        assert_eq!(world.create_mirrored("t", "name=dr,state=MIRRORING,revision=1"), OK);
        world.create(topic("own"));
        world
    }

    fn create_mirrored(&mut self, name: &str, mirror: &str) -> ErrorCode {
        self.create(with_configs(name, &[(TOPIC_CONFIG, Some(mirror))])).error_code
    }

    fn alter_all(&mut self, resources: Vec<AlterConfigsResource<'_>>) -> Vec<ErrorCode> {
        let response = self.ask(&IncrementalAlterConfigsRequest { resources, validate_only: false });
        response.responses.iter().map(|result| result.error_code).collect()
    }

    fn alter_one(&mut self, resource: AlterConfigsResource<'_>) -> (ErrorCode, String) {
        let response = self.ask(&IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false });
        let result = &response.responses[0];
        (result.error_code, result.error_message.as_ref().map(ToString::to_string).unwrap_or_default())
    }

    fn set_mirror(&mut self, topic: &str, mirror: &str) -> ErrorCode {
        self.alter_one(of_topic(topic, Some(mirror))).0
    }

    fn stop_t(&mut self) {
        assert_eq!(self.set_mirror("t", "name=dr,state=STOPPING,revision=2"), OK);
        assert_eq!(self.set_mirror("t", "name=dr,state=STOPPED,revision=3"), OK);
    }
}

#[test]
fn only_the_documented_transitions_pass_and_only_at_the_next_revision() {
    use TopicState::*;
    let allowed = [
        (None, Some(LogAlignment)),
        (Some(LogAlignment), Some(LogAlignment)),
        (Some(LogAlignment), Some(Mirroring)),
        (Some(LogAlignment), Some(Stopping)),
        (Some(LogAlignment), Some(Stopped)),
        (Some(Mirroring), Some(Mirroring)),
        (Some(Mirroring), Some(Paused)),
        (Some(Mirroring), Some(Stopping)),
        (Some(Paused), Some(Mirroring)),
        (Some(Paused), Some(Paused)),
        (Some(Paused), Some(Stopping)),
        (Some(Stopping), Some(Stopping)),
        (Some(Stopping), Some(Stopped)),
        (Some(Stopped), Some(LogAlignment)),
        (Some(Stopped), None),
        (None, None),
    ];
    let states = || TopicState::ALL.into_iter().map(Some).chain([None]);
    for (from, to) in states().flat_map(|from| states().map(move |to| (from, to))) {
        let old = from.map(|state| TopicMirror { revision: 5, ..TopicMirror::new("dr", state) });
        for revision in [0, 1, 5, 6, 7] {
            let new = to.map(|state| TopicMirror { revision, ..TopicMirror::new("dr", state) });
            let is_next = to.is_none() || revision == if from.is_some() { 6 } else { 1 };
            let passes = TopicMirror::check_next(old.as_ref(), new.as_ref()).is_ok();
            assert_eq!(passes, is_next && allowed.contains(&(from, to)), "{from:?} to {to:?} at {revision}");
        }
    }
}

#[test]
fn a_topic_keeps_its_mirror_and_source_until_it_has_stopped() {
    const ID: &str = "source.topic.id=AAAAAAAAAAAAAAAAAAAABw";
    let mut world = World::mirroring();
    world.alter_one(of_mirror("other", &[SERVERS]));
    for (value, expected) in [
        ("garbage".to_owned(), INVALID),
        (String::new(), INVALID),
        ("name=dr,state=PAUSED,revision=2,later=1".to_owned(), INVALID),
        ("name=other,state=PAUSED,revision=2".to_owned(), INVALID),
        (format!("name=dr,state=STOPPING,revision=2,{ID}"), INVALID),
        (format!("name=dr,state=PAUSED,revision=2,{ID}"), OK),
        (format!("name=dr,state=PAUSED,revision=2,{ID}"), OK),
        (format!("name=dr,state=STOPPING,revision=2,{ID}"), STALE),
        ("name=dr,state=STOPPING,revision=3".to_owned(), INVALID),
        (format!("name=dr,state=STOPPING,revision=3,{ID}"), OK),
        (format!("name=dr,state=STOPPED,revision=4,{ID}"), OK),
        (format!("name=other,state=LOG_ALIGNMENT,revision=5,{ID}"), INVALID),
        ("name=ghost,state=LOG_ALIGNMENT,revision=5".to_owned(), INVALID),
        ("name=other,state=LOG_ALIGNMENT,revision=5".to_owned(), OK),
    ] {
        assert_eq!(world.set_mirror("t", &value), expected, "{value}");
    }
}

#[test]
fn a_new_topic_starts_mirroring_in_a_mirror_that_runs() {
    let mut world = World::mirroring();
    world.alter_one(of_mirror("ended", &[SERVERS, ("phase", Some("stopped"))]));
    for (name, value, expected) in [
        ("u", "name=dr,state=STOPPED,revision=1", INVALID),
        ("u", "name=dr,state=MIRRORING,revision=2", INVALID),
        ("u", "name=dr,state=MIRRORING,revision=1,truncate=0:0:1", INVALID),
        ("u", "name=ghost,state=MIRRORING,revision=1", INVALID),
        ("u", "name=ended,state=MIRRORING,revision=1", POLICY),
        ("__remote_log_metadata", "name=dr,state=MIRRORING,revision=1", INVALID),
        ("u", "", OK),
    ] {
        assert_eq!(world.create_mirrored(name, value), expected, "{name} {value}");
    }
    assert_eq!(world.controller.image().configs.mirror_topics().collect::<Vec<_>>(), ["t"]);
}

#[test]
fn a_truncation_starts_the_leader_epoch_that_it_names() {
    let mut world = World::mirroring();
    for (revision, truncate, expected, epoch) in [
        (2, "0:5:0", STALE, 0),
        (2, "0:5:2", STALE, 0),
        (2, "0:-1:1", INVALID, 0),
        (2, "0:5:1;1:5:1", INVALID, 0),
        (2, "0:5:1", OK, 1),
        (3, "0:5:1", OK, 1),
        (4, "0:3:1", STALE, 1),
        (4, "0:3:2", OK, 2),
    ] {
        let value = format!("name=dr,state=MIRRORING,revision={revision},truncate={truncate}");
        let request =
            IncrementalAlterConfigsRequest { resources: vec![of_topic("t", Some(&value))], validate_only: true };
        assert_eq!(world.controller.incremental_alter_configs(&request).records, []);
        assert_eq!(world.set_mirror("t", &value), expected, "{value}");
        let partition = world.partition("t", 0);
        assert_eq!((partition.leader, partition.leader_epoch), (Some(NODE), LeaderEpoch(epoch)), "{value}");
    }
    assert_eq!(world.set_mirror("t", "name=dr,state=STOPPING,revision=5,truncate=0:0:3"), INVALID);
}

#[test]
fn a_partition_keeps_the_epoch_of_a_stop_through_a_canceled_failback_and_the_mirrors_deletion() {
    let mut world = World::mirroring();
    assert_eq!(world.partition("t", 0).mirror_stop_epoch, None);
    for (state, revision) in ["STOPPING", "STOPPING", "STOPPED", "LOG_ALIGNMENT", "STOPPED"].into_iter().zip(2..) {
        assert_eq!(world.set_mirror("t", &format!("name=dr,state={state},revision={revision}")), OK);
    }
    assert_eq!(world.alter_all(vec![of_mirror("dr", &[("bootstrap.servers", None)]), of_topic("t", None)]), [OK, OK]);
    let partition = world.partition("t", 0);
    assert_eq!((partition.leader, partition.leader_epoch), (Some(NODE), LeaderEpoch(1)));
    assert_eq!(partition.mirror_stop_epoch, Some(LeaderEpoch(1)));
    let record = partition.to_record(Uuid::ZERO, 0, world.controller.image().metadata_version());
    assert_eq!(record.mirror_stop_epoch, LeaderEpoch(1));
}

#[test]
fn only_the_manager_changes_partitions_and_copied_configs_of_a_read_only_topic() {
    let mut world = World::mirroring();
    let change = |changes: Changes<'_>| resource(ResourceType::Topic, "t", changes);
    let extend = |count| CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic { name: "t".into(), count, assignments: None }],
        timeout_ms: 1000,
        validate_only: false,
    };
    let (code, message) = world.alter_one(change(&[("retention.ms", Some("5"))]));
    assert!(code == POLICY && message.contains("'dr'"), "{message}");
    assert_eq!(world.ask(&extend(2)).results[0].error_code, POLICY);
    assert_eq!(world.ask(&MirrorPartitions(extend(2))).results[0].error_code, OK);
    assert_eq!(world.alter_one(change(&[("min.insync.replicas", Some("1"))])).0, OK);
    let stopping = (TOPIC_CONFIG, Some("name=dr,state=STOPPING,revision=2"));
    assert_eq!(world.alter_one(change(&[("retention.ms", Some("5")), stopping])).0, OK);
    assert_eq!(world.alter_one(change(&[("retention.ms", None), stopping])).0, POLICY);
    assert_eq!(world.set_mirror("t", "name=dr,state=STOPPED,revision=3"), OK);
    assert_eq!(world.alter_one(change(&[("retention.ms", None)])).0, OK);
    assert_eq!(world.ask(&extend(3)).results[0].error_code, OK);
}

#[test]
fn alter_configs_keeps_what_belongs_to_mirrors() {
    let mut world = World::mirroring();
    let copied = [("retention.ms", Some("5")), (TOPIC_CONFIG, Some("name=dr,state=MIRRORING,revision=2"))];
    world.alter_one(resource(ResourceType::Topic, "t", &copied));
    let before = world.controller.image().configs.clone();
    let min_isr = ("min.insync.replicas", Some("1"));
    let cases: [(_, _, Changes<'_>, _); 8] = [
        (ResourceType::Topic, "t", &[], OK),
        (ResourceType::Topic, "t", &copied, OK),
        (ResourceType::Topic, "t", &[("retention.ms", Some("6"))], POLICY),
        (ResourceType::Topic, "t", &[(TOPIC_CONFIG, Some("name=dr,state=PAUSED,revision=3"))], INVALID),
        (ResourceType::Topic, "own", &[(TOPIC_CONFIG, Some(""))], OK),
        (ResourceType::Broker, "", &[min_isr], OK),
        (ResourceType::Broker, "", &[min_isr, ("milena.mirror.dr.bootstrap.servers", SERVERS.1)], OK),
        (ResourceType::Broker, "", &[min_isr, ("milena.mirror.dr.bootstrap.servers", Some("new:1"))], INVALID),
    ];
    for (kind, name, configs, expected) in cases {
        let config = |&(name, value): &(&str, Option<&str>)| alter_configs::AlterableConfig {
            name: name.to_owned().into(),
            value: value.map(|value| value.to_owned().into()),
        };
        let configs = configs.iter().map(config).collect();
        let resource =
            alter_configs::AlterConfigsResource { resource_type: kind.code(), resource_name: name.into(), configs };
        let request = AlterConfigsRequest { resources: vec![resource], validate_only: false };
        assert_eq!(world.ask(&request).responses[0].error_code, expected, "{request:?}");
        assert_eq!(world.controller.image().configs, before, "{request:?}");
    }
}

#[test]
fn no_request_leaves_a_topic_without_its_mirror() {
    let mut world = World::mirroring();
    let delete = || of_mirror("dr", &[("bootstrap.servers", None)]);
    assert_eq!(world.alter_all(vec![delete(), of_topic("t", None)]), [POLICY, INVALID]);
    world.stop_t();
    assert_eq!(world.alter_all(vec![delete()]), [POLICY]);
    let (mut other, start) = (World::mirroring(), of_topic("own", Some("name=dr,state=LOG_ALIGNMENT,revision=1")));
    other.stop_t();
    assert_eq!(other.alter_all(vec![delete(), of_topic("t", None), start]), [POLICY, OK, OK]);
    assert_eq!(world.alter_all(vec![delete(), of_topic("t", None)]), [OK, OK]);
    assert!(!MirrorConfig::exists_in(world.controller.image()));
    assert_eq!(world.controller.image().configs.mirror_topics().count(), 0);
}

#[test]
fn invalid_settings_are_rejected_without_showing_a_secret() {
    const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
    let (oauth, token_file) = (format!("{OAUTH};"), format!(r#"{OAUTH} oauth.access.token.location="token";"#));
    let with_endpoint = |url| {
        vec![
            ("sasl.mechanism", Some("OAUTHBEARER")),
            (JAAS.0, Some(&*oauth)),
            ("sasl.oauthbearer.token.endpoint.url", Some(url)),
            ("sasl.oauthbearer.client.credentials.client.id", Some("a")),
            ("sasl.oauthbearer.client.credentials.client.secret", Some("hunter2")),
        ]
    };
    let kerberos = |options| {
        vec![("sasl.mechanism", Some("GSSAPI")), ("sasl.kerberos.service.name", Some("kafka")), (JAAS.0, Some(options))]
    };
    let cases = [
        (vec![], ""),
        (with_endpoint("https://idp.example/token"), ""),
        (vec![("ssl.keystore.password", Some("${file:secrets:password}"))], ""),
        (kerberos(r#"com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab=k principal=p;"#), ""),
        (vec![("bootstrap.servers", None)], "HOST:PORT"),
        (vec![("bootstrap.servers", Some("old"))], "HOST:PORT"),
        (vec![("bootstrap.servers", Some("${env:HOST}:1"))], "only ssl.* and sasl.*"),
        (vec![("topics.include", Some("("))], "invalid pattern"),
        (vec![("topics.includes", Some("a"))], "unknown setting topics.includes"),
        (vec![("hunter2", Some(""))], "unknown setting"),
        (vec![("sasl.mechanism", Some("PLAIN,password=hunter2"))], "not shown"),
        (vec![("sasl.mechanism", Some("UNKNOWN"))], "expected PLAIN"),
        (vec![("security.protocol", Some("SSL"))], "has no effect"),
        (vec![("sasl.login.callback.handler.class", Some("com.example.Handler"))], "plugins"),
        (vec![(JAAS.0, None)], "is required"),
        (vec![(JAAS.0, Some("hunter2"))], "sasl.jaas.config"),
        (vec![("ssl.keystore.password", Some("hunter2"))], "ssl.keystore.location"),
        (with_endpoint("file:token"), "never from a file"),
        (with_endpoint("http://idp.example/token"), "https://"),
        (vec![("sasl.mechanism", Some("OAUTHBEARER")), (JAAS.0, Some(&*token_file))], "cannot use the option"),
        (kerberos("com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true;"), "keyTab"),
        (kerberos("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true principal=p;"), "keyTab"),
    ];
    for (changes, expected) in cases {
        let mut all = SortedMap::from(SECURED);
        all.extend(changes.iter().copied());
        let (code, message) = World::up().alter_one(of_mirror("dr", &all.into_iter().collect::<Vec<_>>()));
        assert_eq!(code, if expected.is_empty() { OK } else { INVALID }, "{changes:?}: {message}");
        assert!(message.contains(expected) && !message.contains("hunter2"), "{changes:?}: {message}");
    }
    for name in ["", "a,b", "a=b", &"a".repeat(65)] {
        assert_eq!(World::up().alter_one(of_mirror(name, &[SERVERS])).0, INVALID, "{name}");
    }
    let per_broker = AlterConfigsResource { resource_name: "1".into(), ..of_mirror("dr", &[SERVERS]) };
    assert_eq!(World::up().alter_one(per_broker).0, INVALID);
}

#[test]
fn stored_credentials_are_hidden_and_never_redirected() {
    let mut world = World::up();
    assert_eq!(world.alter_one(of_mirror("dr", &SECURED)).0, OK);
    let described = describe::describe_cluster_default(MirrorConfig::defaults(world.controller.image()).unwrap());
    let value = |key| described.iter().find(|entry| entry.name == config_name("dr", key)).unwrap().value.as_deref();
    assert_eq!((value(SERVERS.0), value(JAAS.0)), (SERVERS.1, None));
    assert!(!format!("{described:?}").contains("hunter2"));
    for change in [
        ("bootstrap.servers", Some("new:9092")),
        ("ssl.endpoint.identification.algorithm", Some("")),
        ("ssl.endpoint.identification.algorithm", None),
        ("ssl.truststore.location", Some("other.jks")),
        ("ssl.truststore.location", None),
        ("security.protocol", Some("SASL_PLAINTEXT")),
        ("sasl.mechanism", Some("SCRAM-SHA-256")),
    ] {
        let (code, message) = world.alter_one(of_mirror("dr", &[change]));
        assert!(code == INVALID && message.contains("set sasl.jaas.config again"), "{change:?}: {message}");
        assert_eq!(world.alter_one(of_mirror("dr", &[change, JAAS])).0, OK, "{change:?}");
    }
    assert_eq!(world.alter_one(of_mirror("dr", &[("topics.include", Some("a"))])).0, OK);
}

#[test]
fn the_source_cluster_id_is_set_once() {
    let mut world = World::mirroring();
    for (value, expected) in [(Some("a"), OK), (Some("a"), OK), (Some("b"), INVALID), (None, INVALID)] {
        assert_eq!(world.alter_one(of_mirror("dr", &[("source.cluster.id", value)])).0, expected, "{value:?}");
    }
    assert_eq!(world.alter_one(of_mirror("deleted", &[("source.cluster.id", Some("a"))])).0, INVALID);
}

#[test]
fn a_broker_without_mirrors_never_meets_a_read_only_topic() {
    let mut world = World::mirroring();
    let old = BrokerRegistrationRequest { features: features::supported(false), ..registration_of(2, 1) };
    let register = |world: &World| world.controller.register_broker(&old, Former::Gone, Offset(world.log_end));
    assert_eq!(register(&world).unwrap_err().code(), ErrorCode::UNSUPPORTED_VERSION);
    world.stop_t();
    assert_eq!(register(&world).unwrap_err().code(), ErrorCode::UNSUPPORTED_VERSION);
    assert_eq!(world.alter_one(of_mirror("dr", &[(crate::mirror::keys::PHASE, Some("stopped"))])).0, OK);
    let registered = register(&world).unwrap();
    world.apply(registered);
    assert_eq!(world.set_mirror("t", "name=dr,state=LOG_ALIGNMENT,revision=4"), INVALID);
    assert_eq!(world.alter_one(of_mirror("dr", &[(crate::mirror::keys::PHASE, Some("active"))])).0, INVALID);
    assert_eq!(world.alter_one(of_mirror("other", &[SERVERS])).0, INVALID);
}

#[test]
fn an_existing_mirror_moves_the_producer_ids_once_with_its_next_change() {
    let mut world = World::mirroring();
    let image = world.controller.image().clone();
    world.controller = Controller::resume(NODE.0, Overrides::new(), image).with_cluster_id("west");
    let start = crate::controller::producer_ids::own_range_start("west");
    let next_id = |world: &World| world.controller.image().next_producer_id.map(|next| next.id);
    assert_eq!(next_id(&world), None);
    assert_eq!(world.alter_one(of_topic("t", Some("name=dr,state=STOPPING,revision=2"))).0, OK);
    assert_eq!(next_id(&world), Some(start));
    let outcome = world.controller.allocate_producer_ids(NODE, world.epoch(1)).unwrap();
    assert_eq!(world.apply(outcome), start..start + 1000);
    assert_eq!(world.alter_one(of_topic("t", Some("name=dr,state=STOPPED,revision=3"))).0, OK);
    assert_eq!(next_id(&world), Some(start + 1000));
}
