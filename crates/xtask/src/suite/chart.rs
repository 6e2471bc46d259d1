//! Lints and renders the Helm chart. `cargo xtask chart` [runs](crate::chart) it.

mod jobs;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use conformance::{checks::Context, dependencies::HELM};
use serde_json::{Value, json};
use testkit::process::{self, Output};

use crate::{
    chart::{CHART, CLUSTER_ID, MANIFEST, RELEASED_MANIFEST},
    files_in,
    podman::{IMAGE, TIMEOUT},
    root,
};

/// Each line has values in YAML, and a part of the error that they must cause.
const INVALID_VALUES: &str = include_str!("chart/invalid.tsv");

/// Values that set what the examples do not. Each one contains `marker`, followed by a number.
const ALL_VALUES: &str = "crates/xtask/src/suite/chart/all.yaml";

const MANIFEST_HEADER: &str = "\
# A three-node Milena cluster on Kubernetes 1.28 or newer, without Helm. See docs/guides/kubernetes.md.
# Set the image and CLUSTER_ID first. Authentication is disabled: any pod that can reach these nodes has full access.
# Generated from the chart with `UPDATE=1 cargo xtask test --only chart`.
";

type Case = fn(&Helm) -> Result<()>;

const CASES: &[(&str, Case)] = &[
    ("the examples pass helm lint", examples),
    ("invalid values fail", invalid_values),
    ("every value has an effect", all_values),
    ("the pods can start and restart safely", safety),
    ("old volumes do not join a new quorum", other_quorum),
    ("old volumes keep requiring TLS and authentication", secured_volume),
    ("a certificate passes the config check until it expires", jobs::expiring_certificate),
    ("Jobs inherit no sidecars or conflicting mounts", jobs::inherited_values),
    ("only a missing absolute name skips the cluster check", jobs::lookup),
    ("an upgrade or reinstallation neither lowers nor ignores a minimum", jobs::minimums),
    ("a sole controller formats only a new cluster", sole_controller),
    ("removing TLS or authentication requires a value", jobs::security),
    ("a rollback to a rejected revision is rejected too", jobs::rejected_revision),
    ("a rollback raises a minimum, but lowers none", jobs::rollback),
    ("a sole controller or broker cannot be evicted", sole_budget),
    ("removing a broker needs no other value", spare_addresses),
    ("a Service with auth reaches no pod without it", external_port),
    ("provisioning is retried only for unreachable brokers", jobs::retries),
    ("the chart's alert rules are current", alerts),
    ("kubernetes.yaml is current", manifest),
    ("immutable fields match the released manifest", compatibility),
];

pub(super) fn run(cx: &mut Context) -> Result<()> {
    let helm = Helm { program: HELM.install()?, home: cx.home.clone() };
    for &(name, case) in CASES {
        cx.record(name, case(&helm).map(|()| String::new()));
    }
    Ok(())
}

struct Helm {
    program: PathBuf,
    home: PathBuf,
}

impl Helm {
    fn run(&self, arguments: &[&str], input: &str) -> Result<Output> {
        let mut helm = Command::new(&self.program);
        // The user's clusters and plugins must stay out of reach.
        process::run(helm.env_clear().env("HOME", &self.home).current_dir(root()).args(arguments), input, TIMEOUT)
    }

    /// Renders the chart with a cluster ID and these values, which are YAML.
    fn template(&self, values: &str, options: &[&str]) -> Result<Output> {
        let id = self.home.join("id.yaml");
        fs::write(&id, format!("clusterId: {CLUSTER_ID}"))?;
        self.run(&[&["template", "milena", CHART, "-f", &id.to_string_lossy(), "-f", "-"], options].concat(), values)
    }

    /// Parses YAML documents, with a chart that prints them as JSON.
    fn parse(&self, yaml: &str) -> Result<Vec<Value>> {
        let chart = self.home.join("parser");
        fs::create_dir_all(chart.join("templates"))?;
        fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: parser, version: 1.0.0}")?;
        fs::write(chart.join("input"), yaml)?;
        let template = r#"{{ range .Files.Get "input" | splitList "\n---\n" }}
            {{- "\n" }}{{ fromYaml . | toJson }}{{ "\n---" }}{{ end }}"#;
        fs::write(chart.join("templates/json.yaml"), template)?;
        let lines = self.run(&["template", &chart.to_string_lossy()], "")?.success()?;
        lines.lines().filter(|line| line.starts_with('{')).map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    fn objects(&self, values: &str) -> Result<Vec<Value>> {
        self.parse(&self.template(values, &[])?.success()?)
    }
}

fn read(path: impl AsRef<Path>) -> Result<String> {
    Ok(fs::read_to_string(root().join(path))?)
}

fn example_files() -> Result<Vec<PathBuf>> {
    files_in(&root().join(CHART).join("examples"))
}

fn find<'a>(objects: &'a [Value], kind: &str, name: &Value) -> Result<&'a Value> {
    let object = objects.iter().find(|it| it["kind"] == kind && it["metadata"]["name"] == *name);
    Ok(&object.with_context(|| format!("there is no {kind} {name}"))?["spec"])
}

fn examples(helm: &Helm) -> Result<()> {
    let id = format!("clusterId={CLUSTER_ID}");
    for example in example_files()? {
        helm.run(&["lint", "--strict", CHART, "--set", &id, "-f", "-"], &read(example)?)?.success()?;
    }
    let version = env!("CARGO_PKG_VERSION");
    let versions = format!("\nversion: {version}\nappVersion: {version}\n");
    ensure!(read(format!("{CHART}/Chart.yaml"))?.contains(&versions), "Chart.yaml lacks the version {version}");
    Ok(())
}

fn invalid_values(helm: &Helm) -> Result<()> {
    for line in INVALID_VALUES.lines() {
        let (values, error) = line.split_once('\t').with_context(|| format!("no tab in `{line}`"))?;
        // Otherwise this rule would hide the others for node ports.
        let options: &[&str] =
            if values.contains("allowAnonymous") { &[] } else { &["--set=external.allowAnonymous=true"] };
        let output = helm.template(values, options)?;
        ensure!(!output.status.success() && output.stderr.contains(error), "`{values}` gives: {}", output.stderr);
    }
    Ok(())
}

fn all_values(helm: &Helm) -> Result<()> {
    let values = read(ALL_VALUES)?;
    let objects = helm.objects(&values)?;
    // A Job does not count, because it has copies of the nodes' values.
    let is_check = |object: &&Value| object["metadata"]["name"].as_str().is_some_and(|it| it.contains("-check-"));
    let rendered: String = objects.iter().filter(|object| !is_check(object)).map(Value::to_string).collect();
    for (start, _) in values.match_indices("marker") {
        let marker = &values[start..start + "marker00".len()];
        ensure!(rendered.contains(marker), "the value with {marker} has no effect");
    }
    for (expected, what) in [
        (r#""value":"20971520""#, "an integer"),
        (r#""value":"a\\\\b$$(POD)""#, "a config that must not be unescaped or expanded"),
        (r#""nodePort":30001"#, "a node port"),
        (r#"up{job=~\"milena/default/milena(/console)?\"}"#, "alerts for this release"),
    ] {
        ensure!(rendered.contains(expected), "{what}: the chart does not render {expected}");
    }
    ensure!(!rendered.contains("milena.*") && !rendered.contains("kafka-(broker"), "an alert matches other clusters");
    Ok(())
}

/// Checks the settings whose absence would show only under a real kubelet, or during an incident.
fn safety(helm: &Helm) -> Result<()> {
    let examples = example_files()?.into_iter().map(read).collect::<Result<Vec<_>>>()?;
    for values in examples.iter().map(String::as_str).chain([""]) {
        let objects = helm.objects(values)?;
        let mut apps = Vec::new();
        for set in objects.iter().filter(|object| object["kind"] == "StatefulSet").map(|set| &set["spec"]) {
            let (app, pod) = (&set["template"]["metadata"]["labels"]["app"], &set["template"]["spec"]);
            let (service, container) = (find(&objects, "Service", &set["serviceName"])?, &pod["containers"][0]);
            ensure!(set["podManagementPolicy"] == "Parallel", "the first pod would wait for the others forever");
            ensure!(pod["enableServiceLinks"] == false, "other Services would add variables");
            ensure!(pod["serviceAccountName"] == "default", "the pods would keep an earlier service account");
            let has_names = service["clusterIP"] == "None"
                && service["publishNotReadyAddresses"] == true
                && service["selector"] == json!({"app": app});
            ensure!(has_names, "DNS would not know a pod before it is ready");
            ensure!(container["image"] == IMAGE, "the image is not {IMAGE}");
            let claim = &set["volumeClaimTemplates"][0]["metadata"]["name"];
            let data = json!({"name": claim, "mountPath": "/var/lib/milena"});
            ensure!(container["volumeMounts"][0] == data, "the data is not on the claim");
            ensure!(set["persistentVolumeClaimRetentionPolicy"].is_null(), "Kubernetes might delete the claims");
            apps.push(app);
        }
        apps.sort_by_key(|app| app.as_str());
        let all_nodes = json!({"matchExpressions": [{"key": "app", "operator": "In", "values": apps}]});
        let budget = find(&objects, "PodDisruptionBudget", &json!("milena"))?;
        ensure!(*budget == json!({"maxUnavailable": 1, "selector": all_nodes}), "two pods could be evicted at once");
        let policy = find(&objects, "NetworkPolicy", &json!("milena"))?;
        let open = policy["ingress"][1]["ports"].to_string();
        let is_closed = policy["podSelector"] == all_nodes && !open.contains("9091") && !open.contains("9093");
        ensure!(is_closed && open.contains("9092"), "the NetworkPolicy opens the wrong ports: {open}");
        let mut public = policy["ingress"].as_array().into_iter().flatten().filter(|rule| rule["from"].is_null());
        ensure!(
            !public.any(|rule| rule.to_string().contains("9404")),
            "everyone can read topic names from the metrics"
        );
    }
    Ok(())
}

fn other_quorum(helm: &Helm) -> Result<()> {
    let log = helm.home.join("__cluster_metadata-0");
    fs::create_dir(&log)?;
    fs::write(log.join("quorum-state"), r#"{"leaderId":0,"currentVoters":[{"voterId":0}],"data_version":0}"#)?;
    // Stands in for the node, which the script replaces itself with.
    let script = format!("exec() {{ :; }}\n{}", read(format!("{CHART}/files/start.sh"))?);
    for (voters, starts) in [("0@milena-0:9093", true), ("1000@milena-controller-0:9093", false)] {
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).env("KAFKA_LOG_DIRS", &helm.home).env("KAFKA_CONTROLLER_QUORUM_VOTERS", voters);
        let output = process::run(bash.env("KAFKA_NODE_ID", "0"), "", TIMEOUT)?;
        ensure!(output.status.success() == starts, "with {voters}: {} {}", output.status, output.stderr);
    }
    Ok(())
}

fn secured_volume(helm: &Helm) -> Result<()> {
    const TLS: &str = "tls: {secretName: t}";
    const AUTH: &str = "{tls: {secretName: t}, auth: {enabled: true}}";
    for set in ["milena", "milena-controller"] {
        let volume = helm.home.join(set);
        fs::create_dir(&volume)?;
        // Each start uses the volume of the previous one.
        for (values, missing) in [
            ("{}", None),
            (AUTH, None),
            (TLS, Some("auth.enabled")),
            ("tls: {allowRemoval: true}", Some("auth.enabled")),
            ("auth: {allowRemoval: true}", Some("tls.secretName")),
            (TLS, Some("auth.enabled")),
            ("{tls: {secretName: t}, auth: {allowRemoval: true}}", None),
            (TLS, None),
            ("{}", Some("tls.secretName")),
            ("tls: {allowRemoval: true}", None),
            ("{}", None),
        ] {
            let options = ["--set=controllers.dedicated=true", "--show-only=templates/nodes.yaml"];
            let objects = helm.parse(&helm.template(values, &options)?.success()?)?;
            let pod = &find(&objects, "StatefulSet", &json!(set))?["template"];
            let stubs = format!("KAFKA_LOG_DIRS={volume:?}/data\nexec() {{ :; }}");
            let Output { status, stderr, .. } = jobs::run_pod(helm, pod, &stubs)?;
            let is_expected = missing.map_or(status.success(), |value| !status.success() && stderr.contains(value));
            ensure!(is_expected, "with `{values}`, a pod of {set} ends with {status}: {stderr}");
        }
    }
    Ok(())
}

fn sole_controller(helm: &Helm) -> Result<()> {
    let (empty, used) = (helm.home.join("lost"), helm.home.join("used"));
    fs::create_dir_all(used.join("__cluster_metadata-0"))?;
    let script = format!("exec() {{ :; }}\n{}", read(format!("{CHART}/files/start.sh"))?);
    for (node, volume, started, starts) in [
        ("0", &empty, Some(CLUSTER_ID), false),
        ("0", &empty, None, true),
        ("0", &empty, Some("another"), true),
        ("0", &used, Some(CLUSTER_ID), true),
        ("1", &empty, Some(CLUSTER_ID), true),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).env("KAFKA_LOG_DIRS", volume).env("KAFKA_CONTROLLER_QUORUM_VOTERS", "0@a:9093");
        bash.env("KAFKA_NODE_ID", node).env("CLUSTER_ID", CLUSTER_ID);
        let Output { status, stderr, .. } =
            process::run(bash.envs(started.map(|id| ("STARTED_CLUSTER_ID", id))), "", TIMEOUT)?;
        ensure!(starts || stderr.contains("--no-hooks"), "a new cluster from `helm template` would get: {stderr}");
        ensure!(status.success() == starts, "node {node} on {volume:?}, after {started:?} has started: {status}");
    }
    for (dedicated, set) in [(false, "milena"), (true, "milena-controller")] {
        let objects = helm.objects(&format!("controllers: {{replicas: 1, dedicated: {dedicated}}}"))?;
        find(&objects, "ConfigMap", &json!("milena-started"))?;
        let set = find(&objects, "StatefulSet", &json!(set))?.to_string();
        ensure!(set.contains("milena-started"), "the controller does not read the ConfigMap");
    }
    Ok(())
}

fn sole_budget(helm: &Helm) -> Result<()> {
    for (values, sole, others) in [
        ("controllers: {replicas: 1}", "milena-0", 1),
        ("controllers: {replicas: 1, dedicated: true}", "milena-controller-1000", 2),
        ("{controllers: {dedicated: true}, brokers: {replicas: 1}}", "milena-0", 2),
    ] {
        let objects = helm.objects(values)?;
        for (name, operator, available) in [("milena-sole", "In", 1), ("milena", "NotIn", others)] {
            let budget = find(&objects, "PodDisruptionBudget", &json!(name))?;
            let pods = json!({"key": "statefulset.kubernetes.io/pod-name", "operator": operator, "values": [sole]});
            let selects = budget["selector"]["matchExpressions"].as_array().is_some_and(|all| all.contains(&pods));
            ensure!(selects && budget["minAvailable"] == available, "with `{values}`, {name} is {budget}");
        }
    }
    Ok(())
}

fn spare_addresses(helm: &Helm) -> Result<()> {
    let brokers: Vec<_> = (0..4).map(|id| json!({"host": "a", "port": 30000 + id})).collect();
    let values = json!({"external": {"type": "NodePort", "allowAnonymous": true, "brokers": brokers}});
    let objects = helm.objects(&values.to_string())?;
    find(&objects, "Service", &json!("milena-2-external"))?;
    ensure!(find(&objects, "Service", &json!("milena-3-external")).is_err(), "the removed broker keeps its Service");
    Ok(())
}

fn external_port(helm: &Helm) -> Result<()> {
    let brokers: Vec<_> = (0..3).map(|id| json!({"host": "a", "port": 30000 + id})).collect();
    let render = |auth: bool| {
        let external = json!({"type": "LoadBalancer", "allowAnonymous": !auth, "brokers": brokers});
        helm.objects(&json!({"tls": {"secretName": "t"}, "auth": {"enabled": auth}, "external": external}).to_string())
    };
    let (anonymous, secured) = (render(false)?, render(true)?);
    for (service, pods, reaches) in
        [(&anonymous, &anonymous, true), (&secured, &secured, true), (&secured, &anonymous, false)]
    {
        let target = &find(service, "Service", &json!("milena-0-external"))?["ports"][0]["targetPort"];
        let ports = &find(pods, "StatefulSet", &json!("milena"))?["template"]["spec"]["containers"][0]["ports"];
        let has_target = ports.as_array().into_iter().flatten().any(|port| port["name"] == *target);
        ensure!(has_target == reaches, "the Service targets {target}, and the pods have {ports}");
    }
    Ok(())
}

/// The chart has a copy, because every Helm command would warn about a symbolic link.
fn alerts(helm: &Helm) -> Result<()> {
    let (expected, copy) = (read("packaging/prometheus/alerts.yml")?, format!("{CHART}/files/alerts.yml"));
    if env::var_os("UPDATE").is_some() {
        fs::write(root().join(&copy), &expected)?;
    }
    ensure!(read(&copy)? == expected, "{copy} is outdated; run `UPDATE=1 cargo xtask test --only chart`");
    let warnings = helm.template("", &[])?.stderr;
    ensure!(warnings.is_empty(), "Helm warns: {warnings}");
    Ok(())
}

fn manifest(helm: &Helm) -> Result<()> {
    // In a namespace that denies all traffic by default, the policy would open an existing installation.
    let rendered = helm.template("networkPolicy: {enabled: false}", &["--no-hooks"])?.success()?;
    let lines = rendered.lines().skip(1).filter(|line| !line.starts_with("# Source: ") && !line.trim().is_empty());
    let expected = lines.fold(MANIFEST_HEADER.to_owned(), |text, line| text + line + "\n");
    if env::var_os("UPDATE").is_some() {
        fs::write(root().join(MANIFEST), &expected)?;
    }
    ensure!(read(MANIFEST)? == expected, "{MANIFEST} is outdated; run `UPDATE=1 cargo xtask test --only chart`");
    Ok(())
}

fn compatibility(helm: &Helm) -> Result<()> {
    let (released, current, name) = (helm.parse(&read(RELEASED_MANIFEST)?)?, helm.objects("")?, json!("milena"));
    for (kind, fields) in [
        ("StatefulSet", &["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"][..]),
        ("Service", &["clusterIP", "selector"]),
    ] {
        let (old, new) = (find(&released, kind, &name)?, find(&current, kind, &name)?);
        for field in fields {
            ensure!(old[field] == new[field], "the {kind}'s {field} was {}, but is {}", old[field], new[field]);
        }
    }
    Ok(())
}
