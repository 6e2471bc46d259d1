//! A round that copies the offsets and configs of the groups that this broker coordinates.
//!
//! | file | step |
//! |---|---|
//! | `reader` | reads the groups' offsets at the source |
//! | `configs` | copies their configs |
//! | `ends` | then reads the source's end offsets |
//! | `checkpoint` | decides how far the copies may advance, given what the leaders here have |
//! | `writer` | passes that to the coordinators |

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use coordinator::group::{Copies, Response};
use metadata::mirror::{Phase, TopicState};
use protocol::{
    ErrorCode,
    status::{MirrorFault, MirrorFaultKind, SyncTask},
    types::Monotonic,
};
use server_common::PendingResult;

use self::{
    checkpoint::{Checkpoint, Checkpoints, Positions},
    configs::{ConfigCopier, SeenConfigs},
    ends::EndsReader,
    reader::{GroupReader, SourceGroups},
    writer::{SharesWritten, Writer},
};
use super::{
    MirrorContext, fault,
    leaders::LeaderPoll,
    omission,
    rounds::{Round, Scope},
};

mod checkpoint;
mod configs;
mod ends;
mod reader;
mod writer;

/// The pauses before a round's polls of the leaders. A mirror that keeps up passes a checkpoint within these.
const PAUSES_MS: [u64; 4] = [300, 500, 1_000, 2_000];

/// The copies in paused topics do not advance, but may be ahead too.
const WITH_COPIES: &[TopicState] = &[TopicState::Mirroring, TopicState::Paused];

#[derive(Default)]
pub(super) struct OffsetsRound {
    stage: Stage,
    /// The offsets that earlier rounds have copied, so that the source can be asked whether it still has them.
    copies: Copies,
    checkpoints: Checkpoints,
    configs: SeenConfigs,
    shares: SharesWritten,
}

#[derive(Default)]
enum Stage {
    #[default]
    Start,
    ListingCopies(Vec<PendingResult<Response>>),
    Reading(GroupReader),
    Configuring(SourceGroups, ConfigCopier),
    ReadingEnds(SourceGroups, EndsReader),
    Waiting {
        checkpoint: Checkpoint,
        attempt: usize,
        due: Monotonic,
        leaders: Option<LeaderPoll>,
    },
    Writing(Writer),
}

impl Round for OffsetsRound {
    const TASK: SyncTask = SyncTask::Offsets;

    fn restart(&mut self) {
        (self.stage, self.copies) = (Stage::Start, Copies::default());
    }

    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        let result = ready!(self.advance(cx, scope));
        // A forced stop needs this warning most when there is no source to compare with.
        if self.copies.may_be_ahead && !matches!(self.stage, Stage::Writing(_)) {
            let detail = "committed offsets may be ahead of a topic that had failed or was missing here; after a \
                          forced stop, reset the jobs that write to topics with lag";
            scope.omissions.push(omission(fault(MirrorFaultKind::Unverified, detail)));
        }
        self.restart();
        Poll::Ready(result)
    }
}

impl OffsetsRound {
    fn advance(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        let now = cx.now.mono;
        loop {
            self.stage = match &mut self.stage {
                Stage::Start => {
                    let topics = topics_in(cx, scope, WITH_COPIES);
                    if is_idle(scope, &topics) {
                        *self = Self::default();
                        return scope.idle();
                    }
                    Stage::ListingCopies(cx.coordinators.groups.mirrored_offsets(&topics, cx.now))
                }
                Stage::ListingCopies(pending) => {
                    while let Some(last) = pending.last_mut() {
                        match ready!(last.poll(cx.channel.waker)) {
                            Ok(Response::MirroredOffsets(Ok(Copies { offsets, idle_shares, may_be_ahead }))) => {
                                self.copies.may_be_ahead |= may_be_ahead;
                                self.copies.offsets.extend(offsets);
                                self.copies.idle_shares.extend(idle_shares);
                            }
                            Ok(Response::MirroredOffsets(Err(error))) => scope.omissions.push(writer::failure(error)),
                            _ => scope.omissions.push(writer::failure(ErrorCode::NOT_COORDINATOR)),
                        }
                        pending.pop();
                    }
                    let topics = topics_in(cx, scope, &[TopicState::Mirroring]);
                    if is_idle(scope, &topics) {
                        *self = Self { copies: std::mem::take(&mut self.copies), ..Self::default() };
                        return scope.idle();
                    }
                    self.shares.retain(&topics);
                    self.copies.offsets.retain(|(_, topic, _)| topics.binary_search(topic).is_ok());
                    self.copies.idle_shares.retain(|(_, topic)| topics.binary_search(topic).is_ok());
                    let copied = self.copies.offsets.iter().map(|(group, ..)| (Arc::clone(group), false));
                    let known = copied.chain(self.shares.groups().map(|group| (group, true))).collect();
                    Stage::Reading(GroupReader::new(cx, scope, known))
                }
                Stage::Reading(reader) => {
                    let groups = ready!(reader.poll(cx, scope))?;
                    scope.omissions.extend(self.shares.unexplained(&scope.mirror, &self.copies.idle_shares, &groups));
                    let copier = ConfigCopier::new(cx, scope, &groups.configurable, &mut self.configs);
                    Stage::Configuring(groups, copier)
                }
                Stage::Configuring(groups, copier) => {
                    ready!(copier.poll(cx, scope, &mut self.configs));
                    if groups.commits.is_empty()
                        && self.copies.offsets.is_empty()
                        && !self.copies.may_be_ahead
                        && self.shares.groups().next().is_none()
                    {
                        self.checkpoints = Checkpoints::default();
                        return Poll::Ready(Ok(()));
                    }
                    Stage::ReadingEnds(std::mem::take(groups), EndsReader::new(cx, scope))
                }
                Stage::ReadingEnds(groups, reader) => {
                    let ends = ready!(reader.poll(cx, scope))?;
                    let checkpoint = Checkpoint { read_at: reader.began_at, groups: std::mem::take(groups), ends };
                    Stage::Waiting { checkpoint, attempt: 0, due: now.plus_ms(PAUSES_MS[0]), leaders: None }
                }
                Stage::Waiting { checkpoint, attempt, due, leaders } => {
                    ready!(cx.sleep_until(*due));
                    let poll =
                        leaders.get_or_insert_with(|| LeaderPoll::send(cx, checkpoint.ends.keys().map(|it| &**it)));
                    ready!(poll.poll(cx));
                    let positions = Positions::of(cx, &scope.mirror, poll, checkpoint.read_at);
                    let decision = self.checkpoints.decide(&scope.mirror, checkpoint, &positions, &self.copies, now);
                    *attempt += 1;
                    if let Some(pause_ms) = PAUSES_MS.get(*attempt).filter(|_| decision.is_waiting) {
                        (*due, *leaders) = (now.plus_ms(*pause_ms), None);
                        continue;
                    }
                    let offsets = self.checkpoints.offsets(checkpoint, &positions, &decision, &self.copies.offsets);
                    let mut writer = Writer::new(cx, scope, offsets, checkpoint, &self.shares);
                    if self.checkpoints.has_caught_up() {
                        writer.clear_may_be_ahead(cx, &topics_in(cx, scope, WITH_COPIES));
                    }
                    scope.omissions.extend(self.checkpoints.conclude(std::mem::take(checkpoint), decision));
                    Stage::Writing(writer)
                }
                Stage::Writing(writer) => return writer.poll(cx, scope, &mut self.shares).map(Ok),
            };
        }
    }
}

fn is_idle(scope: &Scope, topics: &[Arc<str>]) -> bool {
    scope.mirror.groups_include.is_empty() || topics.is_empty() && scope.mirror.phase != Phase::Active
}

/// Sorted.
fn topics_in(cx: &MirrorContext<'_>, scope: &Scope, states: &[TopicState]) -> Vec<Arc<str>> {
    let members = cx.members(&scope.mirror).into_iter();
    members.filter(|(_, member)| states.contains(&member.state)).map(|(name, _)| name).collect()
}
