//! Changes of retention and of the cleanup policy, which do not wait for the next check.

use super::{Node, console::eventually};

#[test]
fn a_shorter_retention_applies_before_the_next_check_and_only_where_it_is_set() {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--override=log.retention.check.interval.ms=200".as_ref()]);
    for (topic, config) in [("own", "retention.ms=-1"), ("heir", "cleanup.policy=delete"), ("kept", "retention.ms=-1")]
    {
        node.ok(&["topic", "create", topic, "-p", "1", "-c", config]);
        node.ok_with(&["produce", topic], "old\n");
    }
    node.ok(&["topic", "alter", "own", "--set", "retention.ms=1"]);
    eventually(|| (!node.segment("own-0", "log").exists()).then_some(()));
    assert_eq!(node.ok(&["consume", "heir"]), "old\n");
    node.ok(&["config", "alter", "broker", "default", "--set", "log.retention.ms=1"]);
    eventually(|| (!node.segment("heir-0", "log").exists()).then_some(()));
    assert_eq!(["own", "heir", "kept"].map(|topic| node.ok(&["consume", topic])), ["", "", "old\n"]);
}

#[test]
fn no_default_of_the_brokers_compacts_a_tiered_topic() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--remote".as_ref(), folder.path().as_os_str()]);
    node.ok(&["topic", "create", "orders", "-c", "remote.storage.enable=true"]);
    let compact = |broker| ["config", "alter", "broker", broker, "--set", "log.cleanup.policy=compact"];
    for broker in ["default", "1"] {
        let (_, said) = node.fails(&compact(broker));
        assert!(said.contains("topic orders") && said.contains("Set cleanup.policy=delete"), "{said}");
    }
    node.ok(&["topic", "alter", "orders", "--set", "cleanup.policy=delete"]);
    node.ok(&compact("default"));
    node.ok_with(&["produce", "orders"], "without a key\n");
}
