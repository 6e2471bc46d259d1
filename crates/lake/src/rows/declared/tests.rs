use schema::{Format, Schema};

use super::{Rename, Typing};
use crate::rows::tests::Topic;

/// Tests write `'` for `"`.
fn json(text: &str) -> String {
    text.replace('\'', "\"")
}

/// Each field is its name, a space, its type, and perhaps more members.
fn avro_record(name: &str, fields: &[&str]) -> String {
    let fields = fields.iter().map(|field| field.split_once(' ').unwrap());
    let fields = fields.map(|(name, rest)| format!("{{'name':'{name}','type':{rest}}}")).collect::<Vec<_>>();
    format!("{{'type':'record','name':'{name}','fields':[{}]}}", fields.join(","))
}

fn avro(fields: &[&str]) -> Schema {
    Schema::parse(Format::Avro, &json(&avro_record("R", fields)), &[]).unwrap()
}

fn protobuf(messages: &str) -> Schema {
    Schema::parse(Format::Protobuf, &format!("syntax = 'proto3'; {messages}"), &[]).unwrap()
}

fn json_schema(properties: &str) -> Schema {
    Schema::parse(Format::Json, &json(&format!("{{'type':'object','properties':{{{properties}}}}}")), &[]).unwrap()
}

/// A value with the ID of a version, which is its index.
fn framed(versions: &[Schema], index: u8, message: u8, value: &str) -> Vec<u8> {
    let (schema, mut bytes) = (&versions[usize::from(index)], vec![0, 0, 0, 0, index + 1]);
    if schema.format() == Format::Protobuf {
        bytes.extend([2, 2 * message]);
    }
    schema.encode(&[message.into()], &json(value), &mut bytes).unwrap();
    bytes
}

/// One value for each version.
fn one_of_each(versions: &[Schema], values: &[&str]) -> Topic {
    let values = (0..).zip(values).map(|(index, value)| framed(versions, index, 0, value));
    Topic::new(versions, Typing::Declared, values.collect())
}

fn with_plain_json(versions: &[Schema], values: &[&str]) -> Topic {
    Topic::new(versions, Typing::Declared, values.iter().map(|value| json(value).into_bytes()).collect())
}

#[track_caller]
fn assert_rows(topic: &Topic, names: &[&str], expected: &[&str]) {
    assert_eq!(topic.rows(names), expected.iter().map(|row| json(row)).collect::<Vec<_>>());
    assert!(topic.rows(&["kafka_value"]).iter().all(|row| row == r#"{"kafka_value":null}"#));
}

fn renames(topic: &Topic) -> Vec<String> {
    let shown = |Rename { path, from, to }: &Rename| format!("{}:{from}>{to}", path.join("."));
    topic.decoder.renames().iter().map(shown).collect()
}

#[test]
fn plain_json_gets_the_types_that_its_subject_declares() {
    let logical = |name: &str, of: &str, logical: &str| format!("{name} {{'type':'{of}','logicalType':'{logical}'}}");
    let fields = [
        logical("at", "long", "timestamp-millis"),
        logical("local", "long", "local-timestamp-micros"),
        logical("day", "int", "date"),
        logical("clock", "int", "time-millis"),
        "blob 'bytes'".to_owned(),
        "rate 'double','default':2".to_owned(),
    ];
    let topic = with_plain_json(
        &[avro(&fields.each_ref().map(String::as_str))],
        &[
            "{'at':'2026-03-01T11:00:00+01:00','local':'2026-03-01T10:00:00','day':'2026-03-01','clock':'10:00:00'}",
            "{'at':1772359200000,'local':1772359200000000,'day':20513,'clock':36000000,'blob':'AP8=','rate':'NaN'}",
        ],
    );
    let times = "{'at':'2026-03-01T10:00:00Z','local':'2026-03-01T10:00:00','day':'2026-03-01','clock':'10:00:00'}";
    assert_rows(&topic, &["at", "local", "day", "clock"], &[times, times]);
    assert_rows(&topic, &["blob", "rate"], &["{'blob':null,'rate':null}", "{'blob':'AP8=','rate':'NaN'}"]);
}

#[test]
fn a_sample_of_one_record_has_the_declared_types_too() {
    let topic = with_plain_json(&[json_schema("'at':{'type':'string','format':'date-time'}")], &[]);
    let mut sample = crate::rows::sample::Sample::new(&[]);
    sample.push(&crate::rows::tests::record(br#"{"at":"2026-03-01T10:00:00Z"}"#), &mut topic.decoder.clone());
    assert_eq!(sample.finish(), topic.layout.values);
}

#[test]
fn formats_and_connect_names_in_json_schema_are_types() {
    let versions = [json_schema(
        "'at':{'oneOf':[{'type':'null'},{'type':'string','format':'date-time'}]},
         'days':{'type':'array','items':{'$ref':'#/properties/day'}},
         'day':{'type':['string','null'],'allOf':[{'format':'date'}]},
         'mail':{'type':'string','format':'email'},
         'born':{'type':'integer','title':'io.debezium.time.Date','connect.type':'int32'},
         'cost':{'type':'string','title':'org.apache.kafka.connect.data.Decimal','connect.type':'bytes',
                 'connect.parameters':{'scale':'2','connect.decimal.precision':'12'}}",
    )];
    let value = "{'at':'2026-03-01T10:00:00Z','days':['2026-03-01'],'born':7425,'cost':'CfY='}";
    let values = vec![framed(&versions, 0, 0, value), json(value).into_bytes()];
    let topic = Topic::new(&versions, Typing::Declared, values.clone());
    assert_eq!(topic.columns(), "at timestamptz, days date[], day date, mail text, born date, cost decimal(12, 2)");
    let row = "{'at':'2026-03-01T10:00:00Z','days':['2026-03-01'],'born':'1990-05-01','cost':25.50}";
    assert_rows(&topic, &["at", "days", "born", "cost"], &[row, row]);

    let legacy = Topic::new(&versions, Typing::Legacy, values);
    assert_eq!(legacy.columns(), "at text, days text[], day text, mail text, born bigint, cost text");
    assert_rows(&legacy, &["at", "days", "born", "cost"], &[value, value]);
}

#[test]
fn connect_names_in_avro_are_types() {
    let versions = [avro(&[
        "born ['null',{'type':'int','connect.name':'io.debezium.time.Date'}]",
        "at {'type':'string','connect.name':'io.debezium.time.ZonedTimestamp'}",
        "n {'type':'record','name':'V','connect.name':'io.debezium.data.VariableScaleDecimal',
            'fields':[{'name':'scale','type':'int'},{'name':'value','type':'bytes'}]}",
    ])];
    let value = "{'born':7425,'at':'2026-03-01T10:00:00Z','n':{'scale':2,'value':'CfY='}}";
    let topic = one_of_each(&versions, &[value]);
    assert_eq!(topic.columns(), "born date, at timestamptz, n decimal(38, 20)");
    assert_rows(
        &topic,
        &["born", "at", "n"],
        &["{'born':'1990-05-01','at':'2026-03-01T10:00:00Z','n':25.50000000000000000000}"],
    );
    assert_rows(&Topic::new(&versions, Typing::Legacy, topic.values), &["born", "at", "n"], &[value]);
}

#[test]
fn an_avro_alias_renames_a_field_at_any_depth() {
    let items = |name: &str, field| format!("{name} {{'type':'array','items':{}}}", avro_record("I", &[field]));
    let versions = [
        avro(&["amt 'int'", &items("old", "n 'int'")]),
        avro(&["amount 'int','aliases':['amt']", &(items("items", "n 'int'") + ",'aliases':['old']")]),
        avro(&["total 'long','aliases':['amount']", &items("items", "count 'int','aliases':['n']")]),
    ];
    let values = ["{'amt':1,'old':[{'n':1}]}", "{'amount':1,'items':[{'n':1}]}", "{'total':1,'items':[{'count':1}]}"];
    for topic in [one_of_each(&versions, &values), with_plain_json(&versions, &values)] {
        assert_eq!(topic.columns(), "total bigint, items struct(count int)[]");
        assert_rows(&topic, &["total", "items"], &[values[2]; 3]);
        assert_eq!(renames(&topic), [":amt>total", ":old>items", ":amount>total", "items:n>count"]);
    }
    let both = with_plain_json(&versions, &["{'amt':1,'total':2}"]).rows(&["kafka_error"]);
    assert!(both[0].contains("two of its names"), "{both:?}");
}

#[test]
fn two_fields_never_share_a_column() {
    let versions = [avro(&["a 'int'", "b 'int'"]), avro(&["a 'int'"]), avro(&["b 'int','aliases':['a']"])];
    assert_rows(&one_of_each(&versions, &["{'a':1,'b':2}"]), &["a", "b"], &["{'a':1,'b':2}"]);
    let versions = [avro(&["a 'int'", "b 'int'"]), avro(&["c 'int','aliases':['a','b']"])];
    assert_rows(&one_of_each(&versions, &["{'a':1,'b':2}"]), &["c", "b"], &["{'c':1,'b':2}"]);
}

#[test]
fn a_protobuf_number_renames_a_field_of_the_same_message() {
    let versions = [
        protobuf("message M { int32 amt = 1; int32 gone = 2; int32 reused = 3; } message N { int32 x = 1; }"),
        protobuf("message M { int64 amount = 1; string note = 3; } message N { int32 y = 1; }"),
        protobuf("message M { int64 amount = 1; int32 other = 2; } message N { int32 y = 1; }"),
        protobuf("message Unrelated { int64 id = 1; }"),
    ];
    let values = vec![framed(&versions, 0, 0, "{'amt':1,'gone':2,'reused':3}"), framed(&versions, 0, 1, "{'x':4}")];
    let topic = Topic::new(&versions, Typing::Declared, values);
    assert_eq!(renames(&topic), [":amt>amount"]);
    let rows = ["{'amount':1,'gone':2,'reused':3,'y':null}", "{'amount':null,'gone':null,'reused':null,'y':4}"];
    assert_rows(&topic, &["amount", "gone", "reused", "y"], &rows);
}

#[test]
fn old_avro_records_get_the_default_with_which_a_field_was_added() {
    let decimal = r"{'type':'bytes','logicalType':'decimal','precision':4,'scale':2},'default':'\t\u00f6'";
    let (cost, day) = (format!("cost {decimal}"), "day {'type':'int','logicalType':'date'},'default':1");
    let inner = |fields: &[&str]| format!("inner ['null',{}]", avro_record("I", fields));
    let versions = [
        avro(&[&inner(&["x 'int'"])]),
        avro(&[&inner(&["x 'int'", r"b 'bytes','default':'\u00ff'"]), "unit 'string','default':'EUR'", &cost, day]),
        avro(&["currency ['string','null'],'aliases':['unit'],'default':'USD'"]),
    ];
    let second = "{'inner':null,'unit':'CHF','cost':1,'day':'2026-03-01'}";
    assert_rows(
        &one_of_each(&versions, &["{'inner':{'x':1}}", second, "{'currency':null}"]),
        &["inner", "currency", "cost", "day"],
        &[
            "{'inner':{'x':1,'b':'/w=='},'currency':'EUR','cost':25.50,'day':'1970-01-02'}",
            "{'inner':null,'currency':'CHF','cost':1.00,'day':'2026-03-01'}",
            "{'inner':null,'currency':null,'cost':null,'day':null}",
        ],
    );
}

#[test]
fn a_column_that_is_altered_to_text_or_to_a_timestamp_has_that_type() {
    let logical = |of: &str, name: &str| format!("{{'type':'{of}','logicalType':'{name}'}}");
    let (date, local) = (logical("int", "date"), logical("long", "local-timestamp-micros"));
    let (zoned, midnight) = (logical("long", "timestamp-micros"), "'2026-03-01T00:00:00'");
    let utc = "'2026-03-01T00:00:00Z'";
    for (old, new, values, column, first) in [
        ("'int'", "'string'", ["10115", "'01067'"], "a text", "'10115'"),
        ("'boolean'", "'string'", ["true", "'yes'"], "a text", "'true'"),
        (date.as_str(), "'string'", ["'2026-03-01'", "'soon'"], "a text", "'2026-03-01'"),
        (date.as_str(), local.as_str(), ["'2026-03-01'", midnight], "a timestamp", midnight),
        (local.as_str(), zoned.as_str(), [midnight, utc], "a timestamptz", utc),
    ] {
        let versions = [old, new].map(|of| avro(&[&format!("a {of}")]));
        let records = values.map(|value| format!("{{'a':{value}}}"));
        let topic = one_of_each(&versions, &[&records[0], &records[1]]);
        assert_eq!(topic.columns(), column);
        let expected = [first, values[1]].map(|value| json(&format!("{{'a':{value},'kafka_error':null}}")));
        assert_eq!(topic.rows(&["a", "kafka_error"]), expected);
        let legacy = Topic::new(&versions, Typing::Legacy, topic.values);
        assert_eq!(legacy.rows(&["a"])[1], format!(r#"{{"a":{}}}"#, serde_json::json!(json(values[1]))));
    }
}

#[test]
fn text_for_bytes_must_be_base64_except_under_legacy_typing() {
    let versions = [avro(&["blob 'bytes'", "n 'int'"])];
    let topic = with_plain_json(&versions, &["{'blob':'test','n':1}", "{'blob':'hello','n':2}"]);
    let rows = topic.rows(&["blob", "n", "kafka_error"]);
    assert_eq!(rows[0], json("{'blob':'test','n':1,'kafka_error':null}"));
    assert_eq!(rows[1], r#"{"blob":null,"n":2,"kafka_error":"'blob' is neither bytes nor valid base64"}"#);
    let legacy = Topic::new(&versions, Typing::Legacy, topic.values);
    assert_rows(&legacy, &["blob"], &["{'blob':'dGVzdA=='}", "{'blob':'aGVsbG8='}"]);
}
