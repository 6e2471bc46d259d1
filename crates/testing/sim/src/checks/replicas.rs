//! Partitions with several replicas.
//!
//! - In a leader epoch one host leads.
//! - A new leader has all that was promised, as far as its topic's durability covers what has happened. It is looked at
//!   before anybody hears from it.
//! - No partition gets fewer replicas than before, or moves away from the last one in sync.
//! - A replica in sync has everything below the highest offset that a client knows to be committed.
//! - Once the faults have ended, all replicas are the same.

use std::sync::Arc;

use metadata::{Image, image::PartitionImage};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Uuid},
};

use super::restarted::look;
use crate::{
    history::{Records, Seen},
    host::{Host, Look, host_of},
    plan::Death,
    world::World,
};

/// The last epoch of each partition that somebody led in: the host, and which of its lives that was.
#[derive(Debug, Default)]
pub(crate) struct Leaders {
    known: SortedMap<(Uuid, usize), (LeaderEpoch, usize, u64)>,
    /// The metadata that the trace has shown.
    noted: Option<Arc<Image>>,
    /// Partitions whose only whole replica has lost its power, and which nobody has looked at since. They may move
    /// elsewhere before that host is up again.
    pub(super) without_power: SortedSet<(usize, usize)>,
}

impl World {
    /// The partitions of topics with several replicas, by the indexes that the history has.
    fn replicated(&self) -> Vec<(usize, usize)> {
        let topics = self.history.topics.iter().enumerate();
        let topics = topics.filter(|(_, topic)| topic.is_replicated && !topic.skips_record_checks);
        topics.flat_map(|(i, topic)| (0..topic.partitions.len()).map(move |p| (i, p))).collect()
    }

    /// How many offsets the replicas of these partitions lack, all together.
    pub(crate) fn lag(&self) -> i64 {
        let lag_of = |(i, p): (usize, usize)| {
            let nodes = self.hosts.iter().filter_map(|host| host.node.as_ref());
            let topics = nodes.filter_map(|node| node.replicas.topics.by_id(self.history.topics[i].id));
            let ends =
                topics.filter_map(|topic| Some(topic.partition(p as i32).filter(|one| one.is_open())?.log_end()));
            let ends = ends.collect::<Vec<_>>();
            ends.iter().max().map_or(0, |longest| ends.iter().map(|end| longest.0 - end.0).sum())
        };
        self.replicated().into_iter().map(lag_of).sum()
    }

    /// Compares new leaders with what the clients know.
    pub(crate) fn compare_leaders(&mut self) -> Result<(), String> {
        if !self.is_cluster() {
            return Ok(());
        }
        let changed = (0..self.hosts.len()).filter(|host| self.hosts[*host].has_changed_since(Look::Leaders));
        let changed = changed.collect::<Vec<_>>();
        for (i, p) in if changed.is_empty() { Vec::new() } else { self.replicated() } {
            let id = self.history.topics[i].id;
            for &host in &changed {
                let one = &self.hosts[host];
                let Some(node) = one.node.as_ref().filter(|node| node.is_up() && one.is_dead().is_none()) else {
                    continue;
                };
                let Some(topic) = node.replicas.topics.by_id(id) else { continue };
                let Some(partition) = topic.partition(p as i32) else { continue };
                // A log may be opened only when a client asks for it.
                if !partition.is_open()
                    && (!partition.current_state().is_some_and(|term| term.is_leader) || !partition.open())
                {
                    continue;
                }
                if partition.check_leader(LeaderEpoch::NONE).is_err() {
                    continue;
                }
                let now = (partition.leader_epoch(), host, one.life);
                let known = self.checks.leaders.known.get(&(id, p)).copied();
                if let Some((epoch, other, _)) = known
                    && (epoch, other) != (now.0, host)
                    && epoch >= now.0
                {
                    if epoch == now.0 {
                        return Err(format!("{partition:?}: hosts {host} and {other} lead in epoch {epoch}"));
                    }
                    // It has not heard yet that another one leads.
                    continue;
                }
                if known == Some(now) {
                    continue;
                }
                let seen = match look(partition) {
                    Ok(seen) => seen,
                    // Its directory has failed, and somebody else will lead.
                    Err(_) if one.may_be_cut_short() => continue,
                    Err(problem) => return Err(format!("{partition:?}: {problem}")),
                };
                let Seen { start, end, high_watermark, .. } = seen;
                let line =
                    format!("host {host} leads {partition:?} in {}: {start}..{end}, committed {high_watermark}", now.0);
                self.note(format_args!("{line}"));
                self.checks.leaders.known.insert((id, p), now);
                let elsewhere = self.records_elsewhere((i, p), host, &seen);
                self.history.succeed(i, p, host, &seen, &elsewhere);
                let topic = &mut self.history.topics[i];
                let log = &mut topic.partitions[p];
                if topic.allows_unclean_elections {
                    log.doubt_remote_records(&seen);
                }
                log.takeovers.push((now.0, end));
                log.may_forget_batches |= self.hosts[host].disk_changed_ns.is_some();
                log.may_have_duplicates |= log.losses > 0 && start < end && seen.local_start == end;
            }
            if self.history.topics[i].allows_unclean_elections {
                let has_replaced_leader = self.has_replaced_leader(id, p);
                self.history.topics[i].partitions[p].track_fork(self.time_ns, has_replaced_leader);
            }
        }
        Ok(())
    }

    /// Whether a node still leads a partition, although another one has taken over.
    fn has_replaced_leader(&self, id: Uuid, p: usize) -> bool {
        let Some((newest, ..)) = self.checks.leaders.known.get(&(id, p)) else { return false };
        let nodes = self.hosts.iter().filter_map(|host| host.node.as_ref());
        nodes.filter_map(|node| node.replicas.topics.by_id(id)).any(|topic| {
            let partition = topic.partition(p as i32).filter(|it| it.is_open());
            partition.is_some_and(|it| it.leader_epoch() < *newest && it.check_leader(LeaderEpoch::NONE).is_ok())
        })
    }

    /// What the disks of other hosts have of a partition, if its new leader lacks something that was promised.
    fn records_elsewhere(&self, (i, p): (usize, usize), leader: usize, seen: &Seen) -> Records {
        let topic = &self.history.topics[i];
        let Some(image) = self.checks.quorum.newest() else { return Records::new() };
        if topic.partitions[p].missing(seen).is_ok_and(|missing| missing.is_empty()) {
            return Records::new();
        }
        let others = self.hosts.iter().enumerate().filter(|(host, _)| *host != leader);
        others.map(|(host, one)| (host, one.logs(image).records(&topic.name, topic.id, p as i32))).collect()
    }

    /// The node of a host is about to die. In a power cut its disk may lose what was in sync.
    pub(crate) fn distrust(&mut self, host: usize, death: Death) {
        if self.is_cluster() && death == Death::PowerCut {
            for (i, p) in self.replicated() {
                self.history.topics[i].partitions[p].lost_power(host);
            }
            let Some(image) = self.checks.quorum.newest().map(Arc::clone) else { return };
            for (i, topic) in self.history.topics.iter().enumerate().filter(|(_, topic)| !topic.is_replicated) {
                for (p, one) in image.topics.by_id(topic.id).iter().flat_map(|topic| topic.partitions.iter()) {
                    let trusted = one.isr.iter().chain(&one.eligible_leader_replicas);
                    // After an unclean stop, the only replica with all records is just the last known one.
                    let last_known = one.last_known_elr.iter().filter(|_| trusted.clone().next().is_none());
                    if trusted.clone().chain(last_known).map(|id| host_of(*id)).eq([host]) {
                        self.checks.leaders.without_power.insert((i, *p as usize));
                    }
                }
            }
        }
    }

    /// Notes and checks what the metadata say of each partition, if that has changed. Returns whether it has.
    fn note_changes(&mut self) -> Result<bool, String> {
        let is_noted =
            |image: &&Arc<Image>| self.checks.leaders.noted.as_ref().is_some_and(|it| Arc::ptr_eq(it, image));
        let Some(image) = self.checks.quorum.newest().filter(|it| !is_noted(it)).cloned() else { return Ok(false) };
        let noted = self.checks.leaders.noted.replace(Arc::clone(&image));
        if let Some(noted) = &noted {
            let what = if self.is_ending { "partitions that moved after the faults" } else { "partitions that moved" };
            (0..moved(noted, &image)?).for_each(|_| self.count(what));
        }
        for (i, p) in self.replicated() {
            let id = self.history.topics[i].id;
            let placed = |image: &Image| image.topics.by_id(id)?.partitions.get(&(p as i32)).cloned();
            let now = placed(&image);
            if let Some(one) = now.filter(|one| noted.as_ref().and_then(|noted| placed(noted)).as_ref() != Some(one)) {
                let (name, ids) = (self.history.topics[i].name.clone(), |ids: &[BrokerId]| {
                    format!("{:?}", ids.iter().map(|id| id.0).collect::<Vec<_>>())
                });
                self.note(format_args!(
                    "{name}-{p}, epoch {}: {:?} leads {}, in sync {}, eligible {}, last known {}",
                    one.leader_epoch,
                    one.leader.map(|id| id.0),
                    ids(&one.replicas),
                    ids(&one.isr),
                    ids(&one.eligible_leader_replicas),
                    ids(&one.last_known_elr),
                ));
            }
        }
        Ok(true)
    }

    /// Notes who is in sync again with a leader that was compared.
    fn trust(&mut self) {
        let Some(image) = self.checks.quorum.newest() else { return };
        for (i, p) in self.replicated() {
            let topic = &mut self.history.topics[i];
            let placed = image.topics.by_id(topic.id).and_then(|found| found.partitions.get(&(p as i32)));
            let known = self.checks.leaders.known.get(&(topic.id, p));
            let (Some(placed), Some((epoch, leader, _))) = (placed, known) else { continue };
            // A broker deletes a replica that it gives up.
            let gone = self.hosts.iter().enumerate().filter(|(_, host)| !placed.replicas.contains(&host.id()));
            gone.for_each(|(host, _)| topic.partitions[p].set_held(host, None));
            if (placed.leader_epoch, placed.leader) != (*epoch, Some(self.hosts[*leader].id())) {
                continue;
            }
            let replica = |host: &Host| {
                // Once it is up, the metadata say what its death meant.
                let node = host.node.as_ref().filter(|node| host.is_dead().is_none() && node.is_up())?;
                node.replicas.topics.by_id(topic.id)?.partition(p as i32).filter(|one| one.is_open()).cloned()
            };
            let committed = replica(&self.hosts[*leader])
                .filter(|one| one.leader_epoch() == *epoch)
                .map(|one| one.high_watermark());
            for host in placed.isr.iter().map(|id| host_of(*id)) {
                let one = &self.hosts[host];
                if let Some(committed) = committed
                    && replica(one).is_some_and(|one| one.log_end() >= committed)
                {
                    topic.partitions[p].is_held(host, committed.0);
                }
            }
        }
    }

    /// Looks at who is in sync, by the newest metadata. The node that knows them may have died since.
    pub(crate) fn check_in_sync(&mut self, has_broker_changed: bool) -> Result<(), String> {
        if !self.is_cluster() || !self.note_changes()? && !has_broker_changed {
            return Ok(());
        }
        self.trust();
        let Some(image) = self.checks.quorum.newest() else { return Ok(()) };
        for (i, p) in self.replicated() {
            let topic = &self.history.topics[i];
            if !topic.is_power_loss && self.has_power_cuts {
                // A host that lost its power may have less, until the metadata say so.
                continue;
            }
            let Some(placed) = image.topics.by_id(topic.id).and_then(|found| found.partitions.get(&(p as i32))) else {
                continue;
            };
            let compared = self.checks.leaders.known.get(&(topic.id, p)).map(|(epoch, ..)| *epoch);
            if compared != Some(placed.leader_epoch) {
                // Its new leader is compared first.
                continue;
            }
            let committed = topic.partitions[p].high_watermark;
            for id in &placed.isr {
                let host = &self.hosts[host_of(*id)];
                let Some(node) = host.node.as_ref().filter(|node| node.is_up() && host.is_dead().is_none()) else {
                    continue;
                };
                let held = node.replicas.topics.by_id(topic.id);
                let held = held.as_ref().and_then(|held| held.partition(p as i32)).filter(|one| one.is_open());
                if let Some(partition) = held
                    && partition.log_end().0 < committed
                {
                    let end = partition.log_end();
                    return Err(format!(
                        "{partition:?} of {id} is in sync and ends at {end}; {committed} is committed"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Compares all replicas with each other, once they agree.
    pub(crate) fn compare_replicas(&mut self) -> Result<(), String> {
        for (i, p) in self.replicated() {
            let mut first = None::<(usize, Seen)>;
            for host in 0..self.hosts.len() {
                let node = self.hosts[host].node.as_ref().ok_or("there is no node")?;
                let topic = node.replicas.topics.by_id(self.history.topics[i].id);
                let held = topic.as_ref().and_then(|topic| topic.partition(p as i32)).filter(|one| one.open());
                let Some(partition) = held else { continue };
                let seen = look(partition).map_err(|problem| format!("host {host}, {partition:?}: {problem}"))?;
                match &first {
                    None => first = Some((host, seen)),
                    Some((other, known)) => {
                        let start = known.local_start.max(seen.local_start);
                        let [one, another] =
                            [&seen, known].map(|seen| seen.records.iter().filter(move |(offset, _)| *offset >= start));
                        if !one.eq(another) {
                            return Err(format!("{partition:?}: host {host} has {seen:x?}, host {other} {known:x?}"));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

/// How many partitions have moved to other brokers from one image to a later one.
///
/// # Errors
/// One gets fewer replicas than before, or has moved away from the last one in sync.
fn moved(before: &Image, now: &Image) -> Result<usize, String> {
    let mut moved = 0;
    for topic in now.topics.iter() {
        let Some(known) = before.topics.by_id(topic.id).filter(|known| !Arc::ptr_eq(known, topic)) else { continue };
        for (p, one) in &topic.partitions {
            let Some(was) = known.partitions.get(p).filter(|was| *was != one) else { continue };
            let staying = |one: &PartitionImage| one.replicas.len() - one.removing_replicas.len();
            if staying(one) < staying(was) {
                return Err(format!("{}-{p} loses a replica: {was:?}, then {one:?}", topic.name));
            }
            let is_any_gone = was.replicas.iter().any(|id| !one.replicas.contains(id));
            let could_lead = [&one.isr, &one.eligible_leader_replicas, &one.last_known_elr];
            if is_any_gone && could_lead.iter().all(|ids| ids.is_empty()) {
                return Err(format!(
                    "{}-{p} has moved away from its last replica in sync: {was:?}, then {one:?}",
                    topic.name
                ));
            }
            moved += usize::from(was.is_reassigning() && !one.is_reassigning());
        }
    }
    Ok(moved)
}
