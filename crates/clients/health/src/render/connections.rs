//! Connections between nodes.

use protocol::status::{ConnectCause, ConnectStage};

use super::{counted, name, verb};
use crate::{
    Sentence,
    problems::connections::{ConnectionError, ConnectionProblem, ConnectionRemedy},
    sentence::say,
};

/// How many nodes and how many errors a problem lists.
const LISTED_MAX: usize = 4;

/// The words between a node and its peer.
pub(super) fn cannot(stage: ConnectStage) -> &'static str {
    match stage {
        ConnectStage::Tls => " cannot complete a TLS handshake with ",
        ConnectStage::Authentication => " cannot authenticate to ",
        ConnectStage::Network => " cannot reach ",
        ConnectStage::Unknown => " cannot connect to ",
    }
}

pub(super) fn describe(ConnectionProblem { stage, cause, links, errors }: &ConnectionProblem) -> (Sentence, Sentence) {
    let what = links.iter().take(LISTED_MAX).map(|(from, to)| say![from, cannot(*stage), to]).collect::<Sentence>();
    let more = links.len().saturating_sub(LISTED_MAX);
    let what = what.then_if(more > 0, say!["not shown: ", counted(more, "more node")]);
    let outlook = match cause {
        Some(ConnectCause::OAuthToken) => {
            "existing connections work only until their tokens expire, so writes with acks=all may already be failing"
        }
        _ => "existing connections may still work, but only until either node restarts",
    };
    let why = errors.iter().take(LISTED_MAX).map(|ConnectionError { reason, nodes, listeners }| {
        let listeners = format!(", for {} {}: ", verb(listeners, "listener", "listeners"), listeners.join(" and "));
        say!["on ", nodes, listeners, name(reason)]
    });
    (what.then_if(*stage != ConnectStage::Network, outlook), why.collect())
}

pub(super) fn advise(remedy: ConnectionRemedy) -> Sentence {
    say![match remedy {
        ConnectionRemedy::FixKerberos => {
            "check the server logs of both nodes. Each keytab must contain the latest key for its principal, and the \
             KDC must be up. Do not restart any node while the KDC is down. A new keytab does not require a restart"
        }
        ConnectionRemedy::FixOAuth => {
            "if the identity provider is down, do not restart any node until it is restored. If it rejects a node, \
             correct the client ID and secret in that node's server.properties and restart the node. If the peer \
             rejects the token, check the peer's server log"
        }
        ConnectionRemedy::FixTrust => {
            "make sure that each node has a certificate for its hostname and a truststore with the CAs of all nodes. \
             Keep an old CA in the truststores until no node uses a certificate that it issued. Nodes reload these \
             files within 5 seconds"
        }
        ConnectionRemedy::FixCredentials => {
            "configure the failing node with credentials and a SASL mechanism that its peer accepts: compare the \
             listener's sasl.jaas.config on both nodes. To update a broker without a restart, run `milena config alter \
             broker ID --set 'listener.name.LISTENER.MECHANISM.sasl.jaas.config=…'`, with LISTENER and MECHANISM in \
             lowercase. Changes to server.properties require a restart"
        }
        ConnectionRemedy::CheckAddress => {
            "check that the address in the peer's advertised.listeners is correct and not blocked by a firewall, and \
             that both nodes use the same security protocol for the listener"
        }
    }]
}
