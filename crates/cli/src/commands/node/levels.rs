//! Lets clients change the filter of the log while the node runs.

use std::sync::OnceLock;

use broker::{loggers::Filter, node::Node};
use tracing::Level;
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    reload::{Handle, Layer},
};

use super::filter::Directives;

static LEVELS: OnceLock<Levels> = OnceLock::new();

#[derive(Clone)]
struct Levels {
    at_start: Directives,
    handle: Handle<Targets, Registry>,
}

/// The filter of the start, as a layer that [`attach`] can change.
pub(super) fn changeable(at_start: Directives) -> Layer<Targets, Registry> {
    let (layer, handle) = Layer::new(at_start.to_filter());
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
        let mut directives = self.at_start.clone();
        directives.default = root.or(directives.default);
        directives.runtime.extend(targets.iter().map(|(target, level)| ((*target).to_owned(), *level)));
        _ = self.handle.reload(directives.to_filter());
    }

    fn level_of(&self, target: &str) -> LevelFilter {
        let levels = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        let find = |filter: &Targets| levels.into_iter().find(|level| filter.would_enable(target, level));
        self.handle.with_current(find).ok().flatten().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_set_at_runtime_reaches_the_same_lines_as_at_startup() {
        let at_start = Directives::parse("off");
        let (_layer, handle) = Layer::new(at_start.to_filter());
        let (levels, moved) = (Levels { at_start, handle }, "milena_broker::replicas::checks::meta_properties");
        levels.change(None, &[("milena_server::net", LevelFilter::DEBUG)]);
        assert_eq!(levels.level_of(moved), LevelFilter::DEBUG);
        levels.change(None, &[]);
        assert_eq!(levels.level_of(moved), LevelFilter::OFF);
    }

    #[test]
    fn a_level_set_at_runtime_overrides_no_other_logger() {
        let at_start = Directives::parse("info");
        let (_layer, handle) = Layer::new(at_start.to_filter());
        let levels = Levels { at_start, handle };
        let (error, debug) = (LevelFilter::ERROR, LevelFilter::DEBUG);
        levels.change(None, &[("milena_broker", error), ("milena_broker::replicas", debug)]);
        assert_eq!(levels.level_of("milena_broker::replicas::checks::logs"), debug);
        assert_eq!(levels.level_of("milena_server"), LevelFilter::INFO);
        levels.change(None, &[("milena_broker::controller", error)]);
        assert_eq!(levels.level_of("milena_broker::state"), LevelFilter::INFO);
    }
}
