//! ListGroups, DescribeGroups and DeleteGroups.
//!
//! Groups of the newer protocols are listed, because their ids are taken; if they have members, their state is
//! "Unknown". As in Kafka, DescribeGroups does not find them. Empty ones can be deleted; of share groups, the share
//! coordinators have to forget the state first.
//!
//! Source: Kafka `GroupMetadataManager.listGroups`, `describeGroups`; `GroupCoordinatorShard.deleteGroups`; KIP-518,
//! KIP-848, KIP-1043.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        delete_groups::DeletableGroupResult,
        describe_groups::{DescribedGroup, DescribedGroupMember},
        list_groups::{ListGroupsRequest, ListedGroup},
    },
    sorted::SortedSet,
    types::Str,
};

use super::{
    Change, Found, GroupCoordinator, Outcome,
    classic::{ClassicGroup, Member, Phase},
    error::GroupError,
    request::{Caller, Response},
    sent,
    state::LaterGroup,
};
use crate::{
    event::Event,
    runtime::{Record, Token},
};

/// From this version on, a missing group is an error.
const NOT_FOUND_SINCE: i16 = 6;

/// Why a group is not described: the error, and what is wrong.
pub(super) type Undescribed = (ErrorCode, Option<Str<'static>>);

/// The error for a group whose description would exceed the memory limit.
pub(super) fn no_room() -> Undescribed {
    (ErrorCode::INVALID_REQUEST, Some("request fewer groups at a time".into()))
}

impl GroupCoordinator {
    /// The error for a group that cannot be described as one of this `kind`, such as a consumer group.
    pub(super) fn undescribed(&self, id: &Str<'_>, kind: &str) -> Undescribed {
        if id.is_empty() {
            return (ErrorCode::INVALID_GROUP_ID, None);
        }
        let message = match self.find(&id.to_text()) {
            Found::None => format!("Group {id} not found."),
            _ => format!("Group {id} is not a {kind} group."),
        };
        (ErrorCode::GROUP_ID_NOT_FOUND, Some(message.into()))
    }

    /// The groups that match a filter. An empty filter matches all groups, and one with only unknown values matches
    /// none.
    pub(super) fn list(&self, request: &ListGroupsRequest<'_>) -> Result<Vec<ListedGroup<'static>>, ErrorCode> {
        let names = |filter: &[Str<'_>]| -> SortedSet<String> {
            filter.iter().map(|wanted| wanted.to_text().trim().to_ascii_lowercase()).collect()
        };
        let (states, types) = (names(&request.states_filter), names(&request.types_filter));
        let wanted =
            |filter: &SortedSet<String>, name: &str| filter.is_empty() || filter.contains(&name.to_ascii_lowercase());
        let groups = self.state.groups().filter_map(|(id, _)| {
            let (state, group_type, protocol_type) = match self.find(id) {
                Found::None => return None,
                Found::Classic(group) => {
                    (group.phase.name(), "classic", group.protocol_type.as_deref().unwrap_or_default().to_owned())
                }
                Found::Later(group) => (group.state(), group.name(), group.name().to_owned()),
            };
            if !wanted(&states, state) || !wanted(&types, group_type) {
                return None;
            }
            Some(ListedGroup {
                group_id: sent(id),
                protocol_type: protocol_type.into(),
                group_state: state.into(),
                group_type: group_type.into(),
            })
        });
        Ok(groups.collect())
    }

    pub(super) fn describe(&self, caller: &Caller<'_>, ids: &[Str<'_>]) -> Vec<DescribedGroup<'static>> {
        let describe = |id: &Str<'_>| match self.find(&id.to_text()) {
            Found::Classic(group) => {
                let mut described = described(&group);
                if caller.version >= NOT_FOUND_SINCE {
                    (described.rebalances, described.error_message) = self.rebalance_history(caller, &group.id);
                }
                if (caller.room)(size(&described)) {
                    return described;
                }
                let error_message =
                    (caller.version >= NOT_FOUND_SINCE).then(|| "request fewer groups at a time".into());
                DescribedGroup {
                    error_code: ErrorCode::INVALID_REQUEST,
                    error_message,
                    group_id: id.clone().into_owned(),
                    ..DescribedGroup::default()
                }
            }
            Found::None | Found::Later(_) => {
                let dead = DescribedGroup {
                    group_id: id.clone().into_owned(),
                    group_state: "Dead".into(),
                    ..DescribedGroup::default()
                };
                if caller.version < NOT_FOUND_SINCE {
                    return dead;
                }
                let error_message = Some(format!("Group {id} not found.").into());
                DescribedGroup { error_code: GroupError::NoSuchGroup.code(), error_message, ..dead }
            }
        };
        ids.iter().map(describe).collect()
    }

    pub(super) fn delete_groups(&self, token: Token, ids: &[Str<'_>]) -> Outcome {
        let mut outcome = Outcome::nothing();
        let ids: SortedSet<_> = ids.iter().map(Str::to_text).collect();
        let results = ids.iter().map(|id| {
            let error_code = match self.delete(id) {
                Ok(records) => {
                    outcome.records.extend(records);
                    let (group, known) = (Arc::<str>::from(&**id), &self.state.offsets);
                    let partitions: SortedSet<_> = known.partitions(id).collect();
                    let offsets =
                        partitions.into_iter().filter_map(|(name, index)| known.change(id, name, index, None));
                    outcome.changes.push(Change::Gone(Arc::clone(&group)));
                    outcome.changes.push(Change::Event(Event::GroupDeleted { group, offsets: offsets.collect() }));
                    ErrorCode::NONE
                }
                Err(error) => error.code(),
            };
            DeletableGroupResult { group_id: sent(id), error_code, error_message: None }
        });
        let results = results.collect();
        outcome.answer_also(token, Response::DeleteGroups(results));
        outcome
    }

    fn delete(&self, id: &str) -> Result<Vec<Record>, GroupError> {
        match self.find(id) {
            Found::None => Err(GroupError::NoSuchGroup),
            Found::Classic(group) if group.phase != Phase::Empty => Err(GroupError::NotEmpty),
            Found::Classic(_) => Ok(self.tombstones(id, None)),
            Found::Later(group) if !group.is_empty() => Err(GroupError::NotEmpty),
            // The group has read again, or its offsets were set, since its state was deleted.
            Found::Later(LaterGroup::Share(group)) if !Self::is_forgotten(group) => Err(GroupError::NotEmpty),
            Found::Later(group) => Ok(self.tombstones(id, Some(group))),
        }
    }
}

/// The memory that a description takes.
fn size(group: &DescribedGroup<'_>) -> usize {
    let members = group.members.iter().map(|member| {
        let texts = member.member_id.len() + member.client_id.len() + member.client_host.len();
        size_of_val(member) + texts + member.member_metadata.len() + member.member_assignment.len()
    });
    size_of_val(group) + group.group_id.len() + members.sum::<usize>()
}

fn described(group: &ClassicGroup) -> DescribedGroup<'static> {
    // The metadata of members are only shown once a protocol was chosen.
    let is_stable = matches!(group.phase, Phase::Stable(_));
    let describe = |member: &Arc<Member>| DescribedGroupMember {
        member_id: sent(&member.id),
        group_instance_id: member.instance_id.as_deref().map(sent),
        client_id: sent(&member.client_id),
        client_host: sent(&member.client_host),
        member_metadata: if is_stable { group.metadata_of(member).to_vec().into() } else { Vec::new().into() },
        member_assignment: member.assignment.to_vec().into(),
    };
    DescribedGroup {
        group_id: sent(&group.id),
        group_state: group.phase.name().into(),
        protocol_type: sent(group.protocol_type.as_deref().unwrap_or_default()),
        protocol_data: group.protocol.as_deref().filter(|_| is_stable).map(sent).unwrap_or_default(),
        members: group.members.values().map(describe).collect(),
        ..DescribedGroup::default()
    }
}
