//! JAAS, the format in which Java programs keep users and passwords.
//!
//! ```text
//! KafkaServer {                                                            only in a file: the name of a section
//!   org.apache.kafka.common.security.plain.PlainLoginModule required       the class, and a flag that means nothing
//!   here username="node" password="n1"                                        who this node is at other nodes
//!   user_node="n1" user_app="a1";                                        who may log in here, with their passwords };
//! ```
//!
//! A config such as `sasl.jaas.config` has one module without a section around it. Only in a file, `${name}` in a value
//! stands for a system property.
//!
//! Source: Kafka `JaasConfig`, `JaasContext`; Java's `ConfigFile`, `PropertyExpander` and `StreamTokenizer`.

use std::collections::BTreeSet;

use crate::{Secret, secret};

/// The class of the login module for PLAIN.
pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// The class of the login module for SCRAM.
pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The class of the login module for GSSAPI.
pub const KERBEROS: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// The class of the login module for OAUTHBEARER.
pub const OAUTH: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";

/// The values of system properties, by name.
pub type SystemProperties<'a> = &'a dyn Fn(&str) -> Option<String>;

/// One login module with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Module {
    /// The Java class.
    pub class: String,
    options: Vec<(String, Secret)>,
}

impl Module {
    #[must_use]
    pub fn new<'a>(class: &str, options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        let options = options.into_iter().map(|(name, value)| (name.to_owned(), value.into()));
        Self { class: class.to_owned(), options: options.collect() }
    }

    /// The names and values of its options.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value.reveal()))
    }

    /// The value of an option. If it is there twice, the last one counts.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rev().find(|(key, _)| key == name).map(|(_, value)| value.reveal())
    }

    /// Checks that Milena knows what the class does.
    ///
    /// # Errors
    /// It is a plugin. That could replace the whole check of passwords, whatever its name is.
    pub fn is_known(&self) -> Result<(), JaasError> {
        let class = self.class.as_str();
        if [PLAIN, SCRAM, KERBEROS, OAUTH].contains(&class) {
            return Ok(());
        }
        let class = if secret::is_like_a_name(class) { class } else { "its login module" };
        let own = format!("{PLAIN}, {SCRAM}, {OAUTH} and {KERBEROS}");
        Err(JaasError(format!(
            "Milena does not support plugins, so it cannot load {class}; the supported login modules are {own}"
        )))
    }

    /// The module in the value of a config.
    ///
    /// # Errors
    /// The text is not valid, or has no module, or several.
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = Tokens::of(text);
        let module = module(&mut tokens, None)?;
        match tokens.next()? {
            None => Ok(module),
            Some(_) => Err(JaasError("expected exactly one login module, terminated by a semicolon".to_owned())),
        }
    }
}

/// The password with which a user may log in by PLAIN: the one in the first module for PLAIN that has the user.
#[must_use]
pub fn password<'a>(modules: &'a [Module], user: &str) -> Option<&'a str> {
    let option = format!("user_{user}");
    modules.iter().filter(|module| module.class == PLAIN).find_map(|module| module.option(&option))
}

/// The sections of a JAAS file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasFile(Vec<(String, Vec<Module>)>);

impl JaasFile {
    /// Reads a whole file, and fills in the system properties.
    ///
    /// # Errors
    /// The text is not valid, or needs a property that is not set. The message begins with the line.
    pub fn parse(text: &str, properties: SystemProperties<'_>) -> Result<Self, JaasError> {
        let mut tokens = Tokens::of(text);
        sections(&mut tokens, properties).map(Self).map_err(|JaasError(error)| {
            let line = text[..text.len() - tokens.rest.len()].trim_end().lines().count().max(1);
            JaasError(format!("line {line}: {error}"))
        })
    }

    /// The modules in a section. For Java, a section without modules is not there.
    #[must_use]
    pub fn section(&self, name: &str) -> Option<&[Module]> {
        let found = self.0.iter().find(|(section, modules)| section == name && !modules.is_empty());
        found.map(|(_, modules)| modules.as_slice())
    }
}

/// What is wrong with a JAAS text. It never contains the value of an option, nor a word that may be a part of one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", &.0)]
pub struct JaasError(String);

/// Replaces each `${name}` by that system property, and `${/}` by a slash. `${{…}}` stays as it is.
///
/// # Errors
/// A property is not set, or nothing is left of the text.
pub fn expand(text: &str, properties: SystemProperties<'_>) -> Result<String, JaasError> {
    let (mut expanded, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once("${") {
        let is_text = after.starts_with('{');
        let Some((name, after)) = after.split_once(if is_text { "}}" } else { "}" }) else { break };
        expanded.push_str(before);
        match name {
            _ if is_text => expanded.extend(["${", name, "}}"]),
            "/" => expanded.push('/'),
            _ => expanded.push_str(&properties(name).ok_or_else(|| {
                let name = if secret::is_like_a_name(name) { name } else { "NAME" };
                JaasError(format!("${{{name}}} refers to a system property; add -D{name}=… to KAFKA_OPTS"))
            })?),
        }
        rest = after;
    }
    expanded.push_str(rest);
    match expanded.is_empty() && !text.is_empty() {
        true => Err(JaasError("the referenced system property is empty".to_owned())),
        false => Ok(expanded),
    }
}

fn expected(what: &str, found: Option<&Token>) -> JaasError {
    // A word or a sign may be a part of a password.
    let found = match found {
        None => "the end of the input",
        Some(Token::Sign(_)) => "a symbol",
        Some(Token::Word(_) | Token::Quoted(_)) => "a word",
    };
    JaasError(format!("expected {what}, but found {found}"))
}

fn sections(
    tokens: &mut Tokens<'_>,
    properties: SystemProperties<'_>,
) -> Result<Vec<(String, Vec<Module>)>, JaasError> {
    let (mut sections, mut names) = (Vec::new(), BTreeSet::new());
    while let Some(token) = tokens.next()? {
        let (Token::Word(name) | Token::Quoted(name)) = token else {
            return Err(expected("the name of a section such as KafkaServer", Some(&token)));
        };
        if !names.insert(name.clone()) {
            return Err(JaasError("an earlier section has the same name".to_owned()));
        }
        let opening = tokens.next()?;
        if opening != Some(Token::Sign('{')) {
            return Err(expected("{ after the name of the section", opening.as_ref()));
        }
        let mut modules = Vec::new();
        while tokens.peek()? != Some(Token::Sign('}')) {
            modules.push(module(tokens, Some(properties))?);
        }
        tokens.next()?;
        let end = tokens.next()?;
        if end != Some(Token::Sign(';')) {
            return Err(expected("; after the } of the section", end.as_ref()));
        }
        sections.push((name, modules));
    }
    Ok(sections)
}

/// An option as a message may call it. An unknown name may be the rest of a password that lacks its quotes.
fn called(name: &str) -> &str {
    let is_user = name.starts_with("user_") && !name.contains(|c: char| c == '=' || c.is_whitespace());
    const KNOWN: [&str; 7] = ["username", "password", "clientId", "clientSecret", "scope", "keyTab", "principal"];
    if is_user || KNOWN.contains(&name) || crate::oauth::is_option_of_strimzi(name) { name } else { "an option" }
}

fn module(tokens: &mut Tokens<'_>, properties: Option<SystemProperties<'_>>) -> Result<Module, JaasError> {
    let class = match tokens.next()? {
        Some(Token::Word(class) | Token::Quoted(class)) => class,
        other => return Err(expected("the class of a login module", other.as_ref())),
    };
    match tokens.next()? {
        Some(Token::Word(flag))
            if ["required", "requisite", "sufficient", "optional"].contains(&flag.to_ascii_lowercase().as_str()) => {}
        other => return Err(expected("'required' after the class of the login module", other.as_ref())),
    }
    let mut options: Vec<(String, Secret)> = Vec::new();
    loop {
        let after_last = |error: JaasError| match options.last() {
            Some((last, _)) => JaasError(format!("{error}; is the value of {} in double quotes?", called(last))),
            None => error,
        };
        let name = match tokens.next().map_err(after_last)? {
            Some(Token::Sign(';')) => return Ok(Module { class, options }),
            Some(Token::Word(name) | Token::Quoted(name)) => name,
            None => return Err(JaasError("a login module must end with a semicolon".to_owned())),
            other => return Err(after_last(expected("an option or a semicolon", other.as_ref()))),
        };
        let equals = tokens.next()?;
        if equals != Some(Token::Sign('=')) {
            return Err(after_last(expected(&format!("= after {}", called(&name)), equals.as_ref())));
        }
        let in_value = |JaasError(error)| JaasError(format!("the value of {}: {error}", called(&name)));
        let value = match (tokens.next().map_err(in_value)?, properties) {
            (Some(Token::Word(value) | Token::Quoted(value)), None) => value,
            (Some(Token::Word(value) | Token::Quoted(value)), Some(properties)) => {
                expand(&value, properties).map_err(in_value)?
            }
            (other, _) => return Err(expected(&format!("the value of {}", called(&name)), other.as_ref())),
        };
        options.push((name, value.into()));
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Quoted(String),
    Sign(char),
}

struct Tokens<'a> {
    rest: &'a str,
    peeked: Option<Option<Token>>,
}

impl<'a> Tokens<'a> {
    fn of(text: &'a str) -> Self {
        Self { rest: text.strip_prefix('\u{feff}').unwrap_or(text), peeked: None }
    }

    fn peek(&mut self) -> Result<Option<Token>, JaasError> {
        let next = self.next()?;
        self.peeked = Some(next.clone());
        Ok(next)
    }

    fn next(&mut self) -> Result<Option<Token>, JaasError> {
        if let Some(peeked) = self.peeked.take() {
            return Ok(peeked);
        }
        loop {
            self.rest = self.rest.trim_start_matches(|c: char| c <= ' ');
            if let Some(comment) = self.rest.strip_prefix("//") {
                self.rest = comment.find(['\n', '\r']).map_or("", |end| &comment[end..]);
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.find("*/").map_or("", |end| &comment[end + 2..]);
            } else {
                break;
            }
        }
        let Some(first) = self.rest.chars().next() else { return Ok(None) };
        if first == '"' || first == '\'' {
            return self.quoted(first).map(|text| Some(Token::Quoted(text)));
        }
        let is_word = |c: char| c.is_alphanumeric() || "_-$.*".contains(c) || c > '\u{a0}';
        if !is_word(first) {
            self.rest = &self.rest[first.len_utf8()..];
            return Ok(Some(Token::Sign(first)));
        }
        let end = self.rest.find(|c| !is_word(c)).unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        // Java takes this for a number, and drops it.
        if first.is_ascii_digit() || first == '.' || first == '-' {
            return Err(JaasError("put it in double quotes, because it does not begin with a letter".to_owned()));
        }
        Ok(Some(Token::Word(word.to_owned())))
    }

    /// A text in quotes, with Java's escapes.
    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let (mut text, mut chars) = (String::new(), self.rest[1..].chars());
        loop {
            match chars.next() {
                Some(c) if c == quote => break,
                None | Some('\n' | '\r') => {
                    return Err(JaasError("unterminated quote at the end of a line".to_owned()));
                }
                Some('\\') => match chars.next() {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some('r') => text.push('\r'),
                    Some('f') => text.push('\x0c'),
                    Some('b') => text.push('\x08'),
                    Some(digit @ '0'..='7') => {
                        let mut code = digit.to_digit(8).unwrap_or(0);
                        for _ in 0..2 {
                            let next = chars.clone().next().and_then(|c| c.to_digit(8));
                            let Some(next) = next.filter(|next| code * 8 + next <= 0xff) else { break };
                            code = code * 8 + next;
                            chars.next();
                        }
                        text.extend(char::from_u32(code));
                    }
                    Some(other) => text.push(other),
                    None => return Err(JaasError("unterminated quote".to_owned())),
                },
                Some(other) => text.push(other),
            }
        }
        self.rest = chars.as_str();
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_is_read_as_java_reads_it() {
        let text = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
            username=node password="a \"b\"; \\ c" /* the next one */ user_node="n1" // and a last one
            user_app='a1';"#;
        let module = Module::parse(text).unwrap();
        assert_eq!(module.class, PLAIN);
        let options = ["username", "password", "user_node", "user_app", "user_nobody"].map(|name| module.option(name));
        assert_eq!(options, [Some("node"), Some("a \"b\"; \\ c"), Some("n1"), Some("a1"), None]);
        assert!(!format!("{module:?}").contains("n1"), "it would appear in a log");
    }

    #[test]
    fn a_mistake_is_named_without_the_password() {
        for (text, named) in [
            ("", "the class of a login module, but found the end of the input"),
            ("a.Module", "'required' after the class"),
            ("a.Module required username=\"x\"", "must end with a semicolon"),
            ("a.Module required password=1234;", "the value of password: put it in double quotes"),
            ("a.Module required password=\"secret;", "unterminated quote"),
            ("a.Module required password secret;", "= after password, but found a word"),
            ("a.Module required user_a=top secret;", "is the value of user_a in double quotes?"),
            ("a.Module required user_a=top secret=;", "the value of an option"),
            ("a.Module required \"user_a=secret\";", "= after an option"),
            ("a.Module required; b.Module required;", "exactly one login module"),
        ] {
            let error = Module::parse(text).unwrap_err().to_string();
            assert!(error.contains(named) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn a_file_has_sections() {
        let text = "/* Kafka */\r\nKafkaServer {\r\n  a.Module required user_a=\"1\";\r\n};\r\nclients.KafkaServer {\n  \
                    b.Module required;\n  c.Module optional x=y;\n};\n";
        let file = JaasFile::parse(text, &|_| None).unwrap();
        assert_eq!(file.section("KafkaServer").unwrap()[0].option("user_a"), Some("1"));
        assert_eq!(file.section("clients.KafkaServer").unwrap().len(), 2);
        assert!(file.section("Client").is_none());
        let error = |text| JaasFile::parse(text, &|_| None).unwrap_err().to_string();
        assert!(error("KafkaServer {\n a.Module required;\n}").starts_with("line 3: expected ;"));
        assert!(error("A { a.B required; };\nA { a.B required; };").starts_with("line 2: an earlier section"));
        assert!(JaasFile::parse("A { };", &|_| None).unwrap().section("A").is_none());
    }

    #[test]
    fn system_properties_are_filled_in_as_java_does_it() {
        let properties = |name: &str| match name {
            "a.b" => Some("${x}".to_owned()),
            "empty" => Some(String::new()),
            _ => None,
        };
        for (text, expanded) in [
            ("<${a.b}${/}${empty}>", "<${x}/>"),
            ("${{a.b}}${a.b}", "${{a.b}}${x}"),
            ("$a ${a.b", "$a ${a.b"),
            ("", ""),
        ] {
            assert_eq!(expand(text, &properties).unwrap(), expanded);
        }
        for (text, named) in [("${c.d}", "-Dc.d="), ("pa${secret}", "-DNAME="), ("${empty}", "is empty")] {
            let error = expand(text, &properties).unwrap_err().to_string();
            assert!(error.contains(named) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
