//! `milena acl`: who may do what.

use anyhow::Result;
use clap::{Args, Subcommand};
use metadata::authorizer::{ANY, EVERYONE};
use tools::acl::{self, Access, AclEntry, AclSpec, AddAcls, Principal, RemoveAcls};
use tools_common::{AclExt as _, Plan as _, ToJson as _, Unattended, Usage};

use crate::{
    context::{Context, Out, Shared},
    terminal::note,
    text::Table,
};

/// Manage access control lists (ACLs)
///
/// ACLs are enforced by brokers that set authorizer.class.name to StandardAuthorizer. Principals in super.users bypass
/// ACLs.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Acl {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

const RIGHTS: &str = "\
Permissions:
  produce TOPIC        everything a producer needs; see --transactional-id
  consume TOPIC        everything a consumer needs; see --group
  OPERATION TYPE NAME  for example `write topic orders`, `describe cluster`

Operations:
  all, read, write, create, delete, alter, describe, cluster-action,
  describe-configs, alter-configs, idempotent-write, create-tokens,
  describe-tokens, two-phase-commit

Resource types:
  topic, group, cluster, transactional-id, delegation-token, user
  A user resource is a principal, as in `create-tokens user User:etl`";

#[derive(Debug, Subcommand)]
enum Action {
    /// Add ACLs that allow or deny access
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
        /// Deny access; deny ACLs take precedence over allow ACLs
        #[arg(long)]
        deny: bool,
    },
    /// Remove the ACLs that `add` creates with the same arguments, or all of a principal's ACLs
    #[command(after_help = joined(&["Examples:
  milena acl remove User:app consume orders --group billing
  milena acl remove User:app --all
", RIGHTS]))]
    Remove {
        #[command(flatten)]
        who: Who,
        #[command(flatten)]
        right: Right,
        /// Remove a deny ACL
        #[arg(long)]
        deny: bool,
        /// Remove all of the principal's ACLs
        #[arg(long, conflicts_with_all = ["right", "from", "deny", "group", "transactional_id", "prefix"])]
        all: bool,
    },
    /// List ACLs
    List {
        /// List only this principal's ACLs
        principal: Option<String>,
    },
    /// Check whether a principal is authorized for an operation, and explain why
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
    /// The principal, such as User:app; 'User:*' matches all users
    principal: String,
    /// The client's IP address; an ACL can also name a CIDR range, but `check` needs one address
    #[arg(long, value_name = "ADDRESS")]
    from: Option<acl::Host>,
}

#[derive(Debug, Args)]
struct Right {
    /// The operation and resource, such as `write topic orders`
    #[arg(value_name = "PERMISSION", num_args = 0..=3)]
    right: Vec<String>,
    /// The consumer's group ID
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// The producer's transactional ID
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Treat resource names as prefixes
    #[arg(long)]
    prefix: bool,
}

impl Right {
    fn access(&self) -> Result<Access, Usage> {
        let words = self.right.iter().map(String::as_str).collect::<Vec<_>>();
        let (mut group, mut id) = (self.group.clone(), self.transactional_id.clone());
        let access = match words[..] {
            ["produce", topic] => Access::Produce { topic: topic.to_owned(), transactional_id: id.take() },
            ["consume", topic] => Access::Consume { topic: topic.to_owned(), group: group.take() },
            [operation, "cluster"] => Access::Cluster(acl::parse_operation(operation)?),
            [operation, kind, name] => {
                Access::Resource(acl::parse_operation(operation)?, acl::parse_resource_type(kind)?, name.to_owned())
            }
            _ => {
                return Err(Usage(
                    "specify a permission, for example `consume orders` or `write topic orders`".to_owned(),
                ));
            }
        };
        if group.is_some() || id.is_some() {
            return Err(Usage("--group requires `consume`, and --transactional-id requires `produce`".to_owned()));
        }
        Ok(access)
    }
}

fn spec(who: &Who, right: &Right, is_deny: bool) -> Result<AclSpec, Usage> {
    let principal = Principal::parse(&who.principal)?;
    Ok(AclSpec { principal, host: who.from.clone(), access: right.access()?, is_prefixed: right.prefix, is_deny })
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Acl) -> Result<()> {
    match &command.action {
        Action::Add { who, right, deny } => {
            let (spec, admin) = (spec(who, right, *deny)?, context.admin().await?);
            let plan = AddAcls::new(&admin, &spec).await?;
            let advice = plan.advice(&context.out.program);
            let added = plan.apply(&admin, &Unattended).await?;
            print_acls(&mut context.out, &added)?;
            context.out.flush()?;
            advice.iter().for_each(|line| note!("{line}"));
        }
        Action::Remove { who, right, deny, all } => {
            let (principal, admin) = (Principal::parse(&who.principal)?, context.admin().await?);
            let plan = match all {
                true => RemoveAcls::all_of(&admin, &principal).await?,
                false => RemoveAcls::new(&admin, spec(who, right, *deny)?.entries()).await?,
            };
            let removed = plan.apply(&admin, &Unattended).await?;
            context.out.print(&removed, |out, removed| Ok(out.line(removed.to_string())?))?;
            context.out.flush()?;
            removed.warnings.iter().for_each(|warning| note!("warning: {warning}"));
        }
        Action::List { principal } => {
            let principal = principal.as_deref().map(Principal::parse).transpose()?;
            let acls = acl::list(&context.admin().await?, principal.as_ref()).await?;
            if acls.is_empty() && !context.out.is_json() {
                context.out.line(match principal {
                    Some(name) if name.is_wildcard() => format!("There are no ACLs for {name}."),
                    Some(name) => format!("There are no ACLs for {name}. ACLs for {EVERYONE} still apply."),
                    None => "There are no ACLs.".to_owned(),
                })?;
            }
            print_acls(&mut context.out, &acls)?;
        }
        Action::Check { who, right } => {
            let (principal, admin) = (Principal::parse(&who.principal)?, context.admin().await?);
            let decisions = acl::check(&admin, &principal, who.from.as_ref(), &right.access()?).await?;
            if context.out.is_json() {
                return Ok(context.out.json(&decisions.to_json())?);
            }
            decisions.iter().try_for_each(|decision| context.out.line(decision.to_string()))?;
            context.out.line(acl::CHECK_CAVEAT)?;
        }
    }
    Ok(())
}

fn print_acls(out: &mut Out, acls: &[AclEntry]) -> Result<()> {
    if out.is_json() {
        return Ok(out.json(&acls.to_json())?);
    }
    let mut table = Table::new(&["PRINCIPAL", "", "OPERATION", "RESOURCE", "HOST"]);
    for acl in acls {
        let host = if acl.host == ANY { "any" } else { &acl.host };
        table.row(
            [&*acl.principal, acl.permission_name(), acl.operation_name(), &acl.pattern(), host].map(str::to_owned),
        );
    }
    Ok(out.table(&table, 0)?)
}

#[cfg(test)]
mod tests {
    use metadata::authorizer::Operation;

    use super::*;

    fn access(words: &str, group: Option<&str>) -> Result<Access, String> {
        let right = words.split(' ').map(str::to_owned).collect();
        let right = Right { right, group: group.map(str::to_owned), transactional_id: None, prefix: false };
        right.access().map_err(|error| error.to_string())
    }

    #[test]
    fn arguments_are_parsed_into_an_access() {
        let consume = Access::Consume { topic: "orders".to_owned(), group: Some("billing".to_owned()) };
        assert_eq!(access("consume orders", Some("billing")), Ok(consume));
        assert!(matches!(access("produce orders", None), Ok(Access::Produce { .. })));
        assert_eq!(access("alter-configs cluster", None), Ok(Access::Cluster(Operation::AlterConfigs)));
        for (words, group, reason) in [
            ("read", None, "specify a permission"),
            ("reed topic x", None, "unknown operation 'reed'"),
            ("read topics x", None, "unknown resource type 'topics'"),
            ("write topic x", Some("g"), "--group requires `consume`"),
        ] {
            assert!(access(words, group).unwrap_err().contains(reason), "{words}");
        }
    }
}
