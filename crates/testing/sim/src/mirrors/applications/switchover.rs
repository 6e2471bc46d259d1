//! "Switch over without loss", as `milena mirror start` and `stop` carry it out, and what has to hold afterward.

use metadata::mirror::{
    Omissions, Patterns, TopicMirror, keys,
    readiness::{Next, PlannedStop},
};

use super::{
    APPLICATIONS, Application, MIRROR, Names, exists, member,
    requests::{Request, log_end},
};
use crate::mirrors::{NAMES, Regions, Side, other};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Fence,
    CatchUp,
    AwaitStop,
    Done,
}

#[derive(Clone, Debug)]
pub(super) struct Switchover {
    to: Side,
    /// Indexes of applications.
    moved: Vec<usize>,
    patterns: Patterns,
    is_whole: bool,
    stop: PlannedStop,
    stage: Stage,
    /// What the stop has listed as not copied.
    listed: Omissions,
}

type Requests = Vec<(Side, Request)>;

impl Switchover {
    pub(super) fn new(to: Side, moved: Vec<usize>, patterns: Patterns, is_whole: bool) -> Self {
        let stop = PlannedStop::new((!is_whole).then(|| patterns.clone()));
        Self { to, moved, patterns, is_whole, stop, stage: Stage::Fence, listed: Omissions::default() }
    }

    /// The topics of the moved applications that exist in a cluster.
    fn topics(&self, regions: &Regions, side: Side) -> Vec<&'static str> {
        let names = self.moved.iter().map(|index| &APPLICATIONS[*index]);
        let all = names.flat_map(Names::topics);
        all.filter(|topic| exists(regions, side, topic)).collect()
    }

    fn read_only(&self, regions: &Regions) -> Vec<(&'static str, TopicMirror)> {
        let members =
            self.topics(regions, self.to).into_iter().map(|topic| Some((topic, member(regions, self.to, topic)?)));
        members.flatten().filter(|(_, member)| member.is_read_only()).collect()
    }

    /// Returns the requests to complete before the next call: none while it waits, and `None` at its end.
    pub(super) fn advance(
        &mut self,
        all: &mut [Application],
        regions: &mut Regions,
    ) -> Result<Option<Requests>, String> {
        let (requests, stage) = match self.stage {
            Stage::Fence => (self.fence(regions)?, Stage::CatchUp),
            Stage::CatchUp => self.catch_up(regions)?,
            // The mirror can create a topic until its settings change.
            Stage::AwaitStop if self.read_only(regions).iter().any(|(_, it)| it.is_copying()) => {
                (Vec::new(), Stage::CatchUp)
            }
            Stage::AwaitStop if !self.read_only(regions).is_empty() => (Vec::new(), Stage::AwaitStop),
            Stage::AwaitStop => (self.verify(all, regions)?, Stage::Done),
            Stage::Done => return Ok(None),
        };
        self.stage = stage;
        Ok(Some(requests))
    }

    fn fence(&self, regions: &Regions) -> Result<Requests, String> {
        let from = other(self.to);
        let config = regions.config(from, MIRROR).ok_or("a mirror is gone")?;
        let topics = self.topics(regions, from).into_iter();
        let topics = topics.filter(|topic| member(regions, from, topic).is_none_or(|member| !member.is_orphan));
        let configs = vec![
            (keys::TOPICS_INCLUDE, Some(config.topics_include.union(&self.patterns))),
            (keys::TOPICS_RELEASED, config.topics_released.without(&self.patterns).to_config()),
            (keys::PHASE, Some("active".to_owned())),
        ];
        Ok(topics.map(Request::Start).chain([Request::SetConfigs(configs)]).map(|request| (from, request)).collect())
    }

    fn catch_up(&mut self, regions: &mut Regions) -> Result<(Requests, Stage), String> {
        let (to, topics) = (self.to, self.read_only(regions));
        let (config, reports) = (regions.config(to, MIRROR).ok_or("a mirror is gone")?, regions.reports(to, MIRROR)?);
        let next = self.stop.next(&reports.observation(&config, &topics));
        self.listed = reports.omissions();
        regions.note(to, format_args!("the applications' stop has to {next:?}: {:?}", self.listed));
        let hand_over = match self.is_whole {
            true => (keys::PHASE, Some("stopped".to_owned())),
            false => (keys::TOPICS_RELEASED, config.topics_released.with(&self.patterns).to_config()),
        };
        let hand_over = (to, Request::SetConfigs(vec![hand_over]));
        match next {
            Next::Reject => Err(format!("{}: both clusters stay read-only: {reports:?}", NAMES[to])),
            Next::Wait(_) => Ok((Vec::new(), Stage::CatchUp)),
            Next::Release => Ok((vec![hand_over], Stage::CatchUp)),
            Next::Stop => {
                let stops = topics.iter().map(|(topic, _)| (to, Request::Stop(topic)));
                Ok(([hand_over].into_iter().chain(stops).collect(), Stage::AwaitStop))
            }
        }
    }

    fn verify(&self, all: &mut [Application], regions: &mut Regions) -> Result<Requests, String> {
        let (to, mut requests) = (self.to, Vec::new());
        let is_listed = |name: &str| self.listed.iter().any(|(_, it)| it.resource.as_deref() == Some(name));
        for &index in &self.moved {
            let (application, names) = (&mut all[index], &APPLICATIONS[index]);
            for topic in &application.live {
                let is_writable = |side| {
                    exists(regions, side, topic) && member(regions, side, topic).is_none_or(|it| !it.is_read_only())
                };
                if !is_writable(to) || is_writable(other(to)) {
                    return Err(format!("{} is not the only cluster that accepts writes for {topic}", NAMES[to]));
                }
            }
            for (topic, end) in [names.input, names.output].into_iter().zip(application.ends) {
                // The stop has added a producer reset.
                if log_end(regions, to, topic).is_some_and(|copied| copied <= end) {
                    return Err(format!("{}: {topic} lacks records below offset {end}", NAMES[to]));
                }
            }
            let checks = [(names.job, Request::VerifyJob(index)), (names.queue, Request::VerifyQueue(index))];
            requests.extend(checks.into_iter().filter(|(group, _)| !is_listed(group)).map(|(_, check)| (to, check)));
            application.home = to;
        }
        regions
            .count(to, if self.is_whole { "switchovers of all applications" } else { "partial switchovers completed" });
        Ok(requests)
    }
}
