//! Controllers that are down, have a new disk, or lack a role.

use std::{fs, time::Duration};

use testkit::{ports::free_port, process::Background};

use super::site::{BROKER, COMBINED, CONTROLLER, Site, run, shell};
use crate::console::Console;

#[test]
fn both_dead_nodes_of_three_are_named_and_nothing_is_said_to_work() {
    let mut site = Site::of(&[1, 2, 3], &[]);
    site.create("orders", "--replica-assignment 1:2:3");
    site.create("pair", "--replica-assignment 2:3");
    site.create("__consumer_offsets", "--replica-assignment 3");
    site.ok("group reset-offsets billing --topic orders --to-earliest --execute");
    site.stop(3);
    site.problem("partitions_offline", "Broker 3 has been down");
    site.kill(2);
    let problem = site.problem("no_controller", "Broker 2 is unreachable");
    assert!(problem.text.contains("Broker 3 is fenced"), "{}", problem.text);
    assert!(problem.text.contains("Writes with acks=all time out in 1 partition of orders"), "{}", problem.text);
    assert!(!problem.page.contains("still work") && !problem.page.contains("unclean"), "{}", problem.page);
    let pair = site.problem("partitions_offline", "1 partition of pair");
    assert!(pair.text.contains("Start broker 2"), "broker 3 had left before: {}", pair.text);

    let said = String::from_utf8(site.run("group describe billing --timeout 5", "").stderr).unwrap();
    assert!(said.contains("__consumer_offsets has no leader") && !said.contains("replication.factor"), "{said}");
    let console = Console::with(&["-b", &site.address(1)]);
    let metrics = console.answered("/metrics");
    assert!(metrics.contains("in_sync_replica{topic=\"orders\",partition=\"0\"} 1\n"), "{metrics}");
    assert!(!metrics.contains("partition_leader{topic=\"pair\""), "{metrics}");

    site.start_as_advised(&problem);
    site.recovers_from("no_controller");
    site.produce("orders", "a\n");
}

#[test]
fn a_broker_that_is_cut_off_from_the_controller_does_not_say_that_there_is_none() {
    let mut site = Site::of(&[1], &[2]);
    site.wait_for_brokers(2);
    site.kill(1);
    site.move_controller(1);
    site.configure(1, COMBINED, &format!("controller.quorum.voters=1@{}", site.controller_address(1)));
    site.start(1);
    let at_2 = format!("milena -b {} cluster describe", site.address(2));
    let page = || String::from_utf8(run(&at_2, "").stdout).unwrap();
    site.until(|| {
        Some(page()).filter(|page| page.contains("Broker 2 is down") && !page.contains("no active controller"))
    });
}

#[test]
fn a_rolling_restart_waits_for_a_controller() {
    const LIMIT: Duration = Duration::from_mins(5);
    let mut site = Site::of(&[1], &[2]);
    site.wait_for_brokers(2);
    site.kill(1);
    let line = format!("exec milena -b {} cluster can-stop 2 --wait", site.address(2));
    let mut can_stop = Background::start(&mut shell(&line)).unwrap();
    let first = can_stop.wait_for("output", LIMIT, |lines| lines.first().cloned()).unwrap();
    assert!(first.starts_with("Waiting: no active controller responds"), "{first}");
    site.start(1);
    assert!(can_stop.wait(LIMIT).unwrap().success(), "{:?}", can_stop.lines());
}

#[test]
fn a_node_that_is_no_broker_by_mistake_is_missed() {
    let mut site = Site::new(&[1, 2]);
    site.add(1, COMBINED, "default.replication.factor=2");
    site.add(2, CONTROLLER, "");
    let problem = site.problem("broker_missing", "Node 2 is fetching metadata, but has not registered as a broker");
    assert!(problem.json["severity"] == "at_risk" && problem.text.contains("process.roles"), "{}", problem.text);
    site.configure(2, COMBINED, "");
    site.kill(2);
    site.start(2);
    site.recovers_from("broker_missing");
    site.create("orders", "-r 2");
}

fn lose_disk(site: &mut Site, id: i32, format_options: &str) {
    site.kill(id);
    ["data", "metadata"].iter().for_each(|dir| fs::remove_dir_all(site.path(id, dir)).unwrap());
    site.format(id, format_options);
    site.start(id);
}

#[test]
fn controllers_count_again_when_all_of_them_run() {
    let mut site = Site::new(&[1, 2, 3, 4, 5]);
    (1..=5).for_each(|id| site.add(id, if [1, 4].contains(&id) { COMBINED } else { CONTROLLER }, ""));
    site.wait_for_brokers(2);
    // Each of them has to hear from all others once.
    site.until(|| (1..=5).all(|id| site.log(id).contains("can now vote")).then_some(()));
    site.kill(5);
    lose_disk(&mut site, 4, "");
    let problem = site.problem("controller_down", "Controller 4 does not count");
    assert!(problem.text.contains("it can only rejoin while all other controllers are running"), "{}", problem.text);
    assert!(site.problem("controller_down", "Controller 5 is down").text.contains("Start the controller"));
    site.start(5);
    site.recovers_from("controller_down");

    [2, 3, 5].iter().for_each(|id| site.kill(*id));
    let problem = site.problem("no_controller", "Start the controllers that are down");
    assert!(!problem.text.contains("Start broker"), "{}", problem.text);
    [2, 3, 5].iter().for_each(|id| site.start(*id));
    site.recovers_from("no_controller");
}

#[test]
fn a_voter_with_a_new_disk_is_replaced_and_one_that_is_gone_is_removed() {
    let mut site = Site::dynamic(&[1, 2, 3], 4);
    let directories = ["3Db5QLSqSZieL3rJBUUegA", "L3zMBUQ2TF6kX9kpEUhAhQ", "JEXY6aqzQY-32P5TStzaFg"];
    let voters =
        (1..).zip(directories).map(|(id, directory)| format!("{id}@{}:{directory}", site.controller_address(id)));
    let initial = format!("--initial-controllers {}", voters.collect::<Vec<_>>().join(","));
    for (id, roles, options) in [(1, CONTROLLER, &*initial), (2, CONTROLLER, &initial), (3, CONTROLLER, &initial)]
        .into_iter()
        .chain([(4, BROKER, "--no-initial-controllers")])
    {
        site.configure(id, roles, "");
        site.format(id, options);
        site.start(id);
    }
    site.wait_for_brokers(1);
    site.until(|| (1..=3).all(|id| site.log(id).contains("can now vote")).then_some(()));
    lose_disk(&mut site, 3, "--no-initial-controllers");
    let problem = site.problem("controller_down", "Controller 3 does not count");
    problem.follow_and_agree("controller add");
    site.recovers_from("controller_down");
    let voters = |site: &Site| Some(site.describe()?["quorum"]["voters"].as_array()?.len());
    site.until(|| voters(&site).filter(|count| *count == 3));

    site.ok("feature upgrade --yes");
    site.kill(3);
    site.problem("controller_down", "Controller 3 is down").follow_and_agree("controller remove");
    site.until(|| (1..=2).any(|id| site.log(id).contains("unregistered a controller")).then_some(()));
    site.recovers_from("controller_down");
    site.until(|| voters(&site).filter(|count| *count == 2));
}

/// Tries to start a controller with other voters, and writes the file that the refusal names.
fn confirm_voters(site: &Site, id: i32, lists: &str) {
    let said = String::from_utf8(run(&format!("timeout 60 {}", site.server_command(id)), "").stderr).unwrap();
    assert!(said.contains(lists), "{said}");
    let (ids, file) =
        said.split_once("and write \"").unwrap().1.split_once("\" into this file on each controller: ").unwrap();
    fs::write(file.lines().next().unwrap(), ids).unwrap();
}

fn static_voters(site: &Site, ids: &[i32]) -> String {
    let voters = ids.iter().map(|id| format!("{id}@{}", site.controller_address(*id))).collect::<Vec<_>>();
    format!("controller.quorum.voters={}", voters.join(","))
}

/// Waits until no controller would wait for all others at its next start.
fn wait_until_recovered(site: &Site, ids: &[i32]) {
    let recovers = |id| site.path(id, "metadata/__cluster_metadata-0/milena.recovering").exists();
    site.until(|| ids.iter().all(|id| site.log(*id).contains("started node=") && !recovers(*id)).then_some(()));
}

#[test]
fn voters_that_stay_wait_for_the_one_of_them_that_has_all_metadata() {
    let mut site = Site::new(&[1, 2, 3, 4, 5]);
    (1..=5).for_each(|id| site.add(id, if id == 1 { COMBINED } else { CONTROLLER }, ""));
    wait_until_recovered(&site, &[1, 2, 3, 4, 5]);
    [2, 3].into_iter().for_each(|id| site.stop(id));
    site.wait_for_brokers(1);
    site.create("late", "");
    site.produce("late", "a\n");
    [1, 4, 5].into_iter().for_each(|id| site.kill(id));
    for id in [2, 3, 1] {
        site.configure(id, if id == 1 { COMBINED } else { CONTROLLER }, &static_voters(&site, &[1, 2, 3]));
        confirm_voters(&site, id, "[1, 2, 3, 4, 5] to [1, 2, 3] since the last startup");
        site.start(id);
        site.until(|| site.log(id).contains("has a new list of voters").then_some(()));
    }
    site.wait_for_brokers(1);
    assert_eq!(site.ok("consume late"), "a\n");
}

#[test]
fn voters_find_each_other_if_the_log_has_only_their_old_addresses() {
    let mut site = Site::new(&[1, 2, 3]);
    let roles = |id| if id == 1 { COMBINED } else { CONTROLLER };
    (1..=3).for_each(|id| site.add(id, roles(id), ""));
    wait_until_recovered(&site, &[1, 2, 3]);
    site.until(|| site.run("feature upgrade kraft.version=1 --yes", "").status.success().then_some(()));
    site.create("orders", "");
    site.produce("orders", "a\n");
    (1..=3).for_each(|id| site.kill(id));
    (1..=3).for_each(|id| site.move_controller(id));
    (1..=3).for_each(|id| site.configure(id, roles(id), &static_voters(&site, &[1, 2, 3])));
    (1..=3).for_each(|id| site.start(id));
    site.wait_for_brokers(1);
    assert_eq!(site.ok("consume orders"), "a\n");
    let is_corrected = |list: String| (1..=3).all(|id| list.contains(&site.controller_address(id)));
    site.until(|| {
        is_corrected(String::from_utf8(site.run("controller list --output json", "").stdout).unwrap()).then_some(())
    });
}

#[test]
fn a_voter_that_drops_others_from_its_list_begins_no_second_quorum_until_that_is_confirmed() {
    let mut site = Site::of(&[1, 2, 3], &[]);
    site.create("orders", "--replica-assignment 1");
    (1..=3).for_each(|id| site.kill(id));
    site.configure(1, COMBINED, &static_voters(&site, &[1]));
    confirm_voters(&site, 1, "[1, 2, 3] to [1] since the last startup");
    site.start(1);
    site.wait_for_brokers(1);
    site.produce("orders", "a\n");
}

#[test]
fn brokers_that_become_voters_wait_for_the_one_that_has_all_metadata() {
    let mut site = Site::of(&[1], &[2, 3]);
    [2, 3].into_iter().for_each(|id| site.stop(id));
    site.create("late", "--replica-assignment 1");
    site.produce("late", "a\n");
    site.stop(1);
    site.configure(2, COMBINED, &static_voters(&site, &[2]));
    confirm_voters(&site, 2, "[1] to [2] since the last startup");
    // That has confirmed another list than this one.
    for id in [2, 3, 1] {
        site.configure(id, COMBINED, &static_voters(&site, &[1, 2, 3]));
        confirm_voters(&site, id, "[1] to [1, 2, 3] since the last startup");
        site.start(id);
        site.until(|| site.log(id).contains("has a new list of voters").then_some(()));
    }
    site.wait_for_brokers(3);
    assert_eq!(site.ok("consume late"), "a\n");
}

#[test]
fn the_log_gets_no_address_of_a_voter_that_the_others_cannot_reach() {
    let mut site = Site::new(&[1, 2, 3]);
    [(1, COMBINED), (2, CONTROLLER), (3, CONTROLLER)].into_iter().for_each(|(id, roles)| site.add(id, roles, ""));
    wait_until_recovered(&site, &[1, 2, 3]);
    // The next leader is one that has not heard the right address of node 2.
    (1..=3).for_each(|id| site.kill(id));
    [1, 3].into_iter().for_each(|id| site.start(id));
    site.wait_for_brokers(1);
    let nowhere = format!("127.0.0.1:{}", free_port());
    site.configure(2, CONTROLLER, &format!("advertised.listeners=CONTROLLER://{nowhere}"));
    site.start(2);
    let upgrade = |site: &Site| site.run("feature upgrade kraft.version=1 --yes", "");
    site.until(|| {
        let output = upgrade(&site);
        assert!(!output.status.success());
        let said = String::from_utf8(output.stderr).unwrap();
        (said.contains("advertised.listeners of node 2") && said.contains(&nowhere)).then(|| println!("{said}"))
    });

    // Other names than those in controller.quorum.voters are fine, also that of the leader.
    for (id, roles) in [(2, CONTROLLER), (3, CONTROLLER), (1, COMBINED)] {
        let clients = if id == 1 { format!("PLAINTEXT://{},", site.address(id)) } else { String::new() };
        let address = site.controller_address(id).replace("127.0.0.1", "localhost");
        site.configure(id, roles, &format!("advertised.listeners={clients}CONTROLLER://{address}"));
        site.restart(id);
    }
    site.until(|| upgrade(&site).status.success().then_some(()));
}

#[test]
fn the_only_controller_does_not_start_without_its_metadata_log() {
    let mut site = Site::of(&[1], &[]);
    site.create("orders", "");
    site.produce("orders", "a\n");
    site.kill(1);
    let [log, away] = ["metadata/__cluster_metadata-0", "away"].map(|name| site.path(1, name));
    let refusal = |site: &Site| {
        let output = run(&format!("timeout 60 {}", site.server_command(1)), "");
        let said = String::from_utf8(output.stderr).unwrap();
        let words = said.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(!output.status.success() && words.contains("Restore the metadata log"), "{said}");
    };
    fs::rename(&log, &away).unwrap();
    refusal(&site);

    // A new disk for the metadata has no trace of its own, but the partitions are one.
    let [home, old] = ["metadata", "old"].map(|name| site.path(1, name));
    fs::rename(&home, &old).unwrap();
    site.format(1, "--ignore-formatted");
    refusal(&site);

    fs::remove_dir_all(&home).unwrap();
    fs::rename(&old, &home).unwrap();
    fs::rename(&away, &log).unwrap();
    site.start(1);
    site.wait_for_brokers(1);
    assert_eq!(site.ok("consume orders"), "a\n");
}

#[test]
fn a_producer_waits_for_a_controller_as_long_as_it_may_and_says_that_it_has_written_nothing() {
    let mut site = Site::of(&[1], &[2]);
    site.ok("topic create orders --replica-assignment 2");
    // A controller that is gone refuses connections, and the broker would answer at once.
    super::site::succeeds(&format!("kill -STOP {}", site.pid(1)), "");
    let started = std::time::Instant::now();
    let output = super::site::run(&format!("milena produce orders --timeout 3s -b {}", site.address(2)), "a\n");
    let (waited, said) = (started.elapsed(), String::from_utf8(output.stderr).unwrap());
    site.kill(1);
    assert!(waited.as_secs() >= 2, "it gave up after {waited:?}: {said}");
    assert!(!output.status.success() && said.contains("This run wrote nothing"), "{said}");
}
