//! Expressions mean what they mean in Apache Kafka. The results are those of RE2/J 1.8.

use super::*;

/// Whether the whole name matches, or why there is no answer.
fn matches(expression: &str, name: &str) -> Result<bool, PatternError> {
    Pattern::for_topics(expression)?.matcher().matches(name)
}

#[test]
fn the_whole_name_has_to_match() {
    for expression in ["orders", "^orders$", "(?i)ORDERS", "o.*|x", "ord|orders", r"\Aorders\z", "orders|"] {
        assert_eq!(matches(expression, "orders"), Ok(true), "{expression}");
        assert_eq!(matches(expression, "my-orders"), Ok(false), "{expression}");
    }
    assert_eq!(matches("order", "orders"), Ok(false));
    assert_eq!(matches("", ""), Ok(true));
}

#[test]
fn what_only_re2_accepts_works() {
    for (expression, name) in [
        (r"\Qorders.eu\E", "orders.eu"),
        (r"\Qorders.eu", "orders.eu"),
        (r"[\w-.]+", "a-b.c_d"),
        ("{a}", "{a}"),
        ("a{,5}", "a{,5}"),
        (r"\123", "S"),
        ("[a&&b]", "&"),
        ("[[ab]c]", "[c]"),
        ("[]a]", "]"),
        (r"\<a\>", "<a>"),
        (r"\x{2d}\x2e", "-."),
        (r"\pL[[:digit:]]\P{Greek}", "a1-"),
        ("(?P<name>a)(?i:b)(?-i)b", "aBb"),
    ] {
        assert_eq!(matches(expression, name), Ok(true), "{expression}");
    }
    assert_eq!(matches(r"\Qorders.eu\E", "orders-eu"), Ok(false));
    assert_eq!(matches(r"\<a\>", "a"), Ok(false));
}

#[test]
fn what_re2_refuses_is_refused_with_its_reason() {
    for (expression, reason) in [
        ("a++", "invalid nested repetition operator"),
        ("a**", "invalid nested repetition operator"),
        ("x{2,1001}", "invalid repeat count"),
        ("x{2,1}", "invalid repeat count"),
        ("(?x)a", "invalid or unsupported Perl syntax"),
        ("(?=a)", "invalid or unsupported Perl syntax"),
        (r"\p{Alphabetic}", "invalid character class range"),
        ("[b-a]", "invalid character class range"),
        (r"\u0061", "invalid escape sequence"),
        (r"\1", "invalid escape sequence"),
        ("[", "missing closing ]"),
        ("[]", "missing closing ]"),
        ("(a", "missing closing )"),
        ("a)", "unexpected )"),
        ("*", "missing argument to repetition operator"),
        ("a|*", "missing argument to repetition operator"),
        (r"a\", "trailing backslash at end of expression"),
        ("(?P<a-b>x)", "invalid named capture"),
        ("(?P<a>x)(?P<a>y)", "duplicate capture group name"),
    ] {
        assert_eq!(matches(expression, "").map_err(|error| error.to_string()), Err(reason.to_owned()), "{expression}");
    }
}

#[test]
fn large_expressions_cost_little() {
    let too_large = Err(PatternError::TooLarge);
    assert_eq!(matches("(a{1000}){1000}", "a"), too_large);
    assert_eq!(matches("((a{1000}){1000}){1000}", "a"), too_large);
    for closing in [")*", "|b)"] {
        let nested = |depth| "(a".repeat(depth) + &closing.repeat(depth);
        assert_eq!(matches(&nested(250), "c"), Ok(false));
        assert_eq!(matches(&nested(251), "c"), too_large);
        assert_eq!(matches(&nested(5_000), "c"), too_large);
    }
    assert_eq!(matches(&format!("a{}", "(?i)*".repeat(300)), "a"), too_large);
    assert_eq!(matches(&("(".repeat(99) + "a" + &"b)*".repeat(99)), ""), Ok(true));
    assert_eq!(matches(&("(".repeat(30_000) + "a" + &")".repeat(30_000)), "a"), Ok(true));
    // Backtracking would take longer than the universe exists.
    let name = "a".repeat(249);
    assert_eq!(matches("(a|a)*(a*)*b", &name), Ok(false));
    assert_eq!(matches(".*a.{16}", &name), Ok(true));
}

#[test]
fn a_list_of_many_names_is_not_too_large() {
    let names: Vec<String> = (0..1_000).map(|number| format!("department.orders-{number}")).collect();
    let pattern = Pattern::for_topics(&names.join("|")).unwrap();
    let mut matcher = pattern.matcher();
    assert!(names.iter().all(|name| matcher.matches(name) == Ok(true)));
    assert_eq!(matcher.matches("department.orders-1000"), Ok(false));
}

fn matches_text(expression: &str, text: &str) -> Result<bool, PatternError> {
    Pattern::for_any_text(expression)?.matcher().matches(text)
}

#[test]
fn transactional_ids_can_have_any_characters() {
    for (expression, matching, other) in [
        (".*", "zahlung-ä", "a\nb"),
        ("..-1", "주문-1", "주-1"),
        (r"[가-힣]\p{Hangul}\W", "주문ä", "주aä"),
        (r"\p{Lu}\PL", "Ä€", "ä€"),
        ("(?i)ä[σ]k", "Äς\u{212a}", "aσk"),
        ("(?s:.).", "\nä", "\n\n"),
        (r"(?m:a$\n^)b$\n?", "a\nb", "a\nb\n"),
        (r"[^\x00-\x{d7ff}\x{e000}-\x{ffff}]|\x{d800}", "😁", "\u{e000}"),
    ] {
        assert_eq!(matches_text(expression, matching), Ok(true), "{expression}");
        assert_eq!(matches_text(expression, other), Ok(false), "{expression}");
    }
}

#[test]
fn unicode_classes_are_limited_but_cost_topic_names_nothing() {
    assert_eq!(matches_text(r"\pL{1,255}", "ä"), Ok(true));
    // The last two compile to almost nothing, so only the limit on parsing stops them.
    for expression in [
        r"\pL{0,1000}".to_owned(),
        format!("[{}]", r"\pL".repeat(10_000)),
        format!("(?i)[{}]", "a-\u{10ffff}".repeat(5_000)),
    ] {
        assert_eq!(matches_text(&expression, "a"), Err(PatternError::TooLarge));
        assert_eq!(matches(&expression, "a"), Ok(true));
    }
}
