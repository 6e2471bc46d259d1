//! Decides what AlterConfigs and IncrementalAlterConfigs change, without changing it.
//!
//! For each resource, the result is either a list of *changes* (a name, and its new value or `None`), which the
//! controller writes as ConfigRecords, or an error; then nothing of that resource changes. Kafka's error codes differ
//! by resource for historical reasons, and clients rely on them: a bad value is INVALID_CONFIG (40) for a topic or
//! group, and INVALID_REQUEST (42) for a broker.
//!
//! A broker accepts unknown names, because plugins may use them; no other resource can get a new one. A config that
//! Milena does not support yet can only be set to its default.
//!
//! Source: Kafka `ConfigAdminManager`, `ConfigurationControlManager`, `ControllerConfigurationValidator`,
//! `DynamicBrokerConfig.validateConfigs`.

use protocol::sorted::SortedSet;

mod error;
mod groups;
mod mirrors;
mod tiers;
mod validate;

use super::def::{Kind, ResourceType};
use super::layers::{BrokerLayers, Overrides};
use super::table;

pub use error::AlterError;
pub use mirrors::{check_mirrors, is_managed};

/// One entry of an IncrementalAlterConfigs request.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    /// The config.
    pub name: &'a str,
    /// 0 set, 1 delete, 2 append, 3 subtract.
    pub operation: i8,
    /// The new value; a deletion needs none.
    pub value: Option<&'a str>,
}

/// What the answer depends on besides the request.
#[derive(Clone, Copy, Debug)]
pub struct Standing<'a> {
    /// The configs of the node that answers.
    pub broker: BrokerLayers<'a>,
    /// Whether eligible leader replicas (KIP-966) are on, which ties `min.insync.replicas` to the cluster level.
    pub elr_enabled: bool,
    /// Whether the node that answers has a remote store.
    pub has_remote_storage: bool,
    /// Whether `metadata.version` has cordoned log directories (KIP-1066).
    pub has_cordoned_dirs: bool,
}

/// What to change on one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Altered {
    /// Names with their new text, or `None` to remove them.
    pub changes: Vec<(String, Option<String>)>,
    /// Milena's own topic configs that the request sets to their current values. They are written again, because a node
    /// that ran Apache Kafka or an older release may have dropped them, or missed their removal.
    pub restated: Vec<(String, Option<String>)>,
}

/// The longest value the metadata log can hold, in bytes.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Decides an IncrementalAlterConfigs request for one resource.
///
/// `existing` holds the current configs of the resource. The caller checks that the resource exists (3 for a topic) and
/// that the request does not name it twice (42 for both).
///
/// # Errors
/// [`AlterError`], which knows Kafka's code. Nothing changes then.
pub fn alter_incrementally(
    resource: ResourceType,
    resource_name: &str,
    existing: &Overrides,
    request: &[Change<'_>],
    standing: Standing<'_>,
) -> Result<Altered, AlterError> {
    no_doubles(request.iter().map(|change| change.name))?;
    no_nulls(request.iter().filter(|c| c.operation != DELETE && c.value.is_none()).map(|c| c.name))?;
    validate::resource_name(resource, resource_name)?;
    let (mut changes, mut restated) = (Vec::with_capacity(request.len()), Vec::new());
    for change in request {
        let current = existing.get(change.name).map(String::as_str);
        let given = change.value.unwrap_or_default();
        let new = match change.operation {
            SET => Some(given.to_owned()),
            DELETE => None,
            APPEND => {
                let mut elements = list_of(resource, change.name, current, "APPEND")?;
                let mut known = elements.iter().cloned().collect::<SortedSet<_>>();
                elements.extend(given.split(',').map(str::to_owned).filter(|element| known.insert(element.clone())));
                Some(elements.join(","))
            }
            SUBTRACT => {
                let mut elements = list_of(resource, change.name, current, "SUBTRACT")?;
                let gone = given.split(',').collect::<SortedSet<_>>();
                elements.retain(|element| !gone.contains(element.as_str()));
                Some(elements.join(","))
            }
            operation => return Err(AlterError::UnknownOperation { resource, operation }),
        };
        // A broker's configs are written even when they do not change: Kafka's brokers then reload their files.
        if resource == ResourceType::Broker || new.as_deref() != current {
            changes.push((change.name.to_owned(), new));
        } else if is_own_topic_config(resource, change.name) {
            restated.push((change.name.to_owned(), new));
        }
    }
    Ok(Altered { restated, ..validate::changes(resource, resource_name, existing, changes, standing)? })
}

fn is_own_topic_config(resource: ResourceType, name: &str) -> bool {
    resource == ResourceType::Topic
        && name.starts_with("milena.")
        && !is_managed(resource, name)
        && super::table::find(resource, name).is_some()
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Decides an AlterConfigs request for one resource. `request` holds all the configs that it will have, except
/// those of mirrors and unknown ones, which stay as they are.
///
/// # Errors
/// [`AlterError`], which knows Kafka's code. Nothing changes then.
pub fn replace_all(
    resource: ResourceType,
    resource_name: &str,
    existing: &Overrides,
    request: &[(&str, Option<&str>)],
    standing: Standing<'_>,
) -> Result<Altered, AlterError> {
    no_doubles(request.iter().map(|(name, _)| *name))?;
    no_nulls(request.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| *name))?;
    validate::resource_name(resource, resource_name)?;
    let set = request.iter().filter_map(|(name, value)| Some((*name, (*value)?)));
    let unchanged = |name: &str, value: &str| existing.get(name).is_some_and(|current| current == value);
    // Tools send back what DescribeConfigs has returned, which includes the empty default.
    let (managed, set): (Vec<_>, Vec<_>) = set.partition(|(name, _)| is_managed(resource, name));
    if managed.iter().any(|(name, value)| existing.get(*name).map_or("", String::as_str) != *value) {
        let reason = "AlterConfigs cannot change a mirror; use `milena mirror` or IncrementalAlterConfigs.".to_owned();
        return Err(AlterError::Conflict { reason });
    }
    let mut changes: Vec<(String, Option<String>)> = set
        .into_iter()
        .filter(|(name, value)| resource == ResourceType::Broker || !unchanged(name, value))
        .map(|(name, value)| (name.to_owned(), Some(value.to_owned())))
        .collect();
    let kept = request.iter().map(|(name, _)| *name).collect::<SortedSet<_>>();
    let dropped = existing.keys().filter(|name| !kept.contains(name.as_str()));
    // DescribeConfigs does not show these, so the client could not have sent them back.
    let is_hidden = |name: &str| resource != ResourceType::Broker && table::find(resource, name).is_none();
    let dropped = dropped.filter(|name| !mirrors::is_preserved(resource, existing, name) && !is_hidden(name));
    changes.extend(dropped.map(|name| (name.clone(), None)));
    validate::changes(resource, resource_name, existing, changes, standing)
}

/// Checks the configs of a new topic. If a name occurs twice, the caller keeps only the last value.
///
/// # Errors
/// [`AlterError`], always with code 40.
pub fn check_new_topic(configs: &Overrides, standing: Standing<'_>) -> Result<Altered, AlterError> {
    let changes = configs.iter().map(|(name, value)| (name.clone(), Some(value.clone()))).collect();
    validate::changes(ResourceType::Topic, "", &Overrides::new(), changes, standing)
}

fn no_doubles<'a>(names: impl Iterator<Item = &'a str>) -> Result<(), AlterError> {
    let mut names: Vec<&str> = names.collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(_) => Err(AlterError::DuplicateName),
        None => Ok(()),
    }
}

fn no_nulls<'a>(nulls: impl Iterator<Item = &'a str>) -> Result<(), AlterError> {
    let names: Vec<String> = nulls.map(str::to_owned).collect();
    if names.is_empty() { Ok(()) } else { Err(AlterError::NullValue { names }) }
}

/// The elements to which an append or subtraction applies: the current value, or the default.
fn list_of(
    resource: ResourceType,
    name: &str,
    current: Option<&str>,
    operation: &'static str,
) -> Result<Vec<String>, AlterError> {
    let def = match resource {
        ResourceType::Broker => table::find_broker(name),
        _ => table::find(resource, name),
    };
    let Some(def) = def.filter(|def| def.kind == Kind::List) else {
        return Err(AlterError::NotAList { name: name.to_owned(), operation });
    };
    let text = current.or(def.default).unwrap_or_default();
    Ok(text.split(',').filter(|element| !element.is_empty()).map(str::to_owned).collect())
}
