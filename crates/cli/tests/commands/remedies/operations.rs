//! Work that makes no progress although the metadata looks healthy.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, RwLock},
    thread,
};

use serde_json::json;
use testkit::ports::free_port;

use super::site::{BROKER, COMBINED, Site};

#[test]
fn the_config_that_prevents_creating_the_offsets_topic_is_named() {
    let mut site = Site::new(&[1]);
    site.add(1, COMBINED, "offsets.topic.replication.factor=3");
    site.wait_for_brokers(1);
    site.create("orders", "");
    site.produce("orders", "a\n");
    let problem = site.until(|| {
        assert!(!site.run("consume orders --group billing --timeout 2", "").status.success());
        site.find("operation_fails", "cannot create __consumer_offsets")
    });
    assert_eq!(problem.json["severity"], "stopped");
    let setting = problem.command("offsets.topic.replication.factor");
    assert_eq!(setting, "offsets.topic.replication.factor=1");

    site.configure(1, COMBINED, &setting);
    site.restart(1);
    site.recovers_from("operation_fails");
    assert_eq!(site.ok("consume orders --group billing --from-beginning"), "a\n");
}

/// Forwards connections to a local port, except while `gate` is locked for writing. Returns its own port.
fn proxy(port: u16, gate: Arc<RwLock<()>>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let own_port = listener.local_addr().unwrap().port();
    let forward = move |from: &TcpStream, to: &TcpStream| {
        let (mut from, mut to, gate) = (from.try_clone().unwrap(), to.try_clone().unwrap(), Arc::clone(&gate));
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(len @ 1..) = from.read(&mut buffer) {
                drop(gate.read());
                if to.write_all(&buffer[..len]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    };
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            if let Ok(server) = TcpStream::connect(("127.0.0.1", port)) {
                forward(&client, &server);
                forward(&server, &client);
            }
        }
    });
    own_port
}

#[test]
fn a_follower_that_stops_fetching_is_reported_and_not_counted_while_it_is_still_in_sync() {
    let (mut site, gate) = (Site::new(&[1]), Arc::new(RwLock::new(())));
    // Only replication goes through the proxies, so clients and the controller still reach both brokers.
    let controller = format!(",CONTROLLER://{}", site.controller_address(1));
    for (id, roles, controller) in [(1, COMBINED, controller.as_str()), (2, BROKER, "")] {
        let (clients, port) = (site.address(id), free_port());
        let settings = format!(
            "listeners=PLAINTEXT://{clients},INTERNAL://127.0.0.1:{port}{controller}\n\
             advertised.listeners=PLAINTEXT://{clients},INTERNAL://127.0.0.1:{}\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name=INTERNAL\nreplica.lag.time.max.ms=600000\nbroker.session.timeout.ms=60000",
            proxy(port, Arc::clone(&gate))
        );
        site.add(id, roles, &settings);
    }
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 1:2");
    site.produce("orders", "a\n");

    let partitioned = gate.write().unwrap();
    let problem = site.problem("follower_stalled", "Check the network from broker 2 to broker 1");
    assert_eq!((&problem.json["severity"], &problem.json["topics"]), (&json!("stopped"), &json!(["orders"])));
    assert_eq!(site.until(|| site.describe())["under_replicated_partitions"], 0);
    site.until(|| {
        let output = site.run("cluster can-stop 1", "");
        assert!(!output.status.success());
        String::from_utf8(output.stderr).unwrap().find("stopped replicating")
    });

    drop(partitioned);
    site.recovers_from("follower_stalled");
    site.produce("orders", "b\n");
    site.until(|| site.run("cluster can-stop 1", "").status.success().then_some(()));
}
