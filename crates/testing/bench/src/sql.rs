//! What SQL and tables cost. The baseline of a whole scan is what people do today: `kcat` into DuckDB. Each
//! other figure is compared with the same query on an easier topic. Times include the start of the programs, and CPU
//! that of the node.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, ensure};
use conformance::dependencies::{Dependency, Source};
use protocol::{
    records::{BatchBuilder, Compression},
    types::Timestamp,
};
use testkit::{process, wait::wait_until};

use crate::{
    dev::Dev,
    pairs::{self, Aim, Line, Rounds, Side},
    system::Launch,
    usage::children_cpu_seconds,
};

const DUCKDB: &str = "duckdb-cli==2.0.1";
const COUNTRIES: [&str; 8] = ["BR", "DE", "FR", "IN", "JP", "NG", "PL", "US"];
const BATCH: u64 = 250;
/// Records are a tenth of a second apart, so the last minute has 600.
const STEP_MS: i64 = 100;
const LOOKUPS: u64 = 300;

pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64) -> Result<()> {
    ensure!(process::succeeds("kcat", &["-V"]), "the row sql needs kcat");
    let python = Dependency::new("duckdb-cli", Source::Pip(DUCKDB)).install()?;
    for launch in launches {
        let Some(binary) = launch.product().binary().map(ToOwned::to_owned) else { continue };
        ensure!(
            binary.with_file_name("milena-lake").exists(),
            "build milena-lake: cargo build --profile dist -p milena-lake"
        );
        let often =
            ["remote.log.manager.task.interval.ms", "log.retention.check.interval.ms", "log.initial.task.delay.ms"];
        let often = often.map(|name| format!("--override={name}=500"));
        let dev = Dev::start_with(&binary, &launch.new_home(), &["--remote=store", &often[0], &often[1], &often[2]])?;
        let count = volume / order(1_000_000).len() as u64;
        let mut lines = scans(&dev, &own_program(&python)?, rounds, count)?;
        lines.extend(tables(&dev, &own_program(&python)?, rounds, count)?);
        lines.extend(short_queries(&dev, rounds, count)?);
        lines.push(lookups(&dev, rounds)?);
        pairs::print(&format!("SQL and tables of {}", launch.name), &lines);
    }
    Ok(())
}

/// DuckDB's program itself, without the start of the Python in front of it.
fn own_program(python: &Path) -> Result<String> {
    let find = "import duckdb_cli, pathlib; print(pathlib.Path(duckdb_cli.__file__).with_name('duckdb'))";
    let found = process::run(Command::new(python).args(["-c", find]), "", Duration::from_secs(60))?.success()?;
    Ok(found.trim().to_owned())
}

/// The index of its country, and its amount.
fn figures(number: u64) -> (usize, u64) {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    (mixed as usize % COUNTRIES.len(), mixed / 8 % 500)
}

fn order(number: u64) -> String {
    let ((country, amount), customer) = (figures(number), number % 50_000);
    format!(
        r#"{{"orderId":{number},"country":"{}","amount":{amount},"paid":true,"customer":{{"id":"c{customer}","name":"Customer {customer}","address":{{"city":"City {}","zip":"{:05}"}}}},"items":[{{"sku":"sku-{}","count":1,"price":{amount}.5}}],"note":"Please leave it at the door"}}"#,
        COUNTRIES[country],
        customer % 300,
        customer * 2,
        number % 1000,
    )
}

/// Writes orders whose last is of now. Each has a key of its own.
fn fill(dev: &Dev, name: &str, partitions: i32, count: u64, configs: &[(&str, &str)]) -> Result<()> {
    let mut connection = dev.connect()?;
    let topic = connection.create_topic_with(name, partitions, &[configs, &[("retention.ms", "-1")]].concat())?;
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    for (first, partition) in (0..count).step_by(BATCH as usize).zip((0..partitions).cycle()) {
        let mut builder = BatchBuilder::new(Compression::NONE);
        for number in first..count.min(first + BATCH) {
            let time = Timestamp(now - (count - number) as i64 * STEP_MS);
            builder.append(time, Some(format!("k{number}").as_bytes()), Some(order(number).as_bytes()), &[]);
        }
        ensure!(
            connection.produce(&vec![(&topic, vec![partition])], &builder.build())?.is_empty(),
            "{name} refuses a batch"
        );
    }
    Ok(())
}

/// Runs a command. Returns its seconds, the CPU seconds of it and of the node, and the words that it prints.
fn timed(dev: &Dev, command: &mut Command) -> Result<([f64; 2], Vec<String>)> {
    let cpu = || anyhow::Ok(children_cpu_seconds()? + dev.cpu_seconds()?);
    let (before, begin) = (cpu()?, Instant::now());
    let output = command.output()?;
    let figures = [begin.elapsed().as_secs_f64(), cpu()? - before];
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok((
        figures,
        String::from_utf8(output.stdout)?
            .split([' ', ',', '\n'])
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect(),
    ))
}

/// The values of `orders` into a statement of DuckDB.
fn piped(dev: &Dev, duckdb: &str, sql: &str) -> Command {
    // By default, kcat pauses for a second whenever its queue is full, and waits at the end.
    let pipe = "kcat -b \"$0\" -C -t orders -e -q -X fetch.wait.max.ms=10 -X queued.min.messages=10000000 \
                -X queued.max.messages.kbytes=2097151 | \"$1\" -csv -c \"$2\"";
    let mut command = Command::new("sh");
    command.args(["-c", pipe, &dev.target.address, duckdb, sql]).current_dir(&dev.home);
    command
}

fn tables(dev: &Dev, duckdb: &str, rounds: usize, count: u64) -> Result<[Line; 2]> {
    let warehouse = dev.home.join("lake");
    let written = Rounds::measure("table sync", rounds, |side| {
        if side == Side::Baseline {
            let copy = "COPY (FROM read_json('/dev/stdin')) TO 'orders.parquet' (COMPRESSION zstd)";
            return Ok(timed(dev, &mut piped(dev, duckdb, copy))?.0);
        }
        _ = fs::remove_dir_all(&warehouse);
        let (figures, words) = timed(
            dev,
            dev.command("table").args(["sync", "orders", "--once", "-o=json", "--warehouse"]).arg(&warehouse),
        )?;
        ensure!(words.contains(&format!("\"rows_added\":{count}")), "table sync prints {words:?}");
        Ok(figures)
    })?;
    let sql = "SELECT country, sum(amount) FROM orders GROUP BY country ORDER BY country";
    let due = timed(dev, dev.command("sql").arg(sql))?.1;
    let read = Rounds::measure("--warehouse", rounds, |side| {
        let place = [format!("--warehouse={}", warehouse.display())].into_iter().filter(|_| side == Side::Measured);
        let (figures, words) = timed(dev, dev.command("sql").arg(sql).args(place))?;
        ensure!(words == due, "the query prints {words:?}");
        Ok(figures)
    })?;
    Ok([
        written.line(1, "`table sync --once` / kcat into DuckDB's Parquet: CPU seconds", Aim::AtMost(1.0)),
        read.line(1, "sum and group with `--warehouse` / without: CPU seconds", Aim::AtMost(0.2)),
    ])
}

fn scans(dev: &Dev, duckdb: &str, rounds: usize, count: u64) -> Result<Vec<Line>> {
    fill(dev, "orders", 4, count, &[])?;
    fill(dev, "single", 1, count, &[])?;
    fill(
        dev,
        "old",
        4,
        count,
        &[("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.bytes", "16777216")],
    )?;
    let is_stored = |partition: i32| {
        let files = fs::read_dir(dev.home.join(format!("data/old-{partition}"))).into_iter().flatten().flatten();
        files
            .filter(|file| file.path().extension().is_some_and(|it| it == "log"))
            .all(|file| file.metadata().is_ok_and(|it| it.len() == 0))
    };
    wait_until("the segments leave the disk", Duration::from_secs(600), || (0..4).all(is_stored).then_some(()))?;
    let mut sums = [0; COUNTRIES.len()];
    (0..count).map(figures).for_each(|(country, amount)| sums[country] += amount);
    let due = COUNTRIES.iter().zip(sums).flat_map(|(country, sum)| [(*country).to_owned(), sum.to_string()]);
    let due = ["country", "total"].map(str::to_owned).into_iter().chain(due).collect::<Vec<_>>();
    let sql =
        |from: &str| format!("SELECT country, sum(amount) AS total FROM {from} GROUP BY country ORDER BY country");
    let checked = |command: &mut Command| {
        let (figures, words) = timed(dev, command)?;
        ensure!(words == due, "{command:?} prints {words:?}");
        Ok(figures)
    };
    let own = |topic: &str| checked(dev.command("sql").arg(sql(topic)));
    let today = || checked(&mut piped(dev, duckdb, &sql("read_json('/dev/stdin')")));
    let whole =
        Rounds::measure("sum and group", rounds, |side| if side == Side::Measured { own("orders") } else { today() })?;
    let mut lines = vec![
        whole.line(0, "sum and group / kcat into DuckDB: seconds", Aim::AtMost(0.5)),
        whole.line(1, "… CPU seconds", Aim::AtMost(0.5)),
    ];
    for (topic, what) in [("old", "old segments in a folder"), ("single", "one partition")] {
        let measured =
            Rounds::measure(what, rounds, |side| own(if side == Side::Measured { topic } else { "orders" }))?;
        lines.push(measured.line(0, &format!("{what} / four on the disk: seconds"), Aim::AtMost(1.3)));
    }
    Ok(lines)
}

fn short_queries(dev: &Dev, rounds: usize, count: u64) -> Result<Vec<Line>> {
    fill(dev, "small", 4, count / 100, &[])?;
    // The topics were written at different times, and their last minutes must have as many records.
    let last_minute = |topic: &str| {
        let (_, words) = timed(dev, dev.command("sql").arg(format!("SELECT max(kafka_timestamp) AS t FROM {topic}")))?;
        let since = format!("TIMESTAMP '{}' - INTERVAL '1 minute'", words.get(1).context("there is no time")?);
        anyhow::Ok(format!("SELECT count(amount) AS n FROM {topic} WHERE kafka_timestamp > {since}"))
    };
    let first_rows = |topic: &str| format!("SELECT amount FROM {topic} LIMIT 10");
    let mut lines = Vec::new();
    for (what, queries, last) in [
        ("`LIMIT 10`", ["orders", "small"].map(first_rows), figures(9).1.to_string()),
        ("the last minute", [last_minute("orders")?, last_minute("small")?], (60_000 / STEP_MS).to_string()),
    ] {
        let measured = Rounds::measure(what, rounds, |side| {
            let ([seconds, _], words) =
                timed(dev, dev.command("sql").arg(&queries[usize::from(side == Side::Baseline)]))?;
            ensure!(words.last() == Some(&last), "{what} prints {words:?}");
            Ok([seconds * 1e3])
        })?;
        lines.push(measured.line(0, &format!("{what} / of a hundredth of the records: ms"), Aim::AtMost(2.0)));
    }
    Ok(lines)
}

fn lookups(dev: &Dev, rounds: usize) -> Result<Line> {
    let sizes = [1_000_000, 1000];
    sizes.into_iter().try_for_each(|keys| fill(dev, &format!("keys{keys}"), 4, keys, &[]))?;
    let mut server =
        dev.command("sql").args(["--listen", "127.0.0.1:0", "--memory", "2GiB"]).stderr(Stdio::piped()).spawn()?;
    let mut measure = || {
        let mut line = String::new();
        BufReader::new(server.stderr.as_mut().context("no standard error")?).read_line(&mut line)?;
        let address =
            line.strip_prefix("Listening on ").and_then(|rest| rest.split_once(". ")).context(line.clone())?.0;
        let mut client = TcpStream::connect(address)?;
        client.set_nodelay(true)?;
        exchange(&mut client, &[], b"\0\x03\0\0user\0bench\0\0")?;
        Rounds::measure("lookups", rounds, |side| {
            let (keys, begin) = (sizes[usize::from(side == Side::Baseline)], Instant::now());
            for key in (0..LOOKUPS).map(|step| step * 7919 % keys) {
                let sql = format!("SELECT orderId FROM latest.keys{keys} WHERE kafka_key = 'k{key}'\0");
                ensure!(
                    exchange(&mut client, b"Q", sql.as_bytes())? == [key.to_string()],
                    "the answer to {sql} is wrong"
                );
            }
            Ok([begin.elapsed().as_secs_f64() * 1e3 / LOOKUPS as f64])
        })
    };
    let measured = measure();
    process::terminate(&mut server, Duration::from_secs(60))?;
    Ok(measured?.line(0, "a key in `latest` among a million / among a thousand: ms", Aim::AtMost(2.0)))
}

/// Sends a message of Postgres' protocol, and returns the only value of each row of the answer.
fn exchange(client: &mut TcpStream, kind: &[u8], body: &[u8]) -> Result<Vec<String>> {
    client.write_all(&[kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat())?;
    let (mut input, mut values) = (BufReader::new(client), Vec::new());
    loop {
        let mut header = [0; 5];
        input.read_exact(&mut header)?;
        let [kind, len @ ..] = header;
        let mut body = vec![0; u32::from_be_bytes(len) as usize - 4];
        input.read_exact(&mut body)?;
        ensure!(kind != b'E', "the server says: {}", body.escape_ascii());
        match kind {
            b'D' => values.push(String::from_utf8(body.split_off(6))?),
            b'Z' => return Ok(values),
            _ => {}
        }
    }
}
