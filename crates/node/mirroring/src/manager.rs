//! What a mirror copies besides records, and the automatic transitions of its topics.
//!
//! | file | runs on | does |
//! |---|---|---|
//! | `topics` | the manager | creates topics and partitions, copies configs, and records the leaders' findings |
//! | `acls` | the manager | copies ACLs |
//! | `transitions` | the manager | completes `LOG_ALIGNMENT` and `STOPPING` |
//! | `offsets` | every broker | copies the committed offsets of the groups that it coordinates |
//! | `rounds` | | repeats a task for each mirror, and reports its omissions |
//! | `coverage` | | reports patterns that select less than they seem to |
//! | `controller`, `leaders`, `requests` | | requests to this cluster, and to the source |
//!
//! The manager is the active broker with the lowest ID. Two may overlap briefly, so each of its changes is idempotent
//! or a compare-and-set. A cluster without mirrors has none of these workers.

use std::{
    cell::Cell,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Poll, Waker},
};

use coordinator_runtime::Coordinators;
use metadata::{
    Delta, Image,
    gate::MilenaVersion,
    image::Configs,
    mirror::{MirrorConfig, TopicMirror, TopicState, split_config_name},
    topic_name::CONSUMER_OFFSETS,
};
use parking_lot::Mutex;
use protocol::{
    Encode,
    api::Request,
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission, SyncStatus, SyncTask},
    types::{Monotonic, Now},
};
use server_common::{
    Authorizer, AutoTopicCreationManager, ControllerChannel, MetadataCache, Notify, RawResponse, Step,
    logging::truncate,
};

use self::{
    acls::AclsRound,
    offsets::OffsetsRound,
    rounds::{Report, Rounds},
    topics::TopicsRound,
    transitions::Transitions,
};
use crate::source_client::{SourceClient, SourceRequest, Target};

mod acls;
mod controller;
mod coverage;
mod leaders;
mod offsets;
mod requests;
mod rounds;
mod topics;
mod transitions;

const SOURCE_TIMEOUT_MS: u64 = 15_000;

/// The latest version of Metadata in which a top-level error cannot occur.
const METADATA_VERSION: i16 = 12;

/// The states of topics, by name.
type Members = SortedMap<Arc<str>, TopicMirror>;

/// What the workers share with the rest of the node.
#[derive(Debug, Default)]
pub struct MirrorTasks {
    pub manager_notify: Arc<Notify>,
    pub offsets_notify: Arc<Notify>,
    /// Increases with every change of configs.
    generation: AtomicU64,
    reports: Mutex<SortedMap<SyncTask, SortedMap<Arc<str>, Report>>>,
    /// The transitions that the controller keeps rejecting, by mirror.
    stuck_transitions: Mutex<Vec<(String, Omission)>>,
}

impl MirrorTasks {
    /// Whether the cluster has any mirror.
    #[must_use]
    pub fn exist(image: &Image) -> bool {
        Self::names(image).next().is_some()
    }

    /// The names of the cluster's mirrors, with repetitions.
    fn names(image: &Image) -> impl Iterator<Item = &str> {
        let keys = MirrorConfig::defaults(image).into_iter().flat_map(|defaults| defaults.keys());
        keys.filter_map(|key| Some(split_config_name(key)?.0))
    }

    /// Wakes the workers if a published change of the metadata concerns them.
    pub fn apply(&self, image: &Image, delta: &Delta) {
        let has_configs = !delta.configs_changed.is_empty();
        if has_configs {
            self.generation.fetch_add(1, Ordering::AcqRel);
        }
        if !Self::exist(image) {
            return;
        }
        if has_configs || !delta.brokers_changed.is_empty() {
            self.manager_notify.notify_one();
        }
        if has_configs || image.topics.id(CONSUMER_OFFSETS).is_some_and(|id| delta.partitions_changed.contains_key(&id))
        {
            self.offsets_notify.notify_one();
        }
    }

    /// Read this before taking the image.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// The tasks that this broker runs for each mirror. [`SyncTask::Offsets`] is always among them.
    #[must_use]
    pub fn statuses(&self, image: &Image, now: Monotonic) -> SortedMap<String, Vec<SyncStatus>> {
        let (reports, stuck) = (self.reports.lock(), self.stuck_transitions.lock());
        let unknown = Report::default();
        let status = |mirror: &str, task| {
            let report = reports.get(&task).and_then(|reports| reports.get(mirror));
            let report = report.or((task == SyncTask::Offsets).then_some(&unknown))?;
            let stuck = stuck.iter().filter(|(name, _)| name == mirror && task == SyncTask::Topics);
            Some(report.status(task, stuck.map(|(_, omission)| omission), now))
        };
        let tasks = [SyncTask::Topics, SyncTask::Acls, SyncTask::Offsets];
        let names = Self::names(image).collect::<SortedSet<_>>().into_iter();
        names.map(|name| (name.to_owned(), tasks.iter().filter_map(|task| status(name, *task)).collect())).collect()
    }
}

/// What one step of a worker can reach.
pub struct MirrorContext<'a> {
    pub mirrors: &'a MirrorTasks,
    /// [`MirrorTasks::generation`] before `image` was taken.
    pub generation: u64,
    pub image: &'a Image,
    pub metadata_cache: &'a MetadataCache,
    /// Also has this broker's ID, its outbox and the worker's waker.
    pub channel: ControllerChannel<'a>,
    /// Wakes the worker that serves requests to a controller on this node.
    pub controller_waker: &'a Waker,
    pub coordinators: &'a Coordinators,
    pub new_topics: &'a AutoTopicCreationManager,
    /// Returns the IDs of the quorum's voters.
    pub voters: &'a dyn Fn() -> Vec<i32>,
    pub authorizer: Option<&'a Authorizer>,
    pub has_share_groups: bool,
    pub has_remote_storage: bool,
    pub now: Now,
    /// The earliest deadline of this step.
    pub next_step: Cell<Option<Monotonic>>,
}

impl MirrorContext<'_> {
    /// Whether a topic's state may have findings, or be an orphan or partly stopped. Milena 0.2.0 drops these fields as
    /// a broker, and rejects them as a controller.
    fn is_upgraded(&self) -> bool {
        MilenaVersion::LATEST.lacked_by(self.image, (self.voters)()).is_empty()
    }

    /// Ready at `deadline`, for which it schedules a step.
    fn sleep_until(&self, deadline: Monotonic) -> Poll<()> {
        if deadline <= self.now.mono {
            return Poll::Ready(());
        }
        self.wake_at(deadline);
        Poll::Pending
    }

    fn wake_at(&self, deadline: Monotonic) {
        self.next_step.set(Some(self.next_step.get().map_or(deadline, |next| next.min(deadline))));
    }

    fn next_step(&self) -> Step {
        self.next_step
            .get()
            .map_or(Step::Idle, |at| if at <= self.now.mono { Step::Again } else { Step::SleepUntil(at) })
    }

    fn send<R>(&self, client: &mut SourceClient, target: Target, request: R, max_version: i16) -> SourceRequest
    where
        R: Request<'static> + Encode + Send + 'static,
    {
        client.send(self.channel.outbox, target, request, max_version, self.now.mono.plus_ms(SOURCE_TIMEOUT_MS))
    }

    fn receive(
        &self,
        client: &mut SourceClient,
        request: &mut SourceRequest,
    ) -> Poll<Result<RawResponse, MirrorFault>> {
        let response = client.poll(request, self.now.mono, self.channel.waker);
        if response.is_pending() {
            self.wake_at(request.deadline());
        }
        response
    }

    /// The state of `topic`, if it belongs to `mirror`.
    fn member(&self, mirror: &MirrorConfig, topic: &str) -> Option<TopicMirror> {
        TopicMirror::of_topic(self.image, topic).filter(|member| *member.name == *mirror.name)
    }

    /// The topics of `mirror` that have not stopped.
    fn members(&self, mirror: &MirrorConfig) -> Members {
        let member = |name| {
            let member = self.member(mirror, name).filter(TopicMirror::is_read_only)?;
            Some((Arc::clone(&self.image.topics.by_name(name)?.name), member))
        };
        self.image.configs.mirror_topics().filter_map(member).collect()
    }
}

/// The mirrors and the states of their topics, as of the last change of configs.
#[derive(Default)]
struct View {
    generation: Option<u64>,
    defaults: Option<Arc<Configs>>,
    mirrors: Arc<[Arc<MirrorConfig>]>,
    states: SortedMap<String, TopicState>,
}

impl View {
    /// Returns whether a topic has changed its state.
    fn refresh(&mut self, cx: &MirrorContext<'_>) -> bool {
        let defaults = MirrorConfig::defaults(cx.image);
        if defaults.map(Arc::as_ptr) != self.defaults.as_ref().map(Arc::as_ptr) {
            self.defaults = defaults.cloned();
            self.mirrors = MirrorConfig::all(cx.image).into_iter().map(Arc::new).collect();
        }
        if self.generation.replace(cx.generation) == Some(cx.generation) {
            return false;
        }
        let state = |topic: &str| Some((topic.to_owned(), TopicMirror::of_topic(cx.image, topic)?.state));
        let states = cx.image.configs.mirror_topics().filter_map(state).collect();
        std::mem::replace(&mut self.states, states) != self.states
    }
}

/// The worker that does what only one broker may do.
#[derive(Default)]
pub struct MirrorManager {
    view: View,
    topics: Rounds<TopicsRound>,
    acls: Rounds<AclsRound>,
    transitions: Transitions,
}

impl MirrorManager {
    pub fn step(&mut self, cx: &MirrorContext<'_>) -> Step {
        let lowest = cx.image.cluster.brokers.values().find(|broker| broker.is_active());
        if lowest.is_some_and(|broker| broker.id == cx.channel.id) && !cx.metadata_cache.is_replaced(cx.image) {
            if self.view.refresh(cx) {
                self.topics.hurry();
                self.transitions.watch(&self.view.states);
            }
        } else {
            *self = Self::default();
        }
        self.transitions.step(cx);
        self.topics.step(cx, &self.view.mirrors);
        self.acls.step(cx, &self.view.mirrors);
        cx.next_step()
    }
}

/// The worker that copies committed offsets.
#[derive(Default)]
pub struct OffsetCopier {
    view: View,
    /// The partitions of `__consumer_offsets` that this broker leads.
    coordinated: SortedSet<i32>,
    rounds: Rounds<OffsetsRound>,
}

impl OffsetCopier {
    pub fn step(&mut self, cx: &MirrorContext<'_>) -> Step {
        if self.view.refresh(cx) {
            self.rounds.hurry();
        }
        let partitions = cx.image.topics.by_name(CONSUMER_OFFSETS).into_iter().flat_map(|it| it.partitions.iter());
        let led = partitions.filter(|(_, partition)| partition.leader == Some(cx.channel.id));
        let coordinated = led.map(|(index, _)| *index).collect::<SortedSet<_>>();
        if !coordinated.is_subset(&self.coordinated) {
            // The previous coordinator no longer covers these groups, and our earlier rounds did not.
            self.rounds.start_over();
        }
        self.coordinated = coordinated;
        self.rounds.step(cx, &self.view.mirrors);
        cx.next_step()
    }
}

fn elapsed_ms(since: Monotonic, now: Monotonic) -> u64 {
    u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX)
}

fn fault(kind: MirrorFaultKind, detail: impl Into<String>) -> MirrorFault {
    MirrorFault { kind, detail: detail.into() }
}

/// An omission of a whole task.
fn omission(fault: MirrorFault) -> Omission {
    Omission { resource: None, fault, topic: None, duration_ms: None }
}

/// The source chooses names, so they are truncated.
fn omission_of(resource: &str, fault: MirrorFault) -> Omission {
    Omission { resource: Some(truncate(resource)), ..omission(fault) }
}

/// An omission of `resource` that does not concern other topics than `topic`.
fn omission_in(topic: &str, resource: &str, fault: MirrorFault) -> Omission {
    Omission { topic: Some(truncate(topic)), ..omission_of(resource, fault) }
}

/// Nothing is copied until the source's cluster ID is recorded, because only then can a changed source be detected.
fn require_cluster_id(mirror: &MirrorConfig) -> Result<(), MirrorFault> {
    let missing = || fault(MirrorFaultKind::Destination, "the source's cluster ID has not been recorded yet");
    mirror.source_cluster_id.as_ref().map(drop).ok_or_else(missing)
}
