//! The look at the node right after its start, before anybody else has seen it.

use metadata::{config::Overrides, image::PartitionImage};
use protocol::types::{BrokerId, LeaderEpoch, Offset};
use replica_manager::Partition;

use crate::{
    history::{Seen, value_of},
    host::{collect_marks, host_of},
    mirrors::is_application_topic,
    plan::Death,
    world::World,
};

impl World {
    /// Compares nodes of a cluster that have just come up.
    pub(crate) fn compare_risen(&mut self) -> Result<(), String> {
        if !self.is_cluster() {
            return self.compare_late(0);
        }
        for host in 0..self.hosts.len() {
            let one = &self.hosts[host];
            if !one.is_compared && one.is_dead().is_none() && one.node.as_ref().is_some_and(|node| node.is_up()) {
                let log_begins_at = one.node.as_ref().map_or(Offset::ZERO, |node| node.quorum.status().log_start);
                if one.log_began_at == Offset::ZERO && log_begins_at > Offset::ZERO {
                    self.count("metadata snapshots fetched from another node");
                }
                self.note(format_args!("host {host} is up"));
                self.hosts[host].is_compared = true;
                self.compare_logs(host)?;
            }
            self.compare_late(host)?;
            self.compare_moved(host)?;
        }
        Ok(())
    }

    /// Compares the partitions that a host has taken over from one that lost its power.
    fn compare_moved(&mut self, host: usize) -> Result<(), String> {
        let one = &self.hosts[host];
        let Some(node) = one.node.clone().filter(|_| one.is_compared && one.is_dead().is_none()) else { return Ok(()) };
        for (i, p) in self.checks.leaders.without_power.iter().copied().collect::<Vec<_>>() {
            let known = &self.history.topics[i];
            let topic = node.replicas.topics.by_id(known.id).filter(|_| !known.skips_record_checks);
            if let Some(partition) = topic.as_ref().and_then(|topic| topic.partition(p as i32))
                && partition.is_open()
                && partition.check_leader(LeaderEpoch::NONE).is_ok()
            {
                self.compare_log(host, (i, p), partition, true)?;
            }
        }
        Ok(())
    }

    /// Compares topics and configs. `ended`: no change can be in progress, because all nodes have restarted.
    pub(crate) fn compare_metadata(&mut self, host: usize, ended: bool) -> Result<(), String> {
        let node = self.hosts[host].node.clone().ok_or("there is no node")?;
        let image = node.image();
        let there = image.topics.iter().map(|topic| (topic.name.to_string(), topic.id)).collect();
        self.history.facts.compare_topics(&there, ended)?;
        for topic in image.topics.iter().filter(|topic| !is_application_topic(&topic.name)) {
            let overrides = image.configs.topic(&topic.name).map(|set| Overrides::clone(set)).unwrap_or_default();
            let set = overrides.get("max.message.bytes").map(|value| value.to_string());
            let value = set.map_or(Ok(1_048_588), |value| value.parse()).map_err(|error| format!("{error}"))?;
            self.history.facts.compare_setting(&topic.name, value, ended)?;
        }
        Ok(())
    }

    /// Compares what a node has, right after its start, with what the clients know.
    pub(crate) fn compare_logs(&mut self, host: usize) -> Result<(), String> {
        let node = self.hosts[host].node.clone().ok_or("there is no node")?;
        let power = std::mem::replace(&mut self.hosts[host].worst, Death::Stop) == Death::PowerCut;
        let has_other_disk = std::mem::take(&mut self.hosts[host].has_other_disk);
        let image = node.image();
        for i in 0..self.history.topics.len() {
            // Those with several replicas are looked at when somebody leads them.
            if self.history.topics[i].skips_record_checks || self.history.topics[i].is_replicated {
                continue;
            }
            let id = self.history.topics[i].id;
            let placed = image.topics.by_id(id);
            if self.is_cluster() && placed.is_none() {
                // It does not know of it yet.
                continue;
            }
            let topic = node.replicas.topics.by_id(id).ok_or_else(|| format!("topic {id} has no logs"))?;
            for p in 0..self.history.topics[i].partitions.len() {
                let placed = placed.and_then(|topic| topic.partitions.get(&(p as i32)));
                // A new replica may not have everything yet. And this node may not have heard that its own one was
                // moved elsewhere, where others have written since. Or the new one leads, and this one is not in sync.
                let has_all = |one: &PartitionImage| {
                    let has = |ids: &Vec<BrokerId>| ids.contains(&node.broker_id);
                    let is_trusted =
                        [&one.isr, &one.eligible_leader_replicas, &one.last_known_elr].into_iter().any(has);
                    has(&one.replicas) && !has(&one.adding_replicas) && (is_trusted || one.replicas.len() == 1)
                };
                let newest = self.checks.quorum.newest().and_then(|image| image.topics.by_id(id));
                let stays = newest.is_none_or(|topic| topic.partitions.get(&(p as i32)).is_some_and(has_all));
                if !stays || !placed.is_some_and(has_all) {
                    continue;
                }
                // Its disk was lost during a move, when the new replica had everything. It must not lead, and unless it
                // does, its own log says nothing.
                let has_records = |other: &BrokerId| {
                    *other != node.broker_id
                        && self.hosts[host_of(*other)].logs(&image).reach(&topic.name, id, p as i32).is_some()
                };
                let is_spared = |one: &&PartitionImage| {
                    has_other_disk && one.leader != Some(node.broker_id) && one.replicas.iter().any(has_records)
                };
                if let Some(one) = placed.filter(is_spared) {
                    self.note(format_args!("{}-{p} is left to another replica: {one:?}", topic.name));
                    continue;
                }
                let Some(partition) =
                    topic.partition(p as i32).filter(|it| collect_marks(&mut self.hosts[host].marks, || it.open()))
                else {
                    if topic.partition(p as i32).is_some_and(|partition| partition.needs_space()) {
                        self.hosts[host].to_compare.push((i, p, power));
                        continue;
                    }
                    if self.history.a_disk_failed || self.hosts[host].may_be_cut_short() {
                        continue;
                    }
                    return Err(format!("{}-{p} is offline", topic.name));
                };
                self.compare_log(host, (i, p), partition, power)?;
            }
        }
        Ok(())
    }

    /// Compares the logs that could not be opened before, because the disk was full, and are open now.
    fn compare_late(&mut self, host: usize) -> Result<(), String> {
        let Some(node) = self.hosts[host].node.clone() else { return Ok(()) };
        for (i, p, power) in std::mem::take(&mut self.hosts[host].to_compare) {
            let topic = node
                .replicas
                .topics
                .by_id(self.history.topics[i].id)
                .filter(|_| !self.history.topics[i].skips_record_checks);
            match topic.as_ref().and_then(|topic| topic.partition(p as i32)) {
                Some(partition) if partition.is_open() => self.compare_log(host, (i, p), partition, power)?,
                Some(partition) if partition.needs_space() => self.hosts[host].to_compare.push((i, p, power)),
                _ => {}
            }
        }
        Ok(())
    }

    fn compare_log(
        &mut self,
        host: usize,
        (i, p): (usize, usize),
        partition: &Partition,
        power: bool,
    ) -> Result<(), String> {
        let mut seen = match look(partition) {
            Ok(seen) => seen,
            // Its directory was still good when it was opened.
            Err(problem) if self.history.a_disk_failed || self.hosts[host].may_be_cut_short() => {
                self.note(format_args!("{partition:?} cannot be read: {problem}"));
                return Ok(());
            }
            Err(problem) => return Err(format!("{partition:?}: {problem}")),
        };
        if partition.check_leader(LeaderEpoch::NONE).is_err() {
            // The controller may not be there, or not know yet out of which failed directory it has moved. Until then
            // nobody leads it, so nobody can be told less than before.
            let told = self.history.topics[i].partitions[p].high_watermark;
            seen.high_watermark = seen.high_watermark.max(told.min(seen.end));
        }
        let Seen { start, end, high_watermark, .. } = seen;
        self.note(format_args!("{partition:?} has {start}..{end}, committed {high_watermark}"));
        let lost_power = self.checks.leaders.without_power.remove(&(i, p));
        self.history.compare(i, p, &seen, power || lost_power);
        Ok(())
    }
}

/// What a log has on the disk, committed or not.
pub(crate) fn look(partition: &Partition) -> Result<Seen, String> {
    let (start, local_start) = (partition.log_start(), partition.earliest_local_offset().0);
    let mut records = Vec::new();
    let end = partition.walk_from(local_start, |batch| {
        let body = batch.decompress(1 << 20).map_err(|error| format!("{error:?}"))?;
        for record in batch.records(&body) {
            let record = record.map_err(|error| format!("{error:?}"))?;
            if record.offset >= local_start {
                let value = record.value.and_then(value_of).ok_or_else(|| format!("foreign at {}", record.offset))?;
                records.push((record.offset.0, value));
            }
        }
        Ok(())
    });
    let end = end.map_err(|error| error.to_string())?;
    let high_watermark = partition.high_watermark().0;
    Ok(Seen { start: start.0, local_start: local_start.0, end: end.0, high_watermark, records })
}
