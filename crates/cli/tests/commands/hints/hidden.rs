//! What ACLs hide from a user is not shown as none, complete or safe.

use testkit::{ports::free_address, wait::eventually};

use super::{Node, Server, Shell, commands};

/// A node with the topics `open` and `secret`, and the shells of its administrator and of a user without rights.
fn site() -> (Node, Shell, Shell) {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    let [admin, app] =
        ["admin", "app"].map(|user| Shell::of(&node).with(&format!("--command-config {user}.properties")));
    admin.ok("topic create open secret");
    (node, admin, app)
}

#[test]
fn no_command_takes_a_hidden_topic_for_none() {
    let (_node, admin, app) = site();
    admin.ok("produce secret --transactional-id import");
    admin.ok("produce open");
    admin.ok("consume secret --group g");
    admin.ok("consume open secret --group both");
    let visible = "visible to this user";
    // Each command, the JSON field that flags incomplete output (without one, it must fail), and its notice.
    let table = [
        ("topic list", Some("/may_be_incomplete"), visible),
        ("topic describe", Some("/may_be_incomplete"), visible),
        ("group describe g", Some("/groups/0/may_be_incomplete"), visible),
        (
            "group reset-offsets both --all-topics --to-earliest",
            Some("/may_be_incomplete"),
            "ACLs may hide other topics",
        ),
        (
            "group reset-offsets new --all-topics --to-group both",
            Some("/may_be_incomplete"),
            "ACLs may hide other topics",
        ),
        ("transaction list", Some("/may_be_incomplete"), visible),
        ("transaction open", Some("/may_be_incomplete"), visible),
        ("group reset-offsets g --all-topics --to-earliest", None, visible),
        ("group reset-offsets new --all-topics --to-group g", None, visible),
        ("transaction find-hanging", None, "hidden by ACLs"),
        ("cluster can-stop 1", None, "not authorized to see"),
        ("cluster can-stop 1 --wait", None, "not authorized to see"),
    ];
    for (command, place, _) in table {
        let json = admin.json(command);
        assert!(place.is_none_or(|place| json.pointer(place) == Some(&false.into())), "{command}: {json}");
    }
    let common = ["describe cluster", "describe-configs cluster", "describe group '*'", "describe-configs topic '*'"];
    let unallowed = ["read topic open"];
    let denied = [
        "describe topic secret --deny",
        "describe transactional-id import --deny",
        "read topic '*'",
        "describe transactional-id '*'",
    ];
    for rights in [&[&common[..], &unallowed[..]].concat()[..], &denied[..]] {
        rights.iter().for_each(|right| _ = admin.ok(&format!("acl add User:app {right}")));
        eventually(|| app.ok("topic list").contains("open").then_some(()));
        for (command, place, notice) in table {
            let said = if place.is_some() { app.ok(command) } else { app.fails(command) };
            assert!(said.contains(notice), "{command}: {said}");
            if let Some(place) = place {
                assert_eq!(app.json(command).pointer(place), Some(&true.into()), "{command}");
            }
        }
        app.write("part.json", app.json("group describe both").to_string());
        let copied = admin.json("group reset-offsets new --all-topics --from-file part.json");
        assert_eq!(copied["may_be_incomplete"], true);
        let said = app.run("cluster describe").1;
        assert!(said.contains("not authorized to see") && said.contains("a deny ACL"), "{said}");
    }
}

#[test]
fn a_broker_that_is_down_is_not_called_empty_if_it_may_have_a_hidden_topic() {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let common = format!(
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n\
         sasl.enabled.mechanisms=PLAIN\nlistener.name.users.plain.sasl.jaas.config={module} user_ann=\"secret\";"
    );
    let (mut first, users) = (Server::new(1, None, &common), free_address());
    let (address, controller) = (first.address.clone(), first.controller.clone());
    first.restart_with(&format!("listeners=PLAINTEXT://{address},CONTROLLER://{controller},USERS://{users}"));
    let mut second = Server::new(2, Some(&controller), &common);
    let listeners = format!("PLAINTEXT://{},USERS://{}", second.address, free_address());
    second.restart_with(&format!("process.roles=broker\nlisteners={listeners}"));
    let admin = &first.shell;
    admin.soon("topic create secret --replica-assignment 2");
    for right in ["all cluster", "all topic '*'", "all group '*'", "all topic secret --deny"] {
        admin.ok(&format!("acl add User:ann {right}"));
    }
    let login = format!("sasl.jaas.config={module} username=\"ann\" password=\"secret\";");
    admin.write("ann.properties", format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}\n"));
    let ann = Shell { dir: admin.dir.clone(), options: format!("-b {users} --command-config ann.properties") };
    second.stop();
    eventually(|| admin.ok("cluster describe").contains("Broker 2 has been down").then_some(()));
    for command in ["cluster drain 2 --yes", "cluster remove 2", "cluster can-stop 2"] {
        let said = ann.fails(command);
        assert!(said.contains("ACLs may hide topics"), "{command}: {said}");
    }
    assert_eq!(ann.json("cluster describe")["topics_may_be_hidden"], true);
    let said = ann.ok("cluster describe");
    assert!(!said.contains("no partitions"), "{said}");
}

#[test]
fn the_rights_that_a_hint_names_are_enough_to_operate_a_cluster() {
    let (_node, admin, app) = site();
    let said = app.ok("topic list");
    assert!(said.contains("acl list") && !said.contains("app.properties"), "{said}");
    admin.ok("acl add User:app describe topic open");
    assert!(app.soon("topic list").contains("disk status unknown"));
    admin.ok("acl remove User:app --all");
    for command in [
        "cluster can-stop 1",
        "cluster balance",
        "cluster drain 1",
        "cluster remove 7",
        "cluster connections",
        "controller list",
        "controller remove 7 --yes",
        "feature upgrade --yes",
        "topic trim open --all --yes",
        "topic elect open --yes",
        "topic replicas open --replication-factor 1 --yes",
    ] {
        let said = app.run(command).1;
        for line in commands(&said).into_iter().filter(|line| line.contains("ADMIN_FILE")) {
            assert!(admin.exactly(&line.replace("ADMIN_FILE", "admin.properties")).0, "{line}");
        }
        let (is_ok, then) = app.run(command);
        println!("{command}: {said}\nthen: {then}");
        assert!(!then.contains("ADMIN_FILE") && is_ok == admin.run(command).0, "{command}: {said}\nthen: {then}");
        admin.run("acl remove User:app --all");
    }
}
