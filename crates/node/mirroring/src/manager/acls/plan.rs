//! Decides which ACLs to create and delete, so that the mirror's principals have the source's ACLs on topics, groups
//! and transactional IDs. The ACLs of topics that the mirror does not own stay as they are.
//!
//! Denials of `User:*` apply to every principal, so they are always created. They are deleted only if the mirror
//! selects `User:*` itself, because otherwise they may be this cluster's own.
//!
//! Grants to `User:*` are limited by the denials of every principal, so a mirror that selects it creates them all.
//! Likewise, a wildcard or prefixed grant comes with the denials that limit it, also for topics that are not mirrored.

use std::{borrow::Cow, sync::Arc};

use metadata::{
    authorizer::{ANY, EVERYONE, PatternType, Permission, ResourceKind, is_valid_host},
    mirror::{Expression, MirrorConfig, Phase, TopicState},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Str,
};

use super::direction::Opposite;
use crate::manager::Members;

const KINDS: [ResourceKind; 3] = [ResourceKind::Topic, ResourceKind::Group, ResourceKind::TransactionalId];

/// An ACL without its ID.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Binding<'a> {
    pub(super) resource_type: i8,
    pub(super) resource_name: Str<'a>,
    pub(super) pattern_type: i8,
    pub(super) principal: Str<'a>,
    pub(super) host: Str<'a>,
    pub(super) operation: i8,
    pub(super) permission_type: i8,
}

impl Binding<'_> {
    fn is_denial(&self) -> bool {
        self.permission_type != Permission::Allow.code()
    }

    pub(super) fn has_range(&self) -> bool {
        self.host.to_text().contains('/')
    }

    /// The prefix of the topics that it applies to; `None` if it names one topic, or another kind of resource.
    fn topic_prefix(&self) -> Option<Cow<'_, str>> {
        let name = Some(self.resource_name.to_text()).filter(|_| self.resource_type == ResourceKind::Topic.code())?;
        if self.pattern_type == PatternType::Prefixed.code() { Some(name) } else { (name == ANY).then(Cow::default) }
    }

    /// Its topics, as in `shop.*`.
    pub(super) fn topic_pattern(&self) -> String {
        self.topic_prefix().map_or_else(|| self.resource_name.to_text().into_owned(), |prefix| format!("{prefix}*"))
    }

    fn denies_topic(&self) -> bool {
        self.is_denial() && self.resource_type == ResourceKind::Topic.code()
    }

    /// Whether it denies a part of what a wildcard or prefixed `grant` allows.
    fn limits(&self, grant: &Self) -> bool {
        let is_shared = self.principal == grant.principal || self.principal == EVERYONE || grant.principal == EVERYONE;
        self.denies_topic()
            && is_shared
            && grant.topic_prefix().is_some_and(|prefix| self.resource_name.to_text().starts_with(&*prefix))
    }

    fn applies_to_any(&self, topics: &SortedSet<Arc<str>>) -> bool {
        self.topic_prefix().map_or_else(|| topics.contains(&*self.resource_name.to_text()), |it| covers(&it, topics))
    }

    fn denies_everyone(&self) -> bool {
        self.is_denial() && self.principal == EVERYONE
    }
}

/// The resources whose ACLs a mirror copies.
pub(super) struct Reach<'a> {
    pub(super) mirror: &'a MirrorConfig,
    pub(super) members: &'a Members,
    /// This cluster's topics that do not follow the source, except orphans.
    pub(super) others: &'a SortedSet<Arc<str>>,
    /// The topics here that the source has no say in, including orphans. Their denials are never deleted.
    pub(super) own: &'a SortedSet<Arc<str>>,
    pub(super) opposite: &'a Opposite,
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
        if acl.resource_type != ResourceKind::Topic.code() {
            return shared;
        }
        let Some(prefix) = &acl.topic_prefix() else {
            let name = acl.resource_name.to_text();
            return match self.members.get(&*name).map(|member| member.state) {
                Some(TopicState::Mirroring | TopicState::Paused) => Claim::Full,
                None if !self.mirror.owns(&name) || self.own.contains(&*name) => Claim::None,
                _ => shared,
            };
        };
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

    /// Without a denial, a grant on one of the mirror's topics would allow more here than at the source.
    fn creates_denial(&self, acl: &Binding<'_>) -> bool {
        acl.is_denial()
            && match self.claim(acl) {
                Claim::None => false,
                Claim::Denial | Claim::Yielded | Claim::Contested => acl.resource_type == ResourceKind::Topic.code(),
                Claim::Full => true,
            }
    }
}

fn covers(prefix: &str, topics: &SortedSet<Arc<str>>) -> bool {
    topics.range(Arc::from(prefix)..).next().is_some_and(|topic| topic.starts_with(prefix))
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
    /// The denials that the source lacks, but that stay because they also apply to this cluster's own topics.
    pub(super) kept_denials: Vec<Binding<'a>>,
    /// The wildcard and prefixed grants that are not created, because a denial that limits them is not either.
    pub(super) withheld_grants: Vec<Binding<'a>>,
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
    let is_selected = |acl: &Binding<'_>| mirror.acl_principals.matches(&acl.principal.to_text());
    let wide_grants =
        source.iter().filter(|acl| !acl.is_denial() && is_selected(acl) && reach.claim(acl) == Claim::Full);
    let wide_grants = wide_grants.filter(|acl| acl.topic_prefix().is_some()).collect::<Vec<_>>();
    let limits_wide_grant = |acl: &Binding<'a>| {
        // The denials of a topic that the source mirrors are managed here.
        wide_grants.iter().any(|grant| acl.limits(grant))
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
    let lacks_denial =
        |grant: &mut Binding<'a>| grant.topic_prefix().is_some() && left_out.iter().any(|acl| acl.limits(grant));
    plan.withheld_grants = plan.new_grants.extract_if(.., lacks_denial).collect();
    plan.kept_denials =
        plan.old_denials.extract_if(.., |acl| acl.denies_topic() && acl.applies_to_any(reach.own)).collect();
    plan
}

#[cfg(test)]
mod tests {
    use metadata::mirror::TopicMirror;

    use super::*;

    fn mirror(name: &str, principals: &str, phase: &str) -> Arc<MirrorConfig> {
        let values = [
            ("bootstrap.servers", "a:1"),
            ("topics.include", r"t,shop\..*"),
            ("acls.principals", principals),
            ("phase", phase),
        ];
        Arc::new(
            MirrorConfig::new(name, &values.map(|(key, value)| (key.to_owned(), value.to_owned())).into()).unwrap(),
        )
    }

    /// `+` grants and `-` denies a principal access to a topic; `c` is a grant on the cluster.
    fn acls(text: &str) -> impl Iterator<Item = Binding<'_>> {
        text.split_whitespace().map(|word| Binding {
            resource_type: if word.starts_with('c') { ResourceKind::Cluster } else { ResourceKind::Topic }.code(),
            resource_name: "t".into(),
            pattern_type: 3,
            principal: format!("User:{}", &word[1..]).into(),
            host: "*".into(),
            operation: 3,
            permission_type: if word.starts_with('-') { Permission::Deny } else { Permission::Allow }.code(),
        })
    }

    /// The principals of the four steps, and the contested ones.
    fn steps(mirrors: &[Arc<MirrorConfig>], source: &str, local: &str) -> String {
        let plan = plan(
            &Reach {
                mirror: &mirrors[0],
                members: &Members::new(),
                others: &SortedSet::new(),
                own: &SortedSet::new(),
                opposite: &Opposite::default(),
            },
            mirrors,
            acls(source),
            acls(local),
        );
        let steps = [plan.new_denials, plan.new_grants, plan.old_grants, plan.old_denials];
        let steps = steps.map(|acls| acls.iter().map(|acl| acl.principal.to_string()).collect::<String>());
        format!("{}|{}", steps.join("|"), plan.contested.into_keys().collect::<String>()).replace("User:", "")
    }

    #[test]
    fn selected_principals_get_the_sources_acls() {
        let mirrors = [mirror("dr", "User:[a-e]", "active")];
        assert_eq!(steps(&mirrors, "-a +b +e ca +x -y", "+c -d +e cb +z"), "a|b|c|d|");
    }

    #[test]
    fn denials_of_everyone_are_copied_but_deleted_only_if_selected() {
        assert_eq!(steps(&[mirror("dr", "User:a", "active")], "-* +*", ""), "*||||");
        assert_eq!(steps(&[mirror("dr", "User:a", "active")], "", "-*"), "||||");
        assert_eq!(steps(&[mirror("dr", "User:.*", "active")], "", "-*"), "|||*|");
    }

    #[test]
    fn grants_to_everyone_come_with_all_denials() {
        let (dr, other) = (mirror("dr", "User:[*a]", "active"), mirror("other", "User:[ab]", "active"));
        assert_eq!(steps(&[Arc::clone(&dr), Arc::clone(&other)], "+* -a -b -c +c", "-d"), "abc|*|||");
        assert_eq!(steps(&[other, dr], "", "-b"), "||||b", "dr would create it again");
    }

    #[test]
    fn ranges_are_copied_but_invalid_hosts_are_not() {
        let hosts = acls("-a -b").zip(["10.0.0.0/8", "localhost/8"]);
        let source = hosts.map(|(acl, host)| Binding { host: host.into(), ..acl }).collect::<Vec<_>>();
        let reach = Reach {
            mirror: &mirror("dr", "User:.*", "active"),
            members: &Members::new(),
            others: &SortedSet::new(),
            own: &SortedSet::new(),
            opposite: &Opposite::default(),
        };
        let plan = plan(&reach, &[], source.iter().cloned(), acls(""));
        assert_eq!(plan.new_denials, source[..1]);
    }

    /// Which of a grant and a denial on a resource are created, and which are deleted.
    fn changes(kind: ResourceKind, name: &'static str, yields: bool) -> [usize; 4] {
        let pattern_type = if name.ends_with('.') { PatternType::Prefixed } else { PatternType::Literal }.code();
        let on = |text| {
            acls(text).map(move |acl| Binding {
                resource_type: kind.code(),
                resource_name: name.into(),
                pattern_type,
                ..acl
            })
        };
        let members =
            ["t", "shop.a.1", "shop.b.1"].map(|it| (it.into(), TopicMirror::new("dr", TopicState::Mirroring)));
        let opposite = &Opposite { topics: ["shop.c.1".into()].into(), prevails: yields, ..Opposite::default() };
        let (members, others) = (&members.into(), &["shop.b.2".into()].into());
        let own = &["shop.own".into()].into_iter().filter(|own: &Arc<str>| **own == *name).collect();
        let reach = Reach { mirror: &mirror("dr", "User:.*", "active"), members, others, own, opposite };
        let plan = plan(&reach, &[], on("+a -b"), on("+c -d"));
        [plan.new_grants, plan.new_denials, plan.old_grants, plan.old_denials].map(|acls| acls.len())
    }

    #[test]
    fn only_the_acls_of_owned_topics_change_and_shared_ones_flow_one_way() {
        use ResourceKind::{Group, Topic};
        const ALL: [usize; 4] = [1; 4];
        const DENIAL: [usize; 4] = [0, 1, 0, 0];
        const NONE: [usize; 4] = [0; 4];
        for (kind, name, expected) in [
            (Topic, "t", [ALL, ALL]),
            (Topic, "own", [NONE, NONE]),
            (Topic, "own.", [NONE, NONE]),
            (Topic, "shop.later", [ALL, DENIAL]),
            (Topic, "shop.own", [NONE, NONE]),
            (Topic, "shop.a.", [ALL, ALL]),
            (Topic, "shop.b.", [ALL, DENIAL]),
            (Topic, "shop.c.", [NONE, NONE]),
            (Topic, "shop.", [ALL, DENIAL]),
            (Topic, "*", [ALL, DENIAL]),
            (Group, "g", [ALL, NONE]),
        ] {
            assert_eq!([false, true].map(|yields| changes(kind, name, yields)), expected, "{name}");
        }
    }

    #[test]
    fn a_wide_grant_comes_with_the_denials_that_limit_it() {
        let on = |text, name: &'static str| acls(text).map(move |acl| Binding { resource_name: name.into(), ..acl });
        let members = [("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
        let reach = Reach {
            mirror: &mirror("dr", "User:[ab]", "active"),
            members: &members,
            others: &SortedSet::new(),
            own: &SortedSet::new(),
            opposite: &Opposite::default(),
        };
        for (granted, expected) in [("*", "-* -a"), ("t", "")] {
            let plan = plan(&reach, &[], on("+a", granted).chain(on("-a -b -*", "secret")), acls(""));
            assert_eq!(plan.new_denials, on(expected, "secret").collect::<Vec<_>>(), "{granted}");
        }
    }

    #[test]
    fn a_wide_denial_stays_while_it_applies_to_a_topic_of_this_cluster() {
        let (mirror, opposite) = (&mirror("dr", "User:.*", "active"), &Opposite::default());
        let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
        for (own, expected) in [(SortedSet::new(), [1, 1, 0]), (["own".into()].into(), [1, 0, 1])] {
            let local = acls("+a -b").map(|acl| Binding { resource_name: "*".into(), ..acl });
            let plan = plan(&Reach { mirror, members, others: &own, own: &own, opposite }, &[], acls(""), local);
            assert_eq!([plan.old_grants, plan.old_denials, plan.kept_denials].map(|acls| acls.len()), expected);
        }
    }

    #[test]
    fn an_orphan_keeps_its_denials() {
        let (mirror, opposite) = (&mirror("dr", "User:.*", "active"), &Opposite::default());
        let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
        let reach = Reach { mirror, members, others: &SortedSet::new(), own: &["t".into()].into(), opposite };
        let plan = plan(&reach, &[], acls(""), acls("+a -b"));
        assert_eq!([plan.old_grants, plan.old_denials, plan.kept_denials].map(|acls| acls.len()), [1, 0, 1]);
    }

    #[test]
    fn a_wide_grant_waits_for_a_denial_that_is_managed_here() {
        let on = |text, name: &'static str| acls(text).map(move |acl| Binding { resource_name: name.into(), ..acl });
        let (mirror, own) = (&mirror("dr", "User:.*", "active"), &SortedSet::from(["moved".into()]));
        let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
        let opposite = &Opposite { topics: own.clone(), ..Opposite::default() };
        for (local, expected) in [("", [1, 1, 0]), ("-a", [2, 0, 0])] {
            let source = on("+a +b", "*").chain(on("-a", "moved"));
            let plan = plan(&Reach { mirror, members, others: own, own, opposite }, &[], source, on(local, "moved"));
            assert_eq!([plan.new_grants, plan.withheld_grants, plan.new_denials].map(|acls| acls.len()), expected);
        }
    }

    #[test]
    fn two_mirrors_never_undo_each_other() {
        let mirrors = |phase| [mirror("dr", "User:.*", "active"), mirror("other", "User:[ab]", phase)];
        assert_eq!(steps(&mirrors("paused"), "+a +c", "+b -*"), "|c|||*ab");
        assert_eq!(steps(&mirrors("stopped"), "+a +c", "+b -*"), "|ac|b|*|");
    }
}
