//! Decides which ACLs to create and delete, so that the mirror's principals have the source's ACLs on topics, groups
//! and transactional IDs.
//!
//! Denials of `User:*` apply to every principal, so they are always created. They are deleted only if the mirror
//! selects `User:*` itself, because otherwise they may be this cluster's own.
//!
//! Grants to `User:*` are limited by the denials of every principal, so a mirror that selects it creates them all.

use std::sync::Arc;

use metadata::{
    authorizer::{EVERYONE, Permission, ResourceKind, is_valid_host},
    mirror::{MirrorConfig, Phase},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Str,
};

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

    fn denies_everyone(&self) -> bool {
        self.is_denial() && self.principal == EVERYONE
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
}

pub(super) fn plan<'a>(
    mirror: &MirrorConfig,
    mirrors: &[Arc<MirrorConfig>],
    source: impl Iterator<Item = Binding<'a>>,
    local: impl Iterator<Item = Binding<'a>>,
) -> Plan<'a> {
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
        let rival = others.iter().find(|other| {
            let may_recreate = is_deletion && acl.is_denial() && other.acl_principals.matches(EVERYONE);
            may_recreate || acl.denies_everyone() || other.acl_principals.matches(&principal)
        });
        plan.contested.extend(rival.map(|other| (principal.into_owned(), Arc::clone(&other.name))));
        rival.is_none()
    };
    let is_required = |acl: &Binding<'_>| acl.denies_everyone() || creates_all_denials && acl.is_denial();
    // Older clusters store invalid hosts. These match no client, and our controller would reject them.
    let new = source.difference(&local).filter(|acl| is_valid_host(&acl.host.to_text()));
    let new = new.filter(|acl| is_required(acl) || owns(acl, false));
    (plan.new_denials, plan.new_grants) = new.cloned().partition(Binding::is_denial);
    let old = local.difference(&source).filter(|acl| owns(acl, true));
    (plan.old_denials, plan.old_grants) = old.cloned().partition(Binding::is_denial);
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mirror(name: &str, principals: &str, phase: &str) -> Arc<MirrorConfig> {
        let values = [("bootstrap.servers", "a:1"), ("acls.principals", principals), ("phase", phase)];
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
        let plan = plan(&mirrors[0], mirrors, acls(source), acls(local));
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
        let plan = plan(&mirror("dr", "User:.*", "active"), &[], source.iter().cloned(), acls(""));
        assert_eq!(plan.new_denials, source[..1]);
    }

    #[test]
    fn two_mirrors_never_undo_each_other() {
        let mirrors = |phase| [mirror("dr", "User:.*", "active"), mirror("other", "User:[ab]", phase)];
        assert_eq!(steps(&mirrors("paused"), "+a +c", "+b -*"), "|c|||*ab");
        assert_eq!(steps(&mirrors("stopped"), "+a +c", "+b -*"), "|ac|b|*|");
    }
}
