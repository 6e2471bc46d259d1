//! Certificate policies: a CA may require that all certificates below it share a policy.
//!
//! The RFC builds a tree, which can grow exponentially. Kafka asks for no certain policy, so it only matters whether
//! the tree is empty, and its lowest level says that.
//!
//! Source: RFC 5280, sections 6.1.3 to 6.1.5; Java's `PolicyChecker`.

use std::collections::BTreeSet;

use crate::{
    certificate::Certificate,
    der::{self, Reader, tag},
    explain::Refusal,
    extension as id,
};

const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// What a certificate says about policies.
struct Said<'a> {
    /// Each with whether it has a qualifier that must be understood.
    policies: Vec<(&'a [u8], bool)>,
    /// From a policy of the issuer to one of the subject.
    mappings: Vec<(&'a [u8], &'a [u8])>,
    /// After how many certificates a policy is required, mappings end, and `anyPolicy` ends.
    limits: [usize; 3],
}

impl<'a> Said<'a> {
    fn read(certificate: &Certificate<'a>) -> Option<Self> {
        let extensions = &certificate.extensions;
        let is_critical = extensions.get(id::POLICIES).is_some_and(|policies| policies.is_critical);
        let policies = extensions.find(id::POLICIES, |content| {
            content.enter(tag::SEQUENCE)?.each(|policies| {
                let mut policy = policies.enter(tag::SEQUENCE)?;
                Some((policy.take(tag::OID)?, is_critical && !policy.is_empty()))
            })
        });
        // To have no policy allows nothing more, so damage may count as that.
        let policies = if is_critical { policies? } else { policies.flatten() };
        let mappings = extensions.find(id::POLICY_MAPPINGS, |content| {
            content.enter(tag::SEQUENCE)?.each(|mappings| {
                let mut mapping = mappings.enter(tag::SEQUENCE)?;
                mapping.take(tag::OID).zip(mapping.take(tag::OID))
            })
        })?;
        let constraints = extensions.find(id::POLICY_CONSTRAINTS, |content| {
            let mut fields = content.enter(tag::SEQUENCE)?;
            let mut limit = |number| fields.take(tag::implicit(number)).map_or(Some(usize::MAX), der::count);
            limit(0).zip(limit(1)).filter(|_| fields.is_empty())
        })?;
        let any = |content: &mut Reader<'a>| der::count(content.take(tag::INTEGER)?);
        let any = extensions.find(id::INHIBIT_ANY_POLICY, any)?.unwrap_or(usize::MAX);
        let (required, mapping) = constraints.unwrap_or((usize::MAX, usize::MAX));
        let (policies, mappings) = (policies.unwrap_or_default(), mappings.unwrap_or_default());
        Some(Self { policies, mappings, limits: [required, mapping, any] })
    }
}

/// Checks a path from the top, without the certificate of the trust store.
pub(super) fn check(path: &[&Certificate<'_>]) -> Result<(), Refusal> {
    let (mut expected, mut left) = (BTreeSet::from([ANY]), [usize::MAX; 3]);
    for (at, certificate) in path.iter().enumerate() {
        let refused = |why| Err(Refusal::Rule(format!("the certificate of {} {why}", certificate.title())));
        let said = Said::read(certificate).ok_or(Refusal::Damaged)?;
        let (is_last, is_self_issued) = (at + 1 == path.len(), certificate.is_self_issued());
        let [required, mapping, any] = left;
        let step = usize::from(!is_self_issued);

        let mut valid = BTreeSet::new();
        for &(policy, is_qualified) in said.policies.iter().filter(|(policy, _)| *policy != ANY) {
            if is_qualified && !expected.is_empty() {
                return refused("has a critical policy with a qualifier, which is not supported");
            }
            if expected.contains(policy) || expected.contains(ANY) {
                valid.insert(policy);
            }
        }
        if said.policies.iter().any(|(policy, _)| *policy == ANY) && (any > 0 || !is_last && is_self_issued) {
            valid.extend(&expected);
        }

        expected.clone_from(&valid);
        if !is_last && !valid.is_empty() {
            if said.mappings.iter().any(|(from, to)| *from == ANY || *to == ANY) {
                return refused("maps a policy from or to anyPolicy");
            }
            for (from, _) in &said.mappings {
                expected.remove(from);
            }
            let applies = |from: &[u8]| mapping > 0 && (valid.contains(from) || valid.contains(ANY));
            expected.extend(said.mappings.iter().filter(|(from, _)| applies(from)).map(|(_, to)| *to));
        }

        let is_required = if is_last { required <= step || said.limits[0] == 0 } else { required == 0 };
        if is_required && expected.is_empty() {
            return refused("lacks a policy that the CAs above it allow, and requireExplicitPolicy is set");
        }
        left = std::array::from_fn(|which| left[which].saturating_sub(step).min(said.limits[which]));
    }
    Ok(())
}
