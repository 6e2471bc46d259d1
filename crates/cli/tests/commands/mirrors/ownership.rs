//! Which topic names and ACLs belong to which mirror.

use super::*;

fn state(site: &Site, mirror: &str, topic: &str) -> Value {
    let report = json(site, &format!("mirror describe {mirror}"));
    let partitions = report["mirrors"][0]["partitions"].as_array().unwrap();
    partitions.iter().find(|it| it["topic"] == topic).map_or(Value::Null, |it| it["state"].clone())
}

fn has_acl(site: &Site, principal: &str) -> bool {
    json(site, "acl list").to_string().contains(&format!("\"{principal}\""))
}

#[test]
fn a_deleted_topic_neither_blocks_a_switchover_nor_comes_back() {
    let (east, west) = (east(""), west(""));
    for topic in ["orders", "tmp", "kept"] {
        fill(&east, topic, 1);
    }
    create_mirror(&west, "dr", &east, "--topics '.*'");
    create_mirror(&east, "back", &west, "");
    ["tmp", "kept"].into_iter().for_each(|topic| await_records(&west, topic, "0\n"));
    east.ok("topic delete tmp kept --yes");
    await_omission(&west, "dr", "topic_deleted", "kept");
    west.until(|| west.ok("config describe topic kept milena.mirror -o json").contains("orphan").then_some(()));
    assert_eq!(state(&west, "dr", "kept"), "ORPHANED");
    west.ok("cluster wait --ignore disk_full");
    west.ok("mirror stop dr --force --topics kept --yes");

    west.ok("mirror stop dr --dry-run");
    east.ok("mirror start back --topics '.*' --yes");
    west.ok("mirror stop dr --yes");
    assert!(is_writable(&west, "orders") && !is_writable(&east, "orders"));
    await_records(&east, "orders", "0\nwritten\n");
    for topic in ["tmp", "kept"] {
        await_omission(&east, "back", "topic_deleted", topic);
        assert!(!has_topic(&east, topic));
        assert_eq!(west.ok(&format!("consume {topic}")), "0\n");
    }
}

#[test]
fn a_topic_that_was_deleted_during_an_outage_does_not_hold_up_a_failback() {
    let (mut east, west) = (east(""), west(""));
    ["orders", "tmp"].into_iter().for_each(|topic| fill(&east, topic, 1));
    create_mirror(&west, "dr", &east, "--topics '.*'");
    create_mirror(&east, "back", &west, "");
    ["orders", "tmp"].into_iter().for_each(|topic| await_records(&west, topic, "0\n"));
    east.kill(1);
    west.ok("mirror stop dr --force --yes");
    west.ok("topic delete tmp --yes");
    fill(&west, "new", 1);
    east.start(1);
    east.wait_for_brokers(1);
    east.ok("mirror start back --topics '.*' --yes");
    await_records(&east, "new", "0\n");
    east.until(|| east.ok("config describe topic tmp milena.mirror -o json").contains("orphan").then_some(()));

    west.ok("mirror start dr --yes");
    east.ok("mirror stop back --yes");
    await_omission(&west, "dr", "topic_deleted", "tmp");
    assert!(is_writable(&east, "new") && !has_topic(&west, "tmp"));
}

#[test]
fn a_partial_stop_releases_its_names_until_a_start_takes_them_back() {
    let (east, west) = (east(""), west(""));
    ["a.changelog", "a.in", "b.in"].into_iter().for_each(|topic| fill(&east, topic, 1));
    create_mirror(&west, "dr", &east, "--topics '.*'");
    await_records(&west, "a.changelog", "0\n");
    west.ok(r"mirror stop dr --topics 'a\..*' --yes");
    west.ok("topic delete a.changelog --yes");
    assert!(is_writable(&west, "a.new") && !is_writable(&west, "b.in"));
    assert!(await_omission(&west, "dr", "differs", "a.changelog").contains("released"));
    assert!(!has_topic(&west, "a.changelog"));

    west.ok(r"mirror start dr --topics 'a\.changelog' --yes");
    await_records(&west, "a.changelog", "0\n");
    assert!(is_writable(&west, "a.in"));
}

#[test]
fn a_stopped_mirror_takes_back_only_the_names_that_a_start_asks_for() {
    let (east, west) = (east(""), west(""));
    fill(&east, "a.in", 1);
    create_mirror(&west, "dr", &east, "--topics '.*'");
    await_records(&west, "a.in", "0\n");
    west.ok("mirror stop dr --force --yes");
    west.ok(r"mirror start dr --topics 'a\..*' --yes");
    assert!(is_writable(&west, "b.new") && !is_writable(&west, "a.in"));
}

#[test]
fn a_started_mirror_reports_that_it_cannot_see_the_opposite_one() {
    let (east, west) = (east(&format!("{AUTHORIZER}{SUPER_USER}")), west(&format!("{AUTHORIZER}{ALLOW_ALL}")));
    ["a", "b"].into_iter().for_each(|topic| fill(&east, topic, 1));
    create_mirror(&west, "dr", &east, "--topics a,b");
    create_mirror(&east, "back", &west, "--groups ''");
    ["a", "b"].into_iter().for_each(|topic| await_records(&west, topic, "0\n"));
    west.ok("mirror stop dr --topics a --force --yes");
    west.ok("acl add User:ANONYMOUS all topic b --deny");
    east.ok("mirror start back --topics a --yes");
    east.ok("mirror alter back --acls User:group");
    assert!(await_omission(&east, "back", "hidden", "").contains("grant DescribeConfigs"));
    west.ok("acl remove User:ANONYMOUS all topic b --deny");
    east.until(|| (!east.ok("mirror describe back").contains("DescribeConfigs")).then_some(()));
}

#[test]
fn acls_follow_their_topics_and_the_others_flow_one_way() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let (east, west) = (east(&secured), west(&secured));
    ["a", "b"].into_iter().for_each(|topic| fill(&east, topic, 1));
    west.ok("acl add User:local read topic own");
    east.ok("acl add User:first read topic a");
    create_mirror(&west, "dr", &east, "--topics 'a.*,b' --acls 'User:.*'");
    create_mirror(&east, "back", &west, "--acls 'User:.*'");
    west.until(|| has_acl(&west, "User:first").then_some(()));
    await_records(&west, "a", "0\n");
    east.ok("mirror start back --topics 'a.*' --yes");
    west.ok("mirror stop dr --topics 'a.*' --yes");
    east.until(|| (state(&east, "back", "a") == "MIRRORING").then_some(()));

    // With dr paused, only back could change anything.
    west.ok("mirror pause dr");
    east.ok("acl add User:topic read topic b");
    east.ok("acl add User:group read group g");
    west.ok("acl add User:moved read topic a");
    west.ok("acl add User:prefix read topic a --prefix");
    east.until(|| ["User:moved", "User:prefix"].into_iter().all(|it| has_acl(&east, it)).then_some(()));
    assert!(await_omission(&east, "back", "differs", "").contains("change the others here"));
    west.ok("mirror resume dr");
    west.until(|| ["User:topic", "User:group"].into_iter().all(|it| has_acl(&west, it)).then_some(()));
    assert!(has_acl(&west, "User:moved") && has_acl(&west, "User:local") && !has_acl(&east, "User:local"));
}

#[test]
fn opposite_mirrors_that_share_a_principal_report_it_instead_of_undoing_each_other() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let (east, west) = (east(&secured), west(&secured));
    fill(&east, "a", 1);
    fill(&west, "b", 1);
    create_mirror(&west, "dr", &east, "--topics a --acls 'User:(both|east)'");
    create_mirror(&east, "back", &west, "--topics b --acls User:both");
    await_records(&west, "a", "0\n");
    await_records(&east, "b", "0\n");
    await_rounds(&east, "back");
    east.ok("acl add User:both read group g");
    east.ok("acl add User:east read group g");
    assert!(await_omission(&west, "dr", "differs", "User:both").contains("mirror back"));
    assert!(await_omission(&east, "back", "differs", "User:both").contains("mirror dr"));
    west.until(|| has_acl(&west, "User:east").then_some(()));
    assert!(has_acl(&east, "User:both") && !has_acl(&west, "User:both"));
}

#[test]
fn denials_keep_protecting_the_destinations_own_topics() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let (east, west) = (east(&secured), west(&secured));
    fill(&east, "a", 1);
    fill(&west, "own", 1);
    west.ok("acl add User:banned read topic '*' --deny");
    west.ok("acl add User:named read topic own --deny");
    create_mirror(&east, "backup", &west, "--topics own");
    await_records(&east, "own", "0\n");
    create_mirror(&west, "dr", &east, "--topics a,own --acls 'User:.*'");
    assert!(await_omission(&west, "dr", "differs", "User:banned").contains("own topics"));
    assert!(has_acl(&west, "User:banned") && has_acl(&west, "User:named"));
}

#[test]
fn denials_keep_protecting_released_topics_and_orphans() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let (east, west) = (east(&secured), west(&secured));
    ["s.moved", "s.stays", "gone"].into_iter().for_each(|topic| fill(&east, topic, 1));
    east.ok("acl add User:orphan read topic gone --deny");
    create_mirror(&west, "dr", &east, "--topics '.*' --acls 'User:.*'");
    ["s.moved", "gone"].into_iter().for_each(|topic| await_records(&west, topic, "0\n"));
    west.until(|| has_acl(&west, "User:orphan").then_some(()));
    west.ok("mirror stop dr --topics s.moved --force --yes");
    west.ok("acl add User:released read topic s. --prefix --deny");
    east.ok("topic delete gone --yes");
    east.ok("acl remove User:orphan read topic gone --deny");
    for principal in ["User:released", "User:orphan"] {
        assert!(await_omission(&west, "dr", "differs", principal).contains("is kept"));
        assert!(has_acl(&west, principal));
    }
}

#[test]
fn the_acls_of_a_recreated_topic_do_not_open_the_copy_of_the_old_one() {
    let secured = format!("{AUTHORIZER}{SUPER_USER}");
    let (east, west) = (east(&secured), west(&secured));
    fill(&east, "t", 1);
    east.ok("acl add User:bob read topic t --deny");
    create_mirror(&west, "dr", &east, "--topics t --acls 'User:.*'");
    await_records(&west, "t", "0\n");
    west.until(|| has_acl(&west, "User:bob").then_some(()));
    east.ok("topic delete t --yes");
    fill(&east, "t", 2);
    east.ok("acl remove User:bob read topic t --deny");
    east.ok("acl add User:bob write topic t");
    await_rounds(&west, "dr");
    let reason = await_omission(&west, "dr", "differs", "User:bob");
    assert!(reason.contains("denial on Topic t is kept") && reason.contains("grant on Topic t is not"), "{reason}");
    assert!(!west.ok("acl list").contains("write"));
}

#[test]
fn the_last_acl_of_a_topic_stays_if_topics_without_acls_are_open_to_everyone() {
    let (east, west) =
        (east(&format!("{AUTHORIZER}{SUPER_USER}")), west(&format!("{AUTHORIZER}{SUPER_USER}{ALLOW_ALL}")));
    fill(&east, "pay", 1);
    east.ok("acl add User:ann read topic pay");
    create_mirror(&west, "dr", &east, "--topics pay --acls 'User:.*'");
    west.until(|| has_acl(&west, "User:ann").then_some(()));
    east.ok("acl remove User:ann read topic pay");
    assert!(await_omission(&west, "dr", "differs", "User:ann").contains("allow.everyone.if.no.acl.found"));
    assert!(has_acl(&west, "User:ann"));
    east.ok("acl add User:bob read topic pay");
    west.until(|| (has_acl(&west, "User:bob") && !has_acl(&west, "User:ann")).then_some(()));
}

#[test]
fn a_failback_names_the_topics_that_never_reached_the_other_cluster() {
    let (east, west) = (east(""), west(""));
    fill(&east, "orders", 1);
    create_mirror(&west, "dr", &east, "--topics '.*'");
    create_mirror(&east, "back", &west, "");
    await_records(&west, "orders", "0\n");
    west.ok("mirror stop dr --force --yes");
    fill(&east, "late", 1);
    let started = json(&east, "mirror start back --topics '.*' --yes");
    // A slow machine may find out only after the command has stopped waiting.
    let names_it = |key: &str| started[key].as_array().unwrap().contains(&"late".into());
    assert!(names_it("not_at_source") != names_it("unchecked"), "{started}");
    await_omission(&east, "back", "topic_deleted", "late");
    assert_eq!(json(&east, "mirror recover back --dry-run")["not_at_source"], serde_json::json!(["late"]));
    east.ok("mirror stop back --topics late --yes");
    assert!(is_writable(&east, "late") && !is_writable(&east, "orders"));
}

#[test]
fn a_dry_run_fails_while_fencing_the_source_would_leave_both_clusters_waiting() {
    let (mut east, west) = (east(""), west(""));
    fill(&east, "orders", 1);
    create_mirror(&west, "dr", &east, "--topics orders");
    await_records(&west, "orders", "0\n");
    east.kill(1);
    west.ok("mirror stop dr --force --yes");
    west.ok("mirror start dr --yes");
    assert!(rejection(&west, "mirror stop dr --dry-run").contains("orders: the log is still being aligned"));
    west.ok("mirror stop dr --force --dry-run");
}
