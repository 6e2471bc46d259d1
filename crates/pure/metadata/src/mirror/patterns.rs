//! The regular expressions with which a mirror selects topics, groups and principals.

use security::pattern::Pattern;

use crate::topic_name::{CLUSTER_METADATA, has_state_of_brokers};

/// Whether a mirror may copy this topic at all. The brokers' own topics make sense only in their cluster.
#[must_use]
pub fn can_be_mirrored(topic: &str) -> bool {
    !has_state_of_brokers(topic) && topic != CLUSTER_METADATA
}

/// A Java regular expression for whole names.
#[derive(Clone, Debug)]
pub struct Expression {
    text: String,
    pattern: Pattern,
}

impl Expression {
    fn new(text: &str) -> Result<Self, String> {
        let pattern = Pattern::new(text).map_err(|reason| format!("invalid pattern `{text}`: {reason}"))?;
        Ok(Self { text: text.to_owned(), pattern })
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.pattern.matches(name) == Ok(true)
    }

    /// Products keep their private state in topics that start with `__`, so `.*` does not select those.
    #[must_use]
    pub fn selects_topic(&self, topic: &str) -> bool {
        self.matches(topic) && (!topic.starts_with("__") || self.text.starts_with("__") && can_be_mirrored(topic))
    }

    /// The name that it spells out, if it does. People rarely escape the dots of such a name.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let name = self.text.replace(r"\.", ".").replace(r"\-", "-");
        name.chars().all(|it| is_literal(it) || it == '.').then_some(name)
    }

    /// A prefix of every name that matches.
    #[must_use]
    pub fn prefix(&self) -> String {
        let mut prefix = String::new();
        let mut rest = self.text.chars().filter(|_| !self.text.contains('|')).peekable();
        while let Some(character) = rest.next() {
            let escaped = (character == '\\').then(|| rest.next_if(|it| ".-".contains(*it))).flatten();
            let is_optional = rest.peek().is_some_and(|it| "*?{".contains(*it));
            match escaped.or(Some(character).filter(|it| is_literal(*it))) {
                Some(literal) if !is_optional => prefix.push(literal),
                _ => break,
            }
        }
        prefix
    }

    /// A name with which to test whether the source's ACLs hide matches.
    #[must_use]
    pub fn probe(&self) -> String {
        self.name().unwrap_or_else(|| self.prefix() + "milena-mirror-probe")
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

fn is_literal(character: char) -> bool {
    character.is_alphanumeric() || "_-:".contains(character)
}

/// A comma-separated list of expressions. An empty list matches nothing.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Patterns {
    text: String,
    expressions: Vec<Expression>,
}

impl Patterns {
    /// Commas inside brackets, braces or parentheses, or after a backslash, belong to their expression.
    ///
    /// # Errors
    /// An expression is invalid or too large.
    pub fn new(text: &str) -> Result<Self, String> {
        Ok(Self { text: text.to_owned(), expressions: split(text).map(Expression::new).collect::<Result<_, _>>()? })
    }

    pub fn iter(&self) -> impl Iterator<Item = &Expression> {
        self.expressions.iter()
    }

    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.iter().any(|expression| expression.matches(name))
    }

    /// Like [`Self::matches`], but true if a search takes too many steps, so that an exclusion fails closed.
    #[must_use]
    pub fn may_match(&self, name: &str) -> bool {
        self.iter().any(|expression| expression.pattern.matches(name) != Ok(false))
    }

    /// See [`Expression::selects_topic`].
    #[must_use]
    pub fn selects_topic(&self, topic: &str) -> bool {
        self.iter().any(|expression| expression.selects_topic(topic))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.expressions.is_empty()
    }

    /// The text of a list with the expressions of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> String {
        let added = other.iter().filter(|expression| !self.expressions.contains(expression));
        self.iter().chain(added).map(Expression::as_str).collect::<Vec<_>>().join(",")
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

/// The topic names that partial stops have handed over to this cluster's clients, such as `shop\..*,!shop\.carts`.
///
/// An expression after `!` takes names back. The last one that matches decides.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Released(Vec<(Expression, bool)>);

impl Released {
    /// # Errors
    /// An expression is invalid or too large.
    pub fn new(text: &str) -> Result<Self, String> {
        let rule = |text: &str| Ok((Expression::new(text.strip_prefix('!').unwrap_or(text))?, !text.starts_with('!')));
        split(text).map(rule).collect::<Result<_, _>>().map(Self)
    }

    #[must_use]
    pub fn contains(&self, topic: &str) -> bool {
        self.0.iter().rfind(|(expression, _)| expression.matches(topic)).is_some_and(|(_, is_released)| *is_released)
    }

    #[must_use]
    pub fn with(&self, patterns: &Patterns) -> Self {
        self.then(patterns, true)
    }

    #[must_use]
    pub fn without(&self, patterns: &Patterns) -> Self {
        self.then(patterns, false)
    }

    fn then(&self, patterns: &Patterns, is_released: bool) -> Self {
        let earlier = self.0.iter().filter(|(expression, _)| !patterns.expressions.contains(expression)).cloned();
        let rules = earlier.chain(patterns.iter().map(|expression| (expression.clone(), is_released)));
        Self(rules.skip_while(|(_, is_released)| !is_released).collect())
    }

    /// The value of `topics.released`; `None` if it needs none.
    #[must_use]
    pub fn to_config(&self) -> Option<String> {
        let rules =
            self.0.iter().map(|(it, is_released)| format!("{}{}", if *is_released { "" } else { "!" }, it.text));
        Some(rules.collect::<Vec<_>>().join(",")).filter(|text| !text.is_empty())
    }
}

fn split(list: &str) -> impl Iterator<Item = &str> {
    let (mut depth, mut is_escaped) = (0_usize, false);
    let is_separator = move |character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            ',' => return depth == 0,
            _ => {}
        }
        false
    };
    list.split(is_separator).map(str::trim).filter(|pattern| !pattern.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(text: &str) -> Patterns {
        Patterns::new(text).unwrap()
    }

    #[test]
    fn patterns_match_whole_names() {
        let list = patterns(r"shop\..*, a{1,2},x|y,b\,c");
        let names = ["shop.x", "eshop.x", "aa", "aaa", "y", "xy", "b,c"];
        assert_eq!(names.map(|name| list.matches(name)), [true, false, true, false, true, false, true]);
        assert!(!patterns(" ").matches(""));
        assert!(Patterns::new("a)|(b").is_err());
    }

    #[test]
    fn an_exhausted_search_selects_nothing_and_excludes_the_name() {
        let (list, name) = (patterns("(?:(?=(?:(?=.*$).)*$).)*"), "a".repeat(249));
        assert!(!list.matches(&name) && !list.selects_topic(&name) && list.may_match(&name));
        assert!(!patterns("b").may_match(&name));
    }

    #[test]
    fn only_a_pattern_that_starts_with_two_underscores_selects_such_topics() {
        assert!(!patterns(".*").selects_topic("__heartbeat.shop"));
        assert!(patterns("__heartbeat.shop").selects_topic("__heartbeat.shop"));
        assert!(!patterns("__.*").selects_topic("__transaction_state"));
    }

    #[test]
    fn prefixes_and_names_follow_from_the_literal_part() {
        for (text, prefix, name) in [
            (r"shop\..*", "shop.", None),
            ("shop.orders", "shop", Some("shop.orders")),
            (r"a\.b", "a.b", Some("a.b")),
            ("logs?", "log", None),
            (r"t\d+", "t", None),
            ("ab|cd", "", None),
            ("(?i)ab", "", None),
        ] {
            let expression = Expression::new(text).unwrap();
            assert_eq!((&*expression.prefix(), expression.name().as_deref()), (prefix, name), "{text}");
        }
    }

    #[test]
    fn the_latest_stop_or_start_decides_whether_a_name_is_released() {
        let released = Released::default().with(&patterns("a.*,b")).without(&patterns("a1,b"));
        assert_eq!(["a1", "a2", "b"].map(|name| released.contains(name)), [false, true, false]);
        assert_eq!(Released::new(&released.to_config().unwrap()), Ok(released.clone()));
        assert!(released.with(&patterns("a.*")).contains("a1"));
        assert_eq!(released.without(&patterns("a.*")).to_config(), None);
    }
}
