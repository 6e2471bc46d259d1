//! Brokers that are running but cannot work. Each gets one problem, which replaces those of its symptoms.

use protocol::types::{BrokerId, TopicPartition};

use super::{
    Detail, Problem, Remedy, Severity,
    replication::{Effects, Outage},
};
use crate::{
    ClusterSnapshot,
    partitions::{State, Why},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImpairmentProblem {
    pub broker: BrokerId,
    pub impairment: Impairment,
    pub effects: Effects,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impairment {
    pub cause: ImpairmentCause,
    /// Whether the fault has ended, and the broker only waits to be trusted again.
    pub is_recovering: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImpairmentCause {
    StalledDirs(Vec<String>),
    UnreachableFrom(Vec<BrokerId>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImpairmentRemedy {
    FixDisk(BrokerId),
    FixListener(BrokerId),
    AwaitRejoin,
}

impl ClusterSnapshot {
    /// What keeps a broker from working. A fault that lasts comes before one that has ended.
    pub(crate) fn impairment(&self, id: BrokerId) -> Option<Impairment> {
        let statuses = self.statuses();
        // Its peers cannot reach a dead broker either, and only a controller would fence it.
        if statuses.get(id).is_none() && !self.has_controller() {
            return None;
        }
        let stalled =
            statuses.get(id).and_then(|status| status.impairments.as_ref()).map_or(&[][..], |it| &it.stalled_dirs);
        let reports = statuses.each(|status| Some(&status.impairments.as_ref()?.unreachable_brokers));
        let reports: Vec<_> = reports.filter(|(_, report)| report.broker == id).collect();
        [false, true].into_iter().find_map(|is_recovering| {
            let dirs: Vec<_> =
                stalled.iter().filter(|it| it.is_recovering == is_recovering).map(|it| it.dir.clone()).collect();
            let from: Vec<_> =
                reports.iter().filter(|(_, it)| is_recovering || !it.is_recovering).map(|(from, _)| *from).collect();
            // As for the controller, a single report does not show which end of the link is at fault.
            let cause = match () {
                () if !dirs.is_empty() => ImpairmentCause::StalledDirs(dirs),
                () if from.len() > 1 => ImpairmentCause::UnreachableFrom(from),
                () => return None,
            };
            Some(Impairment { cause, is_recovering })
        })
    }

    /// Whether a broker has an impairment that has not ended.
    pub(crate) fn is_impaired(&self, id: BrokerId) -> bool {
        self.impairment(id).is_some_and(|impairment| !impairment.is_recovering)
    }

    /// Whether such an impairment affects this replica. It does unless the replica is known to be in another directory.
    pub(crate) fn is_replica_impaired(&self, id: BrokerId, partition: &TopicPartition) -> bool {
        match self.impairment(id).filter(|impairment| !impairment.is_recovering).map(|impairment| impairment.cause) {
            Some(ImpairmentCause::StalledDirs(stalled)) => {
                let working = self.brokers.dirs(id).iter().filter(|dir| !stalled.contains(&dir.path));
                !working.flat_map(|dir| &dir.replicas).any(|it| it.partition == *partition && !it.is_future)
            }
            cause => cause.is_some(),
        }
    }

    /// Whether a broker reports a log directory that is still stalled.
    #[must_use]
    pub fn has_stalled_dir(&self, id: BrokerId) -> bool {
        matches!(self.impairment(id), Some(Impairment { cause: ImpairmentCause::StalledDirs(_), is_recovering: false }))
    }

    /// Corrects the reasons of missing replicas, once the statuses show which brokers have a stalled disk.
    pub(crate) fn attribute_to_stalled_disks(&mut self) {
        let stalled: Vec<_> = self.broker_ids().filter(|id| self.has_stalled_dir(*id)).collect();
        let mut unhealthy = std::mem::take(&mut self.unhealthy);
        for one in &mut unhealthy {
            for (id, why) in one.health.missing.iter_mut().filter(|(id, _)| stalled.contains(id)) {
                let lags_on_stalled_disk = *why == Why::Behind && self.is_replica_impaired(*id, &one.partition);
                if lags_on_stalled_disk || matches!(why, Why::Down | Why::Unreachable | Why::CaughtUp) {
                    *why = Why::DiskStalled;
                }
            }
        }
        self.unhealthy = unhealthy;
    }
}

/// Whether an outage is only the expected result of a failover. One that affects clients keeps its own problem.
pub(super) fn explains(snapshot: &ClusterSnapshot, outage: &Outage<'_>) -> bool {
    matches!(outage.why, Why::Down | Why::Unreachable | Why::DiskStalled | Why::CutOff | Why::Behind)
        && outage.brokers.iter().all(|id| snapshot.impairment(*id).is_some())
        && outage.unhealthy.iter().all(|one| one.health.state < State::UnderMinIsr)
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.broker_ids().filter_map(|broker| {
        let impairment = snapshot.impairment(broker)?;
        let lacking = snapshot.unhealthy.iter().filter(|one| one.health.missing.contains_key(&broker));
        let effects =
            Effects::of(snapshot, &Vec::from_iter(lacking.filter(|one| one.health.state < State::UnderMinIsr)));
        let remedy = match impairment.cause {
            _ if impairment.is_recovering => ImpairmentRemedy::AwaitRejoin,
            ImpairmentCause::StalledDirs(_) => ImpairmentRemedy::FixDisk(broker),
            ImpairmentCause::UnreachableFrom(_) => ImpairmentRemedy::FixListener(broker),
        };
        let detail = Detail::Impairment(ImpairmentProblem { broker, impairment, effects });
        Some(Problem::new(Severity::AtRisk, detail, [Remedy::Impairment(remedy)]))
    })
}

#[cfg(test)]
mod tests {
    use protocol::status::ConnectStage;

    use super::*;
    use crate::{
        fixtures::snapshot,
        problems::{Kind, problems as diagnose},
    };

    fn kinds(cluster: &ClusterSnapshot) -> Vec<Kind> {
        diagnose(cluster).iter().map(Problem::kind).collect()
    }

    #[test]
    fn the_followers_of_an_unreachable_leader_are_not_blamed() {
        let mut cluster = snapshot(&[], &[("t", &[(1, &[1, 2, 3])])]);
        for follower in [2, 3] {
            cluster.stall(1, follower, "t", 0);
            cluster.fail_connection(follower, 1, ConnectStage::Network);
        }
        cluster.report_unreachable(2, 1);
        assert!(!kinds(&cluster).contains(&Kind::BrokerImpaired), "either end of one link may be at fault");
        cluster.report_unreachable(3, 1);
        assert_eq!(kinds(&cluster), [Kind::BrokerImpaired]);
    }

    #[test]
    fn without_a_controller_a_silent_broker_may_be_dead() {
        let mut cluster = snapshot(&[], &[]);
        [2, 3].into_iter().for_each(|from| cluster.report_unreachable(from, 1));
        assert!(cluster.is_impaired(BrokerId(1)));
        cluster.cluster.controller = None;
        assert!(!cluster.is_impaired(BrokerId(1)));
    }

    #[test]
    fn a_stalled_directory_does_not_excuse_the_followers_of_another() {
        let mut cluster = snapshot(&[], &[("t", &[(1, &[1, 2, 3])])]);
        cluster.stall_directory(1);
        cluster.stall(1, 2, "t", 0);
        assert_eq!(kinds(&cluster), [Kind::BrokerImpaired]);
        cluster.place_replica(1, "/other", "t");
        assert!(kinds(&cluster).contains(&Kind::FollowerStalled));
    }

    #[test]
    fn a_replica_on_a_stalled_disk_is_not_reported_as_lagging() {
        let mut cluster = snapshot(&[], &[("t", &[(2, &[2, 3])])]);
        assert_eq!(cluster.unhealthy[0].health.missing[&BrokerId(1)], Why::Behind);
        cluster.stall_directory(1);
        cluster.attribute_to_stalled_disks();
        assert_eq!(cluster.unhealthy[0].health.missing[&BrokerId(1)], Why::DiskStalled);
    }

    #[test]
    fn a_stalled_broker_is_not_reported_as_down_but_an_outage_for_clients_still_is() {
        let mut cluster = snapshot(&[1], &[("t", &[(2, &[2, 3])])]);
        assert_eq!(kinds(&cluster), [Kind::BrokerDown]);
        cluster.stall_directory(1);
        cluster.attribute_to_stalled_disks();
        assert_eq!(kinds(&cluster), [Kind::BrokerImpaired]);
        assert_eq!(cluster.state_of(BrokerId(1)), "stalled disk");
        assert_eq!(cluster.unhealthy[0].health.missing[&BrokerId(1)], Why::DiskStalled);

        let mut cluster = snapshot(&[1], &[("t", &[(2, &[2])])]);
        cluster.stall_directory(1);
        cluster.attribute_to_stalled_disks();
        assert_eq!(kinds(&cluster), [Kind::ProducersRefused, Kind::BrokerImpaired]);
        assert_eq!(diagnose(&cluster)[0].remedies[0], Remedy::Impairment(ImpairmentRemedy::FixDisk(BrokerId(1))));
    }
}
