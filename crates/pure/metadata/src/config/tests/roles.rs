use crate::config::properties::Properties;
use crate::config::server::{DevNode, Roles};
use crate::config::value::Address;
use crate::config::{BrokerLayers, Notice, ServerConfig};

use super::server::topic_defaults;

const BROKER: &str = "\
process.roles=broker
node.id=4
listeners=PLAINTEXT://:9092
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=a:9093,b:9093
";

const CONTROLLER: &str = "\
process.roles=controller
node.id=1
listeners=CONTROLLER://:9093
controller.listener.names=CONTROLLER
controller.quorum.voters=1@a:9093,2@b:9093,3@c:9093
";

fn read(file: &str) -> Result<(ServerConfig, Vec<Notice>), Vec<String>> {
    let properties = Properties::parse(file).expect("well-formed");
    let (config, notices) = ServerConfig::from_properties(&properties);
    config.map(|config| (config, notices)).map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

/// Checks that a file with more lines is refused with one error that contains the text.
fn refused(base: &str, more: &str, why: &str) {
    let errors = read(&format!("{base}{more}")).expect_err(more);
    assert!(errors.len() == 1 && errors[0].contains(why), "{more}\n{errors:?}\n{why}");
}

#[test]
fn a_broker_names_the_listener_of_the_controllers_and_has_none() {
    let (config, notices) = read(BROKER).expect("a good file");
    assert_eq!((config.roles, notices), (Roles { broker: true, controller: false }, vec![]));
    assert_eq!((config.controller_listeners.len(), config.controller_listener_name.as_str()), (0, "CONTROLLER"));
    assert_eq!(config.quorum_bootstrap_servers.len(), 2);
    refused(BROKER, "controller.listener.names=PLAINTEXT", "must not contain any of this node's listeners");
    refused(BROKER, "controller.quorum.voters=4@a:1,5@b:1", "must not contain this node, 4");
    refused(BROKER, "controller.quorum.auto.join.enable=true", "applies to controllers");
    refused(
        BROKER,
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
        "no security protocol is defined for controller listener CONTROLLER",
    );
    refused(BROKER, "controller.quorum.bootstrap.servers=", "controller.quorum.voters is required");
    let told = read(&format!("{BROKER}controller.listener.names=CONTROLLER,OTHER")).expect("good").1;
    assert_eq!(told[0].to_string(), "controller.listener.names: a broker uses only the first name in the list");
}

#[test]
fn a_controller_serves_no_clients() {
    let (config, notices) = read(CONTROLLER).expect("a good file");
    assert_eq!((config.roles, notices), (Roles { broker: false, controller: true }, vec![]));
    assert_eq!((config.listeners.len(), config.advertised_listeners.len(), config.quorum_voters.len()), (0, 0, 3));
    assert_eq!(config.advertised_controller_listeners[0].to_string(), "CONTROLLER://a:9093");
    refused(CONTROLLER, "listeners=PLAINTEXT://:9092,CONTROLLER://:9093", "does not serve clients");
    refused(CONTROLLER, "inter.broker.listener.name=CONTROLLER", "must not be one of controller.listener.names");
    refused(CONTROLLER, "controller.quorum.voters=2@b:1", "must contain this node, 1");
    refused(CONTROLLER, "controller.listener.names=OTHER", "must contain at least one of this node's listeners");
}

#[test]
fn development_nodes_know_each_other_and_replicate_everything() {
    let at = |port| Address { host: "127.0.0.1".to_owned(), port };
    let controllers = [at(9095), at(9096), at(9097)];
    let node = DevNode { id: 2, broker: at(9093), http: at(9099), data_dir: "/data/node 2".to_owned() };
    let text = node.properties(&controllers).to_string();
    assert!(text.contains("\nlisteners=PLAINTEXT://127.0.0.1:9093,CONTROLLER://127.0.0.1:9096\n"), "{text}");
    let (config, notices) = read(&text).expect("a good file");
    assert_eq!((config.node_id, config.quorum_voters.len(), notices), (2, 3, vec![]));
    assert_eq!(config.log_dirs, ["/data/node 2"]);
    let layers = BrokerLayers::of_file(&config.file);
    let factors = ["offsets.topic.replication.factor", "default.replication.factor"].map(|name| layers.int(name));
    assert_eq!((factors, topic_defaults(&config).min_insync_replicas), ([3, 3], 2));
    let alone = node.properties(&controllers[..2]).to_string();
    assert!(alone.contains("\nmin.insync.replicas=1\n"), "both are needed for the quorum already: {alone}");
}
