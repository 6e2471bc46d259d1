//! `milena produce`: keys, tombstones, whole records, and imports that fail halfway.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use testkit::wait::eventually;

use super::{
    MILENA, Node,
    habits::{outcome, words},
    send_signal,
};

#[test]
fn a_given_key_and_a_tombstone_are_written() {
    let node = Node::start();
    node.ok_with(&words("produce users --key user1"), "user1:a\n");
    node.ok(&words("produce users --delete user1"));
    node.ok_with(&words("produce users -k : -Z"), "user2:b\nuser2:\n");
    assert_eq!(node.ok(&words("consume users --format %k=%V;")), "user1=7;user1=-1;user2=1;user2=-1;");

    let (code, _, said) = outcome(&node, "produce loop --delete a", "");
    assert!(code == 1 && said.contains("topic 'loop' does not exist"), "{said}");
    node.ok(&words("topic create loop"));
    // In a loop of a shell, standard input has the next keys.
    node.ok_with(&words("produce loop --delete a --delete b -p 0"), "b\nc\n");
    node.ok_with(&words("produce loop --key d -Z"), "x\n\n");
    node.ok(&words("produce loop --delete f -p 0 --transactional-id one"));
    let (_, printed, said) = outcome(&node, "produce loop --key e --tombstone", "");
    assert!(printed.contains("Wrote 0 records") && said.contains("--delete KEY"), "{printed}{said}");
    for other in ["-", "--key k", "-k :", "-Z", "--input json", "--skip 1", "--as-is"] {
        assert_eq!(outcome(&node, &format!("produce loop --delete g {other}"), "").0, 2, "{other}");
    }
    assert_eq!(node.ok(&words("consume loop --format %k=%V;")), "a=-1;b=-1;d=1;d=-1;f=-1;");
}

#[test]
fn records_are_there_when_the_command_ends_whatever_the_acks() {
    let node = Node::start();
    for acks in ["all", "1", "0"] {
        node.ok_with(&words(&format!("produce lines --acks {acks}")), &format!("{acks}\n"));
    }
    eventually(|| (node.ok(&words("consume lines")) == "all\n1\n0\n").then_some(()));
}

#[test]
fn lines_that_went_with_their_topic_do_not_count_as_written() {
    let node = Node::start();
    node.ok(&words("topic create lines"));
    let mut command = Command::new(MILENA);
    command.args(["produce", "lines", "-b", &node.address]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().unwrap();
    let mut input = process.stdin.take().unwrap();
    input.write_all(b"a\n").unwrap();
    eventually(|| (node.ok(&words("consume lines")) == "a\n").then_some(()));
    node.ok(&words("topic delete lines --yes"));
    node.ok(&words("topic create lines"));
    input.write_all(b"b\n").unwrap();
    drop(input);
    let output = process.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success() && said.contains("recreated") && said.contains("without --skip"), "{said}");
}

#[test]
fn what_consume_prints_as_json_is_written_back_without_loss() {
    let node = Node::start();
    node.ok(&words("topic create orders copy -p 3 -c retention.ms=-1"));
    let headers = json!([
        { "key": "a", "value": null },
        { "key": "a", "value": null, "value_base64": "/w==" },
        { "key": "\u{fffd}", "key_base64": "/g==", "value": "" },
    ]);
    let records = [
        json!({ "partition": 2, "timestamp": 5, "key": "", "value": null, "headers": headers }),
        json!({ "partition": 2, "timestamp": -1, "key": null, "value": "a\n\u{7f}\u{202e} ", "headers": [] }),
        json!({ "partition": 2, "timestamp": 1, "key_base64": "/wA=", "value_base64": "/wB2" }),
    ];
    let input: String = records.iter().map(|record| format!("{record}\r\n")).collect();
    node.ok_with(&words("produce orders --input json --keep-partitions"), &input);
    let printed = node.ok(&words("consume orders -o json"));
    assert_eq!(printed.lines().count(), 3);
    for (line, record) in printed.lines().zip(&records) {
        let read: Value = serde_json::from_str(line).unwrap();
        assert!(record.as_object().unwrap().iter().all(|(name, value)| read[name] == *value), "{line}");
    }
    node.ok_with(&words("produce copy --input json --keep-partitions"), &printed);
    assert_eq!(node.ok(&words("consume copy -o json")), printed.replace("orders", "copy"));

    assert!(outcome(&node, "produce other", &printed).2.contains("--input json"));
    for (line, problem) in
        [(r#"{"key":"k"}"#, r#"missing "value""#), (r#"{"value":"v","user":1}"#, r#"unknown field "user""#)]
    {
        let (code, _, said) = outcome(&node, "produce copy --input json", line);
        assert!(code == 1 && said.contains(problem) && said.contains("wrote nothing"), "{said}");
    }
}

#[test]
fn what_kcat_prints_as_json_is_read() {
    let node = Node::start();
    node.ok(&words("topic create copy -c retention.ms=-1"));
    let line = json!({
        "topic": "orders", "partition": 0, "offset": 7, "tstype": "create", "ts": 5, "broker": 1,
        "headers": ["a", "1", "b", null], "key": "k", "payload": "v",
    });
    node.ok_with(&words("produce copy --input json"), &line.to_string());
    let read: Value = serde_json::from_str(&node.ok(&words("consume copy -o json"))).unwrap();
    assert!(read["key"] == "k" && read["value"] == "v" && read["timestamp"] == 5, "{read}");
    assert_eq!(read["headers"], json!([{ "key": "a", "value": "1" }, { "key": "b", "value": null }]));
}

/// The value of `--skip` in the line that begins with `advice`.
fn skip_of<'a>(said: &'a str, advice: &str) -> &'a str {
    let line = said.lines().find(|line| line.starts_with(advice)).unwrap_or_else(|| panic!("{said}"));
    line.rsplit_once("--skip ").unwrap().1
}

#[test]
fn a_line_that_is_too_large_is_named_and_can_be_left_out() {
    let node = Node::start();
    node.ok(&words("topic create small -c max.message.bytes=2000"));
    for (topic, len, size) in [("big", 2_000_000, "1.9 MiB"), ("small", 3000, "3.0 KiB")] {
        let input = format!("a\nb\n{}\n{}", "x".repeat(len), "c\n".repeat(1000));
        let (code, _, said) = outcome(&node, &format!("produce {topic}"), &input);
        assert!(code == 1 && said.contains(&format!("line 3 is {size}")) && said.contains("lines 1-2"), "{said}");
        assert_eq!(skip_of(&said, "To resume"), "2");
        node.ok_with(&["produce", topic, "--skip", skip_of(&said, "To skip line 3")], &input);
        assert_eq!(node.ok(&["consume", topic]), format!("a\nb\n{}", "c\n".repeat(1000)));
    }
    assert_eq!(node.fails(&words("produce big --skip 22,704")).0, 2, "one number, or two lines?");
    node.ok_with(&words("produce big -z lz4"), &"x".repeat(2_000_000));
}

#[test]
fn an_import_that_one_partition_refuses_goes_on_without_duplicates() {
    let node = Node::start();
    node.ok(&words("topic create orders -p 2 -c message.timestamp.before.max.ms=1d"));
    let line = |n: usize| json!({ "partition": n % 2, "value": n.to_string(), "timestamp": (n == 7).then_some(1) });
    let input: String = (1..=400).map(|n| format!("{}\n", line(n))).collect();
    let produce = "produce orders --input json --keep-partitions";
    let (code, _, said) = outcome(&node, produce, &input);
    assert!(code == 1 && said.contains("INVALID_TIMESTAMP") && !said.contains("unknown"), "{said}");
    let skip = skip_of(&said, "To resume without duplicates");
    node.ok_with(
        &words(&format!("{produce} --skip {skip}")),
        &input.replace(r#""timestamp":1"#, r#""timestamp":null"#),
    );
    skip.strip_prefix('@').into_iter().for_each(|file| std::fs::remove_file(file).unwrap());
    let mut read: Vec<usize> = node.ok(&words("consume orders")).lines().map(|line| line.parse().unwrap()).collect();
    read.sort_unstable();
    assert_eq!(read, (1..=400).collect::<Vec<_>>());
}

#[test]
fn lines_without_an_answer_are_unknown() {
    let (_, said) = interrupted_without_an_answer(&[]);
    assert!(said.contains("written      lines 1-2") && said.contains("unknown      line 3"), "{said}");
    let (_, said) = interrupted_without_an_answer(&["--acks", "0"]);
    let unknown = said.lines().find(|line| line.starts_with("  unknown"));
    assert!(unknown.is_some_and(|line| line.contains("3: sent")), "{said}");
    let json: Value = serde_json::from_str(&interrupted_without_an_answer(&["-o", "json"]).0).unwrap();
    assert!(json["skip_written"] == "2" && json["skip_written_and_unknown"] == "3", "{json}");
}

/// The output and the errors of a producer whose third line gets no answer.
fn interrupted_without_an_answer(options: &[&str]) -> (String, String) {
    let node = Node::start();
    node.ok(&words("topic create orders"));
    let mut command = Command::new(MILENA);
    command.args(["produce", "orders", "-b", &node.address, "--timeout", "10m"]).args(options).stdout(Stdio::piped());
    let mut producer = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut input = producer.stdin.take().unwrap();
    let unread = || {
        let port = format!(":{:04X}", node.address.rsplit(':').next().unwrap().parse::<u16>().unwrap());
        std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            fields[1].ends_with(&port) && u32::from_str_radix(&fields[4][9..], 16).is_ok_and(|bytes| bytes > 5000)
        })
    };
    // Long enough that the producer asks for the limit of the topic now.
    let first = format!("a\n{}\n", "b".repeat(2000));
    write!(input, "{first}").unwrap();
    eventually(|| (node.ok(&words("consume orders")) == first).then_some(()));
    send_signal("-STOP", node.process.id());
    let state = format!("/proc/{}/task", node.process.id());
    let is_stopped = |task: std::fs::DirEntry| {
        std::fs::read_to_string(task.path().join("stat")).is_ok_and(|stat| stat.contains(") T "))
    };
    eventually(|| std::fs::read_dir(&state).unwrap().flatten().all(is_stopped).then_some(()));
    writeln!(input, "{}", "c".repeat(6000)).unwrap();
    eventually(|| unread().then_some(()));
    send_signal("-TERM", producer.id());
    let output = producer.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(143), "{said}");
    (String::from_utf8(output.stdout).unwrap(), said)
}

#[test]
fn input_that_is_no_lines_of_text_gets_a_warning() {
    let node = Node::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    for (bytes, warning) in [
        (&b"a\rb\rc\r"[..], "tr '"),
        (b"a\0\r\0\n\0b\0", "UTF-16LE"),
        (b"\xff\xfe\0\0a\0\0\0b\0\0\0", "-f UTF-32 "),
        (b"\0\0\xfe\xff\0\0\0a\0\0\0b", "-f UTF-32 "),
        (b"\x1f\x8b\x08\0abc", "gunzip"),
        (b"{\r\n  \"a\": 1\r\n}\r\n", "jq -c"),
        (b"{\"a\":1}\r\n[\n", ""),
    ] {
        std::fs::write(&file, bytes).unwrap();
        let (code, _, said) = outcome(&node, &format!("produce orders {}", file.path().display()), "");
        assert!(code == 0 && said.contains(warning) && said.is_empty() == warning.is_empty(), "{bytes:?}: {said}");
    }
}

#[test]
fn input_that_is_cut_short_has_to_be_repaired() {
    let node = Node::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let produce = format!("produce orders {}", file.path().display());
    std::fs::write(&file, b"\xff\xfea\0\n\0b").unwrap();
    let (code, _, said) = outcome(&node, &produce, "");
    assert!(code == 1 && said.contains("repair the rest") && !said.contains("same input"), "{said}");
    std::fs::write(&file, b"\xff\xfea\0\n\0b\0").unwrap();
    node.ok(&words(&format!("{produce} --skip {}", skip_of(&said, "To resume without duplicates"))));
    assert_eq!(node.ok(&words("consume orders")), "a\nb\n");
}
