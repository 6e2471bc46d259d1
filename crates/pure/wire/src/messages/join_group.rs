//! JoinGroup: enter a classic group, or a new generation of it.
//!
//! Source: KIP-62, KIP-345, KIP-394, KIP-559, KIP-800, KIP-814.

use crate::{ErrorCode, Message, codec::Bytes, types::Str};

/// JoinGroup (key 11): enter a classic group, or a new generation of it.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 11, versions = "0..=9", flexible = "6+", listeners = "broker")]
pub struct JoinGroupRequest<'a> {
    /// The id of the group.
    pub group_id: Str<'a>,
    /// After how long without a heartbeat the member is removed, in milliseconds.
    pub session_timeout_ms: i32,
    /// How long the member may take to join again in a rebalance, in milliseconds.
    #[field(versions = "1+", default = -1, ignorable)]
    pub rebalance_timeout_ms: i32,
    /// The id that the broker assigned; empty at first.
    pub member_id: Str<'a>,
    /// The member's `group.instance.id`; null for a dynamic member.
    #[field(versions = "5+", nullable)]
    pub group_instance_id: Option<Str<'a>>,
    /// The protocol type of the group: `consumer` for consumers, `connect` for Connect.
    pub protocol_type: Str<'a>,
    /// The assignors that the member supports, best first, with its metadata for each.
    pub protocols: Vec<JoinGroupRequestProtocol<'a>>,
    /// The reason as text, or null.
    #[field(versions = "8+", nullable, ignorable)]
    pub reason: Option<Str<'a>>,
}

/// An assignor that the member supports.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct JoinGroupRequestProtocol<'a> {
    /// The assignor.
    pub name: Str<'a>,
    /// The member's metadata for it, in the assignor's own format.
    pub metadata: Bytes<'a>,
}

/// The answer to [`JoinGroupRequest`].
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 11, versions = "0..=9", flexible = "6+")]
pub struct JoinGroupResponse<'a> {
    /// How long the client must pause because of a quota, in milliseconds.
    #[field(versions = "2+", ignorable)]
    pub throttle_time_ms: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The new generation of the group; -1 if there is none.
    #[field(default = -1)]
    pub generation_id: i32,
    /// The protocol type of the group: `consumer` for consumers, `connect` for Connect.
    #[field(versions = "7+", nullable, ignorable)]
    pub protocol_type: Option<Str<'a>>,
    /// The assignor that the group uses, by name.
    #[field(nullable = "7+", default = Some(Default::default()))]
    pub protocol_name: Option<Str<'a>>,
    /// The member that computes the assignment.
    pub leader: Str<'a>,
    /// Whether the leader should skip the assignment, because the old one still applies.
    #[field(versions = "9+")]
    pub skip_assignment: bool,
    /// The id of the member.
    pub member_id: Str<'a>,
    /// All members; only the leader receives them.
    pub members: Vec<JoinGroupResponseMember<'a>>,
}

/// One member of the new generation.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct JoinGroupResponseMember<'a> {
    /// The id of the member.
    pub member_id: Str<'a>,
    /// The member's `group.instance.id`; null for a dynamic member.
    #[field(versions = "5+", nullable, ignorable)]
    pub group_instance_id: Option<Str<'a>>,
    /// The member's metadata for the chosen assignor, in the assignor's own format.
    pub metadata: Bytes<'a>,
}
