//! Holds a controller in the middle of a decision, or a broker while it applies a metadata change.

use std::{sync::mpsc, time::Duration};

use broker::{node::Node, work::LIST};
use metadata::{
    Controller, MetadataRecord, Outcome,
    controller::{Circumstances, Decide, Refuse},
};
use protocol::{ErrorCode, stored::metadata::NoOpRecord, types::Now};
use storage::disk::FaultDisk;

/// Ends the decision if the test itself is blocked behind it.
const DEADLOCK: Duration = Duration::from_secs(120);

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

/// Runs `test` while another thread applies the committed metadata, and hangs on renaming `path`.
pub(crate) fn during_an_application(node: &Node, disk: &FaultDisk, path: &str, now: Now, test: impl FnOnce()) {
    std::thread::scope(|scope| {
        let ((entered, has_entered), (_release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let finished = entered.clone();
        disk.before_rename(path, move || {
            entered.send(true).expect("the test is waiting");
            assert_eq!(released.recv_timeout(DEADLOCK), Err(mpsc::RecvTimeoutError::Disconnected), "a deadlock");
        });
        let metadata = LIST.iter().find(|work| work.name == "metadata").expect("a worker applies the metadata");
        scope.spawn(move || {
            (metadata.new)(0).step(node, now, &mut |_, _, _| true);
            _ = finished.send(false);
        });
        assert_eq!(has_entered.recv(), Ok(true), "the change renames {path}");
        test();
    });
}
