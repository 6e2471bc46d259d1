//! Brokers that join and leave, their addresses, and their racks.

use testkit::ports::free_port;

use super::site::{BROKER, COMBINED, Site};

#[test]
fn a_new_broker_gets_partitions_and_a_drained_one_is_removed() {
    let mut site = Site::new(&[1]);
    site.add(1, COMBINED, "broker.rack=a");
    site.add(2, BROKER, "broker.rack=a");
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1,1,1,1");
    let problem = site.problem("broker_unused", "Broker 2 has no partitions");
    assert_eq!(problem.json["severity"], "note");
    problem.follow_and_agree("cluster balance");
    site.recovers_from("broker_unused");

    site.create("pair", "--replica-assignment 1:2");
    assert!(site.find("replicas_in_one_rack", "").is_none(), "there is no other rack");
    site.create("safe", "--replica-assignment 1:2 -c milena.min.insync.racks=2");
    site.problem("too_few_racks", "1 partition of safe has replicas in fewer racks");
    site.add(3, BROKER, "broker.rack=b");
    site.problem("replicas_in_one_rack", "have all their replicas").follow_and_agree("cluster balance");
    site.recovers_from("replicas_in_one_rack");
    site.recovers_from("too_few_racks");

    site.ok("cluster drain 2");
    let page = site.until(|| Some(site.ok("cluster describe")).filter(|page| page.contains("up, drained")));
    assert!(!page.contains("has no partitions"), "it is not meant to get any: {page}");
    site.stop(2);
    site.problem("broker_down", "Broker 2 is down").follow("cluster remove");
    site.recovers_from("broker_down");
}

#[test]
fn a_rack_whose_loss_would_stop_writes_is_named() {
    let mut site = Site::new(&[1, 3, 4]);
    for (id, roles, rack) in [(1, COMBINED, "a"), (2, BROKER, "a"), (3, COMBINED, "b"), (4, COMBINED, "c")] {
        site.add(id, roles, &format!("broker.rack={rack}"));
    }
    site.wait_for_brokers(4);
    site.create("older", "--replica-assignment 1:2:3 -c milena.min.insync.racks=2");
    let problem = site.problem("rack_loss_stops_writes", "Losing rack b would stop writes to 1 partition of older");
    site.ok("cluster wait --ignore disk_full");
    problem.follow_and_agree("cluster balance");
    site.recovers_from("rack_loss_stops_writes");
}

#[test]
fn a_wrong_advertised_address_is_named() {
    let mut site = Site::of(&[1], &[]);
    site.add(2, BROKER, &format!("advertised.listeners=PLAINTEXT://{}", site.address(1)));
    let problem = site.problem("shared_address", "brokers 1 and 2");
    assert!(problem.text.contains("advertised.listeners, and restart"), "{}", problem.text);
    site.configure(2, BROKER, "");
    site.restart(2);
    site.recovers_from("shared_address");

    site.configure(2, BROKER, &format!("advertised.listeners=PLAINTEXT://127.0.0.1:{}", free_port()));
    site.restart(2);
    let problem = site.problem("broker_down", "Broker 2 is unreachable");
    assert!(problem.text.contains("check advertised.listeners"), "{}", problem.text);
    site.configure(2, BROKER, "");
    site.restart(2);
    site.recovers_from("broker_down");
}

#[test]
fn one_partition_with_more_replicas_does_not_speak_for_its_topic() {
    let site = Site::of(&[1], &[2]);
    site.create("mix", "--replica-assignment 1,1");
    site.ok("topic replicas mix -p 0 --brokers 1,2 --yes");
    site.until(|| site.ok("topic list").split_whitespace().any(|word| word == "1-2").then_some(()));
    for command in ["topic list -o json", "topic describe mix -o json"] {
        let said = site.ok(command);
        assert!(said.contains("\"replication_factor\": 2") && said.contains("\"min_replication_factor\": 1"), "{said}");
    }
    site.ok("topic delete mix --yes");
    site.until(|| site.log(1).find("2 partitions, replication factor 1 to 2"));
}
