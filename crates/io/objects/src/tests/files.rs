//! Writing, reading and listing, in a store that works.

use std::{io::IoSlice, sync::Arc};

use storage::disk::{Disk, Open, read_exact};

use super::{MIB, add, begin, content, eventually, open, path, read, start, write};
use crate::cache::CHUNK;

#[test]
fn what_was_written_is_read_back() {
    let (_store, disk) = start();
    // Less than a part, exactly one and two, and more.
    for len in [0, 1, 8 * MIB, 16 * MIB, 17 * MIB + 4711] {
        for key in ["a/b/0.index", "a/b/0.log"] {
            let content = content(len);
            write(&disk, key, &content).unwrap();
            assert_eq!(disk.size(&path(key)).unwrap(), len as u64);
            assert!(read(&disk, key).unwrap() == content, "{len} bytes of {key}");
        }
    }
}

#[test]
fn a_file_is_there_once_it_is_synced() {
    let (_store, disk) = start();
    let file = begin(&disk, "file", b"abc").unwrap();
    assert!(disk.open(&path("file"), Open::Existing).unwrap_err().is_missing());
    file.sync().unwrap();
    assert_eq!(disk.size(&path("file")).unwrap(), 3);
    file.write_at(3, &mut [IoSlice::new(b"d")]).expect_err("the store would never get this");
}

#[test]
fn a_segment_leaves_while_it_is_written_so_a_copy_needs_no_space() {
    let (store, disk) = start();
    let _file = begin(&disk, "0.log", &content(41 * MIB)).unwrap();
    let bucket = store.bucket();
    let arrived: usize = bucket.uploads.values().flat_map(|parts| parts.values()).map(Vec::len).sum();
    assert!(41 * MIB - arrived <= 32 * MIB, "only {arrived} bytes have left this machine");
}

#[test]
fn a_segment_that_turns_out_to_be_damaged_leaves_nothing_behind() {
    let (store, disk) = start();
    drop(begin(&disk, "0.log", &content(9 * MIB)).unwrap());
    eventually("the upload is aborted", || store.bucket().uploads.is_empty());
    assert!(store.bucket().objects.is_empty());
}

#[test]
fn bytes_can_be_read_after_they_were_brought_in() {
    let (store, disk) = start();
    let content = add(&store, "0.log", 3 * CHUNK as usize + 100);
    let file = open(&disk, "0.log");
    // Across two chunks.
    let (position, mut buffer) = (CHUNK - 50, [0; 100]);
    assert!(Arc::clone(&file).near(position, 100).is_none());
    let error = file.read_at(position, &mut buffer).unwrap_err();
    assert_eq!(error.missing_range(), Some(position..position + 100));

    file.bring_in(position, 100).unwrap();
    let near = Arc::clone(&file).near(position, 100).expect("they were fetched");
    for file in [&file, &near] {
        read_exact(&**file, position, &mut buffer).unwrap();
        assert_eq!(buffer, content[position as usize..][..100]);
    }
    eventually("the rest is fetched ahead", || file.read_at(3 * CHUNK, &mut [0]).is_ok());
    read_exact(&*file, 3 * CHUNK, &mut buffer).unwrap();
    assert_eq!(buffer, content[3 * CHUNK as usize..]);
}

#[test]
fn an_object_that_is_cut_short_gives_an_error_and_no_wrong_bytes() {
    let (store, disk) = start();
    add(&store, "0.log", 1000);
    let file = open(&disk, "0.log");
    store.bucket().objects.insert("0.log".to_owned(), vec![0; 500]);
    file.bring_in(0, 100).unwrap_err();
    assert!(file.near(0, 100).is_none());
}

#[test]
fn nobody_waits_for_a_store_that_is_stopped() {
    let (store, disk) = start();
    add(&store, "0.log", 3);
    let file = open(&disk, "0.log");
    disk.stop();
    let error = file.bring_in(0, 3).unwrap_err();
    assert_eq!(error.to_string(), "cannot read s3://bucket/0.log: the node is stopping");
}

#[test]
fn names_with_slashes_look_like_directories() {
    let (_store, disk) = start();
    let list = |dir: &str| -> Vec<_> {
        let entries = disk.list(&path(dir)).unwrap().into_iter();
        entries.map(|entry| if entry.is_dir { entry.name + "/" } else { entry.name }).collect()
    };
    assert!(list("prefix").is_empty());
    storage::log_dir::make_dirs(&disk, &path("prefix/copies")).unwrap();
    for key in ["prefix/copies/b", "prefix/copies/c", "prefix/copies/a", "prefix/milena.cluster", "prefix2/a"] {
        write(&disk, key, b"x").unwrap();
    }
    assert_eq!(list(""), ["prefix/", "prefix2/"]);
    assert_eq!(list("prefix"), ["copies/", "milena.cluster"]);
    assert_eq!(list("prefix/copies"), ["a", "b", "c"], "on two pages");

    let name = path("prefix/milena.cluster");
    disk.unlink(&name).unwrap();
    assert!(disk.size(&name).unwrap_err().is_missing());
    assert!(disk.open(&name, Open::Existing).unwrap_err().is_missing());
    disk.unlink(&name).unwrap();
}
