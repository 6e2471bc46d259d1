//! Four nodes with TLS and logins go through an incident, and their logs tell it.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
};

use client::cluster::Node as At;
use protocol::{
    messages::{elect_leaders::ElectLeadersRequest, remove_raft_voter::RemoveRaftVoterRequest},
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use serde_json::{Value, json};
use testkit::{
    cluster::{Cluster, Quorum, Roles},
    ports::free_address,
    process::Signal,
    wait::eventually,
};

use super::{AUTHORIZER, Client, JSON_LOGS, Logs, STATE, apis};
use crate::{MILENA, Node, product};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Nodes 1 to 3 are controllers too. Each has a listener with logins, one for controllers, and an open one.
fn properties(node: &testkit::node::Node, roles: Roles, open: &str, certificates: &Path) -> String {
    let of_controller = match roles {
        Roles::Broker => String::new(),
        _ => format!(",CONTROLLER://{}\ncontroller.quorum.auto.join.enable=true", node.controller_address()),
    };
    let jaas = format!(r#"{PLAIN} username="node" password="hunter1" user_node="hunter1" user_ann="hunter2";"#);
    let (secure, certificates) = (node.address(), certificates.display());
    format!(
        "listeners=SECURE://{secure},OPEN://{open}{of_controller}\n\
         listener.security.protocol.map=SECURE:SASL_SSL,CONTROLLER:SASL_SSL,OPEN:PLAINTEXT\n\
         inter.broker.listener.name=SECURE\nsasl.enabled.mechanisms=PLAIN\n\
         sasl.mechanism.inter.broker.protocol=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.secure.plain.sasl.jaas.config={jaas}\nlistener.name.controller.plain.sasl.jaas.config={jaas}\n\
         ssl.keystore.type=PEM\nssl.keystore.location={certificates}/node.pem\n\
         ssl.truststore.type=PEM\nssl.truststore.location={certificates}/ca.pem\n\
         {AUTHORIZER}\nsuper.users=User:node;User:ann;User:ANONYMOUS\n"
    )
}

/// Starts a node at its default log level.
fn start(cluster: &mut Cluster, id: i32) {
    let node = cluster.node_mut(id);
    node.launch_with(node.command().unwrap().args(JSON_LOGS).env_remove("MILENA_LOG")).unwrap();
}

/// The partitions that the lines name.
fn named(lines: &[Value]) -> String {
    lines.iter().map(|line| format!("{}; ", line["partitions"].as_str().unwrap())).collect()
}

#[test]
fn the_logs_tell_the_story_of_an_incident() {
    let mut secure = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    secure.process.kill().unwrap();
    let (folder, open) = (secure.data.path(), [(); 4].map(|()| free_address()));
    let mut cluster = Cluster::builder(product(), folder).size(4).voters(Quorum::Dynamic, &[1, 2, 3]).build().unwrap();
    let files = [1, 2, 3, 4].map(|id| cluster.node(id).log());
    let (logs, of) = (Logs(files.to_vec()), |id: usize| Logs(vec![files[id - 1].clone()]));
    let joins = (Roles::Combined, &["--no-initial-controllers"][..]);
    let nodes = [(Roles::Combined, &["--standalone"][..]), joins, joins, (Roles::Broker, &[])];
    for ((id, (roles, options)), open) in (1..).zip(nodes).zip(&open) {
        cluster.configure(id, roles, &properties(cluster.node(id), roles, open, folder)).unwrap();
        cluster.node(id).format(&[options, &["--release-version", "4.4"]].concat()).unwrap();
        start(&mut cluster, id);
    }
    logs.wait_for(4, &json!({ "message": "started" }));
    let starting = json!({ "message": "starting", "version": env!("CARGO_PKG_VERSION"), "commit": build_info::COMMIT });
    logs.wait_for(4, &starting);
    logs.wait_for(4, &json!({ "message": "this is the first startup with these log directories" }));
    of(1).any(json!({ "message": "this node is the active controller", "target": STATE }));
    logs.any(json!({ "message": "added a voter", "new": "1,2,3", "principal": "User:node" }));
    logs.one(json!({ "message": "registered a broker", "broker": 4 }));

    // Broker 2 forwards Ann's requests to the controller.
    let at = cluster.node(2).address();
    let as_ann = |password: &str, command: &str| {
        let file = folder.join("ann.properties");
        let text = format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.truststore.type=PEM\n\
             ssl.truststore.location={}/ca.pem\nsasl.jaas.config={PLAIN} username=\"ann\" password=\"{password}\";\n",
            folder.display()
        );
        fs::write(&file, text).unwrap();
        Command::new(MILENA).args(command.split(' ')).args(["-b", &at, "--command-config"]).arg(file).output().unwrap()
    };
    let ann = |command: &str| {
        let output = as_ann("hunter2", command);
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    };
    ann("topic create pair --replica-assignment 4:3");
    ann("topic create orders --replica-assignment 3:1");
    ann(&format!("topic create wide --replica-assignment {}", ["4"; 1100].join(",")));
    logs.one(json!({
        "message": "created a topic", "resource": "topic pair",
        "principal": "User:ann", "address": "127.0.0.1", "client_id": "milena-cli",
    }));

    // A client without TLS does not hide a wrong password from the same machine.
    for _ in 0..40 {
        let mut stream = TcpStream::connect(&at).unwrap();
        stream.write_all(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff").unwrap();
        _ = stream.read_to_end(&mut Vec::new());
    }
    assert!(!as_ann("hunter3", "topic list").status.success());
    let failed = logs.all(&json!({ "message": "authentication failed" }));
    assert!(failed.iter().any(|line| !line["reason"].as_str().unwrap().contains("TLS")), "{failed:?}");

    // Broker 3 stops cleanly.
    assert!(cluster.node_mut(3).end(Signal::TERM).unwrap().success());
    of(3).one(json!({ "message": "stopping", "signal": "SIGTERM" }));
    logs.one(json!({ "message": "a broker is shutting down", "broker": 3 }));
    logs.one(json!({ "message": "a broker is fenced", "broker": 3, "reason": "the broker shut down" }));
    let reason = "broker 3 is shutting down";
    logs.one(json!({ "message": "partitions have a new leader", "reason": reason, "partitions": "orders-0: 3 -> 1" }));
    let shrunk = logs.one(json!({ "message": "shrank the ISR of partitions", "reason": reason }));
    assert!(named(&[shrunk]).contains("pair-0: 4,3 -> 4; "), "{}", logs.text());

    // Broker 4 dies.
    cluster.node_mut(4).end(Signal::KILL).unwrap();
    let reason = "no heartbeat within broker.session.timeout.ms";
    logs.any(json!({ "message": "a broker is fenced", "broker": 4, "reason": reason }));
    let offline = logs.wait_for(20, &json!({ "message": "partitions have no leader", "level": "WARN" }));
    assert_eq!(offline.iter().map(|line| line["count"].as_u64().unwrap()).sum::<u64>(), 1101);
    assert!(offline.len() == 20 && named(&offline).starts_with("pair-0: 4 -> none; wide-0: 4 -> none; "));
    assert!(named(&offline).ends_with("; and 101 more; "), "{}", named(&offline));

    // Broker 3 returns, and an operator lets it lead although it may lack records.
    start(&mut cluster, 3);
    of(3).one(json!({ "message": "the last shutdown was clean" }));
    logs.one(json!({ "message": "registered a broker", "broker": 3, "last_stop": "clean" }));
    logs.wait_for(2, &json!({ "message": "a broker is unfenced", "broker": 3 }));
    logs.any(json!({ "message": "expanded the ISR of partitions", "partitions": "orders-0: 1 -> 1,3" }));
    let client = Client::of(&open[1]);
    let unclean = ElectLeadersRequest { election_type: 1, topic_partitions: None, ..Default::default() };
    client.send(At::Controller, &unclean);
    logs.one(json!({ "message": "elected leaders", "resource": "topic pair", "old": "0: none", "new": "0: 3" }));
    let message = "unclean leader election: the new leaders may be missing records";
    logs.one(json!({ "message": message, "partitions": "pair-0: none -> 3", "level": "WARN" }));

    // The operator moves everything off broker 4, and removes it.
    let target = SortedMap::from([(TopicPartition::new("pair", 0), Some(vec![BrokerId(3), BrokerId(2)]))]);
    assert!(client.run(client.admin.reassign(&target, false)).unwrap().is_empty());
    logs.one(json!({ "message": "reassigned partitions", "old": "0: 4,3", "new": "0: 3,2", "client_id": "tool" }));
    let moved = logs.one(json!({ "message": "completed partition reassignments" }));
    assert!(named(&[moved]).ends_with(" -> 3,2; "), "{}", logs.text());
    // The new replica joins the ISR and leads by the same decision.
    let target = SortedMap::from([(TopicPartition::new("pair", 0), Some(vec![BrokerId(1)]))]);
    assert!(client.run(client.admin.reassign(&target, true)).unwrap().is_empty());
    logs.wait_for(2, &json!({ "message": "completed partition reassignments" }));
    logs.one(json!({ "message": message }));
    ann("topic delete wide");
    start(&mut cluster, 4);
    of(4).one(json!({ "message": "recovering logs after an unclean shutdown" }));
    logs.one(json!({ "message": "registered a broker", "broker": 4, "last_stop": "unclean" }));
    of(4).wait_for(2, &json!({ "message": "started" }));
    cluster.node_mut(4).end(Signal::TERM).unwrap();
    client.run(client.admin.unregister_broker(BrokerId(4))).unwrap();
    logs.one(json!({ "message": "unregistered a broker", "resource": "broker 4" }));

    // Node 1 stops, and leaves the voters.
    assert!(cluster.node_mut(1).end(Signal::TERM).unwrap().success());
    of(1).any(json!({ "message": "this node is no longer the active controller" }));
    Logs(files[1..3].to_vec()).any(json!({ "message": "this node is the active controller" }));
    let meta = fs::read_to_string(cluster.node(1).data().join("meta.properties")).unwrap();
    let voter_directory_id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap().parse().unwrap();
    let remove = RemoveRaftVoterRequest { cluster_id: None, voter_id: 1, voter_directory_id };
    let removed = json!({ "message": "removed a voter", "resource": "controller 1", "old": "1,2,3", "new": "2,3" });
    eventually(|| {
        client.send(At::Broker(BrokerId(2)), &remove);
        logs.all(&removed).pop()
    });
    eventually(|| client.run(client.admin.unregister_controller(BrokerId(1))).ok());
    logs.one(json!({ "message": "unregistered a controller", "resource": "controller 1" }));

    apis::assert_all_are_in(&logs, true);
    let text = logs.text();
    for noise in ["close_notify", "rustls", "hunter"] {
        assert!(!text.contains(noise), "{noise}:\n{text}");
    }
    assert!(text.lines().all(|line| line.len() < 4000), "{text}");
}
