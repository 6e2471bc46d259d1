//! Generates patterns from the tokens of a dialect, and texts to try them on.

use fastrand::Rng;

pub(super) struct Case {
    pub(super) pattern: String,
    pub(super) texts: Vec<String>,
}

/// Whitespace separates the tokens of each list, and `␣` stands for a space.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    /// What matches one character.
    pub(super) atoms: &'static str,
    /// What can stand between brackets.
    pub(super) members: &'static str,
    /// What matches no character, such as anchors and flags.
    pub(super) assertions: &'static str,
    /// What opens a group.
    pub(super) groups: &'static str,
    pub(super) quantifiers: &'static str,
    /// The quantifiers inside a lookbehind.
    pub(super) lookbehind_quantifiers: &'static str,
    /// Whether a group that can match the empty text may have a quantifier.
    pub(super) repeats_empty_groups: bool,
    /// The characters of texts, besides `a` and `b`.
    pub(super) alphabet: &'static str,
}

pub(super) struct Generator {
    dialect: Dialect,
    rng: Rng,
}

fn tokens(list: &str) -> impl Iterator<Item = String> {
    list.split_whitespace().map(|token| token.replace('␣', " "))
}

impl Generator {
    pub(super) fn new(dialect: Dialect) -> Self {
        Self { dialect, rng: Rng::with_seed(std::env::var("REGEX_SEED").map_or(1, |seed| seed.parse().unwrap())) }
    }

    fn pick(&mut self, list: &str) -> String {
        self.rng.choice(tokens(list).collect::<Vec<_>>()).unwrap()
    }

    /// Each atom and each member in each of the `frames`, where `…` stands for it, on each character.
    pub(super) fn characters(&self, frames: &str) -> Vec<Case> {
        let Dialect { atoms, members, alphabet, .. } = self.dialect;
        let texts: Vec<_> = ('\0'..='\x7f').chain(alphabet.chars()).map(String::from).collect();
        let classes = tokens(members).flat_map(|member| [format!("[{member}]"), format!("[^{member}]")]);
        let framed = |atom: String| tokens(frames).map(move |frame| frame.replace('…', &atom));
        tokens(atoms).chain(classes).flat_map(framed).map(|pattern| Case { pattern, texts: texts.clone() }).collect()
    }

    /// Each of the assertions in each of the `frames`, at each position of all short texts.
    pub(super) fn positions(&self, frames: &str, alphabet: &str) -> Vec<Case> {
        let texts = all_texts(alphabet, 3);
        let framed = |assertion: String| tokens(frames).map(move |frame| frame.replace('…', &assertion));
        tokens(self.dialect.assertions).flat_map(framed).map(|pattern| Case { pattern, texts: texts.clone() }).collect()
    }

    pub(super) fn cases(&mut self, count: usize, pattern: impl Fn(&mut Self) -> String) -> Vec<Case> {
        let alphabet: Vec<_> = self.dialect.alphabet.chars().collect();
        let mut case = || {
            let mut texts = all_texts("ab", 3);
            texts.extend((0..30).map(|_| self.text(&alphabet)));
            Case { pattern: pattern(self), texts }
        };
        (0..count).map(|_| case()).collect()
    }

    fn text(&mut self, alphabet: &[char]) -> String {
        let length = self.rng.usize(1..6);
        let mut character = || {
            let characters = if self.rng.bool() { &['a', 'b'] } else { alphabet };
            *self.rng.choice(characters).unwrap()
        };
        (0..length).map(|_| character()).collect()
    }

    /// Tokens in any order, which is often malformed.
    pub(super) fn jumble(&mut self) -> String {
        let Dialect { atoms, members, assertions, groups, quantifiers, .. } = self.dialect;
        let lists = [atoms, members, assertions, groups, quantifiers, "a b", "[ ] [^ ) ) | - { } , \\"];
        let count = self.rng.usize(1..6);
        let mut token = || {
            let list = self.rng.choice(lists).unwrap();
            self.pick(list)
        };
        (0..count).map(|_| token()).collect()
    }

    /// A pattern with at most `depth` levels of groups.
    pub(super) fn pattern(&mut self, depth: usize) -> String {
        self.alternatives(depth, self.dialect.quantifiers).text
    }

    fn alternatives(&mut self, depth: usize, quantifiers: &'static str) -> Part {
        let (mut texts, mut can_be_empty) = (Vec::new(), false);
        for _ in 0..self.rng.choice([1, 1, 1, 2, 3]).unwrap() {
            let length = self.rng.choice([0, 1, 1, 1, 2, 2, 2, 3]).unwrap();
            let terms: Vec<_> = (0..length).map(|_| self.term(depth, quantifiers)).collect();
            can_be_empty |= terms.iter().all(|term| term.can_be_empty);
            texts.push(terms.into_iter().map(|term| term.text).collect::<String>());
        }
        Part { text: texts.join("|"), can_be_empty }
    }

    fn term(&mut self, depth: usize, quantifiers: &'static str) -> Part {
        let Dialect { atoms, members, assertions, repeats_empty_groups, .. } = self.dialect;
        let character = |text| Part { text, can_be_empty: false };
        let mut part = match self.rng.u8(0..10) {
            0 => return Part { text: self.pick(assertions), can_be_empty: true },
            1 => character(self.pick(atoms)),
            2 => {
                let members: String = (0..self.rng.usize(1..4)).map(|_| self.pick(members)).collect();
                character(format!("{}{members}]", self.pick("[ [ [^")))
            }
            3..=5 if depth > 0 => self.group(depth - 1, quantifiers),
            _ => character(self.pick("a a b b .")),
        };
        if self.rng.u8(0..5) < 2 && (repeats_empty_groups || !part.can_be_empty) {
            let quantifier = self.pick(quantifiers);
            part.can_be_empty |= quantifier.starts_with(['*', '?']) || quantifier.starts_with("{0");
            part.text += &quantifier;
        }
        part
    }

    fn group(&mut self, depth: usize, quantifiers: &'static str) -> Part {
        // Names must be unique.
        let opening = self.pick(self.dialect.groups).replace("name", &format!("n{}", self.rng.u32(..)));
        let is_lookaround = opening.ends_with(['=', '!']);
        let is_lookbehind = is_lookaround && opening.contains('<');
        let inner =
            self.alternatives(depth, if is_lookbehind { self.dialect.lookbehind_quantifiers } else { quantifiers });
        Part { text: format!("{opening}{})", inner.text), can_be_empty: inner.can_be_empty || is_lookaround }
    }
}

struct Part {
    text: String,
    can_be_empty: bool,
}

fn all_texts(alphabet: &str, length_max: usize) -> Vec<String> {
    let shorter = if length_max == 0 { Vec::new() } else { all_texts(alphabet, length_max - 1) };
    let longer = shorter.iter().flat_map(|text| alphabet.chars().map(move |last| format!("{text}{last}")));
    [String::new()].into_iter().chain(longer).collect()
}
