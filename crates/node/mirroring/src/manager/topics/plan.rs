//! Decides what one of the source's topics requires of this cluster.

use metadata::{
    image::Configs,
    mirror::{MirrorConfig, Phase, TOPIC_CONFIG, TopicMirror, TopicState},
};
use protocol::{
    sorted::SortedSet,
    status::{MirrorFault, MirrorFaultKind},
    types::Uuid,
};

use super::configs;
use crate::manager::fault;

const MIN_ISR: &str = "min.insync.replicas";

/// A topic that the mirror's patterns select, or that already belongs to the mirror.
pub(in crate::manager) struct SourceTopic {
    /// `None` before Kafka 2.8.
    pub(super) id: Option<Uuid>,
    pub(super) partitions: Result<i32, MirrorFault>,
    pub(super) replicas: usize,
    /// The effective values.
    pub(super) configs: Result<Configs, MirrorFault>,
}

impl SourceTopic {
    /// Its state in a mirror of the source.
    pub(super) fn member(&self) -> Option<TopicMirror> {
        TopicMirror::from_configs(self.configs.as_ref().ok()?)
    }
}

/// The topic with the same name here.
pub(super) struct Local<'a> {
    pub(super) id: Uuid,
    pub(super) partitions: i32,
    pub(super) replicas: usize,
    pub(super) member: Option<TopicMirror>,
    pub(super) configs: Option<&'a Configs>,
}

/// This cluster.
#[derive(Default)]
pub(super) struct Destination {
    pub(super) has_store: bool,
    /// The number of brokers, unless a default replication factor is configured.
    pub(super) max_replicas: Option<usize>,
    pub(super) min_isr: i32,
    /// The source's mirrors that copy from this cluster.
    pub(super) mirrored_by: SortedSet<String>,
}

impl Destination {
    /// The replication factor that a copy should have; `None` for the configured default.
    fn replicas_for(&self, source: &SourceTopic) -> Option<usize> {
        Some(self.max_replicas?.min(source.replicas).max(1))
    }
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// The new partition count. A topic that does not exist is created with it.
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i16>,
    /// The configs to set. They include the next revision of `milena.mirror`, which makes the change conditional.
    pub(super) configs: Configs,
    pub(super) fault: Option<MirrorFault>,
}

pub(super) fn plan(
    mirror: &MirrorConfig,
    name: &str,
    source: &SourceTopic,
    local: Option<&Local<'_>>,
    destination: &Destination,
) -> Plan {
    let member = local.and_then(|local| local.member.as_ref()).filter(|member| *member.name == *mirror.name);
    // Nothing makes a stopped orphan follow the source again, so a new topic of that name there is a conflict.
    let member = member.filter(|member| member.is_read_only() || !member.is_orphan);
    let at_source = source.member();
    let is_copy_of = |local: &Local<'_>| {
        at_source.as_ref().is_some_and(|it| it.is_read_only() && it.source_topic_id == Some(local.id))
    };
    // A topic that the source still copies from this cluster was deleted here, even if the source has yet to notice.
    let is_orphan = at_source.as_ref().is_some_and(|it| {
        let has_copied = it.is_read_only() && it.state != TopicState::LogAlignment;
        it.is_orphan || has_copied && destination.mirrored_by.contains(&it.name)
    });
    let plan = match (local, member) {
        (Some(local), Some(member)) => follow(source, local, member, destination),
        _ if mirror.phase != Phase::Active => Ok(Plan::default()),
        (Some(local), None) if is_copy_of(local) || !mirror.owns(name) => Ok(Plan::default()),
        (_, _) if is_orphan => Err(fault(
            MirrorFaultKind::TopicDeleted,
            "the topic is an orphan at the source, because this cluster did not have it; to copy it, make it writable \
             there and delete its config milena.mirror",
        )),
        (Some(_), None) => Err(fault(
            MirrorFaultKind::TopicExists,
            "a topic with this name exists here, and does not follow the source",
        )),
        (None, _) if !mirror.owns(name) => {
            Err(fault(MirrorFaultKind::Differs, "a partial stop has released this name, so the topic is not copied"))
        }
        (None, _) => create(mirror, source, destination),
    };
    plan.unwrap_or_else(|fault| Plan { fault: Some(fault), ..Plan::default() })
}

fn create(mirror: &MirrorConfig, source: &SourceTopic, destination: &Destination) -> Result<Plan, MirrorFault> {
    let (partitions, at_source) = (source.partitions.clone()?, source.configs.clone()?);
    // With our defaults instead of the source's, retention could delete the history after a stop.
    let mut configs = configs::initial(&at_source, &mirror.topic_configs, destination.has_store)?;
    let replicas = destination.replicas_for(source).map(|count| i16::try_from(count).unwrap_or(i16::MAX));
    let min_isr = at_source.get(MIN_ISR).and_then(|text| text.trim().parse::<i16>().ok());
    if let Some(min_isr) = min_isr.min(replicas).filter(|count| i32::from(*count) > destination.min_isr) {
        configs.entry(MIN_ISR.to_owned()).or_insert_with(|| min_isr.to_string());
    }
    let member = TopicMirror { source_topic_id: source.id, ..TopicMirror::new(&*mirror.name, TopicState::Mirroring) };
    configs.insert(TOPIC_CONFIG.to_owned(), member.to_string());
    Ok(Plan { partitions: Some(partitions), replication_factor: replicas, configs, fault: None })
}

fn follow(
    source: &SourceTopic,
    local: &Local<'_>,
    member: &TopicMirror,
    destination: &Destination,
) -> Result<Plan, MirrorFault> {
    // The partition leaders report a recreated topic.
    let is_recreated = member.source_topic_id.zip(source.id).is_some_and(|(known, found)| known != found);
    let mut next = TopicMirror { is_orphan: false, ..member.next(member.state) };
    let mut plan = Plan::default();
    if !is_recreated && member.state <= TopicState::Mirroring {
        plan.partitions = Some(source.partitions.clone()?).filter(|count| *count > local.partitions);
        next.source_topic_id = member.source_topic_id.or(source.id);
    }
    // In `LOG_ALIGNMENT` a topic keeps its own configs, because compaction could remove records that the source lacks.
    if !is_recreated && member.state == TopicState::Mirroring {
        let none = Configs::new();
        let current = local.configs.unwrap_or(&none);
        match source.configs.clone().and_then(|source| configs::changes(&source, current, destination.has_store)) {
            Ok(changes) => (plan.configs, plan.fault) = (changes, fewer_replicas(source, local, destination)),
            Err(fault) => plan.fault = Some(fault),
        }
    }
    let has_changed = (next.source_topic_id, next.is_orphan) != (member.source_topic_id, member.is_orphan);
    if member.is_copying() && (has_changed || !plan.configs.is_empty()) {
        plan.configs.insert(TOPIC_CONFIG.to_owned(), next.to_string());
    }
    Ok(plan)
}

fn fewer_replicas(source: &SourceTopic, local: &Local<'_>, destination: &Destination) -> Option<MirrorFault> {
    let detail = format!(
        "its replication factor is {} here, and {} at the source; raise it with `milena topic replicas`",
        local.replicas, source.replicas
    );
    (local.replicas < destination.replicas_for(source)?).then(|| fault(MirrorFaultKind::Differs, detail))
}

#[cfg(test)]
mod tests {
    use super::{configs::tests::configs, *};

    const ID: Uuid = Uuid([1; 16]);
    const LOCAL_ID: Uuid = Uuid([9; 16]);

    fn mirror(phase: &str) -> MirrorConfig {
        MirrorConfig::new("dr", &configs(&[("bootstrap.servers", "a:1"), ("topics.include", "t"), ("phase", phase)]))
            .unwrap()
    }

    fn plan(mirror: &MirrorConfig, source: &SourceTopic, local: Option<&Local<'_>>) -> Plan {
        super::plan(mirror, "t", source, local, &Destination::default())
    }

    fn source() -> SourceTopic {
        let configs = configs(&[("cleanup.policy", "delete"), ("retention.ms", "5")]);
        SourceTopic { id: Some(ID), partitions: Ok(3), replicas: 3, configs: Ok(configs) }
    }

    fn local(state: TopicState, source_topic_id: Option<Uuid>) -> Local<'static> {
        let member = TopicMirror { source_topic_id, ..TopicMirror::new("dr", state) };
        Local { id: LOCAL_ID, partitions: 2, replicas: 3, member: Some(member), configs: None }
    }

    #[test]
    fn a_created_topic_needs_no_further_change() {
        let created = plan(&mirror("active"), &source(), None);
        let member = TopicMirror::from_configs(&created.configs).unwrap();
        assert_eq!(
            (created.partitions, member.state, member.source_topic_id),
            (Some(3), TopicState::Mirroring, Some(ID))
        );
        let local =
            Local { id: LOCAL_ID, partitions: 3, replicas: 3, member: Some(member), configs: Some(&created.configs) };
        assert_eq!(plan(&mirror("active"), &source(), Some(&local)), Plan::default());
    }

    #[test]
    fn a_topic_is_created_only_while_active_and_with_known_configs() {
        for phase in ["paused", "stopped"] {
            assert_eq!(plan(&mirror(phase), &source(), None), Plan::default());
        }
        for configs in [Err(fault(MirrorFaultKind::Authorization, "")), Ok(Configs::new())] {
            let plan = plan(&mirror("active"), &SourceTopic { configs, ..source() }, None);
            assert!(plan.partitions.is_none() && plan.fault.is_some());
        }
    }

    #[test]
    fn without_a_default_a_copy_is_replicated_like_the_source() {
        let mut source = source();
        source.configs.as_mut().unwrap().insert(MIN_ISR.to_owned(), "2".to_owned());
        for (max_replicas, expected) in
            [(Some(5), (Some(3), Some("2"))), (Some(1), (Some(1), None)), (None, (None, None))]
        {
            let destination = Destination { max_replicas, min_isr: 1, ..Destination::default() };
            let plan = super::plan(&mirror("active"), "t", &source, None, &destination);
            assert_eq!((plan.replication_factor, plan.configs.get(MIN_ISR).map(String::as_str)), expected);
        }
        let single = Local { replicas: 1, ..local(TopicState::Mirroring, Some(ID)) };
        let destination = Destination { max_replicas: Some(3), ..Destination::default() };
        let plan = super::plan(&mirror("active"), "t", &source, Some(&single), &destination);
        assert_eq!(plan.fault.map(|fault| fault.kind), Some(MirrorFaultKind::Differs));
    }

    #[test]
    fn a_topic_that_was_deleted_here_is_not_copied_back() {
        for (state, name, is_orphan, is_created) in [
            (TopicState::Stopped, "back", true, false),
            (TopicState::Mirroring, "back", false, false),
            (TopicState::Mirroring, "third", false, true),
            (TopicState::LogAlignment, "back", false, true),
            (TopicState::Stopped, "back", false, true),
        ] {
            let (mut source, member) = (source(), TopicMirror { is_orphan, ..TopicMirror::new(name, state) });
            source.configs.as_mut().unwrap().insert(TOPIC_CONFIG.to_owned(), member.to_string());
            let destination = Destination { mirrored_by: ["back".to_owned()].into(), ..Destination::default() };
            let plan = super::plan(&mirror("active"), "t", &source, None, &destination);
            assert_eq!((plan.partitions.is_some(), plan.fault.is_none()), (is_created, is_created), "{member}");
        }
    }

    #[test]
    fn an_existing_topic_is_reported_and_never_taken() {
        let orphan = TopicMirror { is_orphan: true, ..TopicMirror::new("dr", TopicState::Stopped) };
        for member in [None, Some(TopicMirror::new("other", TopicState::Mirroring)), Some(orphan)] {
            let local = Local { id: LOCAL_ID, partitions: 1, replicas: 3, member, configs: None };
            let plan = plan(&mirror("active"), &source(), Some(&local));
            assert_eq!(plan.fault.map(|fault| fault.kind), Some(MirrorFaultKind::TopicExists));
            assert!(plan.partitions.is_none() && plan.configs.is_empty());
        }
    }

    #[test]
    fn a_copy_of_our_own_topic_is_no_conflict() {
        let local = Local { id: LOCAL_ID, partitions: 1, replicas: 3, member: None, configs: None };
        for (state, id, is_conflict) in [
            (TopicState::Mirroring, LOCAL_ID, false),
            (TopicState::Mirroring, ID, true),
            (TopicState::Stopped, LOCAL_ID, true),
        ] {
            let member = TopicMirror { source_topic_id: Some(id), ..TopicMirror::new("back", state) };
            let mut values = Configs::new();
            values.insert(TOPIC_CONFIG.to_owned(), member.to_string());
            let plan = plan(&mirror("active"), &SourceTopic { configs: Ok(values), ..source() }, Some(&local));
            assert_eq!((plan.fault.is_some(), plan.partitions), (is_conflict, None), "{member}");
        }
    }

    #[test]
    fn what_a_topic_follows_depends_on_its_state() {
        let plan = |state, id| plan(&mirror("stopped"), &source(), Some(&local(state, id)));
        let mirroring = plan(TopicState::Mirroring, Some(ID));
        assert_eq!((mirroring.partitions, &*mirroring.configs["retention.ms"]), (Some(3), "5"));
        assert_eq!(TopicMirror::from_configs(&mirroring.configs).unwrap().revision, 2);
        let aligning = plan(TopicState::LogAlignment, None);
        assert_eq!((aligning.partitions, aligning.configs.len()), (Some(3), 1));
        assert_eq!(TopicMirror::from_configs(&aligning.configs).unwrap().source_topic_id, Some(ID));
        for state in [TopicState::Paused, TopicState::Stopping, TopicState::Stopped] {
            assert_eq!(plan(state, None), Plan::default());
        }
        assert_eq!(plan(TopicState::Mirroring, Some(Uuid([2; 16]))), Plan::default(), "recreated");
    }
}
