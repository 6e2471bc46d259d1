//! What happens to a cluster while clients use it.

use std::{fmt, path::Path, thread, time::Duration};

use anyhow::{Context, Result};
use rustix::process::Signal;
use testkit::process;

use super::{
    chain,
    cleanup::Cleanup,
    cluster::{Cluster, Kind},
    disks::Disks,
    migration::Migration,
};
use crate::checks::numbers::Numbers;

/// Records to acknowledge between two events.
const ACKNOWLEDGED_MIN: u64 = 2_000;
/// The clients: topics with three replicas, a group of two, and at most 5,000 records a second, which leaves the
/// machine to the nodes. Requests to a silent node end after three seconds.
const CLIENTS: [(&str, &str); 4] =
    [("REPLICAS", "3"), ("MEMBERS", "2"), ("RATE", "50"), ("REQUEST_TIMEOUT_MS", "3000")];
/// Leaves a broker to which replicas can move.
const SPARE: [(&str, &str); 2] = [("REPLICAS", "2"), ("CONFIG", "min.insync.replicas=1")];
/// For topics whose old segments move to a folder: little more than the largest batch stays on the disks.
const TIERED: &str = "remote.storage.enable=true,local.retention.bytes=1,internal.segment.bytes=200000";
/// For clusters whose disks lose their power.
const DURABILITY: (&str, &str) = ("CONFIG", "milena.durability=power-loss");
/// Longer than a broker's session, which is 9 s by default.
const SILENCE: Duration = Duration::from_secs(12);

/// What to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Milena alone: nodes are killed, paused and restarted
    Faults,
    /// Milena alone, each node in a network of its own: links are cut, in both directions or one
    Links,
    /// Milena alone: the power of all disks is cut at once, which loses what was not synced
    Power,
    /// Milena alone: kafka-reassign-partitions moves partitions, while the active controller is killed
    Moves,
    /// Two nodes of Apache Kafka and one of Milena; each is killed and restarted, and both kinds lead the quorum
    Beside,
    /// One node of Apache Kafka and two of Milena, likewise
    Among,
    /// Apache Kafka's three nodes become Milena's, one after the other, on their own directories, and go back
    Takeover,
    /// The same with TLS, ACLs and a dead-letter queue
    Migration,
    /// A rolling upgrade from the binary of --previous, with kills while the versions are mixed, and a rollback
    Upgrade,
    /// Milena alone: three kinds of clients read, transform and write exactly once, in a chain, while nodes and clients
    /// are killed
    Chain,
    /// Files are corrupted, truncated, deleted and restored from backups, and the cluster must repair itself
    Repair,
    /// A disk hangs or a listener is blocked, and clients must continue while the node stays alive. Needs root
    Failover,
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Scenario::Faults => "faults",
            Scenario::Links => "links",
            Scenario::Power => "power",
            Scenario::Moves => "moves",
            Scenario::Beside => "beside",
            Scenario::Among => "among",
            Scenario::Takeover => "takeover",
            Scenario::Migration => "migration",
            Scenario::Upgrade => "upgrade",
            Scenario::Chain => "chain",
            Scenario::Repair => "repair",
            Scenario::Failover => "failover",
        })
    }
}

/// What happens to a node.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// `kill -9`, and a start.
    Kill,
    /// SIGTERM, and a start.
    Restart,
    /// SIGSTOP until its session has ended, and SIGCONT.
    Silence,
    /// The others do not hear it, or it does not hear them, or both, until its session has ended.
    Cut { sends: bool, hears: bool },
    /// The same, but only between it and one other node; the third one still reaches both.
    Part { from: usize, sends: bool, hears: bool },
    /// SIGTERM, and a start as the other product.
    Become(Kind),
}

impl Scenario {
    pub(super) const ALL: &[Scenario] = &[
        Scenario::Faults,
        Scenario::Links,
        Scenario::Power,
        Scenario::Beside,
        Scenario::Among,
        Scenario::Takeover,
        Scenario::Migration,
        Scenario::Chain,
        Scenario::Repair,
        Scenario::Failover,
    ];

    pub(super) fn products(self) -> [Kind; 3] {
        match self {
            Scenario::Faults
            | Scenario::Links
            | Scenario::Power
            | Scenario::Moves
            | Scenario::Chain
            | Scenario::Repair
            | Scenario::Failover => [Kind::Milena; 3],
            Scenario::Beside => [Kind::Kafka, Kind::Milena, Kind::Kafka],
            Scenario::Among => [Kind::Milena, Kind::Kafka, Kind::Milena],
            Scenario::Takeover | Scenario::Migration => [Kind::Kafka; 3],
            Scenario::Upgrade => [Kind::Previous; 3],
        }
    }

    /// Plays the scenario, and returns what its clients found when they had read everything back.
    pub(super) fn play(
        self,
        cluster: Cluster,
        disks: Option<&mut Disks>,
        programs: &Programs<'_>,
        length: Length,
    ) -> Result<String> {
        let rounds = 0..length.rounds;
        match self {
            Scenario::Power => {
                let disks = disks.context("the cluster has no disks of its own")?;
                let cuts = |stage: &mut Stage| rounds.into_iter().try_for_each(|_| stage.power_cuts(disks));
                play(cluster, programs, &[DURABILITY], cuts)
            }
            Scenario::Faults => {
                play(cluster, programs, &[], |stage| rounds.into_iter().try_for_each(|_| stage.faults()))
            }
            Scenario::Links => play(cluster, programs, &[], |stage| rounds.into_iter().try_for_each(|_| stage.links())),
            Scenario::Moves => play(cluster, programs, &SPARE, |stage| stage.moves(programs.home)),
            Scenario::Beside | Scenario::Among => play(cluster, programs, &[], Stage::mixture),
            Scenario::Takeover => play(cluster, programs, &[], Stage::takeover),
            Scenario::Migration => play(cluster, programs, &[], Stage::migration),
            Scenario::Upgrade => play(cluster, programs, &[], Stage::upgrade),
            Scenario::Chain => chain::play(cluster, programs, Duration::from_secs(60 * length.minutes)),
            Scenario::Repair | Scenario::Failover => unreachable!("{self} formats its own clusters"),
        }
    }
}

/// What a scenario needs besides the cluster.
pub(super) struct Programs<'a> {
    /// Class path of the Java programs.
    pub class_path: &'a str,
    /// Where clients write their logs.
    pub home: &'a Path,
}

/// How long a scenario takes.
#[derive(Clone, Copy)]
pub(super) struct Length {
    /// How often [`Scenario::Faults`], [`Scenario::Links`] and [`Scenario::Power`] repeat each fault.
    pub rounds: u32,
    /// For [`Scenario::Chain`].
    pub minutes: u64,
}

/// Lets all this happen to a cluster while a producer writes and a group reads, both with these settings too. Returns
/// the producer's summary.
fn play(
    mut cluster: Cluster,
    programs: &Programs<'_>,
    settings: &[(&str, &str)],
    events: impl FnOnce(&mut Stage) -> Result<()>,
) -> Result<String> {
    cluster.start()?;
    cluster.grant()?;
    let mut configs =
        settings.iter().filter(|(name, _)| *name == "CONFIG").map(|(_, value)| *value).collect::<Vec<_>>();
    if cluster.is_tiered {
        configs.push(TIERED);
    }
    let configs = configs.join(",");
    let others = settings.iter().filter(|(name, _)| *name != "CONFIG").copied();
    let has_other_brokers = (0..3).any(|place| cluster.kind(place) != Kind::Milena);
    let settings = CLIENTS.into_iter().chain(others).chain([("CONFIG", &*configs)]);
    let settings = settings.chain(has_other_brokers.then_some(("AWAIT_LEADERS", "1"))).collect::<Vec<_>>();
    let file = cluster.client_file.as_ref().map(|file| file.display().to_string());
    let settings = settings.into_iter().chain(file.as_deref().map(|file| ("CLIENT_FILE", file))).collect::<Vec<_>>();
    let clients = Numbers::start_with(programs.class_path, &cluster.bootstrap(), &settings)?;
    clients.wait_for_more(ACKNOWLEDGED_MIN)?;
    println!("{:<56} {:>9} {:>9}", "longest pause in ms", "producer", "group");
    let mut stage = Stage { cluster, clients };
    events(&mut stage)?;
    stage.clients.wait_for_more(ACKNOWLEDGED_MIN)?;
    let copies = if stage.cluster.is_tiered { stage.cluster.copies()? } else { 0 };
    // The nodes are killed then: the last ones of a cluster would wait for a controller that lets them go.
    let found = stage.clients.finish()?;
    Ok(if copies > 0 { format!("{found}, {copies} copies of segments") } else { found })
}

/// A cluster and its clients.
pub(super) struct Stage {
    pub(super) cluster: Cluster,
    clients: Numbers,
}

impl Stage {
    fn faults(&mut self) -> Result<()> {
        let controller = self.cluster.wait_until_whole()?;
        self.happens(Event::Kill, controller)?;
        let controller = self.cluster.wait_until_whole()?;
        self.happens(Event::Kill, (controller + 1) % 3)?;
        self.happens(Event::Silence, (controller + 2) % 3)?;
        let controller = self.cluster.wait_until_whole()?;
        self.happens(Event::Silence, controller)?;
        (0..3).try_for_each(|place| self.happens(Event::Restart, place))
    }

    fn links(&mut self) -> Result<()> {
        for (sends, hears) in [(true, true), (true, false), (false, true)] {
            let controller = self.cluster.wait_until_whole()?;
            self.happens(Event::Cut { sends, hears }, controller)?;
            let controller = self.cluster.wait_until_whole()?;
            self.happens(Event::Cut { sends, hears }, (controller + 1) % 3)?;
            let controller = self.cluster.wait_until_whole()?;
            self.happens(Event::Part { from: controller, sends, hears }, (controller + 1) % 3)?;
        }
        Ok(())
    }

    fn power_cuts(&mut self, disks: &mut Disks) -> Result<()> {
        // With all in sync, and with one that has been away for a while.
        for absent in [None, Some(0), None, Some(1), None, Some(2)] {
            self.cluster.wait_until_whole()?;
            let away = absent.map_or(String::new(), |absent| format!(" while node {} is away", absent + 1));
            self.observe(&format!("power cut{away}"), |stage| {
                if let Some(absent) = absent {
                    stage.cluster.node(absent).kill()?;
                    stage.clients.wait_for_more(ACKNOWLEDGED_MIN)?;
                }
                disks.cut()?;
                for place in 0..3 {
                    // A node may have ended by itself, because its disk has failed.
                    let _ = stage.cluster.node(place).kill();
                }
                disks.power()?;
                stage.cluster.start()
            })?;
        }
        Ok(())
    }

    fn mixture(&mut self) -> Result<()> {
        (0..3).try_for_each(|place| self.happens(Event::Kill, place))?;
        (0..3).try_for_each(|place| self.happens(Event::Restart, place))?;
        [Kind::Kafka, Kind::Milena].into_iter().try_for_each(|kind| self.let_lead(kind))
    }

    fn takeover(&mut self) -> Result<()> {
        for kind in [Kind::Milena, Kind::Kafka] {
            (0..3).try_for_each(|place| self.happens(Event::Become(kind), place))?;
        }
        Ok(())
    }

    fn migration(&mut self) -> Result<()> {
        let mut migration = Migration::create(&self.cluster)?;
        migration.round(&self.cluster)?;
        for kind in [Kind::Milena, Kind::Kafka] {
            for place in 0..3 {
                self.happens(Event::Become(kind), place)?;
                migration.round(&self.cluster)?;
            }
        }
        Ok(())
    }

    fn upgrade(&mut self) -> Result<()> {
        let mut cleanup = Cleanup::create(&self.cluster)?;
        cleanup.round(&mut self.cluster)?;
        // Each version has to replicate from the other, accept it as the controller, and take over when it fails.
        for (place, majority) in [(0, Kind::Previous), (1, Kind::Milena)] {
            self.happens(Event::Become(Kind::Milena), place)?;
            self.let_lead(majority)?;
            self.happens(Event::Kill, self.cluster.wait_until_whole()?)?;
        }
        self.happens(Event::Become(Kind::Milena), 2)?;
        cleanup.round(&mut self.cluster)?;
        // The second upgrade finds files of the new version that the old one has not kept up to date.
        for kind in [Kind::Previous, Kind::Milena] {
            (0..3).try_for_each(|place| self.happens(Event::Become(kind), place))?;
            cleanup.round(&mut self.cluster)?;
        }
        Ok(())
    }

    /// Lets something happen to a node.
    fn happens(&mut self, event: Event, place: usize) -> Result<()> {
        let controller = self.cluster.wait_until_whole()?;
        let kind = self.cluster.kind(place);
        let what = match event {
            Event::Kill => format!("kill -9 of {}", name(place, kind)),
            Event::Restart => format!("restart of {}", name(place, kind)),
            Event::Silence => format!("silence of {}", name(place, kind)),
            Event::Cut { sends, hears } => format!("links {}{} cut", way(sends, hears), name(place, kind)),
            Event::Part { from, sends, hears } => {
                format!("link {}{} cut at node {}", way(sends, hears), name(place, kind), from + 1)
            }
            Event::Become(next) => format!("{} becomes {next:?}", name(place, kind)),
        };
        let controller = if controller == place { ", which leads" } else { "" };
        self.observe(&format!("{what}{controller}"), |stage| stage.carry_out(event, place))
    }

    /// Lets something happen, waits until the cluster is whole again, and prints the pauses.
    pub(super) fn observe(&mut self, what: &str, happens: impl FnOnce(&mut Stage) -> Result<()>) -> Result<()> {
        self.clients.wait_for_more(ACKNOWLEDGED_MIN).with_context(|| format!("before: {what}"))?;
        self.clients.pause()?;
        happens(self).with_context(|| what.to_owned())?;
        self.cluster.wait_until_whole().with_context(|| format!("after: {what}"))?;
        self.clients.wait_for_more(ACKNOWLEDGED_MIN).with_context(|| format!("after: {what}"))?;
        let pause = self.clients.pause()?;
        println!("{what:<56} {:>9} {:>9}", pause.producer_ms, pause.group_ms);
        Ok(())
    }

    fn carry_out(&mut self, event: Event, place: usize) -> Result<()> {
        let node = self.cluster.node(place);
        match event {
            Event::Kill => {
                node.kill()?;
                // Long enough for the others to notice, and for clients to go on without it.
                thread::sleep(Duration::from_secs(1));
            }
            Event::Restart => drop(node.stop()?),
            Event::Silence => {
                let pid = node.pid().context("the node is not running")?;
                process::send(pid, Signal::STOP)?;
                thread::sleep(SILENCE);
                return process::send(pid, Signal::CONT);
            }
            Event::Cut { sends, hears } => {
                let others = (0..3).filter(|other| *other != place).collect::<Vec<_>>();
                return self.cut(place, &others, sends, hears);
            }
            Event::Part { from, sends, hears } => return self.cut(place, &[from], sends, hears),
            Event::Become(kind) => {
                node.stop()?;
                self.cluster.hand_over(place, kind);
            }
        }
        self.cluster.node(place).start().map(drop)
    }

    /// Cuts the links between a node and others until its session has ended.
    fn cut(&self, place: usize, others: &[usize], sends: bool, hears: bool) -> Result<()> {
        self.cluster.cut(place, others, sends, hears, true)?;
        thread::sleep(SILENCE);
        self.cluster.cut(place, others, sends, hears, false)
    }

    /// Restarts the active controller until a node of this kind is one.
    fn let_lead(&mut self, kind: Kind) -> Result<()> {
        // Each time another voter is elected, but which one is a matter of chance.
        for _ in 0..20 {
            let controller = self.cluster.wait_until_whole()?;
            if self.cluster.kind(controller) == kind {
                println!("{} leads the metadata quorum", name(controller, kind));
                return Ok(());
            }
            self.happens(Event::Restart, controller)?;
        }
        anyhow::bail!("no node of {kind:?} was elected in 20 elections")
    }
}

fn way(sends: bool, hears: bool) -> &'static str {
    match (sends, hears) {
        (true, false) => "from ",
        (false, true) => "to ",
        _ => "",
    }
}

fn name(place: usize, kind: Kind) -> String {
    format!("node {} ({kind:?})", place + 1)
}
