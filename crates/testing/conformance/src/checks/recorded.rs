//! Does Milena read the requests of real clients correctly? Each request from the [recorder](crate::recorder) goes
//! through `milena wire decode` and back through `milena wire encode`, and must not change: this shows fields that we
//! misread or forget.
//!
//! A run against Apache Kafka saves one exchange for each client, API and version in a file of the repository, so that
//! a test of `protocol` can repeat the check without any client (`protocol/tests/recorded.rs`).

use std::{collections::BTreeMap, fmt::Write as _, fs, path::Path, process::Command, time::Duration};

use anyhow::{Context, Result, ensure};
use testkit::process;

use crate::recorder::{Exchange, Kind};

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// The preferred maximum length of a committed exchange. If all exchanges of a kind are longer, we take the shortest.
const COMMITTED_LEN: usize = 1_000;

/// Sends the requests through the binary `milena` and back.
///
/// # Errors
/// Fails if a request changes. The message shows the first ones.
pub(super) fn verify(milena: &Path, kept: &BTreeMap<Kind, Vec<Exchange>>) -> Result<String> {
    let mut sent: Vec<(&Kind, String)> =
        kept.iter().flat_map(|(kind, all)| all.iter().map(move |one| (kind, hex(&one.request)))).collect();
    let count = sent.len();
    let wire = |command: &str, lines: &[&str]| -> Result<Vec<String>> {
        let mut wire = Command::new(milena);
        wire.args(["wire", command, "--framed"]);
        let said = process::run(&mut wire, &(lines.join("\n") + "\n"), WAIT_TIMEOUT)?.success()?;
        let lines: Vec<String> = said.lines().map(str::to_owned).collect();
        ensure!(lines.len() == count, "{} results for {count} lines", lines.len());
        Ok(lines)
    };
    let decode = |sent: &[(&Kind, String)]| {
        wire("decode", &sent.iter().map(|(_, request)| request.as_str()).collect::<Vec<_>>())
    };
    let mut read = decode(&sent)?;
    let mut ignored = 0;
    for ((_, request), read) in sent.iter_mut().zip(&read) {
        if let Some(surplus) = surplus(read) {
            request.truncate(request.len() - 2 * surplus);
            ignored += 1;
        }
    }
    if ignored > 0 {
        read = decode(&sent)?;
    }
    let back = wire("encode", &read.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut wrong = String::new();
    let mut wrongs = 0;
    for (((kind, request), read), back) in sent.iter().zip(&read).zip(&back) {
        if request != back {
            wrongs += 1;
            if wrongs <= 3 {
                let _ = write!(wrong, "; {} sent {request}, read as {read:.300}, written as {back}", kind.0);
            }
        }
    }
    ensure!(wrongs == 0, "{wrongs} of {count} requests changed{wrong}");
    let ignored =
        if ignored > 0 { format!(", {ignored} of them without unused bytes at the end") } else { String::new() };
    Ok(format!("{count} requests of {} kinds unchanged{ignored}", kept.len()))
}

/// How many unused bytes follow the end of a request. librdkafka 2.16 writes the number of topics in a Metadata request
/// without topics in four bytes instead of one.
fn surplus(read: &str) -> Option<usize> {
    read.strip_prefix("error: unexpected trailing bytes: ")?.split(' ').next()?.parse().ok()
}

/// Updates the committed exchanges, one per line: `client TAB key TAB version TAB request TAB response`, both in hex.
/// Keeps the kinds that this run did not see.
///
/// # Errors
/// Fails if the file has another format or cannot be written.
pub(super) fn save(file: &Path, kept: &BTreeMap<Kind, Vec<Exchange>>) -> Result<()> {
    let mut lines = BTreeMap::new();
    for line in fs::read_to_string(file).unwrap_or_default().lines() {
        let mut fields = line.splitn(4, '\t');
        let mut next = || fields.next().with_context(|| format!("{}: invalid line {line:.80}", file.display()));
        lines.insert((next()?.to_owned(), next()?.parse()?, next()?.parse()?), next()?.to_owned());
    }
    for (kind, exchanges) in kept {
        let length = |exchange: &&Exchange| exchange.request.len() + exchange.response.len();
        let short = exchanges.iter().filter(|exchange| length(exchange) <= COMMITTED_LEN).max_by_key(length);
        let Some(one) = short.or_else(|| exchanges.iter().min_by_key(length)) else { continue };
        lines.insert(kind.clone(), format!("{}\t{}", hex(&one.request), hex(&one.response)));
    }
    let mut text = String::new();
    for ((client, key, version), exchange) in lines {
        let _ = writeln!(text, "{client}\t{key}\t{version}\t{exchange}");
    }
    fs::write(file, text).with_context(|| format!("writing {}", file.display()))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
