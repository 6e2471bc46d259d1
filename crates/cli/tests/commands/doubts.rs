//! Commands do not take outdated metadata, a missing answer or a hidden topic for good news.

use testkit::wait::eventually;

use super::{
    Node,
    remedies::site::{BROKER, COMBINED, CONTROLLER, Site},
};

/// All that a command says, which must exit with 1.
#[track_caller]
fn fails(site: &Site, words: &str) -> String {
    let output = site.run(words, "");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{words}: {said}");
    said
}

#[test]
fn a_dead_leader_that_the_cluster_still_names_is_no_leader() {
    let mut site = Site::new(&[1]);
    site.add(1, COMBINED, "broker.session.timeout.ms=600000");
    site.add(2, BROKER, "");
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 2");
    assert!(site.ok("topic elect --unclean").contains("No election is needed"));
    site.kill(2);
    for words in ["topic elect --unclean --yes", "topic elect orders"] {
        let said = fails(&site, words);
        assert!(
            said.contains("orders-0: its leader, broker 2, is not responding") && !said.contains("needed"),
            "{said}"
        );
    }
}

#[test]
fn without_a_controller_a_change_may_still_take_effect() {
    let mut site = Site::new(&[2]);
    site.add(2, CONTROLLER, "");
    site.add(1, BROKER, "");
    site.wait_for_brokers(1);
    site.create("orders", "-p 1");
    site.kill(2);
    let said = fails(&site, "topic elect --unclean --timeout 5");
    assert!(said.contains("no controller is responding") && !said.contains("take effect"), "{said}");
    let said = fails(&site, "topic create new --dry-run --timeout 5");
    assert!(!said.contains("take effect"), "{said}");
    for words in ["topic alter orders --set retention.ms=77d", "config alter broker 1 --set log.retention.ms=1d"] {
        let said = fails(&site, &format!("{words} --timeout 5"));
        assert!(said.contains("may still take effect"), "{words}: {said}");
    }
}

#[test]
fn only_a_user_from_whom_acls_can_hide_something_reads_about_that() {
    let node = Node::start_with(tempfile::tempdir().unwrap(), &["--secure".as_ref()]);
    let run = |user: &str, line: &str| {
        let file = node.data.path().join(format!("{user}.properties")).to_str().unwrap().to_owned();
        let output = node.run(&line.split(' ').chain(["--command-config", &file]).collect::<Vec<_>>(), "a\n");
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let admin = |line: &str| {
        let (is_done, said) = run("admin", line);
        assert!(
            is_done && !["may hide", "authorized to see", "visible to"].iter().any(|it| said.contains(it)),
            "{line}: {said}"
        );
    };
    admin("produce orders");
    admin("consume orders --group billing");
    admin("acl add User:app describe cluster");
    admin("acl add User:app describe topic orders");
    ["group describe billing", "topic trim orders --all --dry-run", "topic elect"].into_iter().for_each(admin);
    eventually(|| (run("app", "acl list").0 && run("app", "topic elect orders").0).then_some(()));
    let (is_done, said) = run("app", "topic elect --unclean");
    assert!(!is_done && said.contains("ACLs may hide topics") && !said.contains("No election"), "{said}");
    admin("consume --regex ord.*");
    for line in ["consume --regex ord.*", "consume --regex other", "consume --regex other --group billing"] {
        let (_, said) = run("app", line);
        assert!(said.contains("ACLs may hide topics"), "{line}: {said}");
    }
}
