//! Writes metrics in the text formats of Prometheus and OpenMetrics.
//!
//! Milena keeps no registry of metrics: a scrape reads the current state, and writes each value straight to the page.
//!
//! The formats differ in two points. The series of a counter end in `_total` in both, but only Prometheus repeats that
//! ending in the lines HELP and TYPE. And only OpenMetrics ends a page with `# EOF`.

use std::fmt::{self, Debug, Display, Write as _};

mod format;

pub use format::Format;

/// The value of a series. `Debug` writes each of these types as both formats expect it.
pub trait Number: Debug {}

impl Number for i32 {}
impl Number for i64 {}
impl Number for u64 {}
impl Number for usize {}
impl Number for f64 {}

/// Other names for the same metrics, for dashboards that expect them.
#[derive(Clone, Copy, Debug)]
pub struct Spelling {
    /// Renames a metric, or leaves it out. The name of a counter includes `_total`.
    pub metric: fn(String) -> Option<String>,
    /// Renames a label.
    pub label: fn(&str) -> &str,
}

/// A page of metrics.
#[derive(Debug)]
pub struct Writer {
    text: String,
    format: Format,
    spelling: Spelling,
}

/// A metric to which series can be added.
#[derive(Debug)]
pub struct Family<'a> {
    writer: &'a mut Writer,
    /// `None` if the spelling leaves the metric out.
    name: Option<String>,
}

/// Labels that are formatted once, for series in several families.
#[derive(Debug)]
pub struct Labels(String);

impl Writer {
    /// An empty page.
    #[must_use]
    pub fn new(format: Format) -> Self {
        Self { text: String::new(), format, spelling: Spelling { metric: Some, label: |name| name } }
    }

    /// An empty page with other names. It has Prometheus' format, because OpenMetrics dictates the names of counters.
    #[must_use]
    pub fn spelled(spelling: Spelling) -> Self {
        Self { spelling, ..Self::new(Format::Text) }
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Number) {
        self.gauges(name, help).series(&[], value);
    }

    /// Writes a counter without labels. The writer adds `_total` to its name.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Number) {
        self.counters(name, help).series(&[], value);
    }

    /// Begins a gauge with labels.
    pub fn gauges(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, "", help, "gauge")
    }

    /// Begins a counter with labels. The writer adds `_total` to its name.
    pub fn counters(&mut self, name: &str, help: &str) -> Family<'_> {
        self.family(name, "_total", help, "counter")
    }

    /// Formats labels for [`Family::labeled`].
    #[must_use]
    pub fn labels(&self, labels: &[(&str, &dyn Display)]) -> Labels {
        let mut text = String::with_capacity(64);
        write_labels(&mut text, self.spelling, labels);
        Labels(text)
    }

    fn family(&mut self, stem: &str, ending: &str, help: &str, kind: &str) -> Family<'_> {
        let name = (self.spelling.metric)([stem, ending].concat());
        if let Some(name) = &name {
            let name = if self.format == Format::OpenMetrics { stem } else { name };
            self.text.extend(["# HELP ", name, " ", help, "\n# TYPE ", name, " ", kind, "\n"]);
        }
        Family { writer: self, name }
    }

    /// The content type and the text of the page.
    #[must_use]
    pub fn finish(mut self) -> (&'static str, String) {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        (self.format.kind(), self.text)
    }
}

impl Family<'_> {
    /// Writes a series: the names and values of its labels, and its own value.
    pub fn series(&mut self, labels: &[(&str, &dyn Display)], value: impl Number) {
        let (Some(name), Writer { text, spelling, .. }) = (&self.name, &mut *self.writer) else { return };
        text.push_str(name);
        write_labels(text, *spelling, labels);
        write_value(text, &value);
    }

    /// Writes a series whose labels are already formatted.
    pub fn labeled(&mut self, labels: &Labels, value: impl Number) {
        let (Some(name), text) = (&self.name, &mut self.writer.text) else { return };
        text.push_str(name);
        text.push_str(&labels.0);
        write_value(text, &value);
    }
}

fn write_labels(text: &mut String, spelling: Spelling, labels: &[(&str, &dyn Display)]) {
    for (at, (label, value)) in labels.iter().enumerate() {
        text.extend([if at == 0 { "{" } else { "," }, (spelling.label)(label), "=\""]);
        write!(Escaped(text), "{value}").expect("a string takes everything");
        text.push_str(if at + 1 == labels.len() { "\"}" } else { "\"" });
    }
}

fn write_value(text: &mut String, value: &dyn Number) {
    let at = text.len();
    writeln!(text, " {value:?}").expect("a string takes everything");
    // Rust writes infinity in its own way.
    if text[at..].ends_with("inf\n") {
        let sign = if text[at..].contains('-') { " -Inf\n" } else { " +Inf\n" };
        text.replace_range(at.., sign);
    }
}

/// Escapes the value of a label. Clients choose many of these, such as the names of groups.
struct Escaped<'a>(&'a mut String);

impl fmt::Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if !text.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            return self.0.write_str(text);
        }
        for char in text.chars() {
            match char {
                '\\' | '"' => self.0.extend(['\\', char]),
                '\n' => self.0.push_str("\\n"),
                _ => self.0.push(char),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_format_names_counters_and_ends_as_its_scrapers_expect() {
        for (format, described, end) in [(Format::Text, "a_total", ""), (Format::OpenMetrics, "a", "# EOF\n")] {
            let mut out = Writer::new(format);
            out.counter("a", "Help", 1);
            out.gauges("b", "More").series(&[("c", &"d"), ("e", &2)], 0.5);
            let counter = format!("# HELP {described} Help\n# TYPE {described} counter\na_total 1\n");
            assert_eq!(out.finish().1, counter + "# HELP b More\n# TYPE b gauge\nb{c=\"d\",e=\"2\"} 0.5\n" + end);
        }
    }

    #[test]
    fn no_group_can_break_the_page() {
        let mut out = Writer::new(Format::Text);
        out.gauges("a", "Help").series(&[("group", &"größe\"} 1\nb\\")], 2);
        assert_eq!(out.finish().1.lines().skip(2).collect::<Vec<_>>(), [r#"a{group="größe\"} 1\nb\\"} 2"#]);
    }
}
