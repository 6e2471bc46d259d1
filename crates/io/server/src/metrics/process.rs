//! What the process takes from the machine, by the names of Prometheus' own client libraries.
//!
//! Source: Kafka `LinuxIoMetricsCollector`, for the traffic of disks.

use std::fs;

use http::metrics::Writer;
use rustix::{
    param::page_size,
    process::{Resource, getrlimit},
};

use crate::platform::{proc_path, read_proc};

/// Writes CPU time, memory, open files and disk traffic, as far as the system reports them.
pub(super) fn write(out: &mut Writer) {
    // Fields 14 and 15 count the ticks in the process and in the kernel for it. The name before them may have spaces.
    let stat = read_proc("self/stat").unwrap_or_default();
    let fields = stat.rsplit_once(") ").map(|(_, rest)| rest.split(' ').collect::<Vec<_>>()).unwrap_or_default();
    let ticks = |at: usize| fields.get(at)?.parse::<f64>().ok();
    let mut family = out.counters("process_cpu_seconds", "CPU time");
    if let (Some(user), Some(system)) = (ticks(11), ticks(12)) {
        let seconds = (user + system) / rustix::param::clock_ticks_per_second() as f64;
        family.series(&[], seconds);
    }
    let pages = fields.get(21).and_then(|pages| pages.parse::<i64>().ok());
    let files = proc_path("self/fd").and_then(|dir| fs::read_dir(dir).ok()).map(|files| files.count() as i64);
    let files_max = getrlimit(Resource::Nofile).current.and_then(|most| i64::try_from(most).ok());
    let bytes = pages.map(|pages| pages * page_size() as i64);
    let io = read_proc("self/io").unwrap_or_default();
    let disk = |field| io.lines().find_map(|line| line.strip_prefix(field)?.trim().parse::<i64>().ok());
    let (read, written) = (disk("read_bytes: "), disk("write_bytes: "));
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Memory in use", bytes),
        ("process_open_fds", "Open files and sockets", files),
        ("process_max_fds", "Open file limit", files_max),
        ("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes that the process read from disk", read),
        ("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes that the process wrote to disk", written),
        ("kafka_server_kafkaserver_linux_disk_rchar", "Bytes of all reads, including cached ones", disk("rchar: ")),
        ("kafka_server_kafkaserver_linux_disk_wchar", "Bytes of all writes, including cached ones", disk("wchar: ")),
        ("kafka_server_kafkaserver_linux_disk_syscr", "Read system calls", disk("syscr: ")),
        ("kafka_server_kafkaserver_linux_disk_syscw", "Write system calls", disk("syscw: ")),
        (
            "kafka_server_kafkaserver_linux_disk_cancelled_write_bytes",
            "Bytes that were deleted before they reached the disk",
            disk("cancelled_write_bytes: "),
        ),
    ] {
        let mut family = out.gauges(name, help);
        if let Some(value) = value {
            family.series(&[], value);
        }
    }
}
