//! Holds a broker while it applies a metadata change.

use std::sync::mpsc;

use broker::{node::Node, work::LIST};
use protocol::types::Now;
use storage::disk::FaultDisk;

use crate::held_decision::DEADLOCK;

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
