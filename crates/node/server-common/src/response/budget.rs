//! Limits the memory that one response may take.
//!
//! Kafka describes most things as often as a request names them, so a small request that repeats a name could ask for
//! gigabytes. Handlers that copy the node's state into a response call [`ResponseBudget::try_reserve`] while they build
//! it, not afterwards. [`EncodedList`] does so by itself. `tests/rules/effort.rs` sends such requests to every API.

use std::cell::Cell;

use protocol::{
    Encode, EncodeError, Writer,
    api::{self, FRAME_SIZE_LEN},
    codec::{Format, Message},
    schema::Reflect,
};

use super::{ErrorCounts, RequestInfo, ResponseBody, ResponseFrame, fields::count_errors};

/// The memory that is left for one response.
#[derive(Debug)]
pub struct ResponseBudget(Cell<Option<usize>>);

impl ResponseBudget {
    /// The limit for any response: several times the configs of 10,000 topics, the most that tools ask for at once.
    pub const BYTES: usize = 128 << 20;
    /// The error message for things that do not fit, sent with
    /// [`INVALID_REQUEST`](protocol::ErrorCode::INVALID_REQUEST).
    pub const EXHAUSTED_MESSAGE: &str =
        "the response would be larger than 128 MiB; split the request into smaller ones";

    #[must_use]
    pub const fn new(bytes: usize) -> Self {
        Self(Cell::new(Some(bytes)))
    }

    /// Takes `bytes`, and returns whether they fit. After the first that do not, nothing fits any more.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize) -> bool {
        self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes)));
        !self.is_exhausted()
    }

    /// Whether something did not fit.
    fn is_exhausted(&self) -> bool {
        self.0.get().is_none()
    }
}

/// A response whose last field is a list with one element for each requested item. Each element is encoded as soon as
/// it is made, so that only its bytes stay in memory.
#[derive(Debug)]
pub struct EncodedList(Result<ResponseFrame, EncodeError>);

impl EncodedList {
    /// Encodes the response to `to`: `shell`, whose list has to be empty, with one element from `element_for` for each
    /// of `asked`. If `element_for` gets `false`, there is no room left, and it has to return an error for that item.
    #[must_use]
    pub fn new<M: Message + Encode, Q, T: Encode + Reflect>(
        to: RequestInfo,
        room: &ResponseBudget,
        shell: &M,
        asked: &[Q],
        response: impl Fn(&Q, bool) -> T,
    ) -> Self {
        Self(encode(to, room, shell, asked, response))
    }
}

fn encode<M: Message + Encode, Q, T: Encode + Reflect>(
    to: RequestInfo,
    room: &ResponseBudget,
    shell: &M,
    asked: &[Q],
    element_for: impl Fn(&Q, bool) -> T,
) -> Result<ResponseFrame, EncodeError> {
    let format = Format { version: to.version, flexible: to.version >= M::FLEXIBLE_MIN };
    let mut writer = Writer::new();
    api::write_response(&mut writer, to.api, to.version, to.correlation_id, shell)?;
    // In the flexible versions, the message's tagged fields follow its last field: there are none.
    let empty_list: &[u8] = if format.flexible { &[1, 0] } else { &[0; 4] };
    assert!(writer.bytes().ends_with(empty_list), "the last field is a list, and empty");
    let start = writer.len() - empty_list.len();
    writer.bytes_mut().truncate(start);
    let count = u32::try_from(asked.len()).expect("a frame has fewer bytes");
    if format.flexible {
        writer.unsigned_varint(count + 1);
    } else {
        writer.put(&count.to_be_bytes());
    }
    let mut errors = ErrorCounts::new();
    for one in asked {
        let start = writer.len();
        let has_room = !room.is_exhausted();
        let mut element = element_for(one, has_room);
        element.encode(&mut writer, format)?;
        if has_room && !room.try_reserve(writer.len() - start) {
            writer.bytes_mut().truncate(start);
            element = element_for(one, false);
            element.encode(&mut writer, format)?;
        }
        count_errors(&element, &mut errors);
    }
    if format.flexible {
        writer.put(&[0]);
    }
    let size = i32::try_from(writer.len() - FRAME_SIZE_LEN).expect("there is room for less");
    writer.bytes_mut()[..FRAME_SIZE_LEN].copy_from_slice(&size.to_be_bytes());
    Ok(ResponseFrame { bytes: writer.into_bytes(), errors, ..ResponseFrame::default() })
}

impl ResponseBody for EncodedList {
    fn into_frame(self, _: RequestInfo) -> Result<ResponseFrame, EncodeError> {
        self.0
    }
}
