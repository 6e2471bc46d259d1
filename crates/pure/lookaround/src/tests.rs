//! The limits of a search. The dialects test what their patterns match.

use super::*;

const AMPLE: Limits = Limits { steps: usize::MAX, bytes: usize::MAX };

/// Compiles a pattern whose special groups are in Perl's syntax.
fn program(pattern: &str) -> Program {
    let mut translated = pattern.to_owned();
    for special in Special::ALL {
        let opening = format!("({}", special.marker());
        while let Some(at) = translated.find(&opening) {
            translated.replace_range(at..at + opening.len(), &special.opening(at));
        }
    }
    Program::new(&translated, 8 << 20).unwrap()
}

#[test]
fn a_lookaround_of_limited_length_takes_constant_time() {
    let text = "a".repeat(10_000);
    for pattern in ["(?:a(?<!bb))*", "(?:(?!b{1000})a)*", "(?=(?:a+)+$)a*"] {
        let limits = Limits { steps: 20 * text.len(), ..AMPLE };
        assert_eq!(program(pattern).search(&text, limits).matches_all(), Ok(true), "{pattern}");
    }
}

#[test]
fn a_search_stops_at_either_limit() {
    let (program, text) = (program("(?:(?=a*$)a)*"), "a".repeat(200));
    let matches = |limits| program.search(&text, limits).matches_all();
    assert_eq!(matches(AMPLE), Ok(true));
    assert_eq!(matches(Limits { steps: 10_000, ..AMPLE }), Err(Exhausted));
    assert_eq!(matches(Limits { bytes: 1000, ..AMPLE }), Err(Exhausted));
}

#[test]
fn untried_alternatives_take_no_memory() {
    let program = program(&format!("(?:a{})*", "|b+".repeat(1000)));
    assert_eq!(program.search(&"a".repeat(1000), Limits { bytes: 1 << 20, ..AMPLE }).matches_all(), Ok(true));
}

#[test]
fn a_search_is_charged_for_the_groups_that_it_never_reaches() {
    let program = program(&format!("x{}", "(a)".repeat(800)));
    let mut search = program.search("", AMPLE);
    assert_eq!((search.find(0), search.steps() >= 100), (Ok(None), true));
}

#[test]
fn the_captures_of_a_lookahead_last_as_long_as_its_path() {
    let program = program("(?=(?P<first>a))ab|(?=(?P<second>a))ac");
    let mut search = program.search("ac", AMPLE);
    assert_eq!(search.find(0), Ok(Some(0..2)));
    assert_eq!((search.group("first"), search.group("second")), (None, Some("a")));
}

#[test]
fn the_deepest_nesting_fits_the_stack() {
    let nested =
        |depth| (0..depth).map(|serial| Special::Ahead.opening(serial)).collect::<String>() + &")".repeat(depth);
    assert_eq!(Program::new(&nested(250), 1 << 20).unwrap().search("", AMPLE).matches_all(), Ok(true));
    assert!(Program::new(&nested(251), 1 << 20).is_err());
}
