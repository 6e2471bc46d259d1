//! Decides when a log directory or another broker counts as *impaired*: alive, but unable to work.
//!
//! ```text
//! Healthy ── fails 6 checks in a row ──▶ Impaired ── passes a check ──▶ Recovering ── passes many more ──▶ Healthy
//! ```
//!
//! A broker runs [`CHECKS_PER_SESSION`] checks per `broker.session.timeout.ms`. The detector counts checks instead of
//! measuring time, so that a paused or overloaded process does not blame its disks or peers for its own delay.
//!
//! Brokers report the results in their heartbeats, and the [controller](crate::controller::impairments) acts on them.

/// The config that turns detection and failover off.
pub const DETECTION_ENABLE: &str = "milena.impairment.detection.enable";

/// One check per second, with the default session timeout.
pub const CHECKS_PER_SESSION: u32 = 9;

/// How many checks have to fail in a row. The controller waits for the rest of the session before it acts.
pub const FAILED_CHECKS_MAX: u32 = 6;

/// How many checks a recovery takes: after the first fault, and after each relapse. Every failover interrupts clients,
/// so an intermittent fault has to cause few of them.
const RECOVERY_CHECKS: [u32; 3] = [27, 81, 243];

/// The longest that a recovery takes.
pub const RECOVERY_CHECKS_MAX: u32 = RECOVERY_CHECKS[RECOVERY_CHECKS.len() - 1];

/// Earlier faults are forgotten after this many successful checks.
const MEMORY_CHECKS: u32 = 900;

/// How far a log directory or broker can be trusted, the best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    #[default]
    Healthy,
    /// It works again, but has not done so for long.
    Recovering,
    Impaired,
}

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Detector {
    /// Consecutive failed checks.
    failed: u32,
    /// Successful checks since the last fault.
    passed: u32,
    /// How many recent faults there were.
    faults: usize,
}

impl Detector {
    /// Records the result of a check.
    pub fn observe(&mut self, has_passed: bool) {
        if has_passed {
            (self.failed, self.passed) = (0, self.passed + 1);
            if self.faults == 0 || self.passed >= MEMORY_CHECKS {
                *self = Self::default();
            }
        } else if self.failed < FAILED_CHECKS_MAX {
            self.failed += 1;
            if self.failed == FAILED_CHECKS_MAX {
                (self.passed, self.faults) = (0, RECOVERY_CHECKS.len().min(self.faults + 1));
            }
        }
    }

    #[must_use]
    pub fn condition(&self) -> Condition {
        match self.faults.checked_sub(1) {
            _ if self.failed == FAILED_CHECKS_MAX => Condition::Impaired,
            Some(relapses) if self.passed <= RECOVERY_CHECKS[relapses] => Condition::Recovering,
            _ => Condition::Healthy,
        }
    }

    /// Whether only another check can settle its condition.
    #[must_use]
    pub fn is_suspect(&self) -> bool {
        self.failed > 0 || self.condition() != Condition::Healthy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(detector: &mut Detector, has_passed: bool, checks: u32) -> Condition {
        (0..checks).for_each(|_| detector.observe(has_passed));
        detector.condition()
    }

    /// Causes a fault, and returns how many checks the recovery takes.
    fn recovery_checks(detector: &mut Detector) -> usize {
        assert_eq!(observe(detector, false, FAILED_CHECKS_MAX + 3), Condition::Impaired);
        (0..).take_while(|_| observe(detector, true, 1) == Condition::Recovering).count()
    }

    #[test]
    fn short_stalls_never_add_up() {
        let mut detector = Detector::default();
        for _ in 0..100 {
            assert_eq!(observe(&mut detector, false, FAILED_CHECKS_MAX - 1), Condition::Healthy);
            assert_eq!(observe(&mut detector, true, 1), Condition::Healthy);
        }
        assert!(!detector.is_suspect());
    }

    #[test]
    fn each_relapse_takes_longer_to_recover_from_until_it_is_forgotten() {
        let mut detector = Detector::default();
        assert_eq!([(); 4].map(|()| recovery_checks(&mut detector)), [27, 81, 243, 243]);
        observe(&mut detector, true, MEMORY_CHECKS);
        assert_eq!(recovery_checks(&mut detector), 27);
    }

    #[test]
    fn an_intermittent_fault_stops_looking_healthy_in_between() {
        let mut detector = Detector::default();
        let between = [(); 5].map(|()| {
            observe(&mut detector, false, 15);
            observe(&mut detector, true, 60)
        });
        assert_eq!(between[0], Condition::Healthy);
        assert_eq!(between[1..], [Condition::Recovering; 4]);
    }
}
