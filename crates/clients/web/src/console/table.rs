//! Tables. On a narrow screen, a row becomes two lines: the name and the state, then two figures with their labels.

use crate::{html, html::Html};

/// How many rows a page has.
pub(super) const ROWS: usize = 100;

/// What a column holds. Narrow screens show only some of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Name,
    State,
    /// A number that counts even on a narrow screen.
    Figure,
    /// A word that counts even on a narrow screen.
    Fact,
    /// A number.
    Number,
    Text,
    /// A text that gets a line of its own on a narrow screen.
    Long,
}

impl Column {
    fn class(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::State => "status",
            Self::Figure => "number figure",
            Self::Fact => "figure",
            Self::Number => "number more",
            Self::Text => "more",
            Self::Long => "long",
        }
    }
}

/// A table with a caption for screen readers. CSS takes away what a table is, so each part says it again. Without
/// rows, there is none.
pub(super) fn table<const N: usize>(
    caption: &str,
    columns: [(Column, &str); N],
    rows: impl IntoIterator<Item = [Html; N]>,
) -> Html {
    with_headers(caption, columns, rows, |_, name| (Html::default(), html!("{}", name)))
}

/// `header` returns the extra attributes and the content of a column's header.
pub(super) fn with_headers<const N: usize>(
    caption: &str,
    columns: [(Column, &str); N],
    rows: impl IntoIterator<Item = [Html; N]>,
    header: impl Fn(Column, &str) -> (Html, Html),
) -> Html {
    let head = columns.iter().map(|(column, name)| {
        let (attributes, content) = header(*column, name);
        html!("<th role=\"columnheader\" scope=\"col\" class=\"{}\"{}>{}</th>", column.class(), attributes, content)
    });
    let row = |cells: [Html; N]| {
        let cells = cells.into_iter().zip(&columns).map(|(cell, (column, name))| {
            html!("<td role=\"cell\" class=\"{}\" data-label=\"{}\">{}</td>", column.class(), *name, cell)
        });
        html!("<tr role=\"row\">{}</tr>\n", cells.collect::<Html>())
    };
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_none() {
        return Html::default();
    }
    html!(
        "<table role=\"table\"><caption>{}</caption><thead role=\"rowgroup\"><tr role=\"row\">{}</tr></thead>\
         <tbody role=\"rowgroup\">\n{}</tbody></table>\n",
        caption,
        head.collect::<Html>(),
        rows.map(row).collect::<Html>(),
    )
}

/// Stands in for a table without rows.
pub(super) fn empty(text: &str) -> Html {
    html!("<p class=\"empty\">{}</p>", text)
}
