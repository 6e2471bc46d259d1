//! A table and its log give the same results, wherever the commits fall and whether or not the table is rewritten.
//!
//! "The same" means that both have the same fields with the same types, and that each record has the same values, and a
//! `kafka_error` in both or in neither. Column order and the wording of errors may differ. Within text, so may the
//! spelling of numbers, the order of keys and the presence of null fields.
//!
//! The generator avoids the known exceptions:
//! - a list or object of nothing but nulls is null in a table that has no column for it yet;
//! - stored plain JSON does not get a later schema's new meaning, but gets later defaults if it is mixed with Avro;
//! - a table with declared types never becomes undecoded.
//!
//! A table also never drops a field or narrows a column just because a later schema would allow it. About one seed in
//! sixty beyond the default range ends with such a wider table, which this test reports as a difference.

mod numbers;
mod preservation;
mod rewrites;
mod times;

use std::{collections::BTreeSet, sync::Arc};

use datafusion::arrow::array::{AsArray as _, RecordBatch};
use iceberg::spec::Operation;
use protocol::{records::Header, types::Offset};
use registry::codec::Part;
use roaring::RoaringBitmap;
use schema::{
    Format, Schema,
    framing::SchemaId,
    json::{Json, Node},
};
use serde_json::{Value, json};

use super::{Memory, NAME, Process, SIZES, finish};
use crate::{
    output::values::{Cells, write_object},
    rows::{
        Pushed, Rows,
        change::Mode,
        columns::Type,
        declared::Typing,
        decode::{Decoder, Record},
        layout::{Layout, Values},
        sample::Sample,
        stored::{Rebuild, StoredRows},
    },
    sql::Access,
    table::{
        Catalog as _, Census, Columns, Conversion, Converter, Deleted, Offsets, Reader, Registry, Route, Table,
        TableError, by_name,
        catalog::NewTable,
        census::{Learner, SAMPLE},
        commit::Change,
        deletes,
        files::Files,
        keyed::MODE,
        now,
        partitioning::Partitioning,
        rewrite::{self, Due, Progress, Rewrite, command::Job},
    },
};

const SEEDS: u64 = 20;
const REGISTRY: Registry<'static> = Registry { user: None, access: Access::None, topic: NAME };
const NO_LIMIT: u64 = u64::MAX;

/// A topic with its subject, and its table.
struct Topic {
    mode: Mode,
    typing: Typing,
    key: Vec<u8>,
    log: Vec<Option<Vec<u8>>>,
    versions: Vec<Schema>,
    store: Memory,
    process: Process,
}

impl Topic {
    fn new(mode: Mode) -> Self {
        let store = Memory::default();
        let process = Process::new(&store);
        Self {
            mode,
            typing: Typing::Declared,
            key: b"k".to_vec(),
            log: Vec::new(),
            versions: Vec::new(),
            store,
            process,
        }
    }

    fn produce(&mut self, count: usize, value: &str) {
        self.log.extend(std::iter::repeat_n(Some(value.as_bytes().to_vec()), count));
    }

    fn register(&mut self, schema: &Value) {
        self.versions.push(Schema::parse(Format::Avro, &schema.to_string(), &[]).unwrap());
    }

    fn produce_avro(&mut self, version: usize, json: &str) {
        let mut bytes = vec![0, 0, 0, 0, version as u8 + 1];
        self.versions[version].encode(&[0], json, &mut bytes).unwrap();
        self.log.push(Some(bytes));
    }

    fn decoder(&self) -> Decoder {
        let mut decoder = Decoder::new(&self.versions, self.typing);
        for (index, schema) in self.versions.iter().enumerate() {
            decoder.learn(Part::Value, SchemaId::Id(index as i32 + 1), Ok(schema.clone()));
        }
        decoder
    }

    fn record(&self, offset: usize) -> Record<'_, std::iter::Empty<Header<'_>>> {
        let (key, value) = (Some(&self.key[..]), self.log[offset].as_deref());
        let timestamp = offset as i64 / 16 * 86_400_000;
        Record { partition: 0, offset: offset as i64, timestamp, key, value, headers: std::iter::empty() }
    }

    /// The types that a query with `--sample all` finds.
    fn sampled(&self) -> Values {
        let mut decoder = self.decoder();
        let mut sample = Sample::for_mode(self.mode, decoder.declared());
        (0..self.log.len()).for_each(|offset| sample.push(&self.record(offset), &mut decoder));
        sample.finish()
    }

    /// The records from an offset on.
    fn decode(&self, values: &Values, start: usize) -> RecordBatch {
        let (layout, mut decoder) = (Arc::new(Layout::of_table(self.mode, values.clone())), self.decoder());
        let mut rows = all_columns(&layout);
        (start..self.log.len()).for_each(|offset| _ = rows.push(&self.record(offset), &mut decoder));
        rows.finish().unwrap()
    }

    fn table(&self) -> Table {
        if let Some(table) = finish(self.process.catalog.load(NAME)).unwrap() {
            return table;
        }
        let mut columns = Columns::for_mode(self.mode, self.sampled(), Vec::new()).unwrap();
        columns.typing = self.typing;
        let spec = "day(kafka_timestamp)".parse::<Partitioning>().unwrap().spec(&columns.schema).unwrap();
        let own =
            [columns.property(), Census::new(self.mode).property(), (MODE.to_owned(), self.mode.name().to_owned())];
        let properties = Offsets::default().texts().into_iter().chain(own).collect();
        let new = NewTable { schema: (*columns.schema).clone(), spec, properties };
        finish(self.process.catalog.create(NAME, new)).unwrap();
        self.table()
    }

    fn synced(&self) -> usize {
        Offsets::of(&self.table().metadata).unwrap().get(0).offset.0 as usize
    }

    /// The steps of `Append`, for one batch.
    fn append(&self) {
        let (table, mut decoder, start) = (self.table(), self.decoder(), self.synced());
        let (mut learner, mut columns) = Learner::new(&table.metadata, &decoder).unwrap();
        let (layout, batch) = loop {
            let layout = Arc::new(Layout::of_table(self.mode, columns.values.clone()));
            let mut rows = all_columns(&layout);
            for record in (start..self.log.len()).map(|offset| self.record(offset)) {
                let pushed = rows.push(&record, &mut decoder);
                if decoder.take_new_envelope().is_some() || pushed != Pushed::Fits {
                    learner.learn(&record, &mut decoder);
                }
            }
            match learner.grown(&columns.values) {
                Some(values) => columns = columns.with(values).unwrap(),
                None => break (layout, rows.finish().unwrap()),
            }
        };
        assert!(!columns.needs_rewrite);
        learner.census.sample.count(&StoredRows::new(&layout, &batch), &mut decoder).unwrap();
        let (mut files, mut added) = (Files::new(&table, &columns, SIZES.row_group).unwrap(), Vec::new());
        let route = Route::new(&columns.naming(&layout), files.arrow.fields(), by_name);
        finish(files.write(route.batch(&batch, &files.arrow).unwrap())).unwrap();
        finish(files.finish(&mut added)).unwrap();
        let mut offsets = Offsets::of(&table.metadata).unwrap();
        offsets.set(0, Offset(self.log.len() as i64).into());
        let (columns, offsets, properties) = (Some(columns), Some(offsets), vec![learner.census.property()]);
        assert!(
            self.commit(&table, &Change { added, columns, offsets, properties, begun: now(), ..Change::default() })
        );
    }

    fn apply_renames(&self) {
        let table = self.table();
        if let Some(columns) = self.columns().renamed(self.decoder().renames(), &table.metadata).unwrap() {
            assert!(self.commit(&table, &Change { columns: Some(columns), begun: now(), ..Change::default() }));
        }
    }

    fn commit(&self, table: &Table, change: &Change) -> bool {
        finish(change.commit(self.process.base(table))).unwrap().is_some()
    }

    fn due(&self, bytes_max: u64) -> Option<Due> {
        finish(rewrite::due(self.process.base(&self.table()), false, bytes_max)).unwrap()
    }

    async fn start<'a>(&'a self, table: &'a Table, progress: &'a Progress) -> Result<Rewrite<'a>, TableError> {
        Rewrite::new(self.process.base(table), REGISTRY, self.decoder(), SIZES, progress).await
    }

    async fn rewritten(&self, table: &Table) -> Result<Change, TableError> {
        self.start(table, &Progress::default()).await?.write().await
    }

    /// The steps of `Writer::evolve`. Returns whether it has rewritten the table.
    fn evolve(&self) -> bool {
        if let Some(Due::Count) = self.due(NO_LIMIT) {
            let (table, progress) = (self.table(), Progress::default());
            let mut rewrite = finish(self.start(&table, &progress)).unwrap();
            finish(rewrite.count()).unwrap();
            assert!(self.commit(&table, &rewrite.save_count()));
        }
        let (table, is_due) = (self.table(), self.due(NO_LIMIT).is_some());
        assert!(!is_due || self.commit(&table, &finish(self.rewritten(&table)).unwrap()));
        assert!(self.due(NO_LIMIT).is_none(), "a rewrite is not due again");
        is_due
    }

    fn sync(&self) -> bool {
        self.append();
        self.evolve()
    }

    /// `milena table rewrite`. Returns whether it was needed.
    fn command(&mut self) -> bool {
        self.typing = Typing::Declared;
        finish(self.job().attempt(&self.table(), self.decoder())).unwrap().unwrap().is_needed
    }

    fn job(&self) -> Job<'_> {
        let (catalog, progress) = (&self.process.catalog, Progress::default());
        Job { catalog, registry: REGISTRY, sizes: SIZES, times: None, is_dry_run: false, progress }
    }

    /// The live rows of the files, in the layout of `columns`.
    fn read(&self, columns: &Columns, conversion: Option<Conversion>) -> Vec<RecordBatch> {
        let (table, layout) = (self.table(), Layout::of_table(self.mode, columns.values.clone()));
        let files = finish(self.process.manifests.files(&table)).unwrap();
        let (deleted, schema) = (finish(Deleted::of(&table, &files)).unwrap(), columns.arrow().unwrap());
        let route = Route::new(schema.fields(), &columns.naming(&layout), by_name);
        let stored = conversion.as_ref().map_or(&schema, Conversion::stored_schema).clone();
        // Small batches split those of the files.
        let mut converter = conversion.map(|it| Converter::new(Arc::new(it), self.decoder(), 300).unwrap());
        let mut batches = Vec::new();
        for file in files.iter().filter(|file| file.is_data()) {
            let positions = finish(deleted.of_file(&table, file)).unwrap();
            let mut reader = finish(Reader::open(&table, (file, &positions), (0, 1), (&stored, SIZES.batch))).unwrap();
            while let Some(batch) = match &mut converter {
                Some(converter) => finish(converter.next(&mut reader, REGISTRY)).unwrap(),
                None => finish(reader.next()).unwrap(),
            } {
                batches.push(route.batch(&batch, &layout.schema()).unwrap());
            }
        }
        batches
    }

    fn columns(&self) -> Columns {
        Columns::of(&self.table().metadata).unwrap()
    }

    /// What another engine reads.
    fn rows(&self) -> Vec<Value> {
        as_json(&self.read(&self.columns(), None))
    }

    fn column(&self, name: &str) -> Vec<Value> {
        self.rows().iter().map(|row| row[name].clone()).collect()
    }

    /// The steps of a query with `--warehouse`.
    fn query(&self) -> (Values, Vec<Value>) {
        let mut decoder = self.decoder();
        let (mut census, own) =
            Census::open(&self.table().metadata, &self.columns(), &decoder, &BTreeSet::new()).unwrap();
        (self.synced()..self.log.len()).for_each(|offset| census.sample.push(&self.record(offset), &mut decoder));
        let target = census.target(&own, census.values(&own, &BTreeSet::new())).unwrap();
        let mut batches = self.read(&target.columns, Conversion::needed(&own, &target, &census, 0).unwrap());
        batches.push(self.decode(&target.columns.values, self.synced()));
        (target.columns.values, as_json(&batches))
    }

    fn check_query(&self) {
        let ((values, rows), sampled) = (self.query(), self.sampled());
        assert_eq!(values, sampled, "the types of a query");
        assert_same(&rows, &as_json(&[self.decode(&sampled, 0)]));
    }

    fn check_table(&self) {
        let sampled = self.sampled();
        assert_eq!(with_columns(self.columns().values), with_columns(sampled.clone()), "the types of the table");
        assert_same(&self.rows(), &as_json(&[self.decode(&sampled, 0)]));
    }

    /// Each value can be recovered from the table alone, with every digit.
    fn check_values(&self) {
        let (columns, mut decoder) = (self.columns(), self.decoder());
        let layout = Layout::of_table(self.mode, columns.values.clone());
        for batch in self.read(&columns, None) {
            let mut stored = StoredRows::new(&layout, &batch);
            stored.prepare_rebuild().unwrap();
            for row in (0..stored.len()).filter(|row| !stored.is_tombstone(*row)) {
                let offset = batch["kafka_offset"].as_primitive::<datafusion::arrow::datatypes::Int64Type>().value(row);
                let rebuilt = stored.rebuild(row, &Rebuild::Typed, &decoder).unwrap();
                let value = stored.original(row).unwrap_or_else(|| stored.with_value(row, Some(rebuilt.as_bytes())));
                let expected = whole(&self.record(offset as usize), &mut decoder);
                // A column of bytes shows the text from other versions of the schema in base64.
                let shown = |value: Value| value.to_string().replace("YWJjZA==", "abcd").parse::<Value>().unwrap();
                assert_eq!(
                    shown(whole(&value.record(), &mut decoder)),
                    shown(expected),
                    "the value at offset {offset}"
                );
            }
        }
    }
}

fn all_columns(layout: &Arc<Layout>) -> Rows {
    Rows::new(Arc::clone(layout), &Vec::from_iter(0..layout.schema().fields().len())).unwrap()
}

/// A value as JSON, or else its bytes.
fn whole<'a>(record: &Record<'a, impl crate::rows::Headers<'a>>, decoder: &mut Decoder) -> Value {
    let mut rows = Rows::new(Arc::new(Layout::new(Values::Decoded(Type::Json))), &[0]).unwrap();
    match rows.push(record, decoder) {
        Pushed::Fits => normalized(&Node::parse(rows.finish().unwrap().column(0).as_string::<i32>().value(0)).unwrap()),
        _ => json!(record.value),
    }
}

/// Numbers become text without trailing zeros, JSON inside text is parsed, and null fields are omitted.
fn normalized(node: &Node) -> Value {
    match &node.value {
        Json::Null => Value::Null,
        Json::Bool(value) => json!(value),
        Json::Number(text) if text.contains('.') => json!(text.trim_end_matches('0').trim_end_matches('.')),
        Json::Number(text) => json!(text),
        Json::Text(text) => Node::parse(text).map_or_else(|_| json!(text), |node| normalized(&node)),
        Json::List(items) => items.iter().map(normalized).collect(),
        Json::Object(members) => {
            let members = members.iter().map(|(name, node)| (name.as_str(), normalized(node)));
            members.filter(|(_, value)| !value.is_null()).collect()
        }
    }
}

/// Normalized rows, in offset order.
fn as_json(batches: &[RecordBatch]) -> Vec<Value> {
    let mut rows = Vec::new();
    for batch in batches {
        let cells = Cells::of_batch(batch).unwrap();
        for row in 0..batch.num_rows() {
            let mut text = String::new();
            write_object(batch.schema_ref().fields(), &cells, row, &mut text);
            rows.push(normalized(&Node::parse(&text).unwrap()));
        }
    }
    rows.sort_by_key(|row| row["kafka_offset"].as_str().unwrap().parse::<u64>().unwrap());
    rows
}

fn assert_same(table: &[Value], log: &[Value]) {
    let comparable = |row: &Value| {
        let mut row = row.clone();
        row["kafka_error"] = json!(row["kafka_error"].is_null());
        row["kafka_value"] = json!(row["kafka_value"].is_null());
        row
    };
    assert_eq!(table.len(), log.len());
    for (table, log) in table.iter().zip(log) {
        assert_eq!(comparable(table), comparable(log), "{table} in the table, and {log} in the log");
    }
}

fn with_columns(values: Values) -> Values {
    fn retain(of: &mut Type) {
        match of {
            Type::List(inner) => retain(inner),
            Type::Struct(fields) => {
                fields.retain(|_, of| of.has_column());
                fields.values_mut().for_each(retain);
            }
            _ => {}
        }
    }
    let Values::Decoded(mut whole) = values else { return values };
    retain(&mut whole);
    Values::Decoded(whole)
}

fn record_of(fields: &[(&str, Value)]) -> Value {
    let fields = fields.iter().map(|(name, of)| json!({ "name": name, "type": of })).collect::<Vec<_>>();
    json!({ "type": "record", "name": "R", "fields": fields })
}

fn decimal(precision: u8, scale: u8) -> Value {
    json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale })
}

/// Each kind of JSON value, with examples.
const KINDS: [&[&str]; 7] = [
    &["1", "-7", "0", "null"],
    &["2.5", "0.125", "3", "12345678901.5"],
    &["9007199254740993", "18446744073709551616", "1.234567890123456789", "4294967296"],
    &[r#""x""#, r#""01067""#, r#""$date:2026-01-01""#],
    &["true", "false"],
    &["[1,2]", r#"[1,"x",null]"#, r#"[{"x":1}]"#, "[0.5]"],
    &[r#"{"x":1}"#, r#"{"x":"y","z":null}"#, r#"{"x":{"deep":0.5},"y":true}"#],
];

/// Types of Avro, each with a value.
fn avro_types(field: &str) -> Vec<(Value, &'static str)> {
    let inner = |of: &str| json!({ "type": "record", "name": field, "fields": [{ "name": "x", "type": of }] });
    let mut numbers = vec![
        (json!("int"), "7"),
        (json!("long"), "9007199254740993"),
        (decimal(10, 2), "1.50"),
        (decimal(20, 2), "123456789012345678.91"),
        (decimal(12, 4), "2.1234"),
        (json!("double"), "0.1"),
    ];
    match field {
        "a" => numbers,
        "b" => {
            numbers.extend([
                (json!("string"), r#""$x""#),
                (inner("int"), r#"{"x":1}"#),
                (inner("string"), r#"{"x":"y"}"#),
            ]);
            numbers.push((json!({ "type": "array", "items": "int" }), "[1]"));
            numbers
        }
        "raw" => vec![(json!("bytes"), r#""/wA=""#), (json!("string"), r#""abcd""#)],
        "real" => vec![(json!("float"), "0.5"), (json!("double"), r#""NaN""#)],
        "day" => vec![
            (json!({ "type": "int", "logicalType": "date" }), r#""2026-03-01""#),
            (json!({ "type": "long", "logicalType": "local-timestamp-millis" }), r#""2026-03-01T10:00:00""#),
            (json!({ "type": "long", "logicalType": "timestamp-millis" }), r#""2026-03-01T10:00:00Z""#),
            (json!("string"), r#""soon""#),
        ],
        _ => vec![(json!({ "type": "long", "logicalType": "timestamp-millis" }), r#""2026-03-01T10:00:00Z""#)],
    }
}

fn simulate(seed: u64) {
    let (mut topic, random) = (Topic::new(Mode::Append), Memory::failing(seed, 0));
    let draw = |bound: usize| random.state.lock().draw(bound as u64) as usize;
    let (has_avro, rewrites_one_in, mut examples) = (seed.is_multiple_of(2), [1, 1, 4][draw(3)], Vec::new());
    for phase in 0..5 {
        // Within a phase, the values of a field are mostly of one kind.
        let kinds = [draw(KINDS.len()), draw(KINDS.len()), draw(KINDS.len())];
        let is_undecoded = (phase == 0 || !has_avro) && draw(4) == 0;
        if has_avro && phase > 0 && draw(3) > 0 {
            let fields = ["a", "b", "raw", "real", "day", "at"].map(|name| {
                let mut types = avro_types(name);
                (name, types.swap_remove(draw(types.len())))
            });
            topic.register(&record_of(&fields.clone().map(|(name, (of, _))| (name, of))));
            examples.push(format!("{{{}}}", fields.map(|(name, (_, value))| format!(r#""{name}":{value}"#)).join(",")));
        }
        for _ in 0..=draw(4 + 3 * phase) {
            match draw(12) {
                0 => topic.log.push(None),
                1 if is_undecoded => topic.log.push(Some(vec![255, 1])),
                _ if is_undecoded => topic.produce(1, "hello"),
                1..6 if !examples.is_empty() => {
                    let version = draw(examples.len());
                    topic.produce_avro(version, &examples[version]);
                }
                _ => {
                    let mut members = vec![r#""at":1772359200000"#.to_owned()];
                    for (name, kind) in ["a", "b", "c"].into_iter().zip(kinds).filter(|_| draw(4) > 0) {
                        let values = KINDS[if draw(5) == 0 { draw(KINDS.len()) } else { kind }];
                        members.push(format!(r#""{name}":{}"#, values[draw(values.len())]));
                    }
                    topic.produce(1, &format!("{{{}}}", members.join(",")));
                }
            }
            if draw(6) == 0 {
                topic.append();
                if draw(rewrites_one_in) == 0 {
                    topic.evolve();
                }
            }
        }
        if phase % 2 == 1 {
            topic.check_query();
        }
    }
    topic.sync();
    topic.check_table();
    topic.check_values();
}

#[test]
fn the_table_and_the_log_agree_wherever_the_commits_fall() {
    let chosen = std::env::var("SEEDS").ok().and_then(|text| {
        let (first, end) = text.split_once("..")?;
        Some(first.parse().ok()?..end.parse().ok()?)
    });
    let failed = chosen.unwrap_or(0..SEEDS).filter(|seed| std::panic::catch_unwind(|| simulate(*seed)).is_err());
    let failed = failed.take(10).collect::<Vec<_>>();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}; run one with SEEDS=N..N+1");
}

#[test]
fn old_rows_get_the_defaults_of_later_fields_wherever_the_commits_fall() {
    // Each bit decides whether a step is followed by a rewrite.
    for (mode, rewrites) in (0..8).map(|bits| (Mode::Append, bits)).chain([(Mode::Debezium, 0)]) {
        let mut topic = Topic::new(mode);
        let steps = [
            (0, vec![r#"{"zip":1,"items":[{"x":1},{"x":2}]}"#]),
            (1, vec![r#"{"zip":"01","items":[{"x":1}],"unit":null}"#, r#"{"zip":"02","items":[],"unit":"CHF"}"#]),
            (2, vec![r#"{"zip":"03","items":[{"x":1,"day":"2026-03-01"}],"currency":null}"#]),
        ];
        for (version, rows) in steps {
            let day = json!({ "name": "day", "type": { "type": "int", "logicalType": "date" }, "default": 1 });
            let item_fields = [json!({ "name": "x", "type": "int" }), day];
            let item = json!({ "type": "record", "name": "I", "fields": item_fields[..=version / 2] });
            let zip = json!(if version == 0 { "int" } else { "string" });
            let mut row = record_of(&[("zip", zip), ("items", json!({ "type": "array", "items": item }))]);
            let name = if version == 1 { "unit" } else { "currency" };
            let mut unit = json!({ "name": name, "type": ["string", "null"], "default": "EUR" });
            if version == 2 {
                unit["aliases"] = json!(["unit"]);
            }
            row["fields"].as_array_mut().unwrap().extend((version > 0).then_some(unit));
            if mode == Mode::Debezium {
                row["name"] = json!("Row");
                row = record_of(&[("after", row), ("op", json!("string"))]);
            }
            topic.register(&row);
            if version > 0 {
                topic.apply_renames();
                topic.check_query();
            }
            for row in rows {
                let event = format!(r#"{{"after":{row},"op":"c"}}"#);
                topic.produce_avro(version, if mode == Mode::Debezium { &event } else { row });
            }
            topic.append();
            topic.check_query();
            if rewrites >> version & 1 == 1 {
                topic.evolve();
            }
        }
        topic.evolve();
        topic.check_table();
        assert_eq!(topic.column("currency"), [json!("EUR"), Value::Null, json!("CHF"), Value::Null]);
    }
}

#[test]
fn a_test_message_does_not_leave_a_table_undecoded() {
    let mut topic = Topic::new(Mode::Append);
    topic.produce(1, "hello");
    topic.sync();
    topic.produce(3, r#"{"amount":5}"#);
    topic.check_query();
    assert!(topic.sync());
    assert_eq!(topic.column("amount"), [Value::Null, json!("5"), json!("5"), json!("5")]);
    assert_eq!(topic.column("kafka_value")[0], tools_common::base64::encode(b"hello"));
}

#[test]
fn numbers_fit_text_and_are_numbers_again_if_they_prevail() {
    let mut topic = Topic::new(Mode::Append);
    topic.produce(1, r#"{"zip":10115}"#);
    topic.sync();
    topic.produce(1, r#"{"zip":"01067"}"#);
    assert!(!topic.sync(), "misfits do not outnumber the others yet");
    topic.produce(1, r#"{"zip":"01067"}"#);
    assert!(topic.sync());
    assert_eq!(topic.column("zip"), ["10115", "01067", "01067"]);
    assert!(topic.column("kafka_error").iter().all(Value::is_null));
    topic.produce(2, r#"{"zip":1}"#);
    assert!(topic.sync());
    assert_eq!(topic.column("zip")[..2], [json!("10115"), Value::Null]);
    assert_eq!(topic.column("kafka_value")[1], tools_common::base64::encode(br#"{"zip":"01067"}"#));
}

#[test]
fn a_value_without_fields_and_an_object_that_was_empty_get_fields() {
    let mut topic = Topic::new(Mode::Append);
    topic.register(&json!("bytes"));
    topic.produce_avro(0, r#""/wA=""#);
    topic.sync();
    for value in [r#"{"any":{},"list":[]}"#, r#"{"any":{"n":1},"list":"x"}"#, r#"{"list":"y"}"#] {
        topic.produce(1, value);
        topic.sync();
    }
    assert_eq!(topic.column("any")[1..3], [json!({}), json!({ "n": "1" })]);
    assert_eq!(topic.column("list")[2..], ["x", "y"]);
    assert_eq!(topic.column("kafka_value")[0], tools_common::base64::encode(br#"{"milena.rebuilt":"$bytes:/wA="}"#));
}

fn debezium_event(column: &Value, value: &str) -> String {
    let mut column = column.clone();
    column["field"] = json!("balance");
    let after = json!({ "type": "struct", "field": "after", "optional": true, "fields": [
        column,
        { "type": "bytes", "field": "raw" },
        { "type": "string", "field": "note", "optional": true, "default": "none" },
    ] });
    let schema = json!({ "type": "struct", "fields": [after, { "type": "string", "field": "op" }] });
    format!(r#"{{"schema":{schema},"payload":{{"after":{{"balance":{value},"raw":"/wA=","note":null}},"op":"c"}}}}"#)
}

fn connect_decimal(scale: u8) -> Value {
    let parameters = json!({ "scale": scale.to_string(), "connect.decimal.precision": "12" });
    json!({ "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": parameters })
}

#[test]
fn an_integer_column_widens_in_a_keyed_table_with_delete_files() {
    for wider in ["2.5", "18446744073709551616"] {
        let mut topic = Topic::new(Mode::Upsert);
        (1..=3).for_each(|n| topic.produce(1, &format!(r#"{{"n":{n}}}"#)));
        topic.sync();
        let table = topic.table();
        let file = finish(topic.process.manifests.files(&table)).unwrap().remove(0);
        let added = vec![(file.spec, finish(deletes::write(&table, &file, &RoaringBitmap::from([1]))).unwrap())];
        let change = Change { operation: Operation::Overwrite, added, begun: now(), ..Change::default() };
        assert!(topic.commit(&table, &change));
        topic.produce(1, &format!(r#"{{"n":{wider}}}"#));
        assert!(topic.sync(), "{wider}");
        assert_eq!(topic.column("n"), ["1", "3", wider]);
        assert!(topic.column("kafka_error").iter().all(Value::is_null));
    }
}

#[test]
fn a_keyed_table_follows_altered_columns_and_its_deleted_rows_stay_deleted() {
    let mut topic = Topic::new(Mode::Debezium);
    topic.produce(3, &debezium_event(&connect_decimal(2), r#""CfY=""#));
    topic.sync();
    let table = topic.table();
    let file = finish(topic.process.manifests.files(&table)).unwrap().remove(0);
    let deletes = finish(deletes::write(&table, &file, &RoaringBitmap::from([1]))).unwrap();
    let added = vec![(file.spec, deletes)];
    assert!(
        topic.commit(&table, &Change { operation: Operation::Overwrite, added, begun: now(), ..Change::default() })
    );
    for (column, value) in [(connect_decimal(4), r#""CfY=""#), (json!({ "type": "string" }), r#""free""#)] {
        topic.produce(1, &debezium_event(&column, value));
        assert!(topic.sync());
    }
    assert_eq!(topic.column("kafka_offset"), ["0", "2", "3", "4"]);
    assert_eq!(topic.column("balance"), ["25.5", "25.5", "0.255", "free"]);
    for row in topic.rows() {
        let others = json!(["raw", "note", "kafka_key_bytes", "kafka_error"].map(|name| &row[name]));
        assert_eq!(others, json!(["/wA=", null, "aw==", null]));
        assert_eq!(row["kafka_value"].is_null(), row["balance"] == "free", "numbers in text keep their original");
    }
    assert!(finish(topic.process.manifests.files(&topic.table())).unwrap().iter().all(|file| file.is_data()));
}

/// Makes it a table of an earlier release.
fn forget_sample(topic: &Topic) {
    let update = iceberg::TableUpdate::RemoveProperties { removals: vec![SAMPLE.to_owned()] };
    finish(topic.process.catalog.commit(&topic.table(), vec![update])).unwrap();
}

#[test]
fn the_saved_sample_is_bounded_and_a_corrupt_one_is_ignored() {
    let mut topic = Topic::new(Mode::Append);
    let members = |value: &str| (0..150).map(|key| format!(r#""k{key}":{value}"#)).collect::<Vec<_>>().join(",");
    topic.produce(1, &format!(r#"{{"{}":1,{}}}"#, "x".repeat(200_000), members(&format!("{{{}}}", members("1")))));
    let mut sample = Sample::new(&[]);
    sample.push(&topic.record(0), &mut Decoder::default());
    let saved = sample.save();
    assert!(saved.to_string().len() < 100_000);
    assert!(Sample::load(Mode::Append, &saved).is_some());
    for (key, value) in [("json", json!({ "lists": -1 })), ("declared", json!([{ "a": ["decimal", 99, 0] }, "long"]))] {
        let mut corrupt = saved.clone();
        corrupt[key] = value;
        assert!(Sample::load(Mode::Append, &corrupt).is_none());
    }
}
