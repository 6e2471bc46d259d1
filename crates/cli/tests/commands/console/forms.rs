//! Forms apply what they showed, to the target that they named, while others change the cluster too.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::{Duration, Instant},
};

use serde_json::Value;
use testkit::{ports::free_port, wait::eventually};

use super::{Console, Node};
use crate::remedies::site::{COMBINED, Site};

const RESET: &str = "group/move?id=g";
const TOPIC: &str = "topic/change?name=t";
const CONFIGS: &str = "configs/change?kind=topic&name=t";
const STALE: &str = "Review the updated preview.";

/// A node with the topic `t`, and its console.
struct Fixture {
    node: Node,
    console: Console,
}

impl Fixture {
    fn start() -> Self {
        let node = Node::start();
        node.ok(&["topic", "create", "t", "--partitions", "1"]);
        let open = "pages,records,changes,schemas,schema-changes";
        Self { console: Console::with(&["-b", &node.address, "--anonymous", open]), node }
    }

    fn run(&self, line: &str) -> String {
        self.node.ok(&line.split(' ').collect::<Vec<_>>())
    }

    fn produce(&self, records: usize) {
        self.node.ok_with(&["produce", "t"], &"x\n".repeat(records));
    }

    /// The committed offset of a group in `t-0`.
    fn offset(&self, group: &str) -> Value {
        self.node.json(&["group", "reset-offsets", group, "-t", "t", "--to-latest"])["offsets"][0]["old_offset"].take()
    }

    fn open(&self, form: &str) -> String {
        self.console.answered(&format!("/console/{form}"))
    }

    /// Submits `fields` with the hidden fields of `page`, as a browser does. A script has no page.
    #[track_caller]
    fn submit(&self, form: &str, page: &str, fields: &str, expected: u16) -> String {
        let hidden = page.split("<input type=\"hidden\" name=\"").skip(1);
        let hidden = hidden.map(|input| input.split_once("\">").unwrap().0.replace("\" value=\"", "=") + "&");
        let (request, body) = (format!("POST /console/{form}"), hidden.collect::<String>() + fields);
        let (status, page) = self.console.send(&request, &["Origin: http://localhost"], body.as_bytes());
        assert_eq!(status, expected, "{form} {fields}: {page}");
        page
    }

    #[track_caller]
    fn apply(&self, form: &str, plan: &str) {
        self.submit(form, plan, "", 303);
    }

    /// Changes a config of `t` as someone else would.
    fn set(&self, config: &str) {
        self.run(&format!("topic alter t --set {config}"));
        self.wait_for(config);
    }

    fn wait_for(&self, text: &str) -> String {
        eventually(|| Some(self.open(TOPIC)).filter(|page| page.contains(text)))
    }
}

#[test]
fn a_reset_commits_the_offsets_shown_although_the_topic_grows() {
    let it = Fixture::start();
    it.produce(10);
    for (target, end) in [("the+end", 10), ("an+offset&at=999", 15), ("a+time&at=2200-01-01T00:00:00Z", 20)] {
        let plan = it.submit(RESET, "", &format!("topic=t&to={target}"), 200);
        assert!(plan.contains(&format!("<bdi>{end} (")), "{plan}");
        it.produce(5);
        it.apply(RESET, &plan);
        assert_eq!(it.offset("g"), end, "{target}");
    }
}

#[test]
fn a_reset_is_stale_after_a_commit_a_trim_or_new_partitions() {
    let it = Fixture::start();
    it.produce(10);
    let mut plan = it.submit(RESET, "", "topic=t&to=the+beginning", 200);
    for line in [
        "group reset-offsets g -t t --to-offset 7 --execute",
        "topic trim t --before-offset 3 --yes",
        "topic alter t --partitions 2",
    ] {
        it.run(line);
        plan = it.submit(RESET, &plan, "", 200);
        assert!(plan.contains(STALE), "{line}: {plan}");
        assert_eq!(it.offset("g"), 7, "{line}");
    }
    it.apply(RESET, &plan);
    assert_eq!(it.offset("g"), 3);
}

#[test]
fn a_recreated_topic_is_not_the_one_in_a_form_or_plan() {
    let it = Fixture::start();
    let fields = "topic=t&to=the+end&configs=retention.ms=-1&value=x";
    let plans = [RESET, TOPIC, CONFIGS].map(|form| (form, it.submit(form, "", fields, 200)));
    let pages = [TOPIC, CONFIGS, "topic/write?name=t"].map(|form| (form, it.open(form)));
    it.run("topic delete t");
    it.run("topic create t --partitions 1");
    for (form, plan) in plans {
        assert!(it.submit(form, &plan, "", 200).contains(STALE), "{form}");
    }
    for (form, page) in pages {
        assert!(it.submit(form, &page, fields, 422).contains("deleted and recreated"), "{form}");
    }
}

#[test]
fn a_form_keeps_what_someone_else_changed_before_or_after_its_plan() {
    let it = Fixture::start();
    let page = it.open(TOPIC);
    it.set("retention.ms=-1");
    let plan = it.submit(TOPIC, &page, "partitions=2&configs=", 200);
    assert!(!plan.contains("retention.ms"), "{plan}");
    it.set("segment.ms=7200000");
    it.apply(TOPIC, &plan);
    let page = it.wait_for("value=\"2\"");
    assert!(page.contains("retention.ms=-1\nsegment.ms=7200000"), "{page}");

    it.run("topic alter t --partitions 3");
    it.apply(TOPIC, &it.submit(TOPIC, &page, "partitions=2&configs=retention.ms=-1", 200));
    assert!(it.wait_for("retention.ms=-1\n</textarea>").contains("value=\"3\""));
}

#[test]
fn two_edits_of_one_value_conflict_until_the_user_confirms() {
    let it = Fixture::start();
    for form in [TOPIC, CONFIGS] {
        let (page, fields) = (it.open(form), "partitions=1&configs=retention.ms=30d");
        it.set("retention.ms=-1");
        let page = it.submit(form, &page, fields, 409);
        assert!(page.contains("retention.ms is now -1") && page.contains("retention.ms=30d"), "{page}");
        let plan = it.submit(form, &page, fields, 200);
        it.set("retention.ms=9000000");
        let plan = it.submit(form, &plan, "", 200);
        assert!(plan.contains(STALE) && plan.contains("<bdi>9000000<"), "{plan}");
        it.apply(form, &plan);
        it.wait_for("retention.ms=2592000000");
    }
}

#[test]
fn a_script_needs_no_hidden_fields_and_meets_the_same_guards() {
    let it = Fixture::start();
    it.set("retention.ms=-1");
    it.produce(3);
    let plan = it.submit(CONFIGS, "", "configs=cleanup.policy=compact", 200);
    assert!(plan.contains("--unset retention.ms") && plan.contains("among 3 records in t"), "{plan}");
    // The estimate grows with the topic, which does not make the plan stale.
    it.produce(3);
    it.apply(CONFIGS, &plan);
    it.wait_for("cleanup.policy=compact\n</textarea>");

    it.run("group reset-offsets g -t t --to-latest --execute");
    let page = it.submit("topic/delete?name=__consumer_offsets", "", "confirmed=__consumer_offsets", 422);
    assert!(page.contains("cluster depends on"), "{page}");
    assert!(it.submit("topic/change?name=__consumer_offsets", "", "partitions=99", 422).contains("in use"));
    it.submit("topics/create", "", "name=a,b", 422);
    it.submit("topics/create", "", "name=a&configs=retention.ms=1d", 303);
    it.submit("topic/delete?name=a", "", "confirmed=a", 303);
}

#[test]
fn whitespace_is_part_of_a_name() {
    let it = Fixture::start();
    it.produce(10);
    let groups = [("g", 1), ("g ", 2), (" g", 3)];
    for (group, offset) in groups {
        let form = format!("group/move?id={}", group.replace(' ', "%20"));
        it.apply(&form, &it.submit(&form, "", &format!("topic=+t+&to=an+offset&at={offset}"), 200));
    }
    groups.iter().for_each(|(group, offset)| assert_eq!(it.offset(group), *offset, "{group:?}"));
    assert!(it.open("find?q=+t+").contains("location: /console/topic?name=t\r"));
}

#[test]
fn emptying_a_topic_keeps_the_records_that_arrive_after_the_preview() {
    const EMPTY: &str = "topic/empty?name=t";
    let it = Fixture::start();
    assert!(it.submit(EMPTY, "", "", 422).contains("no records to delete"));
    it.produce(10);
    it.run("group reset-offsets g -t t --to-offset 4 --execute");
    let plan = it.submit(EMPTY, &it.open(EMPTY), "", 200);
    assert!(plan.contains("up to 10 records") && plan.contains("Group g has not consumed 6"), "{plan}");
    it.produce(2);
    it.apply(EMPTY, &plan);
    assert_eq!(it.run("consume t --format %o,"), "10,11,");

    let plan = it.submit(EMPTY, "", "", 200);
    it.run("topic delete t");
    it.run("topic create t --partitions 1");
    it.produce(12);
    assert!(it.submit(EMPTY, &plan, "", 200).contains(STALE));
    assert_eq!(it.run("consume t").lines().count(), 12);
    it.run("topic create _schemas compacted --set cleanup.policy=compact");
    for (name, why) in [("__consumer_offsets", "internal"), ("_schemas", "depends on"), ("compacted", "compact")] {
        let page = it.submit(&format!("topic/empty?name={name}"), "", "", 422);
        assert!(page.split_once("role=\"alert\"").unwrap().1.split_once("</div>").unwrap().0.contains(why), "{page}");
    }
}

#[test]
fn a_trim_past_the_last_stable_offset_warns_of_the_open_transaction() {
    const WARNING: &str = "past the last stable offset in partition 0";
    let it = Fixture::start();
    it.run("topic create orders --partitions 1");
    it.node.ok_with(&["produce", "orders"], "stable\n");
    let preview = || it.submit("topic/empty?name=orders", "", "", 200);
    assert!(!preview().contains(WARNING));
    let mut producer = crate::transactions::begin(&it.node, "open", "pending");
    assert!(preview().contains(WARNING));
    for (which, is_cut) in [("--all", true), ("--before-offset 2", true), ("--before-offset 1", false)] {
        assert_eq!(it.run(&format!("topic trim orders {which} --dry-run")).contains(WARNING), is_cut, "{which}");
    }
    let plan = it.node.json(&["topic", "trim", "orders", "--all", "--dry-run"]);
    assert_eq!(plan["partitions_with_open_transactions"][0], 0);
    producer.kill().unwrap();
    producer.wait().unwrap();
}

#[test]
fn a_group_that_commits_after_the_preview_is_not_deleted() {
    const DELETE: &str = "group/delete?id=g";
    let it = Fixture::start();
    it.produce(10);
    it.run("group reset-offsets g -t t --to-offset 4 --execute");
    let plan = it.submit(DELETE, "", "", 200);
    assert!(plan.contains("<bdi>4 (lag 6)<"), "{plan}");
    it.run("group reset-offsets g -t t --to-offset 5 --execute");
    let plan = it.submit(DELETE, &plan, "", 200);
    assert!(plan.contains(STALE) && it.offset("g") == 5, "{plan}");
    it.produce(1);
    it.apply(DELETE, &plan);
    assert_eq!(it.node.json(&["group", "list"])["groups"], Value::Array(Vec::new()));
    it.submit(DELETE, &plan, "", 422);
}

#[test]
fn a_tombstone_goes_to_every_partition_that_holds_its_key() {
    const WRITE: &str = "topic/write?name=keys";
    let it = Fixture::start();
    it.run("topic create keys --partitions 4 --set cleanup.policy=compact");
    for (partition, lines) in [("0", "a:1\nb:1\n"), ("2", "a:2\nb:2\n"), ("3", "c:3\n")] {
        it.node.ok_with(&["produce", "keys", "--key-separator", ":", "-p", partition], lines);
    }
    it.submit(WRITE, "", "key=a&tombstone=1", 303);
    it.submit(&format!("{WRITE}&partition=2&offset=1"), "", "key=b&partition=2&tombstone=1", 303);
    it.submit(WRITE, "", "key=c&partition=1&tombstone=1", 303);
    it.submit(WRITE, "", "key=absent&tombstone=1", 303);
    let records = it.run("consume keys -o json");
    let records = records.lines().map(|line| line.parse::<Value>().unwrap()).filter(|one| one["value"].is_null());
    let mut places =
        records.map(|one| format!("{}{}", one["key"].as_str().unwrap(), one["partition"])).collect::<Vec<_>>();
    places.sort_unstable();
    assert!(places.remove(2).starts_with("absent"), "a key without a value also gets a tombstone");
    assert_eq!(places, ["a0", "a2", "b2", "c1"]);
}

/// Submits the form that produces to `t`, and returns the page that it redirects to.
fn page_after_producing(console: &Console, fields: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(&console.address).unwrap(), String::new());
    let head = "POST /console/topic/write?name=t HTTP/1.0\r\nHost: localhost\r\nOrigin: http://localhost";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{fields}", fields.len()).unwrap();
    stream.read_to_string(&mut response).unwrap();
    console.answered(response.lines().find_map(|line| line.strip_prefix("location: ")).expect(&response))
}

#[test]
fn a_tombstone_whose_key_was_not_found_is_not_shown_as_a_success() {
    let it = Fixture::start();
    let write_only = Console::with(&["-b", &it.node.address, "--anonymous", "pages,changes"]);
    it.node.ok_with(&["produce", "t", "--key", "a"], "v\n");
    for (console, text, is_success) in [
        (&it.console, "Produced a tombstone", true),
        (&it.console, "No partition has a value", false),
        (&write_only, "not permitted to search", false),
    ] {
        let page = page_after_producing(console, "key=a&tombstone=1");
        assert!(page.contains(text) && page.contains("class=\"done\"") == is_success, "{text}: {page}");
    }
}

#[test]
fn a_keyed_record_for_a_topic_of_another_partitioner_causes_a_warning() {
    let it = Fixture::start();
    it.run("topic alter t --partitions 6");
    let lines = (0..12).map(|index| format!("acct-{index}:v\n")).collect::<String>();
    it.node.ok_with(&["produce", "t", "-k", ":", "--partitioner", "crc32"], &lines);
    // The check gives up on a slow broker.
    let is_warning = |page: &String| !page.contains("class=\"done\"");
    let page = eventually(|| Some(page_after_producing(&it.console, "key=acct-2&value=v")).filter(is_warning));
    assert!(page.contains("puts this key in partition 3"), "{page}");
    let write_only = Console::with(&["-b", &it.node.address, "--anonymous", "pages,changes"]);
    for (console, fields) in [(&it.console, "key=acct-2&value=v&partition=3"), (&write_only, "key=acct-2&value=v")] {
        assert!(page_after_producing(console, fields).contains("class=\"done\""), "{fields}");
    }
}

#[test]
fn the_page_of_a_group_shows_the_same_lag_in_its_totals_and_its_chart() {
    let it = Fixture::start();
    it.run("group reset-offsets g -t t --to-earliest --execute");
    // The cached snapshot is older than the records in at least some of these rounds.
    for lag in 1..=5 {
        it.produce(1);
        let page = it.open("group?id=g");
        assert!(page.contains(&format!("<dt>Lag</dt><dd>{lag}</dd>")), "{page}");
        assert!(page.contains(&format!("Current lag: {lag}.")), "{page}");
    }
}

#[test]
fn the_scale_of_a_chart_ends_at_the_next_round_number() {
    let it = Fixture::start();
    it.run("group reset-offsets g -t t --to-earliest --execute");
    for (added, top, half, y) in [(0, "2", "1", 60), (3, "4", "2", 15), (1497, "2,000", "1,000", 15)] {
        it.node.ok_with(&["produce", "t"], &"x\n".repeat(added));
        let page = it.open("group?id=g");
        assert!(page.contains(&format!("<span>{top}</span><span>{half}</span><span>0</span>")), "{page}");
        assert!(page.contains(&format!("600 {y}.0h0")), "{page}");
    }
}

#[test]
fn with_an_offline_partition_a_key_is_deleted_from_the_others_and_the_deletion_fails() {
    const SKIPPED: &str = "could not be searched: 0 (no leader)";
    let mut site = Site::of(&[1], &[2]);
    site.create("keys", "--replica-assignment 2,1,1");
    // Whatever the partitioner, it cannot choose both partitions.
    for partition in [1, 2] {
        site.produce(&format!("keys -k : -p {partition}"), "a:1\nb:1\n");
    }
    site.stop(2);
    let stderr = |line: &str| String::from_utf8(site.run(line, "").stderr).unwrap();
    site.until(|| stderr("topic trim keys --all --dry-run").find("no leader for partition 0"));

    let output = site.run("produce keys --delete a --delete absent", "");
    let message = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && message.contains(SKIPPED), "{message}");
    let message = stderr("produce keys --delete b --transactional-id all-or-none");
    assert!(message.contains("no tombstones were written") && message.contains(SKIPPED), "{message}");

    let console = Console::with(&["-b", &site.address(1), "--anonymous", "pages,records,changes"]);
    console.answered("/console/topic/write?name=keys");
    let rejection = |form: &str, fields: &[u8]| {
        let (status, page) = console.send(&format!("POST /console/{form}"), &["Origin: http://localhost"], fields);
        assert_eq!(status, 422, "{page}");
        page
    };
    let page = rejection("topic/write?name=keys", b"key=b&tombstone=1");
    assert!(page.contains("only to partitions 1-2") && page.contains(SKIPPED), "{page}");
    // The form has no field for partitions, so the advice must name the command.
    assert!(rejection("topic/empty?name=keys", b"").contains("topic trim"));
    for partition in [1, 2] {
        assert_eq!(site.ok(&format!("consume keys -p {partition} --format %k%V,")), "a1,b1,a-1,b-1,");
    }
}

#[test]
fn typed_keys_and_values_are_written_and_deleted() {
    const WRITE: &str = "topic/write?name=t";
    let it = Fixture::start();
    assert_eq!(it.open(WRITE).matches("<option value=\"long\">").count(), 2);
    it.submit(WRITE, "", "key=42&key_type=long&value=1.5&value_type=double", 303);
    assert!(page_after_producing(&it.console, "key=42&key_type=long&tombstone=1").contains("class=\"done\""));
    it.submit(WRITE, "", "key=42&value=7", 303);
    // The texts are those of the old record, and only the types differ.
    it.submit(&format!("{WRITE}&partition=0&offset=2"), "", "key=42&key_type=short&value=7&value_type=int", 303);
    for (fields, why) in [
        ("key=x&key_type=long", "Invalid key: expected a 64-bit integer"),
        ("value=abc&value_type=hex", "Invalid value"),
        ("key=1&key_type=bigint", "Invalid key type"),
        ("key_type=int", "requires a key"),
        ("key=1&value_type=int&tombstone=1", "requires a value"),
    ] {
        assert!(it.submit(WRITE, "", fields, 422).contains(why), "{fields}");
    }
    let keys = it.run("consume t --key-type hex --format %k=%V,");
    assert_eq!(keys, "000000000000002a=8,000000000000002a=-1,3432=1,002a=4,");
}

#[test]
fn the_search_for_a_tombstones_key_obeys_the_read_rate() {
    let (mut site, address) = (Site::new(&[1]), format!("127.0.0.1:{}", free_port()));
    let configs = "milena.web.anonymous=pages,records,changes\nmilena.web.read.rate=1000";
    site.add(1, COMBINED, &format!("milena.web.listener={address}\n{configs}"));
    site.wait_for_brokers(1);
    site.create("keys", "");
    site.produce("keys --key a", &"x".repeat(3000));
    let console = Console { _process: None, address };
    console.answered("/console/topic/write?name=keys");

    let started = Instant::now();
    let (request, body) = ("POST /console/topic/write?name=keys", b"key=a&tombstone=1");
    let (status, page) = console.send(request, &["Origin: http://localhost"], body);
    assert_eq!(status, 303, "{page}");
    // A slow machine only takes longer.
    assert!(started.elapsed() >= Duration::from_secs(3));
}
