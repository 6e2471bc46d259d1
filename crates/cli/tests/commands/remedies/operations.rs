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

/// Adds a node whose inter-broker listener is behind a proxy. Clients and the controller do not use that.
fn add_behind_proxy(site: &mut Site, id: i32, gate: &Arc<RwLock<()>>, more: &str) {
    let (roles, controller) = if id == 1 {
        (COMBINED, format!(",CONTROLLER://{}", site.controller_address(1)))
    } else {
        (BROKER, String::new())
    };
    let (clients, port) = (site.address(id), free_port());
    let settings = format!(
        "listeners=PLAINTEXT://{clients},INTERNAL://127.0.0.1:{port}{controller}\n\
         advertised.listeners=PLAINTEXT://{clients},INTERNAL://127.0.0.1:{}\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         inter.broker.listener.name=INTERNAL\nreplica.lag.time.max.ms=600000\n{more}",
        proxy(port, Arc::clone(gate))
    );
    site.add(id, roles, &settings);
}

#[test]
fn an_unreachable_leader_is_named_and_can_be_stopped() {
    let (mut site, gate) = (Site::new(&[1]), Arc::new(RwLock::new(())));
    for (id, gate) in [(1, &Arc::default()), (2, &gate), (3, &Arc::default())] {
        add_behind_proxy(&mut site, id, gate, "");
    }
    site.wait_for_brokers(3);
    site.create("orders", "--replica-assignment 2:1:3 -c min.insync.replicas=2");
    site.produce("orders", "a\n");

    let blocked = gate.write().unwrap();
    site.produce("orders", "b\n");
    let problem = site.problem("broker_impaired", "Brokers 1 and 3 get no response from its inter-broker listener");
    assert!(problem.text.contains("Broker 2 is unreachable for other brokers"), "{}", problem.text);
    site.until(|| site.find("follower_stalled", "").is_none().then_some(()));
    site.until(|| site.run("cluster can-stop 2", "").status.success().then_some(()));

    drop(blocked);
    site.recovers_from("broker_impaired");
    assert_eq!(site.ok("consume orders --from-beginning"), "a\nb\n");
}

#[test]
fn a_follower_that_stops_fetching_is_reported_and_not_counted_while_it_is_still_in_sync() {
    let (mut site, gate) = (Site::new(&[1]), Arc::new(RwLock::new(())));
    for id in [1, 2] {
        add_behind_proxy(&mut site, id, &gate, "broker.session.timeout.ms=60000");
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
