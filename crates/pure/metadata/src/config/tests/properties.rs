use proptest::prelude::*;

use crate::config::properties::{MalformedEscape, Properties};

fn entries(text: &str) -> Vec<(String, String, Option<usize>)> {
    let properties = Properties::parse(text).expect("well-formed");
    properties.iter().map(|p| (p.key.clone(), p.value.clone(), p.line)).collect()
}

#[test]
fn a_file_is_read_as_java_reads_it() {
    let text = "\
# a comment\\
  ! another
node.id=1
  spaced  :  out \t\r
blank separated
listeners = PLAINTEXT://:9092,\\
   # no comment,\\
   CONTROLLER://:9093
a\\ key\\:=\\u00e9\\ud83d\\ude00\\n\\q
empty=
alone
double=1
double=2
backslash\\\\=end\\\\";
    let expected = [
        ("node.id", "1", 3),
        ("spaced", "out \t", 4),
        ("blank", "separated", 5),
        ("listeners", "PLAINTEXT://:9092,# no comment,CONTROLLER://:9093", 6),
        ("a key:", "é😀\nq", 9),
        ("empty", "", 10),
        ("alone", "", 11),
        ("double", "1", 12),
        ("double", "2", 13),
        ("backslash\\", "end\\", 14),
    ];
    let expected: Vec<_> = expected.map(|(k, v, line)| (k.to_owned(), v.to_owned(), Some(line))).into();
    assert_eq!(entries(text), expected);
    assert_eq!(Properties::parse(text).expect("well-formed").get("double"), Some("2"));
}

#[test]
fn a_malformed_escape_names_its_line() {
    for text in ["a=1\nb=\\u12", "a=1\nb=\\u12g4", "a=1\n\\u+123=x", "a=1\nb=\\u12é"] {
        assert_eq!(Properties::parse(text), Err(MalformedEscape { line: 2 }), "{text}");
    }
}

/// The values of `a` and `b`, and what Java reads in their place.
fn a_and_b(file: &[u8]) -> Vec<(String, Option<String>)> {
    let properties = Properties::read(file).expect("well-formed");
    let entries: Vec<_> = properties.iter().collect();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["a", "b"]);
    entries.iter().map(|entry| (entry.value.clone(), entry.in_java.clone())).collect()
}

#[test]
fn a_file_is_read_however_an_editor_saved_it() {
    let text = "# caf\u{e9}\na=1\nb=x \\\n  y\n";
    let expected = [("1".to_owned(), None), ("x y".to_owned(), None)];
    let windows = text.replace('\n', "\r\n");
    let marked = |mark: &[u8], units: fn(u16) -> [u8; 2]| {
        [mark.to_vec(), windows.encode_utf16().flat_map(units).collect()].concat()
    };
    let latin = |text: &str| text.chars().map(|c| c as u8).collect::<Vec<u8>>();
    for (how, file) in [
        ("UTF-8", text.into()),
        ("Windows' line ends", windows.clone().into()),
        ("an old Mac's line ends", text.replace('\n', "\r").into()),
        ("a byte-order mark", format!("\u{feff}{windows}").into()),
        ("Latin-1", latin(text)),
        ("UTF-16 as Windows writes it", marked(b"\xff\xfe", u16::to_le_bytes)),
        ("the other UTF-16", marked(b"\xfe\xff", u16::to_be_bytes)),
        ("UTF-16 without a mark", marked(b"", u16::to_le_bytes)),
        ("two files in one", "\u{feff}a=1\n\u{feff}b=x y".into()),
    ] {
        assert_eq!(a_and_b(&file), expected, "{how}");
    }
}

#[test]
fn where_java_reads_something_else_both_are_kept() {
    let both = |written: &str, in_java: &str| (written.to_owned(), Some(in_java.to_owned()));
    let one = |written: &str| (written.to_owned(), None);
    // Each line is decoded on its own: the second one was added in another encoding.
    let file = b"a=/data/donn\xc3\xa9es\nb=/data/donn\xe9es";
    assert_eq!(a_and_b(file), [both("/data/donn\u{e9}es", "/data/donn\u{c3}\u{a9}es"), one("/data/donn\u{e9}es")]);
    let file = b"a=\x93quoted\x94\nb=donn\\u00e9es";
    assert_eq!(a_and_b(file), [both("\u{201c}quoted\u{201d}", "\u{93}quoted\u{94}"), one("donn\u{e9}es")]);
}

proptest! {
    #[test]
    fn what_is_written_is_read_back(pairs in proptest::collection::btree_map(".+", ".*", 0..8)) {
        let mut properties = Properties::default();
        for (key, value) in &pairs {
            properties.set(key, value);
        }
        let text = properties.to_string();
        prop_assert!(text.is_ascii());
        let read = Properties::parse(&text).expect("we wrote it");
        prop_assert_eq!(read.iter().count(), pairs.len());
        for (key, value) in &pairs {
            prop_assert_eq!(read.get(key), Some(value.as_str()));
        }
    }

    #[test]
    fn no_text_makes_the_parser_panic(text in "[\\\\u0-9a-f=:#! \t\r\n\u{e9}]*") {
        let _ = Properties::parse(&text);
    }

    #[test]
    fn no_file_makes_the_parser_panic(file in proptest::collection::vec(any::<u8>(), 0..64)) {
        let _ = Properties::read(&file);
    }
}
