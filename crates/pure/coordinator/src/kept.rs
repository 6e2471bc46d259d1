//! The logs that these tests write, kept for Apache Kafka's own coordinators to load.
//!
//! `MILENA_KEEP_COORDINATOR_LOGS` names a folder; without it nothing is kept. The judge `coordinators` sets it.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
};

use protocol::{
    records::{BatchBuilder, Compression},
    types::{Offset, Timestamp},
};

use crate::runtime::Record;

/// Keeps `log` as the first segment of a partition of `topic`, in a folder that is named after the test. `state`, if
/// there is one, is what Kafka has to load from it: sorted lines, as `Load.java` writes them.
pub(crate) fn keep(topic: &str, log: &[Record], state: Option<&dyn Fn() -> Vec<String>>) {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    #[expect(clippy::disallowed_methods, reason = "it says where a test leaves what it wrote, not what it does")]
    let Ok(folder) = std::env::var("MILENA_KEEP_COORDINATOR_LOGS") else { return };
    if log.is_empty() || std::thread::panicking() {
        return;
    }
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("test").replace("::", ".");
    if test.ends_with("known_bugs_are_seen") {
        return; // They are wrong on purpose.
    }
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let partition = PathBuf::from(folder).join(format!("{test}.{number}")).join(format!("{topic}-0"));
    let mut state = state.map(|state| state());
    if let Some(lines) = &mut state {
        lines.sort();
    }
    write(&partition, log, state).unwrap_or_else(|error| panic!("{}: {error}", partition.display()));
}

fn write(partition: &Path, log: &[Record], state: Option<Vec<String>>) -> io::Result<()> {
    let mut bytes = Vec::new();
    for (offset, record) in (0..).map(Offset).zip(log) {
        let mut batch = BatchBuilder::new(Compression::NONE).base_offset(offset);
        batch.append(Timestamp(0), Some(&record.key), record.value.as_deref(), &[]);
        bytes.extend(batch.build());
    }
    fs::create_dir_all(partition)?;
    if let Some(lines) = state {
        fs::write(partition.join("state.txt"), lines.join("\n"))?;
    }
    fs::write(partition.join(format!("{:020}.log", 0)), bytes)
}
