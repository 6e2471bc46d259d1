//! The disk over the real library and a store on this machine.
//!
//! - [`files`]: writing, reading and listing.
//! - [`cache`]: what stays in memory.
//! - [`strict`]: the store refuses.
//! - [`slow`]: it is slow, or does not answer.
//! - [`settings`]: how the store is found.

use std::{
    io::IoSlice,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use storage::disk::{Disk, DiskFile, Open, Result, read_file};

use crate::{ObjectDisk, Settings, Timeouts};
use emulator::Emulator;

mod cache;
mod emulator;
mod files;
mod settings;
mod slow;
mod strict;

const SECRET: &str = "very-secret";
const MIB: usize = 1 << 20;
const ALWAYS: usize = usize::MAX;

/// Settings for this store, with which no request times out, however slow this machine is.
fn settings(store: &Emulator) -> Settings {
    let endpoint = format!("http://{}", store.address);
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AZURE_STORAGE_ENDPOINT", &endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", "account"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "a2V5"),
        ("GOOGLE_BASE_URL", &endpoint),
    ];
    Settings {
        variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        cache_bytes: 1 << 30,
        timeouts: Timeouts { silence: Duration::from_secs(3600), tries: 3, pause: Duration::from_micros(100) },
        ..Settings::default()
    }
}

fn connect(settings: &Settings) -> ObjectDisk {
    ObjectDisk::new("s3://bucket", settings).unwrap()
}

fn start() -> (Emulator, ObjectDisk) {
    let store = Emulator::start();
    let disk = connect(&settings(&store));
    (store, disk)
}

fn path(key: &str) -> PathBuf {
    Path::new("s3://bucket").join(key)
}

/// Bytes of which no two chunks or parts are the same.
fn content(len: usize) -> Vec<u8> {
    let mut bytes = (0..4099_u32).map(|at| (at * 7 + at / 251) as u8).collect::<Vec<_>>().repeat(len.div_ceil(4099));
    bytes.truncate(len);
    bytes
}

/// Puts an object into the store, and returns its bytes.
fn add(store: &Emulator, key: &str, len: usize) -> Vec<u8> {
    store.bucket().objects.entry(key.to_owned()).or_insert(content(len)).clone()
}

/// Writes a file, but does not sync it.
fn begin(disk: &dyn Disk, key: &str, content: &[u8]) -> Result<Arc<dyn DiskFile>> {
    let file = disk.open(&path(key), Open::Empty)?;
    for piece in content.chunks(1_000_003) {
        file.write_at(file.size()?, &mut [IoSlice::new(piece)])?;
    }
    Ok(file)
}

fn write(disk: &dyn Disk, key: &str, content: &[u8]) -> Result<()> {
    begin(disk, key, content)?.sync()
}

fn read(disk: &dyn Disk, key: &str) -> Result<Vec<u8>> {
    read_file(disk, &path(key), u64::MAX)
}

fn open(disk: &dyn Disk, key: &str) -> Arc<dyn DiskFile> {
    disk.open(&path(key), Open::Existing).unwrap()
}

/// Waits for something that happens in the background.
fn eventually(what: &str, is_so: impl Fn() -> bool) {
    for _ in 0..60_000 {
        if is_so() {
            return;
        }
        std::thread::park_timeout(Duration::from_millis(1));
    }
    panic!("never happened: {what}");
}
