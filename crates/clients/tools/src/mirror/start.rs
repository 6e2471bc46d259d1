//! Turns existing topics into mirror topics, which fences their producers.

use std::{convert::Infallible, time::Duration};

use client::Admin;
use metadata::mirror::{Patterns, Phase, Released, TopicMirror, TopicState, config_name, keys};
use protocol::status::{MirrorFault, MirrorFaultKind};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use tools_common::{Change, Error, Plan, Progress, ResultExt as _, ToJson, Unattended, Value, cancellable};

use super::{
    Mirror, MirrorGuard, MirrorTopic, Waiting, acls_to_change, cluster_defaults, config_change, phase_change,
    report::{memberships, names_of_orphans, stored_one},
    transition::{confirm, poll, set_released, update},
};

/// How long `start` waits to learn whether the source has the topics. A silent source must not fail the command.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct StartPlan {
    pub mirror: String,
    pub source: String,
    /// The topics that become read-only.
    pub topics: Vec<String>,
    /// Those that already are. An earlier `start` may not have been confirmed.
    started: Vec<String>,
    /// Copies of topics that the source has deleted. They stay writable.
    pub orphans: Vec<String>,
    /// The started topics that the source turned out not to have. No cluster accepts their writes.
    pub not_at_source: Vec<String>,
    /// Those about which the source has not responded yet.
    pub unchecked: Vec<String>,
    /// The new `topics.released`, if the mirror takes names back.
    released: Option<Released>,
    /// The mirror's `topics.include` afterward, so that matching topics created at the source are copied too.
    pub include: String,
    timeout: Duration,
    is_applied: bool,
}

impl StartPlan {
    /// Without patterns, it takes the mirror's own.
    pub async fn new(admin: &Admin, name: &str, patterns: Option<&Patterns>, timeout: Duration) -> Result<Self, Error> {
        let mirror = stored_one(admin, name).await?;
        let (own, exclude) = (&mirror.config.topics_include, &mirror.config.topics_exclude);
        let before = &mirror.config.topics_released;
        // A stopped mirror has handed over all its names, and takes back only those that are asked for.
        let handed_over = if mirror.config.phase == Phase::Stopped { &before.with(own) } else { before };
        let released = patterns.map(|patterns| handed_over.without(patterns)).unwrap_or_default();
        let takes_names = released != *handed_over;
        let released = Some(released).filter(|it| it != before);
        let patterns = patterns.unwrap_or(own);
        let all = admin.topics(None).await?;
        let names = all.iter().map(|topic| &topic.name);
        let names = names.filter(|name| patterns.selects_topic(name) && !exclude.may_match(name));
        let (mut topics, mut started, mut orphans) = (Vec::new(), Vec::new(), Vec::new());
        for (topic, membership) in memberships(admin, names).await? {
            match membership?.filter(|it| it.is_read_only() || it.is_orphan && it.name == name) {
                Some(current) if !current.is_read_only() => orphans.push(topic),
                None => topics.push(topic),
                Some(current) if current.name == name && current.state != TopicState::Stopping => started.push(topic),
                Some(current) => return Err(MirrorGuard::OtherMirror { topic, mirror: current.name }.into()),
            }
        }
        if topics.is_empty() && started.is_empty() && (released.is_none() || !takes_names) {
            return Err(MirrorGuard::NoTopics.into());
        }
        let (source, include) = (mirror.source().to_owned(), own.union(patterns));
        Ok(Self {
            mirror: name.to_owned(),
            source,
            topics,
            started,
            orphans,
            not_at_source: Vec::new(),
            unchecked: Vec::new(),
            released,
            include,
            timeout,
            is_applied: false,
        })
    }

    async fn start(&mut self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        let name = &self.mirror;
        self.is_applied = true;
        let next = |_: &str, current: Option<&TopicMirror>| match current {
            Some(current) if current.is_read_only() => Some(current.clone()),
            _ => Some(TopicMirror::joining(current, name)),
        };
        let revisions = update(admin, self.topics.iter().chain(&self.started).cloned().collect(), next).await?;
        let include = config_change(config_name(name, keys::TOPICS_INCLUDE), Some(self.include.clone()));
        if let Some(released) = &self.released {
            set_released(admin, name, released).await?;
        }
        let settings = [include, phase_change(name, Phase::Active)];
        admin.alter_configs(&cluster_defaults(), &settings, false).await.requires(acls_to_change())?;
        confirm(admin, name, &revisions, self.timeout, progress, |_, _| None).await?;
        let is_started = |topic: &&MirrorTopic| revisions.contains_key(&topic.name);
        let pending = |mirror: &Mirror, _| {
            let unknown = mirror.topics.iter().filter(is_started).filter(|topic| !has_contacted_source(topic));
            Ok(unknown.map(|topic| topic.name.clone()).collect())
        };
        let deadline = Instant::now() + self.timeout.min(FIRST_CONTACT_TIMEOUT);
        (self.not_at_source, self.unchecked) = match poll(admin, name, deadline, &Unattended, pending).await {
            Ok((mirror, unchecked)) => (names_of_orphans(mirror.topics.iter().filter(is_started)), unchecked),
            // The start itself has succeeded.
            Err(_) => (Vec::new(), revisions.into_keys().collect()),
        };
        Ok(())
    }
}

fn has_contacted_source(topic: &MirrorTopic) -> bool {
    let mut statuses = topic.partitions.iter().filter_map(|partition| partition.status.as_ref());
    // A missing topic counts as unreachable at first.
    let is_conclusive = |fault: &MirrorFault| fault.kind != MirrorFaultKind::Unreachable;
    topic.mirror.is_orphan || statuses.any(|status| status.fault.as_ref().map_or(status.is_settled, is_conclusive))
}

impl Plan for &mut StartPlan {
    type Warning = Infallible;
    type Event = Waiting;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        self.topics
            .iter()
            .map(|topic| Change::new(topic, Value::State("writable"), Value::State("read-only")))
            .collect()
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        cancellable(progress, self.start(admin, progress)).await
    }
}

impl ToJson for StartPlan {
    fn to_json(&self) -> Json {
        json!({
            "mirror": self.mirror,
            "executed": self.is_applied,
            "topics": self.topics,
            "topics_include": self.include,
            "orphans": self.orphans,
            "not_at_source": self.not_at_source,
            "unchecked": self.unchecked,
        })
    }
}
