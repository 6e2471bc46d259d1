//! Holds back the changes that would give a principal access that it had in neither cluster.
//!
//! The mirror copies only some ACLs, and the others stay as they are. A decision depends on all of them together, so a
//! change that is correct for one ACL can still open a resource.

use protocol::sorted::SortedSet;

use super::{
    binding::{Binding, Index},
    plan::{Plan, Reach},
};

/// Why an ACL of the mirror does not have the same effect as at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Hold {
    /// A grant is not created, because a denial that limits it at the source is not created either.
    LacksDenial,
    /// The same denial is missing for a grant that exists already.
    ExceedsSource,
    /// A grant is not created, because the topic of that name here is not the source's.
    OtherTopic,
    /// A denial is not deleted, because it applies to one of this cluster's own topics.
    ProtectsOwnTopic,
    /// A denial is not deleted, because it limits a grant that allows more here than at the source.
    LimitsOwnGrant,
    /// An ACL is not deleted, because resources without an ACL are open to everyone.
    LastAcl,
}

/// Moves the unsafe changes of `plan` to [`Plan::held`]. `left_out` has the source's denials that will be missing here.
pub(super) fn hold_back<'a>(
    plan: &mut Plan<'a>,
    reach: &Reach<'_>,
    (source, local): (&SortedSet<Binding<'a>>, &SortedSet<Binding<'a>>),
    left_out: &Index<'_, 'a>,
) {
    let lacks_denial = |grant: &Binding<'a>| left_out.overlapping(grant).iter().any(|denial| denial.limits(grant));
    let held = &mut plan.held;
    let mut hold = |acls: &mut Vec<Binding<'a>>, reason: Hold, applies: &dyn Fn(&Binding<'a>) -> bool| {
        held.extend(acls.extract_if(.., |acl| applies(acl)).map(|acl| (reason, acl)));
    };
    hold(&mut plan.new_grants, Hold::LacksDenial, &lacks_denial);
    hold(&mut plan.new_grants, Hold::OtherTopic, &|acl| acl.prefix().is_none() && acl.applies_to_any(reach.own));
    hold(&mut plan.old_denials, Hold::ProtectsOwnTopic, &|acl| acl.applies_to_any(reach.own));

    let remaining = |deleted: &[&[Binding<'a>]]| {
        let deleted = deleted.iter().copied().flatten().collect::<SortedSet<_>>();
        Index::new(local.iter().filter(|acl| !deleted.contains(acl)))
    };
    if reach.is_open_by_default {
        // New ACLs count only in the next round, because their creation may fail.
        let remaining = remaining(&[&plan.old_grants, &plan.old_denials]);
        let is_last = |acl: &Binding<'a>| {
            // A subject is open if its topic is, which only a wildcard rules out.
            let covers = |other: &Binding<'a>| !acl.is_on_subjects() || other.prefix().is_some_and(|it| it.is_empty());
            !remaining.overlapping(acl).iter().any(|other| other.includes(acl) && covers(other))
        };
        hold(&mut plan.old_grants, Hold::LastAcl, &|acl| !acl.is_on_subjects() && is_last(acl));
        hold(&mut plan.old_denials, Hold::LastAcl, &is_last);
    }
    if !plan.old_denials.is_empty() {
        let remaining = remaining(&[&plan.old_grants]);
        let grants = Index::new(source.iter().filter(|acl| !acl.is_denial()));
        hold(&mut plan.old_denials, Hold::LimitsOwnGrant, &|denial| {
            let at_source = Vec::from_iter(grants.overlapping(denial).into_iter().filter(|grant| {
                !left_out.overlapping(grant).iter().any(|other| other.limits(grant) && other.meets(denial))
            }));
            let mut limited =
                remaining.overlapping(denial).into_iter().filter(|it| !it.is_denial() && denial.limits(it));
            limited.any(|grant| !at_source.iter().any(|it| it.allows_overlap(denial, grant)))
        });
    }
    // Revoking such a grant would cut its applications off from the mirror's topics.
    let copied = source.intersection(local).filter(|acl| reach.selects_grant(acl) && lacks_denial(acl));
    held.extend(copied.map(|grant| (Hold::ExceedsSource, grant.clone())));
}

impl Hold {
    /// What to tell the operator about a principal's ACLs on `patterns`.
    pub(super) fn explain(self, patterns: &str) -> String {
        const OBSOLETE: &str = "if it is obsolete, pause any opposite mirror and remove it in both clusters";
        const DENIAL: &str =
            "this cluster lacks a denial that limits it at the source; create that denial here, or remove it there";
        let kept = |kind: &str, reason: &str| {
            format!("its {kind} on {patterns} is kept although the source lacks it, because {reason}; {OBSOLETE}")
        };
        match self {
            Self::LacksDenial => format!("its grant on {patterns} is not copied, because {DENIAL}"),
            Self::ExceedsSource => format!("its grant on {patterns} allows more here, because {DENIAL}"),
            Self::OtherTopic => {
                format!("its grant on {patterns} is not copied, because the source has deleted the topic that is here")
            }
            Self::ProtectsOwnTopic => kept("denial", "it protects this cluster's own topics"),
            Self::LimitsOwnGrant => kept("denial", "it limits a grant that allows more here than at the source"),
            Self::LastAcl => kept("ACL", "allow.everyone.if.no.acl.found would otherwise give everyone access"),
        }
    }
}
