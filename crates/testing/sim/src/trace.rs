//! The events of a run. They are formatted only in a replay, which yields the same run.

use std::{
    fmt,
    io::{self, Write},
};

use crate::random::{FNV_OFFSET, mix};

#[derive(Debug)]
pub(crate) struct Trace {
    digest: u64,
    /// Precedes each printed line. `None` prints nothing.
    label: Option<&'static str>,
}

impl Trace {
    pub(crate) fn new(label: Option<&'static str>) -> Self {
        Self { digest: FNV_OFFSET, label }
    }

    pub(crate) fn line(&mut self, at_ns: u64, line: fmt::Arguments<'_>) {
        self.digest = mix(self.digest, at_ns);
        if let Some(label) = self.label
            && writeln!(io::stdout(), "{:>12.6} {label}{line}", at_ns as f64 / 1e9).is_err()
        {
            // The reader, such as `head`, has gone. A panic would be reported as a failure of the seed.
            std::process::exit(1);
        }
    }

    /// Makes the digest depend on a frame.
    pub(crate) fn frame(&mut self, frame: &[u8]) {
        self.digest = mix(self.digest, frame.len() as u64);
    }

    /// A hash of the times of all events, and of the sizes of all frames.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }
}
