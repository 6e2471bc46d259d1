//! The pending requests: one at a time to each peer, with a time limit, and a pause after a failure.
//!
//! Source: Kafka `RequestManager`.

use protocol::{sorted::SortedMap, types::Monotonic};

use crate::message::{Peer, RequestId};

#[derive(Clone, Copy, Debug)]
enum Line {
    /// A request is pending until this time.
    Busy(RequestId, Monotonic),
    /// The last request failed. The next one can be sent at this time.
    Paused(Monotonic),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Lines {
    by_peer: SortedMap<Peer, Line>,
    last: u64,
}

impl Lines {
    /// Lines whose requests have other ids than those of the default.
    pub(crate) fn apart() -> Self {
        Self { by_peer: SortedMap::new(), last: 1 << 63 }
    }

    /// Lines with a third range of ids.
    pub(crate) fn for_repair() -> Self {
        Self { by_peer: SortedMap::new(), last: 1 << 62 }
    }

    /// Reserves the peer for a new request; `None` if there is a pending request or a pause.
    pub(crate) fn take(&mut self, peer: Peer, until: Monotonic) -> Option<RequestId> {
        if self.by_peer.contains_key(&peer) {
            return None;
        }
        self.last += 1;
        let id = RequestId(self.last);
        self.by_peer.insert(peer, Line::Busy(id, until));
        Some(id)
    }

    /// Ends a request that got its response. Returns the peer; `None` if the request has expired.
    pub(crate) fn answered(&mut self, id: RequestId) -> Option<Peer> {
        let busy = |line: &Line| matches!(line, Line::Busy(known, _) if *known == id);
        let peer = self.by_peer.iter().find(|(_, line)| busy(line)).map(|(&peer, _)| peer)?;
        self.by_peer.remove(&peer);
        Some(peer)
    }

    /// Sends nothing to the peer until then.
    pub(crate) fn pause(&mut self, peer: Peer, until: Monotonic) {
        self.by_peer.insert(peer, Line::Paused(until));
    }

    /// Removes expired requests and pauses. After an expired request there is no pause, because the wait was long
    /// enough.
    pub(crate) fn expire(&mut self, now: Monotonic) {
        self.by_peer.retain(|_, line| match line {
            Line::Busy(_, until) | Line::Paused(until) => *until > now,
        });
    }

    /// Whether a request is pending to any peer other than `beside`.
    pub(crate) fn is_any_busy(&self, beside: Option<Peer>) -> bool {
        self.by_peer.iter().any(|(peer, line)| Some(*peer) != beside && matches!(line, Line::Busy(..)))
    }

    /// Whether the last request to the peer has just failed.
    pub(crate) fn is_paused(&self, peer: Peer) -> bool {
        matches!(self.by_peer.get(&peer), Some(Line::Paused(_)))
    }

    /// When the next peer becomes available by itself.
    pub(crate) fn due(&self) -> Option<Monotonic> {
        let until = |line: &Line| match line {
            Line::Busy(_, until) | Line::Paused(until) => *until,
        };
        self.by_peer.values().map(until).min()
    }

    /// Removes everything. Requests from an earlier role no longer matter.
    pub(crate) fn reset(&mut self) {
        self.by_peer.clear();
    }
}
