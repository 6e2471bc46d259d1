//! Three nodes restart in turn while a producer writes, as `milena cluster can-stop` allows it, and again as
//! `/health?in-sync` does.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Command, Output, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use testkit::{
    cluster::{Cluster, Quorum, Roles},
    node::Node,
    ports::free_address,
    wait::assert_eventually,
};

use super::{MILENA, nodes::Dev, product};
use crate::spawn;

/// Starts a node of `milena dev` again, on its own.
fn restart(config: &Path) -> Node {
    let port = address(config, "listeners=PLAINTEXT://").rsplit_once(':').unwrap().1.parse().unwrap();
    let mut node = Node::configured(product(), config.parent().unwrap(), port);
    node.launch().unwrap();
    node
}

fn milena(command: &str, at: &str) -> Output {
    Command::new(MILENA).args(command.split(' ')).args(["-b", at]).output().unwrap()
}

/// An address in a configuration file.
fn address(config: &Path, name: &str) -> String {
    let text = fs::read_to_string(config).unwrap();
    let address = text.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    address.split(',').next().unwrap().to_owned()
}

/// Asks a node whether its replicas are in sync; `None` while it does not answer.
fn in_sync(config: &Path) -> Option<String> {
    let mut socket = TcpStream::connect(address(config, "milena.http.listener=")).ok()?;
    socket.write_all(b"GET /health?in-sync HTTP/1.1\r\n\r\n").ok()?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).ok()?;
    Some(answer)
}

#[test]
fn nodes_restart_in_turn_without_a_partition_that_refuses_producers() {
    let data = tempfile::tempdir().unwrap();
    let (dev, _) = Dev::start(data.path());
    let configs = [1, 2, 3].map(|id| data.path().join(format!("node-{id}/server.properties")));
    let at = configs.each_ref().map(|config| address(config, "listeners=PLAINTEXT://")).join(",");
    let at = at.as_str();
    let created =
        milena("topic create orders --replica-assignment 1:2:3,2:3:1,3:1:2 --config min.insync.replicas=2", at);
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));

    let mut producer = Command::new(MILENA);
    producer.args(["produce", "orders", "-b", at]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut producer = spawn(&mut producer);
    let mut input = producer.stdin.take().unwrap();
    let is_over = Arc::new(AtomicBool::new(false));
    let ends = Arc::clone(&is_over);
    // If the test fails, the producer is killed, and so this thread ends, too.
    let writing = thread::spawn(move || {
        let mut count = 0;
        while !ends.load(Ordering::Relaxed) {
            count += 1;
            writeln!(input, "{count}").expect("the producer goes on");
            thread::sleep(Duration::from_millis(2));
        }
        count
    });
    // Each of the two is enough without the other.
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let said = milena(&format!("cluster can-stop {id} --wait"), at);
        assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
        dev.stop(id);
        let next = id % 3 + 1;
        let refused = milena(&format!("cluster can-stop {next}"), at);
        let why = String::from_utf8_lossy(&refused.stderr);
        assert!(refused.status.code() == Some(1) && why.contains("cannot stop yet"), "{why}");
        nodes.push(restart(&configs[id - 1]));
    }
    for (last, next) in [(2, 0), (0, 1), (1, 2)] {
        assert_eventually("the node is ready", || {
            in_sync(&configs[last]).is_some_and(|answer| answer.ends_with("\r\n\r\nok\n"))
        });
        nodes[next].stop().unwrap();
        nodes[next] = restart(&configs[next]);
    }
    is_over.store(true, Ordering::Relaxed);
    let written: usize = writing.join().unwrap();
    assert!(producer.wait().unwrap().success(), "each record was accepted");
    let read = milena("consume orders", at);
    let lines = String::from_utf8(read.stdout).unwrap().lines().count();
    assert!(lines >= written, "{lines} of {written}");
}

#[test]
fn a_dedicated_controller_is_in_sync_only_while_it_has_a_quorum() {
    let (home, ids) = (tempfile::tempdir().unwrap(), [1, 2, 3]);
    let builder = Cluster::builder(product(), home.path()).size(3).voters(Quorum::Static, &ids);
    let cluster =
        builder.properties("broker.session.timeout.ms=3000\nbroker.heartbeat.interval.ms=500").build().unwrap();
    for id in ids {
        cluster.configure(id, Roles::Controller, &format!("milena.http.listener={}", free_address())).unwrap();
    }
    let mut nodes = cluster.into_nodes();
    nodes.iter_mut().for_each(|node| node.format(&[]).and_then(|()| node.launch()).unwrap());
    let config = nodes[0].config();
    let responds = |text: &str| assert_eventually(text, || in_sync(&config).is_some_and(|page| page.contains(text)));

    responds("200 OK");
    nodes[1..].iter_mut().for_each(|node| node.kill().unwrap());
    responds("not part of a quorum");
    nodes[1].launch().unwrap();
    responds("200 OK");
}
