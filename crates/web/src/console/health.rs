//! What is wrong, since when, why, and what helps.

use std::sync::Arc;

use registry::Trouble;
use tools::cluster::{Missing, Problem, Sentence, Severity};

use super::{Failure, Page, brokers, sentence, taken, time};
use crate::{html, html::Html, state::State};

pub(super) async fn page(state: &Arc<State>) -> Result<Page, Failure> {
    let cached = state.snapshot().await?;
    let (problems, missing) = (&cached.report.problems, &cached.report.snapshot.missing);
    let trouble = match state.admin().await {
        Ok(admin) if state.options.anonymous.schemas => state.options.registry.trouble(&admin).await,
        _ => None,
    };
    let count = problems.iter().filter(|problem| problem.severity != Severity::Note).count() + trouble.iter().len();
    let is_catching_up = tools::cluster::Verdict::of(&cached.report, &[]).catching_up > 0;
    let is_checking = !cached.report.checking_logs().is_empty();
    let title = match (count, missing.len()) {
        (0, 0) if is_catching_up => "Some replicas are not in sync yet".to_owned(),
        (0, 0) if is_checking => "No problems so far, but some logs have not been checked".to_owned(),
        (0, 0) => "All is well".to_owned(),
        (0, _) if missing.iter().all(|one| one.is_denied) => "Not authorized to see everything".to_owned(),
        (0, _) => "Not all brokers answer".to_owned(),
        (1, _) => "1 problem".to_owned(),
        (count, _) => format!("{count} problems"),
    };
    let mut main = html!("<h1>{}</h1>", title);
    if count == 0 && missing.is_empty() && !is_catching_up && !is_checking {
        main.push(html!("<p><span class=\"state well\">● well</span> Every broker has answered.</p>"));
    }
    main.extend(trouble.map(|Trouble { why, helps }| {
        let [what, why, helps] =
            ["The schema registry takes no changes", &why, &helps].map(|it| Sentence(vec![it.into()]));
        section(Severity::Stopped, Html::default(), [&what, &why, &helps], &state.options.program)
    }));
    main.extend(problems.iter().map(|one| problem(one, &state.options.program)));
    if !missing.is_empty() {
        main.push(unanswered(missing));
    }
    main.push(html!("<h2>Brokers</h2>{}{}", brokers::table(&cached.report.snapshot), taken(&cached)));
    Ok(Page::live(title, main))
}

fn problem(problem: &Problem, program: &str) -> Html {
    let Problem { severity, what, why, helps, since, .. } = problem;
    let since = since.map_or_else(Html::default, |at| html!(" <span class=\"quiet\">since {}</span>", time(at)));
    section(*severity, since, [what, why, helps], program)
}

fn section(severity: Severity, since: Html, [what, why, helps]: [&Sentence; 3], program: &str) -> Html {
    let class = match severity {
        Severity::Stopped => "stopped",
        Severity::AtRisk => "risk",
        Severity::Note => "note",
    };
    html!(
        "<section class=\"problem {}\"><p><span class=\"state {}\">{}</span>{}</p><h2>{}</h2><p>{}.</p>\
         <p><span class=\"quiet\">What helps:</span> {}.</p></section>\n",
        class,
        class,
        severity.to_string(),
        since,
        sentence(what, program),
        sentence(why, program),
        sentence(helps, program),
    )
}

/// What did not answer. There may be more problems there.
fn unanswered(missing: &[Missing]) -> Html {
    let line = |Missing { broker, what, error, .. }: &Missing| {
        let of = broker.map_or_else(String::new, |id| format!(" of broker {id}"));
        html!("<li>{}{}: {}</li>", *what, of, error)
    };
    html!(
        "<section class=\"problem note\"><p><span class=\"state\">? {}</span></p>\
         <h2>There may be more problems</h2><ul>{}</ul></section>\n",
        if missing.iter().all(|one| one.is_denied) { "not authorized" } else { "no answer" },
        missing.iter().map(line).collect::<Html>()
    )
}
