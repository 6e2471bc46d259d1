//! Predicts each topic's retention policy after a config change, with the brokers' own rules of precedence.

use client::{
    Admin,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, ResourceType},
    cluster::Topic,
};
use metadata::{
    config::{self, BrokerLayers, ConfigDef, Overrides, TopicConfig, retention::RetentionPolicy, table, value},
    topic_name::REMOTE_LOG_METADATA,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    status::Sections,
    types::BrokerId,
};
use tools_common::{human, may_hide_topics};

use super::{Grace, RetentionPlan, TopicLoss, step};

/// The topic configs that make up a [`RetentionPolicy`].
const POLICY: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "min.compaction.lag.ms", "delete.retention.ms"];
/// The other topic configs that a plan depends on.
const CONTEXT: [&str; 2] = ["remote.storage.enable", "message.timestamp.type"];

/// One broker's defaults for topics.
#[derive(Clone, Debug, Default)]
pub(super) struct Defaults {
    per_broker: Overrides,
    cluster_default: Overrides,
    file: Overrides,
    grace: Grace,
}

impl Defaults {
    async fn of(admin: &Admin, broker: BrokerId) -> Result<Self, String> {
        let resource = [ConfigResource { kind: ResourceType::Broker, name: broker.to_string() }];
        let names = [broker_names(&POLICY), broker_names(&CONTEXT)].concat();
        let found = step(admin, admin.describe_config_layers(&resource, &names)).await?;
        let entries = found.into_values().next().ok_or("the response is empty")?.map_err(|error| error.to_string())?;
        let layer = |source| values(&entries, |its| its == source);
        let report = step(admin, admin.node_status(broker, Sections::RETENTION)).await?;
        Ok(Self {
            per_broker: layer(ConfigSource::DynamicBroker),
            cluster_default: layer(ConfigSource::DynamicDefaultBroker),
            file: layer(ConfigSource::StaticBroker),
            grace: match report.node.retention_grace_ms {
                None => Grace::Unsupported,
                Some(0) => Grace::Skipped,
                Some(ms) => Grace::Millis(ms),
            },
        })
    }

    pub(super) fn topic_config(&self, overrides: &Overrides) -> TopicConfig {
        let Self { per_broker, cluster_default, file, .. } = self;
        TopicConfig::new(BrokerLayers { per_broker, cluster_default, file }, overrides)
    }

    /// The config of a topic with these overrides, after `resource` has been changed.
    fn topic_config_after(
        &self,
        overrides: &Overrides,
        resource: &ConfigResource,
        changes: &[&ConfigChange],
    ) -> TopicConfig {
        let (mut defaults, mut overrides) = (self.clone(), overrides.clone());
        let layer = match resource.kind {
            ResourceType::Topic => &mut overrides,
            _ if resource.name.is_empty() => &mut defaults.cluster_default,
            _ => &mut defaults.per_broker,
        };
        apply(layer, changes);
        defaults.topic_config(&overrides)
    }
}

/// The configs of a resource that determine retention.
pub(crate) fn policy_names(resource: &ConfigResource) -> Vec<&'static str> {
    match resource.kind {
        ResourceType::Topic => POLICY.to_vec(),
        ResourceType::Broker => broker_names(&POLICY),
        _ => Vec::new(),
    }
}

/// A plan without counts, for the topics whose policy becomes stricter on any of their brokers.
pub(super) async fn tightened(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<RetentionPlan, String> {
    let (mut plan, is_topic) = (RetentionPlan::default(), resource.kind == ResourceType::Topic);
    let relevant = policy_names(resource);
    let changes: Vec<_> = changes.iter().filter(|change| relevant.contains(&change.name.as_str())).collect();
    // The brokers reject an invalid value, and explain why.
    let is_invalid = |change: &&ConfigChange| change.value.as_ref().is_some_and(|text| !is_valid(&change.name, text));
    if changes.is_empty() || changes.iter().any(is_invalid) {
        return Ok(plan);
    }
    let named = [resource.name.as_str()];
    let mut topics = step(admin, admin.topics(is_topic.then_some(&named[..]))).await?;
    // Brokers ignore the retention configs of this topic.
    topics.retain(|topic| topic.name != REMOTE_LOG_METADATA);
    let resources: Vec<_> = topics.iter().map(|topic| topic_resource(&topic.name)).collect();
    let described = step(admin, admin.describe_config_layers(&resources, &topic_names())).await?;
    let only = resource.name.parse().ok().filter(|_| !is_topic).map(BrokerId);
    let mut brokers = SortedMap::new();
    let (mut unreadable_topics, mut unreadable_brokers) = (0, SortedMap::new());
    for topic in topics {
        let entries = match described.get(&topic.name) {
            Some(Ok(entries)) => entries,
            // The change itself fails for the same reason.
            Some(Err(error)) if is_topic || error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => continue,
            _ => {
                unreadable_topics += 1;
                continue;
            }
        };
        let (own, effective) = (values(entries, |source| source == ConfigSource::Topic), values(entries, |_| true));
        let current = Defaults::default().topic_config(&effective);
        // This needs no broker's configs, so undoing a mistake never waits for an unresponsive broker.
        let explicit = (is_topic && changes.iter().all(|change| change.op != ConfigOp::Delete)).then(|| {
            let (mut changed, mut all) = (own.clone(), effective.clone());
            apply(&mut changed, &changes);
            all.append(&mut changed);
            stricter_limits(&current, &Defaults::default().topic_config(&all))
        });
        if explicit == Some(RetentionPolicy::KEEP_ALL) {
            continue;
        }
        let mut policy = explicit.unwrap_or(RetentionPolicy::KEEP_ALL);
        for id in replicas(&topic).into_iter().filter(|id| only.is_none_or(|only| only == *id)) {
            if !brokers.contains_key(&id) {
                brokers.insert(id, Defaults::of(admin, id).await);
            }
            match &brokers[&id] {
                Ok(defaults) => {
                    let after = defaults.topic_config_after(&own, resource, &changes);
                    policy = policy.strictest(stricter_limits(&defaults.topic_config(&own), &after));
                }
                Err(why) if explicit.is_none() => _ = unreadable_brokers.insert(id, why.clone()),
                Err(_) => {}
            }
        }
        if policy != RetentionPolicy::KEEP_ALL {
            plan.topics.push(TopicLoss::new(topic, policy, &current));
        }
    }
    plan.grace = brokers.values().map(|it| it.as_ref().map_or(Grace::Unknown, |it| it.grace)).min().unwrap_or_default();
    plan.unknown
        .extend(unreadable_brokers.iter().map(|(id, why)| format!("cannot read broker {id}'s defaults: {why}")));
    if unreadable_topics > 0 {
        plan.unknown.push(format!("cannot read the configs of {}", human::counted(unreadable_topics, "topic")));
    }
    if !is_topic && may_hide_topics(admin).await {
        plan.unknown.push("ACLs may hide topics from this user".to_owned());
    }
    Ok(plan)
}

/// A topic's retention configs, or those that it would be created with. `None` if they cannot be read.
pub(super) async fn current(admin: &Admin, topic: &str) -> Option<TopicConfig> {
    let found = step(admin, admin.describe_config_layers(&[topic_resource(topic)], &topic_names())).await.ok()?;
    match found.get(topic)? {
        Ok(entries) => Some(Defaults::default().topic_config(&values(entries, |_| true))),
        Err(error) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            let broker = step(admin, admin.describe_cluster()).await.ok()?.controller?;
            Some(Defaults::of(admin, broker).await.ok()?.topic_config(&Overrides::new()))
        }
        Err(_) => None,
    }
}

fn stricter_limits(before: &TopicConfig, after: &TopicConfig) -> RetentionPolicy {
    RetentionPolicy::of(after).tightened_from(RetentionPolicy::of(before))
}

fn apply(layer: &mut Overrides, changes: &[&ConfigChange]) {
    for ConfigChange { name, op, value } in changes {
        let given = value.as_deref().unwrap_or_default();
        // Like brokers, list operations start from the built-in default, not from an inherited value.
        let current = layer.remove(name).or_else(|| Some(definition(name)?.default?.to_owned())).unwrap_or_default();
        let others = current.split(',').filter(|old| !old.is_empty() && given.split(',').all(|new| new != *old));
        let elements = match op {
            ConfigOp::Delete => continue,
            ConfigOp::Set => vec![given],
            ConfigOp::Append => others.chain([given]).collect(),
            ConfigOp::Subtract => others.collect(),
        };
        layer.insert(name.clone(), elements.join(","));
    }
}

/// The values from some sources. [`BrokerLayers`] accepts only valid ones.
fn values(entries: &[ConfigEntry], is_wanted: impl Fn(ConfigSource) -> bool) -> Overrides {
    let wanted = entries.iter().filter(|entry| is_wanted(entry.source));
    let pairs = wanted.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
    pairs.filter(|(name, text)| is_valid(name, text)).collect()
}

fn is_valid(name: &str, text: &str) -> bool {
    definition(name).is_some_and(|def| value::parse(def, text).is_ok())
}

fn definition(name: &str) -> Option<&'static ConfigDef> {
    table::find(config::ResourceType::Topic, name).or_else(|| table::find_broker(name))
}

fn topic_names() -> Vec<&'static str> {
    POLICY.into_iter().chain(CONTEXT).collect()
}

/// The broker configs that provide the defaults for these topic configs.
fn broker_names(names: &[&str]) -> Vec<&'static str> {
    names.iter().filter_map(|name| definition(name)).flat_map(|def| def.synonyms).map(|synonym| synonym.name).collect()
}

fn topic_resource(name: &str) -> ConfigResource {
    ConfigResource { kind: ResourceType::Topic, name: name.to_owned() }
}

fn replicas(topic: &Topic) -> SortedSet<BrokerId> {
    topic.partitions.iter().flat_map(|partition| partition.replicas.iter().copied()).collect()
}
