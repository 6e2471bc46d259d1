//! The cluster that 601674fe wrote, on real nodes. `make.sh` beside the archives lists what it contains, and
//! `milena-lake` tests its Iceberg table.

use std::{fs, process::Command};

use serde_json::{Value, json};

use crate::remedies::site::{COMBINED, Site, succeeds};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../broker/tests/released/601674fe");

fn start(archives: [&str; 3]) -> Site {
    let mut site = Site::new(&[1, 2, 3]);
    for (id, archive) in (1..).zip(archives) {
        let data = site.path(id, "data");
        // The committed offsets must not expire as the fixture ages.
        let configs = format!("offsets.retention.minutes={}\nmin.insync.replicas=2", i32::MAX);
        site.configure(id, COMBINED, &format!("{configs}\nmetadata.log.dir={}", data.display()));
        fs::create_dir(&data).unwrap();
        let archive = format!("{FIXTURE}/{archive}.tar.gz");
        assert!(Command::new("tar").args(["-xzmof", &archive]).current_dir(data).status().unwrap().success());
        site.start(id);
    }
    site.wait_for_brokers(3);
    site.until(|| {
        let described = serde_json::from_slice::<Value>(&site.run("topic describe -o json", "").stdout).ok()?;
        let is_in_sync = |topic: &Value| topic["partitions"][0]["isr"].as_array().is_some_and(|isr| isr.len() == 3);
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
    read_and_write(&start(["node-1", "node-2", "node-3"]));
}

#[test]
fn a_voter_of_601674fe_finishes_recovering_from_a_lost_disk() {
    let site = start(["node-1", "node-2", "node-3-recovering"]);
    site.until(|| (!site.path(3, "data/__cluster_metadata-0/milena.recovering").exists()).then_some(()));
    read_and_write(&site);
}
