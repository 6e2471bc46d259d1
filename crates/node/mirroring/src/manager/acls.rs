//! A round that lists the source's ACLs, and applies the steps of [`plan`] in order.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Poll, ready},
};

use metadata::{
    MetadataVersion,
    mirror::{MirrorConfig, Phase, TopicMirror, TopicState, can_be_mirrored},
};
use protocol::{
    messages::{
        create_acls::{AclCreation, CreateAclsRequest},
        delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
        describe_acls::{DescribeAclsRequest, DescribeAclsResponse},
    },
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission, SyncTask},
};
use server_common::{
    Authorizer, RawResponse,
    logging::{join_first, truncate},
};

use self::{
    binding::Binding,
    direction::{Opposite, Survey},
    plan::{Plan, Reach},
};
use super::{
    MirrorContext,
    controller::{BATCH_MAX, ControllerCall, Write},
    coverage, fault, omission, omission_of,
    rounds::{Round, Scope},
};
use crate::source_client::{self, SourceRequest, Target};

mod binding;
mod direction;
mod guard;
mod plan;

/// Confluent Cloud lists its principals by number, unless it is asked for this one.
const BY_RESOURCE_ID: &str = "UserV2:*";

/// In a filter, the code that matches every value.
const ANY: i8 = 1;

/// The most resource patterns that an omission names for one reason.
const PATTERNS_MAX: usize = 3;

/// Explanations by principal.
type Details = SortedMap<String, Vec<String>>;

type Encoder = fn(&[Binding<'_>]) -> Write;

#[derive(Default)]
pub(super) enum AclsRound {
    #[default]
    Start,
    Surveying(Survey),
    Listing {
        request: SourceRequest,
        listings: Vec<RawResponse>,
        opposite: Opposite,
    },
    Writing {
        /// Each with whether it widens access, which is unsafe after a rejected change.
        calls: VecDeque<(ControllerCall, bool)>,
        was_rejected: bool,
    },
}

impl Round for AclsRound {
    const TASK: SyncTask = SyncTask::Acls;

    fn applies_to(mirror: &MirrorConfig) -> bool {
        mirror.phase == Phase::Active && !mirror.acl_principals.is_empty()
    }

    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        loop {
            *self = match self {
                Self::Start if cx.authorizer.is_none() => {
                    let detail = "this cluster has no authorizer; set authorizer.class.name";
                    return Poll::Ready(Err(fault(MirrorFaultKind::Unsupported, detail)));
                }
                Self::Start => Self::Surveying(Survey::new(cx, scope)),
                Self::Surveying(survey) => {
                    let opposite = ready!(survey.poll(cx, scope))?;
                    Self::Listing { request: list(cx, scope, None), listings: Vec::new(), opposite }
                }
                Self::Listing { request, listings, opposite } => {
                    listings.push(ready!(cx.receive(&mut scope.client, request))?);
                    let listed = listings.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
                    let is_number = |acl: Binding<'_>| {
                        acl.principal.to_text().strip_prefix("User:").is_some_and(|it| it.parse::<u64>().is_ok())
                    };
                    if listed.len() == 1 && bindings(&listed).any(is_number) {
                        *request = list(cx, scope, Some(BY_RESOURCE_ID));
                        continue;
                    }
                    Self::Writing { calls: calls(cx, scope, &listed, opposite), was_rejected: false }
                }
                Self::Writing { calls, was_rejected } => {
                    while let Some((call, widens)) = calls.front_mut() {
                        if !(*widens && *was_rejected) {
                            let results = ready!(call.poll(cx))?;
                            let before = scope.omissions.len();
                            let rejected = results.iter().filter_map(|it| Some(omission_of(&it.resource, it.fault()?)));
                            scope.omissions.extend(rejected);
                            // A missing grant endangers nothing.
                            *was_rejected |= !*widens && scope.omissions.len() > before;
                        }
                        calls.pop_front();
                    }
                    return Poll::Ready(Ok(()));
                }
            };
        }
    }
}

fn list(cx: &MirrorContext<'_>, scope: &mut Scope, principal: Option<&'static str>) -> SourceRequest {
    let request = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: principal.map(Into::into),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    cx.send(&mut scope.client, Target::Any, request, i16::MAX)
}

fn decode(response: &RawResponse) -> Result<DescribeAclsResponse<'_>, MirrorFault> {
    let listing = source_client::decode::<DescribeAclsRequest<'_>>(response)?;
    if listing.error_code.is_none() {
        Ok(listing)
    } else {
        Err(source_client::rejected("DescribeAcls", listing.error_code))
    }
}

fn bindings<'a>(listings: &'a [DescribeAclsResponse<'_>]) -> impl Iterator<Item = Binding<'a>> {
    listings.iter().flat_map(|listing| &listing.resources).flat_map(|resource| {
        resource.acls.iter().map(move |acl| Binding {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.borrowed(),
            pattern_type: resource.pattern_type,
            principal: acl.principal.borrowed(),
            host: acl.host.borrowed(),
            operation: acl.operation,
            permission_type: acl.permission_type,
        })
    })
}

fn calls(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    listings: &[DescribeAclsResponse<'_>],
    opposite: &Opposite,
) -> VecDeque<(ControllerCall, bool)> {
    let local = cx.image.acls.iter().map(|acl| Binding {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.borrowed(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.borrowed(),
        host: acl.host.borrowed(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    let members = cx.members(&scope.mirror);
    let is_other = |name: &Arc<str>| {
        let follows =
            members.get(name).is_some_and(|it| matches!(it.state, TopicState::Mirroring | TopicState::Paused));
        !follows && TopicMirror::of_topic(cx.image, name).is_none_or(|it| !it.is_orphan)
    };
    let others = cx.image.topics.iter().map(|topic| Arc::clone(&topic.name)).filter(is_other).collect();
    // A topic and its ACLs are often deleted together, before the copy is marked as an orphan.
    let is_copied = |name: &Arc<str>| {
        members.get(name).zip(opposite.listed.get(&**name)).is_some_and(|(member, id)| {
            !member.is_orphan && member.source_topic_id.zip(*id).is_none_or(|(copied, listed)| copied == listed)
        })
    };
    let names = cx.image.topics.iter().map(|topic| &topic.name);
    let own = names.filter(|name| can_be_mirrored(name) && !is_copied(name)).cloned().collect();
    let is_open_by_default = cx.authorizer.is_some_and(Authorizer::is_open_by_default);
    let reach =
        Reach { mirror: &scope.mirror, members: &members, others: &others, own: &own, opposite, is_open_by_default };
    let mut plan = plan::plan(&reach, &scope.mirrors, bindings(listings), local);
    for expression in scope.mirror.acl_principals.iter() {
        let has_match = bindings(listings).any(|acl| expression.matches(&acl.principal.to_text()));
        scope.omissions.extend(coverage::check(expression, "principal", has_match, false));
    }
    // An older source stores such a grant but ignores it, and its ACLs do not show that.
    let is_in_effect = cx.image.metadata_version() >= MetadataVersion::ACL_RANGES;
    let ranges = plan.new_grants.extract_if(.., |acl| is_in_effect && acl.has_range()).collect::<Vec<_>>();
    scope.omissions.extend(omissions(&plan, &ranges));
    let (create, delete): (Encoder, Encoder) = (create, delete);
    let steps = [
        (&plan.new_denials, create, false),
        (&plan.new_grants, create, true),
        (&plan.old_grants, delete, false),
        (&plan.old_denials, delete, true),
    ];
    let calls = steps.into_iter().flat_map(|(acls, write, widens)| {
        acls.chunks(BATCH_MAX).map(move |batch| (ControllerCall::new(write(batch)), widens))
    });
    calls.collect()
}

/// A report has one entry for each principal and kind of fault, so that entry gives all the reasons.
fn omissions(plan: &Plan<'_>, ranges: &[Binding<'_>]) -> Vec<Omission> {
    use MirrorFaultKind::{Differs, Unsupported};
    let (mut unsupported, mut differing) = (Details::new(), Details::new());
    let add = |details: &mut Details, principal: &str, text| details.entry(principal.into()).or_default().push(text);
    let mut hosts = SortedMap::<_, SortedSet<_>>::new();
    ranges.iter().for_each(|acl| _ = hosts.entry(&acl.principal).or_default().insert(acl.host.to_string()));
    for (principal, hosts) in hosts {
        let hosts = join_first(hosts.into_iter(), PATTERNS_MAX);
        let detail = format!("the source may ignore its ACL that allows {hosts}; create it by hand");
        add(&mut unsupported, &principal.to_text(), detail);
    }
    for (principal, other) in &plan.contested {
        let detail = format!("the mirror {other} also copies this principal's ACLs, so neither changes them");
        add(&mut unsupported, principal, detail);
    }
    for (principal, other) in &plan.contested_by_source {
        let detail = format!(
            "the source's mirror {other} copies this principal's ACLs the other way, so those of groups, transactional \
             IDs and wildcards are not copied; make them equal by hand, or select the principal in only one mirror"
        );
        add(&mut differing, principal, detail);
    }
    let mut held = SortedMap::<_, SortedSet<_>>::new();
    plan.held.iter().for_each(|(hold, acl)| _ = held.entry((&acl.principal, hold)).or_default().insert(acl.pattern()));
    for ((principal, hold), patterns) in held {
        let patterns = join_first(patterns.iter().map(|pattern| truncate(pattern)), PATTERNS_MAX);
        add(&mut differing, &principal.to_text(), hold.explain(&patterns));
    }
    let yielded = "the source still mirrors from this cluster, so only the ACLs of this mirror's own topics are copied \
                   from it; change the others here";
    let of_principals = [(Unsupported, unsupported), (Differs, differing)].into_iter().flat_map(|(kind, details)| {
        details.into_iter().map(move |(principal, texts)| omission_of(&principal, fault(kind, texts.join("; also, "))))
    });
    of_principals.chain(plan.has_yielded.then(|| omission(fault(Differs, yielded)))).collect()
}

fn create(acls: &[Binding<'_>]) -> Write {
    let creations = acls.iter().cloned().map(|acl| AclCreation {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.into_owned(),
        resource_pattern_type: acl.pattern_type,
        principal: acl.principal.into_owned(),
        host: acl.host.into_owned(),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    Write::CreateAcls(CreateAclsRequest { creations: creations.collect() })
}

fn delete(acls: &[Binding<'_>]) -> Write {
    let filters = acls.iter().cloned().map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name.into_owned()),
        pattern_type_filter: acl.pattern_type,
        principal_filter: Some(acl.principal.into_owned()),
        host_filter: Some(acl.host.into_owned()),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    Write::DeleteAcls(DeleteAclsRequest { filters: filters.collect() })
}
