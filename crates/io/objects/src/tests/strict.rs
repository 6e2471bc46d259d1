//! The store refuses.

use std::path::Path;

use storage::disk::{Disk, Open};

use super::{
    ALWAYS, Emulator, MIB, SECRET, add, begin, connect, content,
    emulator::{DENIED, EXPIRED, Fault, SLOW_DOWN},
    eventually, path, read, settings, start, write,
};
use crate::ObjectDisk;

#[test]
fn an_error_names_the_object_and_the_reason_but_no_secret() {
    let (store, disk) = start();
    store.fail("PUT", Fault::Refuse(403, "SignatureDoesNotMatch", "The signature does not match."), ALWAYS);
    let file = begin(&disk, "a/b", b"abc").unwrap();
    let error = file.sync().unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot write s3://bucket/a/b: the object store rejected the credentials: The signature does not match"
    );
    assert!(!format!("{disk:?} {file:?} {error:?}").contains(SECRET));
}

#[test]
fn each_refusal_gives_its_own_reason_although_the_answer_to_head_has_none() {
    let (store, disk) = start();
    add(&store, "0.log", 3);
    for (fault, reason) in [
        (EXPIRED, "the object store rejected the credentials: The provided token has expired"),
        (Fault::Refuse(403, "RequestTimeTooSkewed", "Too large."), "the system clock is incorrect: Too large"),
        (DENIED, "the credentials lack a permission: Access Denied; allow s3:GetObject and s3:ListBucket"),
        (Fault::Refuse(301, "PermanentRedirect", ""), "the bucket is in another region; set AWS_REGION"),
    ] {
        store.fail("/bucket", fault, ALWAYS);
        for error in [disk.size(&path("0.log")).unwrap_err(), read(&disk, "milena.cluster").unwrap_err()] {
            assert_eq!(error.source.to_string(), reason);
            assert!(!error.is_missing());
        }
        store.recover();
    }
}

#[test]
fn an_archived_object_is_not_blamed_on_the_credentials() {
    let (store, disk) = start();
    add(&store, "0.log", 3);
    store.fail("GET", Fault::Refuse(403, "InvalidObjectState", "Not valid for its storage class"), ALWAYS);
    let reason = read(&disk, "0.log").unwrap_err().source.to_string();
    assert_eq!(reason, "the object is archived and must be restored first: Not valid for its storage class");
}

#[test]
fn a_key_that_cannot_be_used_is_named_as_the_reason() {
    let (store, disk) = start();
    add(&store, "0.log", 3);
    for (fault, reason) in [
        (Fault::Refuse(400, "KMS.DisabledException", "It is disabled."), "encryption key is unavailable"),
        (Fault::Refuse(403, "KeyVaultEncryptionKeyNotFound", "It is gone."), "encryption key is unavailable"),
        (
            Fault::Refuse(403, "AccessDenied", "X is not authorized to perform: kms:Decrypt"),
            "not authorized to use the object's encryption key",
        ),
    ] {
        store.fail("GET", fault, ALWAYS);
        let said = read(&disk, "0.log").unwrap_err().source.to_string();
        assert!(said.contains(reason), "{said}");
        store.recover();
    }
}

#[test]
fn without_the_right_to_list_a_missing_object_is_still_missing() {
    let (store, disk) = start();
    store.bucket().denies_lists = true;
    for key in ["milena.cluster", "0.log"] {
        assert!(read(&disk, key).unwrap_err().is_missing(), "{key}");
        assert!(disk.size(&path(key)).unwrap_err().is_missing(), "{key}");
        write(&disk, key, b"abc").unwrap();
        assert_eq!(read(&disk, key).unwrap(), b"abc");
    }
    let error = disk.list(&path("")).unwrap_err();
    assert!(!error.is_missing() && error.to_string().contains("s3:ListBucket"), "{error}");
}

#[test]
fn a_missing_bucket_is_not_a_missing_object() {
    let store = Emulator::start();
    let disk = ObjectDisk::new("s3://other", &settings(&store)).unwrap();
    let name = Path::new("s3://other/milena.cluster");
    let written = disk.open(name, Open::Empty).unwrap().sync();
    for error in [disk.open(name, Open::ReadOnly).unwrap_err(), disk.unlink(name).unwrap_err(), written.unwrap_err()] {
        assert_eq!(error.source.to_string(), "the bucket or container does not exist");
    }
}

#[test]
fn azure_deletes_a_topic_whatever_its_name() {
    let store = Emulator::start();
    let disk = ObjectDisk::new("az://bucket", &settings(&store)).unwrap();
    for key in ["orders-0/0.log", "container-logs-0/0.log", "buckets-0/0.log"] {
        add(&store, key, 3);
        let name = Path::new("az://bucket").join(key);
        disk.unlink(&name).unwrap();
        let error = disk.unlink(&name).unwrap_err();
        assert!(error.is_missing(), "{error}");
    }
}

#[test]
fn s3_takes_and_deletes_a_topic_whatever_its_name() {
    let (store, disk) = start();
    for key in ["SlowDown-0/0.log", "InternalErrors-0/0.log", "NoSuchBucket/metadata/identity/0.log"] {
        write(&disk, key, &content(9 * MIB)).unwrap();
        disk.unlink(&path(key)).unwrap();
        assert!(read(&disk, key).unwrap_err().is_missing(), "{key}");
        store.fail("PUT", SLOW_DOWN, ALWAYS);
        assert_eq!(write(&disk, key, b"").unwrap_err().source.to_string(), "Please reduce your request rate");
        store.recover();
    }
}

#[test]
fn a_large_file_of_which_a_part_fails_leaves_nothing_behind() {
    let (store, disk) = start();
    store.fail("partNumber=2", DENIED, ALWAYS);
    let file = begin(&disk, "0.log", &content(17 * MIB)).unwrap();
    file.sync().unwrap_err();
    store.recover();
    file.sync().expect_err("the second part is gone");
    drop(file);
    eventually("the upload is aborted", || store.bucket().uploads.is_empty());
    assert!(store.bucket().objects.is_empty());
}

#[test]
fn a_part_that_is_refused_for_a_while_does_not_cost_the_whole_segment() {
    let content = content(17 * MIB);
    // More often than the library repeats a request.
    for (fault, times) in [(SLOW_DOWN, 7), (EXPIRED, 1)] {
        let (store, disk) = start();
        store.fail("partNumber=2", fault, times);
        write(&disk, "0.log", &content).unwrap();
        assert!(store.bucket().objects["0.log"] == content);
        assert_eq!((store.count("partNumber=1"), store.count("partNumber=2")), (1, times + 1));
    }
}

#[test]
fn a_throttled_prefix_fails_alone_and_works_again_later() {
    let (store, disk) = start();
    store.fail("/busy-0/", SLOW_DOWN, ALWAYS);
    write(&disk, "busy-0/0.log", b"abc").unwrap_err();
    write(&disk, "calm-0/0.log", b"abc").unwrap();
    store.recover();
    store.fail("/busy-0/", SLOW_DOWN, 3);
    write(&disk, "busy-0/0.log", b"abc").unwrap();
}

#[test]
fn a_store_that_is_away_is_named_with_the_reason() {
    // The port is ours, and nobody listens on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let mut settings = settings(&Emulator::start());
    settings.variables.push(("AWS_ENDPOINT_URL".to_owned(), format!("http://{}", socket.local_addr().unwrap())));
    let error = read(&connect(&settings), "a").unwrap_err();
    assert_eq!(error.to_string(), "cannot open s3://bucket/a: Connection refused (os error 111)");
    assert!(!error.is_missing());
}
