//! Runs a job in its own process group, so that it can be timed, and stopped with everything that it started.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use anyhow::{Context, Result};
use conformance::report::{Outcome, Report};
use rustix::process::{Pid, Signal, kill_current_process_group, kill_process_group, nice};

use super::{log_directory, plan::Job, scheduler::Load, summary::JobResult};

/// Only for checks that hang: the longest takes about a third of this on two cores.
const CHECK_TIMEOUT: Duration = Duration::from_secs(40 * 60);
/// Between SIGTERM and SIGKILL, for scripts to unmount their disks.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

pub(super) struct Process<'a> {
    pub job: &'a Job,
    child: Child,
    started: Instant,
    log: PathBuf,
}

pub(super) fn results_file(job: &Job) -> Result<PathBuf> {
    Ok(log_directory()?.join(format!("{}.tsv", job.name)))
}

impl<'a> Process<'a> {
    pub(super) fn start(job: &'a Job, scratch: &Path) -> Result<Self> {
        let log = log_directory()?.join(format!("{}.log", job.name));
        let output = File::create(&log)?;
        File::create(results_file(job)?)?;
        // Not `current_exe`, because the build of `--quick` replaces that file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("xtask").args(env::args_os().skip(1)).args(["--job", &job.name, "--scratch"]).arg(scratch);
        command.stdin(Stdio::piped()).stdout(output.try_clone()?).stderr(output).process_group(0);
        let child = command.spawn().with_context(|| format!("starting {}", job.name))?;
        Ok(Self { job, child, started: Instant::now(), log })
    }

    /// The result, once the job has ended.
    pub(super) fn poll(&mut self) -> Result<Option<JobResult>> {
        let wall = self.started.elapsed();
        let is_overdue = match self.job.load {
            Load::Slots(_) | Load::Last => wall > CHECK_TIMEOUT,
            // It may have to wait that long for CPU time.
            Load::Background => wall > 2 * CHECK_TIMEOUT,
            Load::Build | Load::Download => false,
        };
        if is_overdue {
            self.signal_group(Signal::TERM);
            thread::sleep(GRACE_PERIOD);
            self.signal_group(Signal::KILL);
        }
        let cpu_before = children_cpu_time()?;
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let cpu = children_cpu_time()? - cpu_before;
        self.signal_group(Signal::KILL);
        let (name, mut report) = (self.job.name.clone(), Report::load(&results_file(self.job)?)?);
        let is_download = self.job.load == Load::Download;
        if report.cases.is_empty() && !is_download {
            let why = if is_overdue { "timed out".to_owned() } else { format!("reported no result ({status})") };
            report.add(&name, "stopped", Outcome::Fail(why));
        }
        Ok(Some(JobResult {
            name,
            is_download,
            is_complete: status.success(),
            report,
            wall,
            cpu,
            log: self.log.clone(),
        }))
    }

    fn signal_group(&self, signal: Signal) {
        // Usually the group is already empty.
        let _ = kill_process_group(Pid::from_child(&self.child), signal);
    }
}

/// Called first in a job's process.
pub(super) fn attach_to_parent(load: Load) -> Result<()> {
    nice(load.niceness())?;
    // Ctrl-C only reaches the parent's process group. However the parent ends, it closes this pipe.
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // SIGINT lets scripts unmount their disks, but a run in the background of a shell script ignores it.
        let _ = kill_current_process_group(Signal::INT);
        let _ = kill_current_process_group(Signal::TERM);
    });
    Ok(())
}

/// The CPU time of all descendants that have been waited for: `cutime` and `cstime` in proc_pid_stat(5).
fn children_cpu_time() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let after_name = stat.rsplit_once(") ").context("invalid /proc/self/stat")?.1;
    let ticks = after_name.split(' ').skip(13).take(2).map(str::parse::<u64>).sum::<Result<u64, _>>()?;
    Ok(Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second()))
}
