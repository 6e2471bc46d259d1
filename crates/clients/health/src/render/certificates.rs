//! Certificates and key stores.

use tools_common::human;

use super::{counted, name};
use crate::{
    Sentence,
    problems::{
        Nodes,
        certificates::{CertificateProblem, CertificateRemedy},
    },
    sentence::say,
};

/// How many certificates a problem describes.
const DESCRIBED_MAX: usize = 6;

const CONNECTIONS_FAIL: &str = "new connections fail, but existing connections keep working";

pub(super) fn have_expired(nodes: &Nodes) -> Sentence {
    match nodes.is_single() {
        true => say!["the certificate of ", nodes, " has expired"],
        false => say!["the certificates of ", nodes, " have expired"],
    }
}

pub(super) fn describe(problem: &CertificateProblem) -> (Sentence, Sentence) {
    match problem {
        CertificateProblem::Expiry { nodes, is_authority, expires, now, certificates } => {
            let (is_expired, left) = (expires <= now, human::duration(expires.0.abs_diff(now.0)));
            let what = match (is_authority, is_expired) {
                (true, true) => say!["a CA certificate of ", nodes, " has expired"],
                (true, false) => say!["a CA certificate of ", nodes, " expires in ", left],
                (false, true) => have_expired(nodes),
                (false, false) if nodes.is_single() => say!["the certificate of ", nodes, " expires in ", left],
                (false, false) => say!["the certificates of ", nodes, " expire soon, the first in ", left],
            };
            let effect = match certificates.iter().any(|(_, certificate)| certificate.is_checked) {
                true => CONNECTIONS_FAIL,
                false => "clients that use OpenSSL, such as librdkafka, cannot connect",
            };
            let why = certificates.iter().take(DESCRIBED_MAX).map(|(node, one)| {
                let expiry = format!(" for {} {}", one.listeners_phrase(), one.expiry_phrase(now.0));
                say!["on ", node, ", ", name(&one.subject), expiry]
            });
            let more = certificates.len().saturating_sub(DESCRIBED_MAX);
            let why = why
                .collect::<Sentence>()
                .then_if(more > 0, say!["not shown: ", counted(more, "later expiration date")]);
            (what.then_if(is_expired, effect), why)
        }
        CertificateProblem::ExpiredInHandshake(brokers) => (
            have_expired(&Nodes { brokers: brokers.clone(), controllers: Vec::new() }).then(CONNECTIONS_FAIL),
            say!["the TLS handshake reported the expiration. Milena nodes log the file and the expiration date"],
        ),
        CertificateProblem::UnusableKeyStores { nodes, fault } => {
            (say![nodes, " would not work after a restart"], say!["on ", nodes, ", ", name(&fault.reason)])
        }
    }
}

pub(super) fn advise(remedy: &CertificateRemedy) -> Sentence {
    match remedy {
        CertificateRemedy::Replace { location, nodes } => say!["replace ", name(location), " on ", nodes],
        CertificateRemedy::ReplaceKeyStore(brokers) => say!["replace the keystore of ", brokers],
        CertificateRemedy::RestartToLoad { id, node } => say![
            "the new certificate of ",
            node,
            format!(
                " is valid, but its subject or SANs changed, so loading it requires a restart. If the change is \
                 intended and `milena cluster can-stop {id}` succeeds, restart the node"
            )
        ],
        CertificateRemedy::AwaitReload => {
            say!["no restart is required: a node loads the new certificate within 5 seconds, or logs why it cannot"]
        }
        CertificateRemedy::StartAfterRenewal => say!["a stopped node cannot start until its certificate is replaced"],
        CertificateRemedy::FixKeyStores { nodes, fault } => {
            say!["on ", nodes, ", ", name(&fault.remedy)].then("nodes reload these files within 5 seconds")
        }
    }
}
