//! Records in pages, and over HTTP.

use std::thread;

use serde_json::{Value, json};

use super::{Console, Node};
use crate::remedies::site::Site;

const OPEN: &str = "pages,records,changes,schemas,schema-changes";

fn parsed((status, body): (u16, String)) -> (u16, Value) {
    (status, serde_json::from_str(&body).unwrap_or_else(|_| panic!("{status} {body}")))
}

/// The values of the pages from one on, in one direction.
fn paged(console: &Console, first: &str, direction: &str) -> Vec<i64> {
    let (mut values, mut next) = (Vec::new(), Some(format!("/console/records?topics=orders&{first}")));
    while let Some(path) = next {
        let (_, page) = parsed(console.send(&format!("GET {path}"), &["Accept: application/json"], b""));
        let number = |record: &Value| record["value"]["text"].as_str().unwrap()[1..].parse::<i64>().unwrap();
        values.extend(page["records"].as_array().unwrap().iter().map(number));
        assert!(values.len() <= 1500, "some are shown again");
        next = page[direction].as_str().map(str::to_owned);
    }
    values
}

#[test]
fn pages_neither_repeat_nor_skip_a_record_whatever_its_time() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "--partitions", "3", "--set", "retention.ms=-1"]);
    let line = |at: i64| {
        let (value, time) =
            (format!("{}{at}", if at % 100 == 0 { '#' } else { '-' }), 1_700_000_000_000 + at * 37 % 11);
        format!("{}\n", json!({ "partition": (at % 7).min(2), "timestamp": time, "value": value }))
    };
    node.ok_with(
        &["produce", "orders", "--input", "json", "--keep-partitions"],
        &(0..1500).map(line).collect::<String>(),
    );
    let console = Console::of(&node);
    for (first, direction, step) in [
        ("", "older_page", 1),
        ("start=beginning", "newer_page", 1),
        ("start=2020-01-01", "newer_page", 1),
        ("start=0&text=%23", "newer_page", 100),
    ] {
        let mut values = paged(&console, first, direction);
        values.sort_unstable();
        assert!(values.iter().copied().eq((0..1500).step_by(step)), "{first}: {values:?}");
    }
    assert!(paged(&console, "partition=1&start=200", "newer_page").into_iter().eq((1401..1500).step_by(7)));
    assert_eq!(console.send("GET /console/records?topics=orders&start=soon", &[], b"").0, 400);
}

#[test]
fn nothing_changes_unless_the_operator_has_opened_it() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    let (closed, open) = (Console::of(&node), Console::with(&["-b", &node.address, "--anonymous", OPEN]));
    let own = ["Origin: http://localhost"];
    for (request, body) in [
        ("POST /topics/orders", "x"),
        ("POST /console/topic/delete?name=orders", "confirmed=orders"),
        ("POST /console/topic/empty?name=orders", ""),
        ("POST /console/group/delete?id=g", ""),
    ] {
        let (status, said) = closed.send(request, &own, body.as_bytes());
        assert!(status == 403 && said.contains("--anonymous pages,records,changes,schemas"), "{said}");
        assert_eq!(open.send(request, &["Origin: http://localhost:1"], body.as_bytes()).0, 403);
    }
    let only_pages = Console::with(&["-b", &node.address, "--anonymous", "pages"]);
    for request in [
        "GET /console/users",
        "GET /console/topic/rights?name=orders",
        "GET /console/user/quotas?name=a",
        "POST /console/user/check?name=a",
    ] {
        assert_eq!(only_pages.send(request, &own, b"right=describe").0, 403, "{request}");
    }
    assert_eq!(open.send("GET /console/topic/delete?name=orders&confirmed=orders", &own, b"").0, 200);
    assert_eq!(node.ok(&["consume", "orders"]), "");
}

#[test]
fn each_request_learns_the_offsets_of_its_own_records() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "--partitions", "2", "--set", "max.message.bytes=2000"]);
    let console = Console::with(&["-b", &node.address, "--anonymous", OPEN]);
    let write = &|caller: usize| {
        let mut written = Vec::new();
        for round in 0..10 {
            // Its neighbours in a batch must not suffer.
            if caller == 0 {
                assert_eq!(console.send("POST /topics/orders", &[], &[b'x'; 3000]).0, 413);
            }
            let values = (0..5).map(|at| format!("{caller}.{round}{at}1")).collect::<Vec<_>>();
            let records = values.iter().map(|it| format!(r#"{{"key":{it},"value":{it}}}"#)).collect::<Vec<_>>();
            let (kind, body) = ("Content-Type: application/vnd.kafka.json.v2+json", records.join(","));
            let (_, answer) =
                parsed(console.send("POST /topics/orders", &[kind], format!(r#"{{"records":[{body}]}}"#).as_bytes()));
            let places = answer["offsets"].as_array().unwrap_or_else(|| panic!("{answer}"));
            written
                .extend(places.iter().zip(values).map(|(at, it)| format!("{} {} {it}", at["partition"], at["offset"])));
        }
        written
    };
    let mut written: Vec<_> = thread::scope(|scope| {
        let callers = (0..6).map(|caller| scope.spawn(move || write(caller))).collect::<Vec<_>>();
        callers.into_iter().flat_map(|caller| caller.join().unwrap()).collect()
    });
    let read = node.ok(&["consume", "orders", "--format", "%p %o %v\n"]);
    let mut read = read.lines().collect::<Vec<_>>();
    written.sort_unstable();
    read.sort_unstable();
    assert_eq!(written, read);
}

#[test]
fn programs_write_and_read_records_over_http() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "typed"]);
    let console = Console::with(&["-b", &node.address, "--anonymous", OPEN]);
    thread::scope(|scope| {
        let waiting = scope.spawn(|| console.send("GET /topics/orders/records?offset=0&wait=30", &[], b""));
        let written = console.send("POST /topics/orders?key=+k&header=a%3D1", &[], b"\xff\r\n");
        assert_eq!(parsed(written), (200, json!({ "partition": 0, "offset": 0 })));
        assert_eq!(waiting.join().unwrap(), (200, node.ok(&["consume", "orders", "-o", "json"])));
    });
    assert_eq!(node.ok(&["consume", "orders", "--format", "%k|%V|%h"]), " k|3|a=1");
    assert_eq!(console.send("GET /topics/orders/records?offset=1", &[], b""), (200, String::new()));

    let schema = json!({ "type": "record", "name": "O", "fields": [{ "name": "n", "type": ["null", "int"] }] });
    let body = json!({ "value_schema": schema.to_string(), "records": [{ "value": { "n": { "int": 1 } } }] });
    let avro = ["Content-Type: application/vnd.kafka.avro.v2+json"];
    assert_eq!(parsed(console.send("POST /topics/typed", &avro, body.to_string().as_bytes())).1["value_schema_id"], 1);
    assert_eq!(console.send("POST /topics/typed?schema=latest", &[], br#"{"n":2}"#).0, 200);
    assert_eq!(node.ok(&["consume", "typed", "--decode"]), "{\"n\":1}\n{\"n\":2}\n");

    // Without a subject for its topic, only the old record knows its schema.
    node.ok(&["topic", "create", "copy"]);
    node.ok_with(&["produce", "copy", "--input", "json"], &node.ok(&["consume", "typed", "-n", "1", "-o", "json"]));
    let again = "POST /console/topic/write?name=copy&partition=0&offset=0";
    assert_eq!(console.send(again, &["Origin: http://localhost"], br#"value={"n": 3}"#).0, 303);
    assert_eq!(node.ok(&["consume", "copy", "--decode"]), "{\"n\":1}\n{\"n\":3}\n");

    let binary = ["Content-Type: application/vnd.kafka.binary.v2+json"];
    for (request, lines, body, code) in [
        ("POST /topics/none", &[][..], "x", 40401),
        ("POST /topics/orders/partitions/1", &[], "x", 40402),
        ("POST /topics/orders?kye=1", &[], "x", 42203),
        ("POST /topics/typed?schema=latest", &[], r#"{"n":"x"}"#, 42203),
        ("POST /topics/typed", &avro, r#"{"records":[{"value":1}]}"#, 42202),
        ("POST /topics/orders", &binary, r#"{"records":[{"value":"eA=="},{"value":"!"}]}"#, 42203),
        ("POST /topics/orders", &binary, "{", 40000),
        ("GET /topics/orders/records?offset=5", &[], "", 40403),
        ("GET /topics/orders/records?wait=31", &[], "", 42203),
    ] {
        let (status, answer) = parsed(console.send(request, lines, body.as_bytes()));
        assert_eq!((u64::from(status), &answer["error_code"]), (code / 100, &json!(code)), "{request}: {answer}");
    }
    assert_eq!(node.ok(&["consume", "orders", "--format", "%o"]), "0");
}

#[test]
fn a_slip_neither_makes_an_administrator_nor_deletes_a_newer_topic() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders"]);
    let (console, own) = (Console::with(&["-b", &node.address, "--anonymous", OPEN]), ["Origin: http://localhost"]);
    let (status, said) = console.send("POST /console/user/allow?name=ann", &own, b"right=all");
    assert!(status == 422 && said.contains("select Cluster"), "{said}");

    let page = console.answered("/console/topic/delete?name=orders");
    let id = page.split_once("name=\"id\" value=\"").unwrap().1.split_once('"').unwrap().0;
    node.ok(&["topic", "delete", "orders"]);
    node.ok(&["topic", "create", "orders"]);
    let body = format!("confirmed=orders&id={id}");
    let (status, said) = console.send("POST /console/topic/delete?name=orders", &own, body.as_bytes());
    assert!(status == 422 && said.contains("deleted and recreated"), "{said}");
}

#[test]
fn records_without_a_key_avoid_a_partition_without_a_leader() {
    let mut site = Site::of(&[1], &[2]);
    site.create("orders", "--partitions 2 --replication-factor 1");
    site.stop(2);
    site.problem("partitions_offline", "orders");
    let console = Console::with(&["-b", &site.address(1), "--anonymous", OPEN]);
    for _ in 0..4 {
        assert_eq!(console.send("POST /topics/orders", &[], b"x").0, 200);
    }
}

#[test]
fn records_are_searched_and_exported_as_they_are_shown() {
    let node = Node::start();
    node.ok(&["topic", "create", "counts", "notes", "--partitions", "8"]);
    let console = Console::with(&["-b", &node.address, "--anonymous", OPEN]);
    let get = |path: &str| console.send(&format!("GET /console/{path}"), &[], b"");
    let long = format!(r#"{{"city":"M\u00dcnchen \u003cb\u003e\u202e","pad":"{}"}}"#, "x".repeat(5000));
    for (path, value) in [
        ("counts?key=%00%00%00%07", &4711_i64.to_be_bytes()[..]),
        ("counts?key=short", b"abc"),
        ("notes?key=Ann", long.as_bytes()),
        ("notes?key=formula", b"=1+1"),
    ] {
        assert_eq!(console.send(&format!("POST /topics/{path}"), &[], value).0, 200);
    }
    for (query, text) in [
        ("counts&value-type=long&text=471", "<mark>471</mark>1"),
        ("counts&value-type=long", "not long:</span> abc"),
        ("counts&value-type=long", "&amp;value-type=long\">partition"),
        ("counts&value-type=hex", "0000000000001267"),
        ("counts&key-type=int&key=1&text=7", "End of results: 1 record."),
        ("notes&text=m%C3%BCnchen", "No records contain this text."),
        ("notes&text=m%C3%BCnchen&ignore-case=1", r"<mark>MÜnchen</mark> &lt;b&gt;\u202e"),
        ("notes&text=aNN&key=1&ignore-case=1", "End of results: 1 record."),
    ] {
        let (_, page) = get(&format!("records?topics={query}"));
        assert!(page.contains(text), "{query}: {page}");
    }
    assert_eq!(get("records?topics=counts&value-type=money").0, 400);

    let exported = get("records/export?topics=notes&text=PAD&ignore-case=1&format=jsonl");
    assert_eq!(parsed(exported).1["value"], long, "it is neither cut nor unescaped");
    assert!(get("records/export?topics=notes&format=csv").1.contains(",\"formula\",\"'=1+1\","));
    assert!(get("records/export?topics=counts&value-type=long&text=4711&format=csv").1.contains(",4711,"));
    for query in ["topics=notes&format=xml", "topics=none&format=csv", "format=csv"] {
        assert_eq!(get(&format!("records/export?{query}")).0, 404, "{query}");
    }
}
