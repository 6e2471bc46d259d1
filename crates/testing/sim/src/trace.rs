//! What happened in a run, line by line: to be read by people, and to be compared.

use std::{collections::VecDeque, fmt};

/// How many of the last lines a failure shows.
const SHOWN: usize = 60;

/// The lines of a run. All count into a digest, the last few are kept.
#[derive(Debug)]
pub(crate) struct Trace {
    digest: u64,
    last: VecDeque<String>,
    echo: bool,
    /// Precedes each line, if a run has several traces.
    pub(crate) label: &'static str,
}

impl Trace {
    /// No lines yet. With `echo` each is printed as it comes.
    #[must_use]
    pub(crate) fn new(echo: bool) -> Self {
        // The start and the prime of FNV-1a.
        Self { digest: 0xcbf2_9ce4_8422_2325, last: VecDeque::new(), echo, label: "" }
    }

    /// Adds a line.
    pub(crate) fn line(&mut self, at_ns: u64, line: fmt::Arguments<'_>) {
        let text = format!("{:>12.6} {}{line}", at_ns as f64 / 1e9, self.label);
        for byte in text.bytes() {
            self.digest = (self.digest ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        if self.echo {
            println!("{text}");
        }
        if self.last.len() == SHOWN {
            self.last.pop_front();
        }
        self.last.push_back(text);
    }

    /// Prints a line only with `echo`, because it is expensive to format. It is not part of the digest.
    pub(crate) fn detail(&self, at_ns: u64, line: fmt::Arguments<'_>) {
        if self.echo {
            println!("{:>12.6} {}{line}", at_ns as f64 / 1e9, self.label);
        }
    }

    /// A digest of all lines; equal for equal runs.
    #[must_use]
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The last lines.
    pub(crate) fn last(&self) -> impl Iterator<Item = &str> {
        self.last.iter().map(String::as_str)
    }
}
