//! The scenarios that start without TLS.

use std::{cell::Cell, fs, process::Command};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::{
    MANIFEST, RELEASED_MANIFEST,
    api::{is_terminating, name, uid},
    kubelet::address,
    namespace::{Namespace, step},
    secured,
};
use crate::{
    podman::{IMAGE, Load, Written},
    root,
};

/// The guide's options. With server-side apply, kubectl would keep a share in unchanged fields, and a later upgrade
/// that changes one of them would fail with a conflict.
const TAKEOVER: &str = "--take-ownership --server-side=false";

pub(super) fn defaults(ns: &Namespace<'_>) -> Result<()> {
    step("pods are live, but not ready, until they find each other");
    ns.kubelet.state().withholds_dns = true;
    // The check of the minimums would wait for the cluster.
    ns.helm("install", "--set checks.cluster=false")?;
    for name in ["milena-0", "milena-1", "milena-2"] {
        let pod = ns.wait_for("a pod has started", || {
            let pod = ns.pod(name)?;
            ensure!(ns.kubelet.probe(&pod, "startupProbe")?, "its startup probe fails");
            Ok(pod)
        })?;
        check_live_but_not_ready(ns, &pod)?;
    }
    ns.kubelet.state().withholds_dns = false;
    let pods = ns.wait_for_rollout(3)?;

    let client = || ns.client(&format!("{}:9092", ns.service("milena")), None);
    let load = Load::start(&client)?;
    restart_with_lost_volume(ns, &pods)?;
    stop_second_pod(ns)?;
    scale(ns)?;
    load.finish()?.check()
}

fn check_live_but_not_ready(ns: &Namespace<'_>, pod: &Value) -> Result<()> {
    ensure!(ns.kubelet.probe(pod, "livenessProbe")?, "Kubernetes would restart {} while it waits", name(pod));
    ensure!(!ns.kubelet.probe(pod, "readinessProbe")?, "{} is ready too early", name(pod));
    Ok(())
}

fn restart_with_lost_volume(ns: &Namespace<'_>, old_pods: &[Value]) -> Result<()> {
    step("a rolling restart waits for each pod to be in sync, also for one that has lost its volume");
    let claims = ns.claims()?;
    // A new pod reaches the controllers, but cannot copy records.
    ns.kubelet.state().blocked_port = Some(9092);
    ns.shell("kubectl delete pvc data-milena-1 --wait=false; kubectl rollout restart statefulset/milena")?;
    for old in old_pods.iter().rev() {
        let pod = ns.wait_for("the next pod has rejoined", || {
            let pod = ns.pod(name(old))?;
            ensure!(uid(&pod) != uid(old), "it has not been replaced");
            let (status, body) = ns.kubelet.podman.get(&format!("http://{}:9404/health", address(&pod)))?;
            ensure!(status == 200, "{body}");
            Ok(pod)
        })?;
        check_live_but_not_ready(ns, &pod)?;
        ensure!(!ns.nodes()?.iter().any(is_terminating), "the rollout did not wait for {}", name(&pod));
        ns.kubelet.unblock(&pod)?;
    }
    ns.kubelet.state().blocked_port = None;
    ns.wait_for_restart(old_pods)?;
    let kept: Vec<_> = claims.iter().zip(ns.claims()?).map(|(old, new)| *old == new).collect();
    ensure!(kept == [true, false, true], "these claims were kept: {kept:?}");
    Ok(())
}

fn stop_second_pod(ns: &Namespace<'_>) -> Result<()> {
    step("while one pod is down, an eviction is denied, and a deleted pod keeps running");
    let (api, namespace) = (ns.kubelet.api, ns.kubelet.namespace);
    let wait_for_budget = |allowed: u32| {
        ns.wait_for("the disruption budget is current", || {
            let budget = api.get(&format!("/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets/milena"))?;
            ensure!(budget["status"]["disruptionsAllowed"] == allowed, "its status is {}", budget["status"]);
            Ok(())
        })
    };
    wait_for_budget(1)?;
    ns.take_down("milena-0")?;
    wait_for_budget(0)?;
    let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "milena-1"}});
    let (status, response) = api.request("POST", &ns.kubelet.path("pods/milena-1/eviction"), &eviction)?;
    ensure!(status == 429, "the eviction got {response}");

    let hook_logs = || ns.logs(|file| file.starts_with("milena-1.") && file.ends_with(".pre-stop"));
    let (pod, earlier) = (ns.pod("milena-1")?, hook_logs()?.len());
    ns.shell("kubectl delete pod milena-1 --wait=false")?;
    ns.wait_for("the preStop hook has checked twice", || {
        let log = hook_logs()?.split_off(earlier).concat();
        let has_stopped = !ns.pod("milena-1").is_ok_and(|now| uid(&now) == uid(&pod));
        ensure!(has_stopped || log.matches("error:").count() >= 2, "it logged: {log}");
        Ok(())
    })?;
    ensure!(ns.kubelet.probe(&pod, "livenessProbe").unwrap_or(false), "the preStop hook let a second node stop");
    ns.bring_back();
    ns.wait_for_rollout(3).map(drop)
}

/// Adds a fourth broker to a cluster, and removes it again.
fn scale(ns: &Namespace<'_>) -> Result<()> {
    step("add a broker, which restarts no other pod");
    let before = ns.nodes()?;
    ns.helm("upgrade", "--set brokers.replicas=4")?;
    let after = ns.wait_for_rollout(before.len() + 1)?;
    ensure!(before.iter().all(|old| after.iter().any(|pod| uid(pod) == uid(old))), "a pod has restarted");
    ns.kubelet.exec("milena-3", "milena topic create placed --replica-assignment 3:0:1 --timeout 2m")?;

    step("removing the broker is rejected until it is drained");
    ns.helm_is_rejected("upgrade", "--set brokers.replicas=3", "broker 3 is not drained")?;
    // Each failure adds a revision, so Helm's default target is now a rejected one.
    ns.helm_is_rejected("upgrade", "--set brokers.replicas=3", "broker 3 is not drained")?;
    ns.rollback_is_rejected("broker 3 is not drained")?;
    ensure!(ns.shell("helm history milena")?.contains("pending-rollback"), "the guide's recovery is unnecessary");
    ns.shell("helm rollback milena 2 --timeout 5m")?;
    ns.kubelet.exec("milena-0", "milena cluster drain 3 --yes --timeout 2m")?;
    ns.helm("upgrade", "--set brokers.replicas=3")?;
    ns.wait_for_rollout(before.len())?;
    ns.wait_for("the broker is unregistered", || ns.kubelet.exec("milena-0", "milena cluster remove 3"))?;
    ns.wait_for("three brokers are left", || {
        let ids = ns.brokers("id")?;
        ensure!(ids == [0, 1, 2], "the brokers are {ids:?}");
        Ok(())
    })
}

pub(super) fn single_node(ns: &Namespace<'_>) -> Result<()> {
    let values = json!({
        "brokers": {"replicas": 1},
        "controllers": {"replicas": 1},
        "external": {
            "type": "NodePort",
            "allowAnonymous": true,
            "brokers": [{"host": "node.example.com", "port": 30094}],
        },
        "web": {"enabled": true},
        "serviceAccount": {"create": true},
        "config": {"milena.web.name": r"a\b$(POD)"},
        "provisioning": "milena topic create orders --if-not-exists; milena produce orders <<<espresso",
    });
    fs::write(ns.directory().join("values.json"), values.to_string())?;
    step("racks are rejected if pods have no zone");
    ns.kubelet.state().lacks_zones = true;
    ns.helm_is_rejected("install", "-f values.json --set rack.enabled=true", "no topology.kubernetes.io/zone label")?;

    step("install, and use internal topics and the console");
    ns.helm("upgrade --install", "-f values.json")?;
    ns.wait_for_rollout(1)?;
    let consumed = ns.kubelet.exec("milena-0", "milena consume orders --group billing --timeout 2m")?;
    ensure!(consumed == "espresso\n", "the group read {consumed:?}");
    ns.wait_for("the console shows the configured name", || {
        let page = ns.shell(&format!("curl -sL -H 'Accept: text/html' http://{}:8081/", ns.service("milena-web")))?;
        ensure!(page.contains(r"a\b$(POD)"), "it responds with {page}");
        Ok(())
    })?;

    step("a failing script is not retried");
    let attempts = || ns.logs(|file| file.contains("-provisioning-") && file.ends_with(".log")).map(|logs| logs.len());
    let earlier = attempts()?;
    ns.helm_is_rejected("upgrade", "-f values.json --set 'provisioning=milena topic alter x --set a=b'", "error")?;
    ensure!(attempts()? == earlier + 1, "the script ran {} times", attempts()? - earlier);

    step("growing to three brokers is rejected without min.insync.replicas");
    ns.helm_is_rejected("upgrade", "--set controllers.replicas=1,brokers.replicas=3", "min.insync.replicas")?;
    // This also removes the service account.
    let grown = r"--set controllers.replicas=1,brokers.replicas=3 --set 'config.min\.insync\.replicas=1'";
    ns.helm("upgrade", grown)?;
    ns.wait_for_rollout(3)?;

    step("a broker can be evicted, but the only controller cannot");
    for (pod, expected) in [("milena-1", 201), ("milena-0", 429)] {
        let eviction = json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        let path = ns.kubelet.path(&format!("pods/{pod}/eviction?dryRun=All"));
        ns.wait_for("the disruption budgets are current", || {
            let (status, response) = ns.kubelet.api.request("POST", &path, &eviction)?;
            ensure!(status == expected, "the eviction of {pod} got {response}");
            Ok(())
        })?;
    }
    lose_sole_controller(ns, grown)
}

fn lose_sole_controller(ns: &Namespace<'_>, values: &str) -> Result<()> {
    step("the only controller does not format a new volume, even after a reinstallation");
    let wait_for_refusals = |count: usize| {
        let formats = ns.wait_for("the controller has started or refused to", || {
            let logs = ns.logs(|file| file.starts_with("milena-0.") && file.ends_with(".log"))?.concat();
            let formats = logs.matches(" formatted ").count();
            ensure!(formats > 1 || logs.matches("already exists, but").count() == count, "it has done neither");
            Ok(formats)
        })?;
        ensure!(formats == 1, "the controller has formatted {formats} volumes");
        Ok(())
    };
    ns.kubelet.state().may_exit = Some("milena-0");
    ns.shell("kubectl delete pvc data-milena-0 --wait=false; kubectl delete pod milena-0")?;
    wait_for_refusals(1)?;
    ns.uninstall()?;
    ns.helm("install", &format!("{values} --no-hooks"))?;
    wait_for_refusals(2)?;

    step("start over with a new cluster ID");
    ns.uninstall()?;
    ns.shell("kubectl delete pvc --selector app=milena")?;
    ns.kubelet.state().may_exit = None;
    ns.helm("install", &format!("{values} --set clusterId=q5jnEf8nTciz28x1dMDvYw"))?;
    ns.wait_for_rollout(3).map(drop)
}

pub(super) fn apply(ns: &Namespace<'_>) -> Result<()> {
    let client = || ns.client(&format!("{}:9092", ns.service("milena")), None);
    let apply = || ns.shell(&format!("kubectl apply -f {:?}", root().join(MANIFEST))).map(drop);
    let written = replace_released(ns, &client, apply)?;

    step("Helm takes over the current manifest without a restart, after it has rejected a wrong cluster ID");
    let pods = ns.nodes()?;
    let mistake = format!("{TAKEOVER} --set clusterId=q5jnEf8nTciz28x1dMDvYw");
    ns.helm_is_rejected("upgrade --install", &mistake, "clusterId is not the ID")?;
    ns.helm("upgrade --install", TAKEOVER)?;
    ensure!(ns.wait_for_rollout(3)?.iter().map(uid).eq(pods.iter().map(uid)), "a pod has restarted");
    written.check()
}

pub(super) fn takeover(ns: &Namespace<'_>) -> Result<()> {
    let (server, config) = (format!("{}:9092", ns.service("milena")), Cell::new(None));
    let client = || ns.client(&server, config.get());
    let written = replace_released(ns, &client, || ns.helm("upgrade --install", TAKEOVER))?;
    written.check()?;

    step("enabling TLS restarts all pods at once, after the preStop hook's four minutes");
    secured::create_secrets(ns)?;
    let pods = ns.nodes()?;
    ns.helm("upgrade", "--set tls.secretName=milena-tls --set checks.cluster=false")?;
    ns.shell("kubectl delete pod --selector app=milena")?;
    ns.wait_for_restart(&pods)?;
    config.set(Some("tls.properties"));
    written.check()
}

/// Installs the released manifest, and runs `replace` under load. The pods must keep their names and claims.
fn replace_released<'a>(
    ns: &Namespace<'_>,
    client: &'a dyn Fn() -> Command,
    replace: impl FnOnce() -> Result<()>,
) -> Result<Written<'a>> {
    step("install the released manifest");
    let manifest = root().join(RELEASED_MANIFEST);
    ns.shell(&format!("sed 's/image: .*/image: {IMAGE}/' {manifest:?} | kubectl apply -f -"))?;
    let (pods, claims) = (ns.wait_for_rollout(3)?, ns.claims()?);
    let load = Load::start(client)?;

    step("replace it under load");
    replace()?;
    ns.wait_for_restart(&pods)?;
    ensure!(ns.claims()? == claims, "the claims have changed");
    load.finish()
}
