//! The control plane, and a client of its API that is cheap enough for polling.

use std::{
    fs::File,
    io::{Read as _, Write as _},
    os::unix::{fs::symlink, net::UnixStream},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use conformance::dependencies::{ETCD, HELM, KUBE_APISERVER, KUBECTL, OPENSSL};
use serde_json::{Value, json};
use testkit::process::Process;

use crate::{
    podman::{Podman, TIMEOUT, wait_for},
    root,
};

pub(super) struct Api {
    socket: PathBuf,
    _control_plane: Process,
}

impl Api {
    /// `directory` is Podman's. This also puts `helm` and `kubectl` on the `PATH` of its clients.
    pub(super) fn start(podman: &Podman, directory: &Path) -> Result<Self> {
        OPENSSL.install()?;
        let server = KUBE_APISERVER.install()?;
        let controllers = server.with_file_name("kube-controller-manager");
        for program in [server, controllers, ETCD.install()?, HELM.install()?, KUBECTL.install()?] {
            symlink(&program, directory.join("bin").join(program.file_name().context("no file name")?))?;
        }
        let mut script = podman.command(root().join("crates/xtask/src/chart/control-plane.sh"));
        let mut control_plane = Process::spawn(script.stderr(File::create(directory.join("control-plane.log"))?))?;
        let socket = directory.join("api.sock");
        let is_running = wait_for("the control plane has started", || match control_plane.try_wait()? {
            Some(_) => Ok(false),
            None => Ok(UnixStream::connect(&socket).map(|_| true)?),
        })?;
        ensure!(is_running, "the control plane has exited");

        let api = Self { socket, _control_plane: control_plane };
        api.define_monitoring_kind("PodMonitor")?;
        api.define_monitoring_kind("PrometheusRule")?;
        Ok(api)
    }

    /// Makes the API server accept a kind of the Prometheus Operator, with any content.
    fn define_monitoring_kind(&self, kind: &str) -> Result<()> {
        let (group, plural) = ("monitoring.coreos.com", format!("{}s", kind.to_lowercase()));
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let definition = json!({
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        });
        self.send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).map(drop)
    }

    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.send("GET", path, &Value::Null)
    }

    pub(super) fn list(&self, path: &str) -> Result<Vec<Value>> {
        Ok(items(&self.get(path)?["items"]).to_vec())
    }

    /// Fails unless the request succeeds.
    pub(super) fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let (status, response) = self.request(method, path, body)?;
        ensure!(status < 300, "{method} {path}: {status} {}", response["message"]);
        Ok(response)
    }

    /// Returns the response's status and body.
    pub(super) fn request(&self, method: &str, path: &str, body: &Value) -> Result<(u16, Value)> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let kind = if method == "PATCH" { "strategic-merge-patch+json" } else { "json" };
        // With HTTP/1.0, the response is not chunked.
        let headers = format!("Host: localhost\r\nContent-Type: application/{kind}\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
        let status = head.split(' ').nth(1).context("the response has no status")?.parse()?;
        Ok((status, serde_json::from_str(body).with_context(|| format!("{method} {path}: {status} {body}"))?))
    }
}

/// The elements of an array. The API omits empty ones.
pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The content of a string. The API omits empty ones.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub(super) fn uid(object: &Value) -> &str {
    text(&object["metadata"]["uid"])
}

pub(super) fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub(super) fn is_ready(pod: &Value) -> bool {
    items(&pod["status"]["conditions"]).iter().any(|it| it["type"] == "Ready" && it["status"] == "True")
}
