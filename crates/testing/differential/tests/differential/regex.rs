//! The three dialects of regular expressions, on seeded random patterns. `REGEX_SEED` selects other patterns.

mod dialects;
mod generator;

use std::{collections::BTreeMap, process::Command};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use conformance::dependencies::RE2J;
use coordinator::pattern::{Pattern, PatternError};
use schema::{Format, Schema};
use security::mapping::Rules;

use self::generator::Case;
use crate::{Comparison, json_schema::is_valid, output, reference};

/// A result for each text of a case, or why the pattern is rejected.
type Outcome = Result<Vec<String>, String>;

/// Sends each case as a line of fields: the pattern, and then the texts. A response has `ok` and a result for each
/// text, or `error` and a message. Fields are in Base64, with tabs between them.
fn ask(command: &mut Command, cases: &[Case]) -> Vec<Outcome> {
    let request = |case: &Case| {
        let fields: Vec<_> = [&case.pattern].into_iter().chain(&case.texts).map(|it| STANDARD.encode(it)).collect();
        fields.join("\t") + "\n"
    };
    let response = |line: &str| {
        let mut fields = line.split('\t').map(|field| String::from_utf8(STANDARD.decode(field).unwrap()).unwrap());
        if fields.next().unwrap() == "ok" { Ok(fields.collect()) } else { Err(fields.collect()) }
    };
    let outcomes: Vec<_> =
        output(command, &cases.iter().map(request).collect::<String>()).lines().map(response).collect();
    assert_eq!(outcomes.len(), cases.len());
    outcomes
}

fn java(mode: &str) -> Command {
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]).arg(RE2J.install().unwrap().join("*"));
    java.arg(reference("Regex.java")).arg(mode);
    java
}

fn each_text(case: &Case, result: impl FnMut(&String) -> Result<bool, String>) -> Outcome {
    case.texts.iter().map(result).map(|result| result.map(|matches| matches.to_string())).collect()
}

/// `is_excused` gets Milena's outcome and the reference's, if at least one of them rejects the pattern.
fn compare(
    mut reference: Command,
    cases: &[Case],
    milena: impl Fn(&Case) -> Outcome,
    is_excused: impl Fn(&Outcome, &Outcome) -> bool,
) {
    let (mut comparison, mut tally) = (Comparison::default(), BTreeMap::<_, usize>::new());
    for (case, expected) in cases.iter().zip(ask(&mut reference, cases)) {
        let (actual, pattern) = (milena(case), &case.pattern);
        let (Ok(results), Ok(expected)) = (&actual, &expected) else {
            comparison.check(actual == expected || is_excused(&actual, &expected), || {
                format!("{pattern:?}: the error is {:?}, not {:?}", actual.as_ref().err(), expected.as_ref().err())
            });
            continue;
        };
        assert_eq!(expected.len(), case.texts.len());
        let wrong = (0..results.len()).find(|index| results[*index] != expected[*index]);
        comparison.check(wrong.is_none(), || {
            let [text, actual, expected] = [&case.texts, results, expected].map(|all| &all[wrong.unwrap()]);
            format!("{pattern:?} on {text:?}: {actual:?}, not {expected:?}")
        });
        *tally.entry(expected.iter().any(|result| *result != expected[0])).or_default() += 1;
    }
    comparison.finish(1000);
    assert!(tally[&true] > cases.len() / 3, "too few patterns distinguish between their texts: {tally:?}");
}

/// Milena accepts some malformed patterns, and configs may rely on that. The TLS guide lists what it rejects.
fn is_lenient_or_unsupported(actual: &Outcome, expected: &Outcome) -> bool {
    expected.is_err() || actual.as_ref().is_err_and(|why| why.contains("do not support"))
}

#[test]
#[ignore = "differential: needs Java"]
fn java_patterns_agree_with_java() {
    let milena = |case: &Case| {
        let pattern = security::pattern::Pattern::new(&case.pattern)?;
        each_text(case, |text| pattern.matches(text).map_err(|exhausted| exhausted.to_string()))
    };
    compare(java("matches"), &dialects::java(), milena, is_lenient_or_unsupported);
}

/// Unlike a match, a replacement depends on the order in which alternatives are tried.
#[test]
#[ignore = "differential: needs Java"]
fn mapping_rules_agree_with_java() {
    let milena = |case: &Case| {
        let rules = Rules::parse(&format!("RULE:{}/<$0|$1|$2>/", case.pattern)).map_err(|error| error.to_string())?;
        Ok(case.texts.iter().map(|text| rules.apply(text).unwrap_or_default()).collect())
    };
    compare(java("replace"), &dialects::java_with_two_groups(), milena, is_lenient_or_unsupported);
}

fn compare_with_re2j(compile: fn(&str) -> Result<Pattern, PatternError>, cases: &[Case]) {
    let milena = |case: &Case| {
        let pattern = compile(&case.pattern).map_err(|error| error.to_string())?;
        let mut matcher = pattern.matcher();
        each_text(case, |text| matcher.matches(text).map_err(|error| error.to_string()))
    };
    // RE2/J reports an unmatched parenthesis as an internal error.
    let is_excused = |actual: &Outcome, expected: &Outcome| {
        *actual == Err("unexpected )".to_owned()) && expected.as_ref().is_err_and(|why| why.ends_with("internal error"))
    };
    compare(java("re2j"), cases, milena, is_excused);
}

#[test]
#[ignore = "differential: needs Java"]
fn subscriptions_agree_with_re2j() {
    compare_with_re2j(Pattern::for_topics, &dialects::re2j_on_topics());
}

#[test]
#[ignore = "differential: needs Java"]
fn transactional_id_patterns_agree_with_re2j() {
    compare_with_re2j(Pattern::for_any_text, &dialects::re2j_on_any_text());
}

#[test]
#[ignore = "differential: needs Node.js"]
fn json_schema_patterns_agree_with_node() {
    let quoted = |text: &str| {
        let mut json = String::new();
        schema::json::write_text(text, &mut json);
        json
    };
    let milena = |case: &Case| {
        let schema = Schema::parse(Format::Json, &format!(r#"{{"pattern":{}}}"#, quoted(&case.pattern)), &[]).unwrap();
        each_text(case, |text| is_valid(&schema, &quoted(text)))
    };
    let is_excused = |actual: &Outcome, expected: &Outcome| {
        expected.is_err() || actual.as_ref().is_err_and(|why| why.contains("has a backreference"))
    };
    let mut node = Command::new("node");
    node.arg(reference("regex.cjs"));
    compare(node, &dialects::ecmascript(), milena, is_excused);
}
