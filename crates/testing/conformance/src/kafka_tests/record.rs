//! `suites/kafka-tests/results.tsv`: what is known of each test. One line each: class, method and result, where the
//! method `*` stands for those of the class that have no line of their own, because they have not been run.
//!
//! A result is `pass`, `slow` (it passes, but takes longer than [`QUICK`]), `leaks threads` (it passes, but at times
//! reports threads that it has left in its own JVM), `jvm` (it needs a broker in its own JVM), or the
//! [capability](CAPABILITIES) that Milena lacks. Lines of the last kind are added by hand, except where the line `*` of
//! a class has said before that it lacks something: a run then gives each of its tests a line of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{
    jars::Test,
    jvm::{Name, Seen},
};

/// Tests that take longer do not take part in samples.
const QUICK: Duration = Duration::from_secs(3);

/// Why a test fails or has not been run: the word in the file, and what it means.
pub(super) const CAPABILITIES: &[(&str, &str)] = &[
    ("not run", "These classes have not been run yet"),
    ("log levels", "This test expects its own JVM's log level, ERROR, but a node defaults to INFO"),
    (
        "damaged records",
        "Intentional: consumers get an error for corrupt records, see [differences](kafka-differences.md)",
    ),
    ("configs of Milena", "Intentional: these tests expect only Kafka's configs, and Milena has some of its own"),
    ("unknown listeners", "Intentional: these tests set TLS configs for a listener that does not exist"),
    ("wording", "Intentional: these tests compare an error message verbatim, or rely on the order of a list"),
    (
        "new topics",
        "Intentional: these tests expect a topic to be unknown while it is created, see \
         [differences](kafka-differences.md)",
    ),
    (
        "patterns",
        "Intentional: these tests expect that a consumer group with a pattern gets no partitions in its first heartbeat",
    ),
    (
        "last known replicas",
        "Intentional: these tests expect only the last leader in `LastKnownELR`, but Milena waits for every replica \
         that was in sync",
    ),
    (
        "previous release",
        "These client tests are from the previous release, and do not work with the current libraries",
    ),
    ("unexplained", "Something else, which we have not examined yet"),
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Known {
    Pass,
    Slow,
    LeaksThreads,
    Jvm,
    /// An index into [`CAPABILITIES`].
    Lacks(usize),
}

impl Known {
    /// The word in the file.
    pub(super) fn word(self) -> &'static str {
        match self {
            Known::Pass => "pass",
            Known::Slow => "slow",
            Known::LeaksThreads => "leaks threads",
            Known::Jvm => "jvm",
            Known::Lacks(capability) => CAPABILITIES[capability].0,
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Record(pub(super) BTreeMap<Name, Known>);

fn path() -> PathBuf {
    super::home().join("results.tsv")
}

impl Record {
    pub(super) fn read() -> Result<Record> {
        Record::parse(&fs::read_to_string(path())?).with_context(|| format!("reading {}", path().display()))
    }

    fn parse(text: &str) -> Result<Record> {
        let mut lines = BTreeMap::new();
        for line in text.lines() {
            let fields: Vec<&str> = line.split('\t').collect();
            let [class, method, word] = fields[..] else { anyhow::bail!("a line has three fields, not: {line}") };
            let known = match word {
                "pass" => Known::Pass,
                "slow" => Known::Slow,
                "leaks threads" => Known::LeaksThreads,
                "jvm" => Known::Jvm,
                _ => {
                    let lacking = CAPABILITIES.iter().position(|(name, _)| *name == word);
                    Known::Lacks(lacking.with_context(|| format!("no capability has the name {word:?}: {line}"))?)
                }
            };
            ensure!(
                lines.insert((class.to_owned(), method.to_owned()), known).is_none(),
                "a test is there twice: {line}"
            );
        }
        Ok(Record(lines))
    }

    pub(super) fn write(&self) -> Result<()> {
        let mut text = String::new();
        for ((class, method), known) in &self.0 {
            writeln!(text, "{class}\t{method}\t{}", known.word())?;
        }
        fs::write(path(), text).with_context(|| format!("writing {}", path().display()))
    }

    /// What is known of a test, by its own line or by that of its class.
    pub(super) fn known(&self, (class, method): &Name) -> Option<Known> {
        let any = || self.0.get(&(class.clone(), "*".to_owned()));
        self.0.get(&(class.clone(), method.clone())).or_else(any).copied()
    }

    /// What is wrong with the record after a run, one sentence for each test.
    pub(super) fn differences(&self, run: &BTreeMap<Name, Seen>) -> Vec<String> {
        let mut differences = Vec::new();
        for (name, seen) in run {
            let test = format!("{}#{}", name.0, name.1);
            match (seen, self.known(name)) {
                (Seen::Passed(_), Some(Known::Lacks(capability))) => {
                    differences.push(format!("{test} passes, but is listed as lacking {}", CAPABILITIES[capability].0));
                }
                (Seen::Failed(_), Some(Known::Lacks(_))) => {}
                (Seen::Failed(why), Some(Known::LeaksThreads)) if why.contains("Thread leak detected") => {}
                (Seen::Failed(why), _) => differences.push(format!("{test} fails and is not listed: {why}")),
                (Seen::Inside(why), Some(Known::Pass | Known::Slow | Known::LeaksThreads)) => {
                    differences.push(format!("{test} did not run, but is listed as passing: {why}"));
                }
                _ => {}
            }
        }
        differences
    }

    /// Takes over what passes and what cannot run. A failure changes nothing, but tells apart what is known of its
    /// class. Once each of `tests` that belongs to a class has its line, that of the class goes. So do the lines of
    /// tests that are not among `tests`.
    pub(super) fn take(&mut self, run: &BTreeMap<Name, Seen>, tests: &[Test]) {
        for (name, seen) in run {
            let now = match (seen, self.0.get(name)) {
                (_, Some(Known::Pass | Known::Slow | Known::LeaksThreads)) | (Seen::Failed(_), Some(_)) => continue,
                (Seen::Failed(_), None) => match self.known(name) {
                    Some(of_class) => of_class,
                    None => continue,
                },
                (Seen::Passed(time), _) => {
                    if *time > QUICK {
                        Known::Slow
                    } else {
                        Known::Pass
                    }
                }
                (Seen::Inside(_), _) => Known::Jvm,
            };
            self.0.insert(name.clone(), now);
        }
        let existing: BTreeSet<(&str, &str)> = tests.iter().map(|test| (&*test.class, &*test.method)).collect();
        self.0.retain(|(class, method), _| method == "*" || existing.contains(&(class, method)));
        let has_line = |test: &Test| self.0.contains_key(&(test.class.clone(), test.method.clone()));
        let open: BTreeSet<&str> = tests.iter().filter(|test| !has_line(test)).map(|test| &*test.class).collect();
        let classes = run.keys().map(|(class, _)| class).filter(|class| !open.contains(&***class));
        for class in classes.cloned().collect::<BTreeSet<_>>() {
            self.0.remove(&(class, "*".to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(results: &[(&str, Seen)]) -> BTreeMap<Name, Seen> {
        results.iter().map(|(method, seen)| (("Test".to_owned(), (*method).to_owned()), seen.clone())).collect()
    }

    const TIME: Duration = Duration::from_secs(1);

    #[test]
    fn the_list_of_failures_can_only_shrink() {
        let mut record = Record::parse("Test\t*\tnot run\nTest\tgood\tpass\nTest\tbad\twording\n").unwrap();
        let expected = [
            ("good", Seen::Passed(TIME)),
            ("bad", Seen::Failed("no".into())),
            ("another", Seen::Failed("no".into())),
            ("inside", Seen::Inside("metrics".into())),
        ];
        assert_eq!(record.differences(&run(&expected)), Vec::<String>::new());

        let surprises =
            run(&[("good", Seen::Failed("no".into())), ("bad", Seen::Passed(TIME)), ("third", Seen::Passed(TIME))]);
        assert_eq!(
            record.differences(&surprises),
            [
                "Test#bad passes, but is listed as lacking wording",
                "Test#good fails and is not listed: no",
                "Test#third passes, but is listed as lacking not run"
            ]
        );
        let tests = |methods: &[&str]| {
            let test = |method: &&str| Test {
                class: "Test".to_owned(),
                method: (*method).to_owned(),
                brokers: 1,
                selector: String::new(),
            };
            methods.iter().map(test).collect::<Vec<_>>()
        };
        record.take(&surprises, &tests(&["good", "bad", "third", "another"]));
        assert_eq!(record.differences(&surprises), ["Test#good fails and is not listed: no"]);
        assert!(record.0.contains_key(&("Test".to_owned(), "*".to_owned())), "nobody has tried the other");
        record.take(&run(&expected), &tests(&["good", "bad", "third", "another", "inside"]));
        let lines = record.0.iter().map(|((_, method), known)| (&**method, known.word())).collect::<Vec<_>>();
        let all = [("another", "not run"), ("bad", "pass"), ("good", "pass"), ("inside", "jvm"), ("third", "pass")];
        assert_eq!(lines, all);
        record.take(&run(&[]), &tests(&["good"]));
        assert_eq!(record, Record::parse("Test\tgood\tpass\n").unwrap(), "Kafka has removed the other tests");
    }

    #[test]
    fn a_test_that_leaks_threads_may_fail_only_for_that() {
        let record = Record::parse("Test\tleaky\tleaks threads\n").unwrap();
        let differences = |why: &str| record.differences(&run(&[("leaky", Seen::Failed(why.into()))])).len();
        assert_eq!((differences("AssertionFailedError: Thread leak detected: a"), differences("no leader")), (0, 1));
    }

    #[test]
    fn a_failure_in_a_class_without_a_line_is_a_difference() {
        let record = Record::parse("").unwrap();
        assert_eq!(record.differences(&run(&[("new", Seen::Failed("no".into()))])).len(), 1);
        assert!(Record::parse("Test\tbad\tmagic\n").is_err());
    }
}
