//! Requests to an identity provider, and the files that stand in for one.

use std::{
    error::Error,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    time::Duration,
};

use http::client::{ConnectError, Connection, Reply};
use security::{
    jwt,
    oauth::{Address, Material},
    sasl::Failure,
};
use serde_json::Value;
use tokio::{task::spawn_blocking, time::timeout};

/// The largest answer or file.
const BYTES_MAX: usize = 1 << 20;

/// The longest time for a request, or for a file.
const TIMEOUT: Duration = Duration::from_secs(10);

type Problem = Box<dyn Error + Send + Sync>;

/// Text as Windows may have saved it.
fn read_text(path: &Path) -> Result<String, Problem> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BYTES_MAX {
        return Err("the file is larger than 1 MiB".into());
    }
    Ok(protocol::text::decode(&bytes).ok_or("the file is neither UTF-8 nor UTF-16")?.trim().to_owned())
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

async fn connect(address: &Address) -> Result<Connection, Problem> {
    // The stores are read each time, so a renewed one counts.
    let tls = match address.tls.clone() {
        Some(config) => Some(spawn_blocking(move || tls::client(&config)).await??),
        None => None,
    };
    Connection::open(&address.url, address.proxy.as_ref(), tls.as_ref()).await.map_err(|error| match error {
        ConnectError::Tls(error) => format!("{error}; this connection uses the login module's TLS options").into(),
        error => error.into(),
    })
}

async fn exchange(address: &Address, login: Option<&str>, form: Option<String>) -> Result<Reply, Problem> {
    let connected = timeout(Duration::from_millis(address.connect_ms), connect(address)).await;
    let mut connection = connected.map_err(|_| "the server did not respond")??;
    let mut headers = vec![("user-agent", "milena"), ("cache-control", "no-cache")];
    headers.extend(address.names_type.then_some(("accept", "application/json")));
    headers.extend(login.map(|login| ("authorization", login)));
    headers.extend(form.is_some().then_some(("content-type", "application/x-www-form-urlencoded")));
    let method = if form.is_some() { "POST" } else { "GET" };
    let sent = connection.send((method, address.url.target.reveal()), &headers, form.unwrap_or_default(), BYTES_MAX);
    Ok(timeout(Duration::from_millis(address.read_ms), sent).await.map_err(|_| "the server did not respond")??)
}

/// Gets JSON, or posts a form for it. `login` is the value of `Authorization`. The caller says whom a failure is about.
pub(crate) async fn ask(address: &Address, login: Option<&str>, form: Option<String>) -> Result<Value, Failure> {
    let reply = timeout(TIMEOUT, exchange(address, login, form)).await;
    let reply = reply.unwrap_or_else(|_| Err("the server did not respond".into()));
    let reply = reply.map_err(|error| Failure::Unavailable(error.to_string()))?;
    if let Some(redirect) = reply.redirect() {
        return Err(Failure::Unavailable(format!("the server {redirect}")));
    }
    let Reply { status, body, .. } = reply;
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
    let reason = match code {
        Some(code) => format!("the server responded with status {status} and error {}", jwt::shown(code)),
        None => format!("the server responded with status {status}"),
    };
    Err(if matches!(status, 400 | 401 | 403) { Failure::Refused(reason) } else { Failure::Unavailable(reason) })
}
