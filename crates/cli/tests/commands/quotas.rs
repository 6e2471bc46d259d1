//! `milena quota`, and how people learn that a client waits.

use serde_json::{Value, json};
use testkit::wait::eventually;

use crate::{
    console::Console,
    remedies::site::{Site, succeeds},
};

fn json_of(site: &Site, words: &str) -> Value {
    serde_json::from_str(&site.ok(&format!("{words} -o json"))).unwrap()
}

#[test]
fn quotas_are_set_explained_and_removed() {
    let site = Site::of(&[1], &[]);
    assert!(site.ok("quota list").starts_with("The cluster has no quotas."));
    assert_eq!(
        site.ok("quota set --user User:etl --produce 10MiB --consume 20MiB/s"),
        "Changed user etl: producer_byte_rate = 10.0 MiB/s, consumer_byte_rate = 20.0 MiB/s\n"
    );
    site.ok("quota set --default-user --client-id night --produce 1MiB --request-time 50");
    site.ok("quota set --default-ip --connections 200");
    let checked = json_of(&site, "quota check --user etl --client-id night --ip 10.0.0.7");
    let limits = checked.as_array().unwrap().iter().map(|check| check["quota"]["limit"].as_f64());
    assert_eq!(limits.collect::<Vec<_>>(), [Some(10_485_760.0), Some(20_971_520.0), Some(50.0), None, Some(200.0)]);
    assert_eq!(checked[0]["overridden"][0]["entity"], json!({ "user": null, "client-id": "night" }));
    let text = site.ok("quota check --user etl --client-id night");
    assert!(text.contains("set for user etl, overrides 1.0 MiB/s for "), "{text}");

    site.ok("quota remove --user etl --consume");
    site.ok("quota remove --default-user --client-id night");
    assert_eq!(json_of(&site, "quota list")["quotas"].as_array().unwrap().len(), 2);
    for (words, said) in [
        ("quota remove --user etl --consume", "has no such quota"),
        ("quota set --user etl --connections 1", "--connections requires --ip"),
        ("quota set --user etl --produce 0", "at least one byte"),
        ("quota set --ip nowhere --connections 1", "not a valid IP"),
    ] {
        let output = site.run(words, "");
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && error.contains(said), "{words}: {error}");
    }
}

#[test]
fn a_client_that_waits_says_so_and_the_cluster_names_it_with_its_quota() {
    let site = Site::of(&[1], &[]);
    site.create("orders", "");
    site.ok("quota set --default-user --produce 1000");
    // The first request puts it in debt for a quarter of an hour.
    let output = site.run("produce orders", &format!("{}\n", "x".repeat(900_000)));
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && said.contains("quota"), "{said}");
    let problem = site.problem("clients_throttled", "user ANONYMOUS is throttled");
    assert!(problem.text.contains("the producer_byte_rate of the default user is 1000 B/s"), "{}", problem.text);
    let usage = &json_of(&site, "quota list")["usage"][0];
    assert_eq!((&usage["client"], &usage["broker"]), (&json!({ "user": "ANONYMOUS" }), &json!(1)));
    let page = Console::with(&["-b", &site.address(1)]).answered("/console/quotas");
    assert!(page.contains("user ANONYMOUS") && page.contains("1000 B/s"), "{page}");

    succeeds(&problem.command("quota set").replace("LIMIT", "100MiB"), "");
    site.produce("orders", "a\n");
    site.ok("quota remove --default-user");
    site.recovers_from("clients_throttled");
}

#[test]
fn a_command_waits_for_its_quota_of_partitions_and_tries_again() {
    let site = Site::of(&[1], &[]);
    site.ok("quota set --default-user --partitions 2");
    site.ok("topic create first -p 26");
    site.ok("topic create second -p 1");
    assert_eq!(site.ok("topic list").matches("second").count(), 1);
}

#[test]
fn a_quota_keeps_no_command_beyond_its_timeout_and_gets_no_broker_called_frozen() {
    let site = Site::of(&[1], &[]);
    let fails = |words: &str| {
        let output = site.run(words, "");
        assert!(!output.status.success(), "{words}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    site.ok("quota set --default-user --partitions 0.0001");
    site.ok("topic create first");
    for words in ["topic create second", "topic alter first --partitions 2", "topic delete first"] {
        let said = fails(&format!("{words} --timeout 3s"));
        assert!(said.contains("controller_mutation_rate"), "{said}");
    }
    let said = String::from_utf8(site.run("produce third --timeout 3s", "a\n").stderr).unwrap();
    assert!(said.contains("topic create third") && said.contains("quota"), "{said}");
    site.ok("quota set --default-user --request-time 0.000001");
    let said = fails("cluster describe");
    assert!(said.contains("request_percentage") && !said.contains("unresponsive") && !said.contains("hung"), "{said}");
}

#[test]
fn a_producer_names_what_holds_it_although_the_protocol_cannot() {
    let site = Site::of(&[1], &[]);
    let said = |words: &str, input: &str| String::from_utf8(site.run(words, input).stderr).unwrap();
    site.create("orders", "");
    site.ok("config alter broker default --set milena.topic.name.pattern=o.*");
    let refused = said("produce payments --timeout 3s", "a\n");
    assert!(refused.contains("milena.topic.name.pattern"), "{refused}");

    site.ok("quota set --default-user --produce 1000");
    let held = said("produce orders --acks 0 --timeout 3s", &format!("{}\n", "x".repeat(900_000)));
    assert!(held.contains("cannot report throttling") && !held.contains("rejected"), "{held}");
    let in_debt = said("produce orders --timeout 3s", "a\n");
    assert!(in_debt.contains("throttled"), "{in_debt}");
}

#[test]
fn a_batch_that_a_quota_holds_is_not_sent_twice_without_idempotence() {
    let site = Site::of(&[1], &[]);
    site.create("orders", "");
    site.ok("quota set --default-user --produce 10KiB");
    // With one record, the command ends without waiting for its debt.
    site.run("produce orders", &"x".repeat(220_000));
    site.run("produce orders --acks 1 --timeout 3s", "once\n");
    site.ok("quota remove --default-user");
    let copies = || site.ok("consume orders").matches("once").count();
    eventually(|| (copies() > 0).then_some(()));
    assert_eq!(copies(), 1);
}

#[test]
fn commands_connect_again_while_the_quota_of_their_address_turns_them_away() {
    let site = Site::of(&[1], &[]);
    site.ok("quota set --default-ip --connections 1");
    // Ten pass at once.
    (0..14).for_each(|_| _ = site.ok("topic list"));
}
