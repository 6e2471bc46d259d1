//! What a submitted form proposes to do: a preview for the page, and the work that "Apply" starts.

use std::pin::Pin;

use client::{Admin, escape};
use serde_json::Value;
use tools_common::{Change, Fingerprint, Plan, Unattended};

use super::{CommandLine, FormError};
use crate::{
    console::{
        state_of,
        table::{Column, table},
        with_code,
    },
    html,
    html::{Html, Lines},
};

/// How many changes, and how many lines of other text, a page shows.
const ROWS_MAX: usize = 500;
const LINES_MAX: usize = 200;

/// What a page needs to know about a plan.
#[derive(Default)]
pub(super) struct Preview {
    pub(super) changes: Vec<Change>,
    pub(super) warnings: Vec<String>,
    pub(super) fingerprint: Fingerprint,
}

impl Preview {
    pub(super) fn of(plan: &impl Plan) -> Self {
        let warnings = plan.warnings().iter().take(LINES_MAX).map(ToString::to_string).collect();
        Self { changes: plan.changes(), warnings, fingerprint: plan.fingerprint() }
    }
}

/// What the page after a change says.
pub(super) struct Done {
    pub(super) status: String,
    pub(super) details: Vec<String>,
    pub(super) then: Option<String>,
    /// Whether the change was made, but may not have had the intended effect.
    pub(super) is_warning: bool,
}

impl Done {
    pub(super) fn new(status: impl Into<String>) -> Self {
        Self { status: status.into(), details: Vec::new(), then: None, is_warning: false }
    }

    pub(super) fn details(self, details: Vec<String>) -> Self {
        Self { details, ..self }
    }

    /// Goes to this page instead of the one that the form belongs to.
    pub(super) fn then(self, address: impl Into<String>) -> Self {
        Self { then: Some(address.into()), ..self }
    }
}

pub(super) type Apply<'a> = Pin<Box<dyn Future<Output = Result<Done, FormError>> + 'a>>;

#[derive(Default)]
pub(super) struct Proposal<'a> {
    pub(super) preview: Preview,
    summary: Html,
    pub(super) details: Vec<String>,
    commands: Vec<CommandLine>,
    pub(super) pinned: Value,
    /// `None` if the form only answers a question.
    pub(super) apply: Option<Apply<'a>>,
}

impl<'a> Proposal<'a> {
    pub(super) fn new<P: Plan + 'a>(admin: Admin, plan: P, done: impl FnOnce(P::Outcome) -> Done + 'a) -> Self {
        Self::custom(Preview::of(&plan), async move { Ok(done(Box::pin(plan.apply(&admin, &Unattended)).await?)) })
    }

    /// For work that is not a single [`Plan`]. The future is polled only on "Apply".
    pub(super) fn custom(preview: Preview, apply: impl Future<Output = Result<Done, FormError>> + 'a) -> Self {
        Self { preview, apply: Some(Box::pin(apply)), ..Self::default() }
    }

    /// The result of a form that changes nothing.
    pub(super) fn answer(details: Vec<String>) -> Self {
        Self { details, ..Self::default() }
    }

    /// Adds an equivalent command. It must not contain a secret.
    pub(super) fn command(mut self, command: CommandLine) -> Self {
        self.commands.push(command);
        self
    }

    /// Sets the paragraphs above the changes.
    pub(super) fn summary(self, summary: Html) -> Self {
        Self { summary, ..self }
    }

    /// Sets preformatted text below the changes.
    pub(super) fn details(self, details: Vec<String>) -> Self {
        Self { details, ..self }
    }

    /// Seals values that planning again would not reproduce. On "Apply", they are in `Input::pinned`.
    pub(super) fn pin(self, pinned: Value) -> Self {
        Self { pinned, ..self }
    }

    pub(super) fn render(&self, program: &str) -> Html {
        let Preview { changes, warnings, .. } = &self.preview;
        let row = |Change { subject, old, new }: &Change| {
            [subject.clone(), old.to_string(), new.to_string()].map(|text| html!("<bdi>{}</bdi>", text))
        };
        let output = |lines: &[String]| html!("<pre class=\"output\">{}</pre>", Lines(&lines.join("\n")));
        let columns = [(Column::Long, "Item"), (Column::Fact, "Current"), (Column::Fact, "New")];
        let mut page = html!("<p>No changes have been made yet.</p>{}", self.summary);
        page.extend((!changes.is_empty()).then(|| table("Changes", columns, changes.iter().take(ROWS_MAX).map(row))));
        page.extend((changes.len() > ROWS_MAX).then(|| html!("<p>And {} more.</p>", changes.len() - ROWS_MAX)));
        // A long text ends with its summary.
        let details = &self.details[self.details.len().saturating_sub(LINES_MAX)..];
        page.extend((!details.is_empty()).then(|| output(details)));
        for warning in warnings {
            page.push(html!("<p>{} {}</p>", state_of("risk", "▲"), with_code(&escape::with_program(warning, program))));
        }
        let commands = self.commands.iter().map(|command| command.line(program)).collect::<Vec<_>>();
        if !commands.is_empty() {
            page.push(html!("<p class=\"quiet\">CLI equivalent:</p>{}", output(&commands)));
        }
        page
    }
}
