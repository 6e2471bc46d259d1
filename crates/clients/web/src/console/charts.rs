//! Small charts, as SVG. What is not known is a gap, never 0.

use std::time::Duration;

use client::Admin;
use health::Total;
use tokio::time::timeout;
use tools::topic::TopicDescription;
use tools_common::human;

use super::{ago, rate, unknown};
use crate::{
    history::{self, BARS, GAP_MS, HOUR_MS, PARTITIONS_MAX},
    html,
    html::{Html, link},
    state::{CachedSnapshot, State, lock},
};

const WIDTH: i64 = 600;
const HEIGHT: i64 = 60;

/// How long a page waits for its chart. What it has got until then counts for the next one.
const WAITED_MAX: Duration = Duration::from_secs(2);

/// The shortest time that a line chart spans. It widens to an hour as points are added.
const SPAN_MIN_MS: i64 = 60_000;

/// How far back it looks to tell when a group catches up.
const TREND_MS: i64 = 300_000;

/// The vertical scale. It runs from 0 to a round number whose half is a whole number too.
#[derive(Clone, Copy)]
struct Scale {
    top: i64,
}

impl Scale {
    fn up_to(peak: f64) -> Self {
        let mut tops = (0..18).flat_map(|power| [2, 4, 6, 8, 10].map(|digit| digit * 10_i64.pow(power)));
        Self { top: tops.find(|top| *top as f64 >= peak).unwrap_or(i64::MAX) }
    }

    fn height(self, value: f64) -> f64 {
        value / self.top as f64 * HEIGHT as f64
    }
}

/// The SVG elements of a chart, and the ranges of its axes.
struct Plot {
    shapes: Html,
    scale: Scale,
    /// How long ago the left edge is.
    since: String,
}

/// The labels are outside the SVG, which would stretch them.
fn chart(title: &str, when: Html, sentence: &str, plot: Plot) -> Html {
    let labels = [plot.scale.top, plot.scale.top / 2, 0].map(|value| html!("<span>{}</span>", human::count(value)));
    let grid = format!("M0 0H{WIDTH}M0 {}H{WIDTH}", HEIGHT / 2);
    html!(
        "<figure><figcaption><b>{}</b> <span class=\"quiet\">{}</span></figcaption>\
         <div class=\"plot\"><p class=\"scale quiet\" aria-hidden=\"true\">{}</p>\
         <svg role=\"img\" aria-label=\"{}: {}\" viewBox=\"0 0 {} {}\" preserveAspectRatio=\"none\">\
         <path class=\"grid\" d=\"{}\"/>{}</svg>\
         <p class=\"axis quiet\"><span>{} ago</span><span>now</span></p></div><p class=\"quiet\">{}</p></figure>",
        title,
        when,
        labels.into_iter().collect::<Html>(),
        title,
        sentence,
        WIDTH,
        HEIGHT,
        grid,
        plot.shapes,
        plot.since,
        sentence
    )
}

/// A line with a shaded area through points of time and value. Each run is drawn separately.
fn line<'a>(runs: impl Iterator<Item = &'a [(i64, f64)]> + Clone, now: i64) -> Plot {
    let points = runs.clone().flatten();
    let oldest = points.clone().map(|(at, _)| *at).min().unwrap_or(now);
    let span = ((now - oldest + SPAN_MIN_MS - 1) / SPAN_MIN_MS * SPAN_MIN_MS).clamp(SPAN_MIN_MS, HOUR_MS);
    let scale = Scale::up_to(points.map(|(_, value)| *value).fold(0.0, f64::max));
    let x = |at: i64| (WIDTH - (now - at) * WIDTH / span).clamp(0, WIDTH);
    let (mut outline, mut area) = (String::new(), String::new());
    for run in runs {
        let (Some((first, _)), Some((last, _))) = (run.first(), run.last()) else { continue };
        let y = |value: f64| HEIGHT as f64 - scale.height(value);
        let points = run.iter().map(|(at, value)| format!("{} {:.1}", x(*at), y(*value))).collect::<Vec<_>>().join("L");
        outline += &format!("M{points}h0");
        area += &format!("M{} {HEIGHT}L{points}L{} {HEIGHT}z", x(*first), x(*last));
    }
    let shapes = html!("<path class=\"area\" d=\"{}\"/><path d=\"{}\"/>", area, outline);
    Plot { shapes, scale, since: format!("{} min", span / 60_000) }
}

/// The records per second of all topics, from this user's snapshots.
pub(super) fn throughput(state: &State, cached: &CachedSnapshot) -> Html {
    let mut runs = Vec::<Vec<(i64, f64)>>::new();
    for (span, rate) in &lock(&state.history).rates {
        match runs.last_mut().filter(|run| run.last().is_some_and(|(end, _)| *end == span.start)) {
            Some(run) => run.push((span.end, *rate)),
            None => runs.push(vec![(span.start, *rate), (span.end, *rate)]),
        }
    }
    let current = match (cached.interval_ms, cached.throughput()) {
        (None, _) => "Measuring. The first rate appears in a few seconds.".to_owned(),
        (Some(ms), (sum, true)) => format!("Average over the last {}: {}.", ago(ms), rate(sum)),
        (Some(_), (_, false)) => "The current rate of some topics is unknown.".to_owned(),
    };
    let peak = runs.iter().flatten().map(|(_, rate)| *rate).reduce(f64::max);
    let sentence = current + &peak.map(|peak| format!(" Peak: {}.", rate(peak))).unwrap_or_default();
    let plot = line(runs.iter().map(Vec::as_slice), cached.report.snapshot.taken_at.0);
    chart("Throughput", html!("records produced per second, without internal topics"), &sentence, plot)
}

/// A value's share of the largest in its column. The number beside it says the same.
pub(super) fn bar(value: f64, most: f64) -> Html {
    let percent = (value / most * 100.0).ceil() as i64;
    html!("<svg class=\"bar\" aria-hidden=\"true\"><rect width=\"{}%\" height=\"100%\"/></svg>", percent)
}

pub(super) async fn written(state: &State, admin: &Admin, topic: &TopicDescription, is_day: bool) -> Html {
    if topic.partitions.len() > PARTITIONS_MAX {
        return html!(
            "<p class=\"quiet\">Charts are not available for topics with more than {} partitions.</p>",
            PARTITIONS_MAX
        );
    }
    let (step_ms, span, other) =
        if is_day { (HOUR_MS * 24 / BARS, "day", "hour") } else { (HOUR_MS / BARS, "hour", "day") };
    let Ok(Some(counts)) = timeout(WAITED_MAX, history::written(state, admin, topic, step_ms)).await else {
        return unknown("The number of records produced is unknown because some leaders have not responded yet.");
    };
    let (most, width) = (counts.iter().map(|count| count.known).max().unwrap_or(0), WIDTH / BARS);
    let scale = Scale::up_to(most as f64);
    let bars =
        (0..).zip(&counts).filter(|(_, count)| count.is_whole || count.known > 0).map(|(at, count): (i64, _)| {
            // Even the smallest count must be visible.
            let height = (scale.height(count.known as f64).ceil() as i64).max(1);
            html!(
                "<rect class=\"{}\" x=\"{}\" y=\"{}\" width=\"{}\" height=\"{}\"><title>{}</title></rect>",
                if count.known == 0 {
                    "zero"
                } else if count.is_whole {
                    ""
                } else {
                    "partial"
                },
                at * width + 1,
                HEIGHT - height,
                width - 2,
                height,
                count.show(human::count).unwrap_or_default()
            )
        });
    let (step, is_whole) = (format!("{} min", step_ms / 60_000), counts.iter().all(|count| count.is_whole));
    let all = Total { known: counts.iter().map(|count| count.known).sum(), is_whole };
    let mut sentence = match (all.known, counts.last().and_then(|last| last.show(human::count))) {
        (0, _) if is_whole => format!("No records in the last {span}."),
        (0, _) => format!("The log contains no records from the last {span}."),
        (_, last) => format!(
            "Total in the last {span}: {}. Peak per {step}: {}. Latest: {}.",
            all.show(human::count).unwrap_or_default(),
            human::count(most),
            last.unwrap_or_else(|| "unknown".to_owned())
        ),
    };
    sentence.push_str(if is_whole { "" } else { " Deleted records are not counted." });
    let to = link("/console/topic", &[("name", &topic.topic.name), ("last", other)]);
    let when = html!("per {} in the last {} · <a href=\"{}\">last {}</a>", step, span, to, other);
    let since = if is_day { "24 h" } else { "1 h" }.to_owned();
    chart("Records produced", when, &sentence, Plot { shapes: bars.collect(), scale, since })
}

/// The unread records of a group, from the snapshots of these logins, and as they are `now`.
pub(super) fn unread(states: &[&State], group: &str, now: Option<Total>) -> Html {
    let (time, mut points) = (client::instant::now().0, Vec::new());
    states.iter().for_each(|state| points.extend(lock(&state.history).lags.get(group).into_iter().flatten().copied()));
    points.retain(|(at, _)| (time - HOUR_MS..time).contains(at));
    points.sort_unstable();
    let now = now.filter(|now| now.is_whole).map(|now| now.known);
    points.extend(now.map(|now| (time, now)));
    let Some(most) = points.iter().map(|(_, count)| *count).max() else { return Html::default() };
    let trend = match (now, points.iter().find(|(at, _)| (time - TREND_MS..time - 10_000).contains(at))) {
        (Some(0), _) => " The group has caught up.".to_owned(),
        (Some(now), Some((at, then))) if now < *then => {
            let left_ms = (time - at) as f64 * now as f64 / (then - now) as f64;
            format!(" At this rate, the group will catch up in about {}.", ago(left_ms as i64))
        }
        (Some(_), Some(_)) => " The group is not catching up.".to_owned(),
        _ => String::new(),
    };
    let now = now.map_or_else(|| "unknown".to_owned(), human::count);
    let sentence = format!("Current lag: {now}. Peak: {}.{trend}", human::count(most));
    let when = html!("since monitoring started {} ago", ago(time - points[0].0));
    let when = if time - points[0].0 > HOUR_MS - GAP_MS { html!("in the last hour") } else { when };
    let points = points.into_iter().map(|(at, count)| (at, count as f64)).collect::<Vec<_>>();
    let runs = points.chunk_by(|a, b| b.0 - a.0 <= GAP_MS).collect::<Vec<_>>();
    chart("Consumer lag", when, &sentence, line(runs.into_iter(), time))
}
