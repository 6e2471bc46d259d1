use metadata::{
    authorizer::{Operation, PatternType, Permission},
    mirror::{Patterns, TopicMirror},
};
use proptest::{collection::vec, prelude::*, sample::select};

use super::*;

fn mirror(name: &str, principals: &str, phase: &str) -> Arc<MirrorConfig> {
    let values = [
        ("bootstrap.servers", "a:1"),
        ("topics.include", r"t,shop\..*"),
        ("acls.principals", principals),
        ("phase", phase),
    ];
    Arc::new(MirrorConfig::new(name, &values.map(|(key, value)| (key.to_owned(), value.to_owned())).into()).unwrap())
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
            is_open_by_default: false,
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
        is_open_by_default: false,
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
    let members = ["t", "shop.a.1", "shop.b.1"].map(|it| (it.into(), TopicMirror::new("dr", TopicState::Mirroring)));
    let opposite = &Opposite { topics: ["shop.c.1".into()].into(), prevails: yields, ..Opposite::default() };
    let (members, others) = (&members.into(), &["shop.b.2".into()].into());
    let own = &["shop.own".into()].into_iter().filter(|own: &Arc<str>| **own == *name).collect();
    let reach =
        Reach { mirror: &mirror("dr", "User:.*", "active"), members, others, own, opposite, is_open_by_default: false };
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
        is_open_by_default: false,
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
        let plan = plan(
            &Reach { mirror, members, others: &own, own: &own, opposite, is_open_by_default: false },
            &[],
            acls(""),
            local,
        );
        assert_eq!([plan.old_grants.len(), plan.old_denials.len(), plan.held.len()], expected);
    }
}

#[test]
fn an_orphan_keeps_its_denials() {
    let (mirror, opposite) = (&mirror("dr", "User:.*", "active"), &Opposite::default());
    let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
    let reach = Reach {
        mirror,
        members,
        others: &SortedSet::new(),
        own: &["t".into()].into(),
        opposite,
        is_open_by_default: false,
    };
    let plan = plan(&reach, &[], acls(""), acls("+a -b"));
    assert_eq!([plan.old_grants.len(), plan.old_denials.len(), plan.held.len()], [1, 0, 1]);
}

#[test]
fn a_wide_grant_waits_for_a_denial_that_is_managed_here() {
    let on = |text, name: &'static str| acls(text).map(move |acl| Binding { resource_name: name.into(), ..acl });
    let (mirror, own) = (&mirror("dr", "User:.*", "active"), &SortedSet::from(["moved".into()]));
    let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
    let opposite = &Opposite { topics: own.clone(), ..Opposite::default() };
    for (local, expected) in [("", [1, 1, 0]), ("-a", [2, 0, 0])] {
        let source = on("+a +b", "*").chain(on("-a", "moved"));
        let plan = plan(
            &Reach { mirror, members, others: own, own, opposite, is_open_by_default: false },
            &[],
            source,
            on(local, "moved"),
        );
        assert_eq!([plan.new_grants.len(), plan.held.len(), plan.new_denials.len()], expected);
    }
}

#[test]
fn two_mirrors_never_undo_each_other() {
    let mirrors = |phase| [mirror("dr", "User:.*", "active"), mirror("other", "User:[ab]", phase)];
    assert_eq!(steps(&mirrors("paused"), "+a +c", "+b -*"), "|c|||*ab");
    assert_eq!(steps(&mirrors("stopped"), "+a +c", "+b -*"), "|ac|b|*|");
}

#[test]
fn a_denial_stays_only_if_its_deletion_would_allow_more_than_the_source() {
    let (mirror, none, opposite) = (&mirror("dr", "User:a", "active"), &SortedSet::new(), &Opposite::default());
    let members = &[("t".into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
    let reach = Reach { mirror, members, others: none, own: none, opposite, is_open_by_default: false };
    for (source, expected) in [("", [0, 1]), ("+a", [1, 0]), ("+* -b", [1, 0])] {
        let plan = plan(&reach, &[], acls(source), acls("-a +*"));
        assert_eq!([plan.old_denials.len(), plan.held.len()], expected, "{source}");
    }
}

#[test]
fn a_subjects_denial_limits_only_the_grants_that_reach_the_subject() {
    let on = |text, name: &'static str| Binding { resource_name: name.into(), ..acls(text).next().unwrap() };
    let denial = on("-a", "_schemas:orders-value");
    let limited = ["orders", "*", SCHEMAS, "_schemas::.eu:orders-value", "order", "logs", "_schemas:logs-value"];
    assert_eq!(limited.map(|name| denial.limits(&on("+a", name))), [true, true, true, true, false, false, false]);
    assert!(on("-a", "_schemas::x:y").limits(&on("+a", "_schemas::.eu::x:y")), "only `:.` begins a context");
    assert!(on("-a", "_schemas::").limits(&on("+a", "_schemas::.eu::")));
}

#[test]
fn the_acls_of_subjects_follow_the_registry_and_their_denials_are_copied_without_it() {
    let (mirror, none, opposite) = (&mirror("dr", "User:.*", "active"), &SortedSet::new(), &Opposite::default());
    let on = |text| acls(text).map(|acl| Binding { resource_name: "_schemas:t-value".into(), ..acl });
    for (topic, expected) in [(SCHEMAS, [1, 1, 1, 1]), ("t", [0, 1, 0, 0])] {
        let members = &[(topic.into(), TopicMirror::new("dr", TopicState::Mirroring))].into();
        let reach = Reach { mirror, members, others: none, own: none, opposite, is_open_by_default: false };
        let plan = plan(&reach, &[], on("+a -b"), on("+c -d"));
        assert_eq!([plan.new_grants, plan.new_denials, plan.old_grants, plan.old_denials].map(|it| it.len()), expected);
    }
}

const SUBJECT: &str = "_schemas:t-value";
const NAMES: [&str; 6] = ["t", "shop.1", "shop.own", "own", "moved", SCHEMAS];

fn any_acl() -> impl Strategy<Value = Binding<'static>> {
    use Operation::{All, AlterConfigs, Describe, Read, Write};
    let kinds = select(vec![ResourceKind::Topic, ResourceKind::Topic, ResourceKind::Group]);
    let names =
        select([&NAMES[..], &["*", "*", "t", SUBJECT, SUBJECT, "_schemas:t", "_", "shop.", "shop.o", "m"]].concat());
    let principals = select(vec!["User:a", "User:b", EVERYONE]);
    let parts =
        (kinds, names, principals, select(vec![All, Read, Write, Write, Describe, AlterConfigs]), any::<bool>());
    parts.prop_map(|(kind, name, principal, operation, is_denial)| Binding {
        resource_type: kind.code(),
        resource_name: name.into(),
        pattern_type: if NAMES.contains(&name) || ["*", SUBJECT].contains(&name) {
            PatternType::Literal
        } else {
            PatternType::Prefixed
        }
        .code(),
        principal: principal.into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: if is_denial { Permission::Deny } else { Permission::Allow }.code(),
    })
}

type Access = (&'static str, Operation, ResourceKind, &'static str);

/// Kafka's rules: `None` if no ACL is about the resource, otherwise whether a denial and a grant match.
fn matches(acls: &[Binding<'_>], (principal, operation, kind, name): Access) -> Option<(bool, bool)> {
    let is_about = |acl: &&Binding<'_>| match acl.resource_name.to_text() {
        _ if acl.resource_type != kind.code() => false,
        prefix if acl.pattern_type == PatternType::Prefixed.code() => name.starts_with(&*prefix),
        literal => literal == name || literal == "*",
    };
    acls.iter().find(is_about)?;
    let has = |is_denial: bool| {
        acls.iter().filter(is_about).filter(|acl| acl.is_denial() == is_denial).any(|acl| {
            let is_implied =
                !is_denial && operation == Operation::Describe && acl.operation != Operation::AlterConfigs.code();
            (acl.principal == principal || acl.principal == EVERYONE)
                && (is_implied || [operation.code(), Operation::All.code()].contains(&acl.operation))
        })
    };
    Some((has(true), has(false)))
}

fn allows(acls: &[Binding<'_>], access @ (principal, operation, kind, name): Access, by_default: bool) -> bool {
    if name != SUBJECT {
        return matches(acls, access).map_or(by_default, |found| found == (false, true));
    }
    // The registry's rules.
    let of_subjects = Vec::from_iter(acls.iter().filter(|acl| acl.is_on_subjects()).cloned());
    let may = |operation, topic| allows(acls, (principal, operation, kind, topic), by_default);
    match matches(&of_subjects, access).unwrap_or_default() {
        (true, _) => false,
        (false, is_granted) => {
            is_granted && !denies(acls, access) || may(operation, "t") || may(Operation::Write, SCHEMAS)
        }
    }
}

fn denies(acls: &[Binding<'_>], access: Access) -> bool {
    matches(acls, access).is_some_and(|(is_denied, _)| is_denied)
}

fn accesses() -> impl Iterator<Item = Access> {
    let resources = [ResourceKind::Topic, ResourceKind::Group].into_iter().flat_map(|it| NAMES.map(|name| (it, name)));
    let operations = [Operation::Read, Operation::Write, Operation::Describe];
    let requests = resources.flat_map(move |(kind, name)| operations.map(|operation| (operation, kind, name)));
    let requests =
        requests.chain([Operation::Write, Operation::AlterConfigs].map(|it| (it, ResourceKind::Topic, SUBJECT)));
    requests.flat_map(|(it, kind, name)| ["User:a", "User:b", "User:c"].map(|principal| (principal, it, kind, name)))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn no_step_allows_what_both_clusters_denied(
        [shared, at_source, here] in [vec(any_acl(), 0..3), vec(any_acl(), 0..4), vec(any_acl(), 0..4)],
        [ours, rival, other] in [(); 3].map(|()| select(vec!["", "User:a", "User:b", "User:[*a]", "User:.*"])),
        [prevails, is_recreated, is_open_by_default, has_other, copies_registry] in any::<[bool; 5]>(),
    ) {
        let (source, before) = ([&shared[..], &at_source].concat(), [shared, here].concat());
        let mut mirrors = vec![mirror("dr", if ours.is_empty() { "User:.*" } else { ours }, "active")];
        mirrors.extend(has_other.then(|| mirror("other", other, "active")));
        let (copied, moved) = if copies_registry { (SCHEMAS, "moved") } else { ("t", SCHEMAS) };
        let member = |name: &str| (name.into(), TopicMirror::new("dr", TopicState::Mirroring));
        let members = &["t", "shop.1", copied].map(member).into();
        let others = &SortedSet::from(["shop.own", "own", "moved", moved].map(Arc::from));
        let own = &others.iter().cloned().chain(is_recreated.then(|| "t".into())).collect();
        let rivals = vec![("back".into(), Patterns::new(rival).unwrap())];
        let topics = ["moved", moved].map(Arc::from).into();
        let opposite = &Opposite { topics, prevails, rivals, ..Opposite::default() };
        let reach = Reach { mirror: &mirrors[0], members, others, own, opposite, is_open_by_default };
        let plan = plan(&reach, &mirrors, source.iter().cloned(), before.iter().cloned());

        let mut now = before.clone();
        for acl in [plan.new_denials, plan.new_grants, plan.old_grants, plan.old_denials].concat() {
            if now.contains(&acl) { now.retain(|it| *it != acl) } else { now.push(acl.clone()) }
            for access @ (.., kind, name) in accesses().filter(|it| allows(&now, *it, is_open_by_default)) {
                let was_allowed = allows(&before, access, is_open_by_default);
                prop_assert!(was_allowed || allows(&source, access, false), "{acl:?} opens {access:?}");
                let is_own = kind == ResourceKind::Topic && own.contains(name);
                prop_assert!(!(is_own && denies(&before, access)), "{acl:?} lifts the denial of {access:?}");
            }
        }
    }
}
