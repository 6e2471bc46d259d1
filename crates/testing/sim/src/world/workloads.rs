//! Turns the workloads of a plan into clients.

use fastrand::Rng;
use protocol::sorted::SortedMap;

use super::{Participant, World};
use crate::{
    client::Client,
    clients::{
        Admin, Auditor, Copier, Guard, Guest, Member, Operator, Producer, Reader, ShareConsumer, Transactor, Updater,
        Verifier,
    },
    history::History,
    plan::Workload,
};

impl World {
    pub(super) fn add_clients(&mut self) {
        let workloads = self.plan.workloads.clone();
        workloads.iter().for_each(|workload| self.add_workload(workload));
        let is_maintained = workloads.iter().any(|workload| matches!(workload, Workload::Maintain { .. }));
        if !self.replicas.is_empty() && !is_maintained {
            self.add_operator(None);
        }
    }

    pub(crate) fn add_workload(&mut self, workload: &Workload) {
        let topics = workload.topics().into_iter().map(|name| self.history.topic_named(name).expect("a valid plan"));
        let topics: Vec<_> = topics.collect();
        match *workload {
            Workload::Produce { idempotent, pace_ms, .. } => self.add_client("producer", |name, history, rng| {
                Producer::new(name, idempotent, &topics, pace_ms * 1000, history, rng)
            }),
            Workload::Consume { pace_ms, .. } => {
                self.add_client("reader", |name, history, rng| {
                    Reader::new(name, &topics, pace_ms * 1000, history, rng)
                });
            }
            Workload::Update { pace_ms, .. } => {
                self.add_client("updater", |name, _, _| Updater::new(name, topics[0], pace_ms * 1000));
            }
            Workload::Commit { members, pace_ms, .. } => {
                for _ in 0..members.max(1) {
                    self.add_client("member", |name, history, rng| {
                        Member::new(name, topics[0], members > 0, pace_ms * 1000, history, rng)
                    });
                }
            }
            Workload::Transact { version, pace_ms, .. } => {
                self.add_client("transactor", |name, _, _| {
                    Transactor::new(name, topics[0], version >= 2, pace_ms * 1000)
                });
            }
            Workload::Audit { pace_ms, .. } => self.add_auditor(topics[0], false, pace_ms),
            Workload::Copy { members, pace_ms, .. } => {
                for _ in 0..members.max(1) {
                    self.add_client("copier", |name, _, rng| {
                        Copier::new(name, topics[0], topics[1], rng.u8(..3) > 0, pace_ms * 1000)
                    });
                }
                self.add_auditor(topics[1], true, pace_ms);
            }
            Workload::Share { members, pace_ms, .. } => {
                for _ in 0..members.max(1) {
                    self.add_client("worker", |name, history, _| {
                        ShareConsumer::new(name, topics[0], topics.get(1).copied(), pace_ms * 1000, history)
                    });
                }
            }
            Workload::Verify { pace_ms } => {
                self.add_client("verifier", |name, _, _| Verifier::new(name, pace_ms * 1000))
            }
            Workload::Maintain { pace_ms, .. } => self.add_operator(Some((topics, pace_ms * 1000))),
            Workload::Administer { pace_ms, .. } => {
                let log_dirs = self.log_dirs();
                self.add_client("admin", |name, history, _| {
                    Admin::new(name, topics, log_dirs, pace_ms * 1000, history)
                });
            }
            Workload::Authorize { pace_ms, .. } => {
                self.add_client("guard", |name, history, _| Guard::new(name, topics[0], history));
                self.add_client("guest", |name, _, _| Guest::new(name, topics[0], pace_ms * 1000));
            }
            Workload::Balance => self.begin_balancing(),
        }
    }

    fn add_auditor(&mut self, topic: usize, has_copies: bool, pace_ms: u64) {
        self.add_client("auditor", |name, history, _| Auditor::new(name, topic, has_copies, pace_ms * 1000, history));
    }

    fn add_operator(&mut self, maintenance: Option<(Vec<usize>, u64)>) {
        let (log_dirs, has_old_peer) = (self.log_dirs(), self.plan.old_peer.is_some());
        self.add_client("operator", |name, _, _| Operator::new(name, log_dirs, has_old_peer, maintenance));
    }

    fn log_dirs(&self) -> Vec<Vec<String>> {
        self.hosts.iter().map(|host| host.config.log_dirs.clone()).collect()
    }

    /// Clients are numbered by kind, so that each keeps its random stream when other workloads are removed.
    fn add_client<C: Client + 'static>(&mut self, kind: &str, new: impl FnOnce(String, &mut History, &mut Rng) -> C) {
        let number = self.clients.iter().filter(|one| one.client.name().starts_with(kind)).count();
        let name = format!("{kind}-{number}");
        let mut rng = self.streams.stream(&name);
        let client = Box::new(new(name, &mut self.history, &mut rng));
        self.clients.push(Participant { client, rng, connections: SortedMap::new() });
    }
}
