//! Stands in for the scheduler and the kubelet in one namespace: runs its pods, probes them, and reports their status.
//!
//! Probes use the pods' paths and ports, but not their delays. Nothing enforces scheduling constraints, resources or
//! network policies. A node that exits or fails its liveness probe is not restarted, but fails the test.

mod container;
mod dns;
mod volumes;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard, PoisonError},
    thread::{self, Scope},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};

use self::container::Container;
pub(super) use self::container::create_network;
use super::api::{Api, is_terminating, items, name, text, uid};
use crate::podman::{Podman, output};

const PAUSE: Duration = Duration::from_millis(700);

/// A ready pod is probed in only one of this many rounds, because each probe starts a process.
const ROUNDS_PER_PROBE: usize = 5;

pub(super) struct Kubelet<'a> {
    pub(super) podman: &'a Podman,
    pub(super) api: &'a Api,
    pub(super) namespace: &'a str,
    /// Podman's directory, which its clients see at `/mnt`.
    pub(super) directory: &'a Path,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// DNS knows no pod.
    pub(super) withholds_dns: bool,
    /// New pods get no zone label, as before Kubernetes 1.35.
    pub(super) lacks_zones: bool,
    /// A new pod with this name stays pending.
    pub(super) unschedulable: Option<&'static str>,
    /// New pods cannot connect to this port until [`Kubelet::unblock`].
    pub(super) blocked_port: Option<u16>,
    /// If the node with this name exits, its pod stays unready, and the test continues.
    pub(super) may_exit: Option<&'static str>,
    pods: Vec<Value>,
    failure: Option<String>,
    is_stopping: bool,
}

/// Stops the kubelet's threads, even if the test panics.
struct Stop<'a>(&'a Kubelet<'a>);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.state().is_stopping = true;
    }
}

impl<'a> Kubelet<'a> {
    pub(super) fn new(podman: &'a Podman, api: &'a Api, directory: &'a Path, namespace: &'a str) -> Self {
        Self { podman, api, namespace, directory, state: Mutex::default() }
    }

    /// Runs the namespace's pods during `work`.
    pub(super) fn run(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        std::fs::create_dir_all(self.logs())?;
        std::fs::write(self.directory.join(self.namespace).join("resolv.conf"), dns::resolver_config(self.namespace))?;
        let outcome = thread::scope(|scope| {
            let _stop = Stop(self);
            scope.spawn(|| self.record(self.watch(scope)));
            work().and_then(|()| self.check())
        });
        self.podman.shell("docker rm --all --force --time 0")?;
        outcome
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if a pod has failed.
    pub(super) fn check(&self) -> Result<()> {
        self.state().failure.clone().map_or(Ok(()), |failure| bail!(failure))
    }

    /// The directory with each pod's specification and output. The file names start with the pod's name.
    pub(super) fn logs(&self) -> PathBuf {
        self.directory.join(self.namespace).join("logs")
    }

    /// The API path of a resource in this namespace.
    pub(super) fn path(&self, resource: &str) -> String {
        format!("/api/v1/namespaces/{}/{resource}", self.namespace)
    }

    /// Whether one of the pod's probes, such as `readinessProbe`, succeeds. Fails if the pod does not respond.
    pub(super) fn probe(&self, pod: &Value, probe: &str) -> Result<bool> {
        let container = &pod["spec"]["containers"][0];
        let get = &container[probe]["httpGet"];
        let port = items(&container["ports"]).iter().find(|port| port["name"] == get["port"]);
        let port = &port.with_context(|| format!("{} has no port for its {probe}", name(pod)))?["containerPort"];
        let (status, _) = self.podman.get(&format!("http://{}:{port}{}", address(pod), text(&get["path"])))?;
        Ok(status == 200)
    }

    /// Ends the effect of [`State::blocked_port`] on a pod.
    pub(super) fn unblock(&self, pod: &Value) -> Result<()> {
        container::unblock(self.podman, name(pod))
    }

    /// Runs a command in a pod, as `kubectl exec` would.
    pub(super) fn exec(&self, pod: &str, command: &str) -> Result<String> {
        output(self.podman.command("docker").args(["exec", pod]).args(command.split(' ')))
            .with_context(|| format!("running `{command}` in {pod}"))
    }

    fn record(&self, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.state().failure.get_or_insert(format!("{error:#}"));
        }
    }

    /// Starts a thread for each new pod, and keeps DNS current.
    fn watch<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>) -> Result<()> {
        let mut known = BTreeSet::new();
        while !self.state().is_stopping {
            let pods = self.api.list(&self.path("pods"))?;
            let published = if self.state().withholds_dns { &[] } else { pods.as_slice() };
            dns::publish(self.directory, self.namespace, &self.api.list(&self.path("services"))?, published)?;
            self.state().pods.clone_from(&pods);
            for pod in pods.into_iter().filter(|pod| known.insert(uid(pod).to_owned())) {
                scope.spawn(move || self.record(self.run_pod(&pod).with_context(|| format!("pod {}", name(&pod)))));
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// The pod's latest state, or `None` if it is gone or the test is over.
    fn current(&self, pod: &Value) -> Option<Value> {
        let state = self.state();
        state.pods.iter().find(|it| uid(it) == uid(pod) && !state.is_stopping).cloned()
    }

    fn run_pod(&self, pod: &Value) -> Result<()> {
        let Some(pod) = self.schedule(pod)? else { return Ok(()) };
        let mut container = Container::create(self, &pod)?;
        let pod = self.report(&pod, "Running", false, Some(&container.address))?;
        container.start()?;
        let (mut has_started, mut is_ready) = (false, false);
        for round in 0.. {
            thread::sleep(PAUSE);
            let Some(current) = self.current(&pod) else { break };
            if is_terminating(&current) {
                let outcome = container.terminate();
                if self.state().may_exit != Some(name(&pod)) {
                    outcome?;
                }
                self.api.send("DELETE", &self.pod_path(&pod, ""), &json!({"gracePeriodSeconds": 0}))?;
                break;
            } else if let Some(code) = container.outcome()? {
                if self.state().may_exit == Some(name(&pod)) {
                    drop(container);
                    return self.wait_for_deletion(&pod);
                }
                ensure!(pod["spec"]["restartPolicy"] == "Never", "the node exited:\n{}", container.log_tail()?);
                // A Job's failure policy reads the exit code.
                let state = json!({"terminated": {"exitCode": code}});
                let statuses = json!([{"name": pod["spec"]["containers"][0]["name"], "state": state}]);
                let status = json!({"status": {"containerStatuses": statuses}});
                self.api.send("PATCH", &self.pod_path(&pod, "/status"), &status)?;
                self.report(&pod, if code == 0 { "Succeeded" } else { "Failed" }, false, None)?;
                break;
            } else if pod["spec"]["containers"][0]["startupProbe"].is_null() {
                continue;
            }
            has_started = has_started || self.probe(&pod, "startupProbe").unwrap_or(false);
            if has_started && (!is_ready || round % ROUNDS_PER_PROBE == 0) {
                let was_ready = is_ready;
                is_ready = self.probe(&pod, "readinessProbe").unwrap_or(false);
                // If the node does not respond at all, the next round reports its exit.
                ensure!(is_ready || self.probe(&pod, "livenessProbe").unwrap_or(true), "the liveness probe failed");
                if is_ready != was_ready {
                    self.report(&pod, "Running", is_ready, None)?;
                }
            }
        }
        Ok(())
    }

    /// Stands in for a crash loop.
    fn wait_for_deletion(&self, pod: &Value) -> Result<()> {
        while let Some(current) = self.current(pod) {
            if is_terminating(&current) {
                return self.api.send("DELETE", &self.pod_path(pod, ""), &json!({"gracePeriodSeconds": 0})).map(drop);
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Waits until the pod can run, and binds it to a node. Returns `None` if it is deleted first.
    fn schedule(&self, pod: &Value) -> Result<Option<Value>> {
        while self.state().unschedulable == Some(name(pod)) || !volumes::has_claims(self, pod) {
            thread::sleep(PAUSE);
            if self.current(pod).is_none() {
                return Ok(None);
            }
        }
        let binding = json!({"metadata": {"name": name(pod), "uid": uid(pod)}, "target": {"name": "podman"}});
        match self.api.request("POST", &self.pod_path(pod, "/binding"), &binding)? {
            (201, _) => {}
            (404 | 409, _) => return Ok(None),
            (status, response) => bail!("binding failed with {status}: {response}"),
        }
        if self.state().lacks_zones {
            return self.api.get(&self.pod_path(pod, "")).map(Some);
        }
        // From Kubernetes 1.35, the binding copies this label from the node.
        let index: u32 = text(&pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]).parse().unwrap_or(0);
        let zone = json!({"metadata": {"labels": {"topology.kubernetes.io/zone": format!("zone-{}", index % 3)}}});
        self.api.send("PATCH", &self.pod_path(pod, ""), &zone).map(Some)
    }

    /// Updates the pod's status, and returns the pod.
    fn report(&self, pod: &Value, phase: &str, is_ready: bool, address: Option<&str>) -> Result<Value> {
        let ready = json!({"type": "Ready", "status": if is_ready { "True" } else { "False" }});
        let mut status = json!({"phase": phase, "conditions": [ready]});
        if let Some(address) = address {
            status["podIP"] = address.into();
        }
        self.api.send("PATCH", &self.pod_path(pod, "/status"), &json!({"status": status}))
    }

    fn pod_path(&self, pod: &Value, subresource: &str) -> String {
        self.path(&format!("pods/{}{subresource}", name(pod)))
    }
}

/// The pod's IP address, or nothing before it has one.
pub(super) fn address(pod: &Value) -> &str {
    text(&pod["status"]["podIP"])
}
