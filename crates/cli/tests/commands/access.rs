//! `milena user` and `milena acl` never let their user believe that a door is shut while it is open.

use std::fs;

use testkit::wait::eventually;

use super::Node;

const PLAIN: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" password=\"a\"";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// A node with all mechanisms and an authorizer.
pub(super) struct Secured(pub(super) Node);

impl Secured {
    pub(super) fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        let admin = format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN};");
        fs::write(data.path().join("admin.properties"), admin).unwrap();
        Self(Node::serve(data, &[], |address, controller| {
            format!(
                "listeners=CLIENTS://{address},CONTROLLER://{controller}
                 listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
                 inter.broker.listener.name=CLIENTS
                 sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
                 sasl.mechanism.inter.broker.protocol=PLAIN
                 listener.name.clients.plain.sasl.jaas.config={PLAIN} user_admin=\"a\" user_app=\"b\";
                 listener.name.clients.scram-sha-256.sasl.jaas.config={SCRAM};
                 listener.name.clients.scram-sha-512.sasl.jaas.config={SCRAM};
                 connection.failed.authentication.delay.ms=0
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
                 super.users=User:admin;User:ANONYMOUS"
            )
        }))
    }

    /// Runs a command as admin. Returns whether it succeeds, and what it prints on both streams.
    fn run(&self, line: &str, input: &str) -> (bool, String) {
        let file = self.0.data.path().join("admin.properties");
        let words = line.split(' ').chain(["--command-config", file.to_str().unwrap()]);
        let output = self.0.run(&words.collect::<Vec<_>>(), input);
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    fn ok(&self, line: &str, input: &str) -> String {
        let (is_ok, said) = self.run(line, input);
        assert!(is_ok, "{line}: {said}");
        said
    }

    /// Whether ann can log in with this password, by SCRAM-SHA-256 and by SCRAM-SHA-512.
    fn logs_in(&self, password: &str) -> [bool; 2] {
        let file = self.0.data.path().join("ann.properties");
        [256, 512].map(|bits| {
            let jaas = format!("sasl.jaas.config={SCRAM} username=\"ann\" password=\"{password}\";");
            fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-{bits}\n{jaas}\n"))
                .unwrap();
            self.0.run(&["topic", "list", "--command-config", file.to_str().unwrap()], "").status.success()
        })
    }
}

#[test]
fn a_new_password_and_a_removal_reach_all_mechanisms_of_a_user() {
    let node = Secured::start();
    let both = || {
        ["256", "512"].map(|bits| node.ok(&format!("user add ann --mechanism scram-sha-{bits} --rounds 4096"), "old"))
    };
    let [_, second] = both();
    assert_eq!(node.logs_in("old"), [true, true]);
    node.ok("user add ann --rounds 4096", "new");
    assert_eq!([node.logs_in("old"), node.logs_in("new")], [[false, false], [true, true]]);
    let said = node.ok("user remove ann", "");
    assert_eq!(node.logs_in("new"), [false, false]);
    assert!(said.contains("connections stay open") && said.contains("PLAIN"), "{said}");
    assert!(second.contains("ann still has the existing password for SCRAM-SHA-256"), "{second}");

    both();
    let said = node.ok("user remove ann --mechanism scram-sha-512", "");
    assert!(said.contains("ann still has the existing password for SCRAM-SHA-256"), "{said}");
    node.ok("user remove ann", "");
    let (is_ok, said) = node.run("user remove app", "");
    assert!(!is_ok && said.contains("broker configuration files"), "app logs in by PLAIN: {said}");
}

#[test]
fn the_removal_of_an_acl_names_what_still_allows_the_same() {
    let node = Secured::start();
    for (other, named) in [
        ("User:* read topic orders", Some("User:* may read topic orders")),
        ("User:app all topic ord --prefix", Some("User:app may all topic ord…")),
        ("User:app read topic orders --from 10.0.0.5", Some("User:app may read topic orders from 10.0.0.5")),
        ("User:app read topic payments", Some("with allow.everyone.if.no.acl.found=true")),
        ("User:bob read topic orders", None),
    ] {
        node.ok(&format!("acl add {other}"), "");
        node.ok("acl add User:app consume orders", "");
        let said = node.ok("acl remove User:app consume orders", "");
        assert!(named.map_or(!said.contains("warning"), |named| said.contains(named)), "{other}: {said}");
        node.ok(&format!("acl remove {other}"), "");
    }
}

#[test]
fn an_upgrade_lists_the_range_grants_that_it_activates() {
    let node = Secured::start();
    node.ok("acl add User:app read topic orders --from 10.0.0.0/8", "");
    let is_allowed = || node.ok("acl check User:app read topic orders --from 10.1.2.3", "").starts_with("yes");
    assert!(!is_allowed());
    let plan = node.ok("feature upgrade --dry-run", "");
    assert!(plan.contains("will now grant access") && plan.contains("from 10.0.0.0/8"), "{plan}");
    node.ok("feature upgrade --yes", "");
    eventually(|| is_allowed().then_some(()));
}

#[test]
fn an_acl_that_cannot_match_gets_a_warning_with_the_line_to_write() {
    let node = Secured::start();
    for (typed, meant) in [
        ("user:app consume orders --deny", " acl add User:app consume orders --deny\n"),
        ("User:app consume orders* --group billing", " acl add User:app consume orders --prefix\n"),
        ("User:app consume orders --group billing*", " acl add User:app read group billing --prefix\n"),
        ("User:app read topic * --prefix", " acl add User:app read topic '*'\n"),
        ("User:app* describe cluster", "only User:* matches multiple users"),
    ] {
        let said = node.ok(&format!("acl add {typed}"), "");
        assert!(said.contains("warning: ") && said.contains(meant), "{typed}: {said}");
    }
    for right in ["User:* consume * --group *", "User:app produce orders. --prefix", "Group:ops describe cluster"] {
        let said = node.ok(&format!("acl add {right}"), "");
        assert!(!said.contains("warning"), "{right}: {said}");
    }
}
