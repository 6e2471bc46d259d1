//! Routes the forms. Each has a function that builds its fields from the cluster's current state, and one that turns
//! the submitted input into a [`Proposal`]. The guards and the changes themselves are in `tools`.

use http::{Response, Status};

use super::{Around, Failure, Page, failed, html_page, redirect, schemas, whole};
use crate::{
    html,
    html::{Html, link},
    site::Visit,
};

mod acls;
mod brokers;
mod command_line;
mod configs;
mod error;
mod fields;
mod groups;
mod merge;
mod offsets;
mod proposal;
mod quotas;
mod record;
mod schema;
mod submit;
mod topics;
mod transactions;
mod trim;
mod users;

use command_line::CommandLine;
use error::wrong;
pub(crate) use error::{FormError, Rejection, refusal};
use fields::{Field, Input};
use proposal::{Done, Preview, Proposal};
pub(crate) use submit::status;
use submit::{Reply, connect};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    CreateTopic,
    ChangeTopic,
    DeleteTopic,
    EmptyTopic,
    DiscardLost,
    WriteRecord,
    MoveOffsets,
    DeleteGroup,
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
            "topic/empty" => Self::EmptyTopic,
            "topic/discard-lost" => Self::DiscardLost,
            "topic/write" => Self::WriteRecord,
            "group/move" => Self::MoveOffsets,
            "group/delete" => Self::DeleteGroup,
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
            Self::EmptyTopic => trim::form(visit).await,
            Self::DiscardLost => Ok(topics::discard_form(visit)),
            Self::WriteRecord => record::form(visit).await,
            Self::MoveOffsets => Ok(offsets::form(visit).await),
            Self::DeleteGroup => Ok(groups::deletion_form(visit)),
            Self::EndTransaction => Ok(transactions::form(visit)),
            Self::AddUser => Ok(users::add_form()),
            Self::RemoveUser => Ok(users::remove_form(visit)),
            Self::AddRight => Ok(acls::add_form(visit)),
            Self::CheckRight => Ok(acls::check_form(visit)),
            Self::RemoveRight => Ok(acls::remove_form(visit)),
            Self::ChangeQuotas => Ok(quotas::form(visit).await),
            Self::Balance | Self::Drain | Self::Refill | Self::Stop => Ok(brokers::form(self, visit)),
            Self::ChangeConfigs => configs::form(visit).await,
            Self::AddVersion => schema::form(visit).await,
        }
    }

    /// The futures are boxed because they are large in debug builds.
    async fn propose<'a>(self, visit: &'a Visit, form: &Form, input: &Input) -> Result<Proposal<'a>, FormError> {
        match self {
            Self::CreateTopic => Box::pin(topics::create(visit, input)).await,
            Self::ChangeTopic => Box::pin(topics::change(visit, form, input)).await,
            Self::DeleteTopic => Box::pin(topics::delete(visit, form, input)).await,
            Self::EmptyTopic => Box::pin(trim::empty(visit, form, input)).await,
            Self::DiscardLost => Box::pin(topics::discard_lost(visit, input)).await,
            Self::WriteRecord => Box::pin(record::write(visit, form, input)).await,
            Self::MoveOffsets => Box::pin(offsets::reset(visit, input)).await,
            Self::DeleteGroup => Box::pin(groups::delete(visit)).await,
            Self::EndTransaction => Box::pin(transactions::end(visit, input)).await,
            Self::AddUser => Box::pin(users::add(visit, input)).await,
            Self::RemoveUser => Box::pin(users::remove(visit)).await,
            Self::AddRight => Box::pin(acls::add(visit, input)).await,
            Self::CheckRight => Box::pin(acls::check(visit, input)).await,
            Self::RemoveRight => Box::pin(acls::remove(visit)).await,
            Self::ChangeQuotas => Box::pin(quotas::change(visit, form, input)).await,
            Self::Balance => Box::pin(brokers::balance(visit, input)).await,
            Self::Drain => Box::pin(brokers::drain(visit, input)).await,
            Self::Refill => Box::pin(brokers::uncordon(visit)).await,
            Self::Stop => Ok(brokers::stop(visit)),
            Self::ChangeConfigs => Box::pin(configs::change(visit, form, input)).await,
            Self::AddVersion => Box::pin(schema::add(visit, input)).await,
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

/// The address of the form, which its fields are sent to.
fn address(Visit { request, .. }: &Visit) -> String {
    link(&request.path, &request.query.iter().map(|(name, value)| (&**name, &**value)).collect::<Vec<_>>())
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
    if visit.request.method() != "POST" {
        let closed = closed.map(|why| html!("<p class=\"risk\">{}</p>", why));
        return page(Status::Ok, html!("{}{}", closed.unwrap_or_default(), fields::all(&form, &address(visit), None)));
    }
    match Box::pin(submit::handle(visit, kind, &form, closed)).await {
        Reply::Page(status, content) => page(status, content),
        Reply::Redirect(to) => redirect(&to),
    }
}
