//! Collects the status of mirror partitions from their leaders.

use std::task::Poll;

use metadata::{image::TopicImage, mirror::TopicMirror};
use protocol::{
    messages::describe_configs::DescribeConfigsRequest,
    sorted::{SortedMap, SortedSet},
    status::{MirrorPartitionStatus, MirrorStatus, Sections, StatusReport, legacy},
    types::{BrokerId, Monotonic},
};
use server_common::{Destination, PendingResponse, Purpose, RawResponse};

use super::MirrorContext;

const TIMEOUT_MS: u64 = 2_000;

/// One status request to each leader of some topics.
pub(super) struct LeaderPoll {
    pub(super) sent_at: Monotonic,
    pending: Vec<(BrokerId, PendingResponse)>,
    /// By topic, then by partition and the broker that reported it.
    statuses: SortedMap<String, SortedMap<(i32, BrokerId), MirrorPartitionStatus>>,
}

impl LeaderPoll {
    pub(super) fn send<'a>(cx: &MirrorContext<'_>, topics: impl Iterator<Item = &'a str>) -> Self {
        let partitions = topics.filter_map(|name| cx.image.topics.by_name(name)).flat_map(|it| it.partitions.values());
        let leaders = partitions.filter_map(|partition| partition.leader).collect::<SortedSet<_>>();
        let send = |id| {
            let (destination, deadline) =
                (Destination::Broker { id, purpose: Purpose::Mirrors }, cx.now.mono.plus_ms(TIMEOUT_MS));
            (id, cx.channel.outbox.send(destination, request(id), deadline))
        };
        Self { sent_at: cx.now.mono, pending: leaders.into_iter().map(send).collect(), statuses: SortedMap::new() }
    }

    /// Ready once every leader has responded or failed to.
    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>) -> Poll<()> {
        self.pending.retain_mut(|(id, pending)| {
            let Poll::Ready(response) = pending.poll(cx.now.mono, cx.channel.waker) else {
                cx.wake_at(pending.deadline());
                return true;
            };
            let mirrors = response.ok().and_then(|response| mirrors_in(&response, *id)).unwrap_or_default();
            for topic in mirrors.into_iter().flat_map(|mirror| mirror.topics) {
                let partitions = topic.partitions.into_iter().map(|status| ((status.partition, *id), status));
                self.statuses.entry(topic.topic).or_default().extend(partitions);
            }
            false
        });
        if self.pending.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// The status from a partition's current leader, if that leader follows the current revision.
    pub(super) fn status(
        &self,
        topic: &TopicImage,
        partition: i32,
        member: &TopicMirror,
    ) -> Option<&MirrorPartitionStatus> {
        let leader = topic.partitions.get(&partition)?.leader?;
        self.statuses.get(&*topic.name)?.get(&(partition, leader)).filter(|it| it.revision == member.revision)
    }
}

fn request(id: BrokerId) -> DescribeConfigsRequest<'static> {
    let mut request = StatusReport::request(id, Sections::MIRRORS);
    // Naming only this key requests no config at all, so ClusterAction suffices.
    request.resources.iter_mut().for_each(|resource| resource.configuration_keys = Some(vec![legacy::CHECKS.into()]));
    request
}

fn mirrors_in(response: &RawResponse, id: BrokerId) -> Option<Vec<MirrorStatus>> {
    let response = response.read::<DescribeConfigsRequest<'_>>().ok()?;
    let result = response.results.first().filter(|result| result.error_code.is_none())?;
    StatusReport::from_result(id, Sections::MIRRORS, result).ok()?.node.mirrors
}
