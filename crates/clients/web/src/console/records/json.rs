//! The records of the page for programs, with all that the page says about what it has not seen.
//!
//! Keys, values and headers have `text` or `base64`, `size`, and the byte offsets of the match (`match_at`) and of the
//! excerpt (`start`). `since_ms`, `left_out`, `open_transactions`, `undecodable` and `unmatched_topics` describe what
//! the search did not cover.

use std::error::Error;

use client::search::{Excerpt, FoundRecord, Typed, WithSchema};
use http::{Request, Status};
use serde_json::{Value, json};
use tokio::time::timeout;
use tools_common::{ToJson as _, base64, failure::Failure};

use super::{
    BUSY,
    plan::{COLLECT_TIMEOUT, Fields, Plan, TIMED_OUT, link_but},
    record::decoded,
};
use crate::{search::Gaps, site::Visit, state::State};

/// The memory of an excerpt as a JSON object, and how often its text is copied on the way to the response.
const EXCERPT_BYTES: usize = 4096;
const TEXT_COPIES: usize = 5;

/// The status and the content of the answer.
pub(in crate::console) async fn answer(visit: &Visit) -> (Status, Value) {
    let Visit { state, request, .. } = visit;
    let refused = |status, error: &str| (status, json!({ "error": error, "hint": null, "exit_code": 1 }));
    if let Some(why) = visit.why_no_records() {
        return refused(Status::Forbidden, &why);
    }
    if request.trimmed("topics").is_empty() || !request.trimmed("follow").is_empty() {
        return refused(Status::NotAcceptable, "JSON requires the topics parameter and does not support follow.");
    }
    let fields = match Fields::of(request) {
        Ok(fields) => fields,
        Err(why) => return refused(Status::BadRequest, &why),
    };
    let Some(_place) = visit.site.searches.try_acquire(&visit.identity.owner()) else {
        return refused(Status::ServiceUnavailable, BUSY);
    };
    let Ok(found) = timeout(COLLECT_TIMEOUT, find(state, request, fields)).await else {
        return refused(Status::ServiceUnavailable, TIMED_OUT);
    };
    match found {
        Ok(Some(found)) => (Status::Ok, found),
        Ok(None) => {
            refused(Status::NotFound, &format!("No topic visible to {} matches this name and partition.", state.who()))
        }
        Err(error) => (Status::ServiceUnavailable, Failure::of(&*error).to_json()),
    }
}

/// `None` if there is no such topic.
async fn find(state: &State, request: &Request, fields: Fields) -> Result<Option<Value>, Box<dyn Error>> {
    let plan = Plan::new(state, request, fields).await?;
    let query = &plan.query;
    if query.partitions.is_empty() {
        return Ok(None);
    }
    let (records, outcome, neighbours) = plan.collect(state, request).await?;
    let excerpts = records.iter().flat_map(FoundRecord::excerpts);
    budget::hold(
        excerpts.map(|excerpt| EXCERPT_BYTES + TEXT_COPIES * schema::json::escaped_len(&excerpt.bytes)).sum(),
    )?;
    let Gaps { left_out, open_transactions, undecodable } = &outcome.gaps;
    let left_out =
        left_out.iter().map(|(at, reason)| json!({ "topic": at.topic, "partition": at.partition, "reason": reason }));
    let open = open_transactions
        .iter()
        .map(|(at, start)| json!({ "topic": at.topic, "partition": at.partition, "start_offset": start.0 }));
    let next = plan.next_page(request, &outcome);
    let is_cut = outcome.next.is_some() && next.is_none();
    Ok(Some(json!({
        "records": records.iter().map(record).collect::<Value>(),
        "may_be_incomplete": plan.may_lack_topics || !outcome.gaps.is_empty() || is_cut,
        "left_out": left_out.collect::<Value>(),
        "open_transactions": open.collect::<Value>(),
        "undecodable": undecodable,
        "unmatched_topics": plan.unmatched,
        "since_ms": (plan.is_search && query.since.0 > 0).then_some(query.since.0),
        "older": outcome.has_older.then(|| link_but(request, &[("since", "0")])),
        "next": next,
        "older_page": neighbours[0],
        "newer_page": neighbours[1],
    })))
}

fn record(record: &FoundRecord) -> Value {
    let header =
        |(name, value): &(Excerpt, Option<Excerpt>)| json!({ "key": part(name), "value": value.as_ref().map(part) });
    json!({
        "topic": &*record.topic,
        "partition": record.partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp.0,
        "key": record.key.as_ref().map(part),
        "value": record.value.as_ref().map(part),
        "headers": record.headers.iter().map(header).collect::<Value>(),
        "decoded": decoded(record),
        "key_schema": record.with_schemas[0].as_ref().map(with_schema),
        "value_schema": record.with_schemas[1].as_ref().map(with_schema),
        "key_typed": record.typed[0].as_ref().map(typed),
        "value_typed": record.typed[1].as_ref().map(typed),
    })
}

fn typed(Typed { name, decoded }: &Typed) -> Value {
    match decoded {
        Ok(text) => json!({ "type": name, "decoded": part(text) }),
        Err(why) => json!({ "type": name, "error": why }),
    }
}

fn with_schema(WithSchema { id, decoded }: &WithSchema) -> Value {
    let id = id.parse::<i32>().map_or_else(|_| json!(id), Value::from);
    match decoded {
        Ok((text, subject, version)) => {
            json!({ "id": id, "subject": subject, "version": version, "decoded": part(text) })
        }
        Err(why) => json!({ "id": id, "error": why }),
    }
}

fn part(excerpt: &Excerpt) -> Value {
    let text = std::str::from_utf8(&excerpt.bytes).ok();
    json!({
        "text": text,
        "base64": text.is_none().then(|| base64::encode(&excerpt.bytes)),
        "start": excerpt.start,
        "size": excerpt.size,
        "match_at": excerpt.match_at(),
    })
}
