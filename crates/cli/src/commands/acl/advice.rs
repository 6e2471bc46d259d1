//! What `acl add` and `acl remove` did not do, although their user may believe it.

use anyhow::Result;
use client::{admin::AclEntry, escape::for_shell};
use metadata::authorizer::{ANY, Asker, EVERYONE, Operation, PatternType, Permission, Resource, ResourceKind, Rule};

use super::{Acls, Right, Who, sentence};

/// Warnings about names that match no client, or not the intended ones. Each has the commands to write instead, without
/// the program.
pub(super) fn slips(who: &Who, right: &Right, deny: bool) -> Option<(Vec<String>, Vec<String>)> {
    let mut warnings = Vec::new();
    let (kind, name) = who.principal.split_once(':')?;
    let principal =
        if kind.trim().eq_ignore_ascii_case("User") { format!("User:{}", name.trim()) } else { who.principal.clone() };
    let is_misspelt = principal != who.principal;
    if is_misspelt {
        warnings.push(format!("'{}' does not match {principal}: capitals and spaces count", who.principal));
    }
    if name != ANY && name.contains('*') {
        warnings.push(format!("the * in '{}' is no wildcard: only {EVERYONE} matches several users", who.principal));
    }
    // `--prefix` counts for all names of a command, so each name gets a command of its own.
    let words: Vec<&str> = right.right.iter().map(String::as_str).collect();
    let group = right.group.iter().map(|group| vec!["read", "group", group]);
    let id = right.transactional_id.iter().map(|id| vec!["write", "transactional-id", id]);
    let mut commands = Vec::new();
    for mut words in std::iter::once(words).chain(group).chain(id) {
        let name = words.pop()?;
        let (meant, is_prefix) = match name.trim_end_matches('*') {
            "" => (ANY, false),
            start => (start, right.prefix || start != name),
        };
        let is_slip = (meant, is_prefix) != (name, right.prefix);
        if is_slip {
            let matches = if right.prefix { "names that begin with" } else { "the name" };
            warnings.push(format!("the * is no wildcard here: this matches only {matches} '{name}'"));
        } else if name != ANY && name.contains('*') {
            warnings.push(format!("the * in '{name}' is no wildcard: ACLs match whole names, or use --prefix"));
        }
        if is_slip || is_misspelt {
            let from = who.from.map(|from| format!(" --from {from}")).unwrap_or_default();
            let options = [(is_prefix, " --prefix"), (deny, " --deny"), (meant.starts_with('-'), " --")];
            let options =
                from + &options.iter().filter(|(is_set, _)| *is_set).map(|(_, option)| *option).collect::<String>();
            let operands =
                [&*principal].into_iter().chain(words).chain([meant]).map(for_shell).collect::<Vec<_>>().join(" ");
            commands.push(match meant.starts_with('-') {
                true => format!("acl add{options} {operands}"),
                false => format!("acl add {operands}{options}"),
            });
        }
    }
    (!warnings.is_empty()).then_some((warnings, commands))
}

/// What is still allowed of all that the `removed` ACLs have allowed, by those that are `left`.
pub(super) fn still_allowed(removed: &[AclEntry], left: &[AclEntry]) -> Result<Vec<String>> {
    let acls = Acls::of(left)?;
    let is_allow = |acl: &&AclEntry| acl.permission == Permission::Allow.code();
    let mut warnings = Vec::new();
    for gone in removed.iter().filter(is_allow) {
        let Some(kind) = ResourceKind::from_code(gone.resource_type) else { continue };
        let is_near = |acl: &&AclEntry| {
            [&*gone.principal, EVERYONE].contains(&&*acl.principal) && acl.resource_type == gone.resource_type
        };
        // The removed ACL itself, and the part of it that a narrower one may allow.
        for other in std::iter::once(gone).chain(left.iter().filter(is_allow).filter(is_near)) {
            let name = if is_about(gone, &other.resource_name) { &other.resource_name } else { &gone.resource_name };
            let host = if gone.host == ANY { &other.host } else { &gone.host };
            let operation = if gone.operation == Operation::All.code() { other.operation } else { gone.operation };
            let Some(operation) = Operation::from_code(operation) else { continue };
            let asker = Asker { principal: &gone.principal, host };
            let verdict = acls.image.acls.decide(asker, operation, Resource { kind, name }, true);
            let warning = match &verdict.rule {
                Rule::Acl(acl) if verdict.is_allowed => {
                    acls.entry(acl).map(|acl| format!("another ACL still allows it, or a part: {}", sentence(acl)))
                }
                Rule::NoAcl => Some(format!(
                    "no ACL is left on {}: with allow.everyone.if.no.acl.found=true, everybody may use it",
                    super::Words::of(gone).resource
                )),
                _ => None,
            };
            if let Some(warning) = warning.filter(|warning| !warnings.contains(warning)) {
                warnings.push(warning);
            }
        }
    }
    Ok(warnings)
}

fn is_about(acl: &AclEntry, name: &str) -> bool {
    match acl.pattern_type == PatternType::Prefixed.code() {
        true => name.starts_with(&acl.resource_name),
        false => acl.resource_name == ANY || acl.resource_name == name,
    }
}
