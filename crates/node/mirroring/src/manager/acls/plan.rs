//! Decides which ACLs to create and delete, so that the mirror's principals have the source's ACLs on topics, groups
//! and transactional IDs. The ACLs of topics that the mirror does not own stay as they are.
//!
//! Denials of `User:*` apply to every principal, so they are always created. They are deleted only if the mirror
//! selects `User:*` itself, because otherwise they may be this cluster's own.
//!
//! Grants to `User:*` are limited by the denials of every principal, so a mirror that selects it creates them all.
//! Likewise, a wildcard or prefixed grant comes with the denials that limit it, also for topics that are not mirrored.
//!
//! The result then passes through [`guard`], which holds back what is unsafe.

use std::sync::Arc;

use metadata::{
    authorizer::{EVERYONE, ResourceKind, is_valid_host},
    mirror::{Expression, MirrorConfig, Phase, TopicState},
    topic_name::SCHEMAS,
};
use protocol::sorted::{SortedMap, SortedSet};

use super::{
    binding::{Binding, Index, covers},
    direction::Opposite,
    guard::{self, Hold},
};
use crate::manager::Members;

const KINDS: [ResourceKind; 3] = [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId];

/// The resources whose ACLs a mirror copies.
pub(super) struct Reach<'a> {
    pub(super) mirror: &'a MirrorConfig,
    pub(super) members: &'a Members,
    /// This cluster's topics that do not follow the source, except orphans.
    pub(super) others: &'a SortedSet<Arc<str>>,
    /// The topics here that the source has no say in, including those that it has deleted or recreated.
    pub(super) own: &'a SortedSet<Arc<str>>,
    pub(super) opposite: &'a Opposite,
    /// `allow.everyone.if.no.acl.found`
    pub(super) is_open_by_default: bool,
}

/// How far a mirror is responsible for an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    None,
    /// Nothing is granted or deleted, but the denial of a topic is created.
    Denial,
    /// The same, because the source's own mirror is responsible.
    Yielded,
    /// The same, because the source's own mirror would undo any change.
    Contested,
    Full,
}

impl Reach<'_> {
    /// The source's mirror that also copies the ACLs of this principal.
    fn rival(&self, acl: &Binding<'_>) -> Option<&Arc<str>> {
        let mut rivals = self.opposite.rivals.iter();
        rivals.find(|(_, principals)| principals.matches(&acl.principal.to_text())).map(|(name, _)| name)
    }

    fn claim(&self, acl: &Binding<'_>) -> Claim {
        let shared = match () {
            () if self.opposite.prevails => Claim::Yielded,
            () if self.rival(acl).is_some() => Claim::Contested,
            () => Claim::Full,
        };
        if !acl.is_on_topics() {
            return shared;
        }
        let of_topic = |name: &str| match self.members.get(name).map(|member| member.state) {
            Some(TopicState::Mirroring | TopicState::Paused) => Claim::Full,
            None if !self.mirror.owns(name) || self.own.contains(name) => Claim::None,
            _ => shared,
        };
        if acl.is_on_subjects() {
            // Subjects follow the registry. Without it, their denials still limit the grants on their topics.
            return match of_topic(SCHEMAS) {
                Claim::None if !self.opposite.topics.contains(SCHEMAS) => Claim::Denial,
                claim => claim,
            };
        }
        let Some(prefix) = &acl.prefix() else { return of_topic(&acl.resource_name.to_text()) };
        let prefix = &**prefix;
        let covers_member =
            self.members.range(Arc::from(prefix)..).next().is_some_and(|(it, _)| it.starts_with(prefix));
        let may_cover = |it: &Expression| it.prefix().starts_with(prefix) || prefix.starts_with(&it.prefix());
        let new_name = format!("{prefix}x");
        let has_moved = !prefix.is_empty()
            && (covers(prefix, &self.opposite.topics) || self.mirror.topics_released.contains(&new_name));
        match () {
            // The prefix of an application follows its topics, like their own ACLs.
            () if covers_member && !covers(prefix, self.others) => Claim::Full,
            () if !covers_member && has_moved => Claim::None,
            () if covers_member || self.mirror.owns(prefix) || self.mirror.owns(&new_name) => shared,
            () if self.mirror.topics_include.iter().any(may_cover) => Claim::Denial,
            () => Claim::None,
        }
    }

    pub(super) fn selects_grant(&self, acl: &Binding<'_>) -> bool {
        !acl.is_denial()
            && self.mirror.acl_principals.matches(&acl.principal.to_text())
            && self.claim(acl) != Claim::None
    }

    /// Without a denial, a grant on one of the mirror's topics would allow more here than at the source.
    fn creates_denial(&self, acl: &Binding<'_>) -> bool {
        acl.is_denial()
            && match self.claim(acl) {
                Claim::None => false,
                Claim::Denial | Claim::Yielded | Claim::Contested => acl.is_on_topics(),
                Claim::Full => true,
            }
    }
}

/// Applied in this order, no intermediate state allows what both the old and the new ACLs deny.
#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) new_denials: Vec<Binding<'a>>,
    pub(super) new_grants: Vec<Binding<'a>>,
    pub(super) old_grants: Vec<Binding<'a>>,
    pub(super) old_denials: Vec<Binding<'a>>,
    /// The principals whose ACLs differ but stay unchanged, each with another mirror that selects it.
    pub(super) contested: SortedMap<String, Arc<str>>,
    /// The same for mirrors of the source.
    pub(super) contested_by_source: SortedMap<String, Arc<str>>,
    /// The ACLs for which it is unsafe to follow the source.
    pub(super) held: Vec<(Hold, Binding<'a>)>,
    /// Whether ACLs differ that are left to the source's own mirror.
    pub(super) has_yielded: bool,
}

pub(super) fn plan<'a>(
    reach: &Reach<'_>,
    mirrors: &[Arc<MirrorConfig>],
    source: impl Iterator<Item = Binding<'a>>,
    local: impl Iterator<Item = Binding<'a>>,
) -> Plan<'a> {
    let mirror = reach.mirror;
    let is_copied = |acl: &Binding<'_>| KINDS.iter().any(|kind| kind.code() == acl.resource_type);
    let (source, local): (SortedSet<_>, SortedSet<_>) =
        (source.filter(is_copied).collect(), local.filter(is_copied).collect());
    let others = mirrors.iter().filter(|other| other.name != mirror.name && other.phase != Phase::Stopped);
    let others = others.filter(|other| !other.acl_principals.is_empty()).collect::<Vec<_>>();
    let mut plan = Plan::default();
    let creates_all_denials = mirror.acl_principals.matches(EVERYONE);
    let mut owns = |acl: &Binding<'_>, is_deletion: bool| {
        let principal = acl.principal.to_text();
        if !mirror.acl_principals.matches(&principal) {
            return false;
        }
        let claim = reach.claim(acl);
        if claim != Claim::Full && (is_deletion || !reach.creates_denial(acl)) {
            plan.has_yielded |= claim == Claim::Yielded;
            let rival = reach.rival(acl).filter(|_| claim == Claim::Contested);
            plan.contested_by_source.extend(rival.map(|rival| (principal.into_owned(), Arc::clone(rival))));
            return false;
        }
        let rival = others.iter().find(|other| {
            let may_recreate = is_deletion && acl.is_denial() && other.acl_principals.matches(EVERYONE);
            may_recreate || acl.denies_everyone() || other.acl_principals.matches(&principal)
        });
        plan.contested.extend(rival.map(|other| (principal.into_owned(), Arc::clone(&other.name))));
        rival.is_none()
    };
    let wide_grants = Index::new(
        source
            .iter()
            .filter(|acl| acl.prefix().is_some() && reach.selects_grant(acl) && reach.claim(acl) == Claim::Full),
    );
    let limits_wide_grant = |acl: &Binding<'a>| {
        // The denials of a topic that the source mirrors are managed here.
        acl.is_denial()
            && wide_grants.overlapping(acl).iter().any(|grant| acl.limits(grant))
            && reach.claim(acl) == Claim::None
            && !acl.applies_to_any(&reach.opposite.topics)
    };
    let is_required = |acl: &Binding<'a>| {
        (acl.denies_everyone() || creates_all_denials) && reach.creates_denial(acl) || limits_wide_grant(acl)
    };
    // Older clusters store invalid hosts. These match no client, and our controller would reject them.
    let new = source.difference(&local).filter(|acl| is_valid_host(&acl.host.to_text()));
    let (new, left_out): (Vec<_>, Vec<_>) = new.partition(|acl| is_required(acl) || owns(acl, false));
    let old = local.difference(&source).filter(|acl| owns(acl, true));
    (plan.old_denials, plan.old_grants) = old.cloned().partition(Binding::is_denial);
    (plan.new_denials, plan.new_grants) = new.into_iter().cloned().partition(Binding::is_denial);
    let left_out = Index::new(left_out.into_iter().filter(|acl| acl.is_denial()));
    guard::hold_back(&mut plan, reach, (&source, &local), &left_out);
    plan
}

#[cfg(test)]
mod tests;
