//! Comparing two versions.

use super::*;

const MISSING: &str = "READER_FIELD_MISSING_DEFAULT_VALUE";

#[test]
fn a_change_reads_the_same_in_both_directions_and_breaks_as_in_java() {
    let of = |fields: &[&str]| record("R", fields);
    let one = |field: &str| of(&[field]);
    let symbols = |rest: &str| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let fixed = |rest: &str| format!("{{'type':'fixed','size':{rest}}}");
    let array = |items: &str| one(&format!("f {{'type':'array','items':{items}}}"));
    // The old and the new schema, the change, and the kinds with which it breaks backward and forward.
    for (old, new, what, kinds) in [
        (of(&[]), one("f 'int'"), "R.f is new and has no default", [MISSING, ""]),
        (of(&[]), one("f 'int','default':1"), "R.f is new and has a default", ["", ""]),
        (one("f 'int'"), of(&[]), "R.f was removed and had no default", ["", MISSING]),
        (one("f 'int'"), one("g 'int','aliases':['f']"), "R.g was renamed from f", ["", MISSING]),
        (one("f 'int'"), one("f 'long'"), "R.f was int, and is now long", ["", "TYPE_MISMATCH"]),
        (one("f 'string'"), one("f 'bytes'"), "R.f was string, and is now bytes", ["", ""]),
        (array("'double'"), array("'float'"), "R.f[] was double, and is now float", ["TYPE_MISMATCH", ""]),
        (one("f 'R'"), one("f ['null','R']"), "R.f can now be null", ["", "TYPE_MISMATCH"]),
        ("['null','int']".into(), "['null']".into(), "The value can no longer be int", ["MISSING_UNION_BRANCH", ""]),
        (one("f 'int'"), one("f 'int','default':1"), "R.f now has the default 1", ["", ""]),
        (one("f 'int'"), one("f 'int','doc':'d'"), "R.f has a different doc", ["", ""]),
        (of(&["f 'R'", "g 'R'"]), of(&["g 'R'", "f 'R'"]), "R has reordered fields", ["", ""]),
        (symbols("['A']"), symbols("['A','B']"), "E has the new symbol B", ["", "MISSING_ENUM_SYMBOLS"]),
        (symbols("['A','B'],'default':'A'"), symbols("['A'],'default':'A'"), "E no longer has the symbol B", ["", ""]),
        (fixed("1,'name':'F'"), fixed("2,'name':'F'"), "F changed size from 1 to 2 bytes", ["FIXED_SIZE_MISMATCH"; 2]),
        (fixed("1,'name':'a.F'"), fixed("1,'name':'b.F'"), "a.F was renamed to b.F", ["", ""]),
        (fixed("1,'name':'F'"), fixed("1,'name':'G','aliases':['F']"), "F was renamed to G", ["", "NAME_MISMATCH"]),
        (
            one("f 'int'"),
            one("f {'type':'int','logicalType':'date'}"),
            "R.f was int, and is now int (date), but old values are not converted",
            ["", ""],
        ),
    ] {
        for (direction, kind) in [Direction::Backward, Direction::Forward].into_iter().zip(kinds) {
            let changes = parse(&new).changes_since(&parse(&old), direction, Policy::Strict);
            let found = changes.iter().map(|change| (&*change.what, if change.breaks() { change.kind } else { "" }));
            assert_eq!(found.collect::<Vec<_>>(), [(what, kind)], "{direction:?}");
        }
    }
}

#[test]
fn a_change_within_a_branch_is_named() {
    let with = |fields: &[&str]| parse(&format!("['null',{}]", record("shop.Order", fields)));
    let (path, what) = ("Order.currency".to_owned(), "Order.currency is new and has no default".to_owned());
    let change = Change { path, kind: MISSING, what, helps: Some("Add a default".to_owned()) };
    assert_eq!(backward(&with(&["currency 'string'"]), &with(&[])), [change]);
}

#[test]
fn any_branch_with_the_short_name_may_read_a_record() {
    let old = parse(&record("a.R", &["next ['null','R']", "f 'int'"]));
    let breaks = |next: &str| {
        let unfit = record("a.R", &["f 'boolean'"]);
        let new = parse(&format!("[{unfit},{}]", record("b.R", &[&format!("next ['null','{next}']"), "f 'long'"])));
        backward(&new, &old).iter().any(Change::breaks)
    };
    assert!(!breaks("b.R"));
    assert!(breaks("a.R"));
}
