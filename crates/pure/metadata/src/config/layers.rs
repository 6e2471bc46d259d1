//! The layers of a broker's configs, and which value wins.

use super::def::{ConfigDef, Mode, ResourceType};
use super::table::{self, LISTENER_PREFIX};
use super::value::{self, Value};
use protocol::sorted::SortedMap;

/// The configs that are set in one file or for one resource, by name.
pub type Overrides = SortedMap<String, String>;

/// The layers of one broker, the strongest first. See [`super`] for the picture.
#[derive(Clone, Copy, Debug)]
pub struct BrokerLayers<'a> {
    /// The configs that were set at run time for this broker.
    pub per_broker: &'a Overrides,
    /// The configs that were set at run time for all brokers.
    pub cluster_default: &'a Overrides,
    /// The configs in the file.
    pub file: &'a Overrides,
}

static NOTHING: Overrides = SortedMap::new();

impl<'a> BrokerLayers<'a> {
    /// Layers with only a file.
    pub fn of_file(file: &'a Overrides) -> Self {
        Self { per_broker: &NOTHING, cluster_default: &NOTHING, file }
    }

    /// The value that wins; `None` if the config is unset.
    ///
    /// This ignores dynamic values that are not valid, and those of configs that need a restart. The metadata log may
    /// hold both if another version wrote it.
    ///
    /// # Panics
    /// If there is no broker config `name`.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.explicit_text(name).or(broker_def(name).default)
    }

    /// Whether the config is set explicitly, even if to its default.
    ///
    /// # Panics
    /// If there is no broker config `name`.
    pub fn is_set(&self, name: &str) -> bool {
        self.explicit_text(name).is_some()
    }

    fn explicit_text(&self, name: &str) -> Option<&'a str> {
        let def = broker_def(name);
        let dynamic = [self.per_broker, self.cluster_default].into_iter().filter_map(|layer| layer.get(name));
        let dynamic = dynamic.filter(|text| def.mode != Mode::ReadOnly && value::parse(def, text).is_ok());
        dynamic.chain(self.file.get(name)).map(String::as_str).next()
    }

    /// The value that is set for one listener, under `listener.name.<listener>.`; `None` if there is none. Whether the
    /// config without that prefix counts instead depends on the config, so callers decide.
    ///
    /// `mechanism` is a SASL mechanism such as `SCRAM-SHA-512`, for configs that each mechanism has for itself.
    ///
    /// # Panics
    /// If there is no broker config `name`.
    pub fn listener_text(&self, listener: &str, mechanism: Option<&str>, name: &str) -> Option<&'a str> {
        let def = broker_def(name);
        let mechanism = mechanism.map(|mechanism| format!("{mechanism}.")).unwrap_or_default();
        let full = format!("{LISTENER_PREFIX}{listener}.{mechanism}").to_ascii_lowercase() + name;
        let set = [self.per_broker, self.file].into_iter().filter_map(|layer| layer.get(&full));
        set.map(String::as_str).find(|text| value::parse(def, text).is_ok())
    }

    /// The value that wins; `None` if the config is unset.
    ///
    /// # Panics
    /// If there is no broker config `name`, or if the file holds a value that is not valid, which [`super::server`]
    /// refuses.
    pub fn value(&self, name: &str) -> Option<Value> {
        let text = self.text(name)?;
        match value::parse(broker_def(name), text) {
            Ok(value) => Some(value),
            Err(error) => panic!("a file with this value was refused: {error}"),
        }
    }

    /// The value of a boolean config.
    ///
    /// # Panics
    /// If the config is unset or not a boolean.
    pub fn boolean(&self, name: &str) -> bool {
        match self.value(name) {
            Some(Value::Boolean(value)) => value,
            other => unfit(name, other.as_ref()),
        }
    }

    /// The value of an integer config of at most 32 bits.
    ///
    /// # Panics
    /// If the config is unset or of another type.
    pub fn int(&self, name: &str) -> i32 {
        match self.value(name) {
            Some(Value::Int(value)) => value,
            Some(Value::Short(value)) => i32::from(value),
            other => unfit(name, other.as_ref()),
        }
    }

    /// The value of an integer config.
    ///
    /// # Panics
    /// If the config is unset or of another type.
    pub fn long(&self, name: &str) -> i64 {
        self.long_if_set(name).unwrap_or_else(|| unfit(name, None))
    }

    /// The value of an integer config that may be unset.
    ///
    /// # Panics
    /// If the config is of another type.
    pub fn long_if_set(&self, name: &str) -> Option<i64> {
        self.value(name).map(|value| match value {
            Value::Long(value) => value,
            Value::Int(value) => i64::from(value),
            Value::Short(value) => i64::from(value),
            other => unfit(name, Some(&other)),
        })
    }

    /// The value of a decimal config.
    ///
    /// # Panics
    /// If the config is unset or of another type.
    pub fn double(&self, name: &str) -> f64 {
        match self.value(name) {
            Some(Value::Double(value)) => value,
            other => unfit(name, other.as_ref()),
        }
    }

    /// The value of a text config that may be unset.
    ///
    /// # Panics
    /// If the config is of another type.
    pub fn string(&self, name: &str) -> Option<String> {
        self.value(name).map(|value| match value {
            Value::Text(value) => value,
            other => unfit(name, Some(&other)),
        })
    }

    /// The elements of a list that may be unset.
    ///
    /// # Panics
    /// If the config is of another type.
    pub fn list(&self, name: &str) -> Option<Vec<String>> {
        self.value(name).map(|value| match value {
            Value::List(value) => value,
            other => unfit(name, Some(&other)),
        })
    }

    /// The value of a topic or group config that the resource itself does not set: the first of its broker configs that
    /// has a value, converted to the unit of `def`, or its own default.
    pub fn fallback(&self, def: &ConfigDef) -> Option<Value> {
        for synonym in def.synonyms {
            let Some(value) = self.value(synonym.name) else { continue };
            return Some(match value {
                _ if synonym.factor == 1 && def.kind == broker_def(synonym.name).kind => unlimited(def, value),
                Value::Int(value) => unlimited(def, Value::Long(i64::from(value).saturating_mul(synonym.factor))),
                other => unfit(synonym.name, Some(&other)),
            });
        }
        def.default.map(|text| value::parse(def, text).unwrap_or_else(|error| panic!("of a default: {error}")))
    }

    /// The value of a topic or group config: its override if that is valid, otherwise [`Self::fallback`].
    pub fn effective(&self, def: &ConfigDef, overrides: &Overrides) -> Option<Value> {
        let own = overrides.get(def.name).and_then(|text| value::parse(def, text).ok());
        own.or_else(|| self.fallback(def))
    }
}

/// Any negative `log.retention.*` means forever; the topic config uses -1 for that.
fn unlimited(def: &ConfigDef, value: Value) -> Value {
    match value {
        Value::Long(ms) if def.name == "retention.ms" && ms < 0 => Value::Long(-1),
        other => other,
    }
}

fn broker_def(name: &str) -> &'static ConfigDef {
    table::find(ResourceType::Broker, name).unwrap_or_else(|| panic!("there is no broker config {name}"))
}

fn unfit(name: &str, value: Option<&Value>) -> ! {
    panic!("{name} was read as a type it does not have: {value:?}")
}
