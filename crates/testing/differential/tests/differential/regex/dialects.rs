//! The cases of each dialect. To cover more syntax, add a token.

use super::generator::{Case, Dialect, Generator};

const JAVA: Dialect = Dialect {
    atoms: r"A k é É 😀 1 - _ ␣ # ] } . \. \\ \- \< \t \n \r \f \a \e \x41 \x{1F600} \u00e9 \uD83D\uDE00 \d \D \w \W \s
        \S \h \H \v \V \pL \PL \p{Lu} \P{Ll} \p{IsL} \p{Nd} \p{Sc} \p{Alpha} \p{Lower} \P{Upper} \p{Punct} \p{Space}
        \p{Graph} \p{Print} \p{Blank} \p{Cntrl} \p{XDigit} \p{ASCII} \Q.\E \Qa+\E \1 \R [a-c&&b-d] [^\w&&[^a]]",
    members: r"a b A é 😀 a-c A-Z 0-9 à-ÿ - . ^ $ & ␣ \] \[ \\ \- \n \x41 \d \D \w \W \s \p{Lu} \P{L} \p{Alpha} [ab] [^b]
        [:alpha:] [a-c&&b-d] [\w&&[^a]] \Q-]\E",
    assertions: r"^ $ \A \z \Z \b \B (?i) (?-i) (?m) (?s) (?x) (?iu)",
    groups: "( ( (?: (?: (?<name> (?= (?! (?<= (?<! (?> (?i: (?s: (?m: (?-i:",
    quantifiers: "* * + + ? ? {2} {0} {1,} {0,2} *? +? ?? {1,2}? *+ ++ ?+ {1,2}+",
    // Java miscalculates the length of an unlimited lookbehind.
    lookbehind_quantifiers: "? {2} {0,2} ?? ?+",
    repeats_empty_groups: false,
    alphabet: "ABkc1-_ .\n\r\t\u{85}\u{a0}\u{2028}éÉ€😀",
};

/// Leaves out the differences that `security::pattern` documents.
fn without_known_differences(mut cases: Vec<Case>) -> Vec<Case> {
    for Case { pattern, texts } in &mut cases {
        if pattern.contains(r"\b") || pattern.contains(r"\B") {
            texts.retain(|text| text.chars().all(|c| c.is_ascii() || !c.is_alphanumeric()));
        }
        if pattern.contains("(?<=") || pattern.contains("(?<!") {
            texts.retain(|text| !text.contains('😀'));
        }
    }
    cases
}

pub(super) fn java() -> Vec<Case> {
    let mut generator = Generator::new(JAVA);
    let mut cases = generator.characters("… (?i)… (?iu)… (?s)… (?x)…");
    let frames = "(?s)….* (?s).….* (?s)..….* (?s).*… (?sm)….* (?sm).….* (?sm)..….* (?sm).*…";
    cases.extend(generator.positions(frames, "a \n\r\u{2028}"));
    cases.extend(generator.cases(2000, |generator| generator.pattern(2)));
    cases.extend(generator.cases(1000, Generator::jumble));
    // Without atomic groups, the order of empty iterations cannot change the verdict.
    let (groups, quantifiers) = ("( (?: (?= (?! (?<= (?<!", "* + ? {0,2} {1,} *? +?");
    let mut generator = Generator::new(Dialect { groups, quantifiers, repeats_empty_groups: true, ..JAVA });
    cases.extend(generator.cases(500, |generator| generator.pattern(2)));
    without_known_differences(cases)
}

pub(super) fn java_with_two_groups() -> Vec<Case> {
    // Java's replacements split surrogate pairs.
    let (groups, alphabet) = ("(?: (?: (?: (?= (?! (?<= (?<! (?>", "ABc1- \n\ré");
    let mut generator = Generator::new(Dialect { groups, alphabet, ..JAVA });
    let pattern = |generator: &mut Generator| format!("({})({}).*?", generator.pattern(1), generator.pattern(1));
    without_known_differences(generator.cases(1500, pattern))
}

const RE2J: Dialect = Dialect {
    atoms: r"A k s é ſ 1 - _ ] } { . \. \\ \- \< \t \a \v \x41 \x{4b} \x{212a} \101 \0 \1 \d \D \w \W \s \S \pL
        \PL \pN \p{Lu} \p{Ll} \P{Ll} \p{^Lu} \p{P} \p{S} \p{Latin} \p{Greek} \p{Common} \p{Any} \p{Alpha}
        \Q.\E \Qa+\E \y Ä ß σ 주 😁 \n \344 \x{d800} \pC \p{Cs} \p{Lo} \p{Zl} \p{Hangul} \p{Unknown} \p{greek}",
    members: r"a b A é a-c A-Z 0-9 c-a - . ^ & [ \] \\ \- \x41 \d \D \w \W \s \p{Lu} \P{L} [:alpha:] [:^digit:]
        [:upper:] [:punct:] [:word:] [:space:] [:none:] \b à-ÿ 가-힣 \n \p{Ll} \x{2000}-\x{10ffff} \x{d800}-\x{dfff}
        \x{2000}-\x{d7ff}\x{e000}-\x{ffff} \x{2000}-\x{dbff} \x{dc00}-\x{10ffff}",
    assertions: r"^ $ \A \z \b \B (?i) (?-i) (?m) (?s) (?U) (?m:^) (?m:$) (?m)^ (?m)(?-m)$",
    groups: "( ( ( (?: (?: (?: (?P<name> (?<name> (?i: (?-i: (?is-m: (?m: (?-s: (?=",
    quantifiers: "* * * + + + ? ? ? {2} {0} {1,} {0,2} *? +? ?? {1,2}? {,2} {01} {2,1} {1001} *+",
    lookbehind_quantifiers: "",
    repeats_empty_groups: true,
    alphabet: "ABKSks1-_.",
};

/// Topic names are ASCII, and have no line breaks.
pub(super) fn re2j_on_topics() -> Vec<Case> {
    let mut cases = re2j(RE2J.alphabet, "a-_");
    cases.iter_mut().for_each(|case| case.texts.retain(|text| text != "\n"));
    cases
}

/// RE2/J's tables are those of Unicode 6.0, so newer characters are left out.
pub(super) fn re2j_on_any_text() -> Vec<Case> {
    re2j("AKs1-\n\n\räÄéßẞſ\u{212a}Σσςж३€\u{378}\u{2028}\u{e000}주😁", "aä\n\r")
}

fn re2j(alphabet: &'static str, around_assertions: &str) -> Vec<Case> {
    let mut generator = Generator::new(Dialect { alphabet, ..RE2J });
    let mut cases = generator.characters("… (?i)… (?s)…");
    cases.extend(generator.positions("….* .….* .*… (?s).….* (?s)..….*", around_assertions));
    cases.extend(generator.cases(2500, |generator| generator.pattern(2)));
    cases.extend(generator.cases(2500, Generator::jumble));
    // RE2/J never finishes folding the case of a range that spans U+1C80.
    let may_span = |pattern: &str| ["-가", "-주", "-😁", r"-\x{2", r"-\x{d"].iter().any(|end| pattern.contains(end));
    cases.retain(|case| !(case.pattern.contains("(?i") && may_span(&case.pattern)));
    cases
}

const ECMASCRIPT: Dialect = Dialect {
    atoms: r"A k é 😀 1 - _ ␣ # & ~ < . \. \\ \/ \t \n \r \f \v \0 \cJ \x41 \u00e9 \u{1F600} \uD83D\uDE00 \uD83D \d
        \D \w \W \s \S \p{Lu} \P{Nd} \p{Cs} \p{gc=Sc} \p{Script=Hangul} \p{scx=Greek} \p{White_Space}
        \p{Emoji} \p{ASCII} \p{Any}",
    members: r"a b A é 😀 a-c A-Z 0-9 à-ÿ - . ^ $ && ~~ [ ( (?= \] \\ \- \b \n \x41 \d \D \w \W \s \S \p{Lu} \P{Nd}
        \uD800-\uDFFF \u0080-\uDBFF \uDC00-\uFFFF \uD800\uDC00-\uDBFF\uDFFF \uD800\uE000",
    assertions: r"^ ^ $ $ \b \B (?m:^) (?m:$) (?=) (?!) (?<![]) (?=[^])",
    groups: "( ( (?: (?: (?<name> (?= (?! (?<= (?<! (?s: (?m: (?-s:",
    quantifiers: "* * + + ? ? {2} {0} {1,} {0,2} *? +? ?? {1,2}?",
    lookbehind_quantifiers: "* + ? {2} {1,} *?",
    repeats_empty_groups: true,
    alphabet: "ABkc1-_ .\n\r\t\u{85}\u{a0}\u{2028}\u{feff}éÉ€α한😀",
};

/// Each name of a binary property that ECMA-262 allows, in its short form, and some categories.
const PROPERTIES: &str = "AHex Alpha Assigned Bidi_C Bidi_M CI Cased CWCF CWCM CWL CWT CWU Dash DI Dep Dia EComp EMod \
    EBase EPres ExtPict Ext Gr_Base Gr_Ext Hex IDSB IDST IDC IDS Ideo Join_C LOE Lower Math NChar Pat_Syn Pat_WS QMark \
    Radical RI STerm SD Term UIdeo Upper VS space XIDC XIDS L LC Letter M N P punct S Sc Z C Cf Cn Co cntrl digit \
    General_Category=Lt sc=Latn Script_Extensions=Han";

pub(super) fn ecmascript() -> Vec<Case> {
    let mut generator = Generator::new(ECMASCRIPT);
    // A lookahead selects the other engine.
    let mut cases = generator.characters("^…$ ^(?=…$) ^(?i:…)$ ^(?s:…)$");
    cases.extend(generator.positions("… ^… ^[^]… ^[^]{2}… …$", "aé\n\r\u{2028}"));
    let texts: Vec<_> = ECMASCRIPT.alphabet.chars().map(String::from).collect();
    let property = |name| Case { pattern: format!(r"\p{{{name}}}"), texts: texts.clone() };
    cases.extend(PROPERTIES.split(' ').map(property));
    cases.extend(generator.cases(1500, |generator| format!("^(?:{})$", generator.pattern(2))));
    cases.extend(generator.cases(1000, |generator| generator.pattern(2)));
    cases.extend(generator.cases(1000, Generator::jumble));
    cases
}
