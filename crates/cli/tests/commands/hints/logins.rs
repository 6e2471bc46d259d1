//! Hints about TLS, logins and ACLs.

use testkit::wait::eventually;

use super::{Node, Shell, after, commands};

fn secured() -> Node {
    Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()])
}

#[test]
fn the_acls_that_a_hint_names_are_all_that_the_command_needs() {
    let node = secured();
    let [admin, app] =
        ["admin", "app"].map(|user| Shell::of(&node).with(&format!("--command-config {user}.properties")));
    admin.ok("topic create orders old");
    admin.ok("produce orders --transactional-id import");
    admin.ok("consume orders --group done");
    for command in [
        "produce orders",
        "produce orders --transactional-id=-x",
        "consume orders --group 'bill ing'",
        "topic create fresh other",
        "topic describe orders",
        "topic alter orders --partitions 2 --set retention.ms=86400000",
        "topic delete old",
        "config describe broker 1",
        "config alter group done --set consumer.session.timeout.ms=50000",
        "group describe done",
        "group reset-offsets done --topic orders --to-earliest --execute",
        "group delete done",
        "transaction describe import",
        "transaction find-hanging orders",
        "user list",
        "user add ann --rounds 4096",
    ] {
        let said = app.fails(command);
        assert!(said.contains("acl add") && said.contains("User:app"), "{said}");
        for line in commands(&said) {
            let (is_ok, output) = admin.exactly(&line.replace("ADMIN_FILE", "admin.properties"));
            assert!(is_ok, "{line}: {output}");
        }
        app.ok(command);
        admin.ok("acl remove User:app --all");
    }

    // Only a user who sees a topic gets as far as to read it by a pattern.
    admin.ok("acl add User:app describe topic orders");
    let said = app.fails("consume --regex 'ord.*'");
    assert!(!said.contains("ord.*"), "{said}");
    admin.follow(&said.replace("ADMIN_FILE", "admin.properties"), "consume orders");
    app.ok("consume --regex 'ord.*'");

    // The offsets of a group show which topics it has.
    admin.ok("acl remove User:app --all");
    admin.ok("consume orders --group all");
    admin.ok("acl add User:app describe topic orders");
    admin.ok("acl add User:app describe group all");
    let said = app.fails("group reset-offsets all --all-topics --to-earliest --execute");
    assert!(said.contains("acl add User:app consume orders --group all"), "{said}");

    // A plan that fails still prints its object.
    admin.ok("consume orders --group kept");
    admin.ok("acl add User:app describe group kept");
    let said = app.fails("group delete-offsets kept --topic orders --yes -o json 2>/dev/null");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&said).unwrap()["executed"], true);
    admin.ok("acl remove User:app --all");

    admin.ok("acl add User:app write topic orders");
    let said = admin.ok("acl check User:app write topic orders --from 127.0.0.1");
    assert!(said.starts_with("yes: ") && said.matches("may write").count() == 1, "{said}");
    assert!(admin.ok("acl list User:bob").starts_with("There are no ACLs for User:bob"));
    assert!(admin.follow(&admin.fails("acl add User:bob consume orders --group ''"), "acl list").contains("orders"));
}

#[test]
fn a_transaction_that_a_user_may_not_see_is_not_said_to_hang() {
    let node = secured();
    let [admin, app] =
        ["admin", "app"].map(|user| Shell::of(&node).with(&format!("--command-config {user}.properties")));
    admin.ok("topic create orders");
    admin.ok("acl add User:app consume orders");
    let _producer = super::brokers::begin(&admin, "orders");
    let said = eventually(|| Some(app.ok("transaction open")).filter(|said| said.contains("orders")));
    assert!(said.contains("not authorized to describe all transactional IDs") && !said.contains("hanging"), "{said}");
    assert!(app.json("transaction open")["transactions"][0]["hangs"].is_null());
}

#[test]
fn hints_lead_a_client_from_an_empty_file_to_a_login() {
    let node = secured();
    let shell = Shell::of(&node).with("--command-config my.properties");
    let add = |lines: &str| shell.write("my.properties", format!("{}{lines}\n", shell.read("my.properties")));
    let right = shell.read("admin.properties");
    let jaas = right.lines().find(|line| line.starts_with("sasl.jaas.config")).unwrap();
    shell.write("my.properties", "");
    add(&after(&shell.fails("topic list"), "Set ", 1));
    let said = shell.fails("topic list");
    add(&format!("{}=ca.pem\n{}", after(&said, "Set ", 1), after(&said, "also set ", 1)));
    add(&after(&shell.fails("topic list"), "--command-config file with ", 1));
    add(&jaas.replace("password=\"", "password=\"wrong"));
    let said = shell.fails("topic list");
    assert!(!said.contains("GSSAPI"), "{said}");
    assert_eq!(after(&said, "add ", 1), "sasl.mechanism=PLAIN");
    add("sasl.mechanism=SCRAM-SHA-256");
    add(&after(&shell.fails("topic list"), "Set ", 1));
    assert!(shell.fails("topic list").contains("Check the username, password"));
    add(jaas);
    shell.ok("topic list");

    let plain = Node::start();
    let elsewhere =
        Shell { dir: shell.dir.clone(), options: format!("-b {} --command-config my.properties", plain.address) };
    let said = elsewhere.fails("topic list");
    add(&format!("security.protocol={}", after(&said, "--command-config file, or ", 1)));
    add(&after(&elsewhere.fails("topic list"), "Set ", 1));
    elsewhere.ok("topic list");
}

#[test]
fn the_file_of_kcat_logs_in() {
    let node = secured();
    let shell = Shell::of(&node).with("--command-config kcat.conf");
    let password =
        shell.read("admin.properties").split("password=\"").nth(1).unwrap().split('"').next().unwrap().to_owned();
    let file = format!(
        "security.protocol=sasl_ssl\nsasl.mechanisms=PLAIN\nsasl.username=admin\nsasl.password={password}\n\
         ssl.ca.location=ca.pem\nssl.endpoint.identification.algorithm=none\n"
    );
    shell.write("kcat.conf", &file);
    assert!(!shell.ok("topic create orders").contains("warning"));
    shell.write("kcat.conf", file.replace("sasl.username=admin", ""));
    let said = shell.fails("topic list");
    assert!(said.contains("requires sasl.username") && !said.contains(&password), "{said}");

    let unknown = (0..10_000).map(|i| format!("some.plugin.option{i}=1\n")).collect::<String>();
    shell.write("kcat.conf", file + &unknown);
    let said = shell.ok("topic list");
    assert!(said.contains("and 9990 more") && said.len() < 1000, "{said}");
}
