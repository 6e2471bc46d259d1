//! The listener's memory budget. A request draws on it from its body until the client has received the response.
//!
//! Reserve memory before parsing, decompressing, decoding, encoding or rendering. Every route needs a row in
//! `cli/tests/commands/schemas/memory/requests.txt`.

use budget::{Exceeded, Lease, Limits};
use http::{Body, Bytes, Response, Status, Upload, UploadError};
use tokio::time::timeout;

use crate::{
    limit::{Limit, Permit},
    site::Refusal,
};

/// One request can decompress the largest batch that a broker accepts (256 MiB), and copy records out of it.
pub(crate) const LIMITS: Limits = Limits { total: 512 << 20, request: 320 << 20, cache: 128 << 20, headroom: 64 << 20 };

/// The connection limit bounds bodies and responses up to this size, so they are never rejected.
pub(crate) const SMALL_BYTES: usize = 64 << 10;

/// The memory of a form for each byte of its body, and for each list item that becomes a change in its plan.
const FORM_BYTES_PER_BYTE: usize = 24;
const FORM_ITEM_BYTES: usize = 16 << 10;

pub(crate) fn rejection(error: Exceeded) -> Refusal {
    let error = registry::ApiError::from(error);
    (Status::of_error(error.code.status()), error.message)
}

/// Reads the rest of a request body. A large one waits for a permit, so that uploads leave memory to process them.
pub(crate) async fn read_body(
    mut upload: Upload,
    body: &mut Vec<u8>,
    large_bodies: &Limit,
    owner: &str,
) -> Result<Option<Permit>, Refusal> {
    const MAX: usize = registry::REQUEST_BYTES_MAX;
    let incomplete = || (Status::BadRequest, "The request body was not received.".to_owned());
    let read = async {
        let (mut limit, mut permit) = (SMALL_BYTES, None);
        while upload.announced() <= MAX as u64 {
            match upload.read(body, limit).await {
                Ok(()) => {
                    body.shrink_to_fit();
                    return Ok(permit);
                }
                Err(UploadError::Broken) => return Err(incomplete()),
                Err(UploadError::TooLarge) if limit >= MAX => break,
                Err(UploadError::TooLarge) => {}
            }
            if permit.is_none() {
                permit = Some(large_bodies.acquire(owner).await);
            }
            budget::hold(limit).map_err(rejection)?;
            limit = MAX.min(2 * limit);
        }
        Err((Status::ContentTooLarge, format!("The maximum request size is {} MiB.", MAX >> 20)))
    };
    timeout(http::CLIENT_TIMEOUT, read).await.unwrap_or_else(|_| Err(incomplete()))
}

/// Reserves what the fields of a form become: decoded text, a plan, and its sealed copy.
pub(crate) fn hold_form(body: &[u8]) -> Result<(), Exceeded> {
    budget::hold(body.len() * FORM_BYTES_PER_BYTE)?;
    let text = String::from_utf8_lossy(body);
    let fields = http::fields(&text).take(crate::console::FIELDS_MAX);
    // These fields are never split.
    let lists = fields.filter(|(name, _)| !["key", "value", "schema"].contains(&name.as_str()));
    budget::hold(lists.map(|(_, value)| value.matches(['\n', ',', ' ']).count() * FORM_ITEM_BYTES).sum())
}

struct Leased {
    bytes: Bytes,
    _lease: Lease,
}

impl AsRef<[u8]> for Leased {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn leased(bytes: Bytes, must_arrive: bool) -> Result<Bytes, Exceeded> {
    let size = bytes.len();
    let lease = if must_arrive || size <= SMALL_BYTES { Lease::overdraw(size) } else { budget::reserve(size)? };
    Ok(Bytes::from_owner(Leased { bytes, _lease: lease }))
}

/// A part of a streamed page, which is counted until the client has received it. It fitted while it was rendered.
pub(crate) fn part(text: String) -> Bytes {
    Bytes::from_owner(Leased { _lease: Lease::overdraw(text.capacity()), bytes: text.into() })
}

/// Counts a response until the client has received it.
pub(crate) fn count(mut response: Response, must_arrive: bool) -> Result<Response, Exceeded> {
    response.body = match response.body {
        Body::Whole(mut text) => {
            text.shrink_to_fit();
            Body::Binary(leased(text.into(), must_arrive)?)
        }
        Body::Binary(bytes) => Body::Binary(leased(bytes, must_arrive)?),
        streamed @ Body::Streamed(_) => streamed,
    };
    Ok(response)
}
