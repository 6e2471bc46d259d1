//! Connections to the source cluster of a mirror. The broker says where to connect and with which credentials, and the
//! driver knows nothing else about mirrors.

use std::{
    fmt,
    sync::{Arc, Weak},
    task::{Poll, Waker},
};

use metadata::image::Configs;
use parking_lot::Mutex;
use protocol::status::MirrorFault;

/// Identifies one connection. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceId(pub u64);

/// The driver's side of a [`SourceConnection`].
pub struct SourceEndpoint {
    pub mirror: Arc<str>,
    pub host: String,
    pub port: u16,
    /// As in [`metadata::mirror::MirrorConfig::security`]. The node's own credentials never go to a source.
    pub security: Arc<Configs>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_released: bool,
    failure: Option<MirrorFault>,
    carrier: Option<Waker>,
}

impl fmt::Debug for SourceEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SourceEndpoint({} {}:{})", self.mirror, self.host, self.port)
    }
}

impl SourceEndpoint {
    /// Ready once the broker has dropped the connection.
    pub fn poll_released(&self, carrier: &Waker) -> Poll<()> {
        let mut state = self.state.lock();
        state.carrier = Some(carrier.clone());
        if state.is_released { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Records why the connection ended. The driver calls this before it fails the pending requests.
    pub fn fail(&self, failure: MirrorFault) {
        self.state.lock().failure.get_or_insert(failure);
    }

    /// `Some` once the connection has ended.
    #[must_use]
    pub fn failure(&self) -> Option<MirrorFault> {
        self.state.lock().failure.clone()
    }
}

/// One TCP connection to a source broker, which dropping closes.
///
/// The driver never reconnects: after a failure, every request fails. So all responses come from the same process.
#[derive(Debug)]
pub struct SourceConnection {
    id: SourceId,
    endpoint: Arc<SourceEndpoint>,
}

impl SourceConnection {
    pub(super) fn new(id: SourceId, mirror: Arc<str>, host: String, port: u16, security: Arc<Configs>) -> Self {
        Self { id, endpoint: Arc::new(SourceEndpoint { mirror, host, port, security, state: Mutex::default() }) }
    }

    #[must_use]
    pub fn id(&self) -> SourceId {
        self.id
    }

    #[must_use]
    pub fn destination(&self) -> super::Destination {
        super::Destination::Source(self.id)
    }

    #[must_use]
    pub fn endpoint(&self) -> &SourceEndpoint {
        &self.endpoint
    }

    pub(super) fn downgrade(&self) -> Weak<SourceEndpoint> {
        Arc::downgrade(&self.endpoint)
    }
}

impl Drop for SourceConnection {
    fn drop(&mut self) {
        let carrier = {
            let mut state = self.endpoint.state.lock();
            state.is_released = true;
            state.carrier.take()
        };
        carrier.into_iter().for_each(Waker::wake);
    }
}
