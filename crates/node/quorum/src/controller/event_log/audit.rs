//! What a client has changed in the metadata.

use metadata::{
    Image,
    authorizer::{Acl, Operation, PatternType, Permission, ResourceKind},
    config::{Kind, ResourceType, table},
    image::{ConfigResource, PartitionImage},
};
use protocol::{api::ApiKey, types::Uuid};
use security::{sasl::scram::Hash, secret};
use server_common::logging::{Change, ids, join_bounded, truncate};

use super::{Changed, Decided, target};

impl Decided {
    pub(super) fn changes(&self, api: ApiKey, partitions: &[Changed<'_>]) -> Vec<Change> {
        let touched = &self.touched;
        let mut changes = touched.topics.iter().filter_map(|id| self.topic(*id)).collect::<Vec<_>>();
        changes.extend(touched.configs.iter().filter_map(|(resource, name)| self.config(resource, name)));
        changes.extend(touched.acls_added.iter().map(|acl| of_acl("added an ACL", acl).new_value(rule(acl))));
        let removed = touched.acls_removed.iter().filter_map(|id| self.before.acls.get(*id));
        changes.extend(removed.map(|acl| of_acl("removed an ACL", acl).old_value(rule(acl))));
        changes.extend(touched.users.iter().filter_map(|(name, mechanism)| self.user(name, *mechanism)));
        changes.extend(touched.tokens.iter().map(|id| self.token(id)));
        changes.extend(touched.quotas.iter().map(|(entity, key)| {
            let shown = |of: &Image| of.quotas.get(entity, key).map_or("(not set)".to_owned(), |it| it.to_string());
            Change::of("changed a quota", "quota of", entity)
                .config(key)
                .old_value(shown(&self.before))
                .new_value(shown(&self.after))
        }));
        changes.extend(touched.features.iter().filter_map(|name| self.feature(name)));
        let unregistered = touched.brokers.iter().filter(|id| self.after.cluster.broker(**id).is_none());
        changes.extend(unregistered.map(|id| Change::of("unregistered a broker", "broker", id)));
        let unregistered = touched.unregistered_controllers.iter();
        changes.extend(unregistered.map(|id| Change::of("unregistered a controller", "controller", id)));
        // Other requests change partitions only as a consequence.
        match api {
            ApiKey::ALTER_PARTITION_REASSIGNMENTS => {
                changes.extend(by_topic("reassigned partitions", partitions, |partition| ids(target(partition))));
            }
            ApiKey::ELECT_LEADERS => {
                changes.extend(by_topic("elected leaders", partitions, |partition| ids(partition.leader)));
            }
            _ => {}
        }
        changes
    }

    fn topic(&self, id: Uuid) -> Option<Change> {
        let (old, new) = (self.before.topics.by_id(id), self.after.topics.by_id(id));
        let topic = new.or(old)?;
        let change = |what| Change::of(what, "topic", &topic.name);
        let count = topic.partitions.len();
        let whole = || {
            let counts = || topic.partitions.values().map(|partition| target(partition).len());
            let (least, most) = (counts().min().unwrap_or(0), counts().max().unwrap_or(0));
            let factor = if least == most { most.to_string() } else { format!("{least} to {most}") };
            let plural = if count == 1 { "" } else { "s" };
            format!("{count} partition{plural}, replication factor {factor}, id {id}")
        };
        Some(match (old, new) {
            (None, _) => change("created a topic").new_value(whole()),
            (_, None) => change("deleted a topic").old_value(whole()),
            (Some(old), _) => {
                change("added partitions").old_value(old.partitions.len().to_string()).new_value(count.to_string())
            }
        })
    }

    fn config(&self, resource: &ConfigResource, name: &str) -> Option<Change> {
        let (old, new) = (self.before.configs.value(resource, name), self.after.configs.value(resource, name));
        if old == new {
            return None;
        }
        let def = match resource.kind {
            ResourceType::Broker => table::find_stored(name),
            kind => table::find(kind, name),
        };
        // An unknown config may be the password of a plugin, and a text that Milena never reads a URL with a token.
        let is_secret = def.is_none_or(|def| {
            let is_unread = def.is_unread() && matches!(def.kind, Kind::String | Kind::List);
            def.is_sensitive() || is_unread && resource.kind == ResourceType::Broker
        });
        let shown = |value: Option<&str>| match value {
            None => "(not set)".to_owned(),
            Some(value) if is_secret || secret::may_be_in(value) => "(hidden)".to_owned(),
            Some(value) => truncate(value),
        };
        let name = if def.is_some() || secret::is_like_a_name(name) { name } else { "(hidden)" };
        let is_default = resource.kind == ResourceType::Broker && resource.name.is_empty();
        let of = if is_default { "default" } else { &resource.name };
        Some(
            Change::of("changed a config", resource.kind.word(), of)
                .config(name)
                .old_value(shown(old))
                .new_value(shown(new)),
        )
    }

    fn user(&self, name: &str, mechanism: i8) -> Option<Change> {
        let hash = Hash::from_code(mechanism)?;
        let described = |image: &Image| {
            image.scram.scram_keys(hash, name).map(|keys| format!("{}, {} iterations", hash.mechanism(), keys.rounds))
        };
        let (old, new) = (described(&self.before), described(&self.after));
        let what = match (&old, &new) {
            (None, _) => "added a SCRAM password",
            (_, None) => "removed a SCRAM password",
            _ => "changed a SCRAM password",
        };
        Some(Change::of(what, "user", name).old_value(old).new_value(new))
    }

    fn token(&self, id: &str) -> Change {
        let described = |image: &Image| {
            let token = image.tokens.get(id)?;
            Some(format!(
                "of {}, until {} ms since 1970",
                truncate(&token.owner.to_text()),
                token.expiration_timestamp.0
            ))
        };
        let (old, new) = (described(&self.before), described(&self.after));
        let what = match (&old, &new) {
            (None, _) => "created a delegation token",
            (_, None) => "removed a delegation token",
            _ => "changed the expiry of a delegation token",
        };
        Change::of(what, "token", id).old_value(old).new_value(new)
    }

    fn feature(&self, name: &str) -> Option<Change> {
        let (old, new) = (self.before.features.level(name), self.after.features.level(name));
        (old != new).then(|| {
            Change::of("changed a feature", "feature", name).old_value(old.to_string()).new_value(new.to_string())
        })
    }
}

fn of_acl(what: &'static str, acl: &Acl) -> Change {
    let kind = match ResourceKind::from_code(acl.resource_type) {
        Some(ResourceKind::TransactionalId) => "transactional id".to_owned(),
        kind => kind.map_or("unknown", ResourceKind::name).to_lowercase().replace('_', " "),
    };
    let is_prefix = PatternType::from_code(acl.pattern_type) == Some(PatternType::Prefixed);
    Change::of(what, &if is_prefix { format!("prefixed {kind}") } else { kind }, &acl.resource_name)
}

/// Such as `allow User:app write from *`.
fn rule(acl: &Acl) -> String {
    let permission = Permission::from_code(acl.permission_type).map_or("unknown", Permission::word);
    let operation = Operation::from_code(acl.operation).map_or("unknown", Operation::word);
    format!("{permission} {} {operation} from {}", truncate(&acl.principal.to_text()), truncate(&acl.host.to_text()))
}

/// One change for each topic, which lists the partitions whose `value` is another now.
fn by_topic(what: &'static str, partitions: &[Changed<'_>], value: fn(&PartitionImage) -> String) -> Vec<Change> {
    let changed = partitions.iter().filter(|one| value(one.old) != value(one.new)).collect::<Vec<_>>();
    let of_topic = |all: &[&Changed<'_>]| {
        let old = join_bounded(all.iter().map(|one| format!("{}: {}", one.index, value(one.old))));
        let new = join_bounded(all.iter().map(|one| format!("{}: {}", one.index, value(one.new))));
        Change::of(what, "topic", all[0].topic).old_value(old).new_value(new)
    };
    changed.chunk_by(|a, b| a.topic == b.topic).map(of_topic).collect()
}
