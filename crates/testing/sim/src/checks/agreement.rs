//! Whether the nodes of a cluster are one: all are up, follow one controller and have the same metadata.

use crate::{host::Host, world::World};

impl World {
    /// Why the nodes do not agree, if they do not.
    pub(crate) fn disagreement(&self) -> Option<String> {
        if !self.is_cluster() {
            return None;
        }
        let mut said = Vec::new();
        for (host, node) in self.hosts.iter().enumerate().map(|(host, one)| (host, one.node.as_ref())) {
            let Some(node) = node else { return Some(format!("host {host} has no node")) };
            if !node.is_up() {
                return Some(format!("host {host} is not up: {:?}", node.quorum.status()));
            }
            if node.impairments.is_cut_off(false) {
                return Some(format!("host {host} still closes connections because of a stall"));
            }
            if let Some(awaited) = node.quorum.awaited_voters() {
                return Some(format!("host {host} does not count in the quorum, and waits for {awaited:?}"));
            }
            let mut partitions = node.replicas.topics.all_partitions().into_iter();
            if let Some(partition) = partitions.find(|partition| partition.needs_space()) {
                return Some(format!("host {host} has not opened {partition:?} since its disk was full"));
            }
            said.push((node.quorum.leader(), node.metadata_offset(), node.quorum.status().high_watermark));
        }
        if let Some(node) = &self.hosts[0].node {
            let image = node.image();
            let partitions =
                image.topics.iter().flat_map(|topic| topic.partitions.iter().map(|(p, one)| (&topic.name, p, one)));
            for (name, p, one) in partitions {
                if one.leader.is_none() || one.isr.len() < one.replicas.len() {
                    return Some(format!("{name}-{p} has the leader {:?}, in sync are {:?}", one.leader, one.isr));
                }
            }
        }
        if !self.hosts.iter().any(Host::decides) {
            // The others may still name one that has just left the quorum, and nobody knows the voters.
            return Some("no controller is active".to_owned());
        }
        if self.joins
            && let Some(id) = self.missing_voter()
        {
            return Some(format!("node {id} is no voter"));
        }
        // The active controller passes over a change of the voters at the end of the log, which is no metadata.
        let images = || self.hosts.iter().filter_map(|host| host.node.as_ref()).map(|node| node.image());
        let have_same = || images().zip(images().skip(1)).all(|(one, next)| *one == *next);
        let is_same = said.iter().all(|one| (one.0, one.2) == (said[0].0, said[0].2)) && said[0].0.is_some();
        let is_same = is_same && (said.iter().all(|one| one.1 == said[0].1) || have_same());
        (!is_same).then(|| format!("the nodes name as controller, offset and high watermark {said:?}"))
    }
}
