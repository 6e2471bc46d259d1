//! Broken connections and network partitions.

use crate::{
    wires::End,
    world::{Event, World},
};

impl World {
    /// Breaks a connection to a host. Requests in flight may or may not arrive, and responses are lost.
    pub(super) fn break_connection(&mut self, host: usize) {
        let open = self.connections.iter().filter(|(_, connection)| connection.is_open && connection.host == host);
        let open: Vec<_> = open.map(|(id, connection)| (*id, connection.from)).collect();
        let Some((id, to)) = self.faults.choice(open) else { return };
        let arrives = self.faults.bool();
        self.count("broken connections");
        self.note(format_args!("#{id} breaks; what was sent {}", if arrives { "arrives" } else { "is lost" }));
        if matches!(to, End::Node { .. }) && arrives && self.faults.bool() {
            // The requests may arrive after those on the next connection.
            return self.lose(id, to);
        }
        let frames = self.take_events(|event| matches!(event, Event::Request { connection, .. } if *connection == id));
        if let Some(connection) = self.connections.get_mut(&id) {
            (connection.is_open, connection.arriving) = (false, 0);
            for event in frames {
                if let (Event::Request { frame, .. }, true) = (event, arrives) {
                    connection.receive(frame);
                }
            }
        }
        self.after(0, Event::Lost { connection: id, to });
    }

    /// Cuts some hosts off from the others, or only from the node `from`.
    pub(super) fn isolate(&mut self, hosts: &[usize], from: Option<i32>, is_one_way: bool, for_ns: u64) {
        let is_cut_off = |other: &usize| !hosts.contains(other) && from.is_none_or(|id| id as usize == other + 1);
        for other in (0..self.hosts.len()).filter(is_cut_off) {
            for &host in hosts {
                self.cut(host, other, for_ns);
                if !is_one_way {
                    self.cut(other, host, for_ns);
                }
            }
        }
    }
}
