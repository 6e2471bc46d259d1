//! Which groups read some topics, and how far they are. A plan that gives up records shows what that means for them.

use std::{ops::Range, time::Duration};

use client::{
    Admin,
    admin::{AdminError, GroupListing},
};
use health::{
    group_progress::{LogOffsets, Position, Progress},
    log_tails,
};
use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use tokio::time::Instant;
use tools_common::human;

use crate::group;

/// How long to wait for the end offsets. Without them, a plan at worst overstates what is unread.
const ENDS_TIMEOUT: Duration = Duration::from_secs(2);

type Positions = SortedMap<TopicPartition, Position>;

/// The groups that read some topics.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// Up to where each group has processed these topics. Partitions without a commit are absent.
    pub(crate) groups: SortedMap<String, SortedMap<TopicPartition, Offset>>,
    /// Why there may be more.
    pub(crate) unknown: Vec<String>,
}

impl Readers {
    pub(crate) async fn of(admin: &Admin, topics: &[&str]) -> Self {
        let mut readers = Self::default();
        let all = match group::list(admin).await {
            Ok(all) => all,
            Err(error) => return Self { unknown: vec![format!("cannot list groups: {error}")], ..readers },
        };
        if all.leaderless > 0 {
            let partitions = human::counted(all.leaderless as i64, "partition");
            readers.unknown.push(format!("there is no leader for {partitions} of __consumer_offsets"));
        }
        if all.may_hide {
            readers.unknown.push("ACLs may hide groups from this user".to_owned());
        }
        let mut groups = Vec::new();
        for (done, listed) in all.items.iter().enumerate() {
            match offsets(admin, listed, topics).await {
                Ok(Some(offsets)) => groups.push((listed.id.clone(), offsets)),
                Ok(None) if is_rebalancing(listed) => {
                    readers.unknown.push(format!("group '{}' is rebalancing", listed.id));
                }
                Ok(None) => {}
                Err(AdminError::Refused(refusal)) => readers.unknown.push(format!("group '{}': {refusal}", listed.id)),
                Err(error) if tools_common::failure::is_denied(&error) => readers.unknown.push(error.to_string()),
                // Each of the others could take as long to fail.
                Err(error) => {
                    let left = human::counted((all.items.len() - done) as i64, "group");
                    readers.unknown.push(format!("cannot check {left}: {error}"));
                    break;
                }
            }
        }
        let logs = log_ends(admin, topics, &groups).await;
        for (id, positions) in groups {
            let offsets = positions.iter().map(|(name, at)| (name.clone(), processed_to(at, logs.get(name))));
            readers.groups.insert(id, offsets.collect());
        }
        readers
    }
}

async fn log_ends(
    admin: &Admin,
    topics: &[&str],
    groups: &[(String, Positions)],
) -> SortedMap<TopicPartition, LogOffsets> {
    let positions = groups.iter().flat_map(|(_, positions)| positions.iter());
    let positions = positions.map(|(name, position)| (name, position.offset)).collect::<Vec<_>>();
    if positions.is_empty() {
        return SortedMap::new();
    }
    let mut topics = admin.topics(Some(topics)).await.unwrap_or_default();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    log_tails(admin, &topics, &positions, Instant::now() + ENDS_TIMEOUT).await
}

/// The end for a group without lag, or else its offset. Plans delete records, so they do not rely on estimates.
fn processed_to(position: &Position, log: Option<&LogOffsets>) -> Offset {
    // The plan itself accounts for the log start.
    let log = LogOffsets { start: Some(Offset::ZERO), ..log.copied().unwrap_or_default() };
    let progress = Progress::new(Some(position), log);
    progress.next.filter(|_| progress.lag == Some(0)).unwrap_or(position.offset)
}

/// How many of these records a group at `position` has not read. Without a position, it has read none.
pub(crate) fn unread(records: Range<Offset>, position: Option<&Offset>) -> i64 {
    let next = position.map_or(records.start, |offset| records.start.max(*offset));
    (records.end.0 - next.0).max(0)
}

/// Whether its members may get partitions that they do not have yet.
fn is_rebalancing(group: &GroupListing) -> bool {
    let is_settled = matches!(&*group.state, "" | "Empty" | "Stable" | "Dead");
    !is_settled && matches!(&*group.protocol_type, "consumer" | "share" | "streams")
}

/// `None` if the group does not read these topics.
async fn offsets(admin: &Admin, group: &GroupListing, topics: &[&str]) -> Result<Option<Positions>, AdminError> {
    let positions = admin.group_offsets(&group.id, group.protocol_type == "share").await?.positions;
    let mut offsets: Positions = positions.into_iter().map(|(name, at)| (name, Position::from(&at))).collect();
    offsets.retain(|name, _| topics.contains(&&*name.topic));
    if !offsets.is_empty() {
        return Ok(Some(offsets));
    }
    if group.state == "Empty" {
        return Ok(None);
    }
    let members = admin.describe_group(&group.id).await?.members;
    let reads = members.iter().flat_map(|member| member.assignment.iter()).any(|name| topics.contains(&&*name.topic));
    Ok(reads.then_some(offsets))
}
