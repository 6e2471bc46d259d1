//! Topics that take only records with one of their schema ids.

use super::*;

/// A line for `produce --input json` with these bytes after the byte 0 and an id.
fn framed(id: &Value, data: &[u8]) -> String {
    let bytes = [&[0][..], &(id.as_i64().unwrap() as i32).to_be_bytes(), data].concat();
    format!("{}\n", json!({ "value_base64": tools_common::base64::encode(&bytes) }))
}

#[test]
fn an_id_that_one_node_has_just_given_out_is_taken_by_another() {
    let (mut site, [web]) = cluster::<1>("");
    site.add(2, BROKER, "");
    site.wait_for_brokers(2);
    site.create("orders", "--replica-assignment 2 -c confluent.value.schema.validation=true");
    assert_eq!(
        site.until(|| Some(web.ask("PUT /config", &json!({ "compatibility": "NONE" }))).filter(is_final))["compatibility"],
        "NONE"
    );
    let ways = ["", "-z gzip", "-z snappy", "-z lz4", "-z zstd", "--transactional-id t", "--acks 1", "--acks 0"];
    for (step, way) in ways.into_iter().enumerate() {
        let id = web.add(&site, "orders-value", &avro(&format!("f{step}")))["id"].clone();
        site.produce(&format!("orders --input json {way}"), &framed(&id, &[2]));
    }
    let expected = (0..ways.len()).map(|step| format!("{{\"f{step}\":1}}\n")).collect::<String>();
    let read =
        site.until(|| Some(site.ok("consume orders --decode")).filter(|read| read.lines().count() >= ways.len()));
    assert_eq!(read, expected);

    let (own, other) = (framed(&json!(1), &[2]), framed(&web.add(&site, "other-value", &avro("x"))["id"], &[2]));
    for way in ["", "-z zstd", "--transactional-id t"] {
        let words = format!("produce orders --input json --timeout 60 {way}");
        let said = refusal(&site, &words, &format!("{own}{other}"));
        assert!(
            said.contains("record 1 was rejected: the value has schema ID 9") && said.contains("INVALID_RECORD"),
            "{said}"
        );
        assert!(refusal(&site, &words, "{\"value\":\"plain\"}\n").contains("the value has no schema ID"));
    }
    assert!(refusal(&site, "produce orders --input json --acks 0", &other).contains("rejected records"));
    site.produce("orders --schema 1 --id-in header", "{\"f0\":7}\n");
    site.produce("orders --delete key -p 0", "");
    assert_eq!(site.ok("consume orders --decode --value-contains f3 --offset -1"), "{\"f3\":1}\n");
    assert_eq!(site.ok("consume orders --decode"), expected + "{\"f0\":7}\n\n", "null is taken, and no other");
}
