//! A regex subscription that sees only changed names still follows every change to topics and ACLs.

use protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;

use crate::{
    node::TestNode,
    permissions::table::{self, api, ask},
};

/// The topics in the group's target assignment after a heartbeat of `sender`, which is `user[@host][ pattern]`.
fn topics(node: &mut TestNode, sender: &str) -> String {
    let (client, pattern) = sender.split_once(' ').unwrap_or((sender, "[ab]-.*"));
    let (user, host) = client.split_once('@').unwrap_or((client, "127.0.0.1"));
    node.peer.address.set_ip(host.parse().expect("an IP address"));
    node.log_in(user);
    let heartbeat = format!(
        "groupId: g, memberId: m, rebalanceTimeoutMs: 1000, subscribedTopicRegex: \"{pattern}\", topicPartitions: []"
    );
    ask(node, api("ConsumerGroupHeartbeat"), 1, &heartbeat);
    node.log_in("root");
    let request = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let member = node.ask(1, &request).groups.remove(0).members.remove(0);
    let mut names: Vec<_> =
        member.target_assignment.topic_partitions.iter().map(|t| t.topic_name.to_string()).collect();
    names.sort_unstable();
    names.join(" ")
}

/// Applies a change such as `create a-1`, `allow ann a-*` or `revoke ann a-1`.
fn apply(node: &TestNode, change: &str) {
    let words: Vec<_> = change.split(' ').collect();
    let (name, version, request) = match words[..] {
        ["create", topic] => {
            ("CreateTopics", 7, format!("topics: {{name: {topic}, numPartitions: 1, replicationFactor: 1}}"))
        }
        ["delete", topic] => ("DeleteTopics", 5, format!("topicNames: {topic}, timeoutMs: 1000")),
        [verb, user, resource] => {
            let (user, host) = user.split_once('@').unwrap_or((user, "*"));
            let prefix = resource.strip_suffix('*').filter(|prefix| !prefix.is_empty());
            let (resource, pattern) = prefix.map_or((resource, 3), |prefix| (prefix, 4));
            let permission = if verb == "deny" { 2 } else { 3 };
            let (name, fields) = match verb {
                "revoke" => (
                    "DeleteAcls",
                    format!(
                        "filters: {{resourceTypeFilter: 2, resourceNameFilter: {resource}, \
                         patternTypeFilter: {pattern}, principalFilter: \"User:{user}\", \
                         hostFilter: null, operation: 1, permissionType: 1}}"
                    ),
                ),
                _ => (
                    "CreateAcls",
                    format!(
                        "creations: {{resourceType: 2, resourceName: {resource}, resourcePatternType: {pattern}, \
                         principal: \"User:{user}\", host: \"{host}\", operation: 8, permissionType: {permission}}}"
                    ),
                ),
            };
            (name, 3, fields)
        }
        _ => panic!("cannot parse {change}"),
    };
    ask(node, api(name), version, &request);
}

/// Each step has changes, the user who then sends a heartbeat, and the expected topics.
fn check(allows_by_default: &'static str, steps: &[(&str, &str, &str)]) {
    let mut node = table::node(&[
        ("group.consumer.assignment.interval.ms", "0"),
        ("allow.everyone.if.no.acl.found", allows_by_default),
    ]);
    table::allow(&node, "*", "READ group g");
    for (changes, user, expected) in steps {
        changes.split_terminator(", ").for_each(|change| apply(&node, change));
        assert_eq!(topics(&mut node, user), *expected, "after {changes}");
    }
}

#[test]
fn a_pattern_follows_topics_and_acls() {
    let steps = [
        ("create a-1, create a-2, create b-1, allow ann a-1", "ann", "a-1"),
        ("allow ann a-2, allow bob b-1", "ann", "a-1 a-2"),
        ("allow ann b*", "ann", "a-1 a-2 b-1"),
        ("create b-2, create b3, create a-3, delete a-1", "ann", "a-2 b-1 b-2"),
        ("deny * b-*", "ann", "a-2"),
        ("revoke * b-*, revoke ann a-2", "ann", "b-1 b-2"),
        ("allow * *", "ann", "a-2 a-3 b-1 b-2"),
        ("revoke * *, create b-4, delete b-4", "ann", "b-1 b-2"),
        ("create c", "bob", "b-1"),
        ("create d", "ann", "b-1 b-2"),
    ];
    check("false", &steps);
}

#[test]
fn a_pattern_follows_the_acls_of_others_if_everyone_is_allowed_by_default() {
    let steps = [
        ("create a-1, create a-2", "ann", "a-1 a-2"),
        ("allow bob a-1", "ann", "a-2"),
        ("revoke bob a-1", "ann", "a-1 a-2"),
    ];
    check("true", &steps);
}

#[test]
fn a_pattern_does_not_keep_the_view_of_another_host() {
    let steps = [
        ("create a-1, allow ann@10.0.0.2 a-1", "ann@10.0.0.2", "a-1"),
        ("create c", "ann@10.0.0.1", ""),
        ("create d", "ann@10.0.0.2", "a-1"),
    ];
    check("false", &steps);
}

#[test]
fn a_new_pattern_does_not_keep_the_view_of_the_user_who_added_it() {
    let steps = [
        ("create a-1, create b-1, allow ann a-1, allow bob b-1", "ann a-.*", "a-1"),
        ("", "bob", "b-1"),
        ("create c", "ann", "a-1"),
    ];
    check("false", &steps);
}
