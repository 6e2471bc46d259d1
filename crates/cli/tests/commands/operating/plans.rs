//! What happens if the cluster changes between planning and applying.

use client::{
    Admin, ClusterOptions,
    admin::{ConfigResource, ResourceType},
};
use protocol::types::BrokerId;
use serde_json::json;
use testkit::process::Signal;
use tools::{
    group::{
        delete_offsets::DeleteOffsetsPlan,
        reset_offsets::{ResetPlan, Scope, Target},
    },
    quota::{AlterQuotas, Entity, QuotaType, USER},
    reassignment::{BalancePlan, DrainPlan, ReplicasPlan, Wanted},
};
use tools_common::{ErrorKind, Plan as _, Unattended};

use super::Cluster;

async fn connect(cluster: &Cluster) -> Admin {
    Admin::new(client::Cluster::connect(ClusterOptions::bootstrap(&cluster.address).unwrap()).await.unwrap())
}

#[tokio::test]
async fn a_script_tolerates_a_concurrent_run_and_a_new_broker() {
    let mut cluster = Cluster::start("");
    cluster.ok("quota set --user ann --produce 1MiB");
    cluster.produce("t", "abc");
    cluster.produce("other", "a");
    cluster.ok("group reset-offsets g -t other --to-latest --execute");
    let admin = connect(&cluster).await;

    let scope = Scope::Topics { names: &["t"], partitions: &[] };
    let reset = ResetPlan::new(&admin, "g", scope, Target::Latest).await.unwrap();
    cluster.ok("group reset-offsets g -t t --to-latest --execute");
    reset.apply(&admin, &Unattended).await.unwrap();

    let mut delete = DeleteOffsetsPlan::new(&admin, "g", "t", &[]).await.unwrap();
    cluster.ok("group delete-offsets g --topic t --yes");
    delete.apply(&admin, &Unattended).await.unwrap();

    let remove = AlterQuotas::remove(&admin, Entity::new([(USER, Some("ann"))]), &QuotaType::ALL).await.unwrap();
    cluster.ok("quota remove --user ann");
    remove.apply(&admin, &Unattended).await.unwrap();

    let balance = BalancePlan::new(&admin, None, &Unattended).await.unwrap();
    cluster.add_broker(2, "");
    balance.apply(&admin, &Unattended).await.unwrap();

    let drain = DrainPlan::new(&admin, vec![BrokerId(2)], None, &Unattended).await.unwrap();
    cluster.add_broker(3, "");
    drain.apply(&admin, &Unattended).await.unwrap();
}

#[tokio::test]
async fn the_default_throttle_does_not_replace_one_that_was_set_after_planning() {
    const RATE: &str = "leader.replication.throttled.rate";
    let cluster = Cluster::start("");
    let admin = connect(&cluster).await;
    let balance = BalancePlan::new(&admin, None, &Unattended).await.unwrap();
    cluster.ok(&format!("config alter broker default --set {RATE}=12345"));
    let resource = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    let rate = async || admin.describe_configs(&resource, Some(&[RATE]), false).await.unwrap().pop()?.value;
    let mut retry = admin.cluster().retry();
    while rate().await.is_none() {
        assert!(retry.again().await);
    }
    balance.apply(&admin, &Unattended).await.unwrap();
    // A broker that knows this topic also knows all earlier changes.
    cluster.produce("later", "a");
    assert_eq!(rate().await.as_deref(), Some("12345"));
}

#[tokio::test]
async fn a_failed_request_does_not_pass_for_an_acl_that_hides_topics() {
    let mut cluster = Cluster::start("");
    let admin = connect(&cluster).await;
    assert!(!tools_common::acls_hide_topics(&admin).await.unwrap());
    cluster.end(1, Signal::KILL);
    let error = tools_common::acls_hide_topics(&admin).await.unwrap_err();
    assert!(!tools_common::failure::is_denied(&error), "{error}");
}

#[tokio::test]
async fn removing_a_replica_is_stale_after_a_new_topic_id_or_min_isr() {
    const CREATE: &str = "topic create t --replica-assignment 1:2";
    let mut cluster = Cluster::start("");
    cluster.add_broker(2, "");
    cluster.ok(CREATE);
    let admin = connect(&cluster).await;
    for meanwhile in [&["topic delete t", CREATE][..], &["topic alter t --set min.insync.replicas=2"]] {
        cluster.wait_for_partitions("t", "leader", &json!([1]));
        let plan = ReplicasPlan::new(&admin, "t", Wanted::Factor(1), None, &Unattended).await.unwrap();
        plan.verify(&admin).await.unwrap();
        for line in meanwhile {
            cluster.ok(line);
        }
        // The broker that responds may not have the change yet.
        let mut retry = admin.cluster().retry();
        while !plan.verify(&admin).await.is_err_and(|error| error.kind() == ErrorKind::StalePlan) {
            assert!(retry.again().await, "{meanwhile:?}");
        }
    }
}
