//! When a table is rewritten, by its writer or only by the command, and what a rewrite survives.

use super::*;

#[test]
fn only_the_command_opens_the_envelopes_of_an_old_table() {
    let mut topic = Topic { typing: Typing::Legacy, ..Topic::new(Mode::Append) };
    topic.key = br#"{"schema":{"type":"int32"},"payload":7}"#.to_vec();
    topic.produce(2, &debezium_event(&connect_decimal(2), r#""CfY=""#));
    topic.produce(1, &debezium_event(&json!({ "type": "int32" }), "3"));
    topic.produce(1, "hello");
    topic.log.push(None);
    topic.sync();
    forget_sample(&topic);
    assert!(!topic.evolve());
    assert_eq!(topic.rows()[0]["payload"]["after"]["balance"], "CfY=");
    assert!(topic.command());
    topic.check_table();
    assert_eq!(topic.rows()[0]["after"], json!({ "balance": "25.5", "raw": "/wA=" }));
    assert_eq!((topic.columns().typing, &topic.column("kafka_key")[0]), (Typing::Declared, &json!("7")));
    assert!(!topic.evolve());
}

#[test]
fn the_command_applies_logical_types_to_an_old_table_of_avro() {
    let mut topic = Topic { typing: Typing::Legacy, ..Topic::new(Mode::Append) };
    let date = json!({ "type": "int", "connect.name": "io.debezium.time.Date" });
    topic.register(&record_of(&[("born", date), ("raw", json!("bytes"))]));
    topic.produce_avro(0, r#"{"born":7425,"raw":"/wA="}"#);
    topic.sync();
    assert_eq!(topic.column("born"), ["7425"]);
    assert!(topic.command());
    assert_eq!(topic.column("born"), ["1990-05-01"]);
    topic.check_table();
    assert!(!topic.command());
}

#[test]
fn the_command_needs_the_schemas_of_an_old_table() {
    let mut topic = Topic { typing: Typing::Legacy, ..Topic::new(Mode::Append) };
    topic.register(&record_of(&[("born", json!({ "type": "int", "connect.name": "io.debezium.time.Date" }))]));
    topic.produce_avro(0, r#"{"born":7425}"#);
    topic.sync();
    (topic.typing, topic.versions) = (Typing::Declared, Vec::new());
    let error = finish(topic.rewritten(&topic.table())).unwrap_err();
    assert!(error.to_string().contains("--registry"), "{error}");
}

#[test]
fn the_command_decodes_base64_in_an_old_table_of_json() {
    let mut topic = Topic { typing: Typing::Legacy, ..Topic::new(Mode::Append) };
    let schema = json!({ "type": "object", "properties": { "raw": { "type": "string", "connect.type": "bytes" } } });
    topic.versions.push(Schema::parse(Format::Json, &schema.to_string(), &[]).unwrap());
    topic.produce(1, r#"{"raw":"AQI="}"#);
    topic.sync();
    assert!(topic.command());
    topic.check_table();
}

#[test]
fn a_text_column_of_an_old_table_stays_text() {
    let mut topic = Topic { typing: Typing::Legacy, ..Topic::new(Mode::Append) };
    for (version, (of, value)) in [("string", r#""A1""#), ("int", "7")].into_iter().enumerate() {
        topic.register(&record_of(&[("code", json!(of))]));
        topic.produce_avro(version, &format!(r#"{{"code":{value}}}"#));
        topic.sync();
    }
    assert_eq!(topic.column("code")[0], "A1");
}

#[test]
fn an_old_table_is_counted_once_and_a_large_one_is_left_to_the_command() {
    let mut topic = Topic::new(Mode::Append);
    topic.produce(1, "hello");
    topic.sync();
    topic.produce(2, r#"{"amount":5}"#);
    topic.append();
    assert!(matches!(topic.due(0), Some(Due::TooLarge(_))));
    forget_sample(&topic);
    assert!(topic.due(0).is_none() && matches!(topic.due(NO_LIMIT), Some(Due::Count)));
    assert!(topic.evolve());
    topic.check_table();
}

#[test]
fn a_rewrite_fails_rather_than_lose_columns_whose_schema_is_gone() {
    let mut topic = Topic::new(Mode::Append);
    for (version, (of, value)) in [("long", "1"), ("double", "0.5")].into_iter().enumerate() {
        topic.register(&record_of(&[("id", json!("int")), ("n", json!(of))]));
        topic.produce_avro(version, &format!(r#"{{"id":1,"n":{value}}}"#));
        topic.append();
    }
    topic.versions.pop();
    let count = || topic.store.state.lock().files.len();
    let before = count();
    let error = finish(topic.rewritten(&topic.table())).unwrap_err();
    assert!(error.to_string().contains("offset 1 of partition 0"), "{error}");
    assert_eq!(count(), before);
}

#[test]
fn a_rewrite_loses_to_an_append_and_is_harmless_if_killed_at_any_step() {
    use futures::FutureExt as _;
    let mut topic = Topic::new(Mode::Append);
    for value in [r#"{"n":1}"#, r#"{"n":0.5}"#] {
        topic.produce(1, value);
        topic.append();
    }
    let table = topic.table();
    let change = finish(topic.rewritten(&table)).unwrap();
    topic.produce(1, r#"{"n":2}"#);
    topic.append();
    assert!(!topic.commit(&table, &change));
    for steps in 0.. {
        let table = topic.table();
        let mut rewrite = Box::pin(async { topic.rewritten(&table).await?.commit(topic.process.base(&table)).await });
        for _ in 0..steps {
            if (&mut rewrite).now_or_never().is_some() {
                break;
            }
        }
        drop(rewrite);
        topic.check_values();
        if topic.due(NO_LIMIT).is_none() {
            break;
        }
    }
    topic.check_table();
}

#[test]
fn a_pause_makes_the_commits_under_way_lose() {
    let mut topic = Topic::new(Mode::Append);
    topic.produce(1, r#"{"n":1}"#);
    topic.sync();
    let (before, job) = (topic.table(), topic.job());
    let paused = finish(job.pause(&before, true)).unwrap();
    assert!(rewrite::is_paused(&paused) && !topic.commit(&before, &Change::default()));
    finish(job.pause(&paused, true)).unwrap();
    assert!(topic.commit(&paused, &finish(topic.rewritten(&paused)).unwrap()), "renewing the pause is no conflict");
    assert!(!rewrite::is_paused(&finish(job.pause(&paused, false)).unwrap()));
}

#[test]
fn a_type_that_keeps_changing_costs_a_constant_factor() {
    let (mut census, mut rewrites) = (Census::new(Mode::Append), 0);
    for rows in (1..=1000).map(|commit| commit * 100_000) {
        census.sample.assume(&Values::Text, 100_000);
        if census.can_afford(rows) {
            (census.rewritten, rewrites) = (census.rewritten + rows, rewrites + 1);
        }
        assert!(census.rewritten <= 4 * rows);
    }
    assert!((10..40).contains(&rewrites), "{rewrites}");
}
