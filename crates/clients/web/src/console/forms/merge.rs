//! A three-way merge of what a form showed, what the user submitted, and what the cluster has now.
//!
//! A browser submits every field, edited or not. Without the merge, an untouched field would revert whatever someone
//! else has changed since the form was opened.

use protocol::sorted::{SortedMap, SortedSet};
use ring::digest::{SHA256, digest};
use security::jwt;

use super::{
    Form, FormError, configs,
    fields::{Control, Field, Input},
    wrong,
};

/// The hidden field that identifies the values shown. It has only digests, because a schema can be large. It needs no
/// seal, so an open form survives a restart: whoever can submit it can also overwrite the values.
pub(super) const SHOWN: &str = "shown";

type Digest = [u8; 8];

fn digest_of(text: &str) -> Digest {
    let full = digest(&SHA256, text.as_bytes());
    std::array::from_fn(|at| full.as_ref()[at])
}

fn key_of(field: &Field, name: &str) -> Digest {
    digest_of(&format!("{} {name}", field.name))
}

/// The values in a field that merge independently, by name.
fn entries<'a>(field: &Field, text: &'a str) -> Result<SortedMap<&'a str, &'a str>, FormError> {
    Ok(match field.control {
        Control::Configs => configs::parse(text)?,
        _ if text.trim().is_empty() => SortedMap::new(),
        _ => [(field.name, text.trim())].into(),
    })
}

/// The value of [`SHOWN`] for a form as it is now; `None` if it tracks no field.
pub(super) fn shown(form: &Form) -> Option<String> {
    let mut digests = Vec::new();
    for field in form.tracked() {
        for (name, value) in entries(field, &field.value).unwrap_or_default() {
            digests.extend([key_of(field, name), digest_of(value)]);
        }
    }
    form.tracked().next().map(|_| jwt::encode(digests.as_flattened()))
}

/// A value that both the user and someone else have changed, with different results.
#[derive(Debug, thiserror::Error)]
pub(super) enum Conflict {
    #[error("{name} is now {value}")]
    Set { name: String, value: String },
    #[error("{0} is no longer set")]
    Unset(String),
    /// It is too long to quote.
    #[error("the {0} has changed")]
    Replaced(String),
}

/// Rewrites the input as if the user had made the same edits in the form as it is now. In a conflict, the user's value
/// stays, so that submitting it again overwrites the other one.
///
/// Input without [`SHOWN`], as a script sends it, describes the desired state and stays as it is.
pub(super) fn rebase(form: &Form, input: &mut Input) -> Result<Vec<Conflict>, FormError> {
    let Some(now_shown) = shown(form) else { return Ok(Vec::new()) };
    let (mut merged, mut conflicts) = (Vec::new(), Vec::new());
    if input.has(SHOWN) {
        let Some(bytes) = jwt::decode(input.get(SHOWN)).filter(|it| it.len().is_multiple_of(size_of::<[Digest; 2]>()))
        else {
            return wrong("the form's hidden fields are invalid; reload the form");
        };
        let digests: &[Digest] = bytes.as_chunks().0;
        let base = digests.as_chunks().0.iter().map(|&[key, value]| (key, value)).collect();
        for field in form.tracked() {
            let submitted = if input.has(field.name) { input.raw(field.name) } else { &field.value };
            merged.push((field.name, merge(field, &base, submitted, &mut conflicts)?));
        }
    }
    merged.into_iter().chain([(SHOWN, now_shown)]).for_each(|(name, text)| input.set(name, text));
    Ok(conflicts)
}

fn merge(
    field: &Field,
    base: &SortedMap<Digest, Digest>,
    submitted: &str,
    conflicts: &mut Vec<Conflict>,
) -> Result<String, FormError> {
    let (ours, theirs) = (entries(field, submitted)?, entries(field, &field.value)?);
    let mut merged = SortedMap::new();
    for name in ours.keys().chain(theirs.keys()).copied().collect::<SortedSet<_>>() {
        let (our, their) = (ours.get(name).copied(), theirs.get(name).copied());
        let is_changed = |value: Option<&str>| value.map(digest_of).as_ref() != base.get(&key_of(field, name));
        if is_changed(our) && is_changed(their) && our != their {
            conflicts.push(match (their, &field.control) {
                (None, _) => Conflict::Unset(name.to_owned()),
                (_, Control::Lines) => Conflict::Replaced(name.to_owned()),
                (Some(value), _) => Conflict::Set { name: name.to_owned(), value: value.to_owned() },
            });
        }
        merged.extend(if is_changed(our) { our } else { their }.map(|value| (name, value)));
    }
    Ok(match field.control {
        _ if merged == ours => submitted.to_owned(),
        Control::Configs => merged.iter().map(|(name, value)| format!("{name}={value}\n")).collect(),
        _ => field.value.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn form(control: Control, value: &str) -> Form {
        Form { fields: vec![Field::new("f", "F", control).with(value).tracked()], ..Form::default() }
    }

    fn submit(opened: &Form, text: &str) -> Input {
        Input::of_body(format!("{SHOWN}={}&f={}", shown(opened).unwrap(), http::encoded(text)).as_bytes())
    }

    #[test]
    fn only_edits_survive_and_differing_edits_conflict_once() {
        let values = ["", "a=1", "a=2", "a=3"];
        for control in [|| Control::Text, || Control::Lines, || Control::Configs] {
            for [base, ours, theirs] in (0..64).map(|n| [n / 16, n / 4 % 4, n % 4].map(|at: usize| values[at])) {
                let (mut input, now) = (submit(&form(control(), base), ours), form(control(), theirs));
                let is_conflict = ours != base && theirs != base && ours != theirs;
                for conflicts in [usize::from(is_conflict), 0] {
                    assert_eq!(rebase(&now, &mut input).unwrap().len(), conflicts, "{base}|{ours}|{theirs}");
                    assert_eq!(input.get("f"), if ours == base { theirs } else { ours }, "{base}|{ours}|{theirs}");
                }
            }
        }
    }

    #[test]
    fn configs_merge_line_by_line() {
        let mut input = submit(&form(Control::Configs, "a=1\nb=1\nc=1\n"), "b = 1\r\na=2\r\nd=1");
        assert!(rebase(&form(Control::Configs, "a=1\nc=1\ne=1\n"), &mut input).unwrap().is_empty());
        assert_eq!(input.raw("f"), "a=2\nd=1\ne=1\n");
    }

    #[test]
    fn input_without_the_hidden_field_is_the_desired_state() {
        let (mut input, now) = (Input::of_body(b"f=b%3D2"), form(Control::Configs, "a=1"));
        assert!(rebase(&now, &mut input).unwrap().is_empty());
        assert_eq!(input.raw("f"), "b=2");
        assert!(rebase(&now, &mut Input::of_body(b"f=&shown=AAAA")).is_err());
    }
}
