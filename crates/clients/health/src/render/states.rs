//! The states of brokers, partitions and replicas, as tables show them.

use std::fmt;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::BrokerId,
};
use tools_common::human;

use crate::{
    ClusterSnapshot, DiskTrouble, Downtime, Lag, Sentence,
    partitions::{Health, State, UnhealthyPartition, Why},
    sentence::say,
};

impl ClusterSnapshot {
    /// The state of a broker for people, such as `up`, `up, drained` or `down for 12.3 s`.
    #[must_use]
    pub fn state_of(&self, id: BrokerId) -> String {
        match self.brokers.downtime(id) {
            _ if self.has_stalled_dir(id) => "stalled disk".to_owned(),
            Some(time) => format!("down for {time}"),
            None if self.is_drained(id) => "up, drained".to_owned(),
            None if self.brokers.is_cordoned(id) => "up, cordoned".to_owned(),
            None => self.brokers.state(id).key().to_owned(),
        }
    }
}

impl fmt::Display for Downtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_exact { "" } else { "at least " }, human::duration(self.ms))
    }
}

impl fmt::Display for DiskTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "is full",
            Self::Failed => "has failed",
            Self::Stalled => "has stalled",
            Self::ClosedLog => "has a log that the node cannot open; check its server log",
        })
    }
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&human::counted(self.records, "record"))?;
        let age = self.age_ms.map(|ms| human::duration(ms.unsigned_abs()));
        // Sizes are from another moment than offsets, and retention changes them, too.
        let details = self.bytes.filter(|bytes| *bytes > 0).map(human::size).into_iter().chain(age).collect::<Vec<_>>();
        if details.is_empty() { Ok(()) } else { write!(f, " ({})", details.join(", ")) }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Good => "healthy",
            Self::Moving => "being reassigned",
            Self::UnderReplicated => "under-replicated",
            Self::AtMinIsr => "at min.insync.replicas",
            Self::UnderMinIsr => "below min.insync.replicas",
            Self::Offline => "offline",
        })
    }
}

impl Health {
    /// Why replicas are missing, for people.
    pub fn reasons(&self) -> String {
        let reasons = self.explain(&self.missing);
        match &self.awaited[..] {
            [] => reasons,
            [one] if self.replicas == 1 => format!("{reasons}; start broker {one}, which has the only replica"),
            [one] => {
                format!("{reasons}; start broker {one}, which may have records that the other replicas are missing")
            }
            all => {
                let all = all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                format!("{reasons}; start brokers {all}, which may have records that the other replicas are missing")
            }
        }
    }

    /// The replicas that delay producers with acks=all and the reasons, for people; empty if there are none.
    pub fn slow(&self) -> String {
        self.explain(&self.slow)
    }

    fn explain(&self, replicas: &SortedMap<BrokerId, Why>) -> String {
        // These are parts of a longer sentence.
        let plain = |reason: &Sentence| reason.0.iter().map(ToString::to_string).collect::<String>();
        let mut all = Vec::new();
        for why in replicas.values().copied().collect::<SortedSet<_>>() {
            let of_it = || replicas.iter().filter(|(_, its)| **its == why).map(|(id, _)| *id);
            // Brokers without a known lag are listed together.
            let alike = of_it().filter(|id| !self.lags.contains_key(id)).collect::<Vec<_>>();
            if !alike.is_empty() {
                all.push(plain(&reason(why, &alike, None)));
            }
            all.extend(of_it().filter_map(|id| Some(plain(&reason(why, &[id], Some(self.lags.get(&id)?))))));
        }
        all.join(", ")
    }
}

/// Says why some brokers lack a partition.
pub(super) fn reason(why: Why, ids: &[BrokerId], lag: Option<&Lag>) -> Sentence {
    let one = ids.len() == 1;
    let is = if one { " is" } else { " are" };
    let (brokers, disks) = (ids.to_vec(), if one { "a disk on " } else { "disks on " });
    let by = lag.map_or_else(String::new, |lag| format!(" by {lag}"));
    match why {
        Why::Down => say![brokers, is, " down"],
        Why::Unreachable => say![brokers, is, " unreachable from this machine"],
        Why::DiskStalled => say![disks, brokers, if one { " has" } else { " have" }, " stalled"],
        Why::DiskFailed => say![disks, brokers, " failed or", is, " inaccessible"],
        Why::DiskUnusable => say![disks, brokers, is, " full or", if one { " has" } else { " have" }, " failed"],
        Why::LogOffline => say![brokers, " cannot open the log"],
        Why::LogMissing => say![brokers, " cannot find the log in any log directory"],
        Why::DiskFull if by.is_empty() => say![disks, brokers, is, " full"],
        Why::DiskFull => say!["a disk on ", brokers, " is full, and the replica is lagging", by],
        Why::Withdrawing | Why::LostEnd => say![brokers, " lost the end of the log"],
        Why::CutOff => say![brokers, " cannot connect or authenticate to the leader"],
        Why::Throttled => say![brokers, is, " throttled and lagging", by],
        Why::Behind => say![brokers, is, " lagging", by],
        Why::Stuck => say![brokers, " may be missing the latest records"],
        Why::CaughtUp if one => say![brokers, " has caught up but is not in the ISR"],
        Why::CaughtUp => say![brokers, " have caught up but are not in the ISR"],
    }
}

/// How many partitions are in each bad state, in words, the worst first; empty if there are no problems.
pub fn summary(unhealthy: &[UnhealthyPartition]) -> String {
    let states = [State::Offline, State::UnderMinIsr, State::AtMinIsr, State::UnderReplicated, State::Moving];
    let count = |state: State| unhealthy.iter().filter(|one| one.health.state == state).count();
    let counted = states.into_iter().map(|state| (state, count(state))).filter(|(_, count)| *count > 0);
    counted.map(|(state, count)| format!("{} {state}", human::count(count as i64))).collect::<Vec<_>>().join(", ")
}
