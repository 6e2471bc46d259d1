//! What `--check` learns from the files of the metadata log. Only a start may open the log itself.

use std::path::Path;

use broker::node::OpenError;
use metadata::config::ServerConfig;
use quorum::{check_levels, check_voters};
use server::runtime::StartError;
use storage::OsDisk;

use super::check::Findings;

/// Adds the error for changed voters or an unsupported feature level, and names what only a start checks.
pub(super) fn check(config: &ServerConfig, in_words: &dyn Fn(&StartError) -> String, found: &mut Findings) {
    let error = check_voters(&OsDisk, config).and_then(|()| check_levels(&OsDisk, config)).err();
    found.errors.extend(error.map(|error| in_words(&OpenError::Metadata(error).into())));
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
