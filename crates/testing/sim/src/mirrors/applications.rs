//! Two applications that move between the clusters, together or one by one, as the disaster recovery guide says.
//!
//! Each has a job that reads one topic and writes another, a share group, and temporary topics that it deletes again.
//! They have a pair of mirrors of their own, which no disaster stops, so every switchover has to be complete.

use std::collections::VecDeque;

use metadata::mirror::{Patterns, TopicMirror, TopicState};
use protocol::sorted::SortedSet;

use self::{requests::Request, switchover::Switchover};
use super::{
    A, B, MS, NAMES, Regions, Side,
    actor::{Action, Actor, BACKOFF_NS, Input},
    other,
};

mod requests;
mod switchover;

/// The name of the mirror in both clusters.
const MIRROR: &str = "applications";

const PACE_NS: u64 = 400 * MS;

struct Names {
    pattern: &'static str,
    input: &'static str,
    output: &'static str,
    temporary: [&'static str; 3],
    job: &'static str,
    queue: &'static str,
}

impl Names {
    fn topics(&self) -> impl Iterator<Item = &'static str> + use<> {
        [self.input, self.output].into_iter().chain(self.temporary)
    }
}

const APPLICATIONS: [Names; 2] = [
    Names {
        pattern: r"a\..*",
        input: "a.in",
        output: "a.out",
        temporary: ["a.1", "a.2", "a.3"],
        job: "a-job",
        queue: "a-queue",
    },
    Names {
        pattern: r"b\..*",
        input: "b.in",
        output: "b.out",
        temporary: ["b.1", "b.2", "b.3"],
        job: "b-job",
        queue: "b-queue",
    },
];

#[derive(Debug, Default)]
struct Application {
    /// Where it runs.
    home: Side,
    /// Its topics that were created and not deleted.
    live: SortedSet<&'static str>,
    /// The topics that it has deleted, each with the cluster where it did.
    deleted: Vec<(&'static str, Side)>,
    /// The ends of its input and output, as far as they are acknowledged.
    ends: [i64; 2],
    /// The offsets that the job has tried to commit, each with the end of its output at the time.
    commits: Vec<(i64, i64)>,
    /// The start offset that the share group has reached.
    start: Option<i64>,
}

#[derive(Clone, Debug)]
enum Step {
    /// Repeats a request until it has had its effect.
    Send(Side, Request),
    /// Commits the job's offset at the end of its input.
    Commit(usize),
    /// Lets the share group finish some of the input.
    Acknowledge(usize),
    Switch(Switchover),
}

#[derive(Debug, Default)]
pub(super) struct Applications {
    all: [Application; 2],
    steps: VecDeque<Step>,
    is_set_up: bool,
}

/// Whether a topic is theirs. Its cluster's own clients and checks do not know it.
pub(crate) fn is_application_topic(name: &str) -> bool {
    APPLICATIONS.iter().any(|names| names.topics().any(|topic| topic == name))
}

fn member(regions: &Regions, side: Side, topic: &str) -> Option<TopicMirror> {
    TopicMirror::of_topic(&regions.clusters[side].image.1, topic)
}

fn exists(regions: &Regions, side: Side, topic: &str) -> bool {
    regions.clusters[side].image.1.topics.id(topic).is_some()
}

fn is_in(regions: &Regions, side: Side, topic: &str, state: TopicState) -> bool {
    member(regions, side, topic).is_some_and(|member| member.state == state)
}

impl Applications {
    fn set_up(&mut self) {
        let topics = APPLICATIONS.iter().flat_map(|names| [names.input, names.output]);
        self.steps.extend(topics.map(|topic| Step::Send(A, Request::CreateTopic(topic))));
        let all = APPLICATIONS.map(|names| names.pattern).join(",");
        self.steps
            .extend([(B, Some(all)), (A, None)].map(|(side, topics)| Step::Send(side, Request::CreateMirror(topics))));
        for (application, names) in self.all.iter_mut().zip(&APPLICATIONS) {
            application.live.extend([names.input, names.output]);
        }
    }

    fn choose(&mut self, regions: &mut Regions) {
        let index = regions.rng.usize(..2);
        let (application, names) = (&mut self.all[index], &APPLICATIONS[index]);
        let (home, standby) = (application.home, other(application.home));
        let resume = is_in(regions, standby, names.output, TopicState::Paused);
        let temporary = names.temporary.into_iter().find(|topic| application.deleted.iter().all(|(it, _)| it != topic));
        match (regions.rng.u8(..100), temporary) {
            (..15, Some(topic)) if application.live.insert(topic) => {
                self.steps.push_back(Step::Send(home, Request::CreateTopic(topic)));
            }
            // A copy that has not been aligned yet looks like a topic that only the standby has ever had.
            (..15, Some(topic)) if !is_in(regions, standby, topic, TopicState::LogAlignment) => {
                application.live.remove(topic);
                application.deleted.push((topic, home));
                regions.count(home, "topics of applications deleted");
                self.steps.push_back(Step::Send(home, Request::DeleteTopic(topic)));
            }
            (15..30, _) => self.steps.push_back(Step::Send(standby, Request::SetPaused(names.output, !resume))),
            (30..42, _) => self.plan_switchover(regions, index),
            _ => self.steps.extend([
                Step::Send(home, Request::Produce(index, 0)),
                Step::Send(home, Request::Produce(index, 1)),
                Step::Commit(index),
                Step::Acknowledge(index),
                Step::Send(standby, Request::CheckJob(index)),
            ]),
        }
    }

    fn plan_switchover(&mut self, regions: &mut Regions, index: usize) {
        let to = other(self.all[index].home);
        let is_whole = self.all.iter().all(|it| it.home != to) && regions.rng.bool();
        let moved = if is_whole { vec![0, 1] } else { vec![index] };
        let has_copies = |index: &usize| {
            let topics = [APPLICATIONS[*index].input, APPLICATIONS[*index].output];
            // `mirror stop --dry-run` fails for these.
            let is_aligning = |topic| {
                member(regions, to, topic).is_some_and(|it| it.state == TopicState::LogAlignment && !it.is_orphan)
            };
            topics.iter().all(|topic| member(regions, to, topic).is_some())
                && !APPLICATIONS[*index].topics().any(is_aligning)
        };
        if !moved.iter().all(has_copies) {
            return;
        }
        let outputs = moved.iter().map(|index| APPLICATIONS[*index].output);
        self.steps.extend(outputs.map(|topic| Step::Send(to, Request::SetPaused(topic, false))));
        let patterns = Vec::from_iter(moved.iter().map(|index| APPLICATIONS[*index].pattern)).join(",");
        let patterns = Patterns::new(&patterns).expect("valid patterns");
        self.steps.push_back(Step::Switch(Switchover::new(to, moved, patterns, is_whole)));
    }

    /// Works on the first step. Returns `None` if that is done, or has been replaced.
    fn work(&mut self, regions: &mut Regions) -> Result<Option<Action>, String> {
        let replacement = match self.steps.pop_front().expect("there is a step") {
            Step::Send(side, request) => {
                let action = request.action(side, regions);
                if action.is_some() {
                    self.steps.push_front(Step::Send(side, request));
                }
                return Ok(action);
            }
            Step::Commit(index) => {
                let Application { home, ends: [input, output], commits, .. } = &mut self.all[index];
                commits.push((*input, *output));
                vec![Step::Send(*home, Request::Commit(index, *input))]
            }
            Step::Acknowledge(index) => {
                let Application { home, ends: [input, _], start, .. } = &mut self.all[index];
                let offset = *start.insert(regions.rng.i64(start.unwrap_or(0)..=*input));
                vec![Step::Send(*home, Request::SetStart(index, offset))]
            }
            Step::Switch(mut switchover) => {
                let Some(requests) = switchover.advance(&mut self.all, regions)? else { return Ok(None) };
                let is_waiting = requests.is_empty();
                self.steps.push_front(Step::Switch(switchover));
                if is_waiting {
                    return Ok(Some(Action::Sleep(3 * PACE_NS)));
                }
                requests.into_iter().map(|(side, request)| Step::Send(side, request)).collect()
            }
        };
        replacement.into_iter().rev().for_each(|step| self.steps.push_front(step));
        Ok(None)
    }

    /// No mirror may bring a deleted topic back.
    fn check_deletions(&self, regions: &Regions) -> Result<(), String> {
        let mut deleted = self.all.iter().flat_map(|application| &application.deleted);
        match deleted.find(|(topic, side)| exists(regions, *side, topic)) {
            Some((topic, side)) => Err(format!("{}: the deleted topic {topic} is back", NAMES[*side])),
            None => Ok(()),
        }
    }
}

impl Actor for Applications {
    fn step(&mut self, input: Input, regions: &mut Regions) -> Result<Action, String> {
        match (input, self.steps.front()) {
            (Input::Response(frame), Some(Step::Send(side, request))) => {
                let is_done = request.accept(*side, &frame, &mut self.all, regions)?;
                self.steps.drain(..usize::from(is_done));
                return Ok(Action::Sleep(if is_done { MS } else { PACE_NS / 2 }));
            }
            (Input::Timer, _) => {}
            _ => return Ok(Action::Sleep(BACKOFF_NS)),
        }
        if !std::mem::replace(&mut self.is_set_up, true) {
            self.set_up();
        } else if self.steps.is_empty() && !regions.is_ending {
            self.check_deletions(regions)?;
            self.choose(regions);
            return Ok(Action::Sleep(2 * PACE_NS));
        }
        while !self.steps.is_empty() {
            if let Some(action) = self.work(regions)? {
                return Ok(action);
            }
        }
        self.check_deletions(regions).map(|()| Action::Sleep(PACE_NS))
    }

    fn pending(&self, _: &Regions) -> Option<String> {
        self.steps.front().map(|step| format!("the applications are stuck at {step:?}"))
    }
}
