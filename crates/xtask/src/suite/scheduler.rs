//! Decides which job starts next.
//!
//! Checks with real nodes have timeouts, so they run at normal priority and only a few at a time. They mostly wait.
//! Builds and deterministic tests cannot time out, so they run at low priority and use the CPU time that is left.

use std::mem::discriminant;

use super::plan::Job;

/// The resource that a job occupies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// One at a time, because cargo locks the build directory.
    Build,
    Download,
    /// A check with timeouts. A slot stands for about one busy process.
    Slots(usize),
    /// A check without timeouts.
    Background,
    /// Starts when no other job is left.
    Last,
}

impl Load {
    pub(super) fn niceness(self) -> i32 {
        match self {
            Load::Download | Load::Slots(_) | Load::Last => 0,
            Load::Build => 7,
            Load::Background => 19,
        }
    }

    fn weight(self) -> usize {
        if let Load::Slots(slots) = self { slots } else { 1 }
    }

    fn capacity(self, cores: usize) -> usize {
        match self {
            Load::Build | Load::Last => 1,
            Load::Download => 3,
            // Beyond that, memory and the disk become the limit.
            Load::Slots(_) => (cores + 1).min(8),
            Load::Background => 2,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Running,
    Complete,
    /// It ended without the output that other jobs need.
    Incomplete,
}

pub(super) struct Scheduler<'a> {
    jobs: Vec<(&'a Job, State)>,
    cores: usize,
}

impl<'a> Scheduler<'a> {
    pub(super) fn new(jobs: &'a [Job], cores: usize) -> Self {
        Self { jobs: jobs.iter().map(|job| (job, State::Waiting)).collect(), cores }
    }

    /// The first job that can start now, which then counts as running.
    pub(super) fn start_next(&mut self) -> Option<&'a Job> {
        let job = self.ready().find(|job| self.fits(job))?;
        self.set(job, State::Running);
        Some(job)
    }

    pub(super) fn finish(&mut self, job: &Job, is_complete: bool) {
        self.set(job, if is_complete { State::Complete } else { State::Incomplete });
    }

    /// Once nothing runs or starts: the jobs that are left, each with a need that did not complete.
    pub(super) fn blocked(&self) -> impl Iterator<Item = (&'a Job, &'static str)> {
        self.in_state(State::Waiting).map(|job| (job, self.unmet_need(job).expect("any other job has started")))
    }

    fn ready(&self) -> impl Iterator<Item = &'a Job> {
        let has_ended = |name: &String| matches!(self.state(name), State::Complete | State::Incomplete);
        self.in_state(State::Waiting)
            .filter(move |job| self.unmet_need(job).is_none() && job.after.iter().all(has_ended))
    }

    fn fits(&self, job: &Job) -> bool {
        if job.load == Load::Last {
            return self.in_state(State::Running).count() == 0 && self.ready().all(|other| other.load == Load::Last);
        }
        let competes = |other: &&Job| discriminant(&other.load) == discriminant(&job.load);
        // Otherwise a stream of small checks would delay a large one until the end.
        let is_first = self.ready().find(competes).is_some_and(|first| first.name == job.name);
        let used: usize = self.in_state(State::Running).filter(competes).map(|other| other.load.weight()).sum();
        is_first && (used == 0 || used + job.load.weight() <= job.load.capacity(self.cores))
    }

    fn unmet_need(&self, job: &Job) -> Option<&'static str> {
        job.needs.iter().copied().find(|need| self.state(need) != State::Complete)
    }

    fn in_state(&self, wanted: State) -> impl Iterator<Item = &'a Job> {
        self.jobs.iter().filter(move |(_, state)| *state == wanted).map(|(job, _)| *job)
    }

    fn state(&self, name: &str) -> State {
        self.jobs[self.position(name)].1
    }

    fn set(&mut self, job: &Job, state: State) {
        let position = self.position(&job.name);
        self.jobs[position].1 = state;
    }

    fn position(&self, name: &str) -> usize {
        self.jobs.iter().position(|(job, _)| job.name == name).expect("a selection includes what its jobs need")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::plan::tests::jobs;

    /// Returns the jobs that ran, in the order in which they ended, and those that were blocked.
    fn simulate(jobs: &[Job], cores: usize, stride: usize, failing: &str) -> [Vec<String>; 2] {
        let (mut scheduler, mut running, mut ended) = (Scheduler::new(jobs, cores), Vec::new(), Vec::new());
        loop {
            while let Some(job) = scheduler.start_next() {
                let mut earlier = job.needs.iter().map(ToString::to_string).chain(job.after.clone());
                assert!(earlier.all(|name| ended.contains(&name)), "{} started early", job.name);
                running.push(job);
            }
            let slots = running.iter().filter(|job| matches!(job.load, Load::Slots(_))).map(|job| job.load.weight());
            assert!(slots.sum::<usize>() <= cores + 1);
            if running.is_empty() {
                return [ended, scheduler.blocked().map(|(job, _)| job.name.clone()).collect()];
            }
            let job = running.remove(ended.len() * stride % running.len());
            scheduler.finish(job, job.name != failing);
            ended.push(job.name.clone());
        }
    }

    #[test]
    fn every_job_runs_after_its_needs_and_within_the_slots() {
        let jobs = jobs("").unwrap();
        for (cores, stride) in [(1, 0), (2, 0), (2, 1), (2, 7), (64, 3)] {
            let [ended, _] = simulate(&jobs, cores, stride, "install-kafka");
            assert_eq!((ended.len(), ended.last().unwrap().as_str()), (jobs.len(), "coordinators"));
        }
    }

    #[test]
    fn a_failed_build_blocks_only_what_needs_it() {
        let [ended, blocked] = simulate(&jobs("--only wire,coordinators").unwrap(), 2, 0, "build-tests");
        assert_eq!(blocked, ["deterministic", "coordinators"]);
        assert!(ended.contains(&"wire".to_owned()));
    }
}
