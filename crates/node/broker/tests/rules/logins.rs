//! The login of a connection: what may come before it, how it fails, and when it ends.

use std::{net::SocketAddr, task::Waker};

use broker::{authenticator::Authenticator, dispatch::handle_request};
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    messages::{
        metadata::MetadataRequest, sasl_authenticate::SaslAuthenticateRequest, sasl_handshake::SaslHandshakeRequest,
    },
};
use security::{
    Credentials, Mechanism,
    login::{Login, Next},
};
use server_common::{Peer, ResponseAction, ResponseFrame};

use crate::{node::TestNode, requests::decode_frame};

mod node_claims;

pub(crate) const SASL: (&str, &str) =
    ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT");
pub(crate) const USERS: (&str, &str) = (
    "listener.name.plaintext.plain.sasl.jaas.config",
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\" user_bob=\"b\";",
);

/// A connection to a listener with logins.
struct Door {
    node: TestNode,
    authenticator: Authenticator,
    peer: Peer,
}

impl Door {
    fn new(more: &[(&'static str, &'static str)]) -> Self {
        let settings = [&[SASL, USERS, ("sasl.enabled.mechanisms", "PLAIN")], more].concat();
        let node = TestNode::with(&settings);
        assert!(
            node.node.clients.logins.requires_authentication("PLAINTEXT")
                && !node.node.clients.logins.requires_authentication("CONTROLLER")
        );
        let peer = Peer::new(SocketAddr::from(([10, 0, 0, 9], 1)), "PLAINTEXT".into(), false);
        Self { authenticator: Authenticator::new(node.now().mono), node, peer }
    }

    /// Sends a frame, with its size.
    fn send(&mut self, frame: &[u8]) -> ResponseAction {
        let (authenticator, now) = (Some(&mut self.authenticator), self.node.now());
        handle_request(&self.node.node, &mut self.peer, authenticator, &frame[FRAME_SIZE_LEN..], now)
    }

    /// Logs in. Returns how long the login lasts.
    fn log_in(&mut self, user: &str, password: &str) -> Result<Option<u64>, String> {
        self.log_in_with(&Credentials::new(Mechanism::Plain, user.to_owned(), password.into()))
    }

    fn log_in_with(&mut self, credentials: &Credentials) -> Result<Option<u64>, String> {
        let (mut login, mut frame) = Login::begin(credentials, "nonce".to_owned(), 2);
        loop {
            let answer = match self.send(&frame) {
                ResponseAction::Send(response) => response.bytes,
                ResponseAction::SendAndClose(mut pending, _) => {
                    let mut poll = |node: &TestNode| pending.poll(node.now(), Waker::noop());
                    assert!(poll(&self.node).is_pending(), "the answer to a wrong password comes late");
                    self.node.pass_ms(100);
                    let std::task::Poll::Ready(Ok(ResponseFrame { bytes, .. })) = poll(&self.node) else { panic!() };
                    bytes
                }
                _ => return Err("closed".to_owned()),
            };
            match login.receive(&answer[FRAME_SIZE_LEN..]).map_err(|error| error.to_string())? {
                Next::Send(next) => frame = next,
                Next::Ask(question) => panic!("a password needs no {question:?}"),
                Next::Done { lifetime_ms } => return Ok(lifetime_ms),
            }
        }
    }

    fn is_served(&mut self) -> bool {
        let frame = api::request_frame(&MetadataRequest::default(), 12, 1, None).unwrap();
        matches!(self.send(&frame), ResponseAction::Send(_))
    }
}

#[test]
fn nothing_is_served_before_the_login_and_everything_after_it() {
    let mut door = Door::new(&[]);
    assert!(!door.is_served() && door.log_in("ann", "a").is_err(), "the connection is over");
    let mut door = Door::new(&[]);
    assert_eq!(door.log_in("ann", "a"), Ok(None));
    assert!(door.is_served());
    assert_eq!(door.peer.principal.to_string(), "User:ann");
    assert_eq!(door.authenticator.deadline(), None);
}

#[test]
fn a_wrong_password_ends_the_connection_after_a_while() {
    for (user, password) in [("ann", "b"), ("carl", "c"), ("ann", "")] {
        let mut door = Door::new(&[]);
        let error = door.log_in(user, password).unwrap_err();
        assert!(error.contains("Authentication failed"), "{error}");
        assert!(!door.is_served() && door.log_in("ann", "a").is_err());
    }
}

#[test]
fn a_login_can_end_and_be_renewed_by_the_same_user() {
    let mut door = Door::new(&[("connections.max.reauth.ms", "5000")]);
    assert_eq!(door.log_in("ann", "a"), Ok(Some(5000)));
    assert!(door.log_in("ann", "a").is_err(), "at most once a second");
    door.node.pass_ms(4000);
    assert_eq!(door.log_in("ann", "a"), Ok(Some(5000)));
    door.node.pass_ms(4999);
    assert!(door.is_served());
    assert!(door.log_in("bob", "b").unwrap_err().contains("re-authentication"));
    assert!(!door.is_served(), "nobody becomes somebody else");
    let mut door = Door::new(&[("connections.max.reauth.ms", "5000")]);
    door.log_in("ann", "a").unwrap();
    door.node.pass_ms(5000);
    assert!(!door.is_served());
}

#[test]
fn the_mechanism_must_be_enabled_and_old_clients_send_bare_messages() {
    let mut door = Door::new(&[]);
    let handshake = |mechanism: &'static str, version| {
        api::request_frame(&SaslHandshakeRequest { mechanism: mechanism.into() }, version, 1, None).unwrap()
    };
    let ResponseAction::SendAndClose(mut pending, _) = door.send(&handshake("SCRAM-SHA-256", 1)) else { panic!() };
    door.node.pass_ms(100);
    let std::task::Poll::Ready(Ok(answer)) = pending.poll(door.node.now(), Waker::noop()) else { panic!() };
    let refusal = decode_frame::<SaslHandshakeRequest<'_>>(1, answer.bytes);
    assert_eq!(
        (refusal.error_code, &*refusal.mechanisms),
        (ErrorCode::UNSUPPORTED_SASL_MECHANISM, &["PLAIN".into()][..])
    );

    let mut door = Door::new(&[]);
    assert!(matches!(door.send(&handshake("PLAIN", 0)), ResponseAction::Send(_)));
    let message = [&8_i32.to_be_bytes()[..], b"\0ann\0a"].concat();
    let ResponseAction::Send(answer) = door.send(&message) else { panic!() };
    assert_eq!(answer.bytes, [0; 4], "an empty message");
    assert!(door.is_served());
    let again = api::request_frame(&SaslAuthenticateRequest { auth_bytes: b"x"[..].into() }, 2, 1, None).unwrap();
    let ResponseAction::Send(answer) = door.send(&again) else { panic!() };
    assert_eq!(decode_frame::<SaslAuthenticateRequest<'_>>(2, answer.bytes).error_code, ErrorCode::ILLEGAL_SASL_STATE);
}

#[test]
fn a_delegation_token_logs_in_as_its_owner_until_it_expires() {
    use protocol::messages::create_delegation_token::CreateDelegationTokenRequest;
    use security::{delegation, jaas, sasl::scram::Hash};

    let mut door = Door::new(&[
        ("listener.name.plaintext.sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("delegation.token.secret.key", "dummy"),
    ]);
    door.node.log_in("ann");
    let token = door.node.ask(3, &CreateDelegationTokenRequest { max_lifetime_ms: 9000, ..Default::default() });
    let (id, password) = (token.token_id.to_string(), delegation::password(&token.hmac));
    let log_in = |door: &mut Door, password: &str, is_token: &str| {
        let module =
            [jaas::Module::new(jaas::SCRAM, [("username", &*id), ("password", password), ("tokenauth", is_token)])];
        let credentials = Credentials::read(Mechanism::Scram(Hash::Sha256), &module, &|_| None, &<_>::default());
        door.authenticator = Authenticator::new(door.node.now().mono);
        door.log_in_with(&credentials.unwrap().unwrap())
    };
    assert!(log_in(&mut door, "guess", "true").is_err() && log_in(&mut door, password.reveal(), "false").is_err());
    let left = token.expiry_timestamp_ms.0 - door.node.now().wall.0;
    assert_eq!(log_in(&mut door, password.reveal(), "true"), Ok(Some(left.unsigned_abs())));
    assert_eq!((door.peer.principal.to_string(), door.peer.principal.by_token), ("User:ann".to_owned(), true));
    door.node.pass_ms(left.unsigned_abs());
    assert!(!door.is_served() && log_in(&mut door, password.reveal(), "true").is_err());
}
