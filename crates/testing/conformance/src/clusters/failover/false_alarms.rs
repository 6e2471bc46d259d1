//! Trouble that must not move a leader, and an intermittent fault that must not move one back and forth.

use std::{
    fs::File,
    hint, io,
    os::unix::fs::FileExt,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use rustix::process::Signal;
use testkit::process::Background;

use super::Stage;

/// Long enough for two failovers.
const TROUBLE: Duration = Duration::from_secs(20);
const SHORT_PAUSE: Duration = Duration::from_secs(2);
/// The reports of all brokers arrive within this time after the trouble has ended.
const AFTERMATH: Duration = Duration::from_secs(5);

type Trouble = fn(&mut Stage) -> Result<()>;

const HARMLESS: [(&str, Trouble); 6] = [
    ("a process pauses for two seconds", pause_process),
    ("a disk pauses for two seconds", |stage| freeze(stage, &[stage.victim], SHORT_PAUSE)),
    ("a disk is busy", saturate_disk),
    ("the CPUs are overloaded", overload_cpus),
    ("replication is throttled", throttle_replication),
    ("all disks stall together", |stage| freeze(stage, &[0, 1, 2], TROUBLE)),
];

pub(super) fn require_no_failover(stage: &mut Stage) -> Result<()> {
    for (name, trouble) in HARMLESS {
        trouble(stage)?;
        thread::sleep(AFTERMATH);
        stage.workload.require_progress()?;
        ensure!(stage.workload.leader_changes() == 0, "a leader has moved because {name}");
        println!("no leader moves when {name}");
    }
    Ok(())
}

pub(super) fn require_no_flapping(stage: &mut Stage) -> Result<()> {
    for _ in 0..4 {
        freeze(stage, &[stage.victim], Duration::from_secs(13))?;
        thread::sleep(Duration::from_secs(12));
    }
    // The node is the preferred leader of two partitions.
    let changes = stage.workload.leader_changes();
    ensure!(changes == 2, "two leaders have moved {changes} times");
    println!("each leader moves once when a disk stalls four times");
    Ok(())
}

fn freeze(stage: &Stage, places: &[usize], duration: Duration) -> Result<()> {
    let _frozen = places.iter().map(|place| stage.hosts[*place].volumes[0].freeze()).collect::<Result<Vec<_>>>()?;
    thread::sleep(duration);
    Ok(())
}

fn pause_process(stage: &mut Stage) -> Result<()> {
    let node = stage.cluster.node(stage.victim);
    node.signal(Signal::STOP)?;
    thread::sleep(SHORT_PAUSE);
    node.signal(Signal::CONT)
}

/// Repeats `work` in several threads, each with its own number.
fn keep_busy(threads: usize, work: impl Fn(usize) -> io::Result<()> + Sync) -> Result<()> {
    let (end, work) = (Instant::now() + TROUBLE, &work);
    thread::scope(|scope| {
        let repeat = move |number| (0..).take_while(|_| Instant::now() < end).try_for_each(|_| work(number));
        let threads: Vec<_> = (0..threads).map(|number| scope.spawn(move || repeat(number))).collect();
        Ok(threads.into_iter().try_for_each(|thread| thread.join().expect("no work panics"))?)
    })
}

fn saturate_disk(stage: &mut Stage) -> Result<()> {
    let (volume, block) = (&stage.hosts[stage.victim].volumes[0].path, vec![1; 16 << 20]);
    keep_busy(8, |number| {
        let file = File::create(volume.join(format!("ballast-{number}")))?;
        file.write_all_at(&block, 0)?;
        file.sync_all()
    })
}

fn overload_cpus(_: &mut Stage) -> Result<()> {
    keep_busy(16 * thread::available_parallelism()?.get(), |_| hint::black_box(Ok(())))
}

fn throttle_replication(stage: &mut Stage) -> Result<()> {
    let cluster = &stage.cluster;
    cluster.cli("topic create throttled --replica-assignment 1:2,2:3,3:1", "")?;
    cluster.cli("produce throttled", &format!("{}\n", "x".repeat(999)).repeat(30_000))?;
    let mut moves = Background::start(&mut cluster.command("topic replicas throttled -r 3 --max 100KB --yes"))?;
    ensure!(moves.wait(TROUBLE).is_err(), "the reassignment was not throttled: {:?}", moves.lines());
    drop(moves);
    cluster.cli("topic delete throttled --yes", "").map(drop)
}
