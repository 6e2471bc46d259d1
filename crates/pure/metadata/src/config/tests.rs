mod access;
mod alter;
mod describe;
mod properties;
mod roles;
mod server;
mod table;
mod value;

use super::Overrides;

/// Overrides from pairs of name and value.
fn of(pairs: &[(&str, &str)]) -> Overrides {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}
