//! What stays in memory of the segments that consumers read.

use std::sync::Arc;

use storage::disk::{DiskFile, FileRange};

use super::{Emulator, MIB, add, connect, open, read, settings};
use crate::{ObjectDisk, Settings, cache::CHUNK};

fn start(chunks: u64) -> (Emulator, ObjectDisk) {
    let store = Emulator::start();
    let disk = connect(&Settings { cache_bytes: chunks * CHUNK, ..settings(&store) });
    (store, disk)
}

/// The answer to a consumer, as the node makes it.
fn answer(file: &Arc<dyn DiskFile>, position: u64, len: u64) -> FileRange {
    file.bring_in(position, len).unwrap();
    FileRange { file: Arc::clone(file).near(position, len).expect("it was fetched"), position, len }
}

/// The numbers of the chunks that are here.
fn here(file: &Arc<dyn DiskFile>) -> Vec<u64> {
    (0..file.size().unwrap() / CHUNK).filter(|number| file.read_at(number * CHUNK, &mut [0]).is_ok()).collect()
}

#[test]
fn the_limit_holds_for_a_segment_that_is_larger() {
    let (store, disk) = start(4);
    let content = add(&store, "0.log", 12 * CHUNK as usize);
    let file = open(&disk, "0.log");
    for (position, expected) in (0..).step_by(MIB).zip(content.chunks(MIB)) {
        assert!(answer(&file, position, MIB as u64).read().unwrap() == expected);
    }
    assert_eq!(here(&file).len(), 4);
    assert_eq!(store.count("GET"), 12, "each chunk once");
}

#[test]
fn the_chunk_that_was_not_used_for_longest_goes() {
    let (store, disk) = start(3);
    add(&store, "0.log", 5 * CHUNK as usize);
    let file = open(&disk, "0.log");
    for number in [0, 1, 2, 0, 3] {
        answer(&file, number * CHUNK, 1);
    }
    assert_eq!(here(&file), [0, 2, 3]);
}

#[test]
fn clients_that_do_not_take_their_answers_neither_exceed_the_limit_nor_stop_others() {
    let (store, disk) = start(2);
    let content = add(&store, "0.log", 6 * CHUNK as usize);
    let file = open(&disk, "0.log");
    let answers: Vec<_> = (0..6).map(|number| answer(&file, number * CHUNK, CHUNK)).collect();
    assert_eq!(here(&file), [4, 5]);
    // A reader looks for its batch in one chunk, and then needs the next one, too.
    [2, 3].into_iter().for_each(|number| file.bring_in(number * CHUNK, 1).unwrap());
    assert_eq!(here(&file), [2, 3]);
    // The first client wakes up at last.
    assert_eq!(answers[0].read().unwrap_err().missing_range(), Some(0..CHUNK));
    answers[0].file.bring_in(0, CHUNK).unwrap();
    assert!(answers[0].read().unwrap() == content[..CHUNK as usize]);
}

#[test]
fn a_batch_that_is_larger_than_the_cache_can_be_read() {
    let (store, disk) = start(2);
    let content = add(&store, "0.log", 6 * CHUNK as usize);
    assert!(answer(&open(&disk, "0.log"), 0, 6 * CHUNK).read().unwrap() == content);
}

#[test]
fn readers_of_many_segments_do_not_push_each_other_out() {
    let (store, disk) = start(24);
    let files = [0, 1, 2, 3].map(|number| {
        add(&store, &format!("{number}.log"), 10 * CHUNK as usize);
        open(&disk, &format!("{number}.log"))
    });
    files.iter().for_each(|file| file.bring_in(0, 1).unwrap());
    for number in 0..10 {
        files.iter().for_each(|file| drop(answer(file, number * CHUNK, CHUNK)));
    }
    assert_eq!(store.count("GET"), 40, "each chunk once");
}

#[test]
fn the_memory_is_free_once_a_segment_is_closed_and_its_answers_are_sent() {
    let (store, disk) = start(4);
    add(&store, "0.log", 1000);
    let sent = answer(&open(&disk, "0.log"), 0, 1000);
    assert_eq!(disk.shared.cache.bytes(), 1000);
    drop(sent);
    assert_eq!(disk.shared.cache.bytes(), 0);
}

#[test]
fn a_file_that_is_no_segment_stays_while_it_is_open_whatever_others_read() {
    let (store, disk) = start(0);
    let content = add(&store, "0.index", 2 * CHUNK as usize);
    add(&store, "0.log", 3);
    let index = answer(&open(&disk, "0.index"), 0, 2 * CHUNK);
    read(&disk, "0.log").unwrap();
    assert!(index.read().unwrap() == content);
}

#[test]
fn a_file_says_how_much_of_a_range_is_here() {
    let (store, disk) = start(4);
    add(&store, "0.log", 4 * CHUNK as usize - 7);
    let file = open(&disk, "0.log");
    [0, 1, 3].into_iter().for_each(|number| file.bring_in(number * CHUNK, 1).unwrap());
    let asked = [(5, 10), (5, 9 * CHUNK), (2 * CHUNK + 5, CHUNK), (3 * CHUNK, CHUNK), (9 * CHUNK, 1)];
    assert_eq!(asked.map(|(position, len)| file.near_len(position, len)), [10, 2 * CHUNK - 5, 0, CHUNK - 7, 0]);
}

#[test]
fn a_chunk_whose_download_was_slow_stays_until_its_reader_comes() {
    let (store, disk) = start(3);
    add(&store, "0.log", 4 * CHUNK as usize);
    let file = open(&disk, "0.log");
    file.bring_in(0, 2 * CHUNK).unwrap();
    std::thread::scope(|threads| {
        let _silence = store.bucket();
        threads.spawn(|| file.bring_in(2 * CHUNK, 1).unwrap());
        super::eventually("it is asked for", || disk.shared.cache.bytes() == 3 * CHUNK);
        // Other readers go on meanwhile.
        [0, 1].into_iter().for_each(|number| _ = file.read_at(number * CHUNK, &mut [0]).unwrap());
    });
    file.bring_in(3 * CHUNK, 1).unwrap();
    assert_eq!(here(&file), [1, 2, 3]);
}
