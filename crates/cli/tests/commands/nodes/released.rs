//! Clusters that releases wrote, on real nodes. `make.sh` beside the archives lists what they contain, and
//! `milena-lake` tests their Iceberg tables.

use std::{fs, process::Command};

use serde_json::{Value, json};

use crate::remedies::site::{COMBINED, Site, succeeds};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../node/broker/tests/released");

fn start(release: &str, archives: &[&str]) -> Site {
    let mut site = Site::new(&[1, 2, 3][..archives.len()]);
    for (id, archive) in (1..).zip(archives) {
        let data = site.path(id, "data");
        // The committed offsets must not expire as the fixture ages.
        let configs =
            format!("offsets.retention.minutes={}\nmin.insync.replicas=2\nmilena.scrub.interval.ms=1000", i32::MAX);
        site.configure(id, COMBINED, &format!("{configs}\nmetadata.log.dir={}", data.display()));
        fs::create_dir(&data).unwrap();
        let archive = format!("{FIXTURES}/{release}/{archive}.tar.gz");
        assert!(Command::new("tar").args(["-xzmof", &archive]).current_dir(data).status().unwrap().success());
        site.start(id);
    }
    site.wait_for_brokers(archives.len());
    site.until(|| {
        let described = serde_json::from_slice::<Value>(&site.run("topic describe -o json", "").stdout).ok()?;
        let count = |topic: &Value, list: &str| topic["partitions"][0][list].as_array().map(Vec::len);
        let is_in_sync = |topic: &Value| count(topic, "isr").is_some_and(|isr| Some(isr) == count(topic, "replicas"));
        described["topics"].as_array()?.iter().all(is_in_sync).then_some(())
    });
    site
}

fn read_and_write(site: &Site) {
    let json = |words: &str| serde_json::from_str::<Value>(&site.ok(&format!("{words} -o json"))).unwrap();
    let numbers_from = |first: i32| (first..=20).map(|number| format!("{number}\n")).collect::<String>();
    site.produce("records", "20\n");
    assert_eq!(site.ok("consume records"), numbers_from(0));
    assert_eq!(site.ok("consume records --group readers"), numbers_from(7));
    assert_eq!(site.ok("consume events --format %o"), "0123456789");

    let quotas = json("quota check --user etl --client-id night --ip 192.0.2.7");
    let limits = quotas.as_array().unwrap().iter().map(|check| check["quota"]["limit"].as_f64());
    assert_eq!(limits.collect::<Vec<_>>(), [Some(10_485_760.0), Some(20_971_520.0), Some(50.0), None, Some(200.0)]);

    for (topic, record) in [("avsc", r#"{"id":2,"note":"new"}"#), ("json", r#"{"id":2}"#), ("proto", r#"{"id":2}"#)] {
        site.produce(&format!("{topic} --schema latest"), record);
        assert_eq!(site.ok(&format!("consume {topic} --decode")), format!("{}\n{record}\n", json!({ "id": 1 })));
    }
    let added = succeeds(&site.line("schema add new-value - --format avro -o json"), r#""string""#);
    assert_eq!(serde_json::from_str::<Value>(&added).unwrap()["id"], 5, "schema ids are not reused: {added}");
}

#[test]
fn the_cluster_of_601674fe_keeps_its_records_offsets_quotas_and_schemas() {
    read_and_write(&start("601674fe", &["node-1", "node-2", "node-3"]));
}

#[test]
fn a_voter_of_601674fe_finishes_recovering_from_a_lost_disk() {
    let site = start("601674fe", &["node-1", "node-2", "node-3-recovering"]);
    site.until(|| (!site.path(3, "data/__cluster_metadata-0/milena.recovering").exists()).then_some(()));
    read_and_write(&site);
}

/// Each record of these topics contains its own offset.
#[track_caller]
fn assert_offsets(site: &Site, topic: &str, offsets: impl Iterator<Item = i32>) {
    let expected = offsets.map(|offset| format!("{offset}={offset}")).collect::<Vec<_>>();
    let found = site.ok(&format!("consume {topic} --format '%o=%s '"));
    assert_eq!(found.split_whitespace().collect::<Vec<_>>(), expected, "{topic}");
}

/// A repair from another replica would hide that a node has misread its own files.
fn assert_scrubbed_without_repairs(site: &Site) {
    let brokers = || site.describe()?["brokers"].as_array().cloned();
    let scrubbed_at = |broker: &Value| broker["scrub"]["last_completed_ms"].as_i64();
    let before = site.until(brokers).iter().map(scrubbed_at).collect::<Vec<_>>();
    let is_scrubbed =
        |(broker, before): (&Value, &Option<i64>)| scrubbed_at(broker).is_some_and(|at| Some(at) != *before);
    for broker in site.until(|| brokers().filter(|all| all.iter().zip(&before).all(is_scrubbed))) {
        assert!(broker["repairs"]["segments"] == 0 && broker["damaged_logs"] == json!([]), "{broker}");
    }
}

#[test]
fn the_cluster_of_a348d4ba_keeps_its_gaps_discards_and_mirror() {
    let (site, source) = (start("a348d4ba", &["node-1", "node-2", "node-3"]), start("a348d4ba", &["source"]));
    for topic in ["compacted", "unreplicated"] {
        site.produce(&format!("{topic} --key 40"), "40\n");
        assert_offsets(&site, topic, (0..=40).filter(|offset| offset % 5 != 0 || *offset >= 35));
    }
    site.produce("discarded", "27\n");
    assert_offsets(&site, "discarded", (0..8).chain(9..12).chain(18..=27));
    assert_offsets(&site, "trimmed", 8..=26);
    assert_scrubbed_without_repairs(&site);

    assert_offsets(&site, "mirrored", 0..10);
    assert!(!site.run("produce mirrored", "10\n").status.success(), "a paused mirror's topic is read-only");
    site.ok(&format!("mirror alter dr --source {}", source.address(1)));
    site.ok("mirror resume dr");
    site.ok("mirror stop dr --yes");
    site.produce("mirrored", "new\n");
    assert_eq!(site.ok("consume mirrored --group readers --format '%s '"), "7 8 9 10 11 12 13 14 new ");
    site.recovers_from("records_damaged");
}
