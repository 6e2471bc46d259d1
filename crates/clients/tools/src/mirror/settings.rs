//! Creates, alters and deletes mirrors. The broker validates the settings, and tries to connect with them.

use std::{convert::Infallible, time::Duration};

use client::{
    Admin,
    admin::{AdminError, is_disabled},
};
use metadata::mirror::{MirrorConfig, Phase, TopicMirror, config_name, keys};
use protocol::{
    sorted::SortedMap,
    status::{Impact, SyncTask},
};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};
use tools_common::{Change, Error, Plan, Progress, ResultExt as _, ToJson, Unattended, Usage, Value};

use super::{
    Mirror, MirrorGuard, acls_to_change, cluster_defaults, config_change,
    report::{describe_one, statuses, stored, stored_one},
    transition::{poll, update},
};

/// How long to wait for all brokers to know a change, so that the next command sees it.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);

/// How long `create` waits for the first rounds, so that it can show what they do not copy.
const FIRST_ROUNDS_TIMEOUT: Duration = Duration::from_secs(5);

/// Keys of a mirror, without their prefix. `None` removes one.
pub type Settings = SortedMap<String, Option<String>>;

/// Checks a mirror's name. It is part of config names, so it cannot contain dots.
pub fn parse_name(name: &str) -> Result<String, Usage> {
    let is_valid = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    is_valid.then(|| name.to_owned()).ok_or_else(|| Usage("use only letters, digits, '_' and '-'".to_owned()))
}

pub async fn create(admin: &Admin, name: &str, mut settings: Settings) -> Result<Mirror, Error> {
    if !settings.contains_key(keys::BOOTSTRAP_SERVERS) {
        return Err(Error::usage("--source is required, unless --mirror-config has bootstrap.servers"));
    }
    if stored(admin).await?.iter().any(|mirror| mirror.name() == name) {
        return Err(MirrorGuard::Exists(name.to_owned()).into());
    }
    // Apache Kafka would store the configs, and copy nothing.
    let brokers = admin.cluster().metadata(Some(&[]), false).await?.brokers;
    let reports = statuses(admin, brokers.iter().map(|broker| broker.id)).await;
    let outdated = reports.iter().filter(|(_, report)| *report == Some(None)).map(|(id, _)| *id).collect::<Vec<_>>();
    if !outdated.is_empty() || reports.iter().all(|(_, report)| report.is_none()) {
        return Err(MirrorGuard::Unsupported(if outdated.is_empty() {
            reports.iter().map(|(id, _)| *id).collect()
        } else {
            outdated
        })
        .into());
    }
    check_authorizer(admin, &settings).await?;
    if !has_topics(&settings) {
        // A mirror that is prepared for a failback must not replace the ACLs of the active cluster yet.
        settings.insert(keys::PHASE.to_owned(), Some(Phase::Stopped.name().to_owned()));
    }
    write(admin, name, settings).await?;
    propagate(admin, name, true).await;
    let deadline = Instant::now() + FIRST_ROUNDS_TIMEOUT;
    let pending = |mirror: &Mirror, _| Ok(Vec::from_iter((!has_reported(mirror)).then(String::new)));
    Ok(poll(admin, name, deadline, &Unattended, pending).await?.0)
}

/// Whether each task has had a round that got as far as the source's listings.
fn has_reported(mirror: &Mirror) -> bool {
    let has_run = |task| mirror.sync_statuses().any(|(_, sync)| sync.task == task && sync.round_age_ms().is_some());
    let mut tasks = [SyncTask::Topics, SyncTask::Offsets, SyncTask::Acls].into_iter();
    let has_all = tasks.all(|task| has_run(task) || task == SyncTask::Acls && mirror.config.acl_principals.is_empty());
    mirror.config.phase != Phase::Active
        || has_all && mirror.omissions().iter().all(|(_, it)| it.impact() != Impact::Retry)
}

/// With `replaces_security`, the TLS and SASL keys that `settings` lacks are removed.
pub async fn alter(admin: &Admin, name: &str, mut settings: Settings, replaces_security: bool) -> Result<(), Error> {
    if settings.contains_key(keys::PHASE) {
        return Err(Error::usage("use `milena mirror pause`, `resume`, `stop` or `start` to change the phase"));
    }
    let mirror = stored_one(admin, name).await?;
    check_authorizer(admin, &settings).await?;
    if has_topics(&settings) && !has_topics(&mirror.settings) {
        settings.insert(keys::PHASE.to_owned(), Some(Phase::Active.name().to_owned()));
    }
    for key in mirror.settings.keys().filter(|key| replaces_security && MirrorConfig::is_security_key(key)) {
        settings.entry(key.clone()).or_insert(None);
    }
    write(admin, name, settings).await
}

fn has_topics(settings: &Settings) -> bool {
    has_patterns(settings, keys::TOPICS_INCLUDE)
}

fn has_patterns(settings: &Settings, key: &str) -> bool {
    settings.get(key).and_then(Option::as_ref).is_some_and(|patterns| !patterns.trim().is_empty())
}

/// A mirror that cannot copy its ACLs would reject every planned stop.
async fn check_authorizer(admin: &Admin, settings: &Settings) -> Result<(), Error> {
    if !has_patterns(settings, keys::ACL_PRINCIPALS) {
        return Ok(());
    }
    match admin.acls(Some("User:ANONYMOUS")).await {
        Err(AdminError::Refused(refusal)) if is_disabled(&refusal) => {
            Err(Error::usage("--acls requires an authorizer on this cluster; set authorizer.class.name, or omit it"))
        }
        Err(error @ AdminError::Cluster(_)) => Err(error.into()),
        // Only an authorizer denies the request.
        Ok(_) | Err(AdminError::Refused(_)) => Ok(()),
    }
}

async fn write(admin: &Admin, name: &str, settings: Settings) -> Result<(), Error> {
    let changes = settings.into_iter().map(|(key, value)| config_change(config_name(name, &key), value));
    let result = admin.alter_configs(&cluster_defaults(), &changes.collect::<Vec<_>>(), false).await;
    result.prefixed(format!("mirror '{name}'")).requires(acls_to_change())
}

async fn propagate(admin: &Admin, name: &str, exists: bool) {
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    while Instant::now() < deadline {
        let Ok(metadata) = admin.cluster().metadata(Some(&[]), false).await else { return };
        let reports = statuses(admin, metadata.brokers.iter().map(|broker| broker.id)).await;
        let mut reports = reports.into_iter().filter_map(|(_, report)| report.flatten());
        if reports.all(|mirrors| mirrors.iter().any(|mirror| mirror.name == name) == exists) {
            return;
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Deletes a mirror's settings and credentials. Its topics stay.
#[derive(Debug)]
pub struct DeletePlan {
    pub mirror: Mirror,
    is_applied: bool,
}

impl DeletePlan {
    pub async fn new(admin: &Admin, name: &str) -> Result<Self, Error> {
        let mirror = describe_one(admin, name).await?;
        let running = mirror.topics.iter().filter(|topic| topic.mirror.is_read_only());
        let topics = running.map(|topic| topic.name.clone()).collect::<Vec<_>>();
        if !topics.is_empty() {
            return Err(MirrorGuard::NotStopped { mirror: name.to_owned(), topics }.into());
        }
        Ok(Self { mirror, is_applied: false })
    }
}

impl Plan for &mut DeletePlan {
    type Warning = Infallible;
    type Event = Infallible;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        vec![Change::new(self.mirror.name(), Value::Text(self.mirror.source().to_owned()), Value::None)]
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<(), Error> {
        let name = self.mirror.name();
        self.is_applied = true;
        if self.mirror.config.phase != Phase::Stopped {
            super::transition::set_phase(admin, name, Phase::Stopped).await?;
        }
        let next =
            |_: &str, current: Option<&TopicMirror>| current.filter(|it| it.name != name || it.is_read_only()).cloned();
        update(admin, self.mirror.topics.iter().map(|topic| topic.name.clone()).collect(), next).await?;
        let keys = self.mirror.settings.keys().map(String::as_str).chain([keys::PHASE, keys::SOURCE_CLUSTER_ID]);
        write(admin, name, keys.map(|key| (key.to_owned(), None)).collect()).await?;
        propagate(admin, name, false).await;
        Ok(())
    }
}

impl ToJson for DeletePlan {
    fn to_json(&self) -> Json {
        let topics = self.mirror.topics.iter().map(|topic| &*topic.name).collect::<Json>();
        json!({ "mirror": self.mirror.name(), "executed": self.is_applied, "kept_topics": topics })
    }
}
