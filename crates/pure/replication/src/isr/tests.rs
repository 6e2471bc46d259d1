//! A leader, two followers and a controller, whose messages may be late, lost or outdated.

use proptest::{prelude::*, sample::Index};
use protocol::sorted::{SortedMap, SortedSet};

use super::*;
use crate::leader::{Durability, Leader};

const LEADER: BrokerId = BrokerId(1);
const FOLLOWERS: [BrokerId; 2] = [BrokerId(2), BrokerId(3)];
const ALL: [BrokerId; 3] = [LEADER, FOLLOWERS[0], FOLLOWERS[1]];
const EPOCH: LeaderEpoch = LeaderEpoch(4);
const LAG_MAX: Duration = Duration::from_secs(30);

fn at(seconds: u64) -> Monotonic {
    Monotonic::default().plus_ms(seconds * 1000)
}

/// A leader of a log that ends at `log_end`, with all replicas in sync.
fn leader(log_end: i64) -> Leader<&'static str> {
    let isr = Isr::new(&FOLLOWERS, &ALL, 7);
    let mut leader = Leader::of(isr, EPOCH, Offset(log_end), Offset(log_end), Offset(0));
    leader.set_durability(Durability::ProcessCrash, i64::MAX);
    leader
}

const ACTIVE: Option<BrokerLiveness> = Some(BrokerLiveness { broker_epoch: 1, is_active: true });

/// A follower fetches from `offset`.
fn fetch(leader: &mut Leader<&'static str>, replica: BrokerId, offset: i64, leader_end: i64, now: Monotonic) -> bool {
    let fetched = FollowerFetch { replica, offset: Offset(offset), log_start: Offset(0), broker_epoch: 1, at: now };
    leader
        .update_follower_fetch_state(&fetched, Offset::ZERO..Offset(leader_end), ACTIVE, LAG_MAX)
        .expect("a replica")
        .0
}

fn agreed(isr: &[BrokerId], partition_epoch: i32) -> AlterPartitionResult {
    AlterPartitionResult::Agreed { leader_epoch: EPOCH, partition_epoch, isr: isr.to_vec() }
}

#[test]
fn a_record_is_committed_once_all_in_sync_have_it() {
    let mut leader = leader(3);
    assert!(!leader.on_append(Offset(5), at(0)));
    leader.wait_for_commit(Offset(5), "acks=all");
    assert!(!fetch(&mut leader, FOLLOWERS[0], 5, 5, at(0)), "the other may have nothing");
    assert!(fetch(&mut leader, FOLLOWERS[1], 4, 5, at(0)));
    assert_eq!((leader.high_watermark(), leader.pop_done()), (Offset(4), None));
    assert!(fetch(&mut leader, FOLLOWERS[1], 5, 5, at(0)));
    assert_eq!(leader.pop_done(), Some("acks=all"));
}

#[test]
pub(crate) fn who_lags_leaves_only_when_the_controller_agrees_and_returns_when_it_has_all() {
    let mut leader = leader(0);
    leader.on_append(Offset(2), at(0));
    assert_eq!(leader.maybe_shrink_isr(at(0), LAG_MAX), (false, false), "their time begins");
    fetch(&mut leader, FOLLOWERS[0], 2, 2, at(20));
    assert_eq!(leader.maybe_shrink_isr(at(30), LAG_MAX), (false, false));
    assert_eq!(leader.maybe_shrink_isr(at(31), LAG_MAX), (false, true), "nothing counts before the controller agrees");
    let proposal = leader.proposal().expect("a proposal").clone();
    assert_eq!((&proposal.followers[..], proposal.partition_epoch), (&[(FOLLOWERS[0], 1)][..], 7));
    assert_eq!(leader.maybe_shrink_isr(at(31), LAG_MAX), (false, false), "one at a time");
    assert_eq!(leader.on_alter_partition_result(&proposal, &agreed(&ALL[..2], 8)), (true, ProposalOutcome::Changed));
    assert_eq!((leader.high_watermark(), leader.isr().size()), (Offset(2), 2));

    fetch(&mut leader, FOLLOWERS[1], 1, 2, at(32));
    assert_eq!(leader.proposal(), None, "it lacks a committed record");
    fetch(&mut leader, FOLLOWERS[1], 2, 2, at(33));
    let proposal = leader.proposal().expect("a proposal").clone();
    assert_eq!(proposal.followers, [(FOLLOWERS[0], 1), (FOLLOWERS[1], 1)]);
    leader.on_append(Offset(3), at(0));
    assert!(!fetch(&mut leader, FOLLOWERS[0], 3, 3, at(34)), "the controller may have agreed by now");
}

#[test]
fn a_follower_of_an_idle_log_has_its_time_from_the_next_record_on() {
    let mut leader = leader(2);
    FOLLOWERS.iter().for_each(|&id| _ = fetch(&mut leader, id, 2, 2, at(0)));
    leader.on_append(Offset(3), at(100));
    assert_eq!(leader.maybe_shrink_isr(at(130), LAG_MAX), (false, false));
    assert_eq!(leader.maybe_shrink_isr(at(131), LAG_MAX), (false, true), "nobody has fetched it");
}

#[test]
fn a_pending_isr_change_commits_nothing_without_a_required_follower() {
    #[derive(Debug)]
    struct Requires(BrokerId);
    impl crate::leader::IsrRule for Requires {
        fn is_met(&self, isr: &Isr) -> bool {
            isr.is_in_sync(self.0)
        }
    }
    let ([near, far], mut leader) = (FOLLOWERS, leader(0));
    leader.set_rule(Some(Box::new(Requires(far))));
    fetch(&mut leader, far, 0, 0, at(0));
    leader.on_append(Offset(2), at(0));
    fetch(&mut leader, near, 2, 2, at(31));
    assert_eq!(leader.maybe_shrink_isr(at(31), LAG_MAX), (false, true));
    let shrink = leader.proposal().unwrap().clone();
    assert_eq!(
        leader.on_alter_partition_result(&shrink, &agreed(&[LEADER, near], 8)),
        (false, ProposalOutcome::Changed)
    );
    assert!(!fetch(&mut leader, far, 2, 2, at(32)) && !leader.has_enough_replicas());
    let expansion = leader.proposal().unwrap().clone();
    assert_eq!(leader.on_alter_partition_result(&expansion, &agreed(&ALL, 9)), (true, ProposalOutcome::Changed));
}

#[test]
pub(crate) fn with_too_few_in_sync_nothing_is_committed() {
    let mut leader = leader(0);
    leader.set_min_isr(2);
    leader.published(&FOLLOWERS, &[LEADER], 8);
    assert!(!leader.has_enough_replicas() && !leader.on_append(Offset(2), at(0)));
    assert_eq!(leader.high_watermark(), Offset(0));
    leader.published(&[], &[LEADER], 9);
    assert!(leader.has_enough_replicas(), "there are no more replicas than one");
    assert_eq!(leader.high_watermark(), Offset(2));
}

#[test]
fn with_too_few_in_sync_a_new_leader_commits_the_old_records_that_every_replica_has() {
    let mut leader = Leader::of(Isr::new(&FOLLOWERS, &[LEADER], 7), EPOCH, Offset(8), Offset(8), Offset(2));
    leader.set_min_isr(2);
    assert!(!fetch(&mut leader, FOLLOWERS[0], 7, 8, at(0)), "the other one may be elected, and lack them");
    leader.brokers_changed(&|_| Some(BrokerLiveness { broker_epoch: 2, is_active: true }));
    assert!(!fetch(&mut leader, FOLLOWERS[1], 7, 8, at(0)), "the first one has restarted since");
    assert!(fetch(&mut leader, FOLLOWERS[0], 6, 8, at(1)));
    assert_eq!((leader.high_watermark(), leader.proposal()), (Offset(6), None));
    leader.on_append(Offset(9), at(2));
    FOLLOWERS.iter().for_each(|&id| _ = fetch(&mut leader, id, 9, 9, at(2)));
    assert_eq!(leader.high_watermark(), Offset(8), "new records wait for the controller");
}

#[test]
fn a_followers_position_in_an_earlier_epoch_commits_nothing() {
    for (isr, epochs) in [&ALL[..1], &ALL[..]].into_iter().flat_map(|isr| [(isr, 1), (isr, 2)]) {
        let mut leader = Leader::of(Isr::new(&FOLLOWERS, isr, 7), EPOCH, Offset(9), Offset(9), Offset(2));
        leader.set_min_isr(2);
        fetch(&mut leader, FOLLOWERS[0], 8, 9, at(0));
        leader.begin_epoch(LeaderEpoch(EPOCH.0 + epochs));
        assert!(!fetch(&mut leader, FOLLOWERS[1], 8, 9, at(1)), "{isr:?}, {epochs} epochs later");
    }
}

#[test]
fn a_replica_that_was_removed_and_added_again_joins_only_by_fetching() {
    let mut leader = Leader::of(Isr::new(&FOLLOWERS, &ALL[..2], 7), EPOCH, Offset(5), Offset(5), Offset(5));
    FOLLOWERS.iter().for_each(|&id| _ = fetch(&mut leader, id, 5, 5, at(0)));
    // One metadata update holds both reassignments. In between, the replica has deleted its log.
    leader.begin_epoch(LeaderEpoch(EPOCH.0 + 1));
    leader.published(&FOLLOWERS, &ALL[..2], 9);
    fetch(&mut leader, FOLLOWERS[0], 5, 5, at(1));
    assert_eq!(leader.proposal(), None);
    fetch(&mut leader, FOLLOWERS[1], 5, 5, at(1));
    assert_eq!(leader.proposal().expect("it has caught up").followers.len(), 2);
}

#[test]
pub(crate) fn who_lacks_what_the_last_leader_may_have_committed_does_not_join() {
    // It has just begun to lead, and knows that the first three records are committed.
    let isr = Isr::new(&FOLLOWERS, &ALL[..2], 7);
    let mut leader = Leader::of(isr, EPOCH, Offset(5), Offset(5), Offset(3));
    fetch(&mut leader, FOLLOWERS[1], 3, 5, at(0));
    assert_eq!(leader.proposal(), None);
    fetch(&mut leader, FOLLOWERS[1], 5, 5, at(0));
    assert_eq!(leader.proposal().expect("it has everything").followers.len(), 2);
}

#[test]
fn a_follower_that_has_caught_up_is_waited_for_so_that_it_can_join() {
    let mut leader = leader(5);
    leader.published(&FOLLOWERS, &[LEADER], 8);
    assert_eq!(leader.high_watermark(), Offset(5));
    leader.on_append(Offset(6), at(0));
    fetch(&mut leader, FOLLOWERS[0], 6, 6, at(1));
    let proposal = leader.proposal().expect("a proposal").clone();
    assert_eq!(
        leader.on_alter_partition_result(&proposal, &AlterPartitionResult::Refused(ErrorCode::OPERATION_NOT_ATTEMPTED)),
        (false, ProposalOutcome::Dropped)
    );
    assert!(!leader.on_append(Offset(7), at(0)), "it has caught up a moment ago");
    let gone = |_| Some(BrokerLiveness { broker_epoch: 1, is_active: false });
    assert!(leader.brokers_changed(&gone), "it is fenced, and does not join");
}

#[test]
fn a_rejected_follower_is_neither_waited_for_nor_proposed_for_a_while() {
    let mut leader = leader(5);
    leader.published(&FOLLOWERS, &[LEADER], 8);
    fetch(&mut leader, FOLLOWERS[0], 5, 5, at(1));
    let proposal = leader.proposal().expect("it has caught up").clone();
    leader.on_alter_partition_result(&proposal, &AlterPartitionResult::Refused(ErrorCode::INELIGIBLE_REPLICA));
    fetch(&mut leader, FOLLOWERS[0], 5, 5, at(2));
    assert_eq!(leader.proposal(), None);
    assert!(leader.on_append(Offset(6), at(2)));

    let later = at(1).plus_ms(REJECTION_BACKOFF_MS);
    fetch(&mut leader, FOLLOWERS[0], 5, 6, later);
    assert!(leader.on_append(Offset(7), later), "its disk may have stalled again");
    fetch(&mut leader, FOLLOWERS[0], 7, 7, later);
    assert!(leader.proposal().is_some());
}

#[test]
fn a_leader_alone_in_sync_needs_its_disk_to_survive_the_crash_of_a_machine() {
    let mut leader = leader(0);
    leader.set_durability(Durability::MachineCrash, i64::MAX);
    leader.on_append(Offset(2), at(0));
    FOLLOWERS.iter().for_each(|&id| _ = fetch(&mut leader, id, 2, 2, at(0)));
    assert_eq!((leader.high_watermark(), leader.wants_sync()), (Offset(2), false));
    leader.published(&FOLLOWERS, &[LEADER], 8);
    assert!(leader.wants_sync(), "of what was committed, this is the only copy in sync");
    assert!(!leader.on_append(Offset(3), at(0)));
    leader.brokers_changed(&|_| None);
    assert!(leader.synced(Offset(3)));
}

#[test]
fn answers_that_say_nothing_certain_leave_the_proposal() {
    let mut leader = leader(2);
    leader.maybe_shrink_isr(at(0), LAG_MAX);
    leader.on_append(Offset(3), at(0));
    leader.maybe_shrink_isr(at(31), LAG_MAX);
    let proposal = leader.proposal().expect("a proposal").clone();
    let stale = AlterPartitionResult::Refused(ErrorCode::INVALID_UPDATE_VERSION);
    assert_eq!(leader.on_alter_partition_result(&proposal, &stale), (false, ProposalOutcome::AwaitMetadata));
    assert_eq!(
        leader.on_alter_partition_result(&proposal, &AlterPartitionResult::Refused(ErrorCode::NOT_CONTROLLER)),
        (false, ProposalOutcome::Retry)
    );
    assert_eq!(leader.proposal(), Some(&proposal));
    assert!(leader.published(&FOLLOWERS, &[LEADER], 8));
    assert_eq!(leader.on_alter_partition_result(&proposal, &agreed(&ALL, 9)), (false, ProposalOutcome::Late));
    assert_eq!(leader.isr().size(), 1);
}

#[test]
pub(crate) fn fetches_of_strangers_and_of_a_former_life_are_refused() {
    let mut leader = leader(2);
    let mut refused = |replica, broker_epoch, known| {
        let fetched = FollowerFetch { replica, offset: Offset(2), log_start: Offset(0), broker_epoch, at: at(0) };
        let standing = Some(BrokerLiveness { broker_epoch: known, is_active: true });
        leader.update_follower_fetch_state(&fetched, Offset::ZERO..Offset(2), standing, LAG_MAX).err()
    };
    assert_eq!(refused(BrokerId(9), 1, 1), Some(FetchRefused::NotAReplica));
    assert_eq!(refused(LEADER, 1, 1), Some(FetchRefused::NotAReplica));
    assert_eq!(refused(FOLLOWERS[0], 1, 2), Some(FetchRefused::StaleBroker));
    assert_eq!(refused(FOLLOWERS[0], NO_BROKER_EPOCH, 2), None);
}

#[test]
fn a_consumer_reads_from_a_near_follower_that_has_what_it_wants() {
    let mut leader = leader(5);
    let near = |leader: &Leader<_>, offset, near: &[BrokerId]| {
        leader.isr().select_read_replica(Offset(offset), |id| near.contains(&id))
    };
    assert_eq!(near(&leader, 0, &FOLLOWERS), None, "nobody knows what they have");
    fetch(&mut leader, FOLLOWERS[0], 5, 5, at(0));
    fetch(&mut leader, FOLLOWERS[1], 3, 5, at(0));
    assert_eq!(near(&leader, 3, &FOLLOWERS), Some(FOLLOWERS[0]), "the longer log");
    assert_eq!(near(&leader, 3, &FOLLOWERS[1..]), Some(FOLLOWERS[1]));
    assert_eq!(near(&leader, 4, &FOLLOWERS[1..]), None);
    assert_eq!(near(&leader, 3, &[LEADER]), None);
    leader.published(&FOLLOWERS, &ALL[..2], 8);
    assert_eq!(near(&leader, 3, &FOLLOWERS[1..]), None, "it is not in sync");
}

#[test]
fn a_blank_follower_restarts_only_if_it_cannot_be_elected() {
    let ([first, second], mut leader) = (FOLLOWERS, leader(5));
    let restart = |leader: &mut Leader<_>, id, start| {
        leader.restart_blank_follower(id, Offset(5), Offset(start)).map(|diverging| (diverging.epoch, diverging.end))
    };
    assert_eq!(restart(&mut leader, first, 2), None, "it is in sync");
    leader.published(&FOLLOWERS, &[LEADER], 8);
    leader.set_elr(&[second], &[first]);
    assert_eq!(restart(&mut leader, second, 2), None, "it is an eligible leader replica");
    assert_eq!(restart(&mut leader, first, 2), Some((EPOCH, Offset(2))), "it is only a last known one");
    assert_eq!(restart(&mut leader, first, 5), None, "it has restarted there");
    FOLLOWERS.iter().for_each(|&id| _ = fetch(&mut leader, id, 5, 5, at(0)));
    assert_eq!(restart(&mut leader, first, 2), None, "the controller may have added it to the ISR");

    leader.published(&FOLLOWERS, &[LEADER, first], 9);
    leader.set_elr(&[], &[]);
    assert_eq!(restart(&mut leader, second, 2), Some((EPOCH, Offset(2))));
    fetch(&mut leader, first, 5, 5, at(0));
    assert_eq!(leader.proposal(), None, "its earlier fetch no longer counts");
}

#[test]
fn who_deletes_records_waits_until_no_follower_has_them() {
    let mut leader = leader(5);
    assert!(
        !leader.followers_deleted_before(Offset(3)),
        "an in-sync follower may lead, even if its broker is not active"
    );
    leader.brokers_changed(&|_| ACTIVE);
    leader.wait_for_deletion(Offset(3), "deleted");
    let mut follow = |replica, log_start| {
        let fetched =
            FollowerFetch { replica, offset: Offset(5), log_start: Offset(log_start), broker_epoch: 1, at: at(0) };
        leader.update_follower_fetch_state(&fetched, Offset::ZERO..Offset(5), ACTIVE, LAG_MAX).expect("a replica");
        leader.pop_done()
    };
    assert_eq!(
        [follow(FOLLOWERS[0], 3), follow(FOLLOWERS[1], 2), follow(FOLLOWERS[1], 4)],
        [None, None, Some("deleted")]
    );
    leader.published(&FOLLOWERS, &ALL[..2], 8);
    assert!(
        leader.followers_deleted_before(Offset(3)) && !leader.followers_deleted_before(Offset(4)),
        "the other may be dead"
    );
    leader.published(&FOLLOWERS, &ALL[..1], 9);
    assert!(leader.followers_deleted_before(Offset(4)));
    leader.set_elr(&FOLLOWERS[..1], &[]);
    assert!(
        leader.followers_deleted_before(Offset(3)) && !leader.followers_deleted_before(Offset(4)),
        "an eligible leader replica may lead too"
    );
}

/// The actual state of a follower's broker.
#[derive(Clone, Copy, Debug)]
struct Broker {
    log_end: i64,
    standing: BrokerLiveness,
}

/// What the controller has committed.
#[derive(Clone, Debug)]
struct Metadata {
    isr: SortedSet<BrokerId>,
    partition_epoch: i32,
    brokers: SortedMap<BrokerId, BrokerLiveness>,
}

#[derive(Clone, Debug)]
enum Event {
    Append(u8),
    /// The follower has everything below the end of its log on disk, and gets at most this many records.
    Fetch(Index, u8),
    /// The follower's machine crashes, and comes back fenced, without some of its records.
    Crash(Index, Index),
    Unfence(Index),
    Pass(u8),
    Look,
    /// The controller gets the proposal. The answer may be lost.
    Propose(bool),
    /// The leader gets the answer.
    Answer,
    /// The leader gets the next version of the metadata.
    Publish,
}

fn event() -> impl Strategy<Value = Event> {
    let index = any::<Index>;
    prop_oneof![
        3 => (1u8..5).prop_map(Event::Append),
        8 => (index(), 0u8..6).prop_map(|(who, records)| Event::Fetch(who, records)),
        1 => (index(), index()).prop_map(|(who, left)| Event::Crash(who, left)),
        2 => index().prop_map(Event::Unfence),
        2 => (1u8..20).prop_map(Event::Pass),
        2 => Just(Event::Look),
        3 => any::<bool>().prop_map(Event::Propose),
        2 => Just(Event::Answer),
        2 => Just(Event::Publish),
    ]
}

struct World {
    leader: Leader<&'static str>,
    log_end: i64,
    brokers: SortedMap<BrokerId, Broker>,
    /// All committed versions. The leader has seen the ones before `seen`.
    metadata: Vec<Metadata>,
    seen: usize,
    answer: Option<(IsrProposal, AlterPartitionResult)>,
    now: Monotonic,
}

impl World {
    fn new() -> Self {
        let standing = BrokerLiveness { broker_epoch: 1, is_active: true };
        let known = FOLLOWERS.iter().map(|&id| (id, standing)).collect();
        Self {
            leader: leader(0),
            log_end: 0,
            brokers: FOLLOWERS.iter().map(|&id| (id, Broker { log_end: 0, standing })).collect(),
            metadata: vec![Metadata { isr: ALL.into(), partition_epoch: 7, brokers: known }],
            seen: 1,
            answer: None,
            now: at(0),
        }
    }

    fn committed(&self) -> &Metadata {
        self.metadata.last().expect("there is always some")
    }

    fn commit(&mut self, change: impl FnOnce(&mut Metadata)) {
        let mut next = self.committed().clone();
        change(&mut next);
        self.metadata.push(next);
    }

    fn step(&mut self, event: &Event) {
        match event {
            Event::Append(records) => {
                self.log_end += i64::from(*records);
                self.leader.on_append(Offset(self.log_end), self.now);
            }
            Event::Fetch(who, records) => {
                let id = *who.get(&FOLLOWERS);
                let broker = self.brokers.get_mut(&id).expect("a follower");
                let (offset, broker_epoch) = (Offset(broker.log_end), broker.standing.broker_epoch);
                let fetched = FollowerFetch { replica: id, offset, log_start: Offset(0), broker_epoch, at: self.now };
                let known = self.metadata[self.seen - 1].brokers.get(&id).copied();
                if self
                    .leader
                    .update_follower_fetch_state(&fetched, Offset::ZERO..Offset(self.log_end), known, LAG_MAX)
                    .is_ok()
                {
                    broker.log_end = self.log_end.min(broker.log_end + i64::from(*records));
                }
            }
            Event::Crash(who, left) => {
                let id = *who.get(&FOLLOWERS);
                let broker = self.brokers.get_mut(&id).expect("a follower");
                broker.log_end = left.index(broker.log_end as usize + 1) as i64;
                broker.standing = BrokerLiveness { broker_epoch: broker.standing.broker_epoch + 1, is_active: false };
                let standing = broker.standing;
                self.commit(|next| {
                    next.partition_epoch += i32::from(next.isr.remove(&id));
                    next.brokers.insert(id, standing);
                });
            }
            Event::Unfence(who) => {
                let id = *who.get(&FOLLOWERS);
                let broker = self.brokers.get_mut(&id).expect("a follower");
                broker.standing.is_active = true;
                let standing = broker.standing;
                self.commit(|next| _ = next.brokers.insert(id, standing));
            }
            Event::Pass(seconds) => self.now = self.now.plus_ms(u64::from(*seconds) * 1000),
            Event::Look => _ = self.leader.maybe_shrink_isr(self.now, LAG_MAX),
            Event::Propose(is_heard) => {
                let Some(proposal) = self.leader.proposal().cloned() else { return };
                let verdict = self.decide(&proposal);
                self.answer = is_heard.then_some((proposal, verdict));
            }
            Event::Answer => {
                if let Some((proposal, verdict)) = self.answer.take() {
                    self.leader.on_alter_partition_result(&proposal, &verdict);
                }
            }
            Event::Publish => {
                let Some(next) = self.metadata.get(self.seen).cloned() else { return };
                self.seen += 1;
                let isr = next.isr.iter().copied().collect::<Vec<_>>();
                self.leader.published(&FOLLOWERS, &isr, next.partition_epoch);
                self.leader.brokers_changed(&|id| next.brokers.get(&id).copied());
            }
        }
    }

    /// The controller's answer to a proposal.
    fn decide(&mut self, proposal: &IsrProposal) -> AlterPartitionResult {
        let known = self.committed();
        if proposal.partition_epoch != known.partition_epoch {
            return AlterPartitionResult::Refused(ErrorCode::INVALID_UPDATE_VERSION);
        }
        let may_be = |(id, epoch): &(BrokerId, i64)| {
            let standing = known.brokers[id];
            standing.is_active && (*epoch == NO_BROKER_EPOCH || *epoch == standing.broker_epoch)
        };
        if !proposal.followers.iter().all(may_be) {
            return AlterPartitionResult::Refused(ErrorCode::INELIGIBLE_REPLICA);
        }
        let isr = proposal.followers.iter().map(|(id, _)| *id).chain([LEADER]).collect::<SortedSet<_>>();
        self.commit(|next| (next.isr, next.partition_epoch) = (isr, next.partition_epoch + 1));
        let known = self.committed();
        agreed(&known.isr.iter().copied().collect::<Vec<_>>(), known.partition_epoch)
    }

    fn check(&self) -> Result<(), TestCaseError> {
        let high_watermark = self.leader.high_watermark();
        for id in self.committed().isr.iter().filter(|id| **id != LEADER) {
            let log_end = Offset(self.brokers[id].log_end);
            prop_assert!(log_end >= high_watermark, "{id:?} is in sync and ends at {log_end}, not {high_watermark}");
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn all_that_the_controller_has_in_sync_have_what_is_committed(events in proptest::collection::vec(event(), 0..80)) {
        let mut world = World::new();
        for event in &events {
            let before = world.leader.high_watermark();
            world.step(event);
            world.check()?;
            prop_assert!(world.leader.high_watermark() >= before);
        }
        // Without further failures, all replicas get in sync and all records are committed.
        for _ in 0..4 {
            for id in FOLLOWERS {
                world.brokers.get_mut(&id).expect("a follower").standing.is_active = true;
                let standing = world.brokers[&id].standing;
                world.commit(|next| _ = next.brokers.insert(id, standing));
            }
            (world.seen..world.metadata.len()).for_each(|_| world.step(&Event::Publish));
            for id in FOLLOWERS {
                let log_end = world.log_end;
                let broker = world.brokers.get_mut(&id).expect("a follower");
                broker.log_end = log_end;
                let fetched = FollowerFetch {
                    replica: id,
                    offset: Offset(log_end),
                    log_start: Offset(0),
                    broker_epoch: broker.standing.broker_epoch,
                    at: world.now,
                };
                let standing = Some(broker.standing);
                prop_assert!(world.leader.update_follower_fetch_state(&fetched, Offset::ZERO..Offset(log_end), standing, LAG_MAX).is_ok());
            }
            world.step(&Event::Propose(true));
            world.step(&Event::Answer);
            world.check()?;
        }
        prop_assert_eq!((world.leader.high_watermark(), world.leader.isr().size()), (Offset(world.log_end), 3));
    }
}

#[test]
fn nobody_waits_for_a_follower_that_the_controller_took_out_of_the_isr() {
    let mut leader = leader(2);
    FOLLOWERS.iter().for_each(|&follower| _ = fetch(&mut leader, follower, 2, 2, at(0)));
    // The process of the follower is dead, but its broker is not fenced yet.
    assert!(!leader.published(&FOLLOWERS, &ALL[..2], 8));
    leader.on_append(Offset(3), at(0));
    assert!(fetch(&mut leader, FOLLOWERS[0], 3, 3, at(1)), "the other had everything a second ago, and will not come");
    assert_eq!(leader.high_watermark(), Offset(3));
    // The follower was alive after all.
    leader.on_append(Offset(4), at(0));
    fetch(&mut leader, FOLLOWERS[1], 4, 4, at(2));
    assert_eq!(leader.proposal().expect("it may return").followers.len(), 2);
}
