use protocol::messages::create_topics::CreatableTopicConfig;

use super::*;
use crate::{
    controller::brokers::RegisterBrokerError,
    image::{ControllerRegistration, SupportedFeatures},
    racks::MIN_INSYNC_RACKS,
};

fn kafka() -> SupportedFeatures {
    features::supported(false)
}

/// Registers a new incarnation of broker 2. Returns the names of the configs that are appended again.
fn register(world: &mut World, features: SupportedFeatures) -> Result<Vec<String>, RegisterBrokerError> {
    let request = BrokerRegistrationRequest { features, ..registration_of(2, world.log_end as u8) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end))?;
    let restated = outcome.records.iter().filter_map(|record| match record {
        MetadataRecord::Config(config) => Some(config.name.to_string()),
        _ => None,
    });
    let restated = restated.collect();
    world.apply(outcome);
    Ok(restated)
}

fn register_voter(world: &mut World, features: SupportedFeatures) {
    let (incarnation_id, listeners) = (Uuid([3; 16]), Vec::new());
    let voter = ControllerRegistration { id: 3, incarnation_id, zk_migration_ready: false, listeners, features };
    world.apply(world.controller.register_controller(&voter));
}

/// The results of requiring two racks in each of the three ways.
fn require_racks(world: &mut World) -> [ErrorCode; 3] {
    let configs = vec![CreatableTopicConfig { name: MIN_INSYNC_RACKS.into(), value: Some("2".into()) }];
    let new =
        CreatableTopic { name: "new".into(), num_partitions: 1, replication_factor: 1, configs, ..Default::default() };
    [
        world.set_config(2, "t", MIN_INSYNC_RACKS, Some("2")),
        world.set_config(4, "", MIN_INSYNC_RACKS, Some("2")),
        world.create(new).error_code,
    ]
}

fn world() -> World {
    let mut world = World::up();
    world.create_on("t", &[&[1]]);
    world
}

#[test]
fn racks_cannot_be_required_until_every_broker_and_voter_supports_them() {
    let mut world = world();
    register(&mut world, kafka()).unwrap();
    assert_eq!(require_racks(&mut world), [ErrorCode::INVALID_CONFIG; 3], "a fenced Kafka broker");
    assert_eq!(world.set_config(2, "t", MIN_INSYNC_RACKS, Some("1")), ErrorCode::NONE);

    let mut released = kafka();
    released.insert("milena.mirror.version".into(), 0..=1);
    register(&mut world, released).unwrap();
    world.controller.note_voters([1, 3]);
    assert_eq!(require_racks(&mut world), [ErrorCode::INVALID_CONFIG; 3], "an unregistered voter");
    register_voter(&mut world, kafka());
    assert_eq!(require_racks(&mut world), [ErrorCode::INVALID_CONFIG; 3], "a Kafka voter");
    world.controller.note_voters([1]);
    assert_eq!(require_racks(&mut world), [ErrorCode::NONE; 3]);
}

#[test]
fn a_kafka_broker_cannot_register_until_the_last_gated_config_is_gone() {
    let mut world = world();
    assert_eq!(require_racks(&mut world), [ErrorCode::NONE; 3]);
    let topic_id = world.controller.image().topics.id("new").unwrap();
    world.apply(Outcome::atomic(vec![protocol::stored::metadata::RemoveTopicRecord { topic_id }.into()], ()));
    for (resource_type, name, shown) in [(4, "", "the default for all brokers"), (2, "t", "topic 't'")] {
        let error = register(&mut world, kafka()).unwrap_err();
        assert_eq!(error.code(), ErrorCode::UNSUPPORTED_VERSION);
        assert!(error.to_string().contains(&format!("{MIN_INSYNC_RACKS} of {shown}")), "{error}");
        world.set_config(resource_type, name, MIN_INSYNC_RACKS, None);
    }
    assert_eq!(register(&mut world, kafka()), Ok(Vec::new()));
}

#[test]
fn a_broker_that_returns_from_kafka_gets_the_configs_that_kafka_dropped() {
    let mut world = world();
    for (name, value) in [("milena.durability", "power-loss"), ("retention.ms", "5")] {
        assert_eq!(world.set_config(2, "t", name, Some(value)), ErrorCode::NONE);
    }
    register(&mut world, kafka()).unwrap();
    assert_eq!(register(&mut world, features::registered(false)), Ok(vec!["milena.durability".to_owned()]));
    assert_eq!(register(&mut world, features::registered(false)), Ok(Vec::new()));
}

#[test]
fn a_broker_that_was_rejected_as_kafka_gets_the_configs_too() {
    let mut world = world();
    assert_eq!(world.set_config(2, "t", MIN_INSYNC_RACKS, Some("2")), ErrorCode::NONE);
    register(&mut world, kafka()).unwrap_err();
    assert_eq!(register(&mut world, features::registered(false)), Ok(vec![MIN_INSYNC_RACKS.to_owned()]));
}
