//! What clients have chosen stays text in the terminal, in suggested commands and in the log.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
    time::Instant,
};

use protocol::{api::request_frame, messages::sasl_handshake::SaslHandshakeRequest};
use testkit::wait::eventually_or;

use super::{MILENA, Node, access::Secured, transactions::begin};

const NAME: &str = "g\x1b[2K\rX\n  FAKE\u{202e}";
const SHOWN: &str = r"g\x1b[2K\rX\n  FAKE\u202e";

#[test]
fn control_characters_in_a_name_are_shown_in_tables_sentences_and_errors() {
    let node = Node::start();
    node.ok_with(&["produce", "orders"], &format!("\x1b[1m\n{SHOWN}\n"));
    assert_eq!(node.ok(&["consume", "orders", "--group", NAME, "-n", "1"]), "\x1b[1m\n", "records stay as they are");
    let json = node.ok(&["group", "list", "-o", "json"]);
    assert!(json.is_ascii() && node.json(&["group", "list"])["groups"][0]["group"] == NAME, "{json:?}");
    for said in [
        node.ok(&["group", "list"]),
        node.ok(&["group", "describe", NAME]),
        node.ok(&["group", "delete", NAME]),
        node.fails(&["group", "delete", NAME]).1,
    ] {
        assert!(said.contains(SHOWN) && !said.contains(['\x1b', '\r', '\u{202e}']), "{said:?}");
    }
}

#[test]
fn a_suggested_command_does_what_it_says_at_the_same_cluster_whatever_the_name() {
    let node = Node::start();
    node.ok(&["topic", "create", "orders", "-p", "1"]);
    let ids = ["import; touch oops", "--help", "it's `touch oops`\n$(touch oops)"];
    let producers = ids.iter().zip(["a", "b", "c"]).map(|(id, line)| begin(&node, id, line)).collect::<Vec<_>>();
    let open = || node.ok(&["transaction", "open"]);
    let commands = eventually_or(open, || {
        let said = open();
        let commands = said.lines().filter(|line| line.contains("transaction terminate")).collect::<Vec<_>>();
        (commands.len() == ids.len()).then(|| commands.join("\n"))
    });
    assert_eq!(commands.matches(&format!("milena -b {} ", node.address)).count(), ids.len(), "{commands}");
    let path = format!("{}:/usr/bin:/bin", Path::new(MILENA).parent().unwrap().display());
    let shell = Command::new("bash").args(["-ec", &commands]).env("PATH", path).current_dir(node.data.path()).output();
    let said = String::from_utf8(shell.unwrap().stdout).unwrap();
    assert_eq!(said.matches("Aborted the transaction").count(), ids.len(), "{commands}\n{said}");
    assert!(!node.data.path().join("oops").exists());
    for mut producer in producers {
        producer.kill().unwrap();
        producer.wait().unwrap();
    }
}

#[test]
fn a_client_without_a_login_cannot_fill_the_log() {
    const TRIES: usize = 600;
    let Secured(node) = Secured::start();
    let log = node.log();
    let mechanism = NAME.repeat(600).into();
    let long = request_frame(&SaslHandshakeRequest { mechanism }, 1, 1, None).unwrap();
    let began = Instant::now();
    for bytes in [&long[..], &[0xff; 4], &[0, 0, 0, 1, 0]].iter().cycle().take(TRIES) {
        let mut stream = TcpStream::connect(&node.address).unwrap();
        stream.write_all(bytes).unwrap();
        _ = stream.read_to_end(&mut Vec::new());
    }
    let lines = || BufReader::new(std::fs::File::open(&log).unwrap()).lines().map(Result::unwrap).collect::<Vec<_>>();
    let written =
        || lines().iter().filter(|line| line.contains("address=127.0.0.1:") && line.contains("reason=")).count();
    // Each of the three reasons has its own limit.
    let reason = |line: &String| Some(line.split_once("address=127.0.0.1:")?.1.split_once("reason=")?.1.to_owned());
    let mut reasons = lines().iter().filter_map(reason).collect::<Vec<_>>();
    reasons.sort();
    let counts = reasons.chunk_by(|a, b| a == b).map(<[_]>::len).collect::<Vec<_>>();
    let most = 10 * (began.elapsed().as_secs() + 2);
    assert!(counts.len() <= 3 && counts.iter().all(|count| *count as u64 <= most), "{counts:?} lines");
    let count = |line: &String| {
        line.split_once("suppressed log messages")?.1.split_once("count=")?.1.split(' ').next()?.parse::<usize>().ok()
    };
    // Each try is either in the log, or counted there.
    let is_complete = || written() + lines().iter().filter_map(count).sum::<usize>() == TRIES;
    eventually_or(|| lines().join("\n"), || is_complete().then_some(()));
    assert!(lines().iter().all(|line| line.len() < 2000 && !line.contains(['\x1b', '\u{202e}'])));
}
