//! Mirrors that are paused, diverged, or stopped too early.

use serde_json::Value;

use super::site::Site;
use crate::{Node, console::Console};

fn partition(site: &Site) -> Value {
    let report: Value = serde_json::from_str(&site.ok("mirror describe dr --output json")).unwrap();
    report["mirrors"][0]["partitions"][0].clone()
}

#[test]
fn a_mirror_recovers_from_a_pause_and_from_writes_on_both_sides() {
    let (source, site) = (Node::start(), Site::of(&[1], &[]));
    let write = |lines| source.ok_with(&["produce", "orders"], lines);
    let has = |lines| site.until(|| (site.run("consume orders", "").stdout == str::as_bytes(lines)).then_some(()));
    write("a\n");
    site.ok(&format!("mirror create dr --source {} --topics orders", source.address));
    has("a\n");
    let rejected = site.run("produce orders", "x\n");
    assert!(!rejected.status.success() && String::from_utf8_lossy(&rejected.stderr).contains("dr"), "{rejected:?}");
    assert!(!site.run("mirror delete dr --yes", "").status.success());

    site.ok("mirror pause dr");
    write("b\n");
    let paused = site.problem("mirror_behind", "is paused");
    assert_eq!((&partition(&site)["state"], &partition(&site)["lag"]), (&"PAUSED".into(), &1.into()));
    assert!(!site.run("mirror stop dr --yes", "").status.success());
    paused.follow("mirror resume");
    has("a\nb\n");

    site.ok("mirror stop dr --force --yes");
    site.produce("orders", "stranded\n");
    let written = site.until(|| {
        write("c\n");
        site.find("mirror_source_written", "orders")
    });
    assert!(written.command("mirror delete").contains("dr"));

    site.ok("mirror start dr --yes");
    let failed = site.problem("mirror_failed", "has failed");
    assert_eq!((&partition(&site)["state"], &partition(&site)["diverged_at"]), (&"FAILED".into(), &2.into()));
    has("a\nb\nstranded\n");
    let console = Console::with(&["-b", &site.address(1)]);
    let shown = [source.address.as_str(), "■ FAILED", ">unknown<", "role=\"alert\""];
    site.until(|| {
        let page = console.answered("/console/mirrors");
        shown.iter().all(|text| page.contains(*text)).then_some(())
    });
    assert!(console.answered("/console/topic?name=orders").contains("read-only topic of mirror"));
    failed.follow_and_agree("mirror recover");
    has(&source.ok(&["consume", "orders"]));
    site.recovers_from("mirror_failed");
}
