//! The store is slow, or does not answer.
//!
//! The timeouts are short here. On a busy machine, other requests time out as well, and are repeated. So these tests
//! look at the outcome, and do not count requests.

use std::{io, time::Duration};

use storage::disk::Disk;

use super::{ALWAYS, Emulator, MIB, add, connect, content, emulator::Fault, open, path, read, settings, write};
use crate::{ObjectDisk, Timeouts};

const SILENCE: Duration = Duration::from_millis(30);

fn start(tries: u32) -> (Emulator, ObjectDisk) {
    let store = Emulator::start();
    let mut settings = settings(&store);
    settings.timeouts = Timeouts { silence: SILENCE, tries, ..settings.timeouts };
    let disk = connect(&settings);
    (store, disk)
}

#[test]
fn a_request_of_an_upload_that_stalls_is_repeated() {
    let content = content(9 * MIB);
    for request in ["POST ?uploads", "partNumber=1", "partNumber=2", "POST uploadId"] {
        let (store, disk) = start(100);
        store.fail(request, Fault::Stall, 1);
        write(&disk, "0.log", &content).expect(request);
        assert!(store.bucket().objects["0.log"] == content, "{request}");
    }
}

#[test]
fn any_other_request_that_stalls_is_repeated() {
    let (store, disk) = start(100);
    for request in ["PUT", "HEAD", "GET 0.log", "GET 0.index", "GET continuation-token", "DELETE"] {
        store.fail(request, Fault::Stall, 1);
    }
    store.fail("GET 0.log", Fault::StallHalfway, 1);
    write(&disk, "new", b"abc").unwrap();
    for key in ["0.log", "0.index"] {
        assert!(add(&store, key, 1000) == read(&disk, key).unwrap());
    }
    assert_eq!(disk.list(&path("")).unwrap().len(), 3);
    disk.unlink(&path("0.log")).unwrap();
}

#[test]
fn an_upload_whose_last_answer_is_lost_is_complete() {
    let (store, disk) = super::start();
    let content = content(9 * MIB);
    store.fail("POST uploadId", Fault::LoseAnswer, 1);
    write(&disk, "0.log", &content).unwrap();
    assert!(store.bucket().objects["0.log"] == content);
}

#[test]
fn a_store_may_take_long_to_complete_an_upload() {
    let store = Emulator::start();
    let mut settings = settings(&store);
    settings.timeouts = Timeouts { silence: Duration::from_secs(2), tries: 10, ..settings.timeouts };
    let content = content(9 * MIB);
    store.fail("POST uploadId", Fault::SlowUplink(Duration::from_secs(3)), 1);
    store.fail("POST uploadId", Fault::Refuse(409, "OperationAborted", "Another operation is in progress."), ALWAYS);
    write(&connect(&settings), "0.log", &content).unwrap();
    assert!(store.bucket().objects["0.log"] == content);
}

#[test]
fn an_upload_that_the_store_has_not_completed_fails() {
    let (store, disk) = super::start();
    store.fail("POST uploadId", Fault::Refuse(200, "InternalError", "Please try again."), ALWAYS);
    assert_eq!(write(&disk, "0.log", &content(9 * MIB)).unwrap_err().source.to_string(), "Please try again");
}

#[test]
fn a_slow_uplink_carries_a_segment() {
    let (store, disk) = start(100);
    let content = content(17 * MIB);
    store.fail("PUT", Fault::SlowUplink(SILENCE * 10), ALWAYS);
    write(&disk, "0.log", &content).unwrap();
    assert!(store.bucket().objects["0.log"] == content);
}

#[test]
fn a_download_may_take_any_time_while_bytes_keep_coming() {
    let (store, disk) = start(20);
    let content = add(&store, "0.log", MIB);
    // Longer than the node ever waits for an answer.
    store.fail("GET", Fault::SlowDownlink(SILENCE * 100), ALWAYS);
    assert!(read(&disk, "0.log").unwrap() == content);
}

#[test]
fn a_store_that_never_answers_gives_an_error() {
    let (store, disk) = start(2);
    store.fail("/bucket", Fault::Stall, ALWAYS);
    let error = disk.size(&path("0.log")).unwrap_err();
    assert_eq!(error.to_string(), "cannot stat s3://bucket/0.log: the object store did not respond within 90ms");
    assert_eq!(error.source.kind(), io::ErrorKind::TimedOut);
}

#[test]
fn requests_that_stall_hold_up_no_other_partition() {
    let (store, disk) = super::start();
    add(&store, "stuck-0/0.log", MIB);
    let stuck = open(&disk, "stuck-0/0.log");
    store.fail("GET /stuck-0/", Fault::Stall, ALWAYS);
    store.fail("PUT /stuck-0/", Fault::Stall, ALWAYS);
    let content = content(9 * MIB);
    let outcome = std::thread::scope(|threads| {
        threads.spawn(|| stuck.bring_in(0, 1).unwrap_err());
        threads.spawn(|| write(&disk, "stuck-0/1.log", &content).unwrap_err());
        super::eventually("both wait", || store.count("GET /stuck-0/") > 0 && store.count("PUT /stuck-0/") > 0);
        let outcome = write(&disk, "calm-0/0.log", &content).and_then(|()| read(&disk, "calm-0/0.log"));
        disk.stop();
        outcome
    });
    assert!(outcome.unwrap() == content);
}
