//! What patterns match, and when they cannot be checked. The check `differential` compares many more with Node.js.

use super::*;

fn quoted(text: &str) -> String {
    let mut out = String::new();
    crate::json::write_text(text, &mut out);
    out
}

fn check(pattern: &str, text: &str) -> Result<(), String> {
    let pattern = format!("{{'pattern':{}}}", quoted(pattern));
    let checked = encode(&schema(&pattern), &quoted(text)).map(drop).map_err(|unfit| unfit.why);
    // `not` must not turn a failed check into a valid record.
    let opposite = encode(&schema(&format!("{{'not':{pattern}}}")), &quoted(text));
    assert_eq!(opposite.is_ok(), checked.as_ref().is_err_and(|why| why.starts_with("expected")), "{pattern}");
    checked
}

#[test]
fn each_pattern_matches_one_text_and_not_another() {
    for (pattern, matching, other) in [
        (r"^(?!\.?$)\d*\.?\d*$", "12.50", "."),
        (r"^(?=.*\d)(?=.*[a-z]).{4,}$", "1abc", "abcd"),
        (r"(?<=\$)\d", "a $1", "a 1"),
        (r"(?<!^a+)b", "cab", "aab"),
        (r"(?!^a)\w", "ab", "a"),
        (r"^(?<_0_1>a)(?=b)", "ab", "b"),
        (r"^[(?=]\(?=$", "?=", "a="),
        (r"^[\p{L} ]{1,128}$", "a é", "1"),
        (r"^.{1,4096}$", "a", ""),
        (r"^\p{Script=Hangul}+$", "한글", "ab"),
        (r"^\p{Alpha}\p{Emoji}$", "a😀", "ab"),
        (r"^[^\ud800-\udfff]\ud83d\ude00$", "a😀", "ab"),
        (r"^(?s:.).$", "\na", "a\n"),
        (r"(?m:^b$)", "a\rb\u{2028}", "ab"),
        (r"(?i)^(?P<word>a)\pL{2}\012$", "Abc\n", "Ab\n"),
    ] {
        assert_eq!(check(pattern, matching), Ok(()), "{pattern}");
        assert!(check(pattern, other).unwrap_err().starts_with("expected a string that matches"), "{pattern}");
    }
}

#[test]
fn a_pattern_that_cannot_be_checked_reports_the_cause() {
    for (pattern, cause) in [
        (r"(a)\1", "has a backreference"),
        (r"(?<x>a)(?=\k<x>)", "has a backreference"),
        ("(a", "is malformed"),
        ("(?=a", "is malformed"),
        (r"\p{Klingon}", "is malformed"),
        ("(a{1000}){1000}", "is too large"),
        ("(?=a{1000}){1000}", "is too large"),
        ("(?=.*b)", "takes too many steps"),
    ] {
        let why = check(pattern, &"a".repeat(5000)).unwrap_err();
        assert!(why.starts_with(&format!("cannot be checked: the pattern {pattern} {cause}")), "{why}");
    }
}

#[test]
fn lookaround_works_in_long_texts() {
    assert_eq!(check(r"^(?!\s*$)(?!.*<).*(?<!\.)$", &"word ".repeat(40_000)), Ok(()));
}

#[test]
fn the_searches_in_a_record_share_its_work_limit() {
    let schema = schema("{'items':{'pattern':'(?=.*b)|$'}}");
    let texts = |count| format!("[{}]", vec![format!("'{}'", "a".repeat(300)); count].join(","));
    assert_eq!(encode(&schema, &texts(2)).err(), None);
    assert!(encode(&schema, &texts(200)).unwrap_err().why.ends_with("takes too many steps"));
}

#[test]
fn lookaround_selects_the_properties_that_are_compared() {
    let reader = schema("{'patternProperties':{'^(?!x-)':{'type':'integer'}}}");
    let writer =
        |name| schema(&format!("{{'properties':{{'{name}':{{'type':'null'}}}},'additionalProperties':false}}"));
    let breaks = |name| backward(&writer(name), &reader).iter().any(Change::breaks);
    assert!(!breaks("x-a") && breaks("a"));
}
