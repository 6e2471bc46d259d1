//! The page of one record, and its download.

use std::{ops::ControlFlow, time::Duration};

use client::{
    consumer::{ConsumedRecord, Isolation},
    search::{Excerpt, FoundRecord, Typed, WithSchema},
};
use http::{Body, Response, Status};
use protocol::types::Offset;
use registry::codec::{Decoder, Part};
use tools_common::human;

use super::{link_to, record, types};
use crate::{
    console::{Failure, Page, action, heading, state_of, topic, totals},
    html,
    html::{Html, link},
    rest::{self, Problem, Reading, Start},
    site::Visit,
};

/// How much of a key, a value or a header the page shows.
const SHOWN_MAX: usize = 1 << 20;

/// The memory of a header besides its bytes, including its excerpts.
const HEADER_BYTES: usize = 320;

impl From<Problem> for Failure {
    fn from(Problem { status, message, .. }: Problem) -> Self {
        match status {
            Status::Forbidden => Self::Denied(message),
            Status::ServiceUnavailable => Self::Cluster(message),
            _ => Self::Missing(format!("{}.", message.trim_end_matches('.'))),
        }
    }
}

async fn read_as(visit: &Visit, topic: &str, isolation: Isolation) -> Result<Option<ConsumedRecord>, Failure> {
    let (request, none) =
        (&visit.request, || Failure::Missing("The URL does not specify a partition and offset.".to_owned()));
    let partition = Some(rest::number("partition", request.trimmed("partition"))?.ok_or_else(none)?);
    let offset = Offset(rest::number("offset", request.trimmed("offset"))?.ok_or_else(none)?);
    let reading = Reading { topic, partition, start: Start::Offset(offset), limit: 1, wait: Duration::ZERO, isolation };
    let mut found = None;
    let take = async |mut records: Vec<ConsumedRecord>| {
        found = records.pop().filter(|record| record.offset == offset);
        Ok(ControlFlow::Continue(()))
    };
    visit.state.reading(async |cluster| reading.read(cluster, take).await).await?;
    budget::hold(
        found.as_ref().map_or(0, |record| client::search::size(record) + record.headers.len() * HEADER_BYTES),
    )?;
    Ok(found)
}

/// The record of a topic at the partition and offset of the address.
pub(in crate::console) async fn read(visit: &Visit, topic: &str) -> Result<ConsumedRecord, Failure> {
    if let Some(why) = visit.why_no_records() {
        return Err(Failure::Closed(why));
    }
    let why = "There is no record at this offset. The offset has not been written yet, was compacted away, or \
        holds a transaction marker.";
    read_as(visit, topic, Isolation::ReadUncommitted).await?.ok_or_else(|| Failure::Missing(why.to_owned()))
}

fn whole(mut bytes: Vec<u8>) -> Excerpt {
    let size = bytes.len();
    bytes.truncate(str::from_utf8(&bytes).map_or(SHOWN_MAX, |text| text.floor_char_boundary(SHOWN_MAX)));
    bytes.shrink_to_fit();
    Excerpt { bytes, start: 0, size, matched: None }
}

/// Its key and its value as plain JSON, if they name a schema.
pub(in crate::console) async fn decoded(visit: &Visit, record: &ConsumedRecord) -> [Option<WithSchema>; 2] {
    let mut decoder = Decoder::new(visit.state.registry());
    // The record then says why it is not decoded.
    _ = decoder.prepare(std::slice::from_ref(record)).await;
    Part::BOTH.map(|part| {
        let mut text = String::new();
        let decoded = decoder.to_json(record, part, &mut text)?;
        let known =
            decoded.result.map(|it| (whole(text.into_bytes()), it.stored.subject().into(), it.stored.version()));
        Some(WithSchema { id: registry::codec::shown(decoded.id), decoded: known })
    })
}

pub(in crate::console) async fn page(visit: &Visit) -> Result<Page, Failure> {
    let name = visit.request.get("topic");
    let types = types::of(&visit.request).map_err(Failure::Missing)?;
    let found = read(visit, name).await?;
    let is_committed = found.producer_id.0 < 0 || read_as(visit, name, Isolation::ReadCommitted).await?.is_some();
    let (mut with_schemas, size) = (decoded(visit, &found).await, client::search::size(&found));
    let mut typed = [None, None];
    for (part, data_type) in Part::BOTH.into_iter().zip(types) {
        let Some((data_type, bytes)) = data_type.zip(part.of(&found)) else { continue };
        // Hex is twice as long as its bytes.
        let _text = budget::reserve(2 * bytes.len())?;
        let decoded = data_type.decode(bytes).map(|text| whole(text.into_bytes())).map_err(|why| why.to_string());
        (with_schemas[part as usize], typed[part as usize]) = (None, Some(Typed { name: data_type.name(), decoded }));
    }
    let ConsumedRecord { topic: own, partition, offset, timestamp, key, value, headers, .. } = found;
    let headers = headers.into_iter().map(|(name, value)| (whole(name), value.map(whole))).collect();
    let (key, value) = (key.map(whole), value.map(whole));
    let found = FoundRecord {
        topic: own,
        partition,
        offset,
        timestamp,
        key,
        value,
        headers,
        with_schemas,
        typed,
        original: None,
        lease: None,
    };
    let place =
        [("partition", &*partition.to_string()), ("offset", &*offset.0.to_string())].map(|(a, b)| (a, b.to_owned()));
    let query = |first| [first, (place[0].0, &*place[0].1), (place[1].0, &*place[1].1)];
    let download = link("/console/record/download", &query(("topic", name)));
    let download = found.value.is_some().then(|| html!("<a class=\"button\" href=\"{}\">Download value</a>", download));
    let again = action(&visit.state, "/console/topic/write", &query(("name", name)), "Resend");
    let title = format!("{name}, partition {partition}, offset {}", human::count(offset.0));
    let doubt =
        "This record was aborted or is held back by an open transaction. Consumers using read_committed do not see it.";
    let hidden = query(("topic", name))
        .map(|(name, value)| html!("<input type=\"hidden\" name=\"{}\" value=\"{}\">", name, value));
    let main = html!(
        "{}{}{}<form class=\"types\" action=\"/console/record\">{}{}<button>Decode</button></form>{}\
         <p><a href=\"{}\">Browse from this offset</a></p>",
        heading(&title, download.into_iter().chain([again])),
        totals([
            ("Topic", topic(name)),
            ("Timestamp", record::written_at(&found)),
            ("Size", html!("{}", human::size(size as i64))),
        ]),
        if is_committed {
            Html::default()
        } else {
            html!("<p>{} {}</p>", state_of("risk", "▲ not committed"), doubt)
        },
        hidden.into_iter().collect::<Html>(),
        types::fields(&visit.request),
        record::content(&found),
        link_to(name, partition, offset.0),
    );
    Ok(Page::still(title, main))
}

pub(in crate::console) async fn download(visit: &Visit) -> Result<Response, Failure> {
    let ConsumedRecord { topic, partition, offset, value, .. } = read(visit, visit.request.get("topic")).await?;
    let value = value.ok_or_else(|| Failure::Missing("The value of this record is null.".to_owned()))?;
    let name = format!("attachment; filename=\"{}-{partition}-{}\"", http::encoded(&topic), offset.0);
    let file = Response::new(Status::Ok, "application/octet-stream", "");
    Ok(Response { headers: vec![("content-disposition", name)], body: Body::Binary(value.into()), ..file })
}
