//! Requests that a round has sent to the source at the same time.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use protocol::{
    Encode,
    api::Request,
    messages::metadata::{MetadataRequest, MetadataRequestTopic},
    status::MirrorFault,
};
use server_common::RawResponse;

use super::{METADATA_VERSION, MirrorContext};
use crate::source_client::{SourceClient, SourceRequest, Target};

/// A response, with what its request was for.
type Received<T> = (T, Result<RawResponse, MirrorFault>);

/// Each request comes with a `T` that says what it is for.
pub(super) struct Requests<T>(VecDeque<(T, SourceRequest)>);

impl<T> Default for Requests<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> Requests<T> {
    pub(super) fn push(&mut self, purpose: T, request: SourceRequest) {
        self.0.push_back((purpose, request));
    }

    /// Sends a request in the latest version that both sides support.
    pub(super) fn send<R>(
        &mut self,
        cx: &MirrorContext<'_>,
        client: &mut SourceClient,
        to: Target,
        purpose: T,
        request: R,
    ) where
        R: Request<'static> + Encode + Send + 'static,
    {
        self.push(purpose, cx.send(client, to, request, i16::MAX));
    }

    /// The response to the oldest request; `None` if none is left.
    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, client: &mut SourceClient) -> Poll<Option<Received<T>>> {
        let Some((_, request)) = self.0.front_mut() else { return Poll::Ready(None) };
        let response = ready!(cx.receive(client, request));
        Poll::Ready(self.0.pop_front().map(|(purpose, _)| (purpose, response)))
    }
}

/// Requests the source's brokers with the metadata of some topics, or of all.
pub(super) fn request_metadata(
    cx: &MirrorContext<'_>,
    client: &mut SourceClient,
    to: Target,
    topics: Option<Vec<String>>,
) -> SourceRequest {
    let topic = |name: String| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let topics = topics.map(|names| names.into_iter().map(topic).collect());
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..MetadataRequest::default() };
    cx.send(client, to, request, METADATA_VERSION)
}
