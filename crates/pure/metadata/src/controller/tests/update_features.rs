use protocol::{
    ErrorCode,
    messages::{
        controller_registration::{ControllerRegistrationRequest, Feature},
        unregister_broker::UnregisterBrokerRequest,
        update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    },
    stored::metadata::{ConfigRecord, FeatureLevelRecord},
};

use super::*;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

fn update(world: &mut World, updates: &[(&str, i16, i8)]) -> Result<(), String> {
    let update = |&(feature, max_version_level, upgrade_type)| FeatureUpdateKey {
        feature: Str::from(feature),
        max_version_level,
        upgrade_type,
        ..FeatureUpdateKey::default()
    };
    let feature_updates = updates.iter().map(update).collect();
    let response = world.ask(&UpdateFeaturesRequest { feature_updates, ..UpdateFeaturesRequest::default() });
    match response.error_code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::INVALID_UPDATE_VERSION => Err(response.error_message.unwrap().to_text().into_owned()),
        other => panic!("{other:?}"),
    }
}

fn level(world: &World, feature: &str) -> i16 {
    world.controller.image().features.level(feature)
}

/// One running node of a cluster with this `metadata.version` and nothing else.
fn at(feature_level: i16) -> World {
    let mut world = World::empty();
    let record = FeatureLevelRecord { name: "metadata.version".into(), feature_level };
    let activation = world.controller.activate(&[record.into()], false).unwrap();
    world.apply(activation);
    world.start(1, -1);
    world
}

#[test]
fn a_cluster_is_upgraded_and_goes_back_only_where_nothing_is_lost() {
    let mut world = at(24);
    assert_eq!(update(&mut world, &[("metadata.version", 29, UPGRADE)]), Ok(()));
    assert!(update(&mut world, &[("metadata.version", 25, UPGRADE)]).unwrap_err().contains("upgrade type"));
    assert_eq!(update(&mut world, &[("metadata.version", 23, SAFE_DOWNGRADE)]), Ok(()));
    assert!(update(&mut world, &[("metadata.version", 22, SAFE_DOWNGRADE)]).unwrap_err().contains("might delete"));
    assert!(update(&mut world, &[("metadata.version", 30, SAFE_DOWNGRADE)]).unwrap_err().contains("newer"));
    assert_eq!(update(&mut world, &[("metadata.version", 30, UPGRADE)]), Ok(()));
    assert!(update(&mut world, &[("metadata.version", 29, SAFE_DOWNGRADE)]).unwrap_err().contains("might delete"));
    assert_eq!(level(&world, "metadata.version"), 30);
}

#[test]
fn levels_that_a_node_does_not_support_are_refused() {
    let mut world = at(24);
    for (feature, level, upgrade_type, text) in [
        ("metadata.version", 34, UPGRADE, "Local controller 1 only supports versions 7-33"),
        ("metadata.version", 6, SAFE_DOWNGRADE, "Local controller 1 only supports versions 7-33"),
        ("share.version", 3, UPGRADE, "Local controller 1 only supports versions 0-2"),
        ("no.version", 0, UPGRADE, "Local controller 1 does not support this feature"),
        ("share.version", -1, UPGRADE, "less than 0"),
        ("share.version", 1, 0, "upgrade type"),
        ("kraft.version", 1, UPGRADE, "quorum"),
    ] {
        let error = update(&mut world, &[(feature, level, upgrade_type)]).unwrap_err();
        assert!(error.contains(text), "{error}");
    }
    let mut old = registration_of(2, 1);
    old.features.insert("metadata.version".into(), 7..=25);
    old.features.remove("share.version");
    let outcome = world.controller.register_broker(&old, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    let error = update(&mut world, &[("metadata.version", 26, UPGRADE)]).unwrap_err();
    assert!(error.contains("Broker 2 only supports versions 7-25"), "{error}");
    let error = update(&mut world, &[("share.version", 1, UPGRADE)]).unwrap_err();
    assert!(error.contains("Broker 2 does not support this feature"), "{error}");
    assert_eq!(update(&mut world, &[("metadata.version", 25, UPGRADE)]), Ok(()));
    let features =
        vec![Feature { name: "metadata.version".into(), min_supported_version: 7, max_supported_version: 25 }];
    let controller = ControllerRegistrationRequest { controller_id: 3, features, ..Default::default() };
    assert_eq!(world.ask(&controller).error_code, ErrorCode::NONE);
    world.ask(&UnregisterBrokerRequest { broker_id: BrokerId(2) });
    world.controller.note_voters([1, 3]);
    let error = update(&mut world, &[("metadata.version", 26, UPGRADE)]).unwrap_err();
    assert!(error.contains("Controller 3 only supports versions 7-25"), "{error}");
}

#[test]
fn either_all_levels_are_set_or_none() {
    let mut world = at(30);
    let updates = [("group.version", 1, UPGRADE), ("share.version", 9, UPGRADE)];
    assert!(update(&mut world, &updates).unwrap_err().starts_with("The update failed for all features"));
    assert_eq!(level(&world, "group.version"), 0);
    assert_eq!(update(&mut world, &[("group.version", 1, UPGRADE), ("share.version", 1, UPGRADE)]), Ok(()));
    assert_eq!((level(&world, "group.version"), level(&world, "share.version")), (1, 1));
    assert_eq!(update(&mut world, &[("group.version", 0, SAFE_DOWNGRADE)]), Ok(()));
    assert_eq!(level(&world, "group.version"), 0);
    let end = world.log_end;
    let feature_updates =
        vec![FeatureUpdateKey { feature: "group.version".into(), max_version_level: 1, ..Default::default() }];
    let check = UpdateFeaturesRequest { feature_updates, validate_only: true, ..UpdateFeaturesRequest::default() };
    assert_eq!((world.ask(&check).error_code, world.log_end), (ErrorCode::NONE, end));
}

#[test]
fn eligible_replicas_make_the_minimum_isr_a_matter_of_the_cluster() {
    let mut world = at(21);
    let elr = "eligible.leader.replicas.version";
    assert!(update(&mut world, &[(elr, 1, UPGRADE)]).unwrap_err().contains("level 23"));
    let own = ConfigRecord {
        resource_type: 4,
        resource_name: "1".into(),
        name: "min.insync.replicas".into(),
        value: Some("2".into()),
    };
    world.apply(Outcome::atomic(vec![own.into()], ()));
    assert_eq!(world.controller.layers().int("min.insync.replicas"), 2);
    assert_eq!(update(&mut world, &[(elr, 1, UPGRADE), ("metadata.version", 23, UPGRADE)]), Ok(()));
    assert_eq!(world.controller.layers().int("min.insync.replicas"), 1);
    assert!(world.controller.layers().per_broker.is_empty());
    assert_eq!(world.controller.layers().cluster_default["min.insync.replicas"], "1");
}

#[test]
fn an_unregistered_broker_leads_nothing_and_is_not_heard() {
    let mut world = World::of(2);
    world.create_on("t", &[&[2, 1]]);
    world.create_on("u", &[&[2]]);
    let heartbeat = world.heartbeat_of(2);
    let gone = UnregisterBrokerRequest { broker_id: BrokerId(2) };
    assert_eq!(world.ask(&gone).error_code, ErrorCode::NONE);
    assert_eq!((world.partition("t", 0).leader, world.partition("t", 0).isr), (Some(NODE), ids(&[1])));
    assert_eq!(world.partition("u", 0).leader, None);
    assert!(world.controller.image().cluster.broker(BrokerId(2)).is_none());
    assert_eq!(world.ask(&heartbeat).error_code, ErrorCode::STALE_BROKER_EPOCH);
    assert_eq!(world.ask(&gone).error_code, ErrorCode::BROKER_ID_NOT_REGISTERED);
}

#[test]
fn a_removed_controller_blocks_no_upgrade_and_can_then_be_unregistered() {
    let mut world = at(30);
    let features =
        vec![Feature { name: "metadata.version".into(), min_supported_version: 7, max_supported_version: 30 }];
    world.ask(&ControllerRegistrationRequest { controller_id: 3, features, ..Default::default() });
    let unregister = |world: &mut World, controller_id| {
        world.ask(&protocol::messages::unregister_controller::UnregisterControllerRequest { controller_id }).error_code
    };
    assert_eq!(unregister(&mut world, 3), ErrorCode::UNSUPPORTED_VERSION);
    assert_eq!(update(&mut world, &[("metadata.version", 33, UPGRADE)]), Ok(()));
    assert!(update(&mut world, &[("metadata.version", 32, SAFE_DOWNGRADE)]).unwrap_err().contains("might delete"));

    world.controller.note_voters([1, 3]);
    assert_eq!([1, 3].map(|id| unregister(&mut world, id)), [ErrorCode::INVALID_REQUEST; 2]);
    world.controller.note_voters([1]);
    let twice = [3, 3].map(|id| unregister(&mut world, id));
    assert_eq!(twice, [ErrorCode::NONE, ErrorCode::CONTROLLER_ID_NOT_REGISTERED]);
}
