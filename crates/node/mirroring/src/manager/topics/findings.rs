//! Writes what the leaders have found out into the states of their topics, and lists it. This needs no source.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use metadata::mirror::{FindingKind, TopicMirror, TopicState};
use protocol::{
    status::{MirrorFaultKind, Omission},
    types::OffsetRange,
};

use crate::manager::{
    MirrorContext,
    controller::{ControllerCall, set_state},
    fault,
    leaders::LeaderPoll,
    omission_in,
    rounds::Scope,
};

pub(in crate::manager) struct Recorder {
    leaders: Option<LeaderPoll>,
    calls: VecDeque<ControllerCall>,
}

impl Recorder {
    pub(super) fn new(cx: &MirrorContext<'_>, scope: &Scope) -> Self {
        let members = cx.members(&scope.mirror);
        Self { leaders: Some(LeaderPoll::send(cx, members.keys().map(|name| &**name))), calls: VecDeque::new() }
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<()> {
        if let Some(leaders) = &mut self.leaders {
            ready!(leaders.poll(cx));
            let mut changes = Vec::new();
            for (name, member) in cx.members(&scope.mirror).into_iter().filter(|(_, member)| member.is_copying()) {
                let Some(topic) = cx.image.topics.by_name(&name) else { continue };
                let mut next = member.next(member.state);
                for status in topic.partitions.keys().filter_map(|index| leaders.status(topic, *index, &member)) {
                    next.findings.update(member.state, status);
                }
                scope.omissions.extend(omissions(&name, &next));
                if scope.mirror.topics_released.contains(&name) {
                    let detail = "a partial stop has not finished; repeat it, or undo it with `milena mirror start`";
                    scope.omissions.push(omission_in(&name, &name, fault(MirrorFaultKind::Released, detail)));
                }
                changes.extend((next.findings != member.findings).then(|| set_state(&name, &next)));
            }
            if cx.is_upgraded() {
                self.calls = ControllerCall::alter_configs(&changes).collect();
            }
            self.leaders = None;
        }
        while let Some(call) = self.calls.front_mut() {
            // The leaders keep reporting what a failed call has not recorded.
            drop(ready!(call.poll(cx)));
            self.calls.pop_front();
        }
        Poll::Ready(())
    }
}

pub(super) fn orphan(topic: &str, member: &TopicMirror) -> Omission {
    let detail = match member.state {
        // It was never compared, so the source may never have had it.
        TopicState::LogAlignment => {
            "the source does not have this topic, so its records are only here; if it is still in use, make it \
             writable with `milena mirror stop --topics`"
        }
        _ => "the source does not have this topic; its copy is kept until you delete it",
    };
    omission_in(topic, topic, fault(MirrorFaultKind::TopicDeleted, detail))
}

/// Failures are missing, because the partitions report those themselves.
fn omissions(topic: &str, member: &TopicMirror) -> Vec<Omission> {
    let span = |offsets: &OffsetRange| format!("offsets {} to {}", offsets.start, offsets.end.plus(-1));
    let findings = member.findings.iter().filter_map(|(kind, partition, offsets)| {
        let (kind, detail) = match kind {
            FindingKind::Skipped => {
                (MirrorFaultKind::Skipped, format!("the source deleted {} before they were copied", span(offsets)))
            }
            FindingKind::Unverified => (
                MirrorFaultKind::Unverified,
                format!(
                    "compaction may not explain why the source lacks {}, so some keys may differ; delete the topic \
                     here to copy it again",
                    span(offsets)
                ),
            ),
            FindingKind::Diverged | FindingKind::MissedCompaction => return None,
        };
        Some(omission_in(topic, &format!("{topic}-{partition}"), fault(kind, detail)))
    });
    findings.chain(member.is_orphan.then(|| orphan(topic, member))).collect()
}
