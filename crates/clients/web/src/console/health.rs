//! The overview: problems with their causes and fixes, then totals, activity and brokers.

use std::sync::Arc;

use health::{Missing, Problem, ProblemText, Sentence, Severity, Total};
use registry::Trouble;
use tools_common::human;

use super::{Failure, Page, activity, brokers, count, only_visible, rate, sentence, taken, time, total, totals};
use crate::{
    html,
    html::Html,
    state::{CachedSnapshot, State},
};

pub(super) async fn page(state: &Arc<State>) -> Result<Page, Failure> {
    let cached = state.snapshot().await?;
    let (problems, missing) = (&cached.report.problems, &cached.report.snapshot.missing);
    let trouble = match state.admin().await {
        Ok(admin) if state.open().schemas && state.options.own.is_some() => {
            state.options.registry.trouble(&admin).await
        }
        _ => None,
    };
    let count = problems.iter().filter(|problem| problem.severity != Severity::Note).count() + trouble.iter().len();
    let is_catching_up = health::Verdict::of(&cached.report, &health::Criteria::default()).catching_up > 0;
    let is_checking = !cached.report.checking_logs().is_empty();
    let title = match (count, missing.len()) {
        (0, 0) if is_catching_up => "Some replicas are not in sync yet".to_owned(),
        (0, 0) if is_checking => "No problems so far, but some logs have not been checked".to_owned(),
        (0, 0) => "The cluster is healthy".to_owned(),
        (0, _) if missing.iter().all(|one| one.is_denied) => "Not authorized to run all checks".to_owned(),
        (0, _) => "Some brokers are not responding".to_owned(),
        (1, _) => "1 problem".to_owned(),
        (count, _) => format!("{count} problems"),
    };
    // The script withdraws the verdict if it cannot refresh the page.
    let mut main = html!("<div class=\"heading verdict\"><h1>{}</h1>{}</div>", title, taken(&cached));
    if count == 0 && missing.is_empty() && !is_catching_up && !is_checking {
        main.push(html!("<p><span class=\"state well\">● healthy</span> All brokers responded.</p>"));
    }
    main.extend(trouble.map(|Trouble { why, helps }| {
        let [what, why, helps] =
            ["The schema registry cannot accept changes", &why, &helps].map(|it| Sentence(vec![it.into()]));
        section(Severity::Stopped, Html::default(), [&what, &why, &helps], &state.options.program)
    }));
    let (notes, problems): (Vec<_>, Vec<_>) = problems.iter().partition(|one| one.severity == Severity::Note);
    main.extend(problems.into_iter().map(|one| problem(one, &state.options.program)));
    if !missing.is_empty() {
        main.push(unanswered(missing));
    }
    main.extend([figures(&cached), activity::section(state, &cached)]);
    main.extend(notes.into_iter().map(|one| problem(one, &state.options.program)));
    main.push(html!("<h2>Brokers</h2>{}", brokers::table(&cached.report.snapshot)));
    main.extend(only_visible(state, &cached.report.snapshot));
    Ok(Page::live(title, main))
}

fn figures(cached: &CachedSnapshot) -> Html {
    let snapshot = &cached.report.snapshot;
    let (nodes, number) = (&snapshot.cluster.nodes, |number: usize| count(Some(number as i64)));
    let up = nodes.iter().filter(|node| snapshot.brokers.is_available(node.id)).count();
    let throughput = match cached.throughput() {
        (sum, true) => html!("{}", rate(sum)),
        (sum, false) if sum > 0.0 => html!("at least {}", rate(sum)),
        _ => html!("?"),
    };
    let groups = Total { known: snapshot.groups.all.len() as i64, is_whole: !snapshot.may_lack_groups() };
    totals([
        ("Brokers online", html!("{} of {}", up, nodes.len())),
        ("Controller", snapshot.controller().map_or_else(|| html!("?"), |id| html!("node {}", id.0))),
        ("Topics", number(snapshot.topics.len())),
        ("Partitions", number(snapshot.partitions().count())),
        ("Groups", total(Some(groups), human::count)),
        ("Records/s", throughput),
        ("Total size", total(Total::of(nodes.iter().map(|node| snapshot.load(node.id).used_bytes)), human::size)),
    ])
}

fn problem(problem: &Problem, program: &str) -> Html {
    let ProblemText { what, why, helps } = &problem.text();
    let since =
        problem.since.map_or_else(Html::default, |at| html!(" <span class=\"quiet\">since {}</span>", time(at)));
    section(problem.severity, since, [what, why, helps], program)
}

fn section(severity: Severity, since: Html, [what, why, helps]: [&Sentence; 3], program: &str) -> Html {
    let class = match severity {
        Severity::Stopped => "stopped",
        Severity::AtRisk => "risk",
        Severity::Note => "note",
    };
    html!(
        "<section class=\"problem {}\"><p><span class=\"state {}\">{}</span>{}</p><h2>{}</h2><p>{}.</p>\
         <p><span class=\"quiet\">Fix:</span> {}.</p></section>\n",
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
    let line = |missing: &Missing| html!("<li>{}</li>", missing.to_string());
    html!(
        "<section class=\"problem note\"><p><span class=\"state\">? {}</span></p>\
         <h2>There may be more problems</h2><ul>{}</ul></section>\n",
        if missing.iter().all(|one| one.is_denied) { "not authorized" } else { "no response" },
        missing.iter().map(line).collect::<Html>()
    )
}
