//! Sets of ASCII characters.

use regex_syntax::hir::{Class, ClassBytes, ClassBytesRange, Hir};

/// A set of ASCII characters; each has a bit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Set(pub u128);

/// Characters outside of ASCII that differ from an ASCII letter only by their case: ſ and the Kelvin sign.
const FOREIGN: [(u32, u8); 2] = [(0x17f, b's'), (0x212a, b'k')];

impl Set {
    /// Every character.
    pub(super) const ALL: Self = Self(u128::MAX);

    /// The characters for which `contains` is true.
    pub(super) fn of(contains: fn(&u8) -> bool) -> Self {
        Self((0..128u8).filter(contains).fold(0, |set, character| set | 1 << character))
    }

    /// A range of code points, ends included. With `fold`, it includes the other case of each letter.
    pub(super) fn range(first: u32, last: u32, fold: bool) -> Self {
        let up_to = |end: u32| if end >= 128 { u128::MAX } else { (1 << end) - 1 };
        let set = Self(up_to(last.saturating_add(1)) & !up_to(first));
        if !fold {
            return set;
        }
        let foreign = FOREIGN.iter().filter(|(code, _)| (first..=last).contains(code));
        foreign.fold(set, |set, (_, letter)| set.or(Self(1 << letter))).folded()
    }

    /// With the other case of each letter.
    pub(super) fn folded(self) -> Self {
        let letters = |first: u8| 0x03ff_ffff_u128 << first;
        let (upper, lower) = (self.0 & letters(b'A'), self.0 & letters(b'a'));
        Self(self.0 | upper << 32 | lower >> 32)
    }

    pub(super) const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) const fn not(self) -> Self {
        Self(!self.0)
    }

    /// As an expression that matches one of the characters.
    pub(super) fn to_hir(self) -> Hir {
        let characters = (0..128u8).filter(|character| self.0 >> character & 1 == 1);
        Hir::class(Class::Bytes(ClassBytes::new(
            characters.map(|character| ClassBytesRange::new(character, character)),
        )))
    }
}

/// `\d`, `\s` and `\w`, and in upper case everything else.
pub(super) fn perl(name: char) -> Option<Set> {
    let set = match name.to_ascii_lowercase() {
        'd' => Set::of(u8::is_ascii_digit),
        's' => Set::of(u8::is_ascii_whitespace),
        'w' => word(),
        _ => return None,
    };
    Some(if name.is_ascii_uppercase() { set.not() } else { set })
}

fn word() -> Set {
    Set::of(u8::is_ascii_alphanumeric).or(Set(1 << b'_'))
}

/// `[:alpha:]`, by its name, which may begin with `^`.
pub(super) fn posix(name: &str, fold: bool) -> Option<Set> {
    let (positive, negated) = name.strip_prefix('^').map_or((name, false), |name| (name, true));
    let set = match positive {
        "alnum" => Set::of(u8::is_ascii_alphanumeric),
        "alpha" => Set::of(u8::is_ascii_alphabetic),
        "ascii" => Set::ALL,
        "blank" => Set(1 << b' ' | 1 << b'\t'),
        "cntrl" => Set::of(u8::is_ascii_control),
        "digit" => Set::of(u8::is_ascii_digit),
        "graph" => Set::of(u8::is_ascii_graphic),
        "lower" => Set::of(u8::is_ascii_lowercase),
        "print" => Set::of(u8::is_ascii_graphic).or(Set(1 << b' ')),
        "punct" => Set::of(u8::is_ascii_punctuation),
        // Unlike `\s`, with the vertical tab.
        "space" => Set::of(u8::is_ascii_whitespace).or(Set(1 << 0x0b)),
        "upper" => Set::of(u8::is_ascii_uppercase),
        "word" => word(),
        "xdigit" => Set::of(u8::is_ascii_hexdigit),
        _ => return None,
    };
    let set = if fold { set.folded() } else { set };
    Some(if negated { set.not() } else { set })
}

/// `\p{Lu}`, by its name, which may begin with `^`.
pub(super) fn unicode(name: &str, fold: bool) -> Option<Set> {
    let (positive, negated) = name.strip_prefix('^').map_or((name, false), |name| (name, true));
    let characters = |characters: &str| Set(characters.bytes().fold(0, |set, character| set | 1 << character));
    let letters = Set::of(u8::is_ascii_alphabetic);
    let set = match positive {
        "Any" => Set::ALL,
        "L" | "Latin" => letters,
        "Common" => letters.not(),
        "Lu" if fold => letters,
        "Lu" => Set::of(u8::is_ascii_uppercase),
        // RE2/J knows only these two upper-case letters as variants of the lower-case ones.
        "Ll" if fold => Set::of(u8::is_ascii_lowercase).or(characters("KS")),
        "Ll" => Set::of(u8::is_ascii_lowercase),
        "N" | "Nd" => Set::of(u8::is_ascii_digit),
        "C" | "Cc" => Set::of(u8::is_ascii_control),
        "Z" | "Zs" => characters(" "),
        "P" => characters("!\"#%&'()*,-./:;?@[\\]_{}"),
        "Pc" => characters("_"),
        "Pd" => characters("-"),
        "Ps" => characters("([{"),
        "Pe" => characters(")]}"),
        "Po" => characters("!\"#%&'*,./:;?@\\"),
        "S" => characters("$+<=>^`|~"),
        "Sc" => characters("$"),
        "Sk" => characters("^`"),
        "Sm" => characters("+<=>|~"),
        _ if OTHERS.contains(&positive) => Set::default(),
        _ => return None,
    };
    Some(if negated { set.not() } else { set })
}

/// The categories and scripts of RE2/J without ASCII characters.
const OTHERS: &[&str] = &[
    "Arabic",
    "Armenian",
    "Avestan",
    "Balinese",
    "Bamum",
    "Batak",
    "Bengali",
    "Bopomofo",
    "Brahmi",
    "Braille",
    "Buginese",
    "Buhid",
    "Canadian_Aboriginal",
    "Carian",
    "Cf",
    "Cham",
    "Cherokee",
    "Co",
    "Coptic",
    "Cs",
    "Cuneiform",
    "Cypriot",
    "Cyrillic",
    "Deseret",
    "Devanagari",
    "Egyptian_Hieroglyphs",
    "Ethiopic",
    "Georgian",
    "Glagolitic",
    "Gothic",
    "Greek",
    "Gujarati",
    "Gurmukhi",
    "Han",
    "Hangul",
    "Hanunoo",
    "Hebrew",
    "Hiragana",
    "Imperial_Aramaic",
    "Inherited",
    "Inscriptional_Pahlavi",
    "Inscriptional_Parthian",
    "Javanese",
    "Kaithi",
    "Kannada",
    "Katakana",
    "Kayah_Li",
    "Kharoshthi",
    "Khmer",
    "Lao",
    "Lepcha",
    "Limbu",
    "Linear_B",
    "Lisu",
    "Lm",
    "Lo",
    "Lt",
    "Lycian",
    "Lydian",
    "M",
    "Malayalam",
    "Mandaic",
    "Mc",
    "Me",
    "Meetei_Mayek",
    "Mn",
    "Mongolian",
    "Myanmar",
    "New_Tai_Lue",
    "Nko",
    "Nl",
    "No",
    "Ogham",
    "Ol_Chiki",
    "Old_Italic",
    "Old_Persian",
    "Old_South_Arabian",
    "Old_Turkic",
    "Oriya",
    "Osmanya",
    "Pf",
    "Phags_Pa",
    "Phoenician",
    "Pi",
    "Rejang",
    "Runic",
    "Samaritan",
    "Saurashtra",
    "Shavian",
    "Sinhala",
    "So",
    "Sundanese",
    "Syloti_Nagri",
    "Syriac",
    "Tagalog",
    "Tagbanwa",
    "Tai_Le",
    "Tai_Tham",
    "Tai_Viet",
    "Tamil",
    "Telugu",
    "Thaana",
    "Thai",
    "Tibetan",
    "Tifinagh",
    "Ugaritic",
    "Unknown",
    "Vai",
    "Yi",
    "Zl",
    "Zp",
];
