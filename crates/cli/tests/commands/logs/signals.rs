//! Signals stop nodes and the console cleanly.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Command, Stdio},
};

use testkit::process::{Process, Signal};

use crate::{MILENA, spawn};

/// Starts a command with this handling of SIGHUP, whatever the test has inherited. Returns its output up to the line
/// about Ctrl-C.
fn start(hangup: &str, args: &str, prepare: impl FnOnce(&mut Command) -> &mut Command) -> (Process, String) {
    let mut command = Command::new("env");
    command.args([hangup, MILENA]).args(args.split(' ')).env_remove("MILENA_LOG").stdout(Stdio::piped());
    let mut process = spawn(prepare(&mut command));
    let lines = BufReader::new(process.stdout.take().unwrap()).lines().map(Result::unwrap);
    (process, lines.take_while(|line| !line.starts_with("Ctrl-C")).collect::<Vec<_>>().join("\n"))
}

const USUAL: &str = "--default-signal=HUP";

#[test]
fn sighup_stops_development_nodes_and_deletes_their_temporary_data() {
    for args in
        ["dev --port 0 --ephemeral", "dev --port 0 --ephemeral --nodes 3", "dev --port 0 --ephemeral --log info"]
    {
        let folder = tempfile::tempdir().unwrap();
        let (mut dev, _) = start(USUAL, args, |command| command.env("TMPDIR", folder.path()).stderr(Stdio::piped()));
        let mut log = dev.stderr.take().filter(|_| !args.ends_with("info"));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        // The last of them cannot write its log any more, as after its terminal was closed.
        dev.signal(Signal::HUP);
        assert_eq!(dev.wait().unwrap().code(), Some(0), "{args}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "{args}");
        let mut said = String::new();
        log.iter_mut().for_each(|log| _ = log.read_to_string(&mut said));
        assert!(!said.contains("partitions have no leader"), "{said}");
    }
}

#[test]
fn under_nohup_a_node_ignores_sighup() {
    let (mut dev, _) =
        start("--ignore-signal=HUP", "dev --port 0 --ephemeral --log info", |command| command.stderr(Stdio::piped()));
    let status = fs::read_to_string(format!("/proc/{}/status", dev.id())).unwrap();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap().trim();
    assert_eq!(u64::from_str_radix(ignored, 16).unwrap() & 1, 1);
    dev.signal(Signal::HUP);
    dev.signal(Signal::TERM);
    let mut said = String::new();
    dev.stderr.take().unwrap().read_to_string(&mut said).unwrap();
    assert!(dev.wait().unwrap().success() && said.contains(r#"stopping signal="SIGTERM""#), "{said}");
}

#[test]
fn the_console_answers_to_more_names_and_stops_on_sigterm() {
    let node = crate::Node::start();
    let args = format!("console --listen 127.0.0.1:0 -b {} --allow-host console.kafka.svc,other", node.address);
    let (mut console, said) = start(USUAL, &args, |command| command);
    let address = said.rsplit_once("http://").unwrap().1.replace("localhost", "127.0.0.1");
    let page = |host: &str| {
        let (mut stream, mut page) = (TcpStream::connect(&address).unwrap(), String::new());
        write!(stream, "GET /console/records HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
        stream.read_to_string(&mut page).unwrap();
        page
    };
    assert!(page("console.kafka.svc:8081").starts_with("HTTP/1.1 200") && page("other").starts_with("HTTP/1.1 200"));
    let refused = page("stranger.example");
    assert!(refused.starts_with("HTTP/1.1 403") && refused.contains("--allow-host"), "{refused}");
    // A process that dies of the signal has no handler, and would not get it as the first one of a container.
    console.signal(Signal::TERM);
    assert_eq!(console.wait().unwrap().code(), Some(0));
    let (code, said) = node.fails(&["console", "--allow-host", "http://console:8081"]);
    assert!(code == 2 && said.contains("without http://"), "{said}");
}
