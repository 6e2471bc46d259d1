//! Lets clients change the filter of the log while the node runs.

use std::sync::OnceLock;

use broker::{
    loggers::{AUTHORIZER, Filter, REQUESTS},
    node::Node,
};
use tracing::Level;
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    reload::{Handle, Layer},
};

static LEVELS: OnceLock<Levels> = OnceLock::new();

#[derive(Clone)]
struct Levels {
    at_start: Targets,
    handle: Handle<Targets, Registry>,
}

/// These two would write lines for each request, so a level for all does not reach them.
fn quiet(filter: Targets) -> Targets {
    let is_named = |name: &str| filter.iter().any(|(target, _)| name.starts_with(target));
    let unnamed = [AUTHORIZER, REQUESTS].into_iter().filter(|name| !is_named(name)).collect::<Vec<_>>();
    let level = filter.default_level().unwrap_or(LevelFilter::OFF).min(LevelFilter::INFO);
    filter.with_targets(unnamed.into_iter().map(|name| (name, level)))
}

/// The filter of the start, as a layer that [`attach`] can change.
pub(super) fn changeable(at_start: Targets) -> Layer<Targets, Registry> {
    let (layer, handle) = Layer::new(quiet(at_start.clone()));
    _ = LEVELS.set(Levels { at_start, handle });
    layer
}

pub(super) fn attach(node: &Node) {
    if let Some(levels) = LEVELS.get() {
        _ = node.loggers.filter.set(Box::new(levels.clone()));
    }
}

impl Filter for Levels {
    fn change(&self, root: Option<LevelFilter>, targets: &[(&str, LevelFilter)]) {
        let filter = self.at_start.clone().with_targets(targets.iter().copied());
        _ = self.handle.reload(quiet(root.into_iter().fold(filter, Targets::with_default)));
    }

    fn level_of(&self, target: &str) -> LevelFilter {
        let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        let find = |filter: &Targets| levels.into_iter().find(|level| filter.would_enable(target, level));
        self.handle.with_current(find).ok().flatten().into()
    }
}
