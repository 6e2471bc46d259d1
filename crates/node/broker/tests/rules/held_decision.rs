//! Holds a controller in the middle of a decision.

use std::{sync::mpsc, time::Duration};

use broker::node::Node;
use metadata::{
    Controller, MetadataRecord, Outcome,
    controller::{Circumstances, Decide, Refuse},
};
use protocol::{ErrorCode, stored::metadata::NoOpRecord, types::Now};

/// Ends the decision if the test itself is blocked behind it.
pub(crate) const DEADLOCK: Duration = Duration::from_secs(120);

struct Held {
    entered: mpsc::Sender<()>,
    released: mpsc::Receiver<()>,
}

impl Refuse for Held {
    type Response = ();

    fn refuse(&self, _: ErrorCode, _: &str) {}
}

impl Decide for Held {
    fn decide(&self, _: &Controller, _: Circumstances<'_>) -> Outcome<()> {
        self.entered.send(()).expect("the test is waiting");
        assert_eq!(self.released.recv_timeout(DEADLOCK), Err(mpsc::RecvTimeoutError::Disconnected), "a deadlock");
        Outcome { records: vec![MetadataRecord::NoOp(NoOpRecord)], atomic: true, response: () }
    }
}

/// Runs `test` while another thread is inside a decision. `None` if the node is not the active controller.
pub(crate) fn during_a_decision<R>(node: &Node, now: Now, test: impl FnOnce() -> R) -> Option<R> {
    std::thread::scope(|scope| {
        let ((entered, has_entered), (_release, released)) = (mpsc::channel(), mpsc::channel());
        scope.spawn(move || _ = node.controller.answer(&Held { entered, released }, now));
        has_entered.recv().ok().map(|()| test())
    })
}
