//! How far the moves are, on standard error: one line that changes on a terminal, and a line a minute elsewhere.

use std::{
    io::{self, IsTerminal as _},
    time::Duration,
};

use metadata::balance::{Cluster, Partition, Plan};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;

use crate::{
    embedded,
    terminal::{self, note},
    text,
};

/// After this time in milliseconds without any progress, a copy is hopeless.
pub(super) const STANDS_STILL: u64 = 600_000;
/// After this time without any progress, a copy is mentioned.
const MENTIONED_AFTER: Duration = Duration::from_secs(10);
/// How often to write a line if there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(60);

/// The least that a copy has lacked so far in bytes, and since when.
type Nearest = (u64, Instant);

pub(super) struct Progress {
    /// What to call the targets of copies, if they are not brokers.
    names: SortedMap<BrokerId, String>,
    began: Instant,
    written: Instant,
    /// The most bytes that were left at any time.
    most_left: u64,
    left: u64,
    copies: SortedMap<(TopicPartition, BrokerId), Nearest>,
    /// Whether the last line on the terminal is about the progress.
    is_shown: bool,
}

impl Progress {
    pub(super) fn start(names: SortedMap<BrokerId, String>) -> Self {
        let now = Instant::now();
        Self { names, began: now, written: now, most_left: 0, left: 0, copies: SortedMap::new(), is_shown: false }
    }

    pub(super) fn took(&self) -> Duration {
        self.began.elapsed()
    }

    /// Notes how near each copy is to its end, and returns those that will never reach it: they have come no closer for
    /// a long time.
    pub(super) fn hopeless(&mut self, cluster: &Cluster) -> Vec<(TopicPartition, BrokerId)> {
        let now = Instant::now();
        let mut copies = SortedMap::new();
        for (name, partition) in &cluster.partitions {
            for (id, left) in &partition.arriving {
                let copy = (name.clone(), *id);
                let nearest = self.copies.get(&copy).copied().filter(|(least, _)| left >= least);
                copies.insert(copy, nearest.unwrap_or((*left, now)));
            }
        }
        self.copies = copies;
        self.standing(Duration::from_millis(STANDS_STILL)).cloned().collect()
    }

    /// The copies that have come no closer for this time.
    pub(super) fn standing(&self, time: Duration) -> impl Iterator<Item = &(TopicPartition, BrokerId)> {
        self.copies.iter().filter(move |(_, (_, since))| since.elapsed() >= time).map(|(copy, _)| copy)
    }

    /// What is left: `12 replicas with 3.1 GiB left, about 5 min; orders-7 comes no closer on broker 4`.
    fn line(&mut self, cluster: &Cluster, plan: &Plan, limit: u64) -> String {
        let arriving = || cluster.partitions.values().flat_map(|partition| &partition.arriving);
        let copies = plan.copies() + arriving().count() as u64;
        let bytes = plan.bytes() + arriving().map(|(_, left)| left).sum::<u64>();
        (self.most_left, self.left) = (self.most_left.max(bytes), bytes);
        // Without a leader, no broker may know the size of a partition.
        let is_left = |(name, one): &(_, &Partition)| !one.arriving.is_empty() || plan.changes.contains_key(*name);
        let is_known = cluster.partitions.iter().filter(is_left).all(|(_, one)| one.leader.is_some());
        let size = if is_known { format!(" with {}", text::size(bytes as i64)) } else { String::new() };
        let mut line = format!("{}{size} left", text::counted(copies as i64, "replica"));
        if is_known && (1..self.most_left).contains(&bytes) {
            let left = self.took().as_secs_f64() * bytes as f64 / (self.most_left - bytes) as f64;
            // The first bytes come in a burst, which says nothing about the others.
            let left = left.max(busiest(cluster, plan) as f64 / limit.max(1) as f64);
            line += &format!(", about {}", text::duration((left * 1000.0) as u64));
        }
        let mut standing = self.standing(MENTIONED_AFTER);
        if let Some((name, id)) = standing.next() {
            let others = match standing.count() {
                0 => String::new(),
                count => format!(", and {count} more"),
            };
            let place = self.names.get(id).map_or_else(|| format!("on broker {id}"), |name| format!("in {name}"));
            line += &format!("; {name} comes no closer {place}{others}");
        }
        line
    }

    /// `limit` is how many bytes a broker may copy in a second.
    pub(super) fn show(&mut self, cluster: &Cluster, plan: &Plan, limit: u64) {
        let line = self.line(cluster, plan, limit);
        if embedded::is_on() {
            let share = (self.most_left > 0).then(|| 1.0 - self.left as f64 / self.most_left as f64);
            embedded::show_progress(share, line);
        } else if io::stderr().is_terminal() {
            terminal::to_stderr(&format!("\r\x1b[K{}", client::escape::controls(&line)));
            self.is_shown = true;
        } else if self.written.elapsed() >= LINE_EVERY {
            note!("{line}");
            self.written = Instant::now();
        }
    }

    /// Removes the line from the terminal.
    pub(super) fn clear(&mut self) {
        if std::mem::take(&mut self.is_shown) {
            terminal::to_stderr("\r\x1b[K");
        }
    }
}

/// At least how many bytes the busiest broker has yet to send or to receive.
fn busiest(cluster: &Cluster, plan: &Plan) -> u64 {
    let (mut sent, mut received) = (SortedMap::new(), SortedMap::new());
    for partition in cluster.partitions.values() {
        for (id, left) in &partition.arriving {
            *received.entry(*id).or_insert(0) += left;
            *sent.entry(partition.leader).or_insert(0) += left;
        }
    }
    sent.values().chain(received.values()).copied().max().unwrap_or(0).max(plan.bytes_of_busiest(cluster))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_copy_that_comes_no_closer_is_mentioned_and_given_up_later() {
        let name = TopicPartition::new("orders", 7);
        let led_by = |leader, left| {
            let partition = Partition { leader, arriving: vec![(BrokerId(4), left)], ..Partition::default() };
            Cluster { partitions: [(name.clone(), partition)].into(), ..Cluster::default() }
        };
        let copying = |left| led_by(Some(BrokerId(1)), left);
        let mut progress = Progress::start(SortedMap::new());
        for left in [3 << 30, 2 << 30, 1 << 30] {
            assert_eq!(progress.hopeless(&copying(left)), []);
            tokio::time::advance(Duration::from_secs(400)).await;
        }
        // Producers write faster than it is copied.
        assert_eq!(progress.hopeless(&copying(2 << 30)), []);
        let line = progress.line(&copying(2 << 30), &Plan::default(), u64::MAX);
        assert_eq!(line, "1 replica with 2.0 GiB left; orders-7 comes no closer on broker 4");
        assert_eq!(
            progress.line(&copying(1 << 30), &Plan::default(), u64::MAX).split_once("; ").unwrap().0,
            "1 replica with 1.0 GiB left, about 20 min"
        );
        assert!(progress.line(&copying(1 << 30), &Plan::default(), 400 << 10).contains("left, about 43 min"));
        assert!(progress.line(&led_by(None, 0), &Plan::default(), u64::MAX).starts_with("1 replica left; "));
        tokio::time::advance(Duration::from_secs(200)).await;
        assert_eq!(progress.hopeless(&copying(1 << 30)), [(name, BrokerId(4))]);
    }
}
