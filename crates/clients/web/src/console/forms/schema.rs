//! Adds a version to a subject.

use registry::ApiError;
use serde_json::{Value, json};
use tools_common::{Change, Fingerprint, Value as PlanValue};

use super::{
    CommandLine, Done, Failure, Form, FormError, Preview, Proposal, Rejection,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{console::schemas, html::link, site::Visit};

fn refused(error: ApiError) -> Rejection {
    Rejection { is_denied: error.code.status() == 403, ..error.message.into() }
}

pub(super) async fn form(visit: &Visit) -> Result<Form, Failure> {
    let (subject, client) = (visit.request.get("subject"), schemas::client(&visit.state)?);
    let latest = tools_common::schemas::describe(&client, subject, "latest").await.map_err(schemas::failed)?;
    let hint = format!("{}, with the references of version {}.", latest.format(), latest.shown.version());
    let field = Field::new("schema", "Schema", Control::Lines).with(latest.text()).hint(hint).required().tracked();
    let back = link("/console/schema", &[("subject", subject)]);
    Ok(Form { title: format!("Add a version to {subject}"), back, fields: vec![field], ..Form::default() })
}

pub(super) async fn add<'a>(visit: &'a Visit, input: &Input) -> Result<Proposal<'a>, FormError> {
    let (subject, text) = (visit.request.get("subject"), input.raw("schema"));
    let Some(client) = visit.state.registry() else { return wrong("schemas are not available in this console") };
    let latest = client.version(subject, "latest", false).await.map_err(refused)?;
    let references = latest.0.get("references").cloned().unwrap_or(json!([]));
    let schema = json!({ "schemaType": latest.kind(), "schema": text, "references": references });
    if let Ok(known) = client.call("POST", (&["subjects", subject], &[]), Some(&schema)).await {
        return wrong(format!("this schema is already registered as version {}", known["version"]));
    }
    let path = ["compatibility", "subjects", subject, "versions"];
    let verdict = client.call("POST", (&path, &[("verbose", "true")]), Some(&schema)).await.map_err(refused)?;
    if verdict["is_compatible"] != true {
        let reasons = verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let hint = Some(reasons.collect::<Vec<_>>().join("\n"));
        let message = format!("this schema is not compatible with subject {subject}");
        return Err(Rejection { message, hint, is_denied: false }.into());
    }
    let ending = match latest.kind() {
        "AVRO" => "avsc",
        "JSON" => "json",
        _ => "proto",
    };
    let (old, new) = (latest.version().into(), "this schema (compatible)");
    let changes = vec![Change::new("latest version", PlanValue::Count(old), PlanValue::State(new))];
    // A deleted and recreated subject can have the same version number.
    let fingerprint = Fingerprint::of(&(&changes, latest.id(), &schema));
    let proposal = Proposal::custom(Preview { changes, warnings: Vec::new(), fingerprint }, async move {
        schemas::register(visit, subject, &schema).await.map_err(refused)?;
        Ok(Done::new(format!("Added a version to {subject}.")))
    });
    let command = CommandLine::new("schema add", &[subject, &format!("FILE.{ending}")]);
    Ok(proposal.command(command).details(vec![text.to_owned()]))
}
