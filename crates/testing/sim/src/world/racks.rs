//! A stretch cluster of five hosts in three racks, whose partitions have two replicas in each of the first two racks.
//!
//! Racks are cut off, often long enough to leave the ISRs. Once in a run, a rack is destroyed with its disks, and
//! later replaced by empty machines. With `milena.min.insync.racks=2`, every new leader has all committed records.

use fastrand::Rng;
use protocol::{
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic},
        incremental_alter_configs::IncrementalAlterConfigsRequest,
    },
    types::BrokerId,
};

use super::{
    Event, World,
    set_up::{alter_configs, answer, topic_config},
};
use crate::{
    client::Client,
    clients::Producer,
    history::TopicFact,
    settings::{pick, rack_of},
};

const TOPIC: &str = "stretched";
const MIN_RACKS: &str = "milena.min.insync.racks";
const SECOND_NS: u64 = 1_000_000_000;

impl World {
    /// Creates the topic, and returns the clients.
    pub(super) fn set_up_racks(&mut self, min_racks: u8, rng: &mut Rng) -> Result<Vec<Box<dyn Client>>, String> {
        let (min_isr, is_power_loss) = (pick(rng, &[1, 2]), self.options.power_cuts);
        let mut configs = vec![
            topic_config("milena.durability", if is_power_loss { "power-loss" } else { "process-crash" }),
            topic_config("min.insync.replicas", &min_isr.to_string()),
        ];
        if rng.bool() {
            configs.push(topic_config(MIN_RACKS, &min_racks.to_string()));
        } else {
            let frame = self.ask(0, &alter_configs(None, [(MIN_RACKS.to_owned(), Some(min_racks.to_string()))]), 1)?;
            let response = answer::<IncrementalAlterConfigsRequest<'_>>(&frame, 1)?;
            if response.responses[0].error_code.is_error() {
                return Err(format!("{MIN_RACKS} cannot be set: {response:?}"));
            }
        }
        let assignments = (0..2).map(|partition_index| {
            let mut broker_ids: Vec<_> = (1..=4).map(BrokerId).collect();
            rng.shuffle(&mut broker_ids);
            CreatableReplicaAssignment { partition_index, broker_ids }
        });
        let assignments = assignments.collect();
        let topic =
            CreatableTopic { name: TOPIC.into(), num_partitions: -1, replication_factor: -1, assignments, configs };
        let id = self.send_create_topic(topic)?;
        self.history.facts.topics.insert(TOPIC.to_owned(), TopicFact::Present(Some(id)));
        let topic = self.history.add_topic(TOPIC, id, 2, is_power_loss);
        self.history.topics[topic].min_isr = Some(min_isr);
        self.history.has_racks = true;
        self.after(rng.u64(..SECOND_NS), Event::RackFault);
        Ok(vec![Box::new(Producer::new("producer".to_owned(), true, &[topic], &mut self.history, rng).slow(400_000))])
    }

    pub(super) fn rack_fault(&mut self) {
        if self.is_ending {
            return;
        }
        let rack = pick(&mut self.faults, &[0, 0, 1, 1, 2]);
        let (inside, outside): (Vec<_>, Vec<_>) = (0..self.hosts.len()).partition(|host| rack_of(*host) == rack);
        let duration = self.faults.u64(..10 * SECOND_NS);
        // Just before the last cut ends, the ISRs are at their smallest.
        if self.awaits_rack_loss && !self.cuts.is_empty() && self.faults.u8(..4) > 0 {
            self.note(format_args!("rack {rack} is destroyed"));
            self.count("racks destroyed");
            self.awaits_rack_loss = false;
            self.black_out(&inside, duration);
            inside.into_iter().for_each(|host| self.change_disk(host));
        } else {
            self.count("racks cut off");
            for (&one, &other) in inside.iter().flat_map(|one| outside.iter().map(move |other| (one, other))) {
                self.cut(one, other, duration + 1);
                self.cut(other, one, duration + 1);
            }
        }
        self.after(duration, Event::RackFault);
    }
}
