//! Follows `docs/getting-started.md` as a new user does, but on free ports.
//!
//! In the page's `console` blocks, a line that begins with `$` is a command, and the lines below it are its output, in
//! any order. `…` stands for text that the page leaves out.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    process::{Command, Stdio},
};

use testkit::wait::eventually_or;

use super::{MILENA, spawn};

const PAGE: &str = include_str!("../../../../docs/getting-started.md");

/// The commands of the page, each with the output that the page shows.
fn steps() -> impl Iterator<Item = (&'static str, &'static str)> {
    let blocks = PAGE.split("```console").skip(1).map(|rest| rest.split_once("\n```").unwrap().0);
    blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(|step| step.split_once('\n').unwrap_or((step, "")))
}

/// Whether `output` is what the page has `shown`, apart from spacing.
fn matches(shown: &str, output: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    if shown.contains('…') {
        return shown.split(['\n', '…']).all(|part| words(output).contains(&words(part)));
    }
    let [shown, output] = [shown, output].map(|text| {
        let mut lines = text.lines().map(words).collect::<Vec<_>>();
        lines.sort();
        lines
    });
    shown == output
}

/// A word of the line that begins with `start`, in what `milena dev` prints.
fn word<'a>(banner: &'a str, start: &str, index: usize) -> &'a str {
    let line = banner.lines().find(|line| line.trim_start().starts_with(start));
    line.and_then(|line| line.split_whitespace().nth(index)).unwrap_or_else(|| panic!("no {start} in {banner}"))
}

#[test]
fn the_commands_of_the_start_page_print_what_it_shows() {
    let home = tempfile::tempdir().unwrap();
    let start = |command: &str| {
        let mut milena = Command::new(MILENA);
        milena
            .args(command.split(' ').skip(1))
            .current_dir(home.path())
            .env("MILENA_LOG", "warn")
            .stdout(Stdio::piped());
        spawn(&mut milena)
    };
    let mut steps = steps();
    let (command, shown_banner) = steps.next().unwrap();
    let mut terminals = vec![start(&format!("{command} --port 0"))];
    let lines = BufReader::new(terminals[0].stdout.take().unwrap()).lines().map(Result::unwrap);
    let banner = lines.take_while(|line| !line.starts_with("Ctrl-C")).collect::<Vec<_>>().join("\n");
    let without_numbers = |text: &str| text.replace(char::is_numeric, "");
    assert!(matches(&without_numbers(shown_banner), &without_numbers(&banner)), "{banner}");

    let milena = format!("milena() {{ \"$MILENA\" \"$@\" -b {}; }}", word(&banner, "node 1", 2));
    let run = |command: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{milena}\n{command}")]).env("MILENA", MILENA).current_dir(home.path());
        let output = shell.output().unwrap();
        assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    for (command, shown) in steps {
        if command.starts_with("milena server") {
            terminals.push(start(command));
        } else if let Some(pid) = command.strip_prefix("kill -9 ") {
            assert_eq!(pid, word(shown_banner, "node 3", 4));
            run(&format!("kill -9 {}", word(&banner, "node 3", 4)));
        } else if command.contains(" describe") {
            // The cluster may still be catching up.
            let explain = || format!("{command} printed\n{}\nbut the page shows\n{shown}", run(command));
            eventually_or(explain, || matches(shown, &run(command)).then_some(()));
        } else {
            let output = run(command);
            assert!(matches(shown, &output), "{command} printed\n{output}\nbut the page shows\n{shown}");
        }
    }
    assert_eq!(terminals.len(), 2, "the page starts the node again");

    let port = word(&banner, "console", 1).rsplit(':').next().unwrap();
    for link in PAGE.split(['(', ')', '<', '>']).filter_map(|text| text.strip_prefix("http://localhost:8081/")) {
        let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
        write!(stream, "GET /{link} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{link}: {response}");
    }
}
