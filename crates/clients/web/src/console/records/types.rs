//! The types in which pages show keys and values, such as `long`.

use http::Request;
use tools_common::DataType;

use crate::{html, html::Html};

/// The URL parameters for the key and the value.
pub(super) const PARAMETERS: [&str; 2] = ["key-type", "value-type"];

pub(super) fn of(request: &Request) -> Result<[Option<DataType>; 2], String> {
    let [key, value] = PARAMETERS.map(|name| match request.trimmed(name) {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|why| format!("Invalid {name}: {why}.")),
    });
    Ok([key?, value?])
}

pub(super) fn fields(request: &Request) -> Html {
    let field = |(name, label): (&str, &str)| {
        let option = |own: &str| {
            let selected = if request.trimmed(name) == own { html!(" selected") } else { Html::default() };
            html!("<option{}>{}</option>", selected, own)
        };
        html!(
            "<label>{} <select name=\"{}\"><option value=\"\">automatic</option>{}</select></label>",
            label,
            name,
            DataType::ALL.into_iter().map(DataType::name).map(option).collect::<Html>()
        )
    };
    PARAMETERS.into_iter().zip(["Key type", "Value type"]).map(field).collect()
}
