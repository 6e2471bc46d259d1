//! Finds the known name that is most similar to an unknown one.
//!
//! A file may have thousands of unknown names, so cheap checks rule out most known names before any distance is
//! computed.

use protocol::sorted::SortedMap;
use strsim::levenshtein;

/// The known names.
pub(super) struct Spellings {
    /// Each name with its [`pairs`].
    names: Vec<(&'static str, u128)>,
    by_letters: SortedMap<String, &'static str>,
}

impl Spellings {
    pub(super) fn of(names: impl Iterator<Item = &'static str>) -> Self {
        let names: Vec<_> = names.map(|name| (name, pairs(name))).collect();
        let mut by_letters = SortedMap::new();
        for (name, _) in &names {
            by_letters.entry(letters(name)).or_insert(*name);
        }
        Self { names, by_letters }
    }

    /// The name that differs only in capitals and in the separators of its words.
    pub(super) fn with_same_letters(&self, name: &str) -> Option<&'static str> {
        self.by_letters.get(&letters(name)).copied()
    }

    /// The nearest name, if its distance is at most `tolerated`.
    pub(super) fn within(&self, name: &str, tolerated: usize) -> Option<&'static str> {
        let own = pairs(name);
        // An edit changes the length by one at most, and destroys at most two pairs.
        let may_be_near = |(known, its): &&(&str, u128)| {
            known.len().abs_diff(name.len()) <= tolerated
                && (own & !its).count_ones() as usize <= 2 * tolerated
                && (its & !own).count_ones() as usize <= 2 * tolerated
        };
        let near = self.names.iter().filter(may_be_near).map(|(known, _)| (levenshtein(name, known), *known)).min()?;
        (near.0 <= tolerated).then_some(near.1)
    }
}

fn letters(name: &str) -> String {
    name.to_ascii_lowercase().replace(['.', '_', '-', ' '], "")
}

/// A bit for each pair of neighbouring bytes. Different pairs may share a bit.
fn pairs(name: &str) -> u128 {
    let bit = |pair: &[u8]| 1_u128 << ((usize::from(pair[0]) * 37 + usize::from(pair[1])) % 127);
    name.as_bytes().windows(2).fold(0, |bits, pair| bits | bit(pair))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheap_checks_rule_out_no_name_that_is_near_enough() {
        let known = "log.retention.check.interval.ms";
        let spellings = Spellings::of([known].into_iter());
        for first in 0..known.len() {
            for second in first + 1..known.len() {
                let typed = format!("{}#{}{}", &known[..first], &known[first + 1..second], &known[second + 1..]);
                assert_eq!(spellings.within(&typed, 2), Some(known), "{typed}");
            }
        }
    }
}
