//! Decides what one of the source's topics requires of this cluster.

use metadata::{
    image::Configs,
    mirror::{MirrorConfig, Phase, TOPIC_CONFIG, TopicMirror, TopicState},
};
use protocol::{
    status::{MirrorFault, MirrorFaultKind},
    types::Uuid,
};

use super::configs;
use crate::manager::fault;

/// A topic that the mirror's patterns select, or that already belongs to the mirror.
pub(in crate::manager) struct SourceTopic {
    /// `None` before Kafka 2.8.
    pub(super) id: Option<Uuid>,
    pub(super) partitions: Result<i32, MirrorFault>,
    /// The effective values.
    pub(super) configs: Result<Configs, MirrorFault>,
}

/// The topic with the same name here.
pub(super) struct Local<'a> {
    pub(super) id: Uuid,
    pub(super) partitions: i32,
    pub(super) member: Option<TopicMirror>,
    pub(super) configs: Option<&'a Configs>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    /// The new partition count. A topic that does not exist is created with it.
    pub(super) partitions: Option<i32>,
    /// The configs to set. They include the next revision of `milena.mirror`, which makes the change conditional.
    pub(super) configs: Configs,
    pub(super) fault: Option<MirrorFault>,
}

/// In `LOG_ALIGNMENT` a topic keeps its own configs, because compaction could remove records that the source lacks.
pub(super) fn needs_configs(mirror: &MirrorConfig, local: Option<&Local<'_>>) -> bool {
    let member = local.and_then(|local| local.member.as_ref()).filter(|member| *member.name == *mirror.name);
    member.map_or(mirror.phase == Phase::Active, |member| member.state == TopicState::Mirroring)
}

/// Whether a mirror at the source copies the topic from this cluster.
fn is_copy_of(source: &SourceTopic, local: &Local<'_>) -> bool {
    let member = source.configs.as_ref().ok().and_then(TopicMirror::from_configs);
    member.is_some_and(|member| member.is_read_only() && member.source_topic_id == Some(local.id))
}

pub(super) fn plan(mirror: &MirrorConfig, source: &SourceTopic, local: Option<&Local<'_>>, has_store: bool) -> Plan {
    let member = local.and_then(|local| local.member.as_ref()).filter(|member| *member.name == *mirror.name);
    let plan = match (local, member) {
        (Some(local), Some(member)) => follow(source, local, member, has_store),
        _ if mirror.phase != Phase::Active => Ok(Plan::default()),
        (Some(local), None) if is_copy_of(source, local) => Ok(Plan::default()),
        (Some(_), None) => {
            Err(fault(MirrorFaultKind::TopicExists, "a topic with this name exists here, and is not in this mirror"))
        }
        (None, _) => create(mirror, source, has_store),
    };
    plan.unwrap_or_else(|fault| Plan { fault: Some(fault), ..Plan::default() })
}

fn create(mirror: &MirrorConfig, source: &SourceTopic, has_store: bool) -> Result<Plan, MirrorFault> {
    let partitions = source.partitions.clone()?;
    // With our defaults instead of the source's, retention could delete the history after a stop.
    let mut configs = configs::changes(&source.configs.clone()?, &Configs::new(), has_store)?;
    let member = TopicMirror { source_topic_id: source.id, ..TopicMirror::new(&*mirror.name, TopicState::Mirroring) };
    configs.insert(TOPIC_CONFIG.to_owned(), member.to_string());
    Ok(Plan { partitions: Some(partitions), configs, fault: None })
}

fn follow(source: &SourceTopic, local: &Local<'_>, member: &TopicMirror, has_store: bool) -> Result<Plan, MirrorFault> {
    // The partition leaders report a recreated topic.
    let is_recreated = member.source_topic_id.zip(source.id).is_some_and(|(known, found)| known != found);
    if is_recreated || !matches!(member.state, TopicState::LogAlignment | TopicState::Mirroring) {
        return Ok(Plan::default());
    }
    let partitions = Some(source.partitions.clone()?).filter(|count| *count > local.partitions);
    let mut plan = Plan { partitions, ..Plan::default() };
    if member.state == TopicState::Mirroring {
        let none = Configs::new();
        let current = local.configs.unwrap_or(&none);
        match source.configs.clone().and_then(|source| configs::changes(&source, current, has_store)) {
            Ok(changes) => plan.configs = changes,
            Err(fault) => plan.fault = Some(fault),
        }
    }
    let source_topic_id = member.source_topic_id.or(source.id);
    if !plan.configs.is_empty() || source_topic_id != member.source_topic_id {
        let next = TopicMirror { source_topic_id, ..member.next(member.state) };
        plan.configs.insert(TOPIC_CONFIG.to_owned(), next.to_string());
    }
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use super::{configs::tests::configs, *};

    const ID: Uuid = Uuid([1; 16]);
    const LOCAL_ID: Uuid = Uuid([9; 16]);

    fn mirror(phase: &str) -> MirrorConfig {
        MirrorConfig::new("dr", &configs(&[("bootstrap.servers", "a:1"), ("phase", phase)])).unwrap()
    }

    fn source() -> SourceTopic {
        let configs = configs(&[("cleanup.policy", "delete"), ("retention.ms", "5")]);
        SourceTopic { id: Some(ID), partitions: Ok(3), configs: Ok(configs) }
    }

    fn local(state: TopicState, source_topic_id: Option<Uuid>) -> Local<'static> {
        let member = TopicMirror { source_topic_id, ..TopicMirror::new("dr", state) };
        Local { id: LOCAL_ID, partitions: 2, member: Some(member), configs: None }
    }

    #[test]
    fn a_created_topic_needs_no_further_change() {
        let created = plan(&mirror("active"), &source(), None, false);
        let member = TopicMirror::from_configs(&created.configs).unwrap();
        assert_eq!(
            (created.partitions, member.state, member.source_topic_id),
            (Some(3), TopicState::Mirroring, Some(ID))
        );
        let local = Local { id: LOCAL_ID, partitions: 3, member: Some(member), configs: Some(&created.configs) };
        assert_eq!(plan(&mirror("active"), &source(), Some(&local), false), Plan::default());
    }

    #[test]
    fn a_topic_is_created_only_while_active_and_with_known_configs() {
        for phase in ["paused", "stopped"] {
            assert_eq!(plan(&mirror(phase), &source(), None, false), Plan::default());
        }
        for configs in [Err(fault(MirrorFaultKind::Authorization, "")), Ok(Configs::new())] {
            let plan = plan(&mirror("active"), &SourceTopic { configs, ..source() }, None, false);
            assert!(plan.partitions.is_none() && plan.fault.is_some());
        }
    }

    #[test]
    fn an_existing_topic_is_reported_and_never_taken() {
        for member in [None, Some(TopicMirror::new("other", TopicState::Mirroring))] {
            let local = Local { id: LOCAL_ID, partitions: 1, member, configs: None };
            let plan = plan(&mirror("active"), &source(), Some(&local), false);
            assert_eq!(plan.fault.map(|fault| fault.kind), Some(MirrorFaultKind::TopicExists));
            assert!(plan.partitions.is_none() && plan.configs.is_empty());
        }
    }

    #[test]
    fn a_copy_of_our_own_topic_is_no_conflict() {
        let local = Local { id: LOCAL_ID, partitions: 1, member: None, configs: None };
        for (state, id, is_conflict) in [
            (TopicState::Mirroring, LOCAL_ID, false),
            (TopicState::Mirroring, ID, true),
            (TopicState::Stopped, LOCAL_ID, true),
        ] {
            let member = TopicMirror { source_topic_id: Some(id), ..TopicMirror::new("back", state) };
            let mut values = Configs::new();
            values.insert(TOPIC_CONFIG.to_owned(), member.to_string());
            let plan = plan(&mirror("active"), &SourceTopic { configs: Ok(values), ..source() }, Some(&local), false);
            assert_eq!((plan.fault.is_some(), plan.partitions), (is_conflict, None), "{member}");
        }
    }

    #[test]
    fn what_a_topic_follows_depends_on_its_state() {
        let plan = |state, id| plan(&mirror("stopped"), &source(), Some(&local(state, id)), false);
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
