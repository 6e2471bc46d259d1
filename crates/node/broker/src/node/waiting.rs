//! Explains to the operator why a node has not joined its cluster yet.

use metadata::config::value::Address;
use protocol::{
    ErrorCode,
    types::{BrokerId, Monotonic},
};
use quorum::Contact;
use server_common::{Destination, NoResponse};

use super::Node;

fn nodes(ids: &[BrokerId]) -> String {
    ids.iter().map(|id| format!("node {id}")).collect::<Vec<_>>().join(" and ")
}

impl Node {
    /// What this node still needs before it [is up](Self::is_up), with each controller's last response.
    #[must_use]
    pub fn still_missing(&self) -> String {
        let advice = self.super_users_advice();
        // A node without room neither stands for election nor joins.
        let waits = self.start.retry_at.lock().map(|_| self.quorum.advice_for_room());
        let more = waits.or_else(|| self.quorum.why_no_room()).into_iter().chain(advice).chain(self.repair_status());
        more.fold(self.why_not_up(), |said, more| format!("{said}. Also, {more}"))
    }

    /// Whether a controller that this node depends on has rejected its cluster ID.
    #[must_use]
    pub fn has_cluster_id_mismatch(&self) -> bool {
        let leader = self.usable_leader().map(Destination::Quorum);
        self.quorum.contacts().iter().any(|(destination, contact)| {
            *contact == Contact::Refuses(ErrorCode::INCONSISTENT_CLUSTER_ID)
                && leader.is_none_or(|leader| leader == *destination)
        })
    }

    fn super_users_advice(&self) -> Option<String> {
        self.clients.authorizer.as_ref().filter(|_| !self.metadata_cache.is_loaded())?.advice()
    }

    /// A node that does not know the voters may remember a leader, but not its address.
    fn usable_leader(&self) -> Option<BrokerId> {
        let knows_voters = !self.quorum.voters().is_empty();
        self.quorum.leader().filter(|leader| knows_voters || self.address(Destination::Quorum(*leader)).is_some())
    }

    fn why_not_up(&self) -> String {
        let contacts = self.quorum.contacts();
        let Some(leader) = self.usable_leader() else {
            return self.why_no_leader(contacts.iter().map(|(destination, contact)| (*destination, *contact)));
        };
        let destination = Destination::Quorum(leader);
        if let Some(contact) = contacts.get(&destination).filter(|contact| !matches!(contact, Contact::Names(_))) {
            return match self.address(destination) {
                Some(address) => format!("node {leader} is the active controller, but {address} {contact}"),
                None => format!("node {leader} is the active controller, but its address is unknown"),
            };
        }
        match self.controller_clients.lifecycle.refusal() {
            Some(ErrorCode::DUPLICATE_BROKER_REGISTRATION) => {
                format!(
                    "another broker with node.id={} is registered with the active controller: it is still running, \
                     or its session has not expired yet",
                    self.broker_id
                )
            }
            Some(code) => format!("the active controller rejected this broker's registration: {code}"),
            None => "this node found the active controller, but has not finished loading the metadata and registering"
                .to_owned(),
        }
    }

    /// Why this node's controller does not count in the quorum yet, if it does not.
    #[must_use]
    pub fn why_not_counted(&self) -> Option<String> {
        const BEGAN: &str = "this controller lost metadata, or started with an empty disk or new voters";
        let Some(awaited) = self.quorum.overview().awaited_voters else { return self.repair_status() };
        Some(match &awaited[..] {
            [] => format!("{BEGAN}, and has not caught up yet"),
            ids => format!("{BEGAN}, and is waiting for a response from {}", nodes(ids)),
        })
    }

    fn repair_status(&self) -> Option<String> {
        let lost = self.quorum.overview().lost_offsets?;
        let first = if self.clients.authorizer.is_some() {
            "List all controllers in super.users on every controller. "
        } else {
            ""
        };
        Some(format!(
            "this node's metadata log is corrupt: it is intact up to offset {} of {}, and the rest must be fetched \
             from a controller. {first}Start all controllers with this release of Milena. If that does not help, see \
             docs/guides/data-recovery.md#corrupt-metadata",
            lost.start, lost.end
        ))
    }

    /// Why this node's metadata may be outdated, if it has had no recent contact with an active controller.
    #[must_use]
    pub fn why_out_of_touch(&self, now: Monotonic) -> Option<String> {
        let quorum = self.quorum.overview();
        let (is_in_touch, reason) = if self.config.roles.broker {
            let reason = "this broker has no session with a controller, so it cannot tell whether it is in sync";
            (self.controller_clients.lifecycle.is_in_touch(now), reason)
        } else {
            // The same grace period as a broker's, so that an ordinary election does not count.
            let timeout_ms = self.config.quorum.broker_session_timeout_ms;
            let reason = "this controller is not part of a quorum: it has had no contact with an active controller";
            (quorum.in_touch_at.is_some_and(|at| now < at.plus_ms(timeout_ms)), reason)
        };
        (!is_in_touch && !quorum.is_alone).then(|| reason.to_owned())
    }

    fn why_no_leader(&self, contacts: impl Iterator<Item = (Destination, Contact)>) -> String {
        let config = &self.config;
        let name = match config.quorum_voters.is_empty() {
            true => "controller.quorum.bootstrap.servers",
            false => "controller.quorum.voters",
        };
        let awaited = self.quorum.awaited_voters();
        let is_recovering = awaited.is_some();
        // A voter whose requests this node rejects is running.
        let mut may_run = self.super_users_advice().is_some();
        let (mut told, mut may_pass) = (Vec::<(String, String)>::new(), true);
        for (destination, contact) in contacts {
            // Bootstrap servers are often voters as well: list each address once.
            let Some(address) =
                self.address(destination).filter(|address| told.iter().all(|(known, _)| known != address))
            else {
                continue;
            };
            let mut own = config.advertised_controller_listeners.iter();
            let is_own = own.any(|own| Address { host: own.host.clone(), port: own.port }.to_string() == address);
            // The earlier disk of this node may have led.
            may_pass &= contact.may_pass() || is_recovering && matches!(contact, Contact::NamesThis(_));
            // A node that closes the connection may well run, and refuse this one.
            may_run |= contact == Contact::Silent(NoResponse::Disconnected);
            told.push((address, if is_own { "is this node itself".to_owned() } else { contact.to_string() }));
        }
        let told = told.into_iter().map(|(address, what)| format!("{address} {what}")).collect::<Vec<_>>().join("; ");
        let advice = match awaited {
            Some(awaited) if !awaited.is_empty() && may_pass => {
                let ids = nodes(&awaited);
                let until = if may_run { "respond: it is waiting for" } else { "are running: start" };
                format!(
                    "This controller lost metadata, or started with an empty disk or new voters, so it votes only \
                     once all voters {until} {ids}"
                )
            }
            _ if !may_pass => "Fix this problem first".to_owned(),
            Some(_) if self.quorum.voters().is_empty() => {
                "A majority of the voters must be running. This controller started with an empty disk and does not \
                 know the voters: if they need its vote, see docs/guides/data-recovery.md#lost-controller-disks"
                    .to_owned()
            }
            _ => "A majority of the voters must be running, or all of them if one has an empty disk".to_owned(),
        };
        let colon = if told.is_empty() { "" } else { ": " };
        format!("this node cannot find an active controller through {name}{colon}{told}. {advice}")
    }

    fn address(&self, destination: Destination) -> Option<String> {
        self.address_of(destination).map(|(host, port)| Address { host, port }.to_string())
    }
}
