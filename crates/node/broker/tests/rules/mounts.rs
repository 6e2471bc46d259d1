//! The folder of a tiered topic is on a disk that is mounted: it may go at any moment, come back, or be read-only.

use std::{
    io,
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    messages::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
    types::{Now, Offset},
};
use storage::{
    Disk,
    disk::{
        DiskError, DiskFile, DiskLock, Entry, FaultDisk, FileSystem, LockError, MountedDisk, Open, Result, read_file,
        write_file,
    },
    log_dir::make_dirs,
};

use crate::{
    batches::batch,
    node::TestNode,
    requests::{START, Settings, config, format_dirs},
    tiers::{SETTINGS, TIERED, numbers, read},
};

const COPIES: &str = "/archive/kafka-tiered-storage";

/// What the node's own disk has at `/archive`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Beneath {
    Nothing,
    /// Apache Kafka creates them while the mount is missing.
    Directories,
    /// An operator has copied the store to the new disk, before the last copy was made.
    OldFolder,
}

/// What a node sees at `/archive`.
#[derive(Debug)]
struct Mount {
    store: FaultDisk,
    /// The node's own disk.
    beneath: FaultDisk,
    calls: AtomicU64,
    /// During these calls, the store is not mounted.
    away: Mutex<Range<u64>>,
    is_read_only: AtomicBool,
}

impl Mount {
    fn disk(&self) -> &FaultDisk {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        if self.away.lock().contains(&call) { &self.beneath } else { &self.store }
    }

    fn writable(&self, operation: &'static str, path: &Path) -> Result<&FaultDisk> {
        if self.is_read_only.load(Ordering::Relaxed) {
            return Err(DiskError::new(operation, path, io::ErrorKind::ReadOnlyFilesystem));
        }
        Ok(self.disk())
    }

    /// Unmounts the store after `after` more calls, for `calls` calls.
    fn go_away(&self, after: u64, calls: u64) {
        let from = self.calls.load(Ordering::Relaxed) + after;
        *self.away.lock() = from..from.saturating_add(calls);
    }

    /// Mounts the store. Returns whether it has been away.
    fn come_back(&self) -> bool {
        std::mem::take(&mut *self.away.lock()).start < self.calls.load(Ordering::Relaxed)
    }

    fn leave(&self, beneath: Beneath) {
        if beneath != Beneath::Nothing {
            let dir = Path::new(COPIES).join(&self.store.list(Path::new(COPIES)).expect("the folder")[0].name);
            make_dirs(&self.beneath, &dir).expect("the disk works");
        }
        if beneath == Beneath::OldFolder {
            let owner = Path::new("/archive/milena.cluster");
            let text = read_file(&self.store, owner, 1024).expect("there is an owner");
            write_file(&self.beneath, owner, &text).expect("the disk works");
        }
    }

    /// The names of the files in the store.
    fn files(&self) -> Vec<String> {
        let dir = Path::new(COPIES).join(&self.store.list(Path::new(COPIES)).expect("the folder")[0].name);
        self.store.list(&dir).expect("its copies").into_iter().map(|file| file.name).collect()
    }
}

impl Disk for Mount {
    fn open(&self, path: &Path, open: Open) -> Result<Arc<dyn DiskFile>> {
        if open == Open::ReadOnly { self.disk() } else { self.writable("open", path)? }.open(path, open)
    }

    fn list(&self, dir: &Path) -> Result<Vec<Entry>> {
        self.disk().list(dir)
    }

    fn size(&self, path: &Path) -> Result<u64> {
        self.disk().size(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.writable("create", dir)?.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.writable("remove", dir)?.remove_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.writable("rename", from)?.rename(from, to)
    }

    fn unlink(&self, path: &Path) -> Result<()> {
        self.writable("remove", path)?.unlink(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.disk().sync_dir(dir)
    }

    fn file_system(&self, path: &Path) -> Result<Box<dyn FileSystem>> {
        self.disk().file_system(path)
    }

    fn space(&self, path: &Path) -> Result<(u64, u64)> {
        self.disk().space(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.disk().lock(path)
    }
}

fn open(mount: &Arc<Mount>, settings: Settings, now: Now) -> TestNode {
    let (own, mounted) = (Arc::new(mount.beneath.clone()), Arc::clone(mount));
    let used = MountedDisk::new(own, Path::new("/archive"), mounted);
    TestNode::open_on(Arc::new(used), mount.beneath.clone(), settings, now).expect("a node opens")
}

/// A node whose topic `t` has two records, the first of them only in the store.
fn node() -> (TestNode, Arc<Mount>) {
    let (store, beneath) = (FaultDisk::new(1), FaultDisk::new(2));
    [&store, &beneath].iter().for_each(|disk| make_dirs(*disk, Path::new("/archive")).expect("a new disk"));
    let one_partition = ("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
    let settings = SETTINGS.into_iter().chain([one_partition]).collect();
    format_dirs(&beneath, &config(&settings));
    let mount = Mount { store, beneath, calls: 0.into(), away: Mutex::default(), is_read_only: false.into() };
    let mount = Arc::new(mount);
    let node = open(&mount, settings, START);
    node.topic("t", 1, &TIERED);
    write(&node, 0..2);
    assert_eq!(node.segments("t"), [1]);
    (node, mount)
}

fn write(node: &TestNode, numbers: Range<i64>) {
    numbers.for_each(|number| _ = node.produced("t", batch(&[&number.to_string()])));
    wait(node);
}

/// Waits longer than a node does after a failure.
fn wait(node: &TestNode) {
    (0..5).for_each(|_| node.pass_ms(11_000));
}

#[test]
pub(crate) fn no_record_is_lost_whenever_the_mount_goes_and_comes_back() {
    for beneath in [Beneath::Nothing, Beneath::Directories, Beneath::OldFolder] {
        for calls in [1, 4, u64::MAX] {
            for after in 0..40 {
                let case = format!("away after {after} calls for {calls}, beneath it: {beneath:?}");
                let (node, mount) = node();
                mount.leave(beneath);
                mount.go_away(after, calls);
                write(&node, 2..4);
                assert!(mount.come_back(), "{case}");
                wait(&node);
                let names = mount.beneath.list(Path::new("/archive")).expect("the disk works");
                assert_eq!(names.len(), beneath as usize, "{case}: {names:?}");
                assert_eq!((node.segments("t"), read(&node, 0, 1)), (vec![3], numbers(0..4)), "{case}");
                // A new replica needs the last one.
                let files = mount.files();
                let is_complete = |base: &i64| {
                    let stems = files.iter().filter_map(|name| name.strip_suffix(".log"));
                    let mut stems = stems.filter(|stem| stem.starts_with(&format!("{base:020}")));
                    stems.any(|stem| files.iter().filter(|name| name.starts_with(stem)).count() == 5)
                };
                assert!((0..3).all(|base| is_complete(&base)), "{case}: {files:?}");
            }
        }
    }
}

#[test]
fn no_file_is_forgotten_whenever_the_mount_goes_while_copies_are_deleted() {
    for calls in [1, u64::MAX] {
        for after in 0..15 {
            let (node, mount) = node();
            mount.go_away(after, calls);
            let partitions = vec![DeleteRecordsPartition::before(0, Offset(1))];
            let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
            let deleted = node.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
            assert_eq!(deleted.topics[0].partitions[0].error_code, ErrorCode::NONE);
            wait(&node);
            mount.come_back();
            wait(&node);
            mount.store.crash_by(&mut |_| 0);
            assert_eq!(mount.files(), [""; 0], "away after {after} calls for {calls}");
        }
    }
}

#[test]
fn a_node_says_that_the_mount_is_gone_before_anybody_needs_it() {
    let (node, mount) = node();
    mount.go_away(0, u64::MAX);
    wait(&node);
    let failure = node.node.remote.activity.failure().expect("a reason");
    assert!(failure.contains("mounted"), "{failure}");
    mount.come_back();
    wait(&node);
    assert_eq!(node.node.remote.activity.failure(), None);
}

#[test]
fn a_folder_that_is_read_only_can_be_read() {
    for has_owner in [true, false] {
        let (node, mount) = node();
        write(&node, 2..4);
        let (_, settings, now) = node.die();
        if !has_owner {
            mount.store.unlink(Path::new("/archive/milena.cluster")).expect("there is an owner");
        }
        mount.is_read_only.store(true, Ordering::Relaxed);
        let node = open(&mount, settings, now);
        write(&node, 4..6);
        assert_eq!((node.segments("t"), read(&node, 0, 1)), (vec![3, 4, 5], numbers(0..6)));
        let failure = node.node.remote.activity.failure().expect("a reason");
        assert!(failure.contains("read-only"), "{failure}");
    }
}
