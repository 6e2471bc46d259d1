//! Partitions move to other brokers by Apache Kafka's own `kafka-reassign-partitions`, with its JSON files, while
//! clients use them and the active controller is killed.

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use testkit::wait::wait_until;

use super::scenarios::Stage;
use crate::checks::numbers::{PARTITIONS, TOPIC};

const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
/// So few bytes a second that a move does not end by itself.
const SLOW: &str = "1000";
const FAST: &str = "50000000";

impl Stage {
    /// Each time partitions are to move to two of the three brokers: first the move is cancelled, then it is carried
    /// out. In the end there are more replicas, and fewer again.
    pub(super) fn moves(&mut self, home: &Path) -> Result<()> {
        let topics = home.join("topics.json");
        fs::write(&topics, format!("{{\"topics\": [{{\"topic\": \"{TOPIC}\"}}],\n \"version\": 1}}\n"))?;
        for brokers in ["1,2", "2,3", "3,1"] {
            let generate = ["--generate", "--broker-list", brokers, "--topics-to-move-json-file"];
            let said = self.reassign(&generate, &topics)?;
            // What people save to undo the move, and what they carry out.
            let mut plans = said.lines().filter(|line| line.starts_with('{')).map(str::to_owned);
            let current = plans.next().with_context(|| format!("no current assignment: {said}"))?;
            let proposed = plans.next().with_context(|| format!("no proposed assignment: {said}"))?;
            let plan = plan(home, &proposed)?;
            if replicas(&current) != replicas(&proposed) {
                self.observe(&format!("move to {brokers} is cancelled"), |stage| {
                    stage.reassign(&["--execute", "--throttle", SLOW, "--reassignment-json-file"], &plan)?;
                    stage.kill_controller()?;
                    let said = stage.reassign(&["--cancel", "--reassignment-json-file"], &plan)?;
                    ensure!(said.contains("Successfully cancelled"), "{said}");
                    // As in Apache Kafka, a cancelled move may leave the replicas in another order.
                    let found = stage.replicas(&topics)?;
                    ensure!(sorted(&found) == sorted(&replicas(&current)), "{found:?} instead of {current}");
                    Ok(())
                })?;
            }
            self.observe(&format!("move to {brokers}"), |stage| stage.complete(&topics, &plan, &proposed))?;
        }
        for (what, list) in [("three replicas", "3, 1, 2"), ("two replicas", "2, 3")] {
            // As people write it by hand.
            let line =
                |partition| format!("  {{\"topic\": \"{TOPIC}\", \"partition\": {partition}, \"replicas\": [{list}]}}");
            let lines = (0..PARTITIONS).map(line).collect::<Vec<_>>().join(",\n");
            let proposed = format!("{{\"partitions\": [\n{lines}\n],\n\"version\": 1}}\n");
            let plan = plan(home, &proposed)?;
            self.observe(what, |stage| stage.complete(&topics, &plan, &proposed))?;
        }
        let topic = self.cluster.tool("configs", &["--describe", "--entity-type", "topics", "--entity-name", TOPIC])?;
        let brokers = self.cluster.tool("configs", &["--describe", "--entity-type", "brokers"])?;
        ensure!(!topic.contains("throttled") && !brokers.contains("throttled"), "limits remain: {topic} {brokers}");
        Ok(())
    }

    fn complete(&mut self, topics: &Path, plan: &Path, proposed: &str) -> Result<()> {
        self.reassign(&["--execute", "--throttle", FAST, "--reassignment-json-file"], plan)?;
        self.kill_controller()?;
        let begin = Instant::now();
        loop {
            let said = self.reassign(&["--verify", "--reassignment-json-file"], plan)?;
            if said.matches("is completed").count() == PARTITIONS as usize {
                break;
            }
            ensure!(begin.elapsed() < WAIT_TIMEOUT, "not moved: {said}");
            thread::sleep(Duration::from_millis(500));
        }
        let found = self.replicas(topics)?;
        ensure!(found == replicas(proposed), "{found:?} instead of {proposed}");
        Ok(())
    }

    /// The replicas that each partition has now.
    fn replicas(&mut self, topics: &Path) -> Result<Vec<Vec<String>>> {
        let said = self.reassign(&["--generate", "--broker-list", "1,2,3", "--topics-to-move-json-file"], topics)?;
        Ok(replicas(said.lines().find(|line| line.starts_with('{')).unwrap_or_default()))
    }

    fn reassign(&mut self, words: &[&str], file: &Path) -> Result<String> {
        self.cluster.tool("reassign-partitions", &[words, &[&file.to_string_lossy()]].concat())
    }

    /// `kill -9` of the active controller, and a start.
    fn kill_controller(&mut self) -> Result<()> {
        let controller = wait_until("active controller", WAIT_TIMEOUT, || self.cluster.controller())?;
        self.cluster.node(controller).kill()?;
        thread::sleep(Duration::from_secs(1));
        self.cluster.node(controller).start().map(drop)
    }
}

fn plan(home: &Path, text: &str) -> Result<PathBuf> {
    let plan = home.join("plan.json");
    fs::write(&plan, text)?;
    Ok(plan)
}

/// The replicas of each partition in an assignment.
fn replicas(assignment: &str) -> Vec<Vec<String>> {
    let lists = assignment.split("\"replicas\":").skip(1).filter_map(|rest| rest.split(']').next());
    lists.map(|list| list.replace([' ', '['], "").split(',').map(str::to_owned).collect()).collect()
}

fn sorted(replicas: &[Vec<String>]) -> Vec<Vec<String>> {
    let mut replicas = replicas.to_vec();
    replicas.iter_mut().for_each(|list| list.sort());
    replicas
}
