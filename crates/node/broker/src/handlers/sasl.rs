//! SaslHandshake (key 17), versions 0–1, and SaslAuthenticate (key 36), versions 0–2. Listeners cannot authenticate
//! clients yet, so both fail with ILLEGAL_SASL_STATE, as Apache Kafka does on PLAINTEXT.

use protocol::{
    ErrorCode,
    messages::{
        sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse},
        sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse},
    },
    types::Now,
};
use server_common::{Reply, RequestContext};

use crate::node::Node;

pub(crate) fn handshake(
    _: &Node,
    _: &RequestContext<'_>,
    _: SaslHandshakeRequest<'_>,
    _: Now,
) -> Reply<SaslHandshakeResponse<'static>> {
    SaslHandshakeResponse { error_code: ErrorCode::ILLEGAL_SASL_STATE, ..SaslHandshakeResponse::default() }.into()
}

pub(crate) fn authenticate(
    _: &Node,
    _: &RequestContext<'_>,
    _: SaslAuthenticateRequest<'_>,
    _: Now,
) -> Reply<SaslAuthenticateResponse<'static>> {
    let error_message = Some("this listener does not use SASL, or this connection is already authenticated".into());
    SaslAuthenticateResponse {
        error_code: ErrorCode::ILLEGAL_SASL_STATE,
        error_message,
        ..SaslAuthenticateResponse::default()
    }
    .into()
}
