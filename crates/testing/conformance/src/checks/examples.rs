//! Runs the commands of `examples/README.md` and the README's kcat commands as written, but against a broker on a free
//! port. Each example must print the output that its page shows.

use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    dev::Dev,
    ports,
    process::{self, Process, Signal},
    wait::wait_until,
};

use super::{Context, sql};
use crate::dependencies::{KCAT, UV};

const LIMIT: Duration = Duration::from_secs(600);

/// On a slow machine, an expired lock would add a delivery to the output.
const LONG_LOCKS: [&str; 2] =
    ["group.share.record.lock.duration.ms=600000", "group.share.max.record.lock.duration.ms=600000"];

pub fn run(cx: &mut Context) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let page = fs::read_to_string(root.join("examples/README.md"))?;
    let examples = Example::all(&page)?;
    cx.record("all are documented", all_are_documented(&root.join("examples"), &examples));

    let milena = sql::programs(cx)?;
    let mut dev = Dev::command(&milena, &cx.home.join("data"));
    dev.args(LONG_LOCKS.map(|config| format!("--override={config}"))).stderr(File::create(cx.home.join("node.log"))?);
    let dev = Dev::start(&mut dev)?;
    let shell = Shell::new(root, &milena, &cx.home)?;
    for example in &examples {
        cx.record(example.name, example.runs_twice(&shell, &dev.bootstrap_servers));
        cx.record(&format!("{} without a broker", example.name), example.reports_missing_broker(&shell));
    }
    cx.record("kcat", kcat(&shell, &dev.bootstrap_servers));
    Ok(())
}

/// A user's shell in the repository, with `milena`, `milena-lake` and `uv` installed.
struct Shell {
    root: PathBuf,
    path: OsString,
    uv_cache: PathBuf,
    logs: PathBuf,
}

impl Shell {
    fn new(root: PathBuf, milena: &Path, logs: &Path) -> Result<Self> {
        let (python, bin) = (UV.install()?, milena.parent().context("milena is in no directory")?);
        symlink(python.with_file_name("uv"), bin.join("uv"))?;
        let inherited = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([bin.to_owned()].into_iter().chain(env::split_paths(&inherited)))?;
        Ok(Self { root, path, uv_cache: testkit::cache::root()?.join("uv/cache"), logs: logs.to_owned() })
    }

    fn command(&self, line: &str, broker: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&self.root).env("PATH", &self.path).env("BOOTSTRAP_SERVER", broker);
        shell.env("UV_CACHE_DIR", &self.uv_cache).env("UV_PYTHON_DOWNLOADS", "never");
        shell.env("PYTHONUNBUFFERED", "1").env("PYTHONDONTWRITEBYTECODE", "1");
        shell
    }
}

/// A `console` block of the page.
struct Example<'a> {
    /// The script's file name.
    name: &'a str,
    command: &'a str,
    output: &'a str,
}

impl<'a> Example<'a> {
    fn all(page: &'a str) -> Result<Vec<Self>> {
        let parse = |rest: &'a str| {
            let (command, output) = rest.split_once("```")?.0.strip_prefix("$ ")?.split_once('\n')?;
            Some(Self { name: command.rsplit('/').next()?, command, output })
        };
        page.split("```console\n").skip(1).map(|rest| parse(rest).context("a console block has no command")).collect()
    }

    /// The second run must print the same at new offsets, which shows that the first one committed its work.
    fn runs_twice(&self, shell: &Shell, broker: &str) -> Result<String> {
        let first = self.run(shell, broker, Signal::INT)?;
        ensure!(sorted(&first) == sorted(self.output), "the output differs from the page: {first:?}");
        let second = self.run(shell, broker, Signal::TERM)?;
        let is_same = sorted(&without_offsets(&second)) == sorted(&without_offsets(&first));
        ensure!(is_same, "the second run's output differs: {second:?}");
        for line in second.lines().filter(|line| without_offsets(line) != *line) {
            ensure!(!first.contains(line), "the second run repeats {line:?}");
        }
        Ok(String::new())
    }

    /// Returns the standard output. An example that waits for Ctrl-C gets `signal` once it has printed enough lines.
    fn run(&self, shell: &Shell, broker: &str, signal: Signal) -> Result<String> {
        let [stdout, stderr] = ["out", "err"].map(|stream| shell.logs.join(format!("{}.{stream}", self.name)));
        let mut command = shell.command(&format!("exec {}", self.command), broker);
        command.stdin(Stdio::null()).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        let mut process = Process::spawn(&mut command)?;
        if self.output.contains("Ctrl-C") {
            let is_complete = |text: String| text.matches('\n').count() >= self.output.lines().count();
            let has_exited = wait_until(&format!("{} lacks lines", stdout.display()), LIMIT, || {
                let has_exited = !matches!(process.try_wait(), Ok(None));
                (has_exited || fs::read_to_string(&stdout).is_ok_and(is_complete)).then_some(has_exited)
            })?;
            ensure!(!has_exited, "it exited before the signal: {:?}", fs::read_to_string(&stderr)?);
            process.signal(signal);
        }
        let status = process::wait(&mut process, LIMIT)?.context("it does not exit")?;
        ensure!(status.success(), "{status}: {:?}", fs::read_to_string(&stderr)?);
        Ok(fs::read_to_string(&stdout)?)
    }

    fn reports_missing_broker(&self, shell: &Shell) -> Result<String> {
        let address = ports::free_address();
        let output = process::run(&mut shell.command(&format!("exec {}", self.command), &address), "", LIMIT)?;
        let is_clear =
            output.stderr.contains(&format!("No broker at {address}")) && !output.stderr.contains("Traceback");
        ensure!(is_clear && output.status.code() == Some(1), "{}: {}", output.status, output.tail());
        Ok(String::new())
    }
}

/// Lines from different partitions and consumers can come in any order.
fn sorted(output: &str) -> Vec<&str> {
    let mut lines: Vec<_> = output.lines().collect();
    lines.sort_unstable();
    lines
}

fn without_offsets(output: &str) -> String {
    let parts = output.split("offset ").map(|part| part.trim_start_matches(|char: char| char.is_ascii_digit()));
    parts.collect::<Vec<_>>().join("offset ")
}

/// A script that the page omits would never run.
fn all_are_documented(directory: &Path, examples: &[Example<'_>]) -> Result<String> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let is_script = fs::read_to_string(&path).is_ok_and(|text| text.contains("__main__"));
        let is_documented = examples.iter().any(|example| path.ends_with(example.name));
        ensure!(is_documented || !is_script, "the page has no command for {}", path.display());
    }
    Ok(format!("{} examples", examples.len()))
}

fn kcat(shell: &Shell, broker: &str) -> Result<String> {
    KCAT.install()?;
    let page = fs::read_to_string(shell.root.join("README.md"))?;
    let mut output = String::new();
    for line in page.lines().filter(|line| line.contains("kcat -b localhost:9092")) {
        let mut command = shell.command(&line.replace("localhost:9092", broker), broker);
        output += &process::run(&mut command, "", LIMIT)?.success().with_context(|| line.to_owned())?;
    }
    ensure!(output == "hello\n", "kcat printed {output:?}");
    Ok(String::new())
}
