//! Can a node keep old segments in S3, Google Cloud Storage and Azure, and read them back? Each store is an emulator on
//! this machine. That of S3 is also Google's: the node uses the XML API, which both clouds have. Emulators of Google's
//! own do not know that API well enough.

use std::{
    fmt::Write as _,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::Path,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use testkit::{
    dev::Dev,
    ports::free_port,
    process::{self, Background},
    wait::wait_until,
};

use super::Context;
use crate::{
    checks::tiers,
    dependencies::{AZURITE, MOTO},
};

/// How long a step of a node or an emulator may take.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

/// The name and the key of the account in Azure, which we choose.
const ACCOUNT: [&str; 2] = ["milena", "b25seSBvbiB0aGlzIG1hY2hpbmU="];

/// Makes the bucket in Azure, which takes a signed request.
const NEW_CONTAINER: &str = "const { BlobServiceClient } = require('@azure/storage-blob');
BlobServiceClient.fromConnectionString(process.argv[1]).createContainer('bucket')
    .catch(error => { console.error(error.message); process.exit(1); });";

/// The size of a segment: more than the parts in which the node uploads it.
const SEGMENT: usize = 10 << 20;

/// A store with an empty bucket.
#[derive(Debug)]
pub struct Store {
    /// Where the node keeps old segments.
    pub url: &'static str,
    /// Environment variables, with which the node finds the store.
    pub environment: Vec<(&'static str, String)>,
    /// Ends with this.
    _emulator: Background,
}

type Start = fn() -> Result<Store>;

/// The stores, as the table names them.
pub const STORES: [(&str, Start); 3] = [("S3", s3), ("Google Cloud Storage", google), ("Azure", azure)];

pub fn run(cx: &mut Context) -> Result<()> {
    for (store, start) in STORES {
        cx.record(store, archive_and_restore(&cx.milena, start, &cx.home.join(store.replace(' ', "-"))));
    }
    Ok(())
}

/// Lets a node copy segments to a store and read them, and restores them on a new node.
fn archive_and_restore(milena: &Path, start: Start, home: &Path) -> Result<String> {
    let store = start()?;
    let mut records = String::new();
    for number in 0..3 * SEGMENT / 1000 {
        let _ = writeln!(records, "{number:0999}");
    }
    let node = TieredNode::start(milena, &store, &home.join("first"), &[])?;
    let segment = format!("segment.bytes={SEGMENT}");
    let sets = ["remote.storage.enable=true", "local.retention.bytes=1", &segment];
    let create = ["topic", "create", "orders"].into_iter().chain(sets.into_iter().flat_map(|set| ["--set", set]));
    node.ask(&create.collect::<Vec<_>>(), "")?;
    node.ask(&["produce", "orders"], &records)?;
    let partition = home.join("first/orders-0");
    wait_until("old segments leave the disk", WAIT_TIMEOUT, || {
        tiers::segments(&partition).is_ok_and(|count| count == 1).then_some(())
    })?;
    let read = node.ask(&["consume", "orders", "--from-beginning"], "")?;
    ensure!(read == records, "read {} bytes of {}", read.len(), records.len());
    drop(node);

    let node = TieredNode::start(milena, &store, &home.join("second"), &["--restore"])?;
    let restored = node.ask(&["consume", "orders", "--from-beginning"], "")?;
    let is_start = !restored.is_empty() && records.starts_with(&restored);
    ensure!(is_start, "restored {} bytes of {}", restored.len(), records.len());
    Ok(format!("{} records read, {} restored", records.lines().count(), restored.lines().count()))
}

/// `milena dev --remote`, and its clients.
struct TieredNode<'a> {
    milena: &'a Path,
    dev: Dev,
}

impl<'a> TieredNode<'a> {
    /// Starts a node that keeps old segments in this store.
    fn start(milena: &'a Path, store: &Store, data: &Path, options: &[&str]) -> Result<Self> {
        let mut dev = Dev::command(milena, data);
        dev.args(["--remote", store.url]).args(options).envs(store.environment.clone());
        Ok(Self { milena, dev: Dev::start(&mut dev)? })
    }

    fn ask(&self, arguments: &[&str], input: &str) -> Result<String> {
        let mut command = Command::new(self.milena);
        command.args(arguments).args(["--bootstrap-server", &self.dev.bootstrap_servers]);
        process::run(&mut command, input, WAIT_TIMEOUT)?.success().with_context(|| arguments.join(" "))
    }
}

/// Starts an emulator on this port, and waits until it accepts connections.
fn emulator(command: &mut Command, port: u16) -> Result<Background> {
    let emulator = Background::start(command)?;
    let connect = || TcpStream::connect(("127.0.0.1", port)).is_ok().then_some(());
    wait_until("the emulator of the store listens", WAIT_TIMEOUT, connect)?;
    Ok(emulator)
}

/// Starts moto with a bucket; returns its port, too.
fn moto() -> Result<(Background, u16)> {
    let python = MOTO.install()?;
    let port = free_port();
    let mut moto = Command::new(python);
    let emulator = emulator(moto.args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.to_string()]), port)?;
    let mut connection = TcpStream::connect(("127.0.0.1", port))?;
    write!(connection, "PUT /bucket HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    ensure!(answer.starts_with("HTTP/1.1 200"), "cannot make a bucket: {answer}");
    Ok((emulator, port))
}

/// Starts an S3 emulator.
///
/// # Errors
/// Fails if the emulator cannot be installed, or does not start.
pub fn s3() -> Result<Store> {
    let (emulator, port) = moto()?;
    let environment = vec![
        ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{port}")),
        ("AWS_ACCESS_KEY_ID", ACCOUNT[0].to_owned()),
        ("AWS_SECRET_ACCESS_KEY", ACCOUNT[1].to_owned()),
        ("AWS_REGION", "us-east-1".to_owned()),
    ];
    Ok(Store { url: "s3://bucket/milena", environment, _emulator: emulator })
}

fn google() -> Result<Store> {
    let (emulator, port) = moto()?;
    // By this token, moto takes the request for one to S3.
    let token = "any/0/us-east-1/s3/0".to_owned();
    let environment = vec![("GOOGLE_BASE_URL", format!("http://127.0.0.1:{port}")), ("GOOGLE_BEARER_TOKEN", token)];
    Ok(Store { url: "gs://bucket/milena", environment, _emulator: emulator })
}

fn azure() -> Result<Store> {
    let modules = AZURITE.install()?;
    let (port, [name, key]) = (free_port(), ACCOUNT);
    let mut azurite = Command::new("node");
    azurite.arg(modules.join("azurite/dist/src/blob/main.js")).env("AZURITE_ACCOUNTS", format!("{name}:{key}"));
    azurite.args(["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--blobHost", "127.0.0.1"]);
    let emulator = emulator(azurite.args(["--blobPort", &port.to_string()]), port)?;
    let endpoint = format!("http://127.0.0.1:{port}/{name}");
    let account = format!("DefaultEndpointsProtocol=http;AccountName={name};AccountKey={key};BlobEndpoint={endpoint};");
    let mut node = Command::new("node");
    process::run(node.args(["-e", NEW_CONTAINER, &account]).env("NODE_PATH", modules), "", WAIT_TIMEOUT)?.success()?;
    let environment = vec![
        ("AZURE_STORAGE_ENDPOINT", endpoint),
        ("AZURE_STORAGE_ACCOUNT_NAME", name.to_owned()),
        ("AZURE_STORAGE_ACCOUNT_KEY", key.to_owned()),
    ];
    Ok(Store { url: "az://bucket/milena", environment, _emulator: emulator })
}
