//! Two single-node containers that advertise the same address, as they do when only their published ports differ.

use client::{Cluster, ClusterOptions};
use testkit::ports::free_port;

use super::{Container, apache};

fn start(port: u16, advertised: u16) -> Container {
    let (internal, controller) = (free_port(), free_port());
    let mut node = Container::new(&format!(
        "KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{internal},PLAINTEXT_HOST://127.0.0.1:{port},\
             CONTROLLER://127.0.0.1:{controller}
         KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{internal},PLAINTEXT_HOST://127.0.0.1:{advertised}
         KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1"
    ));
    node.set("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT");
    node.start();
    node.wait_until("health");
    node.ok(&format!("topic create keep -b 127.0.0.1:{internal}"));
    node
}

fn cluster_id(node: &Container) -> String {
    let meta = std::fs::read_to_string(node.path("data/meta.properties")).unwrap();
    meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap().to_owned()
}

#[test]
fn no_request_follows_an_advertised_address_into_another_cluster() {
    let (port, mapped) = (free_port(), free_port());
    let (first, mut second) = (start(port, port), start(mapped, port));
    let (found, expected) = (cluster_id(&first), cluster_id(&second));
    let error = format!("belongs to cluster {found}, not to cluster {expected}; check advertised.listeners");
    let run = |command: &str| {
        let (code, said) = second.milena(&format!("{command} -b 127.0.0.1:{mapped}"));
        assert!(said.split_whitespace().collect::<Vec<_>>().join(" ").contains(&error), "{command}: {said}");
        code
    };
    // These go to the controller, a partition leader and a group coordinator.
    for command in ["topic delete keep --yes", "topic create new", "consume keep", "group describe readers"] {
        assert_ne!(run(command), 0, "{command}");
    }
    run("cluster describe");
    first.ok(&format!("topic describe keep -b 127.0.0.1:{port}"));

    // Advertised addresses also stand in for a bootstrap server that is down.
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let mut options = ClusterOptions::bootstrap(&format!("127.0.0.1:{mapped}")).unwrap();
        let cluster = Cluster::connect(options.clone()).await.unwrap();
        cluster.metadata(None, false).await.unwrap();
        second.kill();
        assert!(cluster.apart().metadata(None, false).await.unwrap_err().to_string().contains(&error));
        options.add_fallbacks(&cluster.advertised());
        assert!(Cluster::connect(options).await.unwrap_err().to_string().contains(&error));
    });

    second.start();
    second.wait_until("health");
    assert_eq!(cluster_id(&second), expected);
}

#[test]
fn a_sole_controller_keeps_the_default_cluster_id_that_its_brokers_expect() {
    let said = Container::new(&apache(1, free_port(), &[free_port()])).ok("server --from-env --check");
    assert!(said.contains("5L6g3nShT-eMCtK--X86sw"), "{said}");
}
