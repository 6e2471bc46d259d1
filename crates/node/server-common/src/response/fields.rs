//! The fields that responses of all APIs have: their errors, and their throttle time.

use std::time::Duration;

use protocol::{
    ErrorCode, Writer,
    api::FRAME_SIZE_LEN,
    codec::Reader,
    schema::{Kind, Reflect, Scalar, Struct, Value},
};

use super::{RequestInfo, ResponseFrame};

/// How often each error is in a response.
pub(crate) type ErrorCounts = Vec<(ErrorCode, u64)>;

/// Adds the errors in a response, or in a part of one.
pub(super) fn count_errors(value: &dyn Reflect, errors: &mut ErrorCounts) {
    let of = match value.get() {
        Value::Struct(of) => of,
        Value::List(list) => return (0..list.len()).for_each(|at| count_errors(list.item(at), errors)),
        _ => return,
    };
    for (at, field) in of.schema().fields.iter().enumerate() {
        match field.kind {
            Kind::Array(Kind::Struct(_)) => count_errors(of.field(at), errors),
            Kind::Int16 if field.name.ends_with("rrorCode") => {
                let Value::Int(code @ (..=-1 | 1..)) = of.field(at).get() else { continue };
                let code = ErrorCode(code as i16);
                match errors.iter_mut().find(|(known, _)| *known == code) {
                    Some((_, count)) => *count += 1,
                    None => errors.push((code, 1)),
                }
            }
            _ => {}
        }
    }
}

impl ResponseFrame {
    /// Where its body begins. The header of a response has no tagged fields.
    fn body_at(to: RequestInfo) -> usize {
        FRAME_SIZE_LEN + size_of::<i32>() + usize::from(to.api.response_header_version(to.version) > 0)
    }

    fn body(&self, to: RequestInfo) -> Option<Box<dyn Struct + '_>> {
        let bytes = self.bytes.get(Self::body_at(to)..).filter(|_| self.ranges.is_empty())?;
        to.api.response_schema().decode(&mut Reader::new(bytes), to.version).ok()
    }

    /// Counts the errors of a response that another node has made.
    pub(crate) fn count_errors(&mut self, to: RequestInfo) {
        let mut errors = ErrorCounts::new();
        to.counts_errors.then(|| self.body(to)).flatten().inspect(|body| count_errors(&**body, &mut errors));
        self.errors = errors;
    }

    /// Raises its throttle time to `wait`, if it has one. Returns the longer of the two.
    pub fn throttle(&mut self, to: RequestInfo, wait: Duration) -> Duration {
        let ms = i32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX);
        let named = self.raise_throttle_time(to, ms).and_then(|ms| u64::try_from(ms).ok());
        wait.max(Duration::from_millis(named.unwrap_or(0)))
    }

    /// Returns the time that it had before.
    fn raise_throttle_time(&mut self, to: RequestInfo, ms: i32) -> Option<i32> {
        let (schema, start) = (to.api.response_schema(), Self::body_at(to));
        let at = to.api.throttle_time_at(to.version)?;
        if at == 0 {
            let bytes = self.bytes.get_mut(start..)?.first_chunk_mut()?;
            let before = i32::from_be_bytes(*bytes);
            *bytes = before.max(ms).to_be_bytes();
            return Some(before);
        }
        let mut body = self.body(to)?;
        let Value::Int(before) = body.field(at).get() else { return None };
        body.field_mut(at).set(Scalar::Int(before.max(ms.into()))).ok()?;
        let mut writer = Writer::over(self.bytes[..start].to_vec());
        schema.encode(&*body, &mut writer, to.version).ok()?;
        drop(body);
        self.bytes = writer.into_bytes();
        i32::try_from(before).ok()
    }
}
