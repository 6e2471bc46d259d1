//! What the log says, for rules about that.

use std::{
    fmt::{Debug, Write as _},
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use tracing::{
    Dispatch, Event, Metadata, Subscriber,
    field::Field,
    span::{Attributes, Id, Record},
};

struct Lines(Arc<Mutex<Vec<String>>>);

impl Subscriber for Lines {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn Debug| _ = write!(line, " {field}={value:?}"));
        self.0.lock().push(line);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The lines that this thread logs meanwhile: the level, and each field with its value.
pub(crate) fn logged(act: impl FnOnce()) -> Vec<String> {
    // With only one subscriber, `tracing` permanently disables a line if another thread reaches it first.
    static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Lines(Arc::default())));
    LazyLock::force(&SECOND);
    let lines = Arc::default();
    tracing::subscriber::with_default(Lines(Arc::clone(&lines)), act);
    std::mem::take(&mut *lines.lock())
}
