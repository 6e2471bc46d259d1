//! `milena acl`: who may do what.

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use client::{
    Admin,
    admin::{AclEntry, AdminError, is_disabled},
    cluster::ClusterError,
    escape::operands,
};
use metadata::{
    Delta, Image,
    authorizer::{
        ANY, Acl as Record, Asker, CLUSTER, EVERYONE, Operation, PatternType, Permission, Resource, ResourceKind, Rule,
        host,
    },
};
use protocol::types::Uuid;
use serde_json::{Value, json};
use tools::failure::is_denied;

use crate::{
    context::{Context, Shared},
    failure::Usage,
    terminal::note,
    text::{Table, counted},
};

mod advice;

/// Who may do what: access control lists
///
/// They count on brokers whose authorizer.class.name names StandardAuthorizer. Principals in super.users may do
/// everything.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Acl {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

const RIGHTS: &str = "\
Rights:
  produce TOPIC        all that a producer needs; see --transactional-id
  consume TOPIC        all that a consumer needs; see --group
  OPERATION KIND NAME  for example `write topic orders`, `describe cluster`

Operations:
  all, read, write, create, delete, alter, describe, cluster-action,
  describe-configs, alter-configs, idempotent-write, create-tokens,
  describe-tokens, two-phase-commit

Kinds:
  topic, group, cluster, transactional-id, delegation-token, user
  A user's name is a principal, as in `create-tokens user User:etl`";

#[derive(Debug, Subcommand)]
enum Action {
    /// Allow something, or deny it
    #[command(after_help = joined(&["Examples:
  milena acl add User:app consume orders --group billing
  milena acl add User:app produce orders. --prefix
  milena acl add 'User:*' describe cluster
  milena acl add User:guest write topic orders --deny
", RIGHTS]))]
    Add {
        #[command(flatten)]
        who: Who,
        #[command(flatten)]
        right: Right,
        /// Deny it; this beats all that allows it
        #[arg(long)]
        deny: bool,
    },
    /// Remove what `add` with the same arguments has added, or everything of a principal
    #[command(after_help = joined(&["Examples:
  milena acl remove User:app consume orders --group billing
  milena acl remove User:app --all
", RIGHTS]))]
    Remove {
        #[command(flatten)]
        who: Who,
        #[command(flatten)]
        right: Right,
        /// Remove an ACL that denies
        #[arg(long)]
        deny: bool,
        /// Remove all ACLs of the principal
        #[arg(long, conflicts_with_all = ["right", "from", "deny", "group", "transactional_id", "prefix"])]
        all: bool,
    },
    /// List ACLs
    List {
        /// Only those of this principal
        principal: Option<String>,
    },
    /// Say whether somebody may do something, and why
    #[command(after_help = "Examples:
  milena acl check User:app write topic orders
  milena acl check User:app read group billing --from 10.0.0.5")]
    Check {
        #[command(flatten)]
        who: Who,
        #[command(flatten)]
        right: Right,
    },
}

/// Joins texts for the help.
fn joined(parts: &[&str]) -> String {
    parts.join("\n")
}

#[derive(Debug, Args)]
struct Who {
    /// Such as User:app; 'User:*' is everybody
    principal: String,
    /// Only from this IP address
    #[arg(long, value_name = "ADDRESS")]
    from: Option<std::net::IpAddr>,
}

#[derive(Debug, Args)]
struct Right {
    /// What it is about: see below
    #[arg(value_name = "RIGHT", num_args = 0..=3)]
    right: Vec<String>,
    /// The group of a consumer
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The transactional id of a producer
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// All names that begin like this
    #[arg(long)]
    prefix: bool,
}

/// An operation on a resource.
type Wanted = (Operation, ResourceKind, String);

impl Right {
    fn wanted(&self) -> Result<Vec<Wanted>, Usage> {
        use Operation::{Create, Describe, Read, Write};
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};
        let words: Vec<&str> = self.right.iter().map(String::as_str).collect();
        let all = |operations: &[Operation], kind, name: &str| {
            operations.iter().map(|operation| (*operation, kind, name.to_owned())).collect::<Vec<_>>()
        };
        let (mut wanted, takes) = match words[..] {
            ["produce", topic] => (all(&[Write, Describe, Create], Topic, topic), (false, true)),
            ["consume", topic] => (all(&[Read, Describe], Topic, topic), (true, false)),
            [operation, "cluster"] => (all(&[operation_of(operation)?], Cluster, CLUSTER), (false, false)),
            [operation, kind, name] => (all(&[operation_of(operation)?], kind_of(kind)?, name), (false, false)),
            _ => {
                return Err(Usage(
                    "say what it is about, for example `consume orders` or `write topic orders`".to_owned(),
                ));
            }
        };
        if self.group.is_some() && !takes.0 || self.transactional_id.is_some() && !takes.1 {
            return Err(Usage("--group belongs to `consume`, and --transactional-id to `produce`".to_owned()));
        }
        wanted.extend(self.group.iter().flat_map(|group| all(&[Read], Group, group)));
        wanted.extend(self.transactional_id.iter().flat_map(|id| all(&[Write, Describe], TransactionalId, id)));
        Ok(wanted)
    }
}

fn operation_of(word: &str) -> Result<Operation, Usage> {
    let same = |operation: &&Operation| operation.word() == word.to_ascii_lowercase().replace('_', "-");
    let known = Operation::ALL.iter().find(same).copied();
    known.ok_or_else(|| Usage(format!("there is no operation '{word}'; `milena acl add --help` lists them")))
}

/// The name of a kind on the command line.
fn kind_word(kind: ResourceKind) -> String {
    kind.name().to_ascii_lowercase().replace('_', "-")
}

fn kind_of(word: &str) -> Result<ResourceKind, Usage> {
    let word = word.to_ascii_lowercase().replace('_', "-");
    let known = ResourceKind::ALL.iter().find(|kind| kind_word(**kind) == word).copied();
    known.ok_or_else(|| {
        let kinds = ResourceKind::ALL.iter().map(|kind| kind_word(*kind)).collect::<Vec<_>>().join(", ");
        Usage(format!("there is no kind of resource '{word}'; use one of {kinds}"))
    })
}

/// Refuses a name without its type, which no ACL has.
fn check_principal(name: &str) -> Result<(), Usage> {
    match name.split_once(':') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(()),
        _ => Err(Usage(format!("write the principal as User:{name}, not {name}"))),
    }
}

fn entries(who: &Who, right: &Right, deny: bool) -> Result<Vec<AclEntry>, Usage> {
    let entry = |(operation, kind, name): Wanted| AclEntry {
        principal: who.principal.clone(),
        resource_type: kind.code(),
        pattern_type: match right.prefix && kind != ResourceKind::Cluster {
            true => PatternType::Prefixed.code(),
            false => PatternType::Literal.code(),
        },
        resource_name: name,
        operation: operation.code(),
        permission: if deny { Permission::Deny.code() } else { Permission::Allow.code() },
        host: who.from.map_or_else(|| ANY.to_owned(), host),
    };
    Ok(right.wanted()?.into_iter().map(entry).collect())
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Acl) -> Result<()> {
    let principal = match &command.action {
        Action::Add { who, .. } | Action::Remove { who, .. } | Action::Check { who, .. } => Some(&who.principal),
        Action::List { principal } => principal.as_ref(),
    };
    principal.map_or(Ok(()), |principal| check_principal(principal))?;
    match &command.action {
        Action::Add { who, right, deny } => {
            let entries = entries(who, right, *deny)?;
            context.admin().await?.create_acls(&entries).await.map_err(|error| halfway(error, &entries, "added"))?;
            show(context, &entries)?;
            context.out.flush()?;
            if let Some((warnings, commands)) = advice::slips(who, right, *deny) {
                warnings.iter().for_each(|warning| note!("warning: {warning}"));
                note!("  `acl remove` with the same arguments removes what was added.");
                if !commands.is_empty() {
                    note!("  You may have meant:");
                    commands.iter().for_each(|command| note!("    {} {command}", context.out.program));
                }
            }
            Ok(())
        }
        Action::Remove { who, right, deny, all } => {
            let admin = context.admin().await?;
            let entries = match all {
                true => admin.acls(Some(&who.principal)).await?,
                false => entries(who, right, *deny)?,
            };
            // Read before the change: afterwards, the user may lack the right, or a broker may lag.
            let mut left = admin.acls(None).await?;
            left.retain(|acl| !entries.contains(acl));
            let mut warnings = advice::still_allowed(&entries, &left)?;
            if *all
                && who.principal != EVERYONE
                && left.iter().any(|acl| acl.principal == EVERYONE && acl.permission == Permission::Allow.code())
            {
                warnings.push(format!("{} may still do what ACLs allow {EVERYONE}", who.principal));
            }
            let removed = if entries.is_empty() {
                0
            } else {
                admin.delete_acls(&entries).await.map_err(|error| halfway(error, &entries, "removed"))?
            };
            match context.out.is_json() {
                true => context.out.json(&json!({ "removed": removed }))?,
                false => context.out.line(format!("Removed {}", counted(removed as i64, "ACL")))?,
            }
            context.out.flush()?;
            warnings.iter().for_each(|warning| note!("warning: {warning}"));
            Ok(())
        }
        Action::List { principal } => {
            let entries = context.admin().await?.acls(principal.as_deref()).await?;
            if entries.is_empty() && !context.out.is_json() {
                context.out.line(match principal {
                    Some(name) if name != EVERYONE => {
                        format!("No ACL names {name}. Those of {EVERYONE} count for it too.")
                    }
                    Some(name) => format!("No ACL names {name}."),
                    None => "There are no ACLs.".to_owned(),
                })?;
            }
            show(context, &entries)
        }
        Action::Check { who, right } => {
            let admin = context.admin().await?;
            check(context, &admin, who, &right.wanted()?).await
        }
    }
}

/// Says that a change may be half done. Brokers decide on each ACL by itself, but refuse all for a lack of rights.
fn halfway(error: AdminError, entries: &[AclEntry], done: &str) -> anyhow::Error {
    let is_unchanged = match &error {
        AdminError::Refused(refusal) => entries.len() == 1 || is_disabled(refusal) || is_denied(&error),
        AdminError::Cluster(cause) => !matches!(cause, ClusterError::Call(_)) || !cause.is_retriable(),
    };
    match entries.first() {
        Some(AclEntry { principal, .. }) if !is_unchanged => anyhow::Error::new(error)
            .context(format!("some ACLs may have been {done} (see `milena acl list {}`)", operands(&[principal]))),
        _ => error.into(),
    }
}

/// The parts of an ACL in words.
struct Words {
    permission: &'static str,
    operation: &'static str,
    resource: String,
}

impl Words {
    fn of(acl: &AclEntry) -> Self {
        let kind = ResourceKind::from_code(acl.resource_type).map_or_else(|| "unknown".to_owned(), kind_word);
        let is_prefix = acl.pattern_type == PatternType::Prefixed.code();
        let resource = match kind.as_str() {
            "cluster" => kind,
            _ if is_prefix => format!("{kind} {}…", acl.resource_name),
            _ => format!("{kind} {}", acl.resource_name),
        };
        Self {
            permission: Permission::from_code(acl.permission).map_or("unknown", Permission::word),
            operation: Operation::from_code(acl.operation).map_or("unknown", Operation::word),
            resource,
        }
    }
}

fn in_json(acl: &AclEntry) -> Value {
    let Words { permission, operation, .. } = Words::of(acl);
    json!({
        "principal": acl.principal,
        "permission": permission,
        "operation": operation,
        "resource_type": ResourceKind::from_code(acl.resource_type).map(kind_word),
        "resource_name": acl.resource_name,
        "pattern_type": PatternType::from_code(acl.pattern_type).map(PatternType::word),
        "host": acl.host,
    })
}

fn show(context: &mut Context, entries: &[AclEntry]) -> Result<()> {
    if context.out.is_json() {
        return Ok(context.out.json(&entries.iter().map(in_json).collect())?);
    }
    let mut table = Table::new(&["PRINCIPAL", "", "OPERATION", "ON", "FROM"]);
    for acl in entries {
        let Words { permission, operation, resource } = Words::of(acl);
        let from = if acl.host == ANY { "anywhere" } else { &acl.host };
        table.row([&acl.principal, permission, operation, &resource, from].map(ToOwned::to_owned));
    }
    Ok(context.out.table(&table, 0)?)
}

/// ACLs in the form in which brokers decide by them.
struct Acls<'a> {
    entries: &'a [AclEntry],
    image: Image,
}

impl<'a> Acls<'a> {
    fn of(entries: &'a [AclEntry]) -> Result<Self> {
        let mut image = Image::default();
        for (number, acl) in (1u128..).zip(entries) {
            let record = Record {
                id: Uuid(number.to_be_bytes()),
                resource_type: acl.resource_type,
                resource_name: acl.resource_name.clone().into(),
                pattern_type: acl.pattern_type,
                principal: acl.principal.clone().into(),
                host: acl.host.clone().into(),
                operation: acl.operation,
                permission_type: acl.permission,
            };
            image.replay(record.into(), &mut Delta::default()).context("the ACLs of this cluster cannot be read")?;
        }
        Ok(Self { entries, image })
    }

    /// The entry that a record of the image was made from.
    fn entry(&self, acl: &Record) -> Option<&'a AclEntry> {
        self.entries.get(usize::try_from(u128::from_be_bytes(acl.id.0)).ok()? - 1)
    }
}

/// Decides as the brokers do, from the same ACLs.
async fn check(context: &mut Context, admin: &Admin, who: &Who, wanted: &[Wanted]) -> Result<()> {
    let entries = admin.acls(None).await?;
    let acls = Acls::of(&entries)?;
    let from = who.from.map_or_else(|| "an address that no ACL names".to_owned(), host);
    let asker = Asker { principal: &who.principal, host: &from };
    let (mut lines, mut results) = (Vec::new(), Vec::new());
    for (operation, kind, name) in wanted {
        let resource = Resource { kind: *kind, name };
        let verdict = acls.image.acls.decide(asker, *operation, resource, false);
        let on = if *kind == ResourceKind::Cluster {
            "the cluster".to_owned()
        } else {
            format!("{} {name}", kind_word(*kind))
        };
        let place = who.from.map(|_| format!(" from {from}")).unwrap_or_default();
        let verb = if verdict.is_allowed { "may" } else { "may not" };
        let what = format!("{} {verb} {} {on}{place}", who.principal, operation.word());
        let why = match &verdict.rule {
            Rule::Acl(acl) => acls.entry(acl).map(sentence).unwrap_or_default(),
            _ => closest(&entries, who, *operation, resource).map_or_else(
                || "no ACL allows it".to_owned(),
                |acl| format!("no ACL allows it. The closest one: {}", sentence(acl)),
            ),
        };
        let is_same = |rest: &str| rest.is_empty() || rest == place;
        let answer = if verdict.is_allowed { "yes" } else { "no" };
        lines.push(match &verdict.rule {
            // The two sentences differ only in how they call the cluster, or in the address.
            Rule::Acl(_) if what.replace(" the cluster", " cluster").strip_prefix(&why).is_some_and(is_same) => {
                format!("{answer}: an ACL says that {why}")
            }
            Rule::Acl(_) => format!("{answer}: {what}, because an ACL says that {why}"),
            _ => format!("{answer}: {what}: {why}"),
        });
        results.push(json!({ "allowed": verdict.is_allowed, "operation": operation.word(), "on": on, "why": why }));
    }
    if context.out.is_json() {
        return Ok(context.out.json(&results.into())?);
    }
    lines.iter().try_for_each(|line| context.out.line(line))?;
    context
        .out
        .line("(super.users and allow.everyone.if.no.acl.found are in the files of the brokers, and not considered)")?;
    Ok(())
}

fn sentence(acl: &AclEntry) -> String {
    let Words { permission, operation, resource } = Words::of(acl);
    let verb = if permission == "deny" { "may not" } else { "may" };
    let from = if acl.host == ANY { String::new() } else { format!(" from {}", acl.host) };
    format!("{} {verb} {operation} {resource}{from}", acl.principal)
}

/// The ACL that differs in the fewest ways from one that would allow it: in the address first, then in the name, then
/// in the operation.
fn closest<'a>(
    entries: &'a [AclEntry],
    who: &Who,
    operation: Operation,
    resource: Resource<'_>,
) -> Option<&'a AclEntry> {
    let is_of = |acl: &&AclEntry| {
        [who.principal.as_str(), EVERYONE].contains(&acl.principal.as_str())
            && acl.permission == Permission::Allow.code()
            && acl.resource_type == resource.kind.code()
    };
    let distance = |acl: &&AclEntry| {
        let is_name = acl.resource_name == resource.name || acl.resource_name == ANY;
        let is_operation = [operation.code(), Operation::All.code()].contains(&acl.operation);
        (!is_name, !is_operation, acl.host == ANY)
    };
    entries.iter().filter(is_of).min_by_key(distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(words: &str, group: Option<&str>) -> Result<Vec<Wanted>, String> {
        let right = words.split(' ').map(str::to_owned).collect();
        let right = Right { right, group: group.map(str::to_owned), transactional_id: None, prefix: false };
        right.wanted().map_err(|error| error.to_string())
    }

    #[test]
    fn produce_and_consume_stand_for_all_that_clients_need() {
        let consume = wanted("consume orders", Some("billing")).unwrap();
        let names: Vec<_> = consume.iter().map(|(operation, _, name)| (operation.word(), name.as_str())).collect();
        assert_eq!(names, [("read", "orders"), ("describe", "orders"), ("read", "billing")]);
        assert_eq!(wanted("produce orders", None).unwrap().len(), 3);
        assert_eq!(wanted("alter-configs cluster", None).unwrap()[0].2, CLUSTER);
        for (words, group, reason) in [
            ("read", None, "say what it is about"),
            ("reed topic x", None, "no operation 'reed'"),
            ("read topics x", None, "no kind of resource 'topics'"),
            ("write topic x", Some("g"), "--group belongs to `consume`"),
        ] {
            assert!(wanted(words, group).unwrap_err().contains(reason), "{words}");
        }
    }
}
