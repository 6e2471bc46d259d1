//! Requests to an identity provider, and the files that stand in for one.

use std::{
    error::Error,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    time::Duration,
};

use http::client::{Connection, Reply};
use security::{
    jwt,
    oauth::{Address, Material},
    sasl::Failure,
};
use serde_json::Value;
use tls::Stream;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    task::spawn_blocking,
    time::timeout,
};

/// The largest answer or file.
const BYTES_MAX: usize = 1 << 20;

/// The longest time for a request, or for a file.
const TIMEOUT: Duration = Duration::from_secs(10);

type Problem = Box<dyn Error + Send + Sync>;

/// Text as Windows may have saved it.
fn read_text(path: &Path) -> Result<String, Problem> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    let text = match &bytes[..] {
        _ if bytes.len() > BYTES_MAX => return Err("the file is larger than 1 MiB".into()),
        [0xff, 0xfe, rest @ ..] => {
            String::from_utf16(&rest.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect::<Vec<_>>())?
        }
        _ => String::from_utf8(bytes)?,
    };
    Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Whatever writes such a file may be about to replace it, so no failure is final.
pub(crate) async fn read_file(path: &Path) -> Result<String, Failure> {
    let own = PathBuf::from(path);
    let reason = match timeout(TIMEOUT, spawn_blocking(move || read_text(&own))).await {
        Ok(Ok(Ok(text))) if !text.is_empty() => return Ok(text),
        Ok(Ok(Ok(_))) => "the file is empty".to_owned(),
        Ok(Ok(Err(error))) => error.to_string(),
        _ => "the read timed out".to_owned(),
    };
    Err(Failure::Unavailable(format!("cannot read {}: {reason}", path.display())))
}

pub(crate) async fn read(material: &Material) -> Result<String, Failure> {
    match material {
        Material::Given(secret) => Ok(secret.reveal().to_owned()),
        Material::File(path) => read_file(path).await,
    }
}

/// Asks a proxy for a connection to `to`.
async fn tunnel(stream: &mut TcpStream, to: &str) -> Result<(), Problem> {
    stream.write_all(format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n\r\n").as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < 8192 {
        head.push(stream.read_u8().await?);
    }
    match String::from_utf8_lossy(&head).split(' ').nth(1).and_then(|status| status.parse::<u16>().ok()) {
        Some(200..300) => Ok(()),
        Some(status) => Err(format!("the proxy responded with status {status}").into()),
        None => Err("the proxy's response is not HTTP".into()),
    }
}

async fn connect(address: &Address) -> Result<Connection, Problem> {
    // The stores are read each time, so a renewed one counts.
    let tls = match address.tls.clone() {
        Some(config) => Some(spawn_blocking(move || tls::client(&config)).await??),
        None => None,
    };
    let own = format!("{}:{}", address.host, address.port);
    let stream = TcpStream::connect(address.proxy.as_ref().unwrap_or(&own)).await;
    let mut stream = stream.map_err(|error| match &address.proxy {
        Some(proxy) => format!("proxy {proxy}: {error}"),
        None => error.to_string(),
    })?;
    stream.set_nodelay(true)?;
    if address.proxy.is_some() && tls.is_some() {
        tunnel(&mut stream, &own).await?;
    }
    let stream = Stream::begin(stream, tls.as_ref(), &address.host).await;
    let stream = stream.map_err(|error| format!("{error}; this connection uses the login module's TLS options"))?;
    Ok(Connection::over(stream).await?)
}

async fn exchange(address: &Address, login: Option<&str>, form: Option<String>) -> Result<Reply, Problem> {
    let connected = timeout(Duration::from_millis(address.connect_ms), connect(address)).await;
    let mut connection = connected.map_err(|_| "the server did not respond")??;
    let mut headers = vec![("host", &*address.authority), ("user-agent", "milena"), ("cache-control", "no-cache")];
    headers.extend(address.names_type.then_some(("accept", "application/json")));
    headers.extend(login.map(|login| ("authorization", login)));
    headers.extend(form.is_some().then_some(("content-type", "application/x-www-form-urlencoded")));
    let target = match (&address.proxy, &address.tls) {
        (Some(_), None) => format!("http://{}{}", address.authority, address.target.reveal()),
        _ => address.target.reveal().to_owned(),
    };
    let method = if form.is_some() { "POST" } else { "GET" };
    let sent = connection.send((method, &target), &headers, form.unwrap_or_default(), BYTES_MAX);
    Ok(timeout(Duration::from_millis(address.read_ms), sent).await.map_err(|_| "the server did not respond")??)
}

/// Gets JSON, or posts a form for it. `login` is the value of `Authorization`. The caller says whom a failure is about.
pub(crate) async fn ask(address: &Address, login: Option<&str>, form: Option<String>) -> Result<Value, Failure> {
    let reply = timeout(TIMEOUT, exchange(address, login, form)).await;
    let reply = reply.unwrap_or_else(|_| Err("the server did not respond".into()));
    let Reply { status, body, .. } = reply.map_err(|error| Failure::Unavailable(error.to_string()))?;
    let json = serde_json::from_slice::<Value>(&body);
    if (200..300).contains(&status) {
        // A revocation has no result.
        let json = if body.is_empty() { Ok(Value::Null) } else { json };
        return json.map_err(|_| Failure::Unavailable("the response is not JSON".to_owned()));
    }
    // The description may repeat what it was sent.
    let is_code =
        |code: &&Value| code.as_str().is_some_and(|it| it.bytes().all(|b| b == b'_' || b.is_ascii_lowercase()));
    let code = json.as_ref().ok().and_then(|json| json.get("error")).filter(is_code);
    let reason = match (status, code) {
        (300..400, _) => format!("the server redirected with status {status}; configure the target URL instead"),
        (_, Some(code)) => format!("the server responded with status {status} and error {}", jwt::shown(code)),
        (_, None) => format!("the server responded with status {status}"),
    };
    Err(if matches!(status, 400 | 401 | 403) { Failure::Refused(reason) } else { Failure::Unavailable(reason) })
}
