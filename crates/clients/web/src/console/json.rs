//! The content of a page for programs: the JSON of the command that shows the same.

use client::{Admin, admin::AdminError, escape};
use http::{Request, Response, Status};
use tools::{
    config::{self, Selection},
    group, topic, transaction,
};
use tools_common::{Error, ErrorKind, ToJson, failure::Failure, schemas};

use crate::{site::Visit, state::State};

const JSON: &str = "application/json";

pub(super) async fn answer(visit: &Visit) -> Response {
    let Visit { state, request, .. } = visit;
    if request.path.trim_end_matches('/') == "/console/records" {
        let (status, content) = super::records::json::answer(visit).await;
        return Response::new(status, JSON, escape::controls_except(&format!("{content:#}\n"), &['\n']));
    }
    match content(state, request).await {
        Ok(Some(content)) => {
            let text = format!("{:#}\n", content.to_json());
            Response::new(Status::Ok, JSON, escape::controls_except(&text, &['\n']))
        }
        Ok(None) => Response::text(Status::NotAcceptable, "This page is not available as JSON.\n"),
        Err(error) => {
            let failure = Failure::of(&error);
            let status = match failure.kind {
                ErrorKind::Denied => Status::Forbidden,
                ErrorKind::Registry(code) if code.status() == 403 => Status::Forbidden,
                // With invalid input, the URL names something that no cluster can have.
                ErrorKind::NotFound | ErrorKind::Usage => Status::NotFound,
                ErrorKind::Registry(code) if matches!(code.status(), 404 | 422) => Status::NotFound,
                _ => Status::ServiceUnavailable,
            };
            Response::new(status, JSON, failure.to_json().to_string())
        }
    }
}

/// `None` if the page has no JSON.
async fn content(state: &State, request: &Request) -> Result<Option<Box<dyn ToJson>>, Error> {
    let or = |name, default| Some(request.get(name)).filter(|value| !value.is_empty()).unwrap_or(default);
    let admin = async || Ok::<_, AdminError>(Admin::new(state.connect().await?));
    let registry = || {
        state.registry().ok_or_else(|| registry::Code::FORBIDDEN.because("Schemas are not available in this console."))
    };
    Ok(Some(match request.path.trim_end_matches('/') {
        "" | "/console" | "/console/brokers" => Box::new(health::describe(&admin().await?).await?),
        "/console/topics" => Box::new(topic::list(&admin().await?, false).await?),
        "/console/topic" => {
            // A repeated name would multiply the response.
            let mut seen = protocol::sorted::SortedSet::new();
            let names = request.get("name").split(',').filter(|name| seen.insert(*name)).collect::<Vec<_>>();
            Box::new(topic::describe(&admin().await?, &names).await?)
        }
        "/console/groups" => {
            let admin = admin().await?;
            let mut groups = group::list(&admin).await?;
            groups.measure_lag(&admin).await?;
            Box::new(groups)
        }
        "/console/group" => {
            Box::new(group::GroupReport::list(vec![group::describe(&admin().await?, request.get("id")).await?]))
        }
        "/console/schemas" => Box::new(schemas::list(&registry()?, "", false).await?),
        "/console/schema" => {
            Box::new(schemas::describe(&registry()?, or("subject", "?"), or("version", "latest")).await?)
        }
        "/console/transactions" => Box::new(transaction::open(&admin().await?, &[]).await?),
        "/console/mirrors" => Box::new(tools::mirror::describe(&admin().await?).await?),
        "/console/quotas" => Box::new(tools::quota::list(&admin().await?).await?),
        "/console/configs" => {
            let resource = config::resource(config::kind(or("kind", "broker"))?, or("name", "default"))?;
            Box::new(config::describe(&admin().await?, resource, Selection::default()).await?)
        }
        _ => return Ok(None),
    }))
}
