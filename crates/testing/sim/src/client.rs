//! The interface of simulated clients: state machines that connect to the nodes of a cluster.
//!
//! A client receives each event as an [`Input`] and acts through [`Cx`]: it connects, sends complete frames, and sets
//! timers. [`Links`] manages its connections, its requests in flight, and what it knows about leaders.

use coordinator::partition_for;
use fastrand::Rng;
use metadata::{Image, topic_name::CONSUMER_OFFSETS};
use protocol::types::{BrokerId, Now};

use crate::{history::History, trace::Trace};

mod links;

pub(crate) use links::{Heard, Links};

/// An event for a client.
#[derive(Debug)]
pub(crate) enum Input {
    /// A connection to this node is ready.
    Connected(BrokerId),
    /// The connection was lost, or could not be made. Requests in flight may or may not have been carried out.
    Lost(BrokerId),
    /// A response: a frame with its size.
    Answer(BrokerId, Vec<u8>),
    /// A timer that the client set has fired.
    Timer,
    /// [`Links`] should retry what failed before.
    Retry,
}

/// An action of a client.
#[derive(Debug)]
pub(crate) enum Output {
    Connect { to: BrokerId, after_us: u64 },
    Send { to: BrokerId, frame: Vec<u8> },
    Wake { after_us: u64 },
    Retry { after_us: u64 },
}

/// What a client can see and do while it handles an input.
#[derive(Debug)]
pub(crate) struct Cx<'a> {
    pub(crate) now: Now,
    /// The client's own random numbers.
    pub(crate) rng: &'a mut Rng,
    /// Everything that the nodes have promised so far.
    pub(crate) history: &'a mut History,
    /// The client should start nothing new, and finish what it has started.
    pub(crate) is_ending: bool,
    /// There are no faults now, and the simulator waits for the cluster: a little work is enough to show that it works.
    pub(crate) is_calm: bool,
    pub(crate) nodes: &'a [BrokerId],
    /// The newest metadata that any node has acted on. It is only for checks, because no real client knows it.
    pub(crate) image: Option<&'a Image>,
    pub(crate) trace: &'a mut Trace,
    pub(crate) at_ns: u64,
    pub(crate) outputs: &'a mut Vec<Output>,
}

impl Cx<'_> {
    /// Sets a timer. Timers cannot be cancelled, so a client may wake up with nothing to do.
    pub(crate) fn wake(&mut self, after_us: u64) {
        self.outputs.push(Output::Wake { after_us });
    }

    /// The longest pause of a consumer. After the faults it catches up quickly, because the run waits for it.
    pub(crate) fn consumer_pace_us(&self, pace_us: u64, has_progressed: bool) -> u64 {
        match (self.is_ending, has_progressed) {
            (true, true) => pace_us.min(2_000),
            (true, false) => pace_us.min(300_000),
            (false, _) => pace_us,
        }
    }

    /// Whether a node is no longer a group's coordinator, which it may not know yet.
    pub(crate) fn is_replaced_coordinator(&self, node: BrokerId, group: &str) -> bool {
        let Some(topic) = self.image.and_then(|image| image.topics.by_name(CONSUMER_OFFSETS)) else { return false };
        let index = partition_for(&group.into(), topic.partitions.len() as i32);
        topic.partitions[&index].leader != Some(node)
    }

    /// Writes a line to the trace.
    pub(crate) fn note(&mut self, line: std::fmt::Arguments<'_>) {
        self.trace.line(self.at_ns, line);
    }
}

pub(crate) trait Client {
    /// The client's name in the trace.
    fn name(&self) -> &str;

    /// The user that the client has logged in as.
    fn user(&self) -> Option<&'static str> {
        None
    }

    /// Handles an event.
    fn on(&mut self, input: Input, cx: &mut Cx<'_>);

    /// Whether the client resumes by itself after a phase in which it should start nothing new.
    fn may_rest(&self) -> bool {
        false
    }

    /// Whether the client has finished everything that it started.
    fn is_done(&self, history: &History) -> bool;
}
