//! Takes a submitted form through "Show changes" and "Apply".
//!
//! The console stores no plans. The page carries the input, the plan's fingerprint and its pinned values under a seal.
//! "Apply" plans again from these, so all guards run again, and proceeds only if the fingerprint is the same.

use std::time::Duration;

use client::{Admin, ClusterOptions, instant::now};
use http::Status;
use serde_json::{Value, json};

use super::{
    Done, Form, FormError, Kind, Proposal, Rejection, address,
    fields::{self, Input},
    merge::{self, Conflict},
    proposal::Apply,
    refusal,
};
use crate::{
    console::{alert, state_of},
    html,
    html::{Html, Lines},
    site::Visit,
};

/// How long a plan can be applied, and how long a page says what was done.
const PLAN_MS: i64 = 3_600_000;
const STATUS_MS: i64 = 600_000;

/// How much of an outcome fits into a URL.
const STATUS_BYTES_MAX: usize = 2000;

/// A change waits as long as on the command line, which is longer than a page does.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) enum Reply {
    Page(Status, Html),
    /// A change ends with a redirect, so that a reload repeats nothing.
    Redirect(String),
}

/// Connections for this request alone: they have no cached metadata, and a slow change delays no page.
pub(super) async fn connect(visit: &Visit) -> Result<Admin, FormError> {
    if let Some((admin, _)) = visit.connection.get() {
        return Ok(admin.clone());
    }
    let permit = visit.site.changes.try_acquire(&visit.identity.owner());
    let permit = permit.ok_or_else(|| "too many changes are in progress; try again in a moment".to_owned())?;
    let extend = |it: &mut ClusterOptions| (it.retry_for, it.connect.request_timeout) = (TIMEOUT, TIMEOUT);
    let admin = Admin::new(visit.state.connect_with(extend).await?);
    Ok(visit.connection.get_or_init(|| (admin, permit)).0.clone())
}

/// A sealed text is valid only for its user.
fn purpose(visit: &Visit, of: &str) -> String {
    format!("{of} {}", visit.state.identity)
}

/// `closed` is the reason why this visitor may not submit the form.
pub(super) async fn handle(visit: &Visit, kind: Kind, form: &Form, closed: Option<String>) -> Reply {
    let sent = Input::of_body(&visit.body);
    let (mut input, approved) = match sent.get("plan") {
        "" => (Some(sent), None),
        sealed => {
            let plan = visit.site.auth.seal.open(&purpose(visit, &address(visit)), sealed).map(|plan| plan.value);
            plan.map(|plan| (Input::of_plan(&plan[0], plan[2].clone()), plan[1].clone())).unzip()
        }
    };
    let expired = "the preview expired or the console restarted, so no changes were made; fill in the form again";
    let rejection = match (closed, &mut input) {
        (Some(message), _) => Rejection { is_denied: true, ..message.into() },
        (None, None) => expired.to_owned().into(),
        (None, Some(input)) => match Box::pin(advance(visit, kind, form, input, approved)).await {
            Ok(reply) => return reply,
            Err(error) => error.explain(&visit.state, visit.connection.get().map(|(admin, _)| admin.cluster())).await,
        },
    };
    let status = if rejection.is_denied { Status::Forbidden } else { Status::UnprocessableContent };
    Reply::Page(status, html!("{}{}", refusal(&rejection), fields::all(form, &address(visit), input.as_ref())))
}

/// `approved` is the fingerprint of the plan on which the user has pressed "Apply".
async fn advance(
    visit: &Visit,
    kind: Kind,
    form: &Form,
    input: &mut Input,
    approved: Option<Value>,
) -> Result<Reply, FormError> {
    let conflicts = merge::rebase(form, input)?;
    let above_form = |status, notice: Html| {
        Reply::Page(status, html!("{}{}", notice, fields::all(form, &address(visit), Some(input))))
    };
    if approved.is_none() && !conflicts.is_empty() {
        return Ok(above_form(Status::Conflict, conflict_notice(&conflicts)));
    }
    let mut proposal = kind.propose(visit, form, input).await?;
    let is_approved = conflicts.is_empty() && approved == Some(json!(proposal.preview.fingerprint.0));
    match proposal.apply.take() {
        None => {
            let lines = proposal.details.iter().map(|line| html!("<p>{}</p>", line)).collect::<Html>();
            return Ok(above_form(Status::Ok, html!("<div class=\"done\" role=\"status\">{}</div>", lines)));
        }
        Some(work) if form.button.is_some() || is_approved => return apply(visit, form, work).await,
        Some(_) => {}
    }
    // The pinned values belong to the stale plan.
    if !input.pinned.take().is_null() {
        proposal = kind.propose(visit, form, input).await?;
    }
    let stale = "The cluster changed since the preview, so no changes were made. Review the updated preview.";
    let stale = approved.map(|_| alert(html!("<p>{}</p>", stale))).unwrap_or_default();
    Ok(Reply::Page(Status::Ok, html!("{}{}", stale, plan_page(visit, form, input, &proposal))))
}

fn conflict_notice(conflicts: &[Conflict]) -> Html {
    alert(html!(
        "<p>Someone else edited the same settings after you opened this form, so no changes were made:</p><ul>{}</ul>\
         <p>The form still has your edits. Submit it again to overwrite theirs.</p>",
        conflicts.iter().map(|conflict| html!("<li>{}</li>", conflict.to_string())).collect::<Html>()
    ))
}

fn plan_page(visit: &Visit, form: &Form, input: &Input, proposal: &Proposal<'_>) -> Html {
    let plan = json!([input.to_json(), proposal.preview.fingerprint.0, proposal.pinned]);
    html!(
        "{}<form class=\"actions\" method=\"post\" action=\"{}\"><input type=\"hidden\" name=\"plan\" value=\"{}\">\
         <button class=\"main\">Apply</button><a href=\"{}\">Cancel</a></form>",
        proposal.render(&visit.site.options.program),
        address(visit),
        visit.site.auth.seal.close(&purpose(visit, &address(visit)), plan, now().0 + PLAN_MS),
        form.back
    )
}

async fn apply(visit: &Visit, form: &Form, work: Apply<'_>) -> Result<Reply, FormError> {
    visit.must_finish.set(true);
    let result = work.await;
    // A failed change may have been applied in part.
    visit.state.outdate_snapshot();
    let Done { status, details, then, is_warning } = result?;
    let mut details = details.join("\n");
    if details.len() > STATUS_BYTES_MAX {
        details = format!("…{}", &details[details.ceil_char_boundary(details.len() - STATUS_BYTES_MAX)..]);
    }
    let done = visit.site.auth.seal.close(
        &purpose(visit, "status"),
        json!([status, details, is_warning]),
        now().0 + STATUS_MS,
    );
    let to = then.as_ref().unwrap_or(&form.back);
    Ok(Reply::Redirect(format!("{to}{}done={done}", if to.contains('?') { '&' } else { '?' })))
}

/// What the form before this page has done.
pub(crate) fn status(visit: &Visit) -> Html {
    let Some(done) = visit.site.auth.seal.open(&purpose(visit, "status"), visit.request.get("done")) else {
        return Html::default();
    };
    let [sentence, output] = [0, 1].map(|at| done.value[at].as_str().unwrap_or_default());
    let output = if output.is_empty() { Html::default() } else { html!("<pre>{}</pre>", Lines(output)) };
    if done.value[2] == true {
        let sign = state_of("risk", "▲");
        return html!("<div class=\"problem risk\" role=\"alert\"><p>{} {}</p>{}</div>", sign, sentence, output);
    }
    html!("<div class=\"done\" role=\"status\"><p><span class=\"state well\">●</span> {}</p>{}</div>", sentence, output)
}
