//! Why a form has failed, and how a page shows that.

use client::{Cluster, admin::AdminError, cluster::ClusterError};
use tools_common::{
    ErrorKind, Usage,
    failure::{self, Failure},
};

use crate::{
    console::{alert, with_code},
    html,
    html::Html,
    state::State,
};

/// An error as a page shows it. Commands are between backticks.
#[derive(Clone, Debug)]
pub(crate) struct Rejection {
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
    pub(crate) is_denied: bool,
}

impl From<String> for Rejection {
    fn from(message: String) -> Self {
        Self { message, hint: None, is_denied: false }
    }
}

impl From<Failure> for Rejection {
    fn from(failure: Failure) -> Self {
        Self { is_denied: matches!(failure.kind, ErrorKind::Denied), message: failure.message, hint: failure.hint }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum FormError {
    /// The console itself rejects the input.
    Rejected(Rejection),
    /// An operation has failed. Its hint may depend on the cluster, so it is computed later.
    Operation(tools_common::Error),
}

macro_rules! convert {
    ($variant:ident: $($source:ty),*) => {$(
        impl From<$source> for FormError {
            fn from(source: $source) -> Self {
                Self::$variant(source.into())
            }
        }
    )*};
}
convert!(Rejected: Rejection, String);
convert!(Operation: tools_common::Error, AdminError, ClusterError, Usage);

impl FormError {
    /// Adds the same hint as the command line gives.
    /// The connections that the operation has used know whether its change may still take effect.
    pub(crate) async fn explain(self, state: &State, used: Option<&Cluster>) -> Rejection {
        let error = match self {
            Self::Rejected(rejection) => return rejection,
            Self::Operation(error) => error,
        };
        let program = &state.options.program;
        match used.map_or_else(|| state.cluster_options(), |cluster| Ok(cluster.options().clone())) {
            Ok(options) => Box::pin(failure::explain(error, &options, used, program)).await.into(),
            Err(_) => Failure::of(&error).into(),
        }
    }
}

/// Rejects the input of a form.
pub(super) fn wrong<T>(why: impl Into<String>) -> Result<T, FormError> {
    Err(why.into().into())
}

/// An error, and what to do about it.
pub(crate) fn refusal(Rejection { message, hint, .. }: &Rejection) -> Html {
    let mut letters = message.trim_end_matches('.').chars();
    // A sentence may begin with a name.
    let is_word = message.split(' ').next().is_some_and(|word| word.bytes().all(|byte| byte.is_ascii_lowercase()));
    let first = letters.next().map(|first| if is_word { first.to_ascii_uppercase() } else { first });
    let message = first.into_iter().chain(letters).collect::<String>() + ".";
    let lines = message.lines().chain(hint.iter().flat_map(|hint| hint.lines()));
    alert(lines.map(|line| html!("<p>{}</p>", with_code(line.trim()))).collect())
}
