//! Importing CSV with typed schemas, and in forms that are easily misread.

use serde_json::{Value, json};

use super::{
    Node,
    habits::{outcome, words},
};

fn add_schema(node: &Node, topic: &str, format: &str, schema: &str) {
    node.ok_with(&words(&format!("schema add {topic}-value - --format {format}")), schema);
}

fn import(node: &Node, topic: &str, rows: &str) -> String {
    node.ok_with(&words(&format!("produce {topic} --input csv --schema latest")), rows);
    node.ok(&words(&format!("consume {topic} --decode")))
}

#[test]
fn cells_get_the_types_of_an_avro_schema() {
    let node = Node::start();
    let schema = json!({ "type": "record", "name": "Order", "fields": [
        { "name": "id", "type": "string" },
        { "name": "cents", "type": "long" },
        { "name": "price", "type": { "type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2 } },
        { "name": "paid", "type": "boolean" },
        { "name": "weight", "type": ["double", "null"], "default": 7.5 },
        { "name": "note", "type": ["null", "string"] },
        { "name": "size", "type": ["null", { "type": "enum", "name": "Size", "symbols": ["S"] }] },
    ]});
    add_schema(&node, "orders", "avro", &schema.to_string());
    let header = "id;cents;price;paid;weight;note;size\n";
    let rows = "007;9007199254740993;12345678901234567890.12;TRUE;1.5;true;S\n8; -1;0.50;false;;;\n";
    let expected = [
        concat!(
            r#"{"id":"007","cents":9007199254740993,"price":12345678901234567890.12,"#,
            r#""paid":true,"weight":1.5,"note":"true","size":"S"}"#
        ),
        r#"{"id":"8","cents":-1,"price":0.50,"paid":false,"weight":null,"note":"","size":null}"#,
    ];
    assert_eq!(import(&node, "orders", &format!("{header}{rows}")).lines().collect::<Vec<_>>(), expected);

    for (row, field) in [("a;1;1;true;1,5;;", "weight"), ("a;;1;true;;;", "cents"), ("a;1;1;yes;;;", "paid")] {
        let (code, _, error) = outcome(&node, "produce orders --input csv --schema latest", &format!("{header}{row}"));
        assert!(code == 1 && error.contains("line 2") && error.contains(field), "{row}: {error}");
    }
}

#[test]
fn an_empty_cell_is_null_or_absent_as_a_json_schema_allows() {
    let node = Node::start();
    let schema = json!({ "type": "object", "required": ["count", "nullable"], "properties": {
        "count": { "type": "integer" },
        "nullable": { "type": ["number", "null"] },
        "optional": { "type": "boolean" },
        "either": { "type": ["integer", "string"] },
    }});
    add_schema(&node, "items", "json", &schema.to_string());
    let read = import(&node, "items", "count,nullable,optional,either,extra\n1,,,2,3\n4,0.5,True,,\n");
    let expected = [
        json!({ "count": 1, "nullable": null, "either": "2", "extra": "3" }),
        json!({ "count": 4, "nullable": 0.5, "optional": true, "either": "", "extra": "" }),
    ];
    assert_eq!(read.lines().map(|line| line.parse::<Value>().unwrap()).collect::<Vec<_>>(), expected);
}

#[test]
fn an_empty_cell_is_no_uuid_or_date() {
    let node = Node::start();
    let uuid = json!(["null", { "type": "string", "logicalType": "uuid" }]);
    let fields = json!([{ "name": "name", "type": "string" }, { "name": "id", "type": uuid }]);
    add_schema(&node, "avro", "avro", &json!({ "type": "record", "name": "User", "fields": fields }).to_string());
    assert_eq!(import(&node, "avro", "name,id\na,\n"), "{\"name\":\"a\",\"id\":null}\n");

    let schema = json!({ "type": "object", "properties": {
        "id": { "type": "string", "format": "uuid" },
        "day": { "anyOf": [{ "type": "string", "format": "date" }, { "type": "null" }] },
        "link": { "type": "string", "format": "uri-reference" },
    }});
    add_schema(&node, "json", "json", &schema.to_string());
    let read = import(&node, "json", "name,id,day,link\na,,,\n").parse::<Value>().unwrap();
    assert_eq!(read, json!({ "name": "a", "day": null, "link": "" }));
}

#[test]
fn a_formatted_number_is_never_silently_read_as_another() {
    let node = Node::start();
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 20 });
    for (topic, count) in [("longs", json!("long")), ("decimals", decimal)] {
        let fields = json!([{ "name": "count", "type": count }, { "name": "weight", "type": "double" }]);
        add_schema(&node, topic, "avro", &json!({ "type": "record", "name": "Item", "fields": fields }).to_string());
    }
    for (row, expected_code, is_warned) in [
        ("25.000;1", 1, true),
        ("-1.000,1", 1, true),
        ("4.11111E+15,1", 1, true),
        ("1;1.250", 0, true),
        ("1,1.250", 0, false),
        ("25.0;0.125", 0, false),
        ("1;1.5E+20", 0, false),
    ] {
        let rows = format!("count{}weight\n{row}", if row.contains(';') { ';' } else { ',' });
        for topic in ["longs", "decimals"] {
            let (code, _, stderr) = outcome(&node, &format!("produce {topic} --input csv --schema latest"), &rows);
            assert_eq!((code, stderr.contains("without formatting")), (expected_code, is_warned), "{row}: {stderr}");
            assert!(!stderr.contains("--avro-json"), "{stderr}");
        }
    }
}

#[test]
fn forms_that_are_probably_misread_cause_one_warning() {
    let node = Node::start();
    let warnings = |options: &str, rows: &str| {
        let (code, _, stderr) = outcome(&node, &format!("produce items -q --input {options}"), rows);
        assert_eq!(code, 0, "{stderr}");
        stderr
    };
    let spaced = warnings("csv", "id, name, city\n1, \"Chair, oak\"\n2, \"Desk\"\n");
    assert!(spaced.contains("row 2: column 2 has a space before") && spaced.lines().count() == 1, "{spaced}");
    assert!(warnings("csv", "id|name\n1|lamp\n").contains("--delimiter '|'"));
    assert!(node.ok(&words("consume items")).ends_with("{\"id|name\":\"1|lamp\"}\n"));

    assert_eq!(warnings("csv --delimiter ,", "id|name\n1|lamp\n"), "");
    assert_eq!(warnings("csv", "id,a|b\n5 \"disk,\" \"\"quoted\"\"\"\n"), "");
}

#[test]
fn a_number_is_a_time_only_if_it_is_a_unix_timestamp_in_the_unit_of_the_field() {
    let node = Node::start();
    let optional = |kind, logical| json!(["null", { "type": kind, "logicalType": logical }]);
    let schema = json!({ "type": "record", "name": "Event", "fields": [
        { "name": "day", "type": optional("int", "date") },
        { "name": "time", "type": optional("int", "time-millis") },
        { "name": "ms", "type": optional("long", "timestamp-millis") },
        { "name": "us", "type": optional("long", "local-timestamp-micros") },
    ]});
    add_schema(&node, "events", "avro", &schema.to_string());
    let header = "day,time,ms,us\n";
    let rows = " 2027-01-31, 14:30:00,1800000000000,1800000000000000\n , , 2027-01-15T08:00:00Z, \n";
    let expected = [
        r#"{"day":"2027-01-31","time":"14:30:00","ms":"2027-01-15T08:00:00Z","us":"2027-01-15T08:00:00"}"#,
        r#"{"day":null,"time":null,"ms":"2027-01-15T08:00:00Z","us":null}"#,
    ];
    assert_eq!(import(&node, "events", &format!("{header}{rows}")).lines().collect::<Vec<_>>(), expected);
    for row in ["20270131,,,", ",1430,,", ",,20270131,", ",,1800000000,", ",,20270131100000,", ",,,1800000000000"] {
        let (code, _, error) = outcome(&node, "produce events --input csv --schema latest", &format!("{header}{row}"));
        assert!(code == 1 && error.contains(row.trim_matches(',')), "{row}: {error}");
    }
}

#[test]
fn a_number_is_no_time_in_a_union_either() {
    let node = Node::start();
    let logical = |kind, name| json!({ "type": kind, "logicalType": name });
    let (date, millis) = (logical("int", "date"), logical("long", "timestamp-millis"));
    let record = |kind: Value| json!({ "type": "record", "name": "R", "fields": [{ "name": "a", "type": kind }] });
    let cases = [
        (record(json!([date, "boolean"])), "20270131", None),
        (record(json!(["null", logical("int", "time-millis"), "boolean"])), "1430", None),
        (record(json!([date, millis])), "20270131", None),
        (json!({ "type": "map", "values": [millis, "boolean"] }), "1800000000", None),
        (json!([record(date.clone()), "string"]), "20270131", None),
        (record(json!([date, "boolean"])), "TRUE", Some("true")),
        (record(json!([date, "boolean"])), "2027-01-31", Some(r#""2027-01-31""#)),
        (record(json!([date, "long"])), "20270131", Some("20270131")),
        (record(json!([millis, "boolean"])), "1800000000000", Some(r#""2027-01-15T08:00:00Z""#)),
    ];
    for (index, (schema, cell, expected)) in cases.into_iter().enumerate() {
        let (topic, rows) = (format!("t{index}"), format!("a\n{cell}\n"));
        add_schema(&node, &topic, "avro", &schema.to_string());
        if let Some(expected) = expected {
            assert_eq!(import(&node, &topic, &rows), format!("{{\"a\":{expected}}}\n"), "{schema}");
        } else {
            let (code, _, error) = outcome(&node, &format!("produce {topic} --input csv --schema latest"), &rows);
            assert!(code == 1 && error.contains("line 2") && error.contains(cell), "{schema}: {error}");
        }
    }
}

#[test]
fn a_date_may_be_a_number_in_a_default_and_in_a_json_cell() {
    let node = Node::start();
    let schema = json!({ "type": "record", "name": "R", "fields": [
        { "name": "id", "type": "int" },
        { "name": "day", "type": { "type": "int", "logicalType": "date" }, "default": 1 },
    ]});
    add_schema(&node, "days", "avro", &schema.to_string());
    let json_cell = r#""{""id"":1,""day"":2}""#;
    node.ok_with(&words("produce days --input csv --value-column v --schema latest"), &format!("v\n{json_cell}\n"));
    let expected = [r#"{"id":1,"day":"1970-01-03"}"#, r#"{"id":2,"day":"1970-01-02"}"#];
    assert_eq!(import(&node, "days", "id\n2\n").lines().collect::<Vec<_>>(), expected);
}

#[test]
fn a_column_without_a_single_declared_type_is_converted_if_its_text_is_rejected() {
    let node = Node::start();
    let union = json!({ "type": "record", "name": "R", "fields": [{ "name": "aB", "type": ["int", "boolean"] }] });
    let map = json!({ "type": "object", "additionalProperties": { "type": ["integer", "boolean"] } });
    for (format, schema) in [("avro", union), ("json", map)] {
        add_schema(&node, format, format, &schema.to_string());
        assert_eq!(import(&node, format, "aB\n1\nTRUE\n"), "{\"aB\":1}\n{\"aB\":true}\n");
    }
    add_schema(&node, "proto", "protobuf", r#"syntax = "proto3"; message R { bool is_paid = 1; }"#);
    assert_eq!(import(&node, "proto", "isPaid\nTRUE\n"), "{\"is_paid\":true}\n");
}

#[test]
fn no_cell_depends_on_an_earlier_row_or_on_whether_its_column_is_declared() {
    let node = Node::start();
    let either = json!({ "anyOf": [{ "type": "integer" }, { "type": "string", "pattern": "^[0-9]{5}$" }] });
    add_schema(&node, "codes", "json", &json!({ "type": "object", "properties": { "c": either } }).to_string());
    assert_eq!(import(&node, "codes", "c\n7\n12345\n8\n"), "{\"c\":7}\n{\"c\":\"12345\"}\n{\"c\":8}\n");

    let days = json!({ "type": "map", "values": ["null", { "type": "int", "logicalType": "date" }] });
    add_schema(&node, "days", "avro", &days.to_string());
    assert_eq!(import(&node, "days", "a,b\n2027-01-31,\n"), "{\"a\":\"2027-01-31\",\"b\":null}\n");
    assert_eq!(outcome(&node, "produce days --input csv --schema latest", "a\n20270131\n").0, 1);
}
