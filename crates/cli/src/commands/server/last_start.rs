//! What `--check` learns from the files beside the metadata log. Only a start may open the log itself.

use std::path::Path;

use broker::node::OpenError;
use metadata::config::ServerConfig;
use quorum::check_voters;
use server::runtime::StartError;
use storage::OsDisk;

use super::check::Findings;

/// Adds the error for a changed list of voters, in the words of `in_words`, and names what only a start checks.
pub(super) fn check(config: &ServerConfig, in_words: &dyn Fn(&StartError) -> String, found: &mut Findings) {
    found.errors.extend(check_voters(&OsDisk, config).err().map(|error| in_words(&OpenError::Metadata(error).into())));
    let dir = Path::new(&config.metadata_log_dir);
    if ["__cluster_metadata-0/quorum-state", storage::manifest::FILE_NAME].iter().any(|name| dir.join(name).exists()) {
        found.notes.push(
            "--check does not read the logs; startup may still reject corrupt files or invalid dynamic configs".into(),
        );
    }
    if config.remote_storage.is_some() {
        found.notes.push("--check does not access remote storage".into());
    }
}
