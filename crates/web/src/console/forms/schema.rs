//! Adds a version to a subject.

use registry::ApiError;
use serde_json::{Value, json};

use super::{
    Change, Failure, Form, Work,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    commands::{CommandError, Words},
    console::schemas,
    html,
    html::{Lines, link},
    site::Visit,
};

pub(super) fn refused(error: ApiError) -> CommandError {
    CommandError { is_denied: error.code.status() == 403, ..error.message.into() }
}

pub(super) async fn form(visit: &Visit) -> Result<Form, Failure> {
    let (subject, client) = (visit.request.get("subject"), schemas::client(&visit.state)?);
    let latest = tools::schemas::describe(&client, subject, "latest").await.map_err(schemas::failed)?;
    let hint = format!("{}, with the references of version {}.", latest.format(), latest.shown.version());
    let field = Field::new("schema", "Schema", Control::Lines).with(latest.text()).hint(hint).required();
    let back = link("/console/schema", &[("subject", subject)]);
    Ok(Form { title: format!("Add a version to {subject}"), back, fields: vec![field], ..Form::default() })
}

pub(super) async fn change(visit: &Visit, input: &Input) -> Result<Change, CommandError> {
    let (subject, text) = (visit.request.get("subject"), input.raw("schema"));
    let Some(client) = visit.state.registry() else { return wrong("schemas are not shown here") };
    let latest = client.version(subject, "latest", false).await.map_err(refused)?;
    let references = latest.0.get("references").cloned().unwrap_or(json!([]));
    let schema = json!({ "schemaType": latest.kind(), "schema": text, "references": references });
    if let Ok(known) = client.call("POST", (&["subjects", subject], &[]), Some(&schema)).await {
        return wrong(format!("this is version {} already, so there is nothing to add", known["version"]));
    }
    let path = ["compatibility", "subjects", subject, "versions"];
    let verdict = client.call("POST", (&path, &[("verbose", "true")]), Some(&schema)).await.map_err(refused)?;
    if verdict["is_compatible"] != true {
        let reasons = verdict["messages"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let hint = Some(reasons.collect::<Vec<_>>().join("\n"));
        return Err(CommandError {
            hint,
            ..format!("this schema is not compatible with the subject {subject}").into()
        });
    }
    let ending = match latest.kind() {
        "AVRO" => "avsc",
        "JSON" => "json",
        _ => "proto",
    };
    Ok(Change {
        commands: vec![Words::new("schema add", &[subject, &format!("FILE.{ending}")])],
        rows: vec![[
            "the latest version".to_owned(),
            latest.version().to_string(),
            "this one, which is compatible".into(),
        ]],
        notes: html!("<pre class=\"output\">{}</pre>", Lines(text)),
        work: Work::Register(subject.to_owned(), schema),
        status: format!("Added a version to {subject}."),
        ..Change::default()
    })
}
