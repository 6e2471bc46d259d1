//! The dimensions that the controller holds: partitions and ACLs.

use std::{
    ops::Range,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::messages::{
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
    create_acls::{AclCreation, CreateAclsRequest},
    delete_acls::{DeleteAclsFilter, DeleteAclsRequest},
    describe_topic_partitions::{DescribeTopicPartitionsRequest, TopicRequest},
    list_partition_reassignments::ListPartitionReassignmentsRequest,
};
use testkit::{node::Node, process};

use super::{
    report::Cell,
    site::{MILLI, Site},
};
use crate::{
    groups::find_coordinator,
    http::download,
    payload::Payload,
    wire::{
        Connection, Topic,
        requests::{self, check},
    },
};

pub(super) const ACL_SETTINGS: &[&str] =
    &["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

const REGEX_GROUPS: usize = 20;
const FILTERS: usize = 1000;

pub(super) fn partitions(site: &mut Site, count: usize) -> Result<()> {
    let topics = site.fill(|site| site.create_topics("topic", count / 10, 10, &[]))?;
    let topic = &topics[topics.len() / 2];
    site.idle_row();
    site.milena_row("readiness probe, CPU ms", |site| {
        site.cost(MILLI, 200, |_, _| download(&site.http, "/health?in-sync").map(drop))
    });
    site.row("list no reassignments, CPU ms", |site| {
        let request = ListPartitionReassignmentsRequest::default();
        site.cost(MILLI, 1000, |node, _| check("ListPartitionReassignments", node.call(&request)?.error_code))
    });
    site.row("describe one topic, CPU ms", |site| {
        let topics = vec![TopicRequest { name: (&topic.name).into() }];
        let request = DescribeTopicPartitionsRequest { topics, ..Default::default() };
        site.cost(MILLI, 1000, |node, _| {
            let response = node.call(&request)?;
            check("DescribeTopicPartitions", response.topics.first().context("an empty response")?.error_code)
        })
    });
    site.row("change one topic config, CPU ms", |site| {
        site.cost(MILLI, 100, |node, number| node.set_config(Some(topic), "flush.messages", &(number + 2).to_string()))
    });
    site.milena_row("`milena topic describe`, CPU ms", |site| {
        site.cost(MILLI, 10, |_, _| milena(site, &["topic", "describe", &topic.name]))
    });
    site.milena_row("`milena cluster describe`, CPU ms", |site| {
        site.cost(MILLI, 3, |_, _| milena(site, &["cluster", "describe"]))
    });
    site.milena_row("/metrics, CPU ms", |site| site.cost(MILLI, 10, |_, _| download(&site.http, "/metrics").map(drop)));
    site.milena_row("/metrics, MB", |site| Ok(download(&site.http, "/metrics")? as f64 / 1e6));
    site.row("create a topic beside 20 regex groups, CPU ms", |site| create_beside_regex_groups(site));
    site.row("first write after kill -9, s", |site| first_write_after_kill(site, topic));
    site.row("start after kill -9, CPU s", |site| {
        site.settle()?;
        site.cpu()
    });
    Ok(())
}

fn milena(site: &Site, words: &[&str]) -> Result<()> {
    let mut command = Command::new(site.milena.as_ref().context("the broker is not Milena")?);
    command.args(words).args(["--profile", "none", "-b", &site.target().address]);
    process::run(&mut command, "", Duration::from_secs(60))?.success().map(drop)
}

/// The cost includes one heartbeat of each group, which is when Milena matches the new topic. Apache Kafka matches in
/// the background and at most every ten seconds, so it pays less and notices the topic later.
fn create_beside_regex_groups(site: &Site) -> Result<Cell> {
    let mut connection = site.connect()?;
    find_coordinator(&mut connection, "regex", 0)?;
    let mut members = Vec::new();
    for id in (0..REGEX_GROUPS).map(|number| format!("regex-{number}")) {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: id.clone().into(),
            member_id: id.clone().into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(format!("{id}-.*").into()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let member_epoch = site.retry(|| heartbeat(&mut connection, &join))?;
        let (group_id, member_id) = (join.group_id, join.member_id);
        members.push(ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() });
    }
    site.cost(MILLI, 20, |node, number| {
        node.create_topics(&[format!("new-{number}")], 1)?;
        for member in &mut members {
            member.member_epoch = heartbeat(node, member)?;
        }
        Ok(())
    })
}

fn heartbeat(connection: &mut Connection, request: &ConsumerGroupHeartbeatRequest<'_>) -> Result<i32> {
    let response = connection.call(request)?;
    check("ConsumerGroupHeartbeat", response.error_code)?;
    Ok(response.member_epoch)
}

fn first_write_after_kill(site: &mut Site, topic: &Topic) -> Result<f64> {
    let batch = Payload::of_size(1 << 10).bytes;
    site.restart(Node::kill)?;
    let begin = Instant::now();
    site.retry(|| site.connect()?.append(&requests::produce(topic, [(0, &batch[..])])))?;
    Ok(begin.elapsed().as_secs_f64())
}

pub(super) fn acls(site: &mut Site, count: usize) -> Result<()> {
    site.fill(|site| {
        let mut connection = site.connect()?;
        let mut requests = (0..count).step_by(1000).map(|first| first..count.min(first + 1000));
        requests.try_for_each(|numbers| create_acls(&mut connection, "topic", numbers))
    })?;
    site.row("create one, CPU ms", |site| {
        site.cost(MILLI, 50, |node, number| create_acls(node, "created", number..number + 1))
    });
    site.row("delete one, CPU ms", |site| {
        let prepare = |node: &mut Connection, numbers| create_acls(node, "deleted", numbers);
        site.cost_after(MILLI, 50, prepare, |node, number| delete_acls(node, "deleted", number..number + 1))
    });
    site.row("delete with 1,000 exact filters, CPU ms", |site| {
        let mut connection = site.connect()?;
        create_acls(&mut connection, "filtered", 0..FILTERS)?;
        site.settle()?;
        Ok(Cell::cost(site.cpu_of(|| delete_acls(&mut connection, "filtered", 0..FILTERS))? * MILLI))
    });
    Ok(())
}

/// Allows one user to read one topic.
fn acl(prefix: &str, number: usize) -> AclCreation<'static> {
    AclCreation {
        resource_type: 2,
        resource_name: format!("{prefix}-{number}").into(),
        resource_pattern_type: 3,
        principal: format!("User:user-{}", number % 100).into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    }
}

fn create_acls(connection: &mut Connection, prefix: &str, numbers: Range<usize>) -> Result<()> {
    let request = CreateAclsRequest { creations: numbers.map(|number| acl(prefix, number)).collect() };
    connection.call(&request)?.results.iter().try_for_each(|result| check("CreateAcls", result.error_code))
}

fn delete_acls(connection: &mut Connection, prefix: &str, numbers: Range<usize>) -> Result<()> {
    let filters = numbers.map(|number| acl(prefix, number)).map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.resource_pattern_type,
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
    });
    for result in connection.call(&DeleteAclsRequest { filters: filters.collect() })?.filter_results {
        check("DeleteAcls", result.error_code)?;
        ensure!(result.matching_acls.len() == 1, "DeleteAcls: a filter matched {} ACLs", result.matching_acls.len());
    }
    Ok(())
}
