//! The cost of a pass, from `/proc`.

use std::{
    collections::HashMap,
    fs,
    io::Write,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use nix::{time::ClockId, unistd::Pid};

/// `USER_HZ`: the unit of the times in `/proc`, the same on every Linux system that Milena supports.
const TICKS_PER_SECOND: f64 = 100.0;

/// The CPU seconds of a process, including its ended threads.
pub(crate) fn cpu_seconds(pid: &str) -> Result<f64> {
    stat_seconds(pid, 14)
}

/// Like [`cpu_seconds`], with nanosecond resolution. The time of a running thread lags by up to one scheduler tick.
pub(crate) fn exact_cpu_seconds(pid: u32) -> Result<f64> {
    let time = ClockId::pid_cpu_clock_id(Pid::from_raw(i32::try_from(pid)?)).and_then(ClockId::now);
    Ok(Duration::from(time.context("reading the broker's CPU clock")?).as_secs_f64())
}

/// The CPU seconds of all child processes that we have waited for.
pub(crate) fn children_cpu_seconds() -> Result<f64> {
    stat_seconds("self", 16)
}

/// The sum of the user time in the field with this number, and the system time after it.
fn stat_seconds(pid: &str, user_field: usize) -> Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("reading {path}: the broker has ended"))?;
    // The name in the second field may contain any character, even a parenthesis. So we count from the last one.
    let fields = stat.rsplit_once(')').context("no name in stat")?.1;
    let field = |number: usize| fields.split_whitespace().nth(number - 3).and_then(|text| text.parse::<f64>().ok());
    let (user, system) = field(user_field).zip(field(user_field + 1)).context("no times in stat")?;
    Ok((user + system) / TICKS_PER_SECOND)
}

/// The CPU seconds of several processes together.
pub(crate) fn cpu_seconds_of(pids: &[u32]) -> Result<f64> {
    pids.iter().map(|pid| cpu_seconds(&pid.to_string())).sum()
}

/// The CPU seconds that a process uses during `work`. Unlike [`cpu_seconds`], this is exact for a few milliseconds, but
/// misses threads that end meanwhile.
pub(crate) fn thread_cpu_seconds(pid: u32, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let nanoseconds = || -> Result<HashMap<_, u64>> {
        let threads = fs::read_dir(format!("/proc/{pid}/task"))?.flatten().filter_map(|thread| {
            let stat = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name(), stat.split(' ').next()?.parse().ok()?))
        });
        Some(threads.collect::<HashMap<_, _>>()).filter(|threads| !threads.is_empty()).context("no schedstat in /proc")
    };
    let before = nanoseconds()?;
    work()?;
    let used = nanoseconds()?.into_iter().map(|(id, after)| after.saturating_sub(*before.get(&id).unwrap_or(&0)));
    Ok(used.sum::<u64>() as f64 / 1e9)
}

/// The bytes that a process has passed to `write`, `writev` and `sendfile`, for files and sockets alike.
pub(crate) fn written_bytes(pid: u32) -> Result<f64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io"))?;
    Ok(io.lines().find_map(|line| line.strip_prefix("wchar:")).context("no wchar in io")?.trim().parse()?)
}

/// The bytes that a process has read from disks, and not from the page cache; `None` if the system does not tell us.
pub(crate) fn disk_read_bytes(pid: u32) -> Option<f64> {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
    io.lines().find_map(|line| line.strip_prefix("read_bytes:"))?.trim().parse().ok()
}

pub(crate) fn resident_mib(pid: u32) -> Result<f64> {
    Ok(status_field(pid, "VmRSS:")? / 1024.0)
}

pub(crate) fn peak_resident_mib(pid: u32) -> Result<f64> {
    Ok(status_field(pid, "VmHWM:")? / 1024.0)
}

/// The resident memory that is not backed by files.
pub(crate) fn anonymous_mib(pid: u32) -> Result<f64> {
    Ok(status_field(pid, "RssAnon:")? / 1024.0)
}

pub(crate) fn threads(pid: u32) -> Result<f64> {
    status_field(pid, "Threads:")
}

fn status_field(pid: u32, name: &str) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("no {name} in the status of process {pid}"))?.parse()?)
}

pub(crate) fn descriptors(pid: u32) -> Result<f64> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count() as f64)
}

pub(crate) fn sockets(pid: u32) -> Result<f64> {
    let links = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().filter_map(|fd| fs::read_link(fd.path()).ok());
    Ok(links.filter(|link| link.to_string_lossy().starts_with("socket:")).count() as f64)
}

/// Busy and stolen CPU seconds of the whole machine.
fn machine_seconds() -> Result<(f64, f64)> {
    let stat = fs::read_to_string("/proc/stat")?;
    let times: Vec<f64> = stat.split_whitespace().skip(1).take(8).filter_map(|text| text.parse().ok()).collect();
    let [user, nice, system, _idle, _wait, irq, softirq, steal] = times[..] else {
        anyhow::bail!("/proc/stat is not as expected");
    };
    Ok(((user + nice + system + irq + softirq) / TICKS_PER_SECOND, steal / TICKS_PER_SECOND))
}

/// The start of a measurement.
#[derive(Debug)]
pub(crate) struct Meter {
    broker: String,
    begin: Instant,
    broker_cpu: f64,
    own_cpu: f64,
    busy: f64,
    steal: f64,
}

/// The use since the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    /// Elapsed seconds.
    pub(crate) wall: f64,
    /// CPU seconds of the broker.
    pub(crate) broker: f64,
    /// CPU seconds of the load generator.
    pub(crate) own: f64,
    /// CPU seconds of everything else, above all the kernel's writeback.
    pub(crate) rest: f64,
    /// CPU seconds that the hypervisor gave to other machines.
    pub(crate) steal: f64,
}

impl Meter {
    /// Starts a measurement for this broker.
    pub(crate) fn start(pid: u32) -> Result<Self> {
        let broker = pid.to_string();
        let (busy, steal) = machine_seconds()?;
        let (broker_cpu, own_cpu) = (cpu_seconds(&broker)?, cpu_seconds("self")?);
        Ok(Self { broker, begin: Instant::now(), broker_cpu, own_cpu, busy, steal })
    }

    /// The use since the start.
    pub(crate) fn stop(&self) -> Result<Usage> {
        let wall = self.begin.elapsed().as_secs_f64();
        let broker = cpu_seconds(&self.broker)? - self.broker_cpu;
        let own = cpu_seconds("self")? - self.own_cpu;
        let (busy, steal) = machine_seconds()?;
        let rest = (busy - self.busy - broker - own).max(0.0);
        Ok(Usage { wall, broker, own, rest, steal: steal - self.steal })
    }
}

/// Writes a file of this size to `home` and deletes it, so that the next pass finds free pages for the page cache. The
/// hypervisor takes memory that has been free for a few seconds, and getting a page back costs more than everything
/// that a broker does with it. Touching and freeing other memory does not help, because the page cache takes its pages
/// from elsewhere.
pub(crate) fn warm_pages(home: &Path, bytes: u64) -> Result<()> {
    let path = home.join("warm-pages");
    let mut file = fs::File::create(&path)?;
    let piece = vec![0; 1 << 20];
    for _ in 0..bytes.div_ceil(piece.len() as u64) {
        file.write_all(&piece)?;
    }
    fs::remove_file(&path)?;
    Ok(())
}

/// Writes all dirty pages to the disk, so that this does not happen during the next pass.
pub(crate) fn sync_disk() {
    let _ = std::process::Command::new("sync").status();
}

/// Describes the machine in one line, because the numbers depend on it.
pub(crate) fn machine() -> Result<String> {
    let read = |path: &str| fs::read_to_string(path).map(|text| text.trim().to_owned()).unwrap_or_default();
    let cpuinfo = read("/proc/cpuinfo");
    let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or_default();
    let cpus = std::thread::available_parallelism()?;
    let meminfo = read("/proc/meminfo");
    let kib: u64 = meminfo.split_whitespace().nth(1).and_then(|text| text.parse().ok()).unwrap_or_default();
    Ok(format!(
        "{} CPUs{}, {} GiB, Linux {}, TCP {}",
        cpus,
        model.replace("\t: ", " "),
        kib >> 20,
        read("/proc/sys/kernel/osrelease"),
        read("/proc/sys/net/ipv4/tcp_congestion_control"),
    ))
}

/// The load average of the last minute.
pub(crate) fn load_average() -> Result<String> {
    Ok(fs::read_to_string("/proc/loadavg")?.split_whitespace().next().unwrap_or_default().to_owned())
}
