//! ACLs with an address range.

use tools_common::human;

use super::counted;
use crate::{
    Sentence,
    problems::acls::{AclProblem, AclRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &AclProblem) -> (Sentence, Sentence) {
    match problem {
        AclProblem::RangeGrantsIgnored { count } => (
            say!["the cluster ignores ", counted(*count, "ACL"), " allowing an address range"],
            say!["allowing a range requires metadata.version 4.4-IV1"],
        ),
        AclProblem::RangeDenialsUnconfirmed { count, nodes } => (
            say![counted(*count, "ACL"), " denying an address range may be ignored on node ", human::list(nodes)],
            say!["older Milena releases and Apache Kafka before 4.4 do not enforce ranges"],
        ),
    }
}

pub(super) fn advise(remedy: AclRemedy) -> Sentence {
    say![match remedy {
        AclRemedy::AllowEachAddress =>
            "`milena feature upgrade` lists these ACLs and activates them; otherwise, find the ranges with `milena acl \
             list`, and replace them with single addresses",
        AclRemedy::UpgradeNodes => "upgrade the nodes that run such a release, or deny each address separately",
    }]
}
