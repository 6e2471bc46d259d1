//! Downloads the records of a page with their complete values, in the formats of `milena consume`.

use std::slice;

use budget::Account;
use http::{Request, Response, Status};
use registry::codec::Decoder;
use tokio::time::timeout;
use tools::consume::Printer;
use tools_common::RecordTypes;

use super::{
    BUSY,
    plan::{COLLECT_TIMEOUT, Fields, Plan, TIMED_OUT},
};
use crate::{
    console::Failure,
    html,
    html::{Html, link},
    rest::Lines,
    site::Visit,
};

/// Buttons that export the page of this request.
pub(super) fn links(request: &Request) -> Html {
    let button = |(format, name)| {
        let query = request.query.iter().map(|(name, value)| (&**name, &**value));
        let query = query.filter(|(name, value)| !value.is_empty() && !["done", "format"].contains(name));
        let to = link("/console/records/export", &query.chain([("format", format)]).collect::<Vec<_>>());
        html!("<a class=\"button\" href=\"{}\">Export this page as {}</a>", to, name)
    };
    [("jsonl", "JSON Lines"), ("csv", "CSV")].into_iter().map(button).collect()
}

pub(in crate::console) async fn answer(visit: &Visit) -> Result<Response, Failure> {
    let Visit { state, request, .. } = visit;
    if let Some(why) = visit.why_no_records() {
        return Err(Failure::Closed(why));
    }
    let format = request.trimmed("format");
    let (mut printer, kind) = match format {
        "jsonl" => (Printer::new(None, <_>::default(), None), "application/x-ndjson"),
        "csv" => (Printer::csv(<_>::default(), None), "text/csv; charset=utf-8"),
        _ => return Err(Failure::Missing("The export format must be jsonl or csv.".to_owned())),
    };
    let fields = Fields::of(request).map_err(Failure::Missing)?;
    let unavailable = |why: &str| Failure::Cluster(why.trim_end_matches('.').to_owned());
    let _permit = visit.site.searches.try_acquire(&visit.identity.owner()).ok_or_else(|| unavailable(BUSY))?;
    let mut plan = Plan::new(state, request, fields).await?;
    plan.query.is_export = true;
    let collected = timeout(COLLECT_TIMEOUT, plan.collect(state, request)).await;
    let (records, outcome, neighbours) = collected.map_err(|_| unavailable(TIMED_OUT))??;
    Account::current().failure().map_or(Ok(()), Err)?;
    if records.is_empty() {
        return Err(match outcome.gaps.left_out.values().next() {
            Some(why) => unavailable(&format!("The records cannot be read: {why}")),
            None => Failure::Missing("There are no records to export.".to_owned()),
        });
    }

    let [key, value] = plan.query.types;
    printer.decode_as(RecordTypes { key, value, ..RecordTypes::default() });
    // Raw records can be exported even if their schemas cannot be read.
    if records.iter().flat_map(|record| record.with_schemas.iter().flatten()).any(|part| part.decoded.is_ok()) {
        printer.decode_with(Decoder::new(state.registry()));
    }
    let mut lines = Lines::up_to(printer, usize::MAX);
    for record in records {
        let original = record.original.as_deref().expect("an export keeps the original records");
        if lines.add(slice::from_ref(original)).await?.is_break() {
            return Err(unavailable("There is not enough memory to export these records"));
        }
    }
    let has_other_pages = outcome.next.is_some() || request.has("before") || neighbours.iter().any(Option::is_some);
    let name = if outcome.gaps.is_empty() && !has_other_pages { "records" } else { "records-incomplete" };
    let headers = vec![("content-disposition", format!("attachment; filename=\"{name}.{format}\""))];
    Ok(Response { headers, ..Response::new(Status::Ok, kind, lines.into_text()) })
}
