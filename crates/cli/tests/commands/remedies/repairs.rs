//! Corrupt and missing records: brokers repair them, report what they wait for, and discard only what nobody has.

use std::{fs, io::Write as _, os::unix::fs::FileExt as _, path::PathBuf, process::Stdio};

use serde_json::{Value, json};
use testkit::ports::free_port;

use super::site::{COMBINED, Site, shell, succeeds};
use crate::{console::Console, metrics::scrape};

const DAMAGED: &str = "records_damaged";
const RECORDS: &str = "a\nb\nc\nd\n";

/// Creates `orders` with one segment for each of [`RECORDS`]. `options` begin with its replicas.
fn fill(site: &Site, options: &str) {
    site.create("orders", &format!("--replica-assignment {options} -c internal.segment.bytes=1"));
    RECORDS.lines().for_each(|line| site.produce("orders --key-separator :", &format!("{line}:{line}\n")));
}

fn segment(site: &Site, id: i32, offset: i64) -> PathBuf {
    site.path(id, &format!("data/orders-0/{offset:020}.log"))
}

fn corrupt(site: &Site, id: i32, offset: i64) {
    let file = fs::OpenOptions::new().write(true).open(segment(site, id, offset)).unwrap();
    file.write_all_at(b"?", file.metadata().unwrap().len() - 2).unwrap();
}

fn delete(site: &Site, id: i32, offset: i64) {
    fs::remove_file(segment(site, id, offset)).unwrap();
}

/// Leaves the only copy of a record on broker 3. Broker 2 has to stop, or it would recover the file that it has open.
fn lose_while_other_is_down(site: &mut Site, offset: i64) {
    site.ok("cluster can-stop 3 --wait");
    [3, 2].into_iter().for_each(|id| site.stop(id));
    delete(site, 2, offset);
    site.start(2);
}

/// A part of the broker's entry in the JSON of `cluster describe`.
fn reported(site: &Site, id: i32, key: &str) -> Option<Value> {
    Some(site.describe()?["brokers"].as_array()?.iter().find(|broker| broker["id"] == id)?[key].clone())
}

fn wait_for_repair(site: &Site, id: i32) {
    site.until(|| reported(site, id, "repairs").filter(|totals| totals["segments"].as_u64() > Some(0)));
}

/// The standard error of a command that must fail.
#[track_caller]
fn rejection(site: &Site, words: &str) -> String {
    let output = site.run(words, "");
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{words}: {said}");
    said
}

/// Removes all other replicas, so that the records can only come from this one.
fn records_on(site: &Site, id: i32) -> String {
    let command = format!("topic replicas orders -p 0 --brokers {id} --yes");
    site.until(|| site.run(&command, "").status.success().then_some(()));
    site.ok("consume orders")
}

#[test]
fn replicas_that_lack_different_records_repair_each_other() {
    let mut site = Site::of(&[1], &[2, 3]);
    fill(&site, "2:3");
    site.ok("cluster can-stop 2 --wait");
    [3, 2].into_iter().for_each(|id| site.stop(id));
    delete(&site, 2, 0);
    corrupt(&site, 2, 2);
    delete(&site, 3, 1);
    [2, 3].into_iter().for_each(|id| site.start(id));
    site.wait_for_brokers(3);
    assert_eq!(site.ok("consume orders"), RECORDS);
    [2, 3].into_iter().for_each(|id| wait_for_repair(&site, id));
    site.recovers_from(DAMAGED);
    let page = site.ok("cluster describe");
    assert!(page.contains("broker 3: 1 segment repaired") && page.contains("  scrub  "), "{page}");
    let page = Console::with(&["-b", &site.address(1)]).answered("/console/brokers");
    assert!(page.contains("1 segment repaired"), "{page}");
    assert!(site.ok("topic discard-lost orders").contains("No broker reports lost offsets in orders."));
    assert_eq!(records_on(&site, 3), RECORDS);
}

#[test]
fn files_that_are_deleted_under_a_running_leader_come_back() {
    let site = Site::of(&[1], &[2]);
    fill(&site, "2:1");
    site.ok("cluster can-stop 2 --wait");
    fs::remove_dir_all(site.path(2, "data/orders-0")).unwrap();
    site.until(|| segment(&site, 2, 0).exists().then_some(()));
    site.recovers_from(DAMAGED);
    assert_eq!(records_on(&site, 2), RECORDS);
}

#[test]
fn a_repair_waits_for_the_broker_with_the_last_copy_and_nothing_is_discarded_meanwhile() {
    let mut site = Site::of(&[1], &[2, 3]);
    fill(&site, "2:3");
    lose_while_other_is_down(&mut site, 1);
    let problem = site.problem(DAMAGED, "Start broker 3");
    assert!(problem.text.starts_with("■ stopped: Broker 2 is waiting for broker 3"), "{}", problem.text);
    assert!(problem.text.contains("orders-0 lacks offset 1") && !problem.page.contains("discard"), "{}", problem.page);
    let logs = reported(&site, 2, "damaged_logs").unwrap();
    assert_eq!([&logs[0]["state"], &logs[0]["awaited_brokers"]], [&json!("waiting"), &json!([3])]);
    let said = rejection(&site, "topic discard-lost orders --yes");
    assert!(said.contains("broker 2 is waiting for broker 3, which may have an intact copy"), "{said}");
    assert!(site.ok("topic list").contains("1 with corrupt, missing or unusable files"));

    site.start_as_advised(&problem);
    site.recovers_from(DAMAGED);
    assert_eq!(records_on(&site, 2), RECORDS);
}

#[test]
fn removing_a_broker_that_is_gone_ends_the_wait_for_it() {
    let mut site = Site::of(&[1], &[2, 3]);
    fill(&site, "2:3");
    lose_while_other_is_down(&mut site, 0);
    let command = site.problem(DAMAGED, "permanently lost").command("topic replicas");
    let command = command.replace("TOPIC", "orders").replace(" N ", " 0 ").replace("IDS", "2");
    let said = rejection(&site, "topic replicas orders -p 0 --brokers 2 --yes");
    assert!(said.contains("is waiting for broker 3, which may have the only intact copy"), "{said}");
    let said = succeeds(&format!("{command} --yes 2>&1"), "");
    assert!(said.contains("the removed replicas may have the only copy"), "{said}");
    site.problem(DAMAGED, "No intact copy is left").follow_and_agree("discard-lost");
    assert_eq!(site.ok("consume orders"), "b\nc\nd\n");
}

#[test]
fn only_the_offsets_that_every_replica_lacks_are_discarded() {
    let mut site = Site::of(&[1], &[2, 3]);
    fill(&site, "2:3 -c cleanup.policy=compact -c min.compaction.lag.ms=1000000000");
    site.ok("cluster can-stop 2 --wait");
    [3, 2].into_iter().for_each(|id| site.stop(id));
    [(2, 0), (2, 1), (3, 1), (3, 2)].into_iter().for_each(|(id, offset)| delete(&site, id, offset));
    [2, 3].into_iter().for_each(|id| site.start(id));
    let lost = |problem: &super::site::Problem| problem.text.contains("orders-0 lacks offset 1 on brokers 2 and 3");
    let problem = site.until(|| site.find(DAMAGED, "No intact copy is left").filter(lost));
    assert!(problem.text.starts_with("■ stopped"), "{}", problem.text);

    let stray = format!("orders-0.{:032}-stray", 1);
    fs::create_dir(site.path(3, "data").join(&stray)).unwrap();
    let plan = site.ok("topic discard-lost orders --dry-run");
    assert!(plan.contains("broker 3 has set aside") && plan.contains(&stray), "{plan}");
    assert!(plan.contains("discards 1 offset in orders") && plan.contains("older values"), "{plan}");
    let plan: Value = serde_json::from_str(&site.ok("topic discard-lost orders --dry-run -o json")).unwrap();
    let replica = |id| json!({"partition": 0, "broker": id, "offsets": [{"first": 1, "last": 1}], "discarded": false});
    assert_eq!(plan["replicas"], json!([replica(2), replica(3)]));
    assert_eq!(site.run("topic discard-lost orders", "").status.code(), Some(2), "it needs --yes");
    assert!(rejection(&site, "topic discard-lost orders -p 1 --yes").contains("has no partition 1"));
    assert!(site.find(DAMAGED, "No intact copy is left").is_some());

    let said = problem.follow_and_agree("discard-lost");
    assert!(said.contains("Discarded the lost offsets of orders-0 on brokers 2 and 3."), "{said}");
    assert_eq!([2, 3].map(|id| reported(&site, id, "damaged_logs")), [Some(json!([])), Some(json!([]))]);
    assert_eq!(reported(&site, 2, "repairs").unwrap()["discarded_offsets"], 1);
    assert_eq!(site.ok("consume orders"), "a\nc\nd\n");
    site.restart(3);
    site.recovers_from(DAMAGED);
    assert_eq!(records_on(&site, 3), "a\nc\nd\n");
}

#[test]
fn a_discard_that_could_commit_an_aborted_transaction_has_to_be_forced() {
    let mut site = Site::of(&[1], &[]);
    site.create("orders", "-p 1 -c internal.segment.bytes=1");
    let [mut aborted, mut committed] = ["aborted", "committed"].map(|id| {
        let line = format!("exec {}", site.line(&format!("produce orders --transactional-id {id}")));
        let mut producer = shell(&line).stdin(Stdio::piped()).spawn().unwrap();
        writeln!(producer.stdin.as_mut().unwrap(), "{id}").unwrap();
        site.until(|| site.ok("consume orders").find(id));
        producer
    });
    aborted.kill().unwrap();
    aborted.wait().unwrap();
    site.ok("transaction terminate aborted");
    site.until(|| segment(&site, 1, 2).exists().then_some(()));
    assert!(committed.wait().unwrap().success());
    site.until(|| site.ok("consume orders --isolation read_committed").find("committed"));
    site.stop(1);
    for file in fs::read_dir(site.path(1, "data/orders-0")).unwrap().map(Result::unwrap) {
        let name = file.file_name().into_string().unwrap();
        if name.contains("02.") || name.ends_with(".snapshot") || name == "milena.producers" {
            fs::remove_file(file.path()).unwrap();
        }
    }
    site.start(1);
    site.problem(DAMAGED, "No intact copy is left");

    let output = site.run("topic discard-lost orders --yes", "");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{said}");
    assert!(said.contains("Nothing was discarded") && said.contains("could expose aborted records"), "{said}");
    assert!(site.find(DAMAGED, "No intact copy is left").is_some());
    site.ok("topic discard-lost orders --yes --force");
    assert_eq!(site.ok("consume orders --isolation read_committed"), "committed\n");
}

#[test]
fn the_only_replica_is_restored_from_a_backup_or_gives_up_its_records_in_the_console() {
    let (mut site, metrics) = (Site::new(&[1]), format!("127.0.0.1:{}", free_port()));
    site.add(1, COMBINED, &format!("milena.http.listener={metrics}"));
    site.wait_for_brokers(1);
    let has_metric = |line: &str| scrape(&metrics, "/metrics").lines().any(|it| it == line);
    fill(&site, "1");
    let backup = site.path(1, "backup");
    site.stop(1);
    fs::rename(segment(&site, 1, 1), &backup).unwrap();
    site.start(1);
    site.problem(DAMAGED, "If you have a backup");
    site.stop(1);
    fs::rename(&backup, segment(&site, 1, 1)).unwrap();
    site.start(1);
    site.recovers_from(DAMAGED);
    assert_eq!(site.ok("consume orders"), RECORDS);

    corrupt(&site, 1, 2);
    let output = site.run("consume orders --timeout 2", "");
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b"a\nb\n"[..]), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("cluster describe`"), "{output:?}");
    site.problem(DAMAGED, "orders-0 lacks offset 2");
    site.problem(DAMAGED, "No intact copy is left");
    assert!(has_metric(r#"milena_repair_partitions{state="lost"} 1"#));
    let console = Console::with(&["-b", &site.address(1), "--anonymous", "pages,changes"]);
    site.until(|| console.answered("/console/topic?name=orders").find("Discard lost offsets"));
    let submit = |body: &str| {
        console.send("POST /console/topic/discard-lost?name=orders", &["Origin: http://localhost"], body.as_bytes())
    };
    let (_, preview) = submit("partition=");
    assert!(preview.contains("offset 2 of orders-0 on broker 1"), "{preview}");
    let plan = preview.split("name=\"plan\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    assert_eq!(submit(&format!("plan={plan}")).0, 303);
    assert!(has_metric(r#"milena_repair_partitions{state="lost"} 0"#));
    assert!(has_metric("milena_repair_discarded_offsets_total 1"));
    assert_eq!(site.ok("consume orders"), "a\nb\nd\n");
}

#[test]
fn a_log_end_that_every_replica_lost_is_restored_or_given_up_by_an_unclean_election() {
    const OFFLINE: &str = "partitions_offline";
    let mut site = Site::of(&[1], &[2, 3]);
    fill(&site, "2:3");
    let backup = fs::read(segment(&site, 2, 3)).unwrap();
    let lose_end = |site: &mut Site| {
        site.ok("cluster can-stop 3 --wait");
        [3, 2].into_iter().for_each(|id| site.stop(id));
        [2, 3].into_iter().for_each(|id| corrupt(site, id, 3));
        [2, 3].into_iter().for_each(|id| site.start(id));
        let problem = site.problem(OFFLINE, "If a backup has these records");
        assert!(problem.text.contains("has the committed offset 3 of orders-0"), "{}", problem.text);
        problem
    };
    lose_end(&mut site);
    site.stop(2);
    fs::write(segment(&site, 2, 3), backup).unwrap();
    site.start(2);
    site.recovers_from(OFFLINE);
    assert_eq!(site.ok("consume orders"), RECORDS);

    let problem = lose_end(&mut site);
    assert!(site.ok("topic elect --unclean orders --dry-run").contains("at least 1"));
    problem.follow_and_agree("topic elect");
    site.recovers_from(OFFLINE);
    assert_eq!(site.ok("consume orders"), "a\nb\nc\n");
}

#[test]
fn remote_storage_repairs_the_only_replica() {
    let (mut site, store) = (Site::new(&[1]), tempfile::tempdir().unwrap());
    let tiers = format!("milena.remote.storage={}\nremote.log.manager.task.interval.ms=200", store.path().display());
    site.add(1, COMBINED, &tiers);
    site.wait_for_brokers(1);
    fill(&site, "1 -c remote.storage.enable=true");
    site.until(|| site.ok("topic describe orders -o json").replace(' ', "").find("\"next_copy_offset\":3"));
    site.stop(1);
    delete(&site, 1, 1);
    site.start(1);
    wait_for_repair(&site, 1);
    site.recovers_from(DAMAGED);
    assert_eq!(site.ok("consume orders"), RECORDS);
}
