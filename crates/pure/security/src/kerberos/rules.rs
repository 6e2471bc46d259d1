//! How the name in a ticket becomes a user: `sasl.kerberos.principal.to.local.rules`.
//!
//! ```text
//! RULE:[2:$1@$0](etl.*@EXAMPLE.COM)s/@.*//L, DEFAULT
//!       │ │      │                 │      └ in lower case; U for upper case
//!       │ │      │                 └ a substitution; g behind it replaces all matches
//!       │ │      └ what the text has to match
//!       │ └ a text of the realm, $0, and the parts
//!       └ how many parts the name has
//! ```
//!
//! The first rule that fits counts. `DEFAULT` gives the first part of a name in the default realm.
//!
//! Source: Kafka `KerberosShortNamer`, `KerberosRule`, `KerberosName`.

use std::fmt;

use crate::{
    mapping::Substitution,
    pattern::{Exhausted, Pattern},
    settings::{SettingError, wrong},
};

pub(super) const CONFIG: &str = "sasl.kerberos.principal.to.local.rules";

#[derive(Clone)]
pub struct Rules {
    text: String,
    /// `None` is `DEFAULT`.
    rules: Vec<Option<Rule>>,
}

impl PartialEq for Rules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Rules").field(&self.text).finish()
    }
}

#[derive(Clone)]
struct Rule {
    count: usize,
    format: String,
    pattern: Option<Pattern>,
    /// With whether it replaces all matches.
    substitution: Option<(Substitution, bool)>,
    case: fn(&str) -> String,
}

/// Fills in `$0`, `$1` and `$2`. `None` if a `$` names no part.
fn fill(format: &str, parts: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next()?.to_owned();
    for piece in pieces {
        let (number, rest) = piece.split_at(piece.find(|c: char| !c.is_ascii_digit()).unwrap_or(piece.len()));
        text.extend([*parts.get(number.parse::<usize>().ok()?)?, rest]);
    }
    Some(text)
}

impl Rule {
    fn parse(text: &str) -> Result<Self, String> {
        const FORM: &str = "expected DEFAULT or RULE:[n:text](pattern)s/from/to/";
        let (head, mut rest) = text.strip_prefix("RULE:[").and_then(|rest| rest.split_once(']')).ok_or(FORM)?;
        let (count, format) = head.split_once(':').ok_or(FORM)?;
        let count = count.parse::<u8>().map_err(|_| FORM)?.into();
        fill(format, &vec![""; count + 1]).ok_or("each $ must be followed by a component number")?;
        let mut rule =
            Self { count, format: format.to_owned(), pattern: None, substitution: None, case: str::to_owned };
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            (rule.pattern, rest) = (Some(Pattern::new(pattern)?), after);
        }
        if let Some(after) = rest.strip_prefix("s/") {
            let [from, to, after] = after.splitn(3, '/').collect::<Vec<_>>()[..] else { return Err(FORM.to_owned()) };
            let substitution = Substitution::new(from, to).map_err(|error| error.to_string())?;
            rule.substitution = Some((substitution, after.starts_with('g')));
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        rule.case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return Err(FORM.to_owned()),
        };
        Ok(rule)
    }

    /// `parts` begins with the realm.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, Exhausted> {
        let Some(text) = fill(&self.format, parts).filter(|_| parts.len() == self.count + 1) else { return Ok(None) };
        if !self.pattern.as_ref().map_or(Ok(true), |pattern| pattern.matches(&text))? {
            return Ok(None);
        }
        Ok(Some((self.case)(&match &self.substitution {
            Some((substitution, is_for_all)) => substitution.apply(&text, *is_for_all)?,
            None => text,
        })))
    }
}

impl Rules {
    pub(super) fn parse(text: &str) -> Result<Self, SettingError> {
        let parse = |rule: &str| match rule {
            "DEFAULT" => Ok(None),
            _ => Rule::parse(rule).map(Some).or_else(|reason| wrong(format!("{CONFIG}: {rule}: {reason}"))),
        };
        let rules = text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(parse);
        Ok(Self { text: text.to_owned(), rules: rules.collect::<Result<_, _>>()? })
    }

    /// The user for a principal such as `app/host@EXAMPLE.COM`.
    ///
    /// # Errors
    /// Why it has none, with the config.
    pub fn apply(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        let (name, realm) = principal.split_once('@').unwrap_or((principal, default_realm));
        let parts = [realm].into_iter().chain(name.split('/')).collect::<Vec<_>>();
        // An escaped / or @ could make one name look like another. Anybody can get an anonymous ticket.
        if principal.contains('\\') || realm.contains(['@', '/']) || parts.len() > 3 || parts[1] == "WELLKNOWN" {
            return Err(format!("{principal} is not of the form NAME@REALM or NAME/HOST@REALM, or is anonymous"));
        }
        let apply = |rule: &Option<Rule>| match rule {
            Some(rule) => rule.apply(&parts).transpose(),
            None => (realm == default_realm).then(|| Ok(parts[1].to_owned())),
        };
        match self.rules.iter().find_map(apply) {
            Some(Ok(user)) if !user.is_empty() && !user.contains(['/', '@']) => Ok(user),
            Some(Ok(user)) => {
                Err(format!("{CONFIG} maps {principal} to \"{user}\", but a user name cannot contain / or @"))
            }
            Some(Err(Exhausted)) => Err(format!("a pattern in {CONFIG} took too long to match {principal}")),
            None => Err(format!("no rule in {CONFIG} matches {principal}; the default realm is \"{default_realm}\"")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str, principal: &str) -> Result<String, String> {
        Rules::parse(rules).unwrap().apply(principal, "HOME.ORG")
    }

    #[test]
    fn the_first_rule_that_fits_gives_the_user() {
        let rules =
            r"RULE:[1:$1@$0](.*@AD\.ORG)s/@.*//L, RULE:[2:$2-$1](web.*)s/[.-]/_/g/U, RULE:[2:$1](a+)s/a/b/,DEFAULT";
        for (principal, expected) in [
            ("Ann@AD.ORG", "ann"),
            ("app/web.one@ELSE.ORG", "WEB_ONE_APP"),
            ("aa/host@ELSE.ORG", "ba"),
            ("kafka/host@HOME.ORG", "kafka"),
        ] {
            assert_eq!(user(rules, principal).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn nobody_becomes_a_user_by_a_strange_name_or_another_realm() {
        for principal in [
            "admin@ELSE.ORG",
            "admin@HOME.ORG@ELSE.ORG",
            r"admin\@HOME.ORG@ELSE.ORG",
            r"admin\/x@HOME.ORG",
            "admin/a/b@HOME.ORG",
            "WELLKNOWN/ANONYMOUS@HOME.ORG",
            "@HOME.ORG",
        ] {
            assert!(user("DEFAULT", principal).is_err(), "{principal}");
        }
        assert!(user("RULE:[1:$1@$0],DEFAULT", "ann@HOME.ORG").unwrap_err().contains("cannot contain / or @"));
    }

    #[test]
    fn a_wrong_rule_is_named() {
        for rule in
            ["default", "RULE:[1]", "RULE:[1:$2]", "RULE:[1:$]", "RULE:[1:$1](", "RULE:[1:$1]s/a/", "RULE:[1:$1]X"]
        {
            assert!(Rules::parse(rule).unwrap_err().to_string().contains(rule), "{rule}");
        }
    }
}
