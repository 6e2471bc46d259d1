use super::*;

/// Moves time on, and fences the brokers whose sessions are over by then. Returns them in this order.
fn wait(world: &mut World, ms: u64) -> Vec<i32> {
    world.now = world.now.plus_ms(ms);
    let mut fenced = Vec::new();
    while let Some(outcome) = world.controller.expire(&world.sessions, world.now) {
        world.delta = Delta::default();
        world.apply(outcome);
        fenced.extend(world.delta.brokers_changed.iter().map(|broker| broker.0));
    }
    fenced
}

fn is_fenced(world: &World, id: i32) -> bool {
    world.controller.image().cluster.broker(BrokerId(id)).unwrap().fenced
}

#[test]
fn silent_brokers_are_fenced_the_longest_silent_first() {
    let mut world = World::of(4);
    world.create_on("t", &[&[2, 3, 1], &[3, 2, 1]]);
    assert_eq!(wait(&mut world, 1000), [0; 0]);
    world.beat(2, false);
    wait(&mut world, 1000);
    world.beat(1, false);
    assert_eq!(wait(&mut world, SESSION_MS - 2001), [0; 0]);
    assert_eq!(wait(&mut world, 2000), [3, 4, 2]);
    assert_eq!(world.partition("t", 0).leader, Some(BrokerId(1)));
    assert_eq!((world.partition("t", 1).leader, world.partition("t", 1).isr), (Some(BrokerId(1)), ids(&[1])));
    assert_eq!(wait(&mut world, 1), [1]);
    assert_eq!(world.controller.next_expiry(&world.sessions), None);
}

#[test]
fn the_controller_knows_when_the_next_session_ends() {
    let mut world = World::of(2);
    world.now = world.now.plus_ms(500);
    world.beat(1, false);
    assert_eq!(world.controller.next_expiry(&world.sessions), Some(Monotonic::default().plus_ms(SESSION_MS)));
    world.beat(2, false);
    assert_eq!(world.controller.next_expiry(&world.sessions), Some(world.now.plus_ms(SESSION_MS)));
}

#[test]
fn a_new_controller_gives_every_broker_at_work_a_fresh_session() {
    let mut world = World::of(2);
    world.beat(2, true);
    world.now = world.now.plus_ms(SESSION_MS - 1);
    world.sessions = Sessions::begin(SESSION_MS, world.controller.image(), world.now);
    let former = |world: &World, id| world.sessions.former(world.controller.image(), BrokerId(id), world.now);
    assert_eq!((former(&world, 1), former(&world, 2)), (Former::Unknown, Former::Gone));
    assert_eq!(wait(&mut world, SESSION_MS - 1), [0; 0]);
    assert_eq!(former(&world, 1), Former::Unknown);
    assert_eq!(wait(&mut world, 1), [1]);
    assert_eq!(former(&world, 1), Former::Gone);
}

#[test]
fn a_fenced_broker_that_is_heard_keeps_its_session() {
    let mut world = World::of(2);
    let heartbeat = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(2) };
    assert!(world.ask(&heartbeat).is_fenced);
    let former = |world: &World| world.sessions.former(world.controller.image(), BrokerId(2), world.now);
    assert_eq!(former(&world), Former::Unknown);
    world.now = world.now.plus_ms(SESSION_MS);
    assert_eq!(former(&world), Former::Gone);
}

#[test]
fn a_broker_may_go_once_all_active_ones_know_that_it_leads_nothing() {
    let mut world = World::of(4);
    world.create_on("t", &[&[3, 1, 2]]);
    let old = (world.heartbeat_of(1), world.heartbeat_of(2));
    world.ask(&old.0);
    world.ask(&old.1);
    world.beat(4, false);
    let moved = |world: &World| (world.partition("t", 0).leader, is_fenced(world, 3));
    assert!(!world.beat(3, true).should_shut_down);
    assert_eq!(moved(&world), (Some(BrokerId(1)), false));
    assert!(!world.beat(3, true).should_shut_down, "nobody has applied it");
    world.beat(1, false);
    world.beat(2, false);
    assert!(!world.beat(3, true).should_shut_down, "broker 4 has not applied it");
    let fences_itself = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(4) };
    world.ask(&fences_itself);
    assert!(world.beat(3, true).should_shut_down);
    assert_eq!(moved(&world), (Some(BrokerId(1)), true));
}

#[test]
fn a_broker_that_goes_does_not_wait_for_a_dead_one() {
    let mut world = World::of(3);
    world.create_on("t", &[&[3, 1]]);
    assert!(!world.beat(3, true).should_shut_down);
    world.beat(1, false);
    assert!(!world.beat(3, true).should_shut_down, "broker 2 has not applied it");
    world.controller.note_refusing(BrokerId(2), true);
    assert!(world.beat(3, true).should_shut_down);
}

#[test]
fn a_broker_that_goes_while_the_controller_changes_waits_for_the_new_ones_word() {
    let mut world = World::of(2);
    world.create_on("t", &[&[2, 1]]);
    assert!(!world.beat(2, true).should_shut_down);
    world.beat(1, false);
    world.sessions = Sessions::begin(SESSION_MS, world.controller.image(), world.now);
    assert!(!world.beat(2, true).should_shut_down, "the new controller has not heard broker 1");
    world.beat(1, false);
    assert!(world.beat(2, true).should_shut_down);
}

#[test]
fn an_unregistered_broker_that_returns_is_no_eligible_leader() {
    let mut world = World::of(2);
    world.create_on("t", &[&[2]]);
    world.beat(2, true);
    world.beat(2, true);
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, ids(&[2]));
    let broker_epoch = world.epoch(2);
    let gone = protocol::stored::metadata::UnregisterBrokerRecord { broker_id: BrokerId(2), broker_epoch };
    world.apply(Outcome::atomic(vec![gone.into()], ()));
    let request = BrokerRegistrationRequest { previous_epoch: broker_epoch, ..registration_of(2, 2) };
    let outcome = world.controller.register_broker(&request, Former::Gone, Offset(world.log_end)).unwrap();
    world.apply(outcome);
    assert_eq!(world.partition("t", 0).eligible_leader_replicas, []);
}

/// Lets a session pass, with a heartbeat of each broker in every second. Those in `deaf` have applied nothing
/// meanwhile.
fn pass_session(world: &mut World, deaf: &[i32], knows: Offset) {
    for _ in 0..=SESSION_MS / 1000 {
        world.now = world.now.plus_ms(1000);
        for id in 1..=4 {
            let heartbeat = world.heartbeat_of(id);
            let current_metadata_offset = if deaf.contains(&id) { knows } else { heartbeat.current_metadata_offset };
            world.ask(&BrokerHeartbeatRequest { current_metadata_offset, ..heartbeat });
        }
    }
}

/// Notes which brokers do not follow the metadata, and acts on it. Returns the brokers for which that has changed.
fn look_who_follows(world: &mut World) -> Vec<i32> {
    let changed = world.controller.look_who_follows(&world.sessions);
    for &id in &changed {
        let outcome = world.controller.doubt_changed(id);
        world.apply(outcome);
    }
    changed.into_iter().map(|id| id.0).collect()
}

fn leader_and_isr(world: &World, topic: &str) -> (Option<i32>, Vec<i32>) {
    let partition = world.partition(topic, 0);
    (partition.leader.map(|leader| leader.0), partition.isr.iter().map(|member| member.0).collect())
}

#[test]
fn a_broker_that_hears_of_no_changes_gets_nothing_new_to_lead_and_nobody_waits_for_it() {
    let mut world = World::of(4);
    for (name, replicas) in [("led", &[4, 1][..]), ("alone", &[4]), ("followed", &[3, 4])] {
        world.create_on(name, &[replicas]);
    }
    let knows = Offset(world.log_end - 1);
    pass_session(&mut world, &[4], knows);
    assert_eq!(look_who_follows(&mut world), [0; 0], "there was nothing to hear");
    world.create_on("new", &[&[1]]);
    pass_session(&mut world, &[4], knows);
    assert_eq!(look_who_follows(&mut world), [4]);
    assert_eq!(look_who_follows(&mut world), [0; 0]);
    assert!(!is_fenced(&world, 4));
    assert_eq!(leader_and_isr(&world, "led"), (Some(1), vec![1]));
    assert_eq!(leader_and_isr(&world, "alone"), (Some(4), vec![4]), "clients can still read it");

    // There are no writes to this partition, so the deaf broker is soon in sync again.
    world.change("followed", 0, PartitionChangeRecord { isr: Some(ids(&[3, 4])), ..Default::default() });
    let leave = BrokerHeartbeatRequest { want_fence: true, ..world.heartbeat_of(3) };
    world.ask(&leave);
    assert_eq!(leader_and_isr(&world, "followed"), (None, vec![]));
    world.beat(3, false);
    assert_eq!(leader_and_isr(&world, "followed"), (Some(3), vec![3]));

    assert!(!world.beat(3, true).should_shut_down);
    (1..=2).for_each(|id| _ = world.beat(id, false));
    assert!(world.beat(3, true).should_shut_down, "it waits for broker 4");
    assert_eq!(leader_and_isr(&world, "followed"), (None, vec![]));

    world.beat(4, false);
    assert_eq!(look_who_follows(&mut world), [4]);
    assert_eq!(leader_and_isr(&world, "followed"), (None, vec![]), "broker 3 has led alone since, and may have more");
    world.beat(3, false);
    assert_eq!(leader_and_isr(&world, "followed"), (Some(3), vec![3]));
}

#[test]
fn one_deaf_broker_does_not_take_over_from_another() {
    let mut world = World::of(4);
    world.create_on("t", &[&[4, 3]]);
    let knows = Offset(world.log_end - 1);
    pass_session(&mut world, &[], knows);
    world.create_on("new", &[&[1]]);
    // Broker 3 made another step after broker 4 had stopped.
    let step = BrokerHeartbeatRequest { current_metadata_offset: knows.plus(1), ..world.heartbeat_of(3) };
    world.create_on("newer", &[&[1]]);
    world.now = world.now.plus_ms(1000);
    world.ask(&step);
    let until = world.now.plus_ms(SESSION_MS - 1000);
    while world.now < until {
        world.now = world.now.plus_ms(1000);
        for (id, knows) in [(3, knows.plus(1)), (4, knows)] {
            let heartbeat = BrokerHeartbeatRequest { current_metadata_offset: knows, ..world.heartbeat_of(id) };
            world.ask(&heartbeat);
        }
    }
    assert_eq!(look_who_follows(&mut world), [3, 4]);
    assert_eq!(leader_and_isr(&world, "t"), (Some(4), vec![4, 3]));
}
