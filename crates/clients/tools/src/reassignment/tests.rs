use std::{pin::Pin, sync::mpsc, time::Duration};

use metadata::balance::{Broker, Cluster, Partition, Plan as Moves, Role, drain::Refusal};
use protocol::types::{BrokerId, TopicPartition};
use tokio::time::{Instant, sleep};
use tools_common::{ErrorKind, Fingerprint, Progress, Unattended};

use super::{
    Event, RETRY_TIMEOUT, ReassignmentGuard, STALL_TIMEOUT, StallCause,
    drain::plan_drain,
    poll::{Ending, poll_until_done, run_planner},
    snapshot::Snapshot,
    stall::{StallReporter, diagnose},
    tracker::Tracker,
};

fn orders() -> TopicPartition {
    TopicPartition::new("orders", 7)
}

/// Brokers 1 to 3 and one partition on 1 and 2, after `edit`.
fn snapshot(edit: impl FnOnce(&mut Cluster)) -> Snapshot {
    let replicas = vec![BrokerId(1), BrokerId(2)];
    let partition = Partition { in_sync: replicas.clone(), replicas, leader: Some(BrokerId(1)), ..Default::default() };
    let mut snapshot = Snapshot::default();
    snapshot.cluster.brokers.extend((1..=3).map(|id| (BrokerId(id), Broker::default())));
    snapshot.cluster.partitions.insert(orders(), partition);
    edit(&mut snapshot.cluster);
    snapshot
}

fn broker(cluster: &mut Cluster, id: i32) -> &mut Broker {
    cluster.brokers.entry(BrokerId(id)).or_default()
}

fn partition(cluster: &mut Cluster) -> &mut Partition {
    cluster.partitions.get_mut(&orders()).unwrap()
}

#[test]
fn a_goal_goes_stale_with_the_topology_but_not_with_traffic() {
    let planned = snapshot(|_| {});
    // Whether a page shows a new plan, and whether `verify` rejects the old one.
    let stale = |edit: fn(&mut Cluster)| {
        let current = snapshot(edit);
        let is_rejected = current.check_same_brokers(&planned).is_err_and(|error| error.kind() == ErrorKind::StalePlan);
        (Fingerprint::of(&current.topology()) != Fingerprint::of(&planned.topology()), is_rejected)
    };
    assert_eq!(stale(|cluster| partition(cluster).bytes = 100), (false, false));
    assert_eq!(stale(|cluster| partition(cluster).leader = Some(BrokerId(2))), (false, false));
    assert_eq!(stale(|cluster| _ = cluster.partitions.remove(&orders())), (true, false));
    assert_eq!(stale(|cluster| broker(cluster, 3).role = Role::Down), (true, false));
    assert_eq!(stale(|cluster| broker(cluster, 3).rack = Some("b".to_owned())), (true, false));
    assert_eq!(stale(|cluster| _ = broker(cluster, 4)), (true, true));
    assert_eq!(stale(|cluster| _ = cluster.brokers.remove(&BrokerId(3))), (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_blocked_drain_is_retried_until_the_timeout_and_other_guards_are_not() {
    for role in [Role::Down, Role::Drained] {
        let blocked = snapshot(|cluster| (broker(cluster, 1).role, broker(cluster, 3).role) = (Role::Drained, role));
        let started = Instant::now();
        let error = poll_until_done(&Unattended, async || plan_drain(&blocked).map(|_| 0)).await.unwrap_err();
        assert!(started.elapsed() > RETRY_TIMEOUT);
        // Its hint suggests fewer replicas, which is wrong while a broker is merely down.
        assert_eq!(error.guard::<Refusal>().is_some(), role == Role::Drained, "{error}");
    }
    let started = Instant::now();
    poll_until_done(&Unattended, async || Err(ReassignmentGuard::CancelledElsewhere(1).into())).await.unwrap_err();
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn cancellation_interrupts_a_hanging_poll() {
    struct CancelsSoon;
    impl Progress<Event> for CancelsSoon {
        fn report(&self, _: Event) {}

        fn cancelled(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
            Box::pin(sleep(Duration::from_secs(5)))
        }
    }
    let mut responses = [3, 2].into_iter();
    let step = async || match responses.next() {
        Some(remaining) => Ok(remaining),
        None => std::future::pending().await,
    };
    assert_eq!(poll_until_done(&CancelsSoon, step).await.unwrap(), Ending::Interrupted { remaining: 2 });
}

#[tokio::test]
async fn other_tasks_run_while_the_planner_does() {
    let (sender, receiver) = mpsc::channel();
    tokio::spawn(async move { sender.send(()) });
    assert_eq!(run_planner(receiver, |receiver| receiver.recv_timeout(RETRY_TIMEOUT)).await.1, Ok(()));
}

#[test]
fn a_lasting_stall_is_reported_once() {
    let snapshot = snapshot(|cluster| {
        partition(cluster).arriving = vec![(BrokerId(3), 1)];
        broker(cluster, 3).role = Role::Down;
    });
    let stall = diagnose(&snapshot, &orders(), 1).unwrap();
    assert_eq!(stall.cause, StallCause::BrokerDown(BrokerId(3)));
    let (mut reporter, started) = (StallReporter::default(), Instant::now());
    let warnings = |seconds| reporter.update(vec![(&orders(), stall)], started + Duration::from_secs(seconds)).len();
    assert_eq!([0, 4, 5, 60].map(warnings), [0, 0, 1, 0]);
}

#[test]
fn a_copy_without_progress_is_reported_and_later_times_out() {
    let copying = |lag| snapshot(|cluster| partition(cluster).arriving = vec![(BrokerId(4), lag)]).cluster;
    let started = Instant::now();
    let (mut tracker, at) = (Tracker::new(Vec::new(), started), |seconds| started + Duration::from_secs(seconds));
    // In the end, producers outpace the copy.
    for (seconds, lag) in [(0, 3 << 30), (400, 2 << 30), (800, 1 << 30), (1200, 2 << 30)] {
        tracker.observe(&copying(lag), at(seconds));
        assert_eq!(tracker.stalled(STALL_TIMEOUT, at(seconds)).count(), 0);
    }
    let mut status = |cluster, rate| tracker.status(&cluster, &Moves::default(), rate, at(1200)).to_string();
    assert_eq!(status(copying(2 << 30), u64::MAX), "1 replica (2.0 GiB) left; orders-7 is stalled on broker 4");
    assert!(status(copying(1 << 30), u64::MAX).starts_with("1 replica (1.0 GiB) left, about 20 min; "));
    assert!(status(copying(1 << 30), 400 << 10).contains("left, about 43 min"));
    let mut offline = copying(0);
    partition(&mut offline).leader = None;
    assert!(status(offline, u64::MAX).starts_with("1 replica left; "));
    tracker.observe(&copying(1 << 30), at(1400));
    assert_eq!(tracker.stalled(STALL_TIMEOUT, at(1400)).collect::<Vec<_>>(), [&(orders(), BrokerId(4))]);
}
