//! What a mirror does not copy appears in `create`, `describe`, health and `stop`.

use super::*;
use crate::remedies::site::BROKER;

#[test]
fn hidden_groups_and_topics_reject_a_planned_stop() {
    let (east, west) = (east(&format!("{AUTHORIZER}{ALLOW_ALL}")), west(""));
    fill(&east, "orders", 3);
    fill(&east, "secret", 1);
    east.ok("consume orders --group billing");
    for acl in ["all cluster", "describe group '*' --deny", "describe topic secret --deny", "describe cluster --deny"] {
        east.ok(&format!("acl add User:ANONYMOUS {acl}"));
    }
    create_mirror(&west, "dr", &east, "--topics orders,secret");
    assert!(await_omission(&west, "dr", "authorization", ".*").contains("no such group"));
    assert!(await_omission(&west, "dr", "authorization", "secret").contains("no such topic"));
    west.problem("mirror_failed", "committed offsets");
    let rejected = rejection(&west, "mirror stop dr --dry-run");
    assert!(rejected.contains("offsets: .*") && rejected.contains("topics: secret"), "{rejected}");
    let forced = json(&west, "mirror stop dr --force --dry-run")["not_copied"].to_string();
    assert!(forced.contains("offsets: .*") && forced.contains("topics: secret"), "{forced}");

    west.ok("mirror alter dr --topics orders --groups ''");
    west.recovers_from("mirror_failed");
    assert_eq!(json(&west, "mirror stop dr --yes")["not_copied"], serde_json::json!([]));
}

#[test]
fn unmatched_patterns_and_skipped_offsets_are_listed_but_block_nothing() {
    let (east, mut west) = (east(""), west(""));
    fill(&east, "orders", 1);
    fill(&east, "__heartbeat.shop", 1);
    fill(&east, "__private", 1);
    let created = create_mirror(&west, "dr", &east, "--topics 'ordres,_schemas,__heartbeat.shop,.*'");
    assert!(created.split_once("Not copied").is_some_and(|(_, list)| list.contains("ordres")), "{created}");
    await_omission(&west, "dr", "unmatched", "ordres");
    assert!(await_omission(&west, "dr", "unmatched", "_schemas").contains("milena schema export"));
    await_omission(&west, "dr", "differs", "__private");
    ["orders", "__heartbeat.shop"].into_iter().for_each(|topic| await_records(&west, topic, "0\n"));

    west.ok("mirror pause dr");
    east.produce("orders", &numbers(1..52));
    east.ok("topic trim orders --partition 0 --before-offset 51 --yes");
    west.ok("mirror resume dr");
    west.until(|| west.ok("config describe topic orders milena.mirror -o json").contains("skipped").then_some(()));
    west.restart(1);
    west.wait_for_brokers(1);
    assert!(await_omission(&west, "dr", "skipped", "orders-0").contains("offsets 1 to 50"));
    assert!(west.problem("mirror_incomplete", "does not copy").follow("mirror describe").contains("ordres"));
    let listed = json(&west, "mirror stop dr --dry-run")["not_copied"].to_string();
    assert!(listed.contains("ordres") && listed.contains("offsets 1 to 50"), "{listed}");

    west.ok("mirror dismiss dr");
    west.ok("mirror alter dr --topics 'orders,__heartbeat.shop'");
    west.recovers_from("mirror_incomplete");
}

#[test]
fn a_topic_that_the_limits_reject_is_a_failure_at_once() {
    let (east, west) = (east(""), west("milena.topic.limits=partitions=..2\n"));
    east.create("wide", "--partitions 3");
    create_mirror(&west, "dr", &east, "--topics wide");
    west.problem("mirror_failed", "wide");
    assert!(rejection(&west, "mirror stop dr --yes").contains("wide"));
}

#[test]
fn without_a_default_replication_factor_a_copy_has_the_sources() {
    let (mut east, west) = (east(""), Site::of(&[1], &[2, 3]));
    east.configure(2, BROKER, "");
    succeeds(&format!("milena format -t {EAST_ID} -c {}", east.path(2, "server.properties").display()), "");
    east.start(2);
    east.wait_for_brokers(2);
    east.create("orders", "--partitions 1 --replication-factor 2 --config min.insync.replicas=2");
    create_mirror(&west, "dr", &east, "--topics orders --topic-config milena.durability=power-loss");
    west.until(|| has_topic(&west, "orders").then_some(()));
    assert_eq!(
        json(&west, "topic describe orders")["topics"][0]["partitions"][0]["replicas"].as_array().unwrap().len(),
        2
    );
    for (key, value) in [("min.insync.replicas", "\"2\""), ("milena.durability", "power-loss")] {
        assert!(json(&west, &format!("config describe topic orders {key}")).to_string().contains(value), "{key}");
    }
}
