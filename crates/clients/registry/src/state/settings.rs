//! Configs and modes. Each comes from the subject, else from its context, else from the whole registry.
//!
//! An alias is not inherited. Changing one is rejected if an id of the subject or its current target would resolve
//! differently. Earlier targets are not remembered, and a subject whose own mode is `IMPORT` is not checked. A new
//! reference cannot name an alias.
//!
//! `:.__GLOBAL:` shares the settings of the default context, and the later record wins.

use serde_json::{Value, json};

use super::{Decision, Event, State, contract, no_subject};
use crate::{
    ApiError, Caller, Code, Right,
    error::excerpt,
    record::{Key, Object, Record},
    subject,
};

/// Requests call it `compatibility`, and records and answers `compatibilityLevel`.
const LEVEL: &str = "compatibilityLevel";

/// On unless a config turns it off, as in Confluent's registry since 8.2.
pub(super) const VALIDATE: &str = "validateNewSchemas";

const LEVELS: [&str; 7] =
    ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    ReadWrite,
    ReadOnly,
    /// The same, whatever the modes of its subjects are.
    ReadOnlyOverride,
    /// Requests bring their ids, and no level is checked.
    Import,
}

impl Mode {
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }

    pub(crate) fn parse(key: &str) -> Option<Self> {
        let all = [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import];
        all.into_iter().find(|mode| mode.key().eq_ignore_ascii_case(key))
    }
}

/// A subject, its context and the whole registry.
fn scopes(subject: &str) -> [String; 3] {
    [subject.to_owned(), subject::join(subject::split(subject).0, ""), String::new()]
}

fn named(subject: &str) -> String {
    if subject.is_empty() { "The registry".to_owned() } else { format!("Subject '{}'", excerpt(subject)) }
}

/// The subject that a name stands for with a config.
fn meant_with(subject: &str, config: Option<&Object>) -> String {
    let alias = config.and_then(|config| config.get("alias")?.as_str());
    match alias.filter(|alias| !alias.is_empty() && !subject::split(subject).1.is_empty()) {
        Some(alias) => subject::qualified(subject::split(subject).0, alias),
        None => subject.to_owned(),
    }
}

impl State {
    /// The config that holds for a subject.
    pub(crate) fn config(&self, subject: &str) -> Object {
        let mut config = Object::from_iter([(LEVEL.to_owned(), json!("BACKWARD"))]);
        for scope in scopes(subject).iter().rev() {
            config.swap_remove("alias");
            config.extend(self.configs.get(scope).cloned().unwrap_or_default());
        }
        config
    }

    /// # Errors
    /// The subject has no config of its own.
    pub(crate) fn own_config(&self, subject: &str) -> Result<Object, ApiError> {
        match self.configs.get(subject) {
            _ if subject.is_empty() => Ok(self.config("")),
            Some(config) => Ok(config.clone()),
            None => Err(Code::NO_CONFIG.because(format!("{} has no config override.", named(subject)))),
        }
    }

    /// The subject that a name stands for.
    pub(crate) fn aliased(&self, subject: &str) -> String {
        meant_with(subject, self.configs.get(subject))
    }

    /// The mode that holds for a subject.
    pub(crate) fn mode(&self, subject: &str) -> Mode {
        let modes = scopes(subject).map(|scope| self.modes.get(&scope).copied());
        match modes.contains(&Some(Mode::ReadOnlyOverride)) {
            true => Mode::ReadOnlyOverride,
            false => modes.into_iter().flatten().next().unwrap_or(Mode::ReadWrite),
        }
    }

    /// # Errors
    /// The subject has no mode of its own.
    pub(crate) fn own_mode(&self, subject: &str) -> Result<Mode, ApiError> {
        let mode = self.modes.get(subject).copied().or(subject.is_empty().then_some(Mode::ReadWrite));
        mode.ok_or_else(|| Code::NO_MODE.because(format!("{} has no mode override.", named(subject))))
    }

    /// The subjects and contexts with a config or a mode of their own.
    pub(crate) fn with_settings(&self) -> impl Iterator<Item = &str> {
        self.configs.keys().chain(self.modes.keys()).map(String::as_str)
    }

    /// Refuses new ids and exports after a trim, until someone has set the mode of the registry. An import does that
    /// too.
    pub(crate) fn check_whole(&self) -> Result<(), ApiError> {
        if !self.is_trimmed || self.modes.contains_key("") {
            return Ok(());
        }
        Err(Code::NOT_PERMITTED.because(
            "The first records of _schemas were deleted, so schemas may be lost and new schemas may reuse their IDs. \
             Restore them with `milena schema import FILE`. To continue without them, run `milena schema alter \
             --global --mode READWRITE`.",
        ))
    }

    pub(super) fn check_writable(&self, subject: &str) -> Result<Mode, ApiError> {
        match self.mode(subject) {
            mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) => {
                Err(Code::NOT_PERMITTED.because(format!("{} is in {} mode.", named(subject), mode.key())))
            }
            mode => Ok(mode),
        }
    }

    /// Changes the fields that a request names, or removes the config.
    pub(super) fn configure(
        &self,
        subject: &str,
        asked: Option<&Object>,
        caller: &Caller,
    ) -> Result<Decision, ApiError> {
        caller.check(Some((Right::AlterConfigs, subject)))?;
        let (key, old) = (Key::Config(subject.to_owned()), self.configs.get(subject));
        let shown = |config: Option<&Object>| config.map_or("(not set)".to_owned(), |it| json!(it).to_string());
        let (records, answer, new) = match asked {
            None => {
                let answer = self.own_config(subject).map_err(|_| no_subject(subject))?;
                (self.tombstones(&key), answer, None)
            }
            Some(asked) => {
                subject::check(subject, true)?;
                let (mut new, mut answer) = (old.cloned().unwrap_or_default(), Object::new());
                for (name, value) in asked.iter().filter(|(_, value)| !value.is_null()) {
                    let (stored, value) = field(name, value, subject)?;
                    answer.insert(name.clone(), value.clone());
                    new.insert(stored.to_owned(), value);
                }
                (vec![key.with(&with_subject(subject, new.clone()))], answer, Some(new))
            }
        };
        self.check_writable(subject)?;
        if old == new.as_ref() || asked.is_some() && answer.is_empty() {
            return Ok(Decision::nothing(Value::Object(answer)));
        }
        let meant = meant_with(subject, new.as_ref());
        if meant != self.aliased(subject)
            && self.modes.get(subject) != Some(&Mode::Import)
            && let Some(id) = self.id_changed_by_alias(subject, &meant)
        {
            return Err(Code::NOT_PERMITTED.because(format!(
                "After this alias change, records of '{subject}' with schema ID {id} would lose their schema. If \
                 there are no such records, force '{subject}' into IMPORT mode, make the change, and restore \
                 its mode."
            )));
        }
        let (old, new) = (shown(old), shown(new.as_ref()));
        let event = Event { what: "changed a config of schemas", subject: subject.to_owned(), old, new };
        Ok(Decision { records, answer: Value::Object(answer), event: Some(event) })
    }

    pub(super) fn set_mode(
        &self,
        subject: &str,
        new: Option<Mode>,
        is_forced: bool,
        max_id: Option<i32>,
        caller: &Caller,
    ) -> Result<Decision, ApiError> {
        // A user who may import can use up the ids of all others.
        caller.check(None)?;
        let (key, old) = (Key::Mode(subject.to_owned()), self.modes.get(subject).copied());
        let (context, name) = subject::split(subject);
        if max_id.is_some() && (new != Some(Mode::Import) || !name.is_empty()) {
            return Err(Code::BAD_REQUEST.because("maxId requires IMPORT mode on the registry or a context."));
        }
        let (mut records, told) = match new {
            None => (self.tombstones(&key), self.own_mode(subject).map_err(|_| no_subject(subject))?),
            Some(mode) => {
                subject::check(subject, true)?;
                let value = Object::from_iter([("mode".to_owned(), json!(mode.key()))]);
                (vec![key.with(&with_subject(subject, value))], mode)
            }
        };
        let mut answer = json!({ "mode": told.key() });
        // Other registries ignore the parameter, and a client sees that here.
        if let Some(id) = max_id {
            answer["maxId"] = json!(id);
        }
        // The mode is written with it even if it stays: the writer does not count a NOOP as a change.
        let raised = max_id.filter(|id| self.max_id(context).is_none_or(|max| max < *id));
        records.extend(raised.map(|id| Record::reserved(id, context)));
        if old == new && raised.is_none() {
            return Ok(Decision::nothing(answer));
        }
        if new == Some(Mode::Import) && !is_forced && self.mode(subject) != Mode::Import && self.has_versions(subject) {
            let why = "already has schemas, so IMPORT mode requires force=true.";
            return Err(Code::NOT_PERMITTED.because(format!("{} {why}", named(subject))));
        }
        let [old, new] = [old, new].map(|mode| mode.map_or("(not set)", Mode::key).to_owned());
        let new = raised.map(|id| format!("{new}, with the ids up to {id}")).unwrap_or(new);
        let event = Event { what: "changed a mode of schemas", subject: subject.to_owned(), old, new };
        Ok(Decision { records, answer, event: Some(event) })
    }

    fn has_versions(&self, scope: &str) -> bool {
        match subject::split(scope) {
            (_, "") => self.with_prefix(scope).any(|version| !version.is_deleted),
            _ => self.versions_of(scope, false).next().is_some(),
        }
    }
}

fn with_subject(subject: &str, fields: Object) -> Value {
    let subject = (!subject.is_empty()).then(|| ("subject".to_owned(), json!(subject)));
    Value::Object(subject.into_iter().chain(fields).collect())
}

/// The name and the value under which a field of a request is stored.
fn field<'a>(name: &'a str, value: &Value, subject: &str) -> Result<(&'a str, Value), ApiError> {
    let one_of = |all: &[&str]| {
        let found = all.iter().find(|one| value.as_str().is_some_and(|text| one.eq_ignore_ascii_case(text)));
        let why = || format!("{name} cannot be {}: use one of {}.", excerpt(&value.to_string()), all.join(", "));
        found.map(|one| json!(one)).ok_or_else(|| Code::INVALID_LEVEL.because(why()))
    };
    let (fits, expected) = match name {
        "compatibility" | LEVEL => return Ok((LEVEL, one_of(&LEVELS)?)),
        "compatibilityPolicy" => return Ok((name, one_of(&["STRICT", "LENIENT"])?)),
        "alias" if !subject::split(subject).1.is_empty() => {
            // The empty one removes the alias.
            if let Some(alias) = value.as_str().filter(|alias| !alias.is_empty()) {
                subject::check(&subject::qualified("", alias), false)?;
            }
            (value.is_string(), "a subject")
        }
        "compatibilityGroup" => (value.is_string(), "a property name"),
        "normalize" | VALIDATE => (value.is_boolean(), "true or false"),
        "defaultMetadata" | "overrideMetadata" => (contract::is_metadata(value), contract::METADATA),
        "defaultRuleSet" | "overrideRuleSet" => (contract::is_rule_set(value), contract::RULE_SET),
        // These ask for what Milena does anyway.
        "validateFields" | "validateRules" if *value == false => (true, ""),
        "alias" if *value == "" => (true, ""),
        _ => {
            let why = format!("Milena does not support the config {}={}.", excerpt(name), excerpt(&value.to_string()));
            return Err(Code::NOT_PERMITTED.because(why));
        }
    };
    if fits { Ok((name, value.clone())) } else { Err(Code::BAD_REQUEST.because(format!("{name} must be {expected}."))) }
}
