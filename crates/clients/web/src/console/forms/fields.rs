//! The fields of a form, and what a browser has sent in them.

use serde_json::{Value, json};

use super::{
    Form,
    merge::{self, SHOWN},
};
use crate::{
    console::zone,
    html,
    html::{Html, Lines},
};

pub(super) enum Control {
    Text,
    Number,
    /// Text that may be a time in the page's time zone.
    Time,
    /// It is never sent back.
    Password,
    Lines,
    /// The same for `name=value`. Secret values are not sent back.
    Configs,
    Check,
    /// What the form was about when it was opened.
    Hidden,
    /// Values, and what they are called.
    Choice(Vec<(String, String)>),
}

pub(super) struct Field {
    pub(super) name: &'static str,
    label: &'static str,
    pub(super) control: Control,
    /// What it has at first.
    pub(super) value: String,
    hint: String,
    is_required: bool,
    is_tracked: bool,
}

impl Field {
    pub(super) fn new(name: &'static str, label: &'static str, control: Control) -> Self {
        Self { name, label, control, value: String::new(), hint: String::new(), is_required: false, is_tracked: false }
    }

    pub(super) fn with(self, value: impl Into<String>) -> Self {
        Self { value: value.into(), ..self }
    }

    pub(super) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    pub(super) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Marks a field that shows the cluster's state, so that only the user's edits to it count. See [`merge`].
    pub(super) fn tracked(self) -> Self {
        Self { is_tracked: true, ..self }
    }

    fn show(&self, value: &str) -> Html {
        let Self { name, label, control, hint, .. } = self;
        let when = |is_so: bool, text: Html| if is_so { text } else { Html::default() };
        let common = html!(
            "id=\"{}\" name=\"{}\"{}{}",
            *name,
            *name,
            when(!hint.is_empty(), html!(" aria-describedby=\"{}-hint\"", *name)),
            when(self.is_required, html!(" required"))
        );
        let plain = html!("autocomplete=\"off\" autocapitalize=\"none\" spellcheck=\"false\"");
        // A browser drops one line break at the beginning.
        let lines = |text: &str| {
            let rows = (text.lines().count() + 1).clamp(4, 24);
            html!("<textarea {} {} rows=\"{}\">\n{}</textarea>", common, plain, rows, Lines(text))
        };
        let input = match control {
            Control::Hidden => return html!("<input type=\"hidden\" name=\"{}\" value=\"{}\">", *name, value),
            Control::Text => html!("<input {} {} value=\"{}\">", common, plain, value),
            Control::Time => html!("<input {} {} data-time value=\"{}\">", common, plain, value),
            Control::Number => {
                html!("<input {} {} class=\"short\" inputmode=\"numeric\" value=\"{}\">", common, plain, value)
            }
            Control::Password => html!("<input {} type=\"password\" autocomplete=\"new-password\">", common),
            Control::Lines => lines(value),
            Control::Configs => lines(&super::configs::without_secrets(value)),
            Control::Check => {
                html!("<input {} type=\"checkbox\" value=\"1\"{}>", common, when(!value.is_empty(), html!(" checked")))
            }
            Control::Choice(all) => {
                let option = |(own, text): &(String, String)| {
                    html!("<option value=\"{}\"{}>{}</option>", own, when(own == value, html!(" selected")), text)
                };
                html!("<select {}>{}</select>", common, all.iter().map(option).collect::<Html>())
            }
        };
        let zone = when(matches!(control, Control::Time), html!(" Times without an offset are in {}.", zone()));
        html!(
            "<div{}><label for=\"{}\">{}</label>{}{}</div>",
            when(matches!(control, Control::Check), html!(" class=\"check\"")),
            *name,
            *label,
            input,
            when(!hint.is_empty(), html!("<p class=\"quiet\" id=\"{}-hint\">{}{}</p>", *name, hint, zone))
        )
    }
}

impl Form {
    pub(super) fn tracked(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.is_tracked)
    }

    /// What a field has before anyone types, which is the state of the cluster now.
    pub(super) fn current(&self, name: &str) -> &str {
        self.fields.iter().find(|field| field.name == name).map_or("", |field| &field.value)
    }
}

/// The whole form, with what was sent if there is any.
pub(super) fn all(form: &Form, address: &str, input: Option<&Input>) -> Html {
    let fields = form.fields.iter().map(|field| field.show(input.map_or(&field.value, |input| input.raw(field.name))));
    let shown = input.filter(|input| input.has(SHOWN)).map(|input| input.raw(SHOWN).to_owned());
    let shown = shown.or_else(|| merge::shown(form)).map(|shown| Field::new(SHOWN, "", Control::Hidden).show(&shown));
    html!(
        "{}<form class=\"fields\" method=\"post\" action=\"{}\">{}<p class=\"actions\">\
         <button class=\"main\">{}</button><a href=\"{}\">Cancel</a></p></form>{}",
        form.intro,
        address,
        fields.chain(shown).collect::<Html>(),
        form.button.unwrap_or("Preview changes"),
        form.back,
        form.help
    )
}

/// It has no `Debug`, because it may have a password.
pub(super) struct Input {
    fields: Vec<(String, String)>,
    /// On "Apply", the values that the plan has pinned. Null otherwise.
    pub(super) pinned: Value,
}

impl Input {
    /// Browsers end lines with CRLF, whatever was typed.
    pub(super) fn of_body(body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let fields = http::fields(&body).take(crate::console::FIELDS_MAX);
        Self { fields: fields.map(|(name, value)| (name, value.replace("\r\n", "\n"))).collect(), pinned: Value::Null }
    }

    pub(super) fn of_plan(fields: &Value, pinned: Value) -> Self {
        Self { fields: serde_json::from_value(fields.clone()).unwrap_or_default(), pinned }
    }

    pub(super) fn to_json(&self) -> Value {
        json!(self.fields)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.fields.iter().any(|(own, _)| own == name)
    }

    pub(super) fn set(&mut self, name: &str, value: String) {
        self.fields.retain(|(own, _)| own != name);
        self.fields.push((name.to_owned(), value));
    }

    pub(super) fn raw(&self, name: &str) -> &str {
        self.fields.iter().find(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    /// Without spaces around it.
    pub(super) fn get(&self, name: &str) -> &str {
        self.raw(name).trim()
    }

    pub(super) fn is_checked(&self, name: &str) -> bool {
        !self.raw(name).is_empty()
    }
}
