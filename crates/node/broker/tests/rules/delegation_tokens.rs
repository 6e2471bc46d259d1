//! Who may create, see, renew and expire delegation tokens, and for how long they last.

use protocol::{
    ErrorCode,
    messages::{
        create_delegation_token::{CreatableRenewers, CreateDelegationTokenRequest},
        describe_delegation_token::DescribeDelegationTokenRequest,
        expire_delegation_token::ExpireDelegationTokenRequest,
        renew_delegation_token::RenewDelegationTokenRequest,
    },
};

use crate::node::TestNode;

const KEY: (&str, &str) = ("delegation.token.secret.key", "dummy");
const TIMES: [(&str, &str); 3] = [
    ("delegation.token.expiry.time.ms", "1000"),
    ("delegation.token.max.lifetime.ms", "2500"),
    ("delegation.token.expiry.check.interval.ms", "5000"),
];
const ACLS: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin;User:ANONYMOUS"),
];

/// The HMAC of a token that `bob` may renew.
fn create(node: &mut TestNode, user: &str, (kind, owner): (&'static str, &'static str)) -> Result<Vec<u8>, ErrorCode> {
    node.log_in(user);
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some(kind.into()),
        owner_principal_name: Some(owner.into()),
        renewers: vec![CreatableRenewers { principal_type: "User".into(), principal_name: "bob".into() }],
        max_lifetime_ms: -1,
    };
    let response = node.ask(3, &request);
    assert_eq!(response.token_requester_principal_name, user);
    if response.error_code.is_none() { Ok(response.hmac.to_vec()) } else { Err(response.error_code) }
}

/// For how long the token lasts from now on.
fn renew(node: &mut TestNode, user: &str, hmac: &[u8]) -> Result<i64, ErrorCode> {
    node.log_in(user);
    let now = node.now().wall.0;
    let response = node.ask(2, &RenewDelegationTokenRequest { hmac: hmac.to_vec().into(), renew_period_ms: i64::MAX });
    if response.error_code.is_none() { Ok(response.expiry_timestamp_ms.0 - now) } else { Err(response.error_code) }
}

fn remove(node: &mut TestNode, user: &str, hmac: &[u8]) -> ErrorCode {
    node.log_in(user);
    node.ask(2, &ExpireDelegationTokenRequest { hmac: hmac.to_vec().into(), expiry_time_period_ms: -1 }).error_code
}

fn seen_by(node: &mut TestNode, user: &str) -> Vec<Vec<u8>> {
    node.log_in(user);
    node.ask(1, &DescribeDelegationTokenRequest { owners: None }).tokens.iter().map(|it| it.hmac.to_vec()).collect()
}

#[test]
fn a_token_is_only_for_its_owner_and_its_renewers() {
    let node = &mut TestNode::with(&[KEY, ACLS[0], ACLS[1]]);
    let hmac = create(node, "ann", ("", "")).unwrap();
    assert_eq!(create(node, "ann", ("User", "admin")), Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED));
    assert_eq!(create(node, "admin", ("Group", "ann")), Err(ErrorCode::INVALID_PRINCIPAL_TYPE));
    assert_eq!(create(node, "ANONYMOUS", ("", "")), Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED));
    assert_eq!(
        ["ann", "bob", "admin", "eve"].map(|user| seen_by(node, user).contains(&hmac)),
        [true, true, true, false]
    );
    for user in ["eve", "admin"] {
        assert_eq!(renew(node, user, &hmac), Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH));
        assert_eq!(remove(node, user, &hmac), ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    }
    assert_eq!(renew(node, "ann", &hmac[1..]), Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
    assert_eq!(remove(node, "bob", &hmac), ErrorCode::NONE);
    assert_eq!(renew(node, "ann", &hmac), Err(ErrorCode::DELEGATION_TOKEN_NOT_FOUND));
    assert_eq!(create(&mut TestNode::new(), "ann", ("", "")), Err(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED));
}

#[test]
fn a_token_is_renewed_up_to_its_lifetime_and_then_swept() {
    let mut node = TestNode::with(&[&[KEY][..], &TIMES].concat());
    let hmac = create(&mut node, "ann", ("", "")).unwrap();
    let node = &mut node.restart();
    node.pass_ms(800);
    assert_eq!(renew(node, "bob", &hmac), Ok(1000));
    node.pass_ms(900);
    assert!(renew(node, "ann", &hmac).is_ok_and(|ms| (1..=800).contains(&ms)));
    node.pass_ms(900);
    assert_eq!(renew(node, "eve", &hmac), Err(ErrorCode::DELEGATION_TOKEN_EXPIRED));
    assert_eq!(seen_by(node, "ann"), [hmac]);
    node.pass_ms(3000);
    node.work();
    assert!(seen_by(node, "ann").is_empty());
}
