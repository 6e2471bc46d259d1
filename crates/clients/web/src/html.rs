//! HTML in which text stays text: [`html!`](crate::html!) escapes each argument that is not HTML itself, and
//! shows its control characters.

use std::fmt::{self, Display, Write as _};

use budget::{Account, Text};
use client::escape;

/// Replaces HTML that does not fit into the memory budget. Truncated markup is never sent.
const OVERFLOW: &str =
    "<p class=\"problem stopped\" role=\"alert\">There is not enough memory to show this section.</p>";

/// Text that is HTML. It draws on the memory budget as it grows.
#[derive(Debug, Default)]
pub struct Html {
    text: Text,
    has_overflowed: bool,
}

impl Html {
    /// The text. If it has overflowed, this aborts the response, unless that is already being streamed.
    #[must_use]
    pub fn into_text(self) -> String {
        if self.has_overflowed {
            Account::current().abort();
            return OVERFLOW.to_owned();
        }
        self.text.into_string()
    }

    /// Adds more.
    pub fn push(&mut self, more: Self) {
        if self.has_overflowed || more.has_overflowed || self.text.push(more.text.as_str()).is_err() {
            *self = Self::overflowed();
        }
    }

    fn overflowed() -> Self {
        Self { text: Text::default(), has_overflowed: true }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn of(markup: fmt::Arguments<'_>) -> Self {
        struct Writer(Text);

        impl fmt::Write for Writer {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                self.0.push(text).map_err(|_| fmt::Error)
            }
        }

        let mut writer = Writer(Text::default());
        match writer.write_fmt(markup) {
            Ok(()) => Self { text: writer.0, has_overflowed: false },
            Err(fmt::Error) => Self::overflowed(),
        }
    }
}

impl Clone for Html {
    fn clone(&self) -> Self {
        Self::of(format_args!("{}", Shown(self)))
    }
}

impl PartialEq for Html {
    fn eq(&self, other: &Self) -> bool {
        (self.text.as_str(), self.has_overflowed) == (other.text.as_str(), other.has_overflowed)
    }
}

impl Eq for Html {}

impl Extend<Html> for Html {
    fn extend<I: IntoIterator<Item = Self>>(&mut self, parts: I) {
        let mut parts = parts.into_iter();
        while !self.has_overflowed
            && let Some(part) = parts.next()
        {
            self.push(part);
        }
    }
}

impl FromIterator<Html> for Html {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        let mut html = Self::default();
        html.extend(parts);
        html
    }
}

/// What can stand in HTML.
pub trait Show {
    /// Writes it, escaped if it is text.
    ///
    /// # Errors
    /// The writer failed.
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;
}

impl Show for Html {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_overflowed { Err(fmt::Error) } else { f.write_str(self.text.as_str()) }
    }
}

macro_rules! text {
    ($($kind:ty),*) => {
        $(impl Show for $kind {
            fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                Escape(f, &[]).write_fmt(format_args!("{self}"))
            }
        })*
    };
}

text!(str, String, char, i16, i32, i64, u16, u32, u64, usize);

impl<T: Show + ?Sized> Show for &T {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (*self).show(f)
    }
}

/// Text whose line breaks and tabs belong to it, such as the value of a record.
#[derive(Debug)]
pub struct Lines<'a>(pub &'a str);

impl Show for Lines<'_> {
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Escape(f, &['\n', '\r', '\t']).write_str(self.0)
    }
}

/// Escapes all that is written to it, except these control characters.
struct Escape<'a, 'f>(&'a mut fmt::Formatter<'f>, &'static [char]);

impl fmt::Write for Escape<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let text = escape::controls_except(text, self.1);
        let mut rest = &*text;
        while let Some(at) = rest.find(['&', '<', '>', '"', '\'']) {
            self.0.write_str(&rest[..at])?;
            self.0.write_str(match rest.as_bytes()[at] {
                b'&' => "&amp;",
                b'<' => "&lt;",
                b'>' => "&gt;",
                b'"' => "&quot;",
                _ => "&#39;",
            })?;
            rest = &rest[at + 1..];
        }
        self.0.write_str(rest)
    }
}

/// An argument of [`html!`](crate::html!).
#[doc(hidden)]
#[derive(Debug)]
pub struct Shown<'a, T: ?Sized>(pub &'a T);

impl<T: Show + ?Sized> Display for Shown<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.show(f)
    }
}

/// Writes HTML. Each `{}` takes an argument, and escapes it unless it is [`Html`].
///
/// `concat!` keeps variables out of the text itself, so nothing gets past the escape.
#[macro_export]
macro_rules! html {
    ($text:literal $(, $argument:expr)* $(,)?) => {
        $crate::html::Html::of(format_args!(concat!($text), $($crate::html::Shown(&$argument)),*))
    };
}

/// A path with a query.
#[must_use]
pub fn link(path: &str, query: &[(&str, &str)]) -> String {
    let mut link = path.to_owned();
    for (i, (name, value)) in query.iter().enumerate() {
        link.push(if i == 0 { '?' } else { '&' });
        link.push_str(name);
        link.push('=');
        link.push_str(&http::encoded_value(value));
    }
    link
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_beyond_the_budget_is_replaced_as_a_whole() {
        let limits = budget::Limits { total: 10_000, request: 10_000, cache: 0, headroom: 0 };
        let account = budget::Budget::new(limits).account();
        let page = account.enter(|| html!("<p>{}</p>", html!("<b title=\"{}\">", "<".repeat(5000))).into_text());
        assert_eq!((page.as_str(), account.is_aborted()), (OVERFLOW, true));
    }

    #[test]
    fn text_stays_text() {
        let name = "<script>alert('a&b')</script>\"";
        let cell = html!("<td title=\"{}\">{}</td>", name, html!("<b>{}</b>", 5));
        let escaped = "&lt;script&gt;alert(&#39;a&amp;b&#39;)&lt;/script&gt;&quot;";
        assert_eq!(cell.into_text(), format!("<td title=\"{escaped}\"><b>5</b></td>"));
    }

    #[test]
    fn a_link_keeps_every_name() {
        let link = link("/group", &[("id", "a/../b?c=d&e %ü"), ("p", "2")]);
        assert_eq!(link, "/group?id=a%2F..%2Fb%3Fc%3Dd%26e%20%25%C3%BC&p=2");
    }
}
