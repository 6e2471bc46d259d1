//! What all forms share: their fields, the plan between "Show changes" and "Apply", and the sentence at the end.
//!
//! A form ends with a redirect, so a reload repeats nothing.

use client::instant::now;
use http::{Response, Status};
use serde_json::{Value, json};

use super::{
    Around, Failure, Page, alert, failed, html_page, moves, redirect, schemas,
    table::{Column, table},
    whole, with_code,
};
use crate::{
    commands::{CommandError, Running, Words},
    html,
    html::{Html, Lines, link},
    site::Visit,
};

mod brokers;
mod configs;
mod fields;
mod groups;
mod record;
mod schema;
mod topics;
mod users;

use fields::{Field, Input};

/// How long a plan can be applied, and how long a page says what was done.
const PLAN_MS: i64 = 3_600_000;
const STATUS_MS: i64 = 600_000;

/// How much of a command's output fits into an address, and how many rows a plan shows.
const STATUS_BYTES_MAX: usize = 2000;
const ROWS_MAX: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    CreateTopic,
    ChangeTopic,
    DeleteTopic,
    WriteRecord,
    MoveOffsets,
    EndTransaction,
    AddUser,
    RemoveUser,
    AddRight,
    RemoveRight,
    CheckRight,
    ChangeQuotas,
    Balance,
    Drain,
    Refill,
    Stop,
    ChangeConfigs,
    AddVersion,
}

impl Kind {
    pub(super) fn of(path: &str) -> Option<Self> {
        Some(match path.strip_prefix("/console/")? {
            "topics/create" => Self::CreateTopic,
            "topic/change" => Self::ChangeTopic,
            "topic/delete" => Self::DeleteTopic,
            "topic/write" => Self::WriteRecord,
            "group/move" => Self::MoveOffsets,
            "transactions/end" => Self::EndTransaction,
            "users/add" => Self::AddUser,
            "user/remove" => Self::RemoveUser,
            "user/allow" => Self::AddRight,
            "user/revoke" => Self::RemoveRight,
            "user/check" => Self::CheckRight,
            "user/quotas" => Self::ChangeQuotas,
            "brokers/balance" => Self::Balance,
            "brokers/drain" => Self::Drain,
            "brokers/refill" => Self::Refill,
            "brokers/stop" => Self::Stop,
            "configs/change" => Self::ChangeConfigs,
            "schema/add" => Self::AddVersion,
            _ => return None,
        })
    }

    async fn form(self, visit: &Visit) -> Result<Form, Failure> {
        match self {
            Self::CreateTopic => Ok(topics::creation_form()),
            Self::ChangeTopic => topics::change_form(visit).await,
            Self::DeleteTopic => topics::deletion_form(visit).await,
            Self::WriteRecord => record::form(visit).await,
            Self::MoveOffsets => Ok(groups::move_form(visit).await),
            Self::EndTransaction => Ok(groups::end_form(visit)),
            Self::AddUser | Self::RemoveUser | Self::AddRight | Self::RemoveRight | Self::CheckRight => {
                Ok(users::form(self, visit))
            }
            Self::ChangeQuotas => Ok(users::quotas_form(visit).await),
            Self::Balance | Self::Drain | Self::Refill | Self::Stop => Ok(brokers::form(self, visit)),
            Self::ChangeConfigs => configs::form(visit).await,
            Self::AddVersion => schema::form(visit).await,
        }
    }

    async fn change(self, visit: &Visit, form: &Form, input: &Input) -> Result<Change, CommandError> {
        match self {
            Self::CreateTopic => topics::create(input),
            Self::ChangeTopic => topics::change(visit, form, input),
            Self::DeleteTopic => topics::delete(visit, form, input),
            Self::WriteRecord => record::write(visit, form, input).await,
            Self::MoveOffsets => groups::move_offsets(visit, input).await,
            Self::EndTransaction => groups::end(visit, input).await,
            Self::AddUser => users::add(input),
            Self::RemoveUser => Ok(users::remove(visit)),
            Self::AddRight | Self::CheckRight => users::right(self, visit, input),
            Self::RemoveRight => users::revoke(visit).await,
            Self::ChangeQuotas => users::change_quotas(visit, form, input),
            Self::Balance | Self::Drain | Self::Refill | Self::Stop => brokers::change(self, visit, input).await,
            Self::ChangeConfigs => configs::change(visit, form, input),
            Self::AddVersion => schema::change(visit, input).await,
        }
    }
}

#[derive(Default)]
struct Form {
    title: String,
    /// The page that it belongs to.
    back: String,
    intro: Html,
    fields: Vec<Field>,
    /// `None` if it shows a plan first.
    button: Option<&'static str>,
    /// Help that is shown below the form.
    help: Html,
}

/// What a form is about to do.
#[derive(Default)]
struct Change {
    commands: Vec<Words>,
    /// The standard input of the commands.
    input: String,
    /// The same commands without their secrets, if they have any.
    shown: Option<Vec<Words>>,
    /// A command that only runs the guards, and says what would happen.
    dry_run: Option<Words>,
    /// What changes, its old state, and its new one.
    rows: Vec<[String; 3]>,
    notes: Html,
    /// What the plan rests on, if not all its rows. If that differs at "Apply", the new plan is shown.
    basis: Option<String>,
    /// A field and its value for "Apply", if its text would mean something else by then.
    pinned: Option<(String, String)>,
    work: Work,
    /// The sentence at the end, and its page, unless that is the one that the form belongs to.
    status: String,
    then: Option<String>,
}

#[derive(Default)]
enum Work {
    #[default]
    Commands,
    /// The command goes on as a task with this title.
    Moves(String),
    /// The schema of a subject.
    Register(String, Value),
}

fn wrong<T>(why: impl Into<String>) -> Result<T, CommandError> {
    Err(why.into().into())
}

/// A sealed text counts only for its user.
fn purpose(visit: &Visit, of: &str) -> String {
    format!("{of} {}", visit.state.identity)
}

/// The address of the form, which its fields are sent to.
fn address(Visit { request, .. }: &Visit) -> String {
    link(&request.path, &request.query.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>())
}

async fn run(Visit { site, state, .. }: &Visit, words: &Words, input: &str) -> Result<Vec<String>, CommandError> {
    let (lines, result) = Running::start(&site.commands, state, words, input)?.finish(|_, _| {}).await;
    result.map(|()| lines)
}

/// An error, and what to do about it.
pub(super) fn refusal(CommandError { message, hint, .. }: &CommandError) -> Html {
    let mut letters = message.trim_end_matches('.').chars();
    // A sentence may begin with a name.
    let is_word = message.split(' ').next().is_some_and(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()));
    let first = letters.next().map(|first| if is_word { first.to_ascii_uppercase() } else { first });
    let message = first.into_iter().chain(letters).collect::<String>() + ".";
    let lines = message.lines().chain(hint.iter().flat_map(|hint| hint.lines()));
    alert(lines.map(|line| html!("<p>{}</p>", with_code(line.trim()))).collect())
}

/// What the form before this page has done.
pub(super) fn status(visit: &Visit) -> Html {
    let Some(done) = visit.site.seal.open(&purpose(visit, "status"), visit.request.get("done")) else {
        return Html::default();
    };
    let [sentence, output] = [0, 1].map(|at| done.value[at].as_str().unwrap_or_default());
    let output = if output.is_empty() { Html::default() } else { html!("<pre>{}</pre>", Lines(output)) };
    html!("<div class=\"done\" role=\"status\"><p><span class=\"state well\">●</span> {}</p>{}</div>", sentence, output)
}

pub(super) async fn answer(visit: &Visit, kind: Kind) -> Response {
    let (around, path) = (Around::of(visit, true).await, &*visit.request.path);
    let closed = match kind {
        Kind::CheckRight => visit.why_no_users(),
        Kind::AddVersion => schemas::why_no_changes(visit),
        _ => visit.why_no_changes(),
    };
    let form = match closed.clone().filter(|_| visit.site.options.is_readonly) {
        Some(why) => Err(Failure::Closed(why)),
        // The fields would have the quotas of a user.
        None if kind == Kind::ChangeQuotas
            && let Some(why) = visit.why_no_users() =>
        {
            Err(Failure::Closed(why))
        }
        None => Box::pin(kind.form(visit)).await,
    };
    let form = match form {
        Ok(form) => form,
        Err(failure) => return failed(&around, path, failure),
    };
    let page = |status, content: Html| {
        let main = html!("<h1>{}</h1>{}", form.title, content);
        html_page(status, whole(&around, path, &Page::still(&form.title, main)))
    };
    let fields = |input| fields::all(&form, &address(visit), input);
    if visit.request.method() != "POST" {
        let closed = closed.map(|why| html!("<p class=\"risk\">{}</p>", why));
        return page(Status::Ok, html!("{}{}", closed.unwrap_or_default(), fields(None)));
    }
    let (sent, of_plan) = (Input::of_body(&visit.body), purpose(visit, &address(visit)));
    let (input, basis, too_old) = match (sent.get("plan"), visit.site.seal.open(&of_plan, sent.get("plan"))) {
        ("", _) => (sent, None, false),
        (_, Some(plan)) => (Input::of_json(&plan.value[0]), Some(plan.value[1].clone()), false),
        (_, None) => (sent, None, true),
    };
    let step = async {
        if let Some(message) = closed {
            return Err(CommandError { is_denied: true, ..message.into() });
        }
        if too_old {
            return wrong(
                "this plan is too old, or from before a restart, so nothing has changed; fill in the form again",
            );
        }
        let change = kind.change(visit, &form, &input).await?;
        let now_basis = json!(change.basis.clone().unwrap_or_else(|| format!("{:?}", change.rows)));
        if kind == Kind::CheckRight {
            let lines = run(visit, &change.commands[0], "").await?;
            let lines = lines.iter().map(|line| html!("<p>{}</p>", line)).collect::<Html>();
            return Ok(page(
                Status::Ok,
                html!("<div class=\"done\" role=\"status\">{}</div>{}", lines, fields(Some(&input))),
            ));
        }
        if form.button.is_some() || basis.as_ref() == Some(&now_basis) {
            return apply(visit, &form, change).await;
        }
        let output = match &change.dry_run {
            Some(words) => run(visit, words, &change.input).await?,
            None => Vec::new(),
        };
        let sealed = visit.site.seal.close(
            &of_plan,
            json!([input.to_json(change.pinned.clone()), now_basis]),
            now().0 + PLAN_MS,
        );
        let stale = "The cluster has changed since you saw the plan, so nothing was done. This is the new plan.";
        let stale = basis.map(|_| alert(html!("<p>{}</p>", stale))).unwrap_or_default();
        Ok(page(Status::Ok, html!("{}{}", stale, plan(visit, &form, &change, &output, &sealed))))
    };
    Box::pin(step).await.unwrap_or_else(|error: CommandError| {
        let status = if error.is_denied { Status::Forbidden } else { Status::UnprocessableContent };
        page(status, html!("{}{}", refusal(&error), fields(Some(&input).filter(|_| !too_old))))
    })
}

fn plan(visit: &Visit, form: &Form, change: &Change, output: &[String], sealed: &str) -> Html {
    let rows = change.rows.iter().take(ROWS_MAX).map(|row| row.each_ref().map(|text| html!("<bdi>{}</bdi>", text)));
    let columns = [(Column::Long, "What"), (Column::Fact, "Old"), (Column::Fact, "New")];
    let mut plan = if change.rows.is_empty() { Html::default() } else { table("Changes", columns, rows) };
    plan.extend((change.rows.len() > ROWS_MAX).then(|| html!("<p>And {} more.</p>", change.rows.len() - ROWS_MAX)));
    let output = output.iter().filter(|line| *line != "Nothing has changed.").map(|line| &**line).collect::<Vec<_>>();
    plan.extend((!output.is_empty()).then(|| html!("<pre class=\"output\">{}</pre>", Lines(&output.join("\n")))));
    let commands = change.shown.as_ref().unwrap_or(&change.commands).iter();
    let commands = commands.map(|words| words.line(&visit.site.options.program)).collect::<Vec<_>>();
    html!(
        "<p>Nothing has changed yet.</p>{}{}<p class=\"quiet\">The same in a terminal:</p><pre class=\"output\">{}</pre>\
         <form class=\"actions\" method=\"post\" action=\"{}\"><input type=\"hidden\" name=\"plan\" value=\"{}\">\
         <button class=\"main\">Apply</button><a href=\"{}\">Cancel</a></form>",
        plan,
        change.notes,
        Lines(&commands.join("\n")),
        address(visit),
        sealed,
        form.back
    )
}

async fn apply(visit: &Visit, form: &Form, change: Change) -> Result<Response, CommandError> {
    let mut lines = Vec::new();
    match &change.work {
        Work::Moves(title) => moves::begin(visit, title, &change.commands[0]).await?,
        Work::Register(subject, schema) => {
            _ = schemas::register(visit, subject, schema).await.map_err(schema::refused)?
        }
        Work::Commands => {
            for words in &change.commands {
                let done = if lines.is_empty() { String::new() } else { format!("{}. But then: ", lines.join(" ")) };
                let output = run(visit, words, &change.input).await;
                lines.extend(output.map_err(|error| CommandError { message: done + &error.message, ..error })?);
            }
        }
    }
    let mut output = lines.join("\n");
    if output.len() > STATUS_BYTES_MAX {
        output = format!("…{}", &output[output.ceil_char_boundary(output.len() - STATUS_BYTES_MAX)..]);
    }
    let done = visit.site.seal.close(&purpose(visit, "status"), json!([change.status, output]), now().0 + STATUS_MS);
    visit.state.outdate_snapshot();
    let to = change.then.as_ref().unwrap_or(&form.back);
    Ok(redirect(&format!("{to}{}done={done}", if to.contains('?') { '&' } else { '?' })))
}
