//! A source that sends no tagged fields in its responses to repairs, like Apache Kafka and earlier releases.

use protocol::{
    ErrorCode,
    api::{self, Api, ApiKey, FRAME_SIZE_LEN},
    codec::Writer,
    messages::fetch::FetchRequest,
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
        let decoded = api::decode_response::<FetchRequest<'_>>(&frame[FRAME_SIZE_LEN..], version);
        let (correlation_id, mut response) = decoded.expect("repairs send only Fetch");
        for data in response.responses.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if data.is_trimmed || data.is_outdated || data.hole_end == Offset(i64::MAX) {
                (data.error_code, data.records) = (ErrorCode::OFFSET_OUT_OF_RANGE, None);
            }
            (data.hole_end, data.cleaned_offset, data.purged_offset) = (Offset::NONE, Offset::NONE, Offset::NONE);
            (data.is_trimmed, data.is_outdated) = (false, false);
        }
        let (mut writer, api) = (Writer::new(), Api::of(ApiKey::FETCH).expect("an API"));
        api::write_response(&mut writer, api, version, correlation_id, &response).expect("it was encoded before");
        writer.into_bytes()
    }
}
