//! A guest that may write to a topic at times, and a guard who gives it the right and takes it away.
//!
//! The guard makes the next change once the guest has felt the last one. So a node that never hears of a change keeps
//! the run from its end. And the log of the topic never has more records than were accepted or are in doubt: nothing
//! that was refused is in it.

use std::borrow::Cow;

use metadata::authorizer::{Operation, ResourceKind};
use protocol::{
    ErrorCode, api,
    codec::Records,
    messages::{
        create_acls::{AclCreation, CreateAclsRequest},
        delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression},
    types::Uuid,
};

use crate::{
    client::{Client, Cx, Heard, Input, Links},
    history::History,
};

const USER: &str = "guest";

/// The version of Produce, with names of topics, and that of the requests about ACLs.
const PRODUCE: i16 = 9;
const ACLS: i16 = 3;

/// The codes of an ACL for exactly one name, and of one that allows.
const LITERAL: i8 = 3;
const ALLOW: i8 = 3;

/// How many answers in a row have to agree with the right of the guest.
const FELT: u32 = 3;

/// How many answers of a single node may contradict it.
const CONTRARY_MAX: u32 = 100;

/// What the guard and the guest know of each other.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    /// Whether the guest has the right; `None` while that changes.
    has_right: Option<bool>,
    /// So many of its requests have since been answered accordingly, one after the other.
    felt: u32,
    /// And so many otherwise.
    contrary: u32,
}

impl Admission {
    fn was(&mut self, admitted: bool) {
        match self.has_right {
            Some(has_right) if has_right == admitted => self.felt += 1,
            Some(_) => (self.felt, self.contrary) = (0, self.contrary + 1),
            None => {}
        }
    }
}

/// Writes one record after the other, whether it may or not.
#[derive(Debug)]
pub(crate) struct Guest {
    links: Links<()>,
    topic: usize,
    pace_us: u64,
    accepted: i64,
    in_doubt: i64,
}

impl Guest {
    #[must_use]
    pub(crate) fn new(name: String, topic: usize, pace_us: u64) -> Self {
        Self { links: Links::new(name), topic, pace_us, accepted: 0, in_doubt: 0 }
    }

    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if !self.links.is_free() {
            return;
        }
        // Nobody tells it the leader while it has no right. Any node has to refuse it then.
        let to = self.links.leader(cx, self.topic, 0).or_else(|| self.links.anybody(cx));
        let Some(to) = to.filter(|to| self.links.reach(cx, *to)) else { return };
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.append(cx.now.wall, None, Some(b"was here"), &[]);
        let records = Some(Records::Bytes(Cow::Owned(batch.build())));
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let name = cx.history.topics[self.topic].name.clone().into();
        let topic_data = vec![TopicProduceData { name, topic_id: Uuid::default(), partition_data }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data };
        self.links.send(cx, to, &request, PRODUCE, ());
    }

    fn take(&mut self, body: &[u8], cx: &mut Cx<'_>) -> Result<(), String> {
        let (_, answer) =
            api::decode_response::<ProduceRequest<'_>>(body, PRODUCE).map_err(|error| format!("{error:?}"))?;
        let answer = &answer.responses[0].partition_responses[0];
        match answer.error_code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED => cx.history.admission.was(false),
            ErrorCode::NONE => {
                cx.history.admission.was(true);
                if answer.base_offset.0 > self.accepted + self.in_doubt {
                    let (accepted, in_doubt) = (self.accepted, self.in_doubt);
                    let offset = answer.base_offset;
                    return Err(format!("offset {offset:?} after {accepted} records and {in_doubt} in doubt"));
                }
                self.accepted += 1;
            }
            code if cx.history.may_refuse(code) => {
                self.in_doubt += 1;
                self.links.doubt(cx);
            }
            code => return Err(format!("{code:?}")),
        }
        // In a cluster, a node may be cut off from the others for any time.
        if cx.history.admission.contrary > CONTRARY_MAX && !cx.history.is_cluster {
            return Err(format!("after {CONTRARY_MAX} requests, the node goes by an old right"));
        }
        Ok(())
    }
}

impl Client for Guest {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn user(&self) -> Option<&'static str> {
        Some(USER)
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        match self.links.on(input, cx) {
            Heard::Nothing | Heard::Leaders => {}
            Heard::Lost(_, lost) => self.in_doubt += lost.len() as i64,
            Heard::Answer(_, (), body) => {
                if let Err(what) = self.take(&body, cx) {
                    cx.history.violated(format!("{}: {what}", self.links.name()));
                }
                self.links.pause(cx, self.pace_us);
            }
        }
        self.go_on(cx);
    }

    fn is_done(&self, _: &History) -> bool {
        true
    }
}

/// Gives the right and takes it away.
#[derive(Debug)]
pub(crate) struct Guard {
    links: Links<()>,
    topic: usize,
    /// Whether the guest has the right, or is to have it.
    gives: bool,
    /// Whether the last change was answered.
    is_settled: bool,
    changes: u32,
    /// Requests whose outcome is unknown. A broker that was cut off may yet pass them on, and so undo a later change.
    in_doubt: usize,
    /// How many changes there were when the faults ended.
    at_end: Option<u32>,
}

impl Guard {
    #[must_use]
    pub(crate) fn new(name: String, topic: usize, history: &mut History) -> Self {
        history.admission.has_right = Some(false);
        let links = Links::new(name);
        Self { links, topic, gives: false, is_settled: true, changes: 0, in_doubt: 0, at_end: None }
    }

    /// Whether the right was given and taken away again after the faults.
    fn is_over(&self) -> bool {
        self.is_settled && !self.gives && self.at_end.is_some_and(|before| self.changes >= before + 2)
    }

    fn go_on(&mut self, cx: &mut Cx<'_>) {
        if cx.is_ending && self.at_end.is_none() {
            self.at_end = Some(self.changes);
        }
        let may_be_undone = self.is_settled && self.in_doubt > 0 && cx.history.admission.contrary > CONTRARY_MAX;
        if cx.is_ending && may_be_undone {
            // Unless the change was undone, this writes no record. So it hides no node that has missed one.
            (self.is_settled, self.in_doubt, self.changes) = (false, self.in_doubt - 1, self.changes.saturating_sub(1));
        }
        // A request in doubt can still undo the last change.
        if !self.links.is_free() || self.is_over() && self.in_doubt == 0 {
            return;
        }
        if self.is_over() || self.is_settled && cx.history.admission.felt < FELT {
            return self.links.pause(cx, 50_000);
        }
        let Some(to) = self.links.anybody(cx) else { return };
        if self.is_settled {
            (self.gives, self.is_settled) = (!self.gives, false);
        }
        cx.history.admission = Admission::default();
        let name = cx.history.topics[self.topic].name.clone().into();
        let (resource_type, operation) = (ResourceKind::Topic.code(), Operation::Write.code());
        let principal = format!("User:{USER}").into();
        cx.note(format_args!("the guest is to have the right: {}", self.gives));
        if self.gives {
            let acl = AclCreation {
                resource_type,
                resource_name: name,
                resource_pattern_type: LITERAL,
                principal,
                host: "*".into(),
                operation,
                permission_type: ALLOW,
            };
            self.links.send(cx, to, &CreateAclsRequest { creations: vec![acl] }, ACLS, ());
        } else {
            let filter = DeleteAclsFilter {
                resource_type_filter: resource_type,
                resource_name_filter: Some(name),
                pattern_type_filter: LITERAL,
                principal_filter: Some(principal),
                host_filter: None,
                operation,
                permission_type: ALLOW,
            };
            self.links.send(cx, to, &DeleteAclsRequest { filters: vec![filter] }, ACLS, ());
        }
    }

    fn take(&mut self, body: &[u8], cx: &mut Cx<'_>) -> Result<(), String> {
        let broken = |error: protocol::DecodeError| format!("{error:?}");
        let code = if self.gives {
            api::decode_response::<CreateAclsRequest<'_>>(body, ACLS).map_err(broken)?.1.results[0].error_code
        } else {
            api::decode_response::<DeleteAclsRequest<'_>>(body, ACLS).map_err(broken)?.1.filter_results[0].error_code
        };
        match code {
            ErrorCode::NONE => {
                cx.history.admission = Admission { has_right: Some(self.gives), ..Admission::default() };
                self.is_settled = true;
                self.changes += 1;
                Ok(())
            }
            code if cx.history.may_refuse(code) => {
                self.in_doubt += 1;
                self.links.doubt(cx);
                Ok(())
            }
            code => Err(format!("{code:?}")),
        }
    }
}

impl Client for Guard {
    fn name(&self) -> &str {
        self.links.name()
    }

    fn on(&mut self, input: Input, cx: &mut Cx<'_>) {
        match self.links.on(input, cx) {
            Heard::Nothing | Heard::Leaders => {}
            Heard::Lost(_, lost) => self.in_doubt += lost.len(),
            Heard::Answer(_, (), body) => {
                if let Err(what) = self.take(&body, cx) {
                    cx.history.violated(format!("{}: {what}", self.links.name()));
                }
                self.links.pause(cx, 100_000);
            }
        }
        self.go_on(cx);
    }

    fn is_done(&self, history: &History) -> bool {
        self.is_over() && history.admission.felt >= FELT
    }
}
