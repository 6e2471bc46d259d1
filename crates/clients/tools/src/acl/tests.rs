use metadata::authorizer::{
    CLUSTER,
    Operation::{All, AlterConfigs, Describe, Read, Write},
    ResourceKind,
};
use serde_json::json;
use tools_common::{AclExt, Plan as _, ToJson};

use super::*;

fn allow(user: &str, access: Access) -> AclSpec {
    AclSpec { principal: Principal::user(user), host: None, access, is_prefixed: false, is_deny: false }
}

fn topic(operation: Operation, name: &str) -> Access {
    Access::Resource(operation, ResourceKind::Topic, name.to_owned())
}

fn consume(topic: &str, group: Option<&str>) -> Access {
    Access::Consume { topic: topic.to_owned(), group: group.map(str::to_owned) }
}

#[test]
fn produce_and_consume_expand_to_all_operations_that_clients_need() {
    let actions = |access| allow("a", access).entries().iter().map(AclExt::action).collect::<Vec<_>>().join(", ");
    assert_eq!(actions(consume("t", Some("g"))), "read on topic t, describe on topic t, read on group g");
    assert_eq!(
        actions(Access::Produce { topic: "t".to_owned(), transactional_id: Some("x".to_owned()) }),
        "write on topic t, describe on topic t, create on topic t, write on transactional-id x, \
         describe on transactional-id x"
    );
    let on_cluster = AclSpec { is_prefixed: true, ..allow("a", Access::Cluster(AlterConfigs)) }.entries();
    assert!(on_cluster[0].resource_name == CLUSTER && !on_cluster[0].is_prefixed());
}

#[test]
fn an_acl_has_a_spec_only_if_that_expands_to_the_same_acl() {
    let spec = AclSpec { host: "::1".parse().ok(), is_prefixed: true, is_deny: true, ..allow("a ", topic(Read, "t")) };
    let acl = spec.entries().remove(0);
    assert_eq!(AclSpec::of_entry(&acl), Some(spec));
    for foreign in [
        AclEntry { host: "client.example".to_owned(), ..acl.clone() },
        AclEntry { resource_type: ResourceKind::Cluster.code(), ..acl.clone() },
        AclEntry { operation: i8::MAX, ..acl },
    ] {
        assert_eq!(AclSpec::of_entry(&foreign), None, "{foreign:?}");
    }
}

#[test]
fn a_decision_cites_the_deciding_or_the_closest_acl() {
    let exact = || allow("a", topic(Read, "t"));
    let (yes, no) = ("yes: User:a may read topic t, because an ACL states that", "no: User:a may not read topic t:");
    for (spec, expected) in [
        (exact(), "yes: an ACL states that User:a may read topic t".to_owned()),
        (AclSpec { is_deny: true, ..exact() }, "no: an ACL states that User:a may not read topic t".to_owned()),
        (AclSpec { is_prefixed: true, ..exact() }, format!("{yes} User:a may read topic t…")),
        (allow("*", topic(Read, "t")), format!("{yes} User:* may read topic t")),
        (allow("a", topic(All, "t")), format!("{yes} User:a may all topic t")),
        (allow("a ", topic(Read, "t")), format!("{no} no ACL allows it")),
        (
            AclSpec { host: "10.0.0.5".parse().ok(), ..exact() },
            format!("{no} no ACL allows it. Closest match: User:a may read topic t from 10.0.0.5"),
        ),
    ] {
        let decisions = check::decide(
            &spec.entries(),
            metadata::MetadataVersion::LATEST,
            &Principal::user("a"),
            None,
            &topic(Read, "t"),
        )
        .unwrap();
        assert_eq!(decisions[0].to_string(), expected);
    }
    let spec = allow("a", Access::Cluster(Describe));
    assert_eq!(
        check::decide(&spec.entries(), metadata::MetadataVersion::LATEST, &spec.principal, None, &spec.access)
            .unwrap()
            .to_json(),
        json!([{ "allowed": true, "operation": "describe", "on": "the cluster", "why": "User:a may describe cluster" }])
    );
}

#[test]
fn suggestions_correct_each_name_and_cause_no_further_warning() {
    let (warnings, suggestions) = warning::lint(&AclSpec { is_deny: true, ..allow(" a", consume("t", Some("-g*"))) });
    assert!(matches!(warnings[..], [AclWarning::MisspelledPrincipal { .. }, AclWarning::TrailingAsterisk { .. }]));
    assert_eq!(
        suggestions.iter().map(|spec| spec.add_command("milena")).collect::<Vec<_>>(),
        ["milena acl add User:a consume t --deny", "milena acl add --prefix --deny -- User:a read group -g"]
    );
    assert!(suggestions.iter().all(|spec| warning::lint(spec) == (Vec::new(), Vec::new())));
}

#[test]
fn a_removal_is_stale_only_if_its_consequences_have_changed() {
    let removed = allow("a", consume("t", None)).entries();
    let plan = |other: AclSpec| {
        RemoveAcls::from_listing(removed.clone(), [removed.clone(), other.entries()].concat()).unwrap()
    };
    let shown = plan(allow("b", topic(Read, "t")));
    assert!(shown.warnings().is_empty());
    assert!(shown.fingerprint() == plan(allow("c", topic(Write, "t"))).fingerprint());

    let (last, ineffective) = (plan(allow("b", topic(Read, "other"))), plan(allow("*", topic(All, "*"))));
    assert!(matches!(last.warnings()[..], [AclWarning::Unprotected(_)]));
    assert!(matches!(ineffective.warnings()[..], [AclWarning::StillAllowed(_)]));
    assert!(shown.fingerprint() != last.fingerprint() && shown.fingerprint() != ineffective.fingerprint());
}
