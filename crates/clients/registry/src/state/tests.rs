//! The API over a state, without a topic.

use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy as Strategy};
use serde_json::{Value, json};

use super::*;
use crate::{Call, Right, api::Request};

/// A registry whose topic is a list.
#[derive(Default)]
struct Bench {
    state: State,
    log: Vec<Record>,
}

/// An Avro record with these fields of type int; those that end with `?` have a default.
pub(crate) fn avro(fields: &str) -> Value {
    let field = |name: &str| match name.strip_suffix('?') {
        Some(name) => json!({ "name": name, "type": "int", "default": 0 }),
        None => json!({ "name": name, "type": "int" }),
    };
    let fields = fields.split_whitespace().map(field).collect::<Value>();
    json!({ "schema": json!({ "type": "record", "name": "Order", "fields": fields }).to_string() })
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

/// `line` is a method and an address.
pub(crate) fn request(line: &str, body: &Value) -> Result<Request, ApiError> {
    let (method, address) = line.split_once(' ').unwrap();
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let query = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect();
    let body = body.to_string().into();
    Request::of(Call { method: method.into(), path: path.into(), query, body, takes_new_fields: false })
}

impl Bench {
    fn write(&mut self, key: &str, value: Option<Value>) {
        self.append(Record { key: key.into(), value: value.map(|value| value.to_string().into()) });
    }

    fn append(&mut self, record: Record) {
        assert!(self.state.replay(&record.key, record.value.as_deref()));
        self.log.push(record);
    }

    fn call_as(&mut self, caller: &Caller, line: &str, body: &Value) -> Result<Value, ApiError> {
        let (text, records) = request(line, body)?.apply(&mut self.state, caller)?;
        self.log.extend(records);
        Ok(serde_json::from_str(&text).unwrap())
    }

    /// The answer, or the code of the error.
    fn send(&mut self, line: &str, body: Value) -> Value {
        self.call_as(&Caller::trusted("", ""), line, &body).unwrap_or_else(|error| json!(error.code.0))
    }

    fn ask(&mut self, line: &str) -> Value {
        self.send(line, Value::Null)
    }

    fn add(&mut self, subject: &str, body: Value) -> Value {
        let answer = self.send(&format!("POST /subjects/{subject}/versions"), body);
        answer.get("id").cloned().unwrap_or(answer)
    }

    fn purge(&mut self, subject: &str) {
        for query in ["", "?permanent=true"] {
            assert!(self.ask(&format!("DELETE /subjects/{subject}{query}")).is_array());
        }
    }

    /// Starts again, after compaction has left only the last value of each key.
    fn compact(&mut self) {
        let log = std::mem::take(self).log;
        for (at, record) in log.iter().enumerate() {
            if record.value.is_some() && log[at + 1..].iter().all(|later| later.key != record.key) {
                self.append(record.clone());
            }
        }
    }
}

#[test]
fn the_records_are_those_of_other_registries() {
    let mut bench = Bench::default();
    bench.add("a", json!({ "schema": r#"{"type": "int"}"# }));
    bench.send("PUT /config", json!({ "compatibility": "full" }));
    bench.ask("DELETE /subjects/a");
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let lines = bench.log.iter().map(|it| format!("{} {}", text(&it.key), text(it.value.as_ref().unwrap())));
    assert_eq!(
        lines.collect::<Vec<_>>(),
        [
            r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} {"subject":"a","version":1,"id":1,"schema":"\"int\"","deleted":false}"#,
            r#"{"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}"#,
        ]
    );
}

#[test]
fn equal_schemas_share_an_id_within_a_context() {
    let mut bench = Bench::default();
    assert_eq!([bench.add("a", avro("x")), bench.add("a", avro("x y?")), bench.add("a", avro("x"))], [1, 2, 1]);
    assert_eq!([bench.add("b%2F+", avro("x y?")), bench.add(":.eu:a", avro("z"))], [2, 1]);
    assert_eq!(bench.ask("GET /subjects"), json!([":.eu:a", "a", "b/+"]));
    assert_eq!(bench.ask("GET /contexts/.eu/subjects/a/versions/latest")["schema"], avro("z")["schema"]);
    assert_eq!(bench.ask("GET /schemas/ids/1?subject=:.eu:"), avro("z"));
    assert_eq!(bench.ask("GET /schemas/ids/2/subjects"), json!(["a", "b/+"]));
    let text = r#"{"type":"string","x":1}"#;
    let ids =
        [bench.add("c", json!({ "schema": text })), bench.add("d", json!({ "schema": text, "schemaType": "JSON" }))];
    assert_eq!(ids, [3, 4], "one text, and two formats");
    let guids = [3, 4].map(|id| bench.state.find_id(id, "").unwrap().content.guid);
    assert_ne!(guids[0], guids[1]);
}

#[test]
fn an_id_never_stands_for_a_second_schema() {
    let mut bench = Bench::default();
    assert_eq!([bench.add("a", avro("x")), bench.add("b", avro("y")), bench.add(":.eu:b", avro("z"))], [1, 2, 1]);
    ["a", "b", ":.eu:b"].into_iter().for_each(|subject| bench.purge(subject));
    bench.compact();
    assert_eq!([bench.add("c", avro("w")), bench.add(":.eu:c", avro("w"))], [3, 2]);
    assert_eq!(bench.send("PUT /mode/d", json!({ "mode": "IMPORT" })), json!({ "mode": "IMPORT" }));
    let mut import = |fields, id| bench.add("d", with(avro(fields), json!({ "id": id })));
    assert_eq!([import("y", 1), import("y", 3), import("x", 1), import("v", 9)], [42205, 42205, 1, 9]);
    assert_eq!([bench.add("d", avro("u")), bench.add("e", with(avro("u"), json!({ "id": 20 })))], [42205, 42205]);
    assert_eq!(bench.add("e", avro("u")), 10);
}

#[test]
fn neither_an_id_nor_a_guid_comes_back_with_another_meaning() {
    let mut bench = Bench::default();
    let text = json!({ "schema": r#"{"type":"string","x":1}"# });
    let references = json!([{ "name": "Order", "subject": "order", "version": 1 }]);
    let list = json!({ "schema": r#"{"type":"array","items":"Order"}"#, "references": references });
    assert_eq!(
        [bench.add("a", text.clone()), bench.add("order", avro("x")), bench.add("list", list.clone())],
        [1, 2, 3]
    );
    assert_eq!(bench.add(":.eu:a", avro("z")), 1);
    let guid = bench.state.find_id(1, "").unwrap().content.guid;
    ["a", "list", "order"].into_iter().for_each(|subject| bench.purge(subject));
    bench.compact();
    assert_eq!(bench.ask("GET /schemas/ids/1?subject=a"), 40403, "not the schema of .eu");
    let as_json = with(text.clone(), json!({ "schemaType": "JSON" }));
    assert_eq!([bench.add("b", as_json.clone()), bench.add("order", avro("y"))], [4, 5]);
    assert_eq!(bench.ask(&format!("GET /schemas/guids/{guid}")), 40403);
    bench.send("PUT /mode/c", json!({ "mode": "IMPORT" }));
    let mut import = |body, id| bench.add("c", with(body, json!({ "id": id })));
    assert_eq!([import(as_json, 1), import(list, 3), import(text, 1)], [42205, 42205, 1]);
    assert_eq!(bench.state.find_id(1, "").unwrap().content.guid, guid);
    assert_eq!(bench.add(":.::.:b", avro("x")), 42208, "its record would replace that of b");
}

#[test]
fn a_permanent_delete_does_not_send_readers_to_another_context() {
    let mut bench = Bench::default();
    for (subject, fields) in
        [("Order", "x"), ("moved", "x"), (":.eu:a", "y"), (":.us:a", "z"), (":.us:b", "z"), (":.us:moved", "z")]
    {
        assert_eq!(bench.add(subject, avro(fields)), 1);
    }
    ["moved", ":.eu:a", ":.us:b"].into_iter().for_each(|subject| bench.purge(subject));
    bench.compact();
    let mut read = |subject| bench.ask(&format!("GET /schemas/ids/1?subject={subject}"));
    assert_eq!(read("a"), 40403, "neither the schema of the default context, nor that of .us");
    assert_eq!([read("b"), read("moved")], [avro("z"), avro("x")], "other subjects of their contexts keep the id");
    assert_eq!(read("other"), avro("x"), "a topic whose subjects are the names of records");
}

#[test]
fn no_subject_gets_an_id_while_its_context_imports() {
    let mut bench = Bench::default();
    for (scope, mode) in [("a", "READWRITE"), (":.eu:a", "READWRITE"), (":.us:", "READWRITE"), ("", "IMPORT")] {
        bench.send(&format!("PUT /mode/{scope}"), json!({ "mode": mode }));
    }
    assert_eq!(["a", ":.eu:a", ":.us:a"].map(|subject| bench.add(subject, avro("x"))), [42205, 42205, 1]);
    assert_eq!(bench.send("POST /compatibility/subjects/a/versions", avro("x")), 42205);
}

#[test]
fn a_check_refuses_what_a_registration_refuses() {
    let mut bench = Bench::default();
    bench.add("order", avro("x"));
    bench.ask("DELETE /subjects/order");
    let references = json!([{ "name": "Order", "subject": "order", "version": 1 }]);
    let list = json!({ "schema": r#"{"type":"array","items":"Order"}"#, "references": references });
    for (subject, body, is_trimmed, why) in [
        ("list", list, false, "'order' is deleted"),
        ("__GLOBAL", avro("y"), false, "the name is reserved"),
        ("a", avro("y"), true, "schemas may be lost"),
    ] {
        bench.state.is_trimmed = is_trimmed;
        let answer = bench.send(&format!("POST /compatibility/subjects/{subject}/versions?verbose=true"), body);
        assert!(answer["is_compatible"] == false && answer["messages"].to_string().contains(why), "{answer}");
    }
}

#[test]
fn a_serializer_gets_a_text_with_the_entries_that_it_counts() {
    let text = "syntax = 'proto3'; message M { repeated TagsEntry tags = 1;
        message TagsEntry { option map_entry = true; string key = 1; string value = 2; } message Door {} }";
    let (mut bench, body) = (Bench::default(), json!({ "schemaType": "PROTOBUF", "schema": text }));
    bench.send("PUT /config/b", json!({ "normalize": true }));
    assert_eq!([bench.add("a", body.clone()), bench.add("b", body.clone())], [1, 1]);
    assert_eq!(bench.send("POST /subjects/a/versions?normalize=true", body)["id"], 2);
    let has_map = |id| bench.ask(&format!("GET /schemas/ids/{id}")).to_string().contains("map<");
    assert_eq!([1, 2].map(has_map), [false, true]);
}

#[test]
fn only_an_id_that_cannot_move_is_answered_from_memory() {
    let mut bench = Bench::default();
    assert_eq!([bench.add("a", avro("x")), bench.add(":.eu:b", avro("y"))], [1, 1]);
    let is_settled = |subject| {
        request(&format!("GET /schemas/ids/1?subject={subject}"), &Value::Null).unwrap().is_settled(&bench.state)
    };
    assert_eq!(["", "a", ":.eu:b", "b", "c"].map(is_settled), [true, true, true, false, false]);
}

#[test]
fn settings_stay_until_a_subject_is_deleted_permanently() {
    let mut bench = Bench::default();
    bench.add("a", avro("x"));
    bench.send("PUT /config/a", json!({ "compatibility": "FULL" }));
    bench.ask("DELETE /subjects/a");
    assert_eq!(bench.ask("GET /config/a"), json!({ "compatibilityLevel": "FULL" }));
    bench.ask("DELETE /subjects/a?permanent=true");
    assert_eq!(bench.ask("GET /config/a"), 40408);
}

#[test]
fn a_rule_is_the_same_however_a_client_spells_it() {
    let mut bench = Bench::default();
    let mut add = |rule: Value| bench.add("a", with(avro("x"), json!({ "ruleSet": { "domainRules": [rule] } })));
    let full =
        json!({ "name": "r", "kind": "TRANSFORM", "doc": null, "tags": ["b", "a"], "params": {}, "disabled": false });
    assert_eq!([add(json!({ "name": "r", "tags": ["a", "b"] })), add(full), add(json!({ "name": "r" }))], [1, 1, 2]);
    assert_eq!([add(json!({ "name": "r", "mode": "SOMETIMES" })), add(json!(7))], [42201, 42201]);
    let numbered =
        |fields, number| with(avro(fields), json!({ "metadata": { "properties": { "confluent:version": number } } }));
    assert_eq!([bench.add("b", numbered("y", "0")), bench.add("b", numbered("y", "0"))], [3, 3]);
    assert_eq!([bench.add("b", numbered("y", "7")), bench.add("b", avro("y z?"))], [42201, 4]);
    assert_eq!(bench.ask("GET /schemas/ids/4")["metadata"]["properties"]["confluent:version"], "2");
}

#[test]
fn deletes_hold_through_compaction_whatever_the_spelling_of_old_keys() {
    let mut bench = Bench::default();
    let old =
        with(json!({ "subject": "a", "version": 1, "id": 7, "ts": 5 }), json!({ "schema": "{\"type\": \"int\"}" }));
    bench.write(r#"{"subject":"a","version":1,"magic":0,"keytype":"SCHEMA"}"#, Some(old));
    bench.write(r#"{"subject":null,"magic":0,"keytype":"CONFIG"}"#, Some(json!({ "compatibilityLevel": "NONE" })));
    assert_eq!(bench.add("a", json!({ "schema": "\"int\"" })), 7, "what another registry has printed keeps its id");
    assert_eq!(bench.add("a", avro("x")), 8);
    for (line, answer) in [
        ("DELETE /subjects/a/versions/1?permanent=true", json!(40407)),
        ("DELETE /subjects/a/versions/1", json!(1)),
        ("DELETE /subjects/a/versions/1", json!(40406)),
        ("GET /subjects/a/versions/1", json!(40402)),
        ("GET /schemas/ids/7", json!({ "schema": "{\"type\": \"int\"}" })),
        ("DELETE /subjects/a/versions/1?permanent=true", json!(1)),
        ("DELETE /subjects/a?permanent=true", json!(40405)),
        ("DELETE /subjects/a", json!([2])),
        ("DELETE /subjects/a", json!(40404)),
        ("DELETE /config", json!({ "compatibilityLevel": "NONE" })),
    ] {
        assert_eq!(bench.ask(line), answer, "{line}");
    }
    bench.compact();
    assert_eq!(bench.ask("GET /subjects/a/versions?deleted=true"), json!([2]));
    assert_eq!([bench.ask("GET /subjects/a/versions"), bench.ask("GET /schemas/ids/7")], [40401, 40403]);
    assert_eq!(bench.ask("GET /config"), json!({ "compatibilityLevel": "BACKWARD" }));
}

#[test]
fn what_karapace_has_written_counts() {
    let (mut bench, key) = (Bench::default(), r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#);
    bench.write(key, Some(json!({ "id": 4, "schemaType": "JSON", "schema": r#"{"minimum":1,"type":"number"}"# })));
    assert_eq!(bench.add("a", json!({ "schemaType": "JSON", "schema": r#"{"type":"number","minimum":1}"# })), 4);
    bench.append(Record { key: key.into(), value: Some(Vec::new()) });
    assert_eq!(bench.ask("GET /subjects?deleted=true"), json!([]));
}

#[test]
fn a_refusal_says_which_field_breaks_which_reader() {
    let mut bench = Bench::default();
    bench.add("a", avro("x"));
    bench.add("a", avro("x y?"));
    assert_eq!(bench.send("POST /compatibility/subjects/a/versions", avro("x y")), json!({ "is_compatible": true }));
    bench.send("PUT /config/:.:", json!({ "compatibility": "BACKWARD_TRANSITIVE" }));
    let refusal = bench.call_as(&Caller::trusted("", ""), "POST /subjects/a/versions", &avro("x y")).unwrap_err();
    assert_eq!(refusal.code, Code::INCOMPATIBLE);
    let lines =
        "cannot read version 1 (the level is BACKWARD_TRANSITIVE).\nOrder.y is new and has no default. Add a default.";
    assert!(refusal.message.ends_with(lines), "{refusal}");
    bench.send("PUT /config/a", json!({ "compatibility": "FORWARD" }));
    assert_eq!([bench.add("a", avro("y")), bench.add("a", avro("x z"))], [409, 3]);
    assert_eq!(bench.send("PUT /config/a", json!({ "compatibility": "SIDEWAYS" })), 42203);
    assert_eq!(bench.send("PUT /config/a", json!({ "validateFields": true })), 42205, "it would have no effect");
}

#[test]
fn a_schema_stays_while_another_needs_it() {
    let mut bench = Bench::default();
    let references = |version| json!([{ "name": "Order", "subject": "order", "version": version }]);
    let list = |version| json!({ "schema": r#"{"type":"array","items":"Order"}"#, "references": references(version) });
    assert_eq!([bench.add("list", list(1)), bench.add("order", avro("x")), bench.add("list", list(-1))], [42201, 1, 2]);
    assert_eq!(bench.ask("GET /subjects/order/versions/1/referencedby"), json!([2]));
    assert_eq!([bench.ask("DELETE /subjects/order"), bench.ask("DELETE /subjects/list")], [json!(42206), json!([1])]);
    assert_eq!(bench.ask("DELETE /subjects/order"), json!([1]));
    assert_eq!(bench.ask("DELETE /subjects/order?permanent=true"), 42206, "the id 2 still answers");
}

#[test]
fn metadata_are_inherited_and_count() {
    let mut bench = Bench::default();
    let owned = |owner| json!({ "metadata": { "properties": { "owner": owner } } });
    assert_eq!(
        [bench.add("a", with(avro("x"), owned("ann"))), bench.add("a", avro("x")), bench.add("a", owned("bob"))],
        [1, 1, 2]
    );
    assert_eq!(bench.add("a", avro("x y?")), 3);
    assert_eq!(bench.ask("GET /schemas/ids/3")["metadata"], owned("bob")["metadata"]);
    assert_eq!(bench.ask("GET /subjects/a/metadata?key=owner&value=ann")["version"], 1);
}

#[test]
fn what_cannot_be_parsed_is_still_served_and_found() {
    let mut bench = Bench::default();
    let odd = json!({ "schemaType": "PROTOBUF", "schema": "edition = \"2023\";" });
    let stored = with(json!({ "subject": "a", "version": 1, "id": 4 }), odd.clone());
    bench.write(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(stored));
    assert_eq!(bench.ask("GET /schemas/ids/4"), odd);
    assert_eq!([bench.add("a", odd.clone()), bench.add("b", odd)], [4, 42201]);
    assert_eq!(bench.add("a", json!({ "schemaType": "PROTOBUF", "schema": "message A {}" })), 409);
}

#[test]
fn the_owner_of_a_topic_reaches_no_other_subject() {
    let mut bench = Bench::default();
    let owner = Caller::trusted("User:ann", "").limited(|_, topic| topic == "own");
    let writer = Caller::trusted("User:bob", "").limited(|right, topic| (right, topic) == (Right::Write, "own"));
    bench.add("other-value", avro("x"));
    bench.send("PUT /mode/own-key", json!({ "mode": "IMPORT" }));
    let mut is_let = |caller, line: &str, body| match bench.call_as(caller, line, &body) {
        Ok(_) => true,
        Err(error) if error.code == Code::FORBIDDEN => false,
        Err(error) => panic!("{line}: {error}"),
    };
    assert!(is_let(&writer, "POST /subjects/own-value/versions", avro("x")));
    assert!(!is_let(&writer, "DELETE /subjects/own-value", Value::Null));
    assert!(is_let(&owner, "PUT /config/own-value", json!({ "alias": "other-value" })));
    for (line, body) in [
        ("POST /subjects/own-value/versions", avro("x y?")),
        ("DELETE /subjects/own-value", Value::Null),
        ("POST /subjects/own/versions", avro("x")),
        ("POST /subjects/own-key/versions", with(avro("z"), json!({ "id": i32::MAX }))),
        ("PUT /mode/own-value", json!({ "mode": "IMPORT" })),
        ("PUT /config", json!({ "compatibility": "NONE" })),
        ("PUT /config/:.own-value:", json!({ "compatibility": "NONE" })),
    ] {
        assert!(!is_let(&owner, line, body), "{line}");
    }
}

#[test]
fn registering_an_existing_version_needs_no_permission() {
    let mut bench = Bench::default();
    let reader = Caller::trusted("User:ann", "").limited(|_, _| false);
    // A permission check would log a denial.
    let unchecked = Caller::trusted("User:ann", "").limited(|_, _| panic!("checked a permission"));
    bench.add("common.proto", avro("x"));
    bench.add("deleted", avro("x"));
    bench.ask("DELETE /subjects/deleted");
    let written = bench.log.len();
    assert_eq!(bench.call_as(&unchecked, "POST /subjects/common.proto/versions", &avro("x")).unwrap()["id"], 1);
    for (subject, body) in [
        ("common.proto", avro("x y?")),
        ("common.proto", with(avro("x"), json!({ "metadata": { "properties": { "owner": "ann" } } }))),
        ("common.proto", with(avro("x"), json!({ "version": 2 }))),
        ("common.proto", json!({ "schema": "{" })),
        ("other", avro("x")),
        ("deleted", avro("x")),
    ] {
        let error = bench.call_as(&reader, &format!("POST /subjects/{subject}/versions"), &body).unwrap_err();
        assert_eq!(error.code, Code::FORBIDDEN, "{subject}: {body}");
    }
    assert_eq!(bench.log.len(), written);
}

/// The successor of `avro("x")` that has one more field.
fn with_field(name: &str, kind: Value, default: Value) -> Value {
    let fields = json!([{ "name": "x", "type": "int" }, { "name": name, "type": kind, "default": default }]);
    json!({ "schema": json!({ "type": "record", "name": "Order", "fields": fields }).to_string() })
}

#[test]
fn only_new_versions_are_validated() {
    for body in [
        with_field("y", json!("string"), Value::Null),
        with_field("y", json!("int"), json!("0")),
        with_field("y", json!(["null", "int"]), json!("null")),
        with_field("unit-price", json!("int"), json!(0)),
    ] {
        let mut bench = Bench::default();
        bench.add("a", avro("x"));
        let checks = ["POST /compatibility/subjects/a/versions", "POST /compatibility/subjects/a/versions/latest"];
        for check in checks {
            assert_eq!(bench.send(check, body.clone()), 42201, "{body}");
            assert_eq!(bench.send(&format!("{check}?verbose=true"), body.clone())["is_compatible"], false);
        }
        assert_eq!(bench.add("a", body.clone()), 42201);
        assert_eq!(bench.send("POST /subjects/a", body.clone()), 40403);

        let stored = with(body.clone(), json!({ "subject": "a", "version": 2, "id": 7 }));
        bench.write(r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}"#, Some(stored));
        assert_eq!(bench.add("a", body.clone()), 7);
        assert_eq!(bench.send("POST /subjects/a", body.clone())["id"], 7);
        for check in checks {
            assert_eq!(bench.send(check, body.clone())["is_compatible"], true);
        }
        assert_eq!([bench.add("b", body.clone()), bench.add("a", avro("x z?"))], [42201, 8]);

        bench.send("PUT /mode/c", json!({ "mode": "IMPORT" }));
        assert_eq!(bench.add("c", with(body, json!({ "id": 7 }))), 7);
    }
}

#[test]
fn a_new_version_may_keep_the_faults_of_the_latest_one_but_not_add_any() {
    let order = |namespace: &str, fields: &[&Value]| {
        let schema = json!({ "type": "record", "name": "Order", "namespace": namespace, "fields": fields });
        json!({ "schema": schema.to_string() })
    };
    let item = json!({ "type": "record", "name": "Item", "fields": [] });
    let valid = json!({ "name": "item", "type": ["null", item], "default": null });
    let invalid = json!({ "name": "count", "type": "int", "default": "0" });
    for (namespace, field) in [
        ("my-app.events", json!({ "name": "x", "type": "int" })),
        ("shop", json!({ "name": "unit-price", "type": "int" })),
        ("shop", json!({ "name": "x", "type": "string", "default": null })),
    ] {
        let mut bench = Bench::default();
        let stored = with(order(namespace, &[&field]), json!({ "subject": "a", "version": 1, "id": 7 }));
        bench.write(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(stored));
        assert_eq!(bench.add("a", order(namespace, &[&field, &invalid])), 42201, "{field}");
        assert_eq!(bench.add("b", order(namespace, &[&field, &valid])), 42201, "{field}");
        assert_eq!(bench.add("a", order(namespace, &[&field, &valid])), 8, "{field}");
    }
}

#[test]
fn validation_follows_the_inherited_config() {
    let (mut bench, body) = (Bench::default(), with_field("y", json!("string"), Value::Null));
    assert_eq!(bench.send("PUT /config", json!({ "validateNewSchemas": "no" })), 400);
    for (scope, value) in [("", false), (":.eu:", true), (":.eu:lax", false), ("strict", true)] {
        let config = json!({ "validateNewSchemas": value });
        assert_eq!(bench.send(&format!("PUT /config/{scope}"), config.clone()), config);
    }
    bench.compact();
    for (subject, validates) in [("a", false), (":.eu:a", true), (":.eu:lax", false), ("strict", true)] {
        assert_eq!(bench.ask(&format!("GET /config/{subject}?defaultToGlobal=true"))["validateNewSchemas"], validates);
        assert_eq!(bench.add(subject, body.clone()), if validates { 42201 } else { 1 }, "{subject}");
    }
}

#[test]
fn protobuf_from_another_registry_is_served_as_a_descriptor() {
    let mut bench = Bench::default();
    let text =
        "syntax = 'proto3'; option (own) = true; message M { bool a = 1 [(confluent.field_meta).tags = ['A']]; }";
    let body = json!({ "schemaType": "PROTOBUF", "schema": text });
    let stored = with(body.clone(), json!({ "subject": "a", "version": 1, "id": 7 }));
    bench.write(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(stored));
    assert_eq!(bench.ask("GET /schemas/ids/7")["schema"], text);
    assert!(bench.ask("GET /schemas/ids/7?format=serialized")["schema"].is_string());
    assert_eq!([bench.add("a", body.clone()), bench.add("b", body)], [7, 8]);
}

#[test]
fn a_topic_admits_only_the_ids_of_its_subjects() {
    let mut bench = Bench::default();
    for (subject, fields) in
        [("t-value", "a"), ("t-key", "b"), ("t-eu-value", "c"), ("x.Order", "d"), ("t-x.Order", "e")]
    {
        bench.add(subject, avro(fields));
    }
    let admitted =
        |strategy| (1..=6).filter(|id| bench.state.admits("t", false, strategy, SchemaId::Id(*id))).collect::<Vec<_>>();
    assert_eq!(admitted(Strategy::TopicName), [1]);
    assert_eq!(admitted(Strategy::TopicRecordName), [5]);
    assert_eq!(admitted(Strategy::RecordName), [4, 5]);
}

#[test]
fn reserved_ids_go_only_to_an_import() {
    let (mut bench, import) = (Bench::default(), json!({ "mode": "IMPORT" }));
    for (address, expected) in [
        ("/mode?maxId=5", json!({ "mode": "IMPORT", "maxId": 5 })),
        ("/mode?maxId=9", json!({ "mode": "IMPORT", "maxId": 9 })),
        ("/mode?maxId=2", json!({ "mode": "IMPORT", "maxId": 2 })),
        ("/mode?maxId=0", json!(400)),
        ("/mode/a?maxId=20", json!(400)),
    ] {
        assert_eq!(bench.send(&format!("PUT {address}"), import.clone()), expected, "{address}");
    }
    assert_eq!(bench.send("POST /subjects/a/versions", with(avro("a"), json!({ "id": 5 })))["id"], 5);
    bench.send("PUT /mode", json!({ "mode": "READWRITE" }));
    let mut compacted = Bench::default();
    for (at, record) in bench.log.iter().enumerate() {
        if bench.log[at + 1..].iter().all(|later| later.key != record.key) {
            compacted.append(record.clone());
        }
    }
    assert_eq!(compacted.send("POST /subjects/b/versions", avro("b"))["id"], 10);
}

#[test]
fn a_permanent_delete_in_one_context_leaves_the_readers_of_another_alone() {
    let mut bench = Bench::default();
    assert_eq!(bench.send("POST /subjects/users-value/versions", avro("age"))["id"], 1);
    assert_eq!(bench.send("POST /subjects/:.eu:orders-value/versions", avro("cents"))["id"], 1);
    bench.send("DELETE /subjects/users-value", json!({}));
    bench.send("DELETE /subjects/users-value?permanent=true", json!({}));
    assert!(bench.send("GET /schemas/ids/1?subject=orders-value", json!({})).to_string().contains("cents"));
    assert_eq!(bench.send("GET /schemas/ids/1?subject=users-value", json!({})), 40403);
}

#[test]
fn an_import_follows_no_alias() {
    let mut bench = Bench::default();
    bench.send("POST /subjects/new/versions", avro("a"));
    bench.send("PUT /config/old", json!({ "alias": "new" }));
    bench.send("PUT /mode?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(bench.send("POST /subjects/old/versions", with(avro("b"), json!({ "id": 7, "version": 1 })))["id"], 7);
    assert_eq!(bench.send("DELETE /subjects/old/versions/1", json!({})), 1);
    assert_eq!(bench.send("GET /subjects/new/versions", json!({})), json!([1]));
    assert_eq!(bench.send("GET /subjects?deleted=true", json!({})), json!(["new", "old"]));
    bench.send("PUT /mode/old", json!({ "mode": "READONLY" }));
    assert_eq!(bench.send("DELETE /subjects/old/versions/1", json!({})), 42205, "and not a version of the other");
}

#[test]
fn an_alias_does_not_change_what_an_id_means() {
    let mut bench = Bench::default();
    bench.send("POST /subjects/part/versions", avro("cents"));
    let references = json!([{ "name": "Order", "subject": "part", "version": 1 }]);
    let whole = json!({ "schema": r#"{"type":"array","items":"Order"}"#, "references": references });
    assert_eq!(bench.send("POST /subjects/whole/versions", whole.clone())["id"], 2);
    bench.send("POST /subjects/renamed/versions", avro("fee"));
    bench.send("POST /subjects/:.eu:part/versions", avro("age"));
    assert_eq!(bench.send("PUT /config/part", json!({ "alias": ":.eu:part" })), 42205);
    bench.send("PUT /config/part", json!({ "alias": "renamed" }));
    let ids = ["1", "latest"]
        .map(|version| bench.send(&format!("GET /subjects/part/versions/{version}"), json!({}))["id"].clone());
    assert_eq!(ids, [1, 3]);
    assert_eq!(bench.send("DELETE /subjects/part/versions/1", json!({})), 42205, "not that of the other");
    assert_eq!(bench.send("POST /subjects/second/versions", whole), 42201, "the reference could mean either");
}

#[test]
fn an_alias_into_another_context_stays_while_records_may_need_it() {
    let mut bench = Bench::default();
    bench.send("POST /subjects/orders/versions", avro("cents"));
    assert_eq!(bench.send("PUT /config/orders", json!({ "alias": ":.eu:orders" })), 42205, "it has no id 1 yet");
    bench.send("POST /subjects/:.us:fees/versions", avro("fee"));
    assert_eq!(bench.send("PUT /config/pay", json!({ "alias": ":.us:fees" }))["alias"], ":.us:fees");
    for alias in ["", "orders", ":.eu:people"] {
        assert_eq!(bench.send("PUT /config/pay", json!({ "alias": alias })), 42205, "{alias}");
    }
    assert_eq!(bench.send("DELETE /config/pay", json!({})), 42205);
    bench.send("PUT /mode/:.us:fees?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(bench.send("POST /subjects/pay/versions", avro("grams")), 42205);
    bench.send("PUT /mode?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(bench.send("PUT /config/orders", json!({ "alias": ":.us:fees" })), 42205, "also for an import");
    for subject in ["pay", ":.us:fees"] {
        bench.send(&format!("PUT /mode/{subject}"), json!({ "mode": "READWRITE" }));
    }
    assert_eq!(bench.send("DELETE /subjects/pay", json!({})), 42205, "an import would mean its own versions");
    bench.send("PUT /mode/pay?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(bench.send("PUT /config/pay", json!({ "alias": "" }))["alias"], "");
}

#[test]
fn a_descriptor_finds_a_text_with_explicit_entries() {
    let mut bench = Bench::default();
    let text = "syntax = \"proto3\"; message M { repeated .M.TagsEntry tags = 1;
        message TagsEntry { option map_entry = true; string key = 1; string value = 2; } message Door {} }";
    let body = |schema: &Value| json!({ "schemaType": "PROTOBUF", "schema": schema });
    bench.send("POST /subjects/m/versions", body(&json!(text)));
    let descriptor = bench.send("GET /schemas/ids/1?format=serialized", json!({}))["schema"].clone();
    assert_eq!(bench.send("POST /subjects/m", body(&descriptor))["id"], 1);
}

#[test]
fn parsed_schemas_stay_within_the_cache_and_evicted_ones_are_parsed_again() {
    const CACHE: usize = 20_000;
    let budget = budget::Budget::new(budget::Limits { total: 2 << 20, request: 1 << 20, cache: CACHE, headroom: 0 });
    let mut bench = Bench::default();
    for round in ["a", "a b?", "a b? c?"] {
        for subject in 0..20 {
            let id = budget.account().enter(|| bench.add(&subject.to_string(), avro(&format!("s{subject} {round}"))));
            assert!(id.as_i64().unwrap() <= 60 && budget.used() <= CACHE, "{id}, {}", budget.used());
        }
    }
    assert!(budget.used() > 0);
    drop(bench);
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_busy_budget_never_changes_a_verdict() {
    const TOTAL: usize = 100_000;
    let budget = budget::Budget::new(budget::Limits { total: TOTAL, request: TOTAL, cache: 0, headroom: 0 });
    let (mut bench, mut outcomes) = (Bench::default(), Vec::new());
    bench.add("s", avro("a"));
    for taken in (0..=TOTAL).step_by(500) {
        let _other = budget.account().enter(|| budget::reserve(taken)).unwrap();
        let check = || bench.send("POST /compatibility/subjects/s/versions", avro("a b?"));
        outcomes.push(crate::memory::unless_busy(&budget.account(), check).map_err(|error| error.code));
    }
    outcomes.dedup();
    assert_eq!(outcomes, [Ok(json!({ "is_compatible": true })), Err(Code::BUSY)]);
}

#[test]
fn a_stored_version_that_exceeds_the_request_memory_gives_no_verdict() {
    let account =
        |request| budget::Budget::new(budget::Limits { total: request, request, cache: 0, headroom: 0 }).account();
    let mut bench = Bench::default();
    let fields = (0..2000).map(|index| format!("f{index}")).collect::<Vec<_>>().join(" ");
    assert_eq!(account(1 << 30).enter(|| bench.add("s", avro(&fields))), json!(1));
    for line in ["POST /subjects/s/versions", "POST /compatibility/subjects/s/versions"] {
        assert_eq!(account(100_000).enter(|| bench.send(line, avro("f0"))), json!(Code::REQUEST_TOO_LARGE.0), "{line}");
    }
}
