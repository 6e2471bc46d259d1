//! Typed records, CSV, deleting keys, and consuming as a share group.

use std::{
    io::Read as _,
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use testkit::wait::eventually;

use super::{
    MILENA, Node,
    habits::{outcome, words},
};

#[test]
fn a_key_is_deleted_from_every_partition_that_has_a_value_for_it() {
    let node = Node::start();
    node.ok(&words("topic create users -p 3"));
    // Whatever the partitioner, it cannot choose both partitions.
    for partition in [0, 2] {
        node.ok_with(&words(&format!("produce users --key -7 --key-type long -p {partition}")), "v\n");
    }
    let delete = || node.json(&words("produce users --delete -7 --delete 8 --key-type long"));
    assert_eq!(delete()["keys_not_found"], json!(["8"]));
    for (partition, records) in [(0, "-7=1;-7=-1;"), (1, ""), (2, "-7=1;-7=-1;")] {
        let consume = format!("consume users -p {partition} --key=-7 --key-type long --format %k=%V;");
        assert_eq!(node.ok(&words(&consume)), records);
    }
    assert_eq!(node.ok(&words("consume users --key 8 --key-type long --format %V;")), "-1;");
    let (code, _, said) = outcome(&node, "produce users --delete 9 --key-type long", "");
    assert!(code == 0 && said.contains("key '9', so the partitioner"), "{said}");
    assert_eq!(delete()["keys_not_found"], json!(["-7", "8"]));

    // An aborted tombstone has deleted nothing. The records are large enough to be sent before the invalid line.
    node.ok_with(&words("produce users --key kept -p 1"), "v\n");
    let input = format!("kept:\n{}invalid\n", format!("pad:{}\n", "x".repeat(100_000)).repeat(50));
    assert_eq!(outcome(&node, "produce users -k : -Z -p 1 --transactional-id t", &input).0, 1);
    assert_eq!(node.ok(&words("consume users --key kept --format %V;")), "1;-1;");
    assert_eq!(node.json(&words("produce users --delete kept"))["partitions"][0]["partition"], 1);
}

#[test]
fn typed_records_are_written_filtered_and_exported() {
    let node = Node::start();
    let types = "--key-type int --value-type double --header-type try=short";
    let (_, _, said) = outcome(&node, &format!("produce counts -k : -H try=3 {types}"), "49:1.5\n1:NaN\n");
    assert!(said.contains("'counts' did not exist, and was created with 1 partition"), "{said}");
    assert_eq!(
        node.ok(&words("consume counts -n 1 --key-type hex --value-type hex --format %k,%v")),
        "00000031,3ff8000000000000"
    );
    // The bytes of 49 contain the character 1.
    assert_eq!(node.ok(&words(&format!("consume counts --key-contains 1 {types} --format %k,%v,%h"))), "1,NaN,try=3");

    let line = node.ok(&words(&format!("consume counts --key 049 {types} -o json")));
    let record: Value = serde_json::from_str(&line).unwrap();
    let decoded = [&record["key_decoded"], &record["value_decoded"], &record["headers"][0]["value_decoded"]];
    assert_eq!(json!(decoded), json!([49, 1.5, 3]));
    assert_eq!(outcome(&node, "produce counts --input json", &line).2, "", "the topic exists");
    assert_eq!(node.ok(&words(&format!("consume counts --offset -1 {types} --format %k,%v,%h"))), "49,1.5,try=3");

    let (code, _, said) = outcome(&node, "consume counts --key-type long --format %o", "");
    assert!(code == 0 && said.contains("type long requires 8 bytes, but there are 4"), "{said}");
    let (code, _, said) = outcome(&node, "produce counts --value-type short", "70000\n");
    assert!(code == 1 && said.contains("line 1: invalid value: expected a 16-bit integer"), "{said}");
}

#[test]
fn a_spreadsheet_is_imported_searched_and_exported() {
    let node = Node::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    let unicode_text = "\u{feff}id\tname\r\n1\t\"Müller\r\nGmbH\"\r\n2\t=1+1\r\n".encode_utf16();
    std::fs::write(&file, unicode_text.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    let import = ["produce", "users", file.path().to_str().unwrap(), "--input", "csv", "--key-column", "id"];
    node.ok(&import);
    node.ok(&[&import[..], &words("--value-column name --skip 2")].concat());
    let found = node.ok(&words("consume users --value-contains MÜLLER --ignore-case --format %k=%v"));
    assert_eq!(found, r#"1={"id":"1","name":"Müller\r\nGmbH"}"#);

    let header = "\u{feff}topic,partition,offset,timestamp,key,value,headers\r\n";
    assert_eq!(node.ok(&words("consume users --value-contains MÜLLER --format csv")), header);
    let rows = node.ok(&words("consume users --offset 2 --format csv"));
    assert!(rows.starts_with(header) && rows.ends_with("Z,2,\"'=1+1\",\"\"\r\n"), "{rows}");

    let escaped = "{\"name\":\"M\\u00fcller\"}\n";
    node.ok_with(&words("produce escaped"), escaped);
    assert_eq!(node.ok(&words("consume escaped --value-contains Müller")), escaped, "a pipe gets the original");
}

#[test]
fn an_error_in_the_input_does_not_name_the_cluster() {
    let node = Node::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, problem) in [("id\n\"1\"2\n", "row 2: text follows"), ("id\nx\n", "line 2: invalid key")] {
        std::fs::write(&file, text).unwrap();
        let mut command = Command::new(MILENA);
        command.args(words("produce users --input csv --key-column id --key-type long")).arg(file.path());
        let output = command.env("MILENA_BOOTSTRAP_SERVER", &node.address).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        let error = said.lines().find(|line| line.starts_with("error: ")).unwrap();
        assert!(error.contains(problem) && !error.contains(&node.address), "{said}");
    }
}

#[test]
fn a_share_consumer_loses_no_record_when_its_reader_exits() {
    let node = Node::start();
    node.ok_with(&words("produce jobs"), "1\n2\n3\n4\n5\n6\n7\n8\n");
    // With this limit, a record is dropped if it is released twice.
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest --set share.delivery.count.limit=2"));
    let consume = words("consume jobs --share-group w --max-time 120");
    for expected in [&["1\n"][..], &["2\n", "3\n", "4\n"], &["5\n"]] {
        let mut command = Command::new(MILENA);
        let mut child = command.args(&consume).args(["-b", &node.address]).stdout(Stdio::piped()).spawn().unwrap();
        let (mut pipe, mut buffer) = (child.stdout.take().unwrap(), [0; 4096]);
        // Like `head`, this reads whatever is available.
        for line in expected {
            let len = pipe.read(&mut buffer).unwrap();
            assert_eq!(&buffer[..len], line.as_bytes());
        }
        drop(pipe);
        assert!(child.wait().unwrap().success());
    }
    assert_eq!(node.ok(&[&consume[..], &["-n", "3"]].concat()), "6\n7\n8\n");
}

#[test]
#[cfg(target_os = "linux")]
fn a_share_consumer_releases_what_the_reader_of_a_unix_socket_has_not_read() {
    let node = Node::start();
    node.ok_with(&words("produce jobs"), "1\n2\n3\n4\n5\n");
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest"));
    let consume = words("consume jobs --share-group w --max-time 120 -n");
    let (mut ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
    let mut command = Command::new(MILENA);
    command.args(&consume).args(["5", "-b", &node.address]).stdout(std::os::fd::OwnedFd::from(theirs));
    let mut child = command.spawn().unwrap();
    // This includes only half of the third record.
    let mut read = [0; 5];
    ours.read_exact(&mut read).unwrap();
    assert_eq!(&read, b"1\n2\n3");
    drop(ours);
    assert!(child.wait().unwrap().success());
    node.ok_with(&words("produce jobs"), "6\n");
    assert_eq!(node.ok(&[&consume[..], &["1"]].concat()), "3\n");
}

#[test]
fn a_share_consumer_warns_if_it_cannot_observe_the_reader_of_its_socket() {
    let node = Node::start();
    node.ok_with(&words("produce jobs"), "1\n");
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest"));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = std::os::fd::OwnedFd::from(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let mut command = Command::new(MILENA);
    command.args(words("consume jobs --share-group w --max-time 120 -n 1")).args(["-b", &node.address]);
    let output = command.stdout(socket).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("acknowledged once they are written"), "{output:?}");
}

#[test]
fn a_share_consumer_can_be_stopped_while_a_large_record_fills_its_pipe() {
    let node = Node::start();
    let record = format!("{}\n", "x".repeat(500_000));
    node.ok_with(&words("produce jobs"), &record);
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest"));
    let consume = words("consume jobs --share-group w --max-time 120 -n 1");
    let mut command = Command::new(MILENA);
    let mut child = command.args(&consume).args(["-b", &node.address]).stdout(Stdio::piped()).spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(eventually(|| child.try_wait().unwrap()).code(), Some(1), "the last line is incomplete");
    assert!(node.ok(&consume) == record, "the record is delivered again");
}

#[test]
fn a_share_consumer_finishes_its_record_at_the_time_limit() {
    let node = Node::start();
    let record = format!("{}\n", "x".repeat(500_000));
    node.ok_with(&words("produce jobs"), &record);
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest"));
    // A slow machine needs a longer limit to begin the record at all.
    for seconds in [2, 8, 32, 128] {
        let mut command = Command::new(MILENA);
        command.args(words(&format!("consume jobs --share-group w --max-time {seconds}s -b {}", node.address)));
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let has_begun = child.stdout.as_mut().unwrap().read_exact(&mut [0]).is_ok();
        if has_begun {
            // The full pipe holds the record back until the limit has expired.
            std::thread::sleep(std::time::Duration::from_secs(seconds));
        }
        let rest = child.wait_with_output().unwrap().stdout;
        if has_begun {
            return assert_eq!(1 + rest.len(), record.len());
        }
    }
    panic!("the record was never delivered");
}

#[test]
fn a_share_consumer_acknowledges_only_what_it_has_printed() {
    let node = Node::start();
    node.ok_with(&words("produce jobs"), "1\n2\n3\n4\n5\n");
    // With this limit, a record is dropped if two commands acquire it without printing it.
    node.ok(&words("config alter group w --set share.auto.offset.reset=earliest --set share.delivery.count.limit=2"));
    let consume = |count| format!("consume jobs --share-group w --max-time 120 -n {count}");
    for expected in ["1\n", "2\n", "3\n"] {
        assert_eq!(node.ok(&words(&consume(1))), expected);
    }
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let mut failing = Command::new(MILENA);
    failing.args(words(&consume(2))).args(["-b", &node.address]).stdout(full).stderr(Stdio::null());
    assert_eq!(failing.status().unwrap().code(), Some(1));
    assert_eq!(node.ok(&words(&consume(2))), "4\n5\n");
    let group = || node.json(&words("group list"))["groups"][0].take();
    eventually(|| (group()["lag"] == 0 && group()["state"] == "Empty").then_some(()));
    assert_eq!(node.fails(&words("consume jobs --share-group w --key k")).0, 2);
}

#[test]
fn the_file_of_lines_to_skip_may_be_utf16() {
    let node = Node::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}1-2,4\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    node.ok_with(&["produce", "lines", "--skip", &format!("@{}", file.path().display())], "a\nb\nc\nd\n");
    assert_eq!(node.ok(&words("consume lines")), "c\n");
}

#[test]
fn keys_can_be_partitioned_like_librdkafka_and_a_mismatch_causes_a_warning() {
    // Where librdkafka's default partitioner puts acct-0 to acct-11 among six partitions.
    const PARTITIONS: [i32; 12] = [1, 1, 3, 1, 2, 0, 4, 4, 1, 3, 0, 0];
    let node = Node::start();
    node.ok(&words("topic create crc java manual -p 6"));
    let lines = (0..12).map(|index| format!("acct-{index}:v\n")).collect::<String>();
    let warnings = |options: &str| {
        let (code, _, stderr) = outcome(&node, &format!("produce {options}"), &lines);
        assert_eq!(code, 0, "{stderr}");
        stderr
    };
    assert_eq!(warnings("crc -k : --partitioner crc32"), "");
    let read = node.ok(&words(r"consume crc --format %k=%p\n"));
    for (index, partition) in PARTITIONS.into_iter().enumerate() {
        assert!(read.contains(&format!("acct-{index}={partition}\n")), "{read}");
    }
    assert_eq!(warnings("crc -k : --partitioner crc32"), "");
    // The check gives up on a slow broker. Without input, it can be repeated.
    let check = |topic: &str| {
        eventually(|| Some(outcome(&node, &format!("produce {topic} -k :"), "").2).filter(|it| !it.is_empty()))
    };
    let warning = check("crc");
    assert!(warning.contains("18 of 24") && warning.contains("--partitioner crc32"), "{warning}");
    assert_eq!(warnings("crc"), "", "records without keys need no check");

    assert_eq!(warnings("java -k :") + &warnings("java -k :") + &warnings("manual -k : -p 5"), "");
    let warning = check("manual");
    assert!(warning.contains("Another partitioner") && !warning.contains("crc32"), "{warning}");

    node.ok(&words("topic create empty -p 6"));
    for (index, partition) in PARTITIONS.into_iter().enumerate().take(4) {
        let written = node.json(&words(&format!("produce empty --delete acct-{index} --partitioner crc32")));
        assert_eq!(written["partitions"][0]["partition"], partition);
    }
    for options in ["--partitioner crc32", "--partitioner crc32 --key a -p 0"] {
        assert_eq!(node.fails(&words(&format!("produce crc {options}"))).0, 2);
    }
}
