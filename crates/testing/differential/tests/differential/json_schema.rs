//! JSON Schema validation, for generated schemas and the official test suite.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use conformance::dependencies::{JSON_SCHEMA_SUITE, PYDANTIC, PYDANTIC_PREVIOUS, ZOD};
use schema::{
    Format, Schema,
    json::{Json, Node},
};

use crate::{Comparison, items, output, python, reference, text};

/// Milena's verdict on a JSON text, or why it has none.
pub(crate) fn is_valid(schema: &Schema, json: &str) -> Result<bool, String> {
    match schema.encode(&[], json, &mut Vec::new()) {
        Ok(()) => Ok(true),
        Err(unfit) if unfit.why.contains("cannot be checked") => Err(unfit.why),
        Err(_) => Ok(false),
    }
}

/// A group has the format of the official suite: a `description`, a `schema`, and `tests` with `data` and `valid`.
fn compare(comparison: &mut Comparison, source: &str, group: &Node, schema_text: &str) {
    let schema = Schema::parse(Format::Json, schema_text, &[]).map_err(|invalid| invalid.to_string());
    for test in items(group, "tests") {
        let data = test.get("data").unwrap().to_string();
        let expected = matches!(test.get("valid").unwrap().value, Json::Bool(true));
        let verdict = schema.clone().and_then(|schema| is_valid(&schema, &data));
        comparison.check(verdict == Ok(expected), || {
            format!("{source}, {}: {data} gives {verdict:?}, not {expected}", text(group, "description"))
        });
    }
}

fn compare_generated(source: &str, groups: &Node) {
    let mut comparison = Comparison::default();
    for group in groups.items().unwrap() {
        let is_valid = |test: &Node| matches!(test.get("valid").unwrap().value, Json::Bool(true));
        let tests = items(group, "tests");
        let has_both = tests.iter().any(is_valid) && !tests.iter().all(is_valid);
        assert!(has_both, "{} needs a valid and an invalid value", text(group, "description"));
        compare(&mut comparison, source, group, &group.get("schema").unwrap().to_string());
    }
    comparison.finish(2000);
}

#[test]
#[ignore = "differential: needs Python"]
fn the_schemas_of_pydantic_are_enforced() {
    compare_generated("Pydantic", &python(&PYDANTIC, "pydantic_schemas.py"));
    compare_generated("the previous Pydantic", &python(&PYDANTIC_PREVIOUS, "pydantic_schemas.py"));
}

#[test]
#[ignore = "differential: needs Node.js"]
fn the_schemas_of_zod_are_enforced() {
    let mut node = Command::new("node");
    node.arg(reference("zod_schemas.cjs")).arg(ZOD.install().unwrap().join("zod"));
    compare_generated("Zod", &Node::parse(&output(&mut node, "")).unwrap());
}

/// The suite's directory for each draft, and the draft's `$schema`.
const DRAFTS: [(&str, &str); 5] = [
    ("draft4", "http://json-schema.org/draft-04/schema#"),
    ("draft6", "http://json-schema.org/draft-06/schema#"),
    ("draft7", "http://json-schema.org/draft-07/schema#"),
    ("draft2019-09", "https://json-schema.org/draft/2019-09/schema"),
    ("draft2020-12", "https://json-schema.org/draft/2020-12/schema"),
];

/// The optional parts that Milena implements. Not every draft has all of them.
const OPTIONAL: [&str; 4] = ["bignum.json", "ecmascript-regex.json", "float-overflow.json", "non-bmp-regex.json"];

/// Milena fetches no documents, and does not include the meta-schemas.
fn needs_other_documents(schema: &str) -> bool {
    let has_custom_draft = schema.contains(r#""$schema":"http://localhost"#);
    let refers_to_draft =
        ["http", "https"].iter().any(|it| schema.contains(&format!(r#""$ref":"{it}://json-schema.org"#)));
    let is_remote = |name: &String| name.contains("localhost") || schema.contains("//localhost");
    has_custom_draft || refers_to_draft || Format::Json.imports(schema).is_ok_and(|names| names.iter().any(is_remote))
}

fn files(draft: &Path) -> Vec<PathBuf> {
    let required = fs::read_dir(draft).unwrap().map(|entry| entry.unwrap().path());
    required.chain(OPTIONAL.map(|name| draft.join("optional").join(name))).filter(|path| path.is_file()).collect()
}

#[test]
#[ignore = "differential: needs Python"]
fn the_official_test_suite_passes() {
    let (suite, mut comparison) = (JSON_SCHEMA_SUITE.install().unwrap().join("json/tests"), Comparison::default());
    for (draft, uri) in DRAFTS {
        for file in files(&suite.join(draft)) {
            let source = file.strip_prefix(&suite).unwrap().display().to_string();
            for group in Node::parse(&fs::read_to_string(&file).unwrap()).unwrap().items().unwrap() {
                let mut schema = group.get("schema").unwrap().clone();
                if let (None, Json::Object(members)) = (group.get("schema").unwrap().get("$schema"), &mut schema.value)
                {
                    members.push(("$schema".to_owned(), Node { at: 0, value: Json::Text(uri.to_owned()) }));
                }
                let schema = schema.to_string();
                if !needs_other_documents(&schema) {
                    compare(&mut comparison, &source, group, &schema);
                }
            }
        }
    }
    comparison.finish(4500);
}
