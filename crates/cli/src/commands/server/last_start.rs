//! What `--check` learns from the files beside the metadata log. Only a start may open the log itself.

use std::path::{Path, PathBuf};

use broker::{node::OpenError, quorum::LoadError};
use metadata::config::ServerConfig;
use server::runtime::StartError;
use tools::small_file;

use super::check::Findings;

/// Adds the error for a changed list of voters, in the words of `in_words`, and names what only a start checks.
pub(super) fn check(config: &ServerConfig, in_words: &dyn Fn(&StartError) -> String, found: &mut Findings) {
    found.errors.extend(other_voters(config).map(|error| in_words(&OpenError::Metadata(error).into())));
    if file(config, "quorum-state").exists() {
        found.notes.push("only a start reads the logs, and may refuse damaged files or dynamic configs".into());
    }
    if config.remote_storage.is_some() {
        found.notes.push("--check does not open the remote store".into());
    }
}

fn file(config: &ServerConfig, name: &str) -> PathBuf {
    Path::new(&config.metadata_log_dir).join("__cluster_metadata-0").join(name)
}

/// The refusal of [`broker::quorum::load`] if the voters differ from those of the last start.
fn other_voters(config: &ServerConfig) -> Option<LoadError> {
    let state = small_file::read(&file(config, "quorum-state")).unwrap_or_default();
    // With kraft.version 1, the log names the voters. The file shows that version from the next election on.
    let is_dynamic = serde_json::from_slice::<serde_json::Value>(&state).is_ok_and(|state| state["data_version"] == 1);
    let file = file(config, "milena.voters");
    let bytes = small_file::read(&file).ok().filter(|_| config.roles.controller && !is_dynamic)?;
    let before: Vec<i32> = String::from_utf8_lossy(&bytes).split_whitespace().flat_map(str::parse).collect();
    let mut now: Vec<i32> = config.quorum_voters.iter().map(|voter| voter.id).collect();
    now.sort_unstable();
    let differs = !before.is_empty() && !now.is_empty() && before != now;
    differs.then_some(LoadError::OtherVoters { file, lists: [before, now] })
}
