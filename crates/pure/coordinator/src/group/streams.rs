//! Streams groups: the members are threads of a Kafka Streams application, and the coordinator decides which tasks they
//! have (KIP-1071).
//!
//! A member only sends heartbeats, with the epochs of a [consumer group](super::consumer). When it joins, it also sends
//! the topology of the application. The tasks follow from the topology and the topics. While topics are missing or do
//! not fit together, there are no tasks, and each response says why. The application's own topics are created as soon
//! as a topology that needs them is in the log.
//!
//! - [`internal_topics`]: which topics are needed, and how many tasks there are.
//! - [`target`]: the assignment that the group moves towards. [`reconcile`]: how a member gets there.
//! - [`static_members`]: members that keep their tasks across a restart.
//! - [`task_offsets`]: the state that members have on their disks.
//! - [`endpoints`]: where the application answers queries about its state.
//! - [`offsets`]: who may commit and read offsets.
//! - [`describe`]: the answer to StreamsGroupDescribe.
//!
//! As in Kafka 4.4, a group keeps its topology, source topics cannot be patterns, and no warm-up tasks are assigned.
//!
//! Source: Kafka `GroupMetadataManager.streamsGroupHeartbeat`, `streamsGroupLeave`.

use std::sync::Arc;

use protocol::{
    messages::streams_group_heartbeat::{
        ResponseTaskIds, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    },
    types::{Now, Timestamp},
};

use self::{
    error::StreamsError,
    internal_topics::{Configured, configure},
    reconcile::Step,
    static_members::LEAVE_TEMPORARILY,
    task_offsets::TaskOffsets,
    validation::{check, check_epoch, check_reported, reported},
};
use super::{
    Alarm, Caller, Change, ClusterMetadata, Due, Effect, Found, GroupCoordinator, Outcome,
    assignor::{Role, Tasks},
    classic::{Phase, span_ms},
    history::{Cause, name},
    records as classic_records,
    request::Response,
    sent,
    state::{
        LaterGroup,
        streams::{Member, MemberState, OwnedTasks, Pairs, ROLES, StreamsGroup, Topology},
    },
    text,
};
use crate::runtime::Token;

mod describe;
mod endpoints;
mod error;
mod internal_topics;
pub(super) mod offsets;
mod reconcile;
pub(super) mod records;
mod static_members;
mod target;
pub(super) mod task_offsets;
mod validation;

/// The epoch with which a member leaves.
const LEAVE: i32 = -1;

/// State of a streams group that is not in its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aside {
    /// Its topology, compared with the metadata of a version.
    checked: Option<(u64, Checked)>,
    /// The member that wants the whole application to stop.
    stopped_by: Option<Arc<str>>,
    /// Increases when a member's endpoint changes, or a task moves to or from an endpoint.
    endpoint_epoch: i32,
}

/// What a topology needs, according to one version of the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Checked {
    hash: i64,
    configured: Arc<Configured>,
}

/// What a heartbeat does, its response, and the topics of the application that do not exist yet.
type Decided = Result<(Outcome, StreamsGroupHeartbeatResponse<'static>, Vec<Arc<str>>), StreamsError>;

impl GroupCoordinator {
    /// Handles a heartbeat.
    pub(super) fn streams_heartbeat(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: StreamsGroupHeartbeatRequest<'_>,
    ) -> Outcome {
        let decided = check(caller, &request).and_then(|()| match request.member_epoch {
            LEAVE | LEAVE_TEMPORARILY => self.leave_streams_group(now, &request),
            _ => self.stay_in_streams_group(now, caller, &request),
        });
        let (mut outcome, response, missing) = decided.unwrap_or_else(|error| {
            let response = StreamsGroupHeartbeatResponse {
                error_code: error.code(),
                error_message: Some(error.to_string().into()),
                ..StreamsGroupHeartbeatResponse::default()
            };
            (Outcome::nothing(), response, Vec::new())
        });
        outcome.answer_also(token, Response::StreamsGroupHeartbeat(Box::new(response), missing));
        outcome
    }

    fn stay_in_streams_group(
        &self,
        now: Now,
        caller: &Caller<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Decided {
        let joins = request.member_epoch == 0;
        let id = text(&request.group_id);
        let (mut outcome, new) = (Outcome::nothing(), StreamsGroup::default());
        let group = match self.find(&id) {
            Found::Later(LaterGroup::Streams(group)) => group,
            Found::None if joins => &new,
            Found::Classic(group) if joins && group.phase == Phase::Empty => {
                outcome.records.push(classic_records::group_tombstone(&id));
                outcome.changes.push(Change::Gone(Arc::clone(&id)));
                &new
            }
            Found::None => return Err(StreamsError::NoSuchGroup(format!("Streams group {id} not found."))),
            _ => return Err(StreamsError::NoSuchGroup(format!("Group {id} is not a streams group."))),
        };
        let replaced = static_members::predecessor(group, request)?
            .map(|old| static_members::replace(&id, group, old, text(&request.member_id), &mut outcome))
            .transpose()?;
        let group = replaced.as_ref().unwrap_or(group);
        let member = self.streams_member(&id, group, &text(&request.member_id), joins)?;
        let reported = reported(request);
        check_epoch(&member, request.member_epoch, reported.as_ref())?;

        let updated = said(&member, caller, request);
        let mut raise = static_members::affects_assignment(&member, &updated);
        if updated != *member {
            outcome.records.push(records::member(&id, &updated).map_err(|_| too_long_text())?);
        }
        let topology = match (&request.topology, group.topology()) {
            (Some(said), None) => {
                let value = records::topology(said);
                outcome.records.push(records::of_topology(&id, &value).map_err(|_| too_long_text())?);
                Arc::new(Topology::from(&value))
            }
            (Some(said), Some(known))
                if said.epoch >= known.epoch && Topology::from(&records::topology(said)) != **known =>
            {
                return Err(StreamsError::Invalid("Topology updates are not supported yet.".to_owned()));
            }
            (_, Some(known)) => Arc::clone(known),
            // When it joins again, it sends its topology.
            (None, None) => return Err(StreamsError::UnknownState),
        };

        let before = self.soft.streams.get(&id).cloned().unwrap_or_default();
        let version = caller.topics.version();
        let known = before.checked.clone().filter(|(of, _)| *of == version && group.topology().is_some());
        let checked = match known {
            Some((_, checked)) => checked,
            None => checked(&topology, caller.topics)?,
        };
        let configured = Arc::clone(&checked.configured);
        let validated = if configured.problem.is_none() { topology.epoch } else { -1 };
        check_reported(&configured, reported.as_ref())?;
        let offsets = TaskOffsets::updated(self.task_offsets(&id, &updated.id), request, &configured);
        let configs = self.assignment_configs(&id, caller.topics);
        raise |= checked.hash != group.metadata_hash
            || validated != group.validated_topology_epoch
            || configs != group.assignment_configs;
        let epoch = group.epoch() + i32::from(raise);
        if raise {
            outcome.records.push(records::epoch(&id, epoch, checked.hash, validated, &configs));
            let name = name(&updated.client_id, &updated.id);
            let cause = match group.members().get(&updated.id) {
                None => Cause::Joined(name),
                Some(_) if updated != *member => Cause::JoinedAgain(name),
                Some(_) if configs != group.assignment_configs => Cause::Settings,
                Some(_) => Cause::Topics,
            };
            outcome.changes.push(Change::Rebalance(Arc::clone(&id), epoch, cause, now));
        }

        let mut status = Vec::new();
        let mut tell = |code, detail: String| {
            status.push(Status { status_code: code, status_detail: detail.into() });
        };
        if updated.topology_epoch < topology.epoch {
            let (of_member, of_group) = (updated.topology_epoch, topology.epoch);
            tell(0, format!("the member's topology epoch is {of_member}, but the group's is {of_group}"));
        }
        // Older clients fail on this status.
        if caller.version >= 1
            && let Some(tags) = missing_tags(&configs, &updated)
        {
            tell(6, format!("Missing required client tags: {tags}. Set them with client.tag.NAME."));
        }
        let setting = |name| caller.topics.group_setting(&id, name);
        let first = Alarm::new(&id, &Arc::default(), Due::FirstAssignment);
        let delay_ms = setting("streams.initial.rebalance.delay.ms");
        let mut is_delayed = self.soft.alarms.get(&first).is_some();
        if group.is_empty() && delay_ms > 0 && !is_delayed {
            is_delayed = true;
            outcome.changes.push(Change::Alarm(first, Some(now.mono.plus_ms(span_ms(delay_ms)))));
        }
        let known_target = || group.targets().get(&updated.id).cloned().unwrap_or_default();
        let (target_epoch, target) = if is_delayed {
            tell(5, "Assignment delayed due to the configured initial rebalance delay.".to_owned());
            (group.target_epoch(), Arc::default())
        } else if group.target_epoch() >= epoch {
            (group.target_epoch(), known_target())
        } else if !target::may_assign(group, now, setting("streams.assignment.interval.ms")) {
            tell(5, "Assignment delayed due to the configured assignment interval.".to_owned());
            (group.target_epoch(), known_target())
        } else {
            let local = |member: &str| {
                offsets.as_ref().filter(|_| member == &*updated.id).or_else(|| self.task_offsets(&id, member))
            };
            let targets = target::assign(group, Some(&updated), &topology, &configured, &configs, &local);
            outcome.records.extend(target::records(&id, group, &targets, epoch, now));
            (
                epoch,
                targets
                    .into_iter()
                    .find(|(member, _)| *member == updated.id)
                    .map(|(_, tasks)| tasks)
                    .unwrap_or_default(),
            )
        };

        let step = Step { group, member: &updated, target_epoch, target: &target, reported: reported.as_ref() };
        let next = step.take()?;
        if next != updated {
            outcome.records.push(records::current(&id, &next));
            let owes = next.state == MemberState::Unrevoked;
            let at = owes.then(|| now.mono.plus_ms(span_ms(next.rebalance_timeout_ms)));
            outcome.changes.push(Change::Alarm(Alarm::new(&id, &next.id, Due::Revocation), at));
            if next.state == MemberState::Stable {
                outcome.changes.push(Change::Reconciled(Arc::clone(&id), now));
            }
        }
        let session_end = now.mono.plus_ms(span_ms(setting("streams.session.timeout.ms")));
        outcome.changes.push(Change::Alarm(Alarm::new(&id, &next.id, Due::Heartbeat), Some(session_end)));

        let refused =
            configured.missing.iter().map(|topic| &*topic.name).filter(|name| !caller.topics.may_create(name));
        let refused = refused.collect::<Vec<_>>().join(", ");
        if let Some(problem) = &configured.problem {
            let why = match refused.is_empty() {
                true => String::new(),
                false => format!("; Unauthorized to CREATE on topics {refused}."),
            };
            tell(problem.code(), format!("{problem}{why}"));
        }
        if !configured.missing.is_empty() && refused.is_empty() {
            // As in Kafka.
            let rest_ms = 2 * span_ms(setting("streams.heartbeat.interval.ms"));
            outcome.effects.push(Effect::CreateTopics { topics: configured.missing.clone(), rest_ms });
        }
        let has_moved = joins || next.assigned != member.assigned;
        // The Java client reports its tasks after each answer that it missed. The tasks in that answer are in the log,
        // so no later answer would name them. If a new assignment is due, its epoch brings them: some clients take the
        // first tasks that they get for those of the new assignment.
        let missed = |tasks: &Tasks| target_epoch >= epoch && !tasks.iter().eq(next.assigned.keys());
        let answers = has_moved || next.epoch != member.epoch || reported.as_ref().is_some_and(missed);
        let stops = request.shutdown_application.then(|| Arc::clone(&next.id));
        let endpoints_changed = next.endpoint != member.endpoint || (has_moved && next.endpoint.is_some());
        // Static members stay in the group when they shut down.
        let is_running = || group.members().values().any(|member| member.epoch != LEAVE_TEMPORARILY);
        let aside = Aside {
            checked: Some((version, checked)),
            stopped_by: before.stopped_by.clone().filter(|_| is_running()).or(stops),
            endpoint_epoch: before.endpoint_epoch + i32::from(endpoints_changed),
        };
        if let Some(member) = &aside.stopped_by {
            tell(4, format!("member {member} failed and requested a shutdown of the whole application"));
        }
        let [active_tasks, standby_tasks, warmup_tasks] =
            ROLES.map(|role| answers.then(|| tasks(&next.assigned, role)));
        let response = StreamsGroupHeartbeatResponse {
            member_id: sent(&next.id),
            member_epoch: next.epoch,
            heartbeat_interval_ms: setting("streams.heartbeat.interval.ms"),
            task_offset_interval_ms: setting("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: caller
                .topics
                .group_text(&id, "streams.acceptable.recovery.lag")
                .parse()
                .unwrap_or(-1),
            status: Some(status),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            endpoint_information_epoch: aside.endpoint_epoch,
            partitions_by_user_endpoint: (aside.endpoint_epoch != request.endpoint_information_epoch)
                .then(|| endpoints::all(caller, group, &next, &topology)),
            ..StreamsGroupHeartbeatResponse::default()
        };
        if offsets.is_some() {
            outcome.changes.push(Change::TaskOffsets(Arc::clone(&id), Arc::clone(&next.id), offsets));
        }
        if aside != before {
            outcome.changes.push(Change::Streams(id, Box::new(aside)));
        }
        let missing = configured.missing.iter().map(|topic| Arc::clone(&topic.name)).collect();
        Ok((outcome, response, missing))
    }

    fn streams_member(
        &self,
        group_id: &Arc<str>,
        group: &StreamsGroup,
        id: &Arc<str>,
        joins: bool,
    ) -> Result<Arc<Member>, StreamsError> {
        match group.members().get(id) {
            Some(member) => Ok(Arc::clone(member)),
            None if !joins => Err(StreamsError::UnknownMember { group: Arc::clone(group_id), member: Arc::clone(id) }),
            None if group.members().len() >= self.config.streams_max_size => Err(StreamsError::Full),
            None => Ok(Arc::new(Member::new(Arc::clone(id)))),
        }
    }

    /// The settings that an assignment depends on, as Kafka stores them.
    fn assignment_configs(&self, id: &str, topics: &dyn ClusterMetadata) -> Pairs {
        let standbys = topics.group_setting(id, "streams.num.standby.replicas");
        let mut configs = Pairs::from([(target::STANDBYS.into(), standbys.to_string().into())]);
        let tags = topics.group_text(id, "streams.rack.aware.assignment.tags");
        configs.extend((!tags.is_empty()).then(|| (target::RACK_AWARE_TAGS.into(), tags.into())));
        configs
    }

    fn task_offsets(&self, group: &str, member: &str) -> Option<&TaskOffsets> {
        self.soft.task_offsets.get(group)?.get(member)
    }

    fn leave_streams_group(&self, now: Now, request: &StreamsGroupHeartbeatRequest<'_>) -> Decided {
        let id = text(&request.group_id);
        let group = match self.find(&id) {
            Found::Later(LaterGroup::Streams(group)) => group,
            _ => return Err(StreamsError::NoSuchGroup(format!("Group {id} is not a streams group."))),
        };
        static_members::predecessor(group, request)?;
        let member = self.streams_member(&id, group, &text(&request.member_id), false)?;
        let mut outcome = match request.member_epoch {
            LEAVE_TEMPORARILY => static_members::leave(&id, &member),
            _ => without_member(&id, group, &member, Cause::Left, now),
        };
        let before = self.soft.streams.get(&id).cloned().unwrap_or_default();
        if request.shutdown_application && before.stopped_by.is_none() {
            let aside = Aside { stopped_by: Some(Arc::clone(&member.id)), ..before };
            outcome.changes.push(Change::Streams(id, Box::new(aside)));
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: sent(&member.id),
            member_epoch: request.member_epoch,
            ..StreamsGroupHeartbeatResponse::default()
        };
        Ok((outcome, response, Vec::new()))
    }

    /// Sets the alarms of a group after loading: each member has its whole timeouts again.
    pub(super) fn streams_loaded(
        &self,
        id: &Arc<str>,
        group: &StreamsGroup,
        now: Now,
        topics: &dyn ClusterMetadata,
        outcome: &mut Outcome,
    ) {
        let session_ms = topics.group_setting(id, "streams.session.timeout.ms");
        let mut alarm = |member: &Member, due, after_ms| {
            let at = Some(now.mono.plus_ms(span_ms(after_ms)));
            outcome.changes.push(Change::Alarm(Alarm::new(id, &member.id, due), at));
        };
        for member in group.members().values() {
            alarm(member, Due::Heartbeat, session_ms);
            if member.state == MemberState::Unrevoked {
                alarm(member, Due::Revocation, member.rebalance_timeout_ms);
            }
        }
    }

    /// Handles an alarm, which is already cancelled.
    pub(super) fn streams_alarm(
        &self,
        id: &Arc<str>,
        group: &StreamsGroup,
        alarm: &Alarm,
        now: Now,
        topics: &dyn ClusterMetadata,
    ) -> Outcome {
        if alarm.due == Due::FirstAssignment {
            return self.first_assignment(id, group, now, topics);
        }
        let Some(member) = group.members().get(&alarm.member) else { return Outcome::nothing() };
        if alarm.due == Due::Revocation && member.state != MemberState::Unrevoked {
            return Outcome::nothing();
        }
        let why = if alarm.due == Due::Heartbeat { Cause::Silent } else { Cause::Late };
        without_member(id, group, member, why, now)
    }

    fn first_assignment(&self, id: &Arc<str>, group: &StreamsGroup, now: Now, topics: &dyn ClusterMetadata) -> Outcome {
        let mut outcome = Outcome::nothing();
        // If the topics have changed since the last heartbeat, the next one raises the epoch.
        let checked = group.topology().and_then(|topology| Some((topology, checked(topology, topics).ok()?)));
        if let Some((topology, checked)) = checked
            && !group.is_empty()
            && group.epoch() > group.target_epoch()
        {
            let local = |member: &str| self.task_offsets(id, member);
            let targets = target::assign(group, None, topology, &checked.configured, &group.assignment_configs, &local);
            outcome.records = target::records(id, group, &targets, group.epoch(), now);
        }
        outcome
    }
}

/// Removes a member, and raises the epoch of the group, so that it gets another assignment.
fn without_member(id: &Arc<str>, group: &StreamsGroup, member: &Member, why: fn(String) -> Cause, now: Now) -> Outcome {
    let mut outcome = Outcome::nothing();
    forget_member(id, member, &mut outcome);
    let (hash, validated) = (group.metadata_hash, group.validated_topology_epoch);
    outcome.records.push(records::epoch(id, group.epoch() + 1, hash, validated, &group.assignment_configs));
    if group.members().len() == 1 {
        // Nothing is left to assign. Timestamp 0 spares the next member the assignment interval.
        outcome.records.push(records::target_epoch(id, group.epoch() + 1, Timestamp(0)));
    }
    let cause = why(name(&member.client_id, &member.id));
    outcome.changes.push(Change::Rebalance(Arc::clone(id), group.epoch() + 1, cause, now));
    // If it was the last one, that is all.
    outcome.changes.push(Change::Reconciled(Arc::clone(id), now));
    outcome
}

/// Deletes a member's records, alarms and task offsets.
fn forget_member(id: &Arc<str>, member: &Member, outcome: &mut Outcome) {
    outcome.records.extend(records::without_member(id, &member.id));
    for due in [Due::Heartbeat, Due::Revocation] {
        outcome.changes.push(Change::Alarm(Alarm::new(id, &member.id, due), None));
    }
    outcome.changes.push(Change::TaskOffsets(Arc::clone(id), Arc::clone(&member.id), None));
}

/// The tags of `streams.rack.aware.assignment.tags` that a member lacks, if any.
fn missing_tags(configs: &Pairs, member: &Member) -> Option<String> {
    let required = configs.get(target::RACK_AWARE_TAGS)?.split(',');
    let missing: Vec<_> = required.filter(|tag| !member.tags.contains_key(*tag)).collect();
    (!missing.is_empty()).then(|| missing.join(", "))
}

/// Compares a topology with the topics.
fn checked(topology: &Topology, topics: &dyn ClusterMetadata) -> Result<Checked, StreamsError> {
    Ok(Checked { hash: target::hash(topology, topics), configured: Arc::new(configure(topology, topics)?) })
}

fn too_long_text() -> StreamsError {
    StreamsError::Invalid("a string is too long".to_owned())
}

/// The member, updated with what the request says. What it does not mention stays.
fn said(member: &Member, caller: &Caller<'_>, request: &StreamsGroupHeartbeatRequest<'_>) -> Member {
    let share = |before: &Arc<str>, now: &str| if **before == *now { Arc::clone(before) } else { now.into() };
    let tags = request
        .client_tags
        .as_ref()
        .map(|tags| Arc::new(tags.iter().map(|tag| (text(&tag.key), text(&tag.value))).collect::<Pairs>()));
    let endpoint = request.user_endpoint.as_ref().map(|endpoint| (text(&endpoint.host), endpoint.port));
    let timeout_ms = Some(request.rebalance_timeout_ms).filter(|timeout_ms| *timeout_ms != -1);
    Member {
        instance_id: request.instance_id.as_ref().map(text).or_else(|| member.instance_id.clone()),
        rack_id: request.rack_id.as_ref().map(text).or_else(|| member.rack_id.clone()),
        client_id: share(&member.client_id, caller.client_id),
        client_host: share(&member.client_host, caller.client_host),
        rebalance_timeout_ms: timeout_ms.unwrap_or(member.rebalance_timeout_ms),
        topology_epoch: request.topology.as_ref().map_or(member.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.as_ref().map_or_else(|| Arc::clone(&member.process_id), text),
        // A join carries the client's whole configuration, so there null means "none" rather than "unchanged".
        endpoint: endpoint.or_else(|| member.endpoint.clone().filter(|_| request.member_epoch != 0)),
        tags: tags.unwrap_or_else(|| Arc::clone(&member.tags)),
        ..member.clone()
    }
}

/// The tasks of one role, for a response.
fn tasks(owned: &OwnedTasks, role: Role) -> Vec<ResponseTaskIds<'static>> {
    let mut found: Vec<ResponseTaskIds<'static>> = Vec::new();
    let mut last = None;
    for task in owned.keys().filter(|task| task.role == role) {
        if last != Some(&task.subtopology) {
            found.push(ResponseTaskIds { subtopology_id: sent(&task.subtopology), partitions: Vec::new() });
            last = Some(&task.subtopology);
        }
        found.last_mut().expect("there is one").partitions.push(task.partition);
    }
    found
}
