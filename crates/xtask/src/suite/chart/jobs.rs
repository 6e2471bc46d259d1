//! Checks the chart's Jobs. Their scripts run as rendered, with Bash functions in place of the programs that they call.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testkit::process::{self, Output};

use super::{Helm, find};
use crate::{chart::CLUSTER_ID, podman::TIMEOUT};

const REPLICAS: &str = "min.insync.replicas";
const RACKS: &str = "milena.min.insync.racks";

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// When Helm runs a Job. Empty if there is no such Job.
fn hooks(objects: &[Value], job: &str) -> String {
    let job = objects.iter().map(|object| &object["metadata"]).find(|metadata| metadata["name"] == job);
    job.and_then(|job| job["annotations"]["helm.sh/hook"].as_str()).unwrap_or_default().to_owned()
}

fn run(helm: &Helm, objects: &[Value], job: &str, stubs: &str) -> Result<Output> {
    run_pod(helm, &find(objects, "Job", &json!(job))?["template"], stubs)
}

/// Runs a pod's command in the namespace `kafka`, after Bash has read `stubs`.
pub(super) fn run_pod(helm: &Helm, pod: &Value, stubs: &str) -> Result<Output> {
    let container = &pod["spec"]["containers"][0];
    let stubs_file = helm.home.join("stubs.sh");
    fs::write(&stubs_file, stubs)?;
    let mut command = Command::new("env");
    command.env_clear().env("BASH_ENV", stubs_file).env("NAMESPACE", "kafka");
    for variable in list(&container["env"]) {
        if let (Some(name), Some(value)) = (variable["name"].as_str(), variable["value"].as_str()) {
            command.env(name, value.replace("$(NAMESPACE)", "kafka"));
        }
    }
    command.env("KAFKA_LOG_DIRS", helm.home.join("empty"));
    // Kubernetes reduces `$$` to `$`.
    let words = list(&container["command"]).iter().filter_map(Value::as_str).map(|word| word.replace("$$", "$"));
    process::run(command.args(words), "", TIMEOUT)
}

pub(super) fn expiring_certificate(helm: &Helm) -> Result<()> {
    let objects = helm.objects("")?;
    let certificate = |verb| {
        format!(
            "  warning  the certificate of CN=milena for listener A {verb} on 2030-01-31 23:59:59 UTC: replace it\n"
        )
    };
    let (expiring, expired) = (certificate("expires"), certificate("expired"));
    for (findings, verdict, passes) in [
        (expiring.clone(), "valid, with 1 warning", true),
        (expiring.repeat(2), "valid, with 2 warnings", true),
        (expired, "valid, with 1 warning", false),
        (format!("{expiring}  warning  KAFKA_NUM_PARTITONS is unknown\n"), "valid, with 2 warnings", false),
        (format!("  error    no key\n{expiring}"), "error: 1 error and 1 warning; the node cannot start", false),
        (String::new(), "", false),
    ] {
        let stubs = format!("exec() {{ printf %s '{findings}'; echo '{verdict}' >&2; exit 1; }}");
        let output = run(helm, &objects, "milena-check-config", &stubs)?;
        ensure!(output.status.success() == passes, "the check ends with {} after:\n{findings}", output.status);
        ensure!(output.stdout.contains(&findings), "the log lacks the findings: {}", output.stdout);
        ensure!(passes != output.stderr.contains("fails on warnings"), "the log ends with `{}`", output.stderr);
    }
    let advice = "principal, User:CN=a,O=b, is not a super user; set KAFKA_SUPER_USERS=User:CN=c;User:CN=a,O=b";
    let log = run(helm, &objects, "milena-check-config", &format!("exec() {{ echo '{advice}'; exit 1; }}"))?.stdout;
    ensure!(log.ends_with("set auth.nodeSubject to \"CN=a,O=b\"\n"), "the advice is not a chart value: {log}");
    let output = run(helm, &objects, "milena-check-config", r#"exec() { echo "$*"; }"#)?.success()?;
    ensure!(output == "milena server --from-env --check\n", "the check runs {output}");
    Ok(())
}

pub(super) fn inherited_values(helm: &Helm) -> Result<()> {
    let objects = helm.objects(
        "provisioning: milena topic list
brokers:
  labels: {sidecar.istio.io/inject: 'true'}
  annotations: {linkerd.io/inject: enabled}
  extraVolumes: [{name: scratch, persistentVolumeClaim: {claimName: scratch}}, {name: keytab, emptyDir: {}}]
  extraVolumeMounts:
    - {name: scratch, mountPath: /tmp/}
    - {name: data, mountPath: /var/log, subPath: log}
    - {name: keytab, mountPath: /tmp/keytab}",
    )?;
    for (job, expected) in [
        ("milena-check-config", ["data", "data", "keytab", "tmp"].as_slice()),
        ("milena-check-cluster", &["keytab", "tmp"]),
        ("milena-provisioning", &["keytab", "tmp"]),
    ] {
        let pod = &find(&objects, "Job", &json!(job))?["template"];
        let names = |items| {
            let mut names: Vec<_> = list(items).iter().filter_map(|it| it["name"].as_str()).collect();
            names.sort_unstable();
            names
        };
        let (mut mounts, volumes) =
            (names(&pod["spec"]["containers"][0]["volumeMounts"]), names(&pod["spec"]["volumes"]));
        ensure!(mounts == expected, "{job} mounts {mounts:?}");
        mounts.dedup();
        ensure!(volumes == mounts, "{job} has the volumes {volumes:?}");
        ensure!(!pod["metadata"].to_string().contains("inject"), "a sidecar would keep {job} from completing");
    }
    let node = find(&objects, "StatefulSet", &json!("milena"))?["template"].to_string();
    ensure!(["istio", "linkerd", "/tmp/\"", "claimName"].iter().all(|it| node.contains(it)), "the nodes have {node}");
    Ok(())
}

/// A wrong name does not exist either, so the cluster check would pass without checking anything.
pub(super) fn lookup(helm: &Helm) -> Result<()> {
    const MISSING: &str = "Name or service not known";
    const SEARCH: &str = "search kafka.svc.cluster.local svc.cluster.local cluster.local";
    const ABSOLUTE: &str = "milena.kafka.svc.cluster.local.";
    let (objects, resolver) = (helm.objects("")?, helm.home.join("resolv.conf"));
    for (search, name, error, is_skipped) in [
        (SEARCH, ABSOLUTE, MISSING, true),
        (SEARCH, ABSOLUTE, "No address associated with hostname", true),
        (SEARCH, ABSOLUTE, "Temporary failure in name resolution", false),
        (SEARCH, ABSOLUTE, "Connection refused", false),
        // The kubelet appends the host's search domains.
        (&format!("{SEARCH} svc.example.com"), ABSOLUTE, MISSING, true),
        ("search kafka.svc.k8s.example. svc.k8s.example.", "milena.kafka.svc.k8s.example.", MISSING, true),
        ("", "milena.kafka.svc", MISSING, true),
    ] {
        fs::write(&resolver, format!("{search}\noptions ndots:5\n"))?;
        let stubs = format!(
            r#"exec 3>&1
            sed() {{ command sed "$1" "$2" {resolver:?}; }}
            timeout() {{ echo "$4" >&3; echo 'bash: {error}' >&2; return 1; }}
            milena() {{ return 1; }}"#
        );
        let output = run(helm, &objects, "milena-check-cluster", &stubs)?;
        ensure!(output.stdout.contains(&format!("/{name}/")), "with `{search}`, the check runs {}", output.stdout);
        ensure!(output.status.success() == is_skipped, "after `{error}`, the check ends with {}", output.status);
    }
    Ok(())
}

/// The output of `milena cluster describe`. Without voters, no controller is active.
fn description(id: &str, brokers: u32, voters: u32) -> Value {
    let nodes = |count| (0..count).map(|id| json!({"id": id})).collect::<Value>();
    let quorum = (voters > 0).then(|| json!({"voters": nodes(voters)}));
    json!({"cluster_id": id, "brokers": nodes(brokers), "quorum": quorum})
}

/// The output of `milena config describe broker default`.
fn cluster_defaults(replicas: u32, racks: Option<u32>) -> Value {
    let configs = [(RACKS, racks), (REPLICAS, Some(replicas))];
    let configs =
        configs.into_iter().filter_map(|(name, value)| Some(json!({"name": name, "value": value?.to_string()})));
    json!({"configs": configs.collect::<Value>()})
}

pub(super) fn minimums(helm: &Helm) -> Result<()> {
    for (replicas, racks, values, rejected) in [
        (1, None, "brokers: {replicas: 2}", None),
        (1, None, "brokers: {replicas: 3}", Some(REPLICAS)),
        (1, None, "config: {min.insync.replicas: 1}", None),
        (1, None, "config: {min.insync.replicas: 2}", None),
        (2, None, "", None),
        (2, None, "config: {min.insync.replicas: 1}", Some(REPLICAS)),
        (3, None, "", Some(REPLICAS)),
        (2, Some(1), "", None),
        (2, Some(2), "", Some(RACKS)),
        (2, Some(2), "config: {milena.min.insync.racks: 2}", None),
        (2, None, "config: {milena.min.insync.racks: 2}", None),
    ] {
        let running = if values.starts_with("brokers") { 1 } else { 3 };
        let (cluster, defaults) = (description(CLUSTER_ID, running, 1), cluster_defaults(replicas, racks));
        let stubs = format!(
            "timeout() {{ :; }}
            milena() {{ [[ $1 == config ]] && echo '{defaults:#}' || echo '{cluster:#}'; }}"
        );
        let objects = helm.objects(&format!("controllers: {{replicas: 1}}\n{values}"))?;
        for job in ["milena-check-cluster", "milena-check-minimums"] {
            let Output { status, stderr, .. } = run(helm, &objects, job, &stubs)?;
            let is_expected = rejected.map_or(status.success(), |name| !status.success() && stderr.contains(name));
            ensure!(is_expected, "with {defaults} and `{values}`, {job} ends with {status}: {stderr}");
        }
    }
    let objects = helm.objects("config: {min.insync.replicas: 1}")?;
    let weight = |job: &str| {
        let job = objects.iter().map(|object| &object["metadata"]).find(|metadata| metadata["name"] == job)?;
        job["annotations"]["helm.sh/hook-weight"].as_str()?.parse::<i32>().ok()
    };
    ensure!(hooks(&objects, "milena-check-minimums") == "post-install", "a reinstallation skips the comparison");
    ensure!(weight("milena-check-minimums") < weight("milena-provisioning"), "a minimum is lowered before the check");
    Ok(())
}

pub(super) fn security(helm: &Helm) -> Result<()> {
    const TLS: &str = "tls: {secretName: t}";
    const SCRAM: &str = "echo CLIENTS:SASL_SSL,INTERNAL:SSL";
    for (values, cluster, missing) in [
        ("checks: {cluster: false}", "echo it looks like a TLS listener >&2; return 3", Some("tls.secretName")),
        ("", "echo PLAINTEXT:PLAINTEXT", None),
        ("", "return 3", None),
        ("tls: {allowRemoval: true}", "return 3", Some("no broker is reachable")),
        ("tls: {allowRemoval: true}", "echo PLAINTEXT:PLAINTEXT", None),
        ("{tls: {secretName: t}, auth: {allowRemoval: true}}", "return 3", Some("no broker is reachable")),
        (TLS, SCRAM, Some("auth.enabled")),
        (TLS, &format!("(($4 > 0)) || return 3; {SCRAM}"), Some("auth.enabled")),
        (TLS, "echo CLIENTS:SSL,INTERNAL:SSL", None),
    ] {
        let stubs = format!("milena() {{ {cluster}; }}");
        let Output { status, stderr, .. } = run(helm, &helm.objects(values)?, "milena-check-security", &stubs)?;
        let is_expected = missing.map_or(status.success(), |value| !status.success() && stderr.contains(value));
        ensure!(is_expected, "with `{values}` and `{cluster}`, the check ends with {status}: {stderr}");
    }
    for (values, expected) in [
        ("", "pre-install,pre-upgrade,pre-rollback"),
        ("tls: {allowRemoval: true}", "pre-rollback"),
        ("{tls: {secretName: t}, auth: {allowRemoval: true}}", "pre-rollback"),
    ] {
        let hooks = hooks(&helm.objects(values)?, "milena-check-security");
        ensure!(hooks == expected, "with `{values}`, the check's hooks are `{hooks}`");
    }
    Ok(())
}

/// Helm also stores a revision whose checks failed, and `helm rollback` may choose it.
pub(super) fn rejected_revision(helm: &Helm) -> Result<()> {
    let objects = helm.objects("checks: {cluster: false}")?;
    for job in ["milena-check-config", "milena-check-rollback"] {
        ensure!(hooks(&objects, job).contains("pre-rollback"), "{job} does not run before a rollback");
    }
    let describe = |id: &str, brokers: u32, voters: u32| format!("echo '{:#}'", description(id, brokers, voters));
    for (cluster, reason) in [
        (describe(CLUSTER_ID, 3, 3), None),
        (describe(CLUSTER_ID, 3, 0), None),
        ("return 3".to_owned(), None),
        (describe(CLUSTER_ID, 4, 3), Some("broker 3 is not drained")),
        (describe(CLUSTER_ID, 4, 0), Some("broker 3 is not drained")),
        (describe(CLUSTER_ID, 3, 1), Some("the controllers are fixed")),
        (describe("another", 3, 3), Some("clusterId is not the ID")),
    ] {
        // The cluster is unhealthy, so every other command fails.
        let stubs = format!("timeout() {{ :; }}\nmilena() {{ [[ $* == 'cluster describe'* ]] && {cluster}; }}");
        let Output { status, stderr, .. } = run(helm, &objects, "milena-check-rollback", &stubs)?;
        let is_expected = reason.map_or(status.success(), |reason| !status.success() && stderr.contains(reason));
        ensure!(is_expected, "with `{cluster}`, the check ends with {status}: {stderr}");
    }
    Ok(())
}

pub(super) fn rollback(helm: &Helm) -> Result<()> {
    for (replicas, racks, values, expected, kept) in [
        (2, None, "provisioning: milena acl add", [].as_slice(), None),
        (1, None, "", &["min.insync.replicas=2"], None),
        (3, None, "", &[], Some(REPLICAS)),
        (2, None, "config: {min.insync.replicas: 1}", &[], Some(REPLICAS)),
        (2, Some(2), "", &[], Some(RACKS)),
        (2, Some(1), "config: {milena.min.insync.racks: 2}", &["milena.min.insync.racks=2"], None),
    ] {
        let defaults = cluster_defaults(replicas, racks);
        let stubs = format!(r#"milena() {{ [[ $2 == describe ]] && echo '{defaults:#}' || echo "$*"; }}"#);
        let Output { status, stdout, stderr, .. } = run(helm, &helm.objects(values)?, "milena-rollback", &stubs)?;
        let changes = stdout.lines().map(|it| it.trim_start_matches("config alter broker default --set "));
        let is_expected = status.success() && changes.eq(expected.iter().copied());
        ensure!(is_expected, "with {defaults} and `{values}`, a rollback ends with {status} after {stdout}");
        let is_reported = kept.map_or(stderr.is_empty(), |name| stderr.contains(name));
        ensure!(is_reported, "with {defaults} and `{values}`, a rollback reports `{stderr}`");
    }
    Ok(())
}

pub(super) fn retries(helm: &Helm) -> Result<()> {
    let objects = helm.objects("provisioning: milena topic list")?;
    let rules = &find(&objects, "Job", &json!("milena-provisioning"))?["podFailurePolicy"]["rules"];
    let rule = json!({"action": "FailJob", "onExitCodes": {"operator": "NotIn", "values": [3]}});
    ensure!(list(rules).contains(&rule), "a failing script would run again");
    let status = run(helm, &objects, "milena-provisioning", "milena() { [[ $2 != list ]] || return 3; }")?.status;
    ensure!(status.code() == Some(3), "the script hides the command's exit code: {status}");
    for (error, is_ready) in [("milena.topic.limits", true), ("milena.topic.name.pattern", true), ("2 brokers", false)]
    {
        let stubs = format!("sleep() {{ exit 9; }}; milena() {{ [[ $2 != create ]] || ! echo {error} >&2; }}");
        let status = run(helm, &objects, "milena-provisioning", &stubs)?.status;
        ensure!(status.success() == is_ready, "after an error about {error}, the script ends with {status}");
    }
    Ok(())
}
