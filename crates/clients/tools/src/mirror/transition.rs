//! Changes the `milena.mirror` config of topics, and waits until their leaders have acted on it.

use std::time::Duration;

use client::{
    Admin,
    admin::{AdminError, ConfigResource, ResourceType},
};
use metadata::mirror::{Patterns, Phase, Released, TOPIC_CONFIG, TopicMirror, TopicState, config_name, keys};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
};
use tokio::time::{Instant, sleep};
use tools_common::{Error, Progress, Resource, ResultExt as _, human};

use super::{
    Mirror, MirrorGuard, MirrorPartition, MirrorTopic, PartitionState, acls_to_change, cluster_defaults, config_change,
    phase_change,
    report::{describe_one, memberships},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The brokers change the config too, and the one that describes it may lag, so a compare-and-set can fail.
const ATTEMPTS: u32 = 6;
/// How many distinct reasons a message lists.
const REASONS_MAX: usize = 10;

/// What an operation is waiting for, one line for each reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting(pub Vec<String>);

/// Groups partitions by reason, such as `orders-0, orders-1: the partition has no leader`.
pub(super) fn reasons<'a>(
    partitions: impl Iterator<Item = (&'a MirrorTopic, &'a MirrorPartition)>,
    reason: impl Fn(&MirrorTopic, &MirrorPartition) -> Option<String>,
) -> Vec<String> {
    let mut by_reason = SortedMap::<String, Vec<String>>::new();
    for (topic, partition) in partitions {
        if let Some(reason) = reason(topic, partition) {
            by_reason.entry(reason).or_default().push(format!("{}-{}", topic.name, partition.index));
        }
    }
    let lines = by_reason.iter().map(|(reason, names)| format!("{}: {reason}", human::abridged(names)));
    let more = (by_reason.len() > REASONS_MAX).then(|| format!("and {} more reasons", by_reason.len() - REASONS_MAX));
    lines.take(REASONS_MAX).chain(more).collect()
}

/// Writes the values once. `None` removes a topic from its mirror. Returns the topics that were rejected.
async fn write(admin: &Admin, values: Vec<(String, Option<TopicMirror>)>) -> Result<Vec<(String, Error)>, Error> {
    let changes = values.into_iter().map(|(name, value)| {
        let change = config_change(TOPIC_CONFIG.to_owned(), value.map(|value| value.to_string()));
        (ConfigResource { kind: ResourceType::Topic, name }, change)
    });
    let rejected = admin.alter_each_config(&changes.collect::<Vec<_>>()).await?.into_iter();
    let rejected = rejected.map(|(name, refusal)| {
        let error = Error::from(refusal).about(Resource::topic(&*name)).requires(acls_to_change());
        (name, error)
    });
    Ok(rejected.collect())
}

/// Applies `next` to the current value of each topic, until it returns that value. Returns the revisions written.
pub(super) async fn update(
    admin: &Admin,
    mut topics: SortedSet<String>,
    next: impl Fn(&str, Option<&TopicMirror>) -> Option<TopicMirror>,
) -> Result<SortedMap<String, u64>, Error> {
    let mut revisions = SortedMap::new();
    for attempt in 1.. {
        let mut values = Vec::new();
        for (name, current) in memberships(admin, topics.iter()).await? {
            let current = current?;
            let value = next(&name, current.as_ref());
            revisions.extend(value.as_ref().map(|value| (name.clone(), value.revision)));
            if value != current {
                values.push((name, value));
            }
        }
        let rejected = write(admin, values).await?;
        match rejected.first() {
            None => break,
            Some((_, error)) if attempt == ATTEMPTS || error.is_denied() => return Err(error.clone()),
            Some(_) => sleep(POLL_INTERVAL * attempt * attempt).await,
        }
        topics = rejected.into_iter().map(|(name, _)| name).collect();
    }
    Ok(revisions)
}

/// A cluster of an earlier release does not know the setting, and keeps reserving the names.
pub(super) async fn set_released(admin: &Admin, name: &str, released: &Released) -> Result<(), Error> {
    let change = config_change(config_name(name, keys::TOPICS_RELEASED), released.to_config());
    match admin.alter_configs(&cluster_defaults(), &[change], false).await {
        Err(AdminError::Refused(refusal))
            if refusal.code == ErrorCode::INVALID_CONFIG && refusal.to_string().contains("unknown setting") =>
        {
            Ok(())
        }
        result => result.requires(acls_to_change()),
    }
}

/// Describes the mirror until `pending` returns no reason. After the deadline, it returns the last reasons.
pub(super) async fn poll(
    admin: &Admin,
    name: &str,
    deadline: Instant,
    progress: &dyn Progress<Waiting>,
    mut pending: impl FnMut(&Mirror, Instant) -> Result<Vec<String>, Error>,
) -> Result<(Mirror, Vec<String>), Error> {
    loop {
        let started = Instant::now();
        let mirror = describe_one(admin, name).await?;
        let reasons = pending(&mirror, started)?;
        if reasons.is_empty() || Instant::now() >= deadline {
            return Ok((mirror, reasons));
        }
        progress.report(Waiting(reasons));
        // A large cluster is described less often.
        sleep(POLL_INTERVAL.max(started.elapsed())).await;
    }
}

/// Waits until every leader follows at least the revision written for its topic, and `unfinished` has no objection.
pub(super) async fn confirm(
    admin: &Admin,
    name: &str,
    revisions: &SortedMap<String, u64>,
    timeout: Duration,
    progress: &dyn Progress<Waiting>,
    unfinished: impl Fn(&MirrorTopic, &MirrorPartition) -> Option<&'static str>,
) -> Result<Mirror, Error> {
    let pending = |mirror: &Mirror, _| {
        let changed = mirror.partitions().filter(|(topic, _)| revisions.contains_key(&topic.name));
        let mut lines = reasons(changed, |topic, partition| {
            let revision = revisions[&topic.name];
            let follows = topic.mirror.revision >= revision
                && partition.status.as_ref().is_some_and(|status| status.revision >= revision);
            let waiting = if follows { unfinished(topic, partition)? } else { "its leader has not seen the change" };
            Some(partition.reason().unwrap_or_else(|| waiting.to_owned()))
        });
        let listed = |name: &String| mirror.topics.binary_search_by(|topic| topic.name.cmp(name)).is_ok();
        let absent = revisions.keys().filter(|name| !listed(name)).collect::<Vec<_>>();
        lines.extend((!absent.is_empty()).then(|| format!("{}: not a topic of the mirror", human::abridged(&absent))));
        Ok(lines)
    };
    match poll(admin, name, Instant::now() + timeout, progress, pending).await? {
        (mirror, reasons) if reasons.is_empty() => Ok(mirror),
        (_, reasons) => Err(MirrorGuard::Unconfirmed { mirror: name.to_owned(), reasons }.into()),
    }
}

pub(super) async fn set_phase(admin: &Admin, name: &str, phase: Phase) -> Result<(), Error> {
    admin.alter_configs(&cluster_defaults(), &[phase_change(name, phase)], false).await.requires(acls_to_change())
}

/// Pauses or resumes the topics that match, or the whole mirror. Returns the topics that changed.
pub async fn set_paused(
    admin: &Admin,
    name: &str,
    patterns: Option<&Patterns>,
    is_paused: bool,
    timeout: Duration,
    progress: &dyn Progress<Waiting>,
) -> Result<Vec<String>, Error> {
    let (from, to, phase) = match is_paused {
        true => (TopicState::Mirroring, TopicState::Paused, Phase::Paused),
        false => (TopicState::Paused, TopicState::Mirroring, Phase::Active),
    };
    let mirror = describe_one(admin, name).await?;
    let selected = mirror.select(patterns)?;
    let named =
        |state| selected.iter().filter(move |topic| topic.mirror.state == state).map(|topic| topic.name.clone());
    let is_whole = patterns.is_none() && mirror.config.phase != Phase::Stopped;
    if !is_whole && !selected.iter().any(|topic| topic.mirror.is_copying()) {
        return Err(MirrorGuard::Stopped(name.to_owned()).into());
    }
    let aligning = selected.iter().filter(|topic| topic.state() != PartitionState::Orphaned);
    let aligning = aligning.filter(|topic| topic.mirror.state == TopicState::LogAlignment).map(|it| it.name.clone());
    let aligning = aligning.collect::<Vec<_>>();
    if is_paused && !aligning.is_empty() {
        return Err(MirrorGuard::Aligning(aligning).into());
    }
    if is_whole {
        set_phase(admin, name, phase).await?;
    }
    let next = |_: &str, current: Option<&TopicMirror>| match current {
        Some(current) if current.name == name && current.state == from => Some(current.next(to)),
        other => other.cloned(),
    };
    let revisions = update(admin, named(from).chain(named(to)).collect(), next).await?;
    confirm(admin, name, &revisions, timeout, progress, |_, _| None).await?;
    Ok(named(from).collect())
}

/// Removes the notes about skipped and unverified offsets from the topics that match, or from all. Returns those that
/// had any.
pub async fn dismiss(admin: &Admin, name: &str, patterns: Option<&Patterns>) -> Result<Vec<String>, Error> {
    let dismissed = |current: &TopicMirror| {
        let mut next = current.next(current.state);
        next.findings.dismiss();
        (current.is_copying() && next.findings != current.findings).then_some(next)
    };
    let mirror = describe_one(admin, name).await?;
    let noted = mirror.select(patterns)?.into_iter().filter(|topic| dismissed(&topic.mirror).is_some());
    let topics = noted.map(|topic| topic.name.clone()).collect::<SortedSet<_>>();
    update(admin, topics.clone(), |_, current| current.map(|it| dismissed(it).unwrap_or_else(|| it.clone()))).await?;
    Ok(topics.into_iter().collect())
}
