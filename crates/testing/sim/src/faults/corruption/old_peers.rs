//! A source that sends no tagged fields in its responses to repairs, like Apache Kafka and earlier releases.

use protocol::{
    ErrorCode,
    api::{self, Api, ApiKey, FRAME_SIZE_LEN},
    codec::{Encode, Message, Writer},
    messages::{
        describe_producers::{DescribeProducersRequest, PartitionResponse},
        fetch::FetchRequest,
    },
    types::{BrokerId, Offset},
};
use server_common::{Destination, Purpose};

use crate::world::World;

impl World {
    /// Removes Milena's own fields from a response, if it comes from the old peer.
    pub(crate) fn strip_tagged_fields(&mut self, from: Destination, frame: Vec<u8>, version: i16) -> Vec<u8> {
        if self
            .plan
            .old_peer
            .is_none_or(|id| from != Destination::Broker { id: BrokerId(id), purpose: Purpose::Repair })
        {
            return frame;
        }
        self.count("repair responses without tagged fields");
        let body = &frame[FRAME_SIZE_LEN..];
        // Fetch has no version 0.
        if version == 0 {
            let (correlation_id, mut response) =
                api::decode_response::<DescribeProducersRequest<'_>>(body, version).expect("a discard's inquiry");
            for data in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                let (partition_index, error_code) = (data.partition_index, data.error_code);
                *data = PartitionResponse { partition_index, error_code, ..PartitionResponse::default() };
            }
            return encode(ApiKey::DESCRIBE_PRODUCERS, version, correlation_id, &response);
        }
        let (correlation_id, mut response) = api::decode_response::<FetchRequest<'_>>(body, version).expect("a fetch");
        for data in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if data.is_trimmed || data.is_outdated || data.hole_end == Offset(i64::MAX) {
                (data.error_code, data.records) = (ErrorCode::OFFSET_OUT_OF_RANGE, None);
            }
            (data.hole_end, data.cleaned_offset, data.purged_offset) = (Offset::NONE, Offset::NONE, Offset::NONE);
            (data.is_trimmed, data.is_outdated) = (false, false);
        }
        encode(ApiKey::FETCH, version, correlation_id, &response)
    }
}

fn encode(key: ApiKey, version: i16, correlation_id: i32, response: &(impl Message + Encode)) -> Vec<u8> {
    let (mut writer, api) = (Writer::new(), Api::of(key).expect("an API"));
    api::write_response(&mut writer, api, version, correlation_id, response).expect("it was encoded before");
    writer.into_bytes()
}
