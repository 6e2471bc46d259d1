//! Brokers that are down, and replicas that are behind.

use super::site::{BROKER, Site, large_lines, succeeds};

#[test]
fn the_broker_that_is_named_brings_its_partitions_back() {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--replica-assignment 1:2");
    site.stop(2);
    let problem = site.problem("broker_down", "Broker 2 has been down for");
    assert_eq!(problem.json["severity"], "at_risk");
    site.start_as_advised(&problem);
    site.recovers_from("broker_down");

    site.create("strict", "--replica-assignment 1:2 -c min.insync.replicas=2");
    site.stop(2);
    let problem = site.problem("producers_refused", "1 partition of strict");
    let list = site.ok("topic list");
    assert!(list.contains("1 under-replicated  ") && list.contains("1 rejects writes with acks=all  "), "{list}");
    site.start_as_advised(&problem);
    site.recovers_from("producers_refused");
    site.produce("strict", "a\n");

    site.create("single", "--replica-assignment 2");
    site.stop(2);
    let problem = site.problem("partitions_offline", "it has the only replica");
    for said in [&problem.page, &site.ok("topic describe single")] {
        assert!(!said.contains("unclean") && !said.contains("other replicas are missing"), "{said}");
    }
    site.start_as_advised(&problem);
    site.recovers_from("partitions_offline");
    site.produce("single", "a\n");
}

#[test]
fn a_frozen_broker_that_the_controller_has_given_up_is_killed_and_started() {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--replica-assignment 1:2");
    succeeds(&format!("kill -STOP {}", site.pid(2)), "");
    let problem = site.problem("broker_down", "Broker 2 has been down for");
    assert!(problem.text.contains("if it is hung, kill and restart it"), "{}", problem.text);
    site.until(|| site.ok("topic describe orders").find("if it is hung, kill and restart it"));
    site.kill(2);
    site.start_as_advised(&problem);
    site.recovers_from("broker_down");

    site.ok("topic delete orders");
    site.stop(2);
    site.until(|| site.run("cluster remove 2", "").status.success().then_some(()));
    site.until(|| site.describe()?["quorum"]["observers"].as_array()?.is_empty().then_some(()));
}

#[test]
fn a_log_that_cannot_be_opened_is_not_taken_for_an_empty_one() {
    let mut site = Site::of(&[1], &[2]);
    site.create("single", "--replica-assignment 2");
    site.produce("single", "a\n");
    site.stop(2);
    std::fs::create_dir(site.path(2, "data/single-0/00000000000000000005.log")).unwrap();
    site.start(2);
    site.problem("partitions_offline", "Broker 2 cannot open the log");
    let refused = || String::from_utf8(site.run("topic replicas single -r 2 --dry-run", "").stderr).unwrap();
    site.until(|| refused().find("broker 2 cannot open the log of single-0"));
    site.until(|| site.ok("topic list").find("1 without a leader that can open the log"));
    let warned = || String::from_utf8(site.run("cluster drain 2 --dry-run", "").stderr).unwrap();
    site.until(|| warned().find("the log of single-0 cannot be opened"));
}

/// Broker 2 has both records of `orders`, and is down. Broker 3 runs, and has only the first.
fn with_stale_replica() -> Site {
    let mut site = Site::of(&[1], &[2, 3]);
    site.create("orders", "--replica-assignment 2:3");
    site.produce("orders", "a\n");
    site.stop(3);
    site.produce("orders", "b\n");
    site.stop(2);
    site.start(3);
    site
}

#[test]
fn the_broker_that_a_partition_waits_for_has_all_records() {
    let mut site = with_stale_replica();
    let problem = site.problem("partitions_offline", "topic elect");
    assert!(
        problem.text.contains("Start broker 2: it may have records that the other replicas are missing"),
        "{}",
        problem.text
    );
    site.start_as_advised(&problem);
    site.recovers_from("partitions_offline");
    assert_eq!(site.ok("consume orders"), "a\nb\n");
}

#[test]
fn an_unclean_election_gives_up_the_records_of_a_lost_broker() {
    let site = with_stale_replica();
    site.problem("partitions_offline", "topic elect").follow_and_agree("topic elect");
    site.problem("broker_down", "1 partition of orders is under-replicated");
    assert_eq!(site.ok("consume orders"), "a\n");
}

#[test]
fn a_replica_that_is_behind_catches_up_by_itself_or_without_its_limit() {
    let mut site = Site::of(&[1], &[2]);
    let lists = "-c leader.replication.throttled.replicas='*' -c follower.replication.throttled.replicas='*'";
    site.create("limited", &format!("--replica-assignment 1:2 {lists}"));
    site.ok("config alter broker 2 --set follower.replication.throttled.rate=1000");
    site.stop(2);
    site.produce("limited", &large_lines(40));
    site.start(2);
    site.problem("replicas_missing", "iB");
    site.stop(2);
    site.ok("topic trim limited --before-offset 1 --yes");
    site.produce("limited", &large_lines(40));
    site.start(2);
    let problem = site.problem("replicas_missing", "Broker 2 is throttled");
    assert!(!problem.text.contains("iB"), "the leader's size has records that nobody copies: {}", problem.text);
    problem.follow("topic alter");
    site.recovers_from("replicas_missing");

    site.create("orders", "--replica-assignment 1:2");
    // It fetches one batch at a time, and each fetch waits for more.
    site.configure(
        2,
        BROKER,
        "replica.fetch.max.bytes=1\nreplica.fetch.min.bytes=100000000\nreplica.fetch.wait.max.ms=400",
    );
    let write = |site: &Site, batches| (0..batches).for_each(|_| site.produce("orders", "a\n"));
    // On a slow machine, it may catch up before the command has looked.
    let problem = (0..).find_map(|attempt| {
        site.stop(2);
        write(&site, 8 << attempt);
        site.start(2);
        site.until(|| {
            write(&site, 2);
            let found = site.find("replicas_missing", "Broker 2 is lagging by");
            (found.is_some() || site.describe()?["under_replicated_partitions"] == 0).then_some(found)
        })
    });
    let problem = problem.unwrap();
    succeeds(&format!("{} --ignore disk_full", problem.command("cluster wait")), "");
    let listed = site.ok("topic list");
    let well = listed.lines().filter(|line| line.contains("  healthy  ") || line.contains("  in sync  "));
    assert_eq!(well.count(), 2, "all replicas are in sync when it returns: {listed}");
}

#[test]
fn the_return_of_the_last_replica_in_sync_is_not_logged_as_an_unclean_election() {
    let mut site = Site::of(&[1], &[2, 3]);
    site.create("orders", "--replica-assignment 2:3");
    site.stop(3);
    site.produce("orders", "a\n");
    site.kill(2);
    [3, 2].into_iter().for_each(|id| site.start(id));
    site.until(|| site.log(1).find("leaders that were in sync until an unclean shutdown"));
    assert!(!site.log(1).contains("unclean leader election"), "{}", site.log(1));
    assert_eq!(site.ok("consume orders"), "a\n");
}
