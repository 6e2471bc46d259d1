//! Sets of characters.
//!
//! The Unicode tables are those of `regex-syntax`, which also know the characters that are newer than RE2/J's.

use std::sync::LazyLock;

use protocol::sorted::SortedMap;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

use super::PatternError;

/// How many ranges the sets of one expression may process. Three bytes, `\pL`, stand for hundreds.
const MOST_WORK: usize = 1 << 20;

const POSIX_NAMES: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
/// The categories and scripts of RE2/J, which rejects the other names that `regex-syntax` knows.
const UNICODE_NAMES: &str = "Any Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese \
    Buhid C Canadian_Aboriginal Carian Cc Cf Cham Cherokee Co Common Coptic Cs Cuneiform Cypriot Cyrillic Deseret \
    Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo \
    Hebrew Hiragana Imperial_Aramaic Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada \
    Katakana Kayah_Li Kharoshthi Khmer L Lao Latin Lepcha Limbu Linear_B Lisu Ll Lm Lo Lt Lu Lycian Lydian M Malayalam \
    Mandaic Mc Me Meetei_Mayek Mn Mongolian Myanmar N Nd New_Tai_Lue Nko Nl No Ogham Ol_Chiki Old_Italic Old_Persian \
    Old_South_Arabian Old_Turkic Oriya Osmanya P Pc Pd Pe Pf Phags_Pa Phoenician Pi Po Ps Rejang Runic S Samaritan \
    Saurashtra Sc Shavian Sinhala Sk Sm So Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet \
    Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Unknown Vai Yi Z Zl Zp Zs";

/// A named class, and the same if case is ignored.
type Named = [ClassUnicode; 2];

static POSIX: LazyLock<SortedMap<&str, Named>> =
    LazyLock::new(|| POSIX_NAMES.split(' ').map(|name| (name, named(&format!("[[:{name}:]]")))).collect());
/// Unlike `[:space:]`, `\s` lacks the vertical tab.
static SPACE: LazyLock<Named> = LazyLock::new(|| named(r"[\t\n\f\r ]"));
static UNICODE: LazyLock<SortedMap<&str, Named>> = LazyLock::new(|| {
    let class = |name| match name {
        "Cs" => [ClassUnicode::empty(), ClassUnicode::empty()],
        // The classes of RE2/J never contain unassigned code points.
        "Unknown" => named(r"\p{Co}"),
        "C" => named(r"[\pC--\p{Cn}]"),
        // RE2/J knows the other cases of only these lowercase letters.
        "Ll" => [parse(r"\p{Ll}"), parse(r"\p{Ll}|(?i:[ksßåǆǉǌǳβεθικμπρσφωṡ])")],
        _ => named(&format!(r"\p{{{name}}}")),
    };
    UNICODE_NAMES.split(' ').map(|name| (name, class(name))).collect()
});

/// The characters that have another case.
static CASED: LazyLock<ClassUnicode> = LazyLock::new(|| parse(r"\p{Changes_When_Casemapped}"));
/// The cases of ASCII letters, which include ſ and the Kelvin sign.
static CASED_ASCII: LazyLock<ClassUnicode> = LazyLock::new(|| parse("(?i)[a-z]"));

/// A constant class, in the syntax of `regex-syntax`.
fn parse(class: &str) -> ClassUnicode {
    match regex_syntax::parse(class).map(Hir::into_kind) {
        Ok(HirKind::Class(Class::Unicode(set))) => set,
        Ok(HirKind::Literal(one)) => {
            ClassUnicode::new(String::from_utf8_lossy(&one.0).chars().map(|one| ClassUnicodeRange::new(one, one)))
        }
        other => unreachable!("{class} is {other:?}"),
    }
}

fn named(class: &str) -> Named {
    let set = parse(class);
    let mut folded = other_cases(&set, &CASED);
    folded.union(&set);
    [set, folded]
}

/// All cases of the characters that are in both sets. Folding all of `set` would visit up to a million characters.
fn other_cases(set: &ClassUnicode, cased: &ClassUnicode) -> ClassUnicode {
    let mut cases = set.clone();
    cases.intersect(cased);
    cases.case_fold_simple();
    cases
}

/// The characters that the matched texts can contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alphabet {
    /// ASCII, and never a line break.
    TopicNames,
    Unicode,
}

/// Builds the sets of one expression. They contain only characters of the alphabet.
pub(super) struct Sets {
    all: ClassUnicode,
    cased: &'static ClassUnicode,
    /// `None` for ASCII, whose sets are always small.
    work_left: Option<usize>,
}

impl Sets {
    pub(super) fn new(alphabet: Alphabet) -> Self {
        let (last, cased, work_left) = match alphabet {
            Alphabet::TopicNames => ('\x7f', &*CASED_ASCII, None),
            Alphabet::Unicode => (char::MAX, &*CASED, Some(MOST_WORK)),
        };
        Self { all: ClassUnicode::new([ClassUnicodeRange::new('\0', last)]), cased, work_left }
    }

    fn spend(&mut self, work: usize) -> Result<(), PatternError> {
        if let Some(left) = &mut self.work_left {
            *left = left.checked_sub(work).ok_or(PatternError::TooLarge)?;
        }
        Ok(())
    }

    /// The characters of the alphabet that are in `set`, or with `negated`, those that are not.
    pub(super) fn select(&mut self, set: &ClassUnicode, negated: bool) -> Result<ClassUnicode, PatternError> {
        self.spend(set.ranges().len())?;
        let mut selected = self.all.clone();
        if negated {
            selected.difference(set);
        } else {
            selected.intersect(set);
        }
        Ok(selected)
    }

    pub(super) fn add(&mut self, set: &mut ClassUnicode, other: &ClassUnicode) -> Result<(), PatternError> {
        set.union(other);
        self.spend(set.ranges().len())
    }

    /// A range of code points, ends included. With `fold`, it includes the other cases of each letter.
    pub(super) fn range(&mut self, first: u32, last: u32, fold: bool) -> Result<ClassUnicode, PatternError> {
        // No text contains surrogates.
        let (first, last) = (char::from_u32(first).unwrap_or('\u{e000}'), char::from_u32(last).unwrap_or('\u{d7ff}'));
        let mut set = ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)));
        if fold {
            let cases = other_cases(&set, self.cased);
            self.spend(cases.iter().map(ClassUnicodeRange::len).sum())?;
            set.union(&cases);
        }
        self.select(&set, false)
    }

    /// `\d`, `\s` and `\w`, and in upper case everything else.
    pub(super) fn perl(&mut self, name: char, fold: bool) -> Result<Option<ClassUnicode>, PatternError> {
        let class = match name.to_ascii_lowercase() {
            'd' => POSIX.get("digit"),
            's' => Some(&*SPACE),
            'w' => POSIX.get("word"),
            _ => None,
        };
        class.map(|class| self.select(&class[usize::from(fold)], name.is_ascii_uppercase())).transpose()
    }

    /// `[:alpha:]`, by its name, which may begin with `^`.
    pub(super) fn posix(&mut self, name: &str, fold: bool) -> Result<ClassUnicode, PatternError> {
        self.look_up(&POSIX, name, fold, false)
    }

    /// `\p{Lu}`, or with `negated` `\P{Lu}`, by its name, which may begin with `^`.
    pub(super) fn unicode(&mut self, name: &str, fold: bool, negated: bool) -> Result<ClassUnicode, PatternError> {
        self.look_up(&UNICODE, name, fold, negated)
    }

    fn look_up(
        &mut self,
        classes: &SortedMap<&str, Named>,
        name: &str,
        fold: bool,
        negated: bool,
    ) -> Result<ClassUnicode, PatternError> {
        let (name, negated) = name.strip_prefix('^').map_or((name, negated), |name| (name, !negated));
        self.select(&classes.get(name).ok_or(PatternError::InvalidCharRange)?[usize::from(fold)], negated)
    }
}
