//! Runs a pod's container under Podman, on a bridge that Podman's clients can reach too.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::Stdio,
    sync::atomic::{AtomicU16, Ordering},
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;
use testkit::process::Process;

use super::{Kubelet, volumes};
use crate::{
    chart::api::{items, name, text},
    podman::{Podman, output},
};

/// As in Kubernetes, a pod that is replaced gets a new address.
static NEXT_HOST: AtomicU16 = AtomicU16::new(2);

/// Creates the bridge, and the files through which containers and clients resolve names.
pub(in crate::chart) fn create_network(podman: &Podman) -> Result<()> {
    let script = "
        ip link add pods address 02:00:00:00:00:01 type bridge
        ip address add 10.78.0.1/16 dev pods
        ip link set pods up
        echo '127.0.0.1 localhost' >hosts
        echo 'hosts: files' >nsswitch.conf
        echo 'multi on' >host.conf
        mount --bind hosts /etc/hosts";
    podman.shell(script).map(drop)
}

pub(super) struct Container<'a> {
    podman: &'a Podman,
    pod: Value,
    pub(super) address: String,
    log: PathBuf,
    /// Exits with the container's exit code.
    attachment: Option<Process>,
}

impl<'a> Container<'a> {
    /// Creates the container, with the pod's name, and connects it to the bridge.
    pub(super) fn create(kubelet: &Kubelet<'a>, pod: &Value) -> Result<Self> {
        let (podman, name, host) = (kubelet.podman, name(pod), NEXT_HOST.fetch_add(1, Ordering::Relaxed));
        let log = kubelet.logs().join(format!("{name}.{host:03}.log"));
        fs::write(log.with_extension("json"), pod.to_string())?;
        output(podman.command("docker").arg("create").args(arguments(kubelet, pod)?))?;

        let address = format!("10.78.{}.{}", host >> 8, host & 0xff);
        let block = kubelet.state().blocked_port.map(|port| format!("rule add priority 1 dport {port} prohibit"));
        podman.shell(&format!(
            "docker init {name}
             pid=$(docker inspect --format '{{{{.State.Pid}}}}' {name})
             ip link add pod{host} master pods up type veth peer name eth0 netns $pid
             nsenter --target $pid --net ip -batch - <<<'address add {address}/16 dev eth0\nlink set eth0 up\n{}'",
            block.unwrap_or_default()
        ))?;
        Ok(Self { podman, pod: pod.clone(), address, log, attachment: None })
    }

    pub(super) fn start(&mut self) -> Result<()> {
        let (mut start, log) = (self.podman.command("docker"), File::create(&self.log)?);
        start.args(["start", "--attach", name(&self.pod)]).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.attachment = Some(Process::spawn(&mut start)?);
        Ok(())
    }

    /// The container's exit code, or `None` while it runs.
    pub(super) fn outcome(&mut self) -> Result<Option<i32>> {
        Ok(self
            .attachment
            .as_mut()
            .context("it has not started")?
            .try_wait()?
            .map(|status| status.code().unwrap_or(-1)))
    }

    pub(super) fn log_tail(&self) -> Result<String> {
        let log = fs::read_to_string(&self.log)?;
        let lines: Vec<_> = log.lines().collect();
        Ok(lines[lines.len().saturating_sub(10)..].join("\n"))
    }

    /// Runs the `preStop` hook, and then stops the container. A node must shut down cleanly.
    pub(super) fn terminate(mut self) -> Result<()> {
        let (name, spec) = (name(&self.pod), &self.pod["spec"]);
        if let hook @ [_, ..] = items(&spec["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]) {
            let (mut exec, log) = (self.podman.command("docker"), File::create(self.log.with_extension("pre-stop"))?);
            exec.args(["exec", name]).args(hook.iter().map(text)).stdout(log.try_clone()?).stderr(log);
            ensure!(exec.stdin(Stdio::null()).status()?.success(), "the preStop hook failed");
        }
        self.podman.shell(&format!("docker stop --time {} {name}", spec["terminationGracePeriodSeconds"]))?;
        let status = self.attachment.as_mut().context("it has not started")?.wait()?;
        let is_job = self.pod["spec"]["restartPolicy"] == "Never";
        ensure!(status.success() || is_job, "the node stopped with {status}:\n{}", self.log_tail()?);
        Ok(())
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        _ = self.podman.shell(&format!("docker rm --force --time 0 {}", name(&self.pod)));
    }
}

pub(super) fn unblock(podman: &Podman, name: &str) -> Result<()> {
    let pid = format!("$(docker inspect --format '{{{{.State.Pid}}}}' {name})");
    podman.shell(&format!("nsenter --target {pid} --net ip rule delete priority 1")).map(drop)
}

/// The arguments of `docker create`.
fn arguments(kubelet: &Kubelet<'_>, pod: &Value) -> Result<Vec<String>> {
    let (spec, user) = (&pod["spec"], &pod["spec"]["securityContext"]);
    let ([container], []) = (items(&spec["containers"]), items(&spec["initContainers"])) else {
        bail!("this test runs only one container per pod")
    };
    // The namespace's Pod Security Standard requires the pod to drop its privileges.
    let fixed = "--cap-drop=ALL --security-opt=no-new-privileges --read-only-tmpfs=false --image-volume=ignore \
                 --no-healthcheck --network=none --no-hosts";
    let mut arguments: Vec<_> = fixed.split_whitespace().map(str::to_owned).collect();
    arguments.extend([
        format!("--name={}", name(pod)),
        format!("--hostname={}", name(pod)),
        format!("--volume=/mnt/{}/resolv.conf:/etc/resolv.conf:ro", kubelet.namespace),
        format!("--user={}:{}", user["runAsUser"], user["runAsGroup"]),
        format!("--read-only={}", container["securityContext"]["readOnlyRootFilesystem"] == true),
    ]);
    arguments.extend(["hosts", "nsswitch.conf", "host.conf"].map(|it| format!("--volume=/mnt/{it}:/etc/{it}:ro")));
    for mount in items(&container["volumeMounts"]) {
        let source = volumes::prepare(kubelet, pod, text(&mount["name"]))?;
        let mode = if mount["readOnly"] == true { "ro" } else { "rw" };
        arguments.push(format!("--volume={source}:{}:{mode}", text(&mount["mountPath"])));
    }

    let mut variables = BTreeMap::new();
    for variable in items(&container["env"]) {
        let value = match &variable["valueFrom"] {
            Value::Null => expand(text(&variable["value"]), &variables),
            source if source["configMapKeyRef"]["optional"] == true => {
                let reference = &source["configMapKeyRef"];
                let maps = kubelet.api.list(&kubelet.path("configmaps"))?;
                let Some(map) = maps.iter().find(|map| reference["name"] == name(map)) else { continue };
                text(&map["data"][text(&reference["key"])]).to_owned()
            }
            source => field(pod, &source["fieldRef"])?.to_owned(),
        };
        variables.insert(text(&variable["name"]), value);
    }
    arguments.extend(variables.iter().map(|(name, value)| format!("--env={name}={value}")));

    let words = items(&container["command"]).iter().chain(items(&container["args"]));
    let mut words = words.map(|word| expand(text(word), &variables));
    if container["command"].is_array() {
        arguments.extend(words.next().map(|program| format!("--entrypoint={program}")));
    }
    arguments.push(text(&container["image"]).to_owned());
    arguments.extend(words);
    Ok(arguments)
}

/// The value of a `fieldRef`.
pub(super) fn field<'a>(pod: &'a Value, reference: &Value) -> Result<&'a str> {
    let path = text(&reference["fieldPath"]).strip_prefix("metadata.");
    let path = path.with_context(|| format!("this test cannot resolve {reference}"))?;
    Ok(text(match path.trim_end_matches("']").split_once("['") {
        Some((map, key)) => &pod["metadata"][map][key],
        None => &pod["metadata"][path],
    }))
}

/// Replaces `$(NAME)` if the variable is defined, and `$$`, as Kubernetes does.
fn expand(mut text: &str, variables: &BTreeMap<&str, String>) -> String {
    let mut expanded = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        expanded.push_str(before);
        if let Some((name, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            expanded += &variables.get(name).cloned().unwrap_or_else(|| format!("$({name})"));
            text = after;
        } else {
            expanded.push('$');
            text = rest.strip_prefix('$').unwrap_or(rest);
        }
    }
    expanded + text
}

#[cfg(test)]
mod tests {
    #[test]
    fn variables_expand_as_in_kubernetes() {
        let variables = [("POD", "milena-0".to_owned())].into();
        let expanded = super::expand("$(POD) $$(POD) $(date) $POD $$$$ $(POD", &variables);
        assert_eq!(expanded, "milena-0 $(POD) $(date) $POD $$ $(POD");
    }
}
