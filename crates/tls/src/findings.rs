//! What only a node itself can find out: which other nodes it cannot connect to, and what its directories and logs
//! lack.
//!
//! Open connections and open files go on working, so the metadata show none of this. The line travels with the reports
//! on certificates, in [`CONFIG`](crate::expiry::CONFIG).

use std::{collections::BTreeMap, fmt};

/// The first field of its line.
const TAG: &str = "findings";

/// How many failures of a node have their reason in the line. A config has room for 32 KiB, and for several nodes.
const REASONS_MAX: usize = 10;

/// How much of the line the flawed logs may take.
const LOGS_BYTES_MAX: usize = 4 << 10;

/// What stands for the reason of the others.
const IN_THE_LOG: &str = "the reason is in the log";

/// Where a new connection fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// One of the nodes refuses the other in the handshake.
    Tls,
    Login,
    /// The other node does not answer, although the metadata call it up.
    Network,
}

impl Step {
    fn parse(key: &str) -> Option<Self> {
        [Self::Tls, Self::Login, Self::Network].into_iter().find(|one| one.key() == key)
    }

    fn key(self) -> &'static str {
        match self {
            Self::Tls => "tls",
            Self::Login => "login",
            Self::Network => "network",
        }
    }
}

/// The last attempt to connect to another node, which has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The `node.id` of the other node.
    pub to: i32,
    /// Whether it was meant as a controller, and not as a broker.
    pub is_to_controller: bool,
    pub listener: String,
    pub step: Step,
    pub reason: String,
}

impl Failure {
    /// Whether the certificate of the other node is not for the host by which it is known.
    #[must_use]
    pub fn is_for_other_host(&self) -> bool {
        self.step == Step::Tls && crate::explain::is_other_host(&self.reason)
    }

    fn role(&self) -> &'static str {
        if self.is_to_controller { "controller" } else { "broker" }
    }
}

/// A log that is open, but lacks records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlawedLog {
    pub topic: String,
    pub partition: i32,
    pub flaw: Flaw,
}

/// What is wrong with an open log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Flaw {
    Damaged {
        first: i64,
        /// The offset after the last damaged one.
        end: i64,
        /// Whether the remote store has all of these offsets.
        is_copied: bool,
    },
    /// Some of its older segments are gone.
    Missing {
        first: i64,
        /// The offset after the last missing one.
        end: i64,
        /// Whether the log begins behind them, because they were gone when it was opened.
        is_skipped: bool,
        /// Whether the remote store has all of these offsets.
        is_copied: bool,
    },
    /// Its active segment is gone, and perhaps the others.
    Deleted {
        /// Where the active segment begins, if earlier ones are gone too. These are open only during a read.
        open_from: Option<i64>,
    },
    /// Its directory or one of its files is there, but cannot be opened.
    Unusable,
}

impl FlawedLog {
    /// Whether its segments are gone.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        matches!(self.flaw, Flaw::Deleted { .. })
    }
}

/// What a node has found in its last round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// `node.id`.
    pub node: i32,
    /// How long ago the look at its directories began, at most.
    pub age_ms: u64,
    /// The directories in use whose `meta.properties` is gone.
    pub lost_dirs: Vec<String>,
    /// A file of its directories or its metadata log that it could not open, and why.
    pub obstacle: Option<String>,
    /// The directories whose disks have more space than their free inodes let it use, with the number of these.
    pub few_inodes: Vec<(String, u64)>,
    pub failures: Vec<Failure>,
    pub flawed_logs: Vec<FlawedLog>,
    /// How many others did not fit into the line.
    pub more_flawed_logs: usize,
    /// Whether some logs may be flawed without its knowledge, because it has not checked them since its start.
    pub has_unchecked_logs: bool,
}

impl Findings {
    /// Reads a line as [`Display`](fmt::Display) writes it. Later releases may add kinds of fields.
    #[must_use]
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.strip_prefix(TAG)?.strip_prefix('\t')?.split('\t');
        let (node, age_ms) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let mut found = Self { node, age_ms, ..Self::default() };
        fields.for_each(|field| _ = found.add(field));
        Some(found)
    }

    fn add(&mut self, field: &str) -> Option<()> {
        match field.split_once(' ')? {
            ("lost", dir) => self.lost_dirs.push(dir.to_owned()),
            ("obstacle", text) => self.obstacle = Some(text.to_owned()),
            ("inodes", rest) => {
                let (count, dir) = rest.split_once(' ')?;
                self.few_inodes.push((dir.to_owned(), count.parse().ok()?));
            }
            (kind @ ("damaged" | "copied" | "missing" | "skipped" | "stored" | "deleted" | "unusable"), rest) => {
                let mut words = rest.split(' ');
                let (topic, partition) = (words.next()?.to_owned(), words.next()?.parse().ok()?);
                let mut offset = || words.next()?.parse().ok();
                let flaw = match kind {
                    "deleted" => Flaw::Deleted { open_from: offset() },
                    "unusable" => Flaw::Unusable,
                    "missing" | "skipped" | "stored" => {
                        let (is_skipped, is_copied) = (kind == "skipped", kind == "stored");
                        Flaw::Missing { first: offset()?, end: offset()?, is_skipped, is_copied }
                    }
                    _ => Flaw::Damaged { first: offset()?, end: offset()?, is_copied: kind == "copied" },
                };
                self.flawed_logs.push(FlawedLog { topic, partition, flaw });
            }
            ("unchecked", "logs") => self.has_unchecked_logs = true,
            ("flawed", count) => self.more_flawed_logs = count.parse().ok()?,
            (role @ ("broker" | "controller"), rest) => {
                let mut words = rest.splitn(4, ' ');
                let (to, step) = (words.next()?.parse().ok()?, Step::parse(words.next()?)?);
                let (listener, reason) = (words.next()?.to_owned(), words.next()?.to_owned());
                self.failures.push(Failure { to, is_to_controller: role == "controller", listener, step, reason });
            }
            ("more", rest) => {
                let mut words = rest.splitn(4, ' ');
                let (is_to_controller, step) = (words.next()? == "controller", Step::parse(words.next()?)?);
                let (ids, listener) = (words.next()?, words.next()?);
                for to in ids.split(',') {
                    let (to, listener, reason) = (to.parse().ok()?, listener.to_owned(), IN_THE_LOG.to_owned());
                    self.failures.push(Failure { to, is_to_controller, listener, step, reason });
                }
            }
            _ => {}
        }
        Some(())
    }
}

/// One line, with tabs between its fields.
impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plain = |text: &str| text.replace(char::is_control, "\u{fffd}");
        write!(f, "{TAG}\t{}\t{}", self.node, self.age_ms)?;
        for dir in &self.lost_dirs {
            write!(f, "\tlost {}", plain(dir))?;
        }
        if let Some(obstacle) = &self.obstacle {
            write!(f, "\tobstacle {}", plain(obstacle))?;
        }
        for (dir, count) in &self.few_inodes {
            write!(f, "\tinodes {count} {}", plain(dir))?;
        }
        let (mut bytes, mut left_out) = (0, self.more_flawed_logs);
        for FlawedLog { topic, partition, flaw } in &self.flawed_logs {
            let (kind, offsets) = match flaw {
                Flaw::Damaged { first, end, is_copied: true } => ("copied", format!(" {first} {end}")),
                Flaw::Damaged { first, end, .. } => ("damaged", format!(" {first} {end}")),
                Flaw::Missing { first, end, is_skipped: true, .. } => ("skipped", format!(" {first} {end}")),
                Flaw::Missing { first, end, is_copied: true, .. } => ("stored", format!(" {first} {end}")),
                Flaw::Missing { first, end, .. } => ("missing", format!(" {first} {end}")),
                Flaw::Deleted { open_from } => ("deleted", open_from.map(|at| format!(" {at}")).unwrap_or_default()),
                Flaw::Unusable => ("unusable", String::new()),
            };
            let field = format!("\t{kind} {} {partition}{offsets}", plain(topic));
            bytes += field.len();
            if bytes <= LOGS_BYTES_MAX {
                f.write_str(&field)?;
            } else {
                left_out += 1;
            }
        }
        if left_out > 0 {
            write!(f, "\tflawed {left_out}")?;
        }
        if self.has_unchecked_logs {
            f.write_str("\tunchecked logs")?;
        }
        let mut more = BTreeMap::<_, Vec<String>>::new();
        for (index, failure) in self.failures.iter().enumerate() {
            let (Failure { to, listener, step, reason, .. }, role) = (failure, failure.role());
            if index < REASONS_MAX {
                write!(f, "\t{role} {to} {} {} {}", step.key(), plain(listener), plain(reason))?;
            } else {
                more.entry((role, step.key(), listener)).or_default().push(to.to_string());
            }
        }
        for ((role, step, listener), ids) in more {
            write!(f, "\tmore {role} {step} {} {}", ids.join(","), plain(listener))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Failure, Findings, Flaw, FlawedLog, Step};

    #[test]
    fn a_short_line_counts_the_flawed_logs_that_it_cannot_name() {
        let damaged = [true, false].map(|is_copied| Flaw::Damaged { first: 5, end: 9, is_copied });
        let missing = [(true, false), (false, true), (false, false)].map(|(is_skipped, is_copied)| Flaw::Missing {
            first: 5,
            end: 9,
            is_skipped,
            is_copied,
        });
        let deleted = [None, Some(7)].map(|open_from| Flaw::Deleted { open_from });
        let flaws = [&damaged[..], &missing, &deleted].concat();
        let log = |at| FlawedLog { topic: "t".to_owned(), partition: at, flaw: flaws[at as usize % 7] };
        let flawed_logs = (0..10_000).map(log).collect();
        let found = Findings { flawed_logs, has_unchecked_logs: true, ..Findings::default() };
        let line = found.to_string();
        assert!(line.len() < 8 << 10, "{}", line.len());
        let read = Findings::parse(&Findings::parse(&line).unwrap().to_string()).unwrap();
        assert_eq!(read.flawed_logs[..100], found.flawed_logs[..100]);
        assert_eq!(read.flawed_logs.len() + read.more_flawed_logs, 10_000);
        assert!(read.has_unchecked_logs);
    }

    #[test]
    fn a_short_line_has_all_failures_of_a_large_cluster() {
        let failure = |to| Failure {
            to,
            is_to_controller: to >= 995,
            listener: "NODES".to_owned(),
            step: if to % 2 == 0 { Step::Login } else { Step::Network },
            reason: format!("{to:300}"),
        };
        let found = Findings { failures: (0..1000).map(failure).collect(), ..Findings::default() };
        let line = found.to_string();
        assert!(line.len() < 8 << 10, "{}", line.len());
        // A broker passes on the line of a controller.
        let mut read = Findings::parse(&Findings::parse(&line).unwrap().to_string()).unwrap().failures;
        read.sort_by_key(|one| one.to);
        assert_eq!(read[0], found.failures[0]);
        let bare = |all: Vec<Failure>| all.into_iter().map(|one| Failure { reason: String::new(), ..one });
        assert!(bare(read).eq(bare(found.failures)));
    }
}
