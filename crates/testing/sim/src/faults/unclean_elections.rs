//! The operator who accepts the loss when no replica has the end of a log. Crashes and power failures must never
//! require that, and neither may any fault that leaves a copy of the records.

use protocol::{
    api,
    messages::elect_leaders::{ElectLeadersRequest, TopicPartitions},
};

use crate::{
    host::Host,
    wires::{Connection, End},
    world::{Event, World},
};

const UNCLEAN: i8 = 1;

impl World {
    /// Requests an unclean election for a partition that waits for one. A fault before the election could hide the
    /// longest log from the controller, so this waits until there are none.
    pub(crate) fn accept_lost_ends(&mut self) -> Result<(), String> {
        let is_healthy = |host: &Host| {
            host.node.as_ref().is_some_and(|node| node.is_up() && !node.impairments.is_cut_off(false))
                && !host.is_paused
                && !host.may_be_cut_short()
        };
        let is_quiet = (self.is_ending || self.work.needs_calm()) && !self.has_stall_or_cut();
        if !self.history.a_log_lost_its_end || !is_quiet || !self.hosts.iter().all(is_healthy) {
            return Ok(());
        }
        let Some(host) = self.hosts.iter().position(Host::decides) else { return Ok(()) };
        let Some(node) = &self.hosts[host].node else { return Ok(()) };
        let Some(((id, index), lost)) = node.controller.blocked_recoveries().pop() else { return Ok(()) };
        let image = node.image();
        if self.connections.values().any(|connection| connection.from == End::Election)
            || self.expects(|event| matches!(event, Event::Leave { .. }))
            || !self.nodes.iter().all(|id| image.cluster.is_active(*id))
        {
            return Ok(());
        }
        let topic = self.history.topics.iter().find(|topic| topic.id == id);
        let topic = topic.ok_or_else(|| format!("topic {id} reports the lost offsets {lost:?} without a fault"))?;
        let (name, last) = (topic.name.clone(), lost.end.0 - 1);
        let log = &topic.partitions[index as usize];
        let has_record = |host: &Host, value| {
            let logs = host.logs(&image);
            // A producer's retry can put the same value at the same offset as in a replaced leader's log.
            let is_replaced = |(own, _)| log.takeovers.iter().any(|(epoch, start)| *epoch > own && *start <= last);
            logs.records(&name, id, index).get(&last) == Some(&value)
                && !logs.reach(&name, id, index).is_some_and(is_replaced)
        };
        if let Some(value) = log.value_at(last)
            && let Some(holder) = self.hosts.iter().position(|host| has_record(host, value))
        {
            return Err(format!("{name}-{index} waits for an unclean election, but host {holder} has offset {last}"));
        }
        self.count("unclean elections after lost log ends");
        self.note(format_args!("the operator gives up {lost:?} of {name}-{index}"));
        let topic_partitions = Some(vec![TopicPartitions { topic: name.into(), partitions: vec![index] }]);
        let request = ElectLeadersRequest { election_type: UNCLEAN, topic_partitions, ..Default::default() };
        let mut connection = Connection::new(host, End::Election);
        connection.receive(api::request_frame(&request, 1, 0, None).map_err(|error| format!("{error:?}"))?);
        self.next_connection += 1;
        self.connections.insert(self.next_connection, connection);
        Ok(())
    }
}
