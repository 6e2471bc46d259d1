//! The disk over a store in memory, and over a server on this machine that refuses.

use std::{io::IoSlice, path::Path, sync::Arc};

use object_store::memory::InMemory;
use storage::disk::{Disk, DiskFile, Open, read_exact, read_file};
use tempfile::TempDir;

use crate::{ObjectDisk, StoreUrlError, fetched::CHUNK, store};

mod refusing;

const CACHED_MAX: u64 = 1 << 30;

/// A disk, and the directory on this machine that it uses.
fn disk(cached_max: u64) -> (ObjectDisk, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (ObjectDisk::over(Arc::new(InMemory::new()), "s3://bucket", dir.path(), cached_max).unwrap(), dir)
}

fn content(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at * 7 + at / 251) as u8).collect()
}

fn write(disk: &dyn Disk, name: &str, content: &[u8]) {
    let file = disk.open(Path::new(name), Open::Empty).unwrap();
    let mut at = 0;
    for piece in content.chunks(1_000_003) {
        file.write_at(at, &mut [IoSlice::new(piece)]).unwrap();
        at += piece.len() as u64;
    }
    file.sync().unwrap();
}

fn open(disk: &dyn Disk, name: &str) -> Arc<dyn DiskFile> {
    disk.open(Path::new(name), Open::Existing).unwrap()
}

#[test]
fn what_was_written_is_read_back() {
    let (disk, dir) = disk(CACHED_MAX);
    // Less than a part, exactly one, and several.
    for len in [0, 1, 8 << 20, (17 << 20) + 4711] {
        let (name, content) = ("s3://bucket/a/b/file", content(len));
        write(&disk, name, &content);
        assert_eq!(disk.size(Path::new(name)).unwrap(), len as u64);
        assert!(read_file(&disk, Path::new(name), u64::MAX).unwrap() == content, "{len} bytes");
    }
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "files on this machine have no names");
}

#[test]
fn a_file_is_there_once_it_is_synced() {
    let (disk, _dir) = disk(CACHED_MAX);
    let name = Path::new("s3://bucket/file");
    let file = disk.open(name, Open::Empty).unwrap();
    file.write_at(0, &mut [IoSlice::new(b"abc")]).unwrap();
    assert!(disk.open(name, Open::Existing).unwrap_err().is_missing());
    file.sync().unwrap();
    assert_eq!(disk.size(name).unwrap(), 3);
}

#[test]
fn bytes_can_be_read_after_they_were_brought_in() {
    let (disk, _dir) = disk(CACHED_MAX);
    let content = content(3 * CHUNK as usize + 100);
    write(&disk, "s3://bucket/file", &content);
    let file = open(&disk, "s3://bucket/file");
    // Across two chunks.
    let (position, mut buffer) = (CHUNK - 50, [0; 100]);
    assert!(Arc::clone(&file).near(position, 100).is_none());
    let error = file.read_at(position, &mut buffer).unwrap_err();
    assert_eq!(error.far_bytes(), Some(position..position + 100));

    file.bring_in(position, 100).unwrap();
    let near = Arc::clone(&file).near(position, 100).expect("they were fetched");
    assert!(near.fd().is_some(), "sendfile needs a descriptor");
    for file in [&file, &near] {
        read_exact(&**file, position, &mut buffer).unwrap();
        assert_eq!(buffer, content[position as usize..][..100]);
    }
    // What a reader needs next comes by itself.
    let next = (0..1000).any(|_| {
        std::thread::yield_now();
        file.bring_in(0, 0).unwrap();
        Arc::clone(&file).near(3 * CHUNK, 100).is_some() || {
            std::thread::park_timeout(std::time::Duration::from_millis(5));
            false
        }
    });
    assert!(next, "nothing was fetched ahead");
    read_exact(&*file, 3 * CHUNK, &mut buffer).unwrap();
    assert_eq!(buffer, content[3 * CHUNK as usize..]);
}

#[test]
fn the_cache_drops_what_was_not_used_for_longest_but_not_what_is_being_sent() {
    let (disk, _dir) = disk(2 * CHUNK);
    let content = content(CHUNK as usize);
    let files = ["s3://bucket/0.log", "s3://bucket/1.log", "s3://bucket/2.log"].map(|name| {
        write(&disk, name, &content);
        open(&disk, name)
    });
    let near = |at: usize| Arc::clone(&files[at]).near(0, CHUNK);
    files[0].bring_in(0, 1).unwrap();
    files[1].bring_in(0, 1).unwrap();
    let sent = near(1).unwrap();
    assert!(near(0).is_some());
    files[2].bring_in(0, 1).unwrap();
    assert_eq!([0, 1, 2].map(|at| near(at).is_some()), [true, false, true]);
    let mut buffer = vec![0; content.len()];
    read_exact(&*sent, 0, &mut buffer).unwrap();
    assert!(buffer == content);
}

#[test]
fn readers_of_many_objects_do_not_push_each_other_out_of_the_cache() {
    let (disk, _dir) = disk(16 * CHUNK);
    let names = (0..8).map(|at| format!("s3://bucket/{at}.log")).collect::<Vec<_>>();
    let content = vec![0; 4 * CHUNK as usize];
    names.iter().for_each(|name| write(&disk, name, &content));
    let files = names.iter().map(|name| open(&disk, name)).collect::<Vec<_>>();
    files.iter().for_each(|file| file.bring_in(0, 1).unwrap());
    for position in 0..4 {
        assert!(files.iter().all(|file| Arc::clone(file).near(position, 1).is_some()));
        assert_eq!(disk.shared.cache.ahead(), 0);
    }
    (0..10).for_each(|position| _ = Arc::clone(&files[0]).near(position, 1));
    assert_eq!(disk.shared.cache.ahead(), 4 * CHUNK, "a reader that is alone again");
}

#[test]
fn a_file_that_is_no_segment_stays_while_it_is_open_whatever_others_read() {
    let (disk, _dir) = disk(0);
    let names = ["s3://bucket/milena.cluster", "s3://bucket/0.log"];
    names.iter().for_each(|name| write(&disk, name, b"abc"));
    let file = open(&disk, names[0]);
    file.bring_in(0, 3).unwrap();
    names.iter().for_each(|name| drop(read_file(&disk, Path::new(name), 3).unwrap()));
    read_exact(&*file, 0, &mut [0; 3]).unwrap();
}

#[test]
fn nobody_waits_for_a_store_that_is_stopped() {
    let (disk, _dir) = disk(CACHED_MAX);
    write(&disk, "s3://bucket/file", b"abc");
    let file = open(&disk, "s3://bucket/file");
    disk.stop();
    let error = file.bring_in(0, 3).unwrap_err();
    assert_eq!(error.to_string(), "cannot read s3://bucket/file: the node is stopping");
}

#[test]
fn names_with_slashes_look_like_directories() {
    let (disk, _dir) = disk(CACHED_MAX);
    let (dir, name) = (Path::new("s3://bucket/prefix"), Path::new("s3://bucket/prefix/milena.cluster"));
    assert_eq!(disk.list(dir).unwrap(), []);
    storage::log_dir::make_dirs(&disk, &dir.join("copies")).unwrap();
    for name in ["s3://bucket/prefix/copies/b", "s3://bucket/prefix/copies/a", "s3://bucket/prefix/milena.cluster"] {
        write(&disk, name, b"x");
    }
    let list = |dir: &Path| -> Vec<_> {
        disk.list(dir).unwrap().into_iter().map(|entry| (entry.name, entry.is_dir)).collect()
    };
    assert_eq!(list(dir), [("copies".to_owned(), true), ("milena.cluster".to_owned(), false)]);
    assert_eq!(list(&dir.join("copies")), [("a".to_owned(), false), ("b".to_owned(), false)]);

    disk.unlink(name).unwrap();
    assert!(disk.size(name).unwrap_err().is_missing());
    assert!(disk.open(name, Open::Existing).unwrap_err().is_missing());
    assert!(disk.unlink(name).map_or_else(|error| error.is_missing(), |()| true));
}

#[test]
fn a_url_names_a_known_store_and_a_bucket() {
    for url in ["/mnt/archive", "hdfs://host/archive", "s3://", "s3:///prefix"] {
        assert_eq!(store::connect(url).unwrap_err(), StoreUrlError::Url(url.to_owned()));
    }
}
