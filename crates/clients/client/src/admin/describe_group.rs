//! Describes a group and its members, whatever its type: each type has its own request.

use protocol::{
    ErrorCode,
    codec::{Decode, Message},
    group_status::{DescribedRebalance, Rebalance},
    messages::{
        consumer_group_describe::ConsumerGroupDescribeRequest,
        describe_groups::DescribeGroupsRequest,
        share_group_describe::ShareGroupDescribeRequest,
        streams_group_describe::{StreamsGroupDescribeRequest, Topology},
    },
    sorted::SortedSet,
    status::legacy::groups::decode_rebalances,
    stored::{consumer_protocol::ConsumerProtocolAssignment, split_prefix},
    types::{Str, TopicPartition},
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::{
    cluster::{Attempt, ClusterError, Node, owned},
    connection::Connection,
};

/// A group of any type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: String,
    /// Its state, in the broker's words.
    pub state: String,
    /// `consumer` for consumers, `share` for share groups, `streams` for Kafka Streams applications.
    pub protocol_type: String,
    /// The assignor that its members use.
    pub protocol: String,
    /// Its members, sorted by client id and member id.
    pub members: Vec<GroupMember>,
    /// Its last rebalances, newest first. Only Milena's brokers report them, and only to Milena's command line.
    pub rebalances: Vec<Rebalance>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// Its member id.
    pub id: String,
    /// Its instance id, if it is a static member.
    pub instance_id: Option<String>,
    /// The client id in its requests.
    pub client_id: String,
    /// Its address.
    pub host: String,
    /// The partitions that it reads, if its protocol says so.
    pub assignment: SortedSet<TopicPartition>,
}

impl GroupMember {
    /// A member with the fields that all responses have: id, client id and host.
    fn new([id, client_id, host]: [&Str<'_>; 3], assignment: SortedSet<TopicPartition>) -> Self {
        let host = owned(host).trim_start_matches('/').to_owned();
        Self { id: owned(id), instance_id: None, client_id: owned(client_id), host, assignment }
    }
}

/// A broker's description of a group.
struct Answer {
    refusal: Result<(), Refusal>,
    code: ErrorCode,
    group: GroupDescription,
}

impl Answer {
    /// An answer with these fields of the group: id, state, type and assignor.
    fn new(
        code: ErrorCode,
        message: Option<&Str<'_>>,
        [id, state, protocol_type, protocol]: [&Str<'_>; 4],
        mut members: Vec<GroupMember>,
        rebalances: &[DescribedRebalance<'_>],
    ) -> Self {
        members.sort_by(|a, b| (&a.client_id, &a.id).cmp(&(&b.client_id, &b.id)));
        let rebalances = match (rebalances, message) {
            ([], Some(legacy)) => decode_rebalances(&legacy.to_text()),
            _ => rebalances.iter().map(Rebalance::from).collect(),
        };
        let [id, state, protocol_type, protocol] = [id, state, protocol_type, protocol].map(owned);
        let group = GroupDescription { id, state, protocol_type, protocol, members, rebalances };
        Self { refusal: Refusal::check(code, message), code, group }
    }
}

impl Admin {
    /// The state and members of a group. If the group does not exist, brokers before Kafka 4.0 return the state `Dead`,
    /// and later ones refuse the request.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
        let classic = self.describe_with(group, describe_classic).await;
        let is_unknown = match &classic {
            Ok(found) => found.state == "Dead",
            Err(AdminError::Refused(refusal)) => refusal.code == ErrorCode::GROUP_ID_NOT_FOUND,
            Err(_) => false,
        };
        if is_unknown {
            // Older brokers do not know these requests.
            if let Ok(found) = self.describe_with(group, describe_consumer).await {
                return Ok(found);
            }
            if let Ok(found) = self.describe_with(group, describe_share).await {
                return Ok(found);
            }
            if let Ok(found) = self.describe_with(group, describe_streams).await {
                return Ok(found);
            }
        }
        classic
    }

    async fn describe_with(
        &self,
        group: &str,
        ask: impl AsyncFn(&Connection, &[&str]) -> Result<Vec<Answer>, ClusterError>,
    ) -> Result<GroupDescription, AdminError> {
        let result = self
            .cluster
            .retrying(Node::Coordinator(group), async |connection| {
                let Some(answer) = ask(&connection, &[group]).await?.pop() else {
                    return Ok(Attempt::Done(Err(unmentioned())));
                };
                Ok(Attempt::of(answer.refusal.map(|()| answer.group), [answer.code]))
            })
            .await?;
        Ok(result?)
    }
}

/// Describes groups of the same type, in the words of ListGroups, which this broker coordinates. Groups that are gone
/// are omitted.
///
/// # Errors
/// There was no response.
pub async fn describe_groups(
    connection: &Connection,
    kind: &str,
    groups: &[&str],
) -> Result<Vec<GroupDescription>, ClusterError> {
    let answers = match kind.to_ascii_lowercase().as_str() {
        "consumer" => describe_consumer(connection, groups).await?,
        "share" => describe_share(connection, groups).await?,
        "streams" => describe_streams(connection, groups).await?,
        _ => describe_classic(connection, groups).await?,
    };
    Ok(answers.into_iter().filter(|answer| answer.refusal.is_ok()).map(|answer| answer.group).collect())
}

fn ids<'a>(groups: &[&'a str]) -> Vec<Str<'a>> {
    groups.iter().map(|&group| group.into()).collect()
}

async fn describe_classic(connection: &Connection, groups: &[&str]) -> Result<Vec<Answer>, ClusterError> {
    let request = DescribeGroupsRequest { groups: ids(groups), include_authorized_operations: false };
    let answer = connection.call(&request).await?;
    let response = answer.read::<DescribeGroupsRequest<'_>>()?;
    Ok(response
        .groups
        .iter()
        .map(|found| {
            let members = found.members.iter().map(|member| {
                let names = [&member.member_id, &member.client_id, &member.client_host];
                let instance_id = member.group_instance_id.as_ref().map(owned);
                GroupMember { instance_id, ..GroupMember::new(names, assigned(&member.member_assignment)) }
            });
            let names = [&found.group_id, &found.group_state, &found.protocol_type, &found.protocol_data];
            Answer::new(found.error_code, found.error_message.as_ref(), names, members.collect(), &found.rebalances)
        })
        .collect())
}

async fn describe_consumer(connection: &Connection, groups: &[&str]) -> Result<Vec<Answer>, ClusterError> {
    let request = ConsumerGroupDescribeRequest { group_ids: ids(groups), include_authorized_operations: false };
    let answer = connection.call(&request).await?;
    let response = answer.read::<ConsumerGroupDescribeRequest<'_>>()?;
    Ok(response
        .groups
        .iter()
        .map(|found| {
            let members = found.members.iter().map(|member| {
                let topics = &member.assignment.topic_partitions;
                let assignment = partitions(topics.iter().map(|topic| (&topic.topic_name, &topic.partitions)));
                let names = [&member.member_id, &member.client_id, &member.client_host];
                let instance_id = member.instance_id.as_ref().map(owned);
                GroupMember { instance_id, ..GroupMember::new(names, assignment) }
            });
            let names = [&found.group_id, &found.group_state, &"consumer".into(), &found.assignor_name];
            Answer::new(found.error_code, found.error_message.as_ref(), names, members.collect(), &found.rebalances)
        })
        .collect())
}

async fn describe_share(connection: &Connection, groups: &[&str]) -> Result<Vec<Answer>, ClusterError> {
    let request = ShareGroupDescribeRequest { group_ids: ids(groups), include_authorized_operations: false };
    let answer = connection.call(&request).await?;
    let response = answer.read::<ShareGroupDescribeRequest<'_>>()?;
    Ok(response
        .groups
        .iter()
        .map(|found| {
            let members = found.members.iter().map(|member| {
                let topics = &member.assignment.topic_partitions;
                let assignment = partitions(topics.iter().map(|topic| (&topic.topic_name, &topic.partitions)));
                GroupMember::new([&member.member_id, &member.client_id, &member.client_host], assignment)
            });
            let names = [&found.group_id, &found.group_state, &"share".into(), &found.assignor_name];
            Answer::new(found.error_code, found.error_message.as_ref(), names, members.collect(), &found.rebalances)
        })
        .collect())
}

async fn describe_streams(connection: &Connection, groups: &[&str]) -> Result<Vec<Answer>, ClusterError> {
    let request = StreamsGroupDescribeRequest { group_ids: ids(groups), ..Default::default() };
    let answer = connection.call(&request).await?;
    let response = answer.read::<StreamsGroupDescribeRequest<'_>>()?;
    Ok(response
        .groups
        .iter()
        .map(|found| {
            let members = found.members.iter().map(|member| {
                let tasks = &member.assignment.active_tasks;
                let topics = tasks.iter().flat_map(|tasks| {
                    read_by(found.topology.as_ref(), &tasks.subtopology_id).map(|topic| (topic, &tasks.partitions))
                });
                let names = [&member.member_id, &member.client_id, &member.client_host];
                let instance_id = member.instance_id.as_ref().map(owned);
                GroupMember { instance_id, ..GroupMember::new(names, partitions(topics)) }
            });
            let names = [&found.group_id, &found.group_state, &"streams".into(), &"".into()];
            Answer::new(found.error_code, found.error_message.as_ref(), names, members.collect(), &found.rebalances)
        })
        .collect())
}

/// The topics that the tasks of a subtopology read: each task reads the partition with its own number.
fn read_by<'a>(topology: Option<&'a Topology<'a>>, id: &Str<'_>) -> impl Iterator<Item = &'a Str<'a>> {
    let all = topology.and_then(|topology| topology.subtopologies.as_ref());
    let found = all.into_iter().flatten().find(|subtopology| subtopology.subtopology_id == *id);
    found.into_iter().flat_map(|found| {
        found.source_topics.iter().chain(found.repartition_source_topics.iter().map(|topic| &topic.name))
    })
}

fn partitions<'a>(topics: impl Iterator<Item = (&'a Str<'a>, &'a Vec<i32>)>) -> SortedSet<TopicPartition> {
    let of_topic = |(topic, partitions): (&Str<'_>, &'a Vec<i32>)| {
        let name = owned(topic);
        partitions.iter().map(move |&partition| TopicPartition::new(name.clone(), partition))
    };
    topics.flat_map(of_topic).collect()
}

/// Decodes the assignment that the group leader sent to a consumer. The result is empty if there is none, as between
/// generations, or if the group is not for consumers.
#[must_use]
pub fn assigned(bytes: &[u8]) -> SortedSet<TopicPartition> {
    let Ok((version, rest)) = split_prefix(bytes) else { return SortedSet::new() };
    let newest = <ConsumerProtocolAssignment<'_> as Message>::VERSION_MAX;
    // Later versions only append fields.
    let version = version.clamp(0, newest);
    let format = ConsumerProtocolAssignment::SCHEMA.format(version);
    let Ok(assignment) = ConsumerProtocolAssignment::decode(&mut protocol::Reader::new(rest), format) else {
        return SortedSet::new();
    };
    partitions(assignment.assigned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions)))
}
