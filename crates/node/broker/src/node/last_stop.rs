//! Says in the log how the last run of this node has ended.

use replica_manager::LogDirs;
use server_common::logging::STATE;

/// `has_run` tells a crash from the first start: neither leaves the mark of a clean shutdown.
pub(super) fn log(dirs: &LogDirs, has_run: bool) {
    let unclean = dirs.all().filter(|dir| dir.log_dir.clean_shutdown().is_none());
    let unclean = unclean.map(|dir| dir.name.as_str()).collect::<Vec<_>>();
    let epochs = dirs.online().filter_map(|dir| Some(dir.log_dir.clean_shutdown()?.broker_epoch)).collect::<Vec<_>>();
    if unclean.is_empty() && epochs.windows(2).any(|pair| pair[0] != pair[1]) {
        tracing::warn!(
            target: STATE,
            "some log directories were not in use at the last shutdown; treating it as an unclean shutdown"
        );
    } else if unclean.is_empty() {
        tracing::info!(target: STATE, "the last shutdown was clean");
    } else if unclean.len() < dirs.all().count() {
        let dirs = unclean.join(", ");
        tracing::warn!(target: STATE, dirs, "some log directories are new or were not closed at the last shutdown");
    } else if has_run {
        tracing::warn!(target: STATE, "recovering logs after an unclean shutdown");
    } else {
        tracing::info!(target: STATE, "this is the first startup with these log directories");
    }
}
