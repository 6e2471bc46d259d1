//! What a mirror copies besides records: topics, configs, ACLs and committed offsets.

use std::path::{Path, PathBuf};

use metadata::mirror::{TopicMirror, TopicState};
use protocol::{
    ErrorCode,
    api::ApiKey,
    messages::{
        alter_share_group_offsets::{
            AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
        },
        create_acls::{AclCreation, CreateAclsRequest},
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::DeleteTopicsRequest,
        describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup},
        find_coordinator::FindCoordinatorRequest,
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch::OffsetFetchRequest,
        update_features::{FeatureUpdateKey, UpdateFeaturesRequest},
    },
    records::{BatchBuilder, Compression},
    sorted::SortedSet,
    status::{MirrorFaultKind, MirrorPartitionStatus, RepairState, SyncStatus, SyncTask},
    types::Offset,
};
use storage::disk::read_file;

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    permissions::AUTHORIZER,
    repair,
    requests::{DIR, fetch_partition, fetch_request, only_produced, produce_request, set_configs},
    transaction_failover::patiently,
};

const SECURED: [(&str, &str); 2] = [AUTHORIZER, ("super.users", "User:ANONYMOUS")];
const DENY: i8 = 2;
const ALLOW: i8 = 3;

const KAFKA_2_1: &[(ApiKey, i16)] = &[
    (ApiKey::METADATA, 7),
    (ApiKey::FETCH, 10),
    (ApiKey::LIST_OFFSETS, 4),
    (ApiKey::OFFSET_FETCH, 5),
    (ApiKey::LIST_GROUPS, 2),
    (ApiKey::DESCRIBE_CONFIGS, 2),
    (ApiKey::DESCRIBE_ACLS, 1),
];

/// A cluster whose source has three records in the topic `t`.
fn with_source(nodes: i32, here: &[(&'static str, &'static str)], there: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(nodes, here);
    cluster.until("a cluster", is_agreed);
    cluster.add_source(there);
    let source = &mut cluster.source().cluster;
    create(source, "t");
    let produced = source.ask(0, 9, &produce_request(-1, &[("t", 0, batch(&["a", "b", "c"]))]));
    assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
    cluster
}

fn create(cluster: &mut Cluster, name: &'static str) {
    create_with(cluster, name, &[]);
}

fn create_with(cluster: &mut Cluster, name: &'static str, configs: &[(&'static str, &'static str)]) {
    let configs =
        configs.iter().map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    };
    let created = cluster.ask(0, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE);
}

fn configure(cluster: &mut Cluster, kind: i8, name: &'static str, configs: &[(&'static str, &'static str)]) {
    let result = cluster.ask(0, 1, &set_configs(kind, name, configs)).responses.remove(0);
    assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
}

fn create_mirror(cluster: &mut Cluster, key: &'static str, value: &'static str) {
    cluster.meet();
    configure(cluster, 4, "", &[("milena.mirror.dr.bootstrap.servers", "source:9092"), (key, value)]);
}

fn move_to(cluster: &mut Cluster, state: TopicState) {
    let next = TopicMirror::of_topic(&cluster.node(0).image(), "t").expect("a mirror topic").next(state);
    configure(cluster, 2, "t", &[("milena.mirror", next.to_string().leak())]);
}

fn state(cluster: &Cluster, topic: &str) -> Option<TopicState> {
    TopicMirror::of_topic(&cluster.node(0).image(), topic).map(|member| member.state)
}

fn status(cluster: &Cluster, at: usize, task: SyncTask) -> Option<SyncStatus> {
    let node = cluster.node(at);
    let statuses = node.mirroring.tasks.statuses(&node.image(), cluster.now.mono).remove("dr")?;
    statuses.into_iter().find(|sync| sync.task == task)
}

fn has_fault(cluster: &Cluster, task: SyncTask, kind: MirrorFaultKind) -> bool {
    status(cluster, 0, task).is_some_and(|sync| sync.faults.items.iter().any(|it| it.fault.kind == kind))
}

/// Waits as a planned stop does: for a successful round on every broker that starts after this call.
fn await_offsets(cluster: &mut Cluster) {
    for elapsed_ms in 0.. {
        let is_done = |sync: &SyncStatus| sync.last_success_age_ms.is_some_and(|age_ms| age_ms < elapsed_ms);
        let mut syncs = cluster.running().map(|(at, _)| (at, status(cluster, at, SyncTask::Offsets)));
        let Some((at, sync)) = syncs.find(|(_, sync)| !sync.as_ref().is_some_and(is_done)) else { return };
        drop(syncs);
        assert!(
            elapsed_ms < 15_000,
            "{sync:?} {:?}",
            cluster.node(at).mirroring.fetchers.mirror_topics(cluster.now.mono)
        );
        cluster.step();
    }
}

fn coordinator(cluster: &mut Cluster, at: usize, group: &str) -> usize {
    let request = FindCoordinatorRequest { key: group.to_owned().into(), ..FindCoordinatorRequest::default() };
    patiently(cluster, at, 0, &request, |response| response.error_code).node_id.0 as usize - 1
}

fn commit(cluster: &mut Cluster, group: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition { committed_offset: Offset(offset), ..Default::default() };
    let topic = OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = OffsetCommitRequest { group_id: group.to_owned().into(), topics: vec![topic], ..Default::default() };
    let at = coordinator(cluster, 0, group);
    let response = patiently(cluster, at, 8, &request, |response| response.topics[0].partitions[0].error_code);
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NONE);
}

fn committed(cluster: &mut Cluster, group: &str) -> Option<i64> {
    let request = OffsetFetchRequest { group_id: group.to_owned().into(), topics: None, ..Default::default() };
    let at = coordinator(cluster, 0, group);
    let response = patiently(cluster, at, 7, &request, |response| response.error_code);
    response.topics.first().map(|topic| topic.partitions[0].committed_offset.0)
}

#[test]
fn the_manager_follows_topics_and_stops_them_without_the_source() {
    let mut cluster = with_source(1, &[], &[("log.retention.ms", "-1")]);
    create(&mut cluster, "taken");
    create(&mut cluster.source().cluster, "taken");
    create(&mut cluster.source().cluster, "unselected");
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t.*");
    cluster.until("the topic", |cluster| state(cluster, "t") == Some(TopicState::Mirroring));
    cluster.until("the conflict", |cluster| has_fault(cluster, SyncTask::Topics, MirrorFaultKind::TopicExists));
    let retention = |cluster: &Cluster| cluster.node(0).image().configs.topic("t").unwrap()["retention.ms"].clone();
    assert_eq!((retention(&cluster).as_str(), state(&cluster, "taken")), ("-1", None));
    assert!(cluster.node(0).image().topics.id("unselected").is_none());

    let source = &mut cluster.source().cluster;
    configure(source, 2, "t", &[("retention.ms", "99999999")]);
    let topics = vec![CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
    source.ask(0, 3, &CreatePartitionsRequest { topics, timeout_ms: 1000, validate_only: false });
    cluster.until("the config", |cluster| retention(cluster) == "99999999");
    assert_eq!(cluster.node(0).image().topics.by_name("t").unwrap().partitions.len(), 3);

    cluster.source().is_reachable = false;
    move_to(&mut cluster, TopicState::Stopping);
    cluster.pass(300);
    assert_eq!(state(&cluster, "t"), Some(TopicState::Stopped));
}

#[test]
fn a_stop_appends_one_producer_reset_in_its_own_leader_epoch() {
    let mut cluster = with_source(1, &[], &[]);
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
    cluster.until("the records", |cluster| has_copied(cluster, 3));
    move_to(&mut cluster, TopicState::Stopping);
    cluster.until("the stop", |cluster| state(cluster, "t") == Some(TopicState::Stopped));
    cluster.stop(0);
    cluster.start(0);
    cluster.until("the restart", |cluster| has_copied(cluster, 4));
    cluster.pass(1000);
    assert!(has_copied(&cluster, 4));
}

#[test]
fn every_coordinator_copies_offsets_until_the_stop() {
    let settings = [("offsets.topic.replication.factor", "3"), ("default.replication.factor", "3")];
    let mut cluster = with_source(3, &settings, &[]);
    let groups = [("a", 1), ("b", 2), ("c", 99)];
    groups.iter().for_each(|(group, offset)| commit(&mut cluster.source().cluster, group, *offset));
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
    cluster.until("the topic", |cluster| state(cluster, "t").is_some());
    cluster.pass(100);
    await_offsets(&mut cluster);
    assert_eq!(groups.map(|(group, _)| coordinator(&mut cluster, 0, group)).iter().collect::<SortedSet<_>>().len(), 3);
    assert_eq!(groups.map(|(group, _)| committed(&mut cluster, group)), [Some(1), Some(2), Some(3)]);

    commit(&mut cluster.source().cluster, "a", 3);
    move_to(&mut cluster, TopicState::Stopping);
    cluster.until("the stop", |cluster| state(cluster, "t") == Some(TopicState::Stopped));
    await_offsets(&mut cluster);
    assert_eq!(committed(&mut cluster, "a"), Some(1));
}

#[test]
fn offsets_are_copied_with_the_request_versions_of_kafka_2_1() {
    let mut cluster = with_source(1, &[], &[]);
    cluster.source().max_versions = KAFKA_2_1;
    ["a", "b"].iter().for_each(|group| commit(&mut cluster.source().cluster, group, 2));
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
    cluster.until("the topic", |cluster| state(cluster, "t").is_some());
    await_offsets(&mut cluster);
    assert_eq!(["a", "b"].map(|group| committed(&mut cluster, group)), [Some(2); 2]);
    cluster.source().is_reachable = false;
    cluster.until("the fault", |cluster| has_fault(cluster, SyncTask::Offsets, MirrorFaultKind::Unreachable));
}

fn warns(cluster: &Cluster) -> bool {
    let sync = status(cluster, 0, SyncTask::Offsets);
    sync.is_some_and(|sync| sync.omissions().any(|it| it.fault.kind == MirrorFaultKind::Unverified))
}

/// A mirror that has copied the offset of `job`, although the topic `out` has diverged.
fn with_offsets_ahead() -> Cluster {
    let mut cluster = with_source(1, &[], &[]);
    commit(&mut cluster.source().cluster, "job", 2);
    create(&mut cluster.source().cluster, "out");
    create(&mut cluster, "out");
    cluster.source().cluster.ask(0, 9, &produce_request(-1, &[("out", 0, batch(&["result"]))]));
    cluster.ask(0, 9, &produce_request(-1, &[("out", 0, batch(&["diverged"]))]));
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t,out");
    configure(&mut cluster, 2, "out", &[("milena.mirror", "name=dr,state=LOG_ALIGNMENT,revision=1")]);
    cluster.until("the warning", warns);
    await_offsets(&mut cluster);
    assert_eq!(committed(&mut cluster, "job"), Some(2));
    cluster
}

#[test]
fn the_warning_that_offsets_are_ahead_survives_a_restart_without_the_source() {
    let mut cluster = with_offsets_ahead();
    cluster.source().is_reachable = false;
    cluster.stop(0);
    cluster.start(0);
    cluster.until("the warning after a restart", warns);
}

#[test]
fn the_warning_that_offsets_are_ahead_ends_for_a_group_that_is_no_longer_copied() {
    let mut cluster = with_offsets_ahead();
    configure(&mut cluster, 4, "", &[("milena.mirror.dr.groups.include", "other")]);
    cluster.pass(10_000);
    assert!(warns(&cluster), "its offset is still ahead");
    let request = DeleteTopicsRequest { topic_names: vec!["out".into()], timeout_ms: 1000, ..Default::default() };
    assert_eq!(cluster.ask(0, 5, &request).responses[0].error_code, ErrorCode::NONE);
    cluster.until("the new copy", |cluster| state(cluster, "out") == Some(TopicState::Mirroring) && !warns(cluster));
    cluster.source().is_reachable = false;
    cluster.until("the fault", |cluster| has_fault(cluster, SyncTask::Offsets, MirrorFaultKind::Unreachable));
    assert!(!warns(&cluster));
    assert_eq!(committed(&mut cluster, "job"), Some(2));
}

fn set_share_start(cluster: &mut Cluster, offset: i64) {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset: Offset(offset) }];
    let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
    let (at, request) = (coordinator(cluster, 0, "s"), AlterShareGroupOffsetsRequest { group_id: "s".into(), topics });
    let response = patiently(cluster, at, 0, &request, |response| response.error_code);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
}

fn copied_share_start(cluster: &mut Cluster) -> i64 {
    await_offsets(cluster);
    let groups =
        vec![DescribeShareGroupOffsetsRequestGroup { group_id: "s".into(), topics: None, ..Default::default() }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let response = patiently(cluster, 0, 0, &request, |response| response.groups[0].error_code);
    response.groups[0].topics[0].partitions[0].start_offset.0
}

#[test]
fn a_share_group_keeps_its_progress_here_across_a_restart_until_the_source_is_reset() {
    let settings =
        [("share.coordinator.state.topic.replication.factor", "1"), ("share.coordinator.state.topic.min.isr", "1")];
    let mut cluster = with_source(1, &settings, &settings);
    set_share_start(&mut cluster.source().cluster, 1);
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
    cluster.until("the copy", |cluster| has_copied(cluster, 3));
    assert_eq!(copied_share_start(&mut cluster), 1);

    set_share_start(&mut cluster, 3);
    cluster.stop(0);
    cluster.start(0);
    cluster.until("the copy", |cluster| has_copied(cluster, 3));
    assert_eq!(copied_share_start(&mut cluster), 3);
    for (source, expected) in [(2, 3), (0, 0)] {
        set_share_start(&mut cluster.source().cluster, source);
        assert_eq!(copied_share_start(&mut cluster), expected);
    }
}

fn grant(cluster: &mut Cluster, principal: &'static str) {
    create_acl(cluster, principal, "*", ALLOW);
}

fn create_acl(cluster: &mut Cluster, principal: &'static str, host: &'static str, permission_type: i8) {
    let acl = AclCreation {
        resource_type: 2,
        resource_name: "t".into(),
        resource_pattern_type: 3,
        principal: principal.into(),
        host: host.into(),
        operation: 3,
        permission_type,
    };
    assert_eq!(cluster.ask(0, 3, &CreateAclsRequest { creations: vec![acl] }).results[0].error_code, ErrorCode::NONE);
}

fn principals(cluster: &Cluster) -> Vec<String> {
    let sorted = cluster.node(0).image().acls.iter().map(|acl| acl.principal.to_string()).collect::<SortedSet<_>>();
    sorted.into_iter().collect()
}

#[test]
fn acls_are_created_and_deleted_for_the_selected_principals() {
    let mut cluster = with_source(1, &SECURED, &SECURED);
    ["User:app-old", "User:local"].into_iter().for_each(|principal| grant(&mut cluster, principal));
    ["User:app-new", "User:remote"].into_iter().for_each(|principal| grant(&mut cluster.source().cluster, principal));
    create_mirror(&mut cluster, "milena.mirror.dr.acls.principals", "User:app-.*");
    configure(&mut cluster, 4, "", &[("milena.mirror.dr.topics.include", "t")]);
    cluster.until("the ACLs", |cluster| principals(cluster) == ["User:app-new", "User:local"]);
}

#[test]
fn a_range_that_grants_access_is_reported_instead_of_copied() {
    let mut cluster = with_source(1, &SECURED, &SECURED);
    let update = FeatureUpdateKey { feature: "metadata.version".into(), max_version_level: 32, ..Default::default() };
    let upgrade = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    assert_eq!(cluster.ask(0, 1, &upgrade).error_code, ErrorCode::NONE);
    create_acl(&mut cluster.source().cluster, "User:app-allowed", "10.0.0.0/8", ALLOW);
    create_acl(&mut cluster.source().cluster, "User:app-denied", "10.0.0.0/8", DENY);
    create_mirror(&mut cluster, "milena.mirror.dr.acls.principals", "User:app-.*");
    configure(&mut cluster, 4, "", &[("milena.mirror.dr.topics.include", "t")]);
    cluster.until("the fault", |cluster| has_fault(cluster, SyncTask::Acls, MirrorFaultKind::Unsupported));
    cluster.until("the denial", |cluster| !principals(cluster).is_empty());
    assert_eq!(principals(&cluster), ["User:app-denied"]);
}

#[test]
fn a_topic_that_cannot_be_aligned_holds_up_neither_topics_nor_acls() {
    let mut cluster = with_source(1, &SECURED, &SECURED);
    grant(&mut cluster, "User:app");
    // The source lacks this topic, so it stays in LOG_ALIGNMENT.
    create(&mut cluster, "own");
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "own");
    configure(&mut cluster, 2, "own", &[("milena.mirror", "name=dr,state=LOG_ALIGNMENT,revision=1")]);
    let selection = [("milena.mirror.dr.topics.include", "own,t"), ("milena.mirror.dr.acls.principals", "User:app")];
    configure(&mut cluster, 4, "", &selection);
    cluster.until("the topic and the ACLs", |cluster| state(cluster, "t").is_some() && principals(cluster).is_empty());
    assert_eq!(state(&cluster, "own"), Some(TopicState::LogAlignment));
}

fn produce_at_source(cluster: &mut Cluster, value: &str) {
    let produced = cluster.source().cluster.ask(0, 9, &produce_request(-1, &[("t", 0, batch(&[value]))]));
    assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
}

fn partition_status(cluster: &Cluster) -> Option<MirrorPartitionStatus> {
    cluster.node(0).mirroring.fetchers.mirror_topics(cluster.now.mono).remove("dr")?.pop()?.partitions.pop()
}

fn has_copied(cluster: &Cluster, end: i64) -> bool {
    partition_status(cluster).is_some_and(|it| it.destination_offset == Offset(end) && it.has_holes == Some(false))
}

fn segment() -> PathBuf {
    Path::new(DIR).join(format!("t-0/{:020}.log", 0))
}

fn read_segment(cluster: &Cluster) -> Vec<u8> {
    read_file(&cluster.members[0].disk, &segment(), 1 << 20).expect("a segment")
}

/// Flips a bit of `value`, and lets a consumer run into it. Returns the intact segment.
fn corrupt_record(cluster: &mut Cluster, value: &str) -> Vec<u8> {
    let intact = read_segment(cluster);
    let position = intact.windows(value.len()).position(|it| it == value.as_bytes()).expect("the value");
    cluster.members[0].disk.flip_bit(&segment(), position, 0);
    (0..6).for_each(|offset| _ = cluster.ask(0, 12, &fetch_request(&[("t", &[fetch_partition(0, offset)])])));
    intact
}

#[test]
fn the_only_replica_is_repaired_from_the_source() {
    for corrupt in ["first", "last"] {
        let mut cluster = with_source(1, &[], &[]);
        ["first", "second", "last"].into_iter().for_each(|value| produce_at_source(&mut cluster, value));
        create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
        cluster.until("the copy", |cluster| has_copied(cluster, 6));
        cluster.source().is_reachable = false;
        cluster.pass(3000);
        let intact = corrupt_record(&mut cluster, corrupt);
        cluster.until("the wait", |cluster| repair::state(cluster, 0) == Some(RepairState::AwaitsMirror));
        assert_eq!(partition_status(&cluster).and_then(|status| status.has_holes), Some(true));

        produce_at_source(&mut cluster, "later");
        cluster.source().is_reachable = true;
        cluster.until("the repair", |cluster| has_copied(cluster, 7) && repair::state(cluster, 0).is_none());
        assert!(read_segment(&cluster).starts_with(&intact));
    }
}

#[test]
fn a_repair_waits_for_a_source_that_mirrors_this_cluster_only_if_that_is_past_the_hole() {
    // The source ends at offset 3.
    for (value, expected) in [("third", RepairState::AwaitsMirror), ("fourth", RepairState::Lost)] {
        let mut cluster = with_source(1, &[], &[]);
        create(&mut cluster, "t");
        for value in ["first", "second", "third", "fourth", "last"] {
            cluster.ask(0, 9, &produce_request(-1, &[("t", 0, batch(&[value]))]));
        }
        let source = &mut cluster.source().cluster;
        source.add_source(&[]);
        create_mirror(source, "milena.mirror.dr.topics.include", "none");
        source.source().is_reachable = false;
        let joining = [("milena.mirror", "name=dr,state=LOG_ALIGNMENT,revision=1")];
        configure(source, 2, "t", &joining);

        create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
        configure(&mut cluster, 2, "t", &joining);
        let fault = |cluster: &Cluster| Some(partition_status(cluster)?.fault?.kind);
        cluster.until("the switchover", |cluster| fault(cluster) == Some(MirrorFaultKind::SourceIsMirror));
        // Reads do not verify what was just appended.
        cluster.pass(3000);
        corrupt_record(&mut cluster, value);
        cluster.until(value, |cluster| repair::state(cluster, 0).as_ref() == Some(&expected));
    }
}

#[test]
fn a_divergence_survives_a_restart_although_the_source_has_deleted_the_evidence() {
    let mut cluster = with_source(1, &[], &[]);
    create(&mut cluster, "t");
    cluster.ask(0, 9, &produce_request(-1, &[("t", 0, batch(&["stranded"]))]));
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "t");
    // As if the log had been aligned, and the source had then lost the record.
    let mut member = TopicMirror::new("dr", TopicState::LogAlignment);
    cluster.source().is_reachable = false;
    for _ in 0..2 {
        configure(&mut cluster, 2, "t", &[("milena.mirror", member.to_string().leak())]);
        member = member.next(TopicState::Mirroring);
    }
    cluster.source().is_reachable = true;
    let has_finding = |cluster: &Cluster| {
        TopicMirror::of_topic(&cluster.node(0).image(), "t").is_some_and(|it| !it.findings.is_empty())
    };
    cluster.until("the finding", has_finding);
    cluster.stop(0);
    let topics =
        vec![DeleteRecordsTopic { name: "t".into(), partitions: vec![DeleteRecordsPartition::before(0, Offset(3))] }];
    cluster.source().cluster.ask(0, 2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    cluster.start(0);
    let fault = |cluster: &Cluster| Some(partition_status(cluster)?.fault?.kind);
    cluster
        .until("the divergence", |cluster| fault(cluster) == Some(MirrorFaultKind::Diverged { offset: Offset::ZERO }));
    cluster.pass(20_000);
    assert!(has_finding(&cluster) && has_copied(&cluster, 1));
}

fn produce_keyed(cluster: &mut Cluster, key: &str, value: Option<&str>) {
    let mut records = BatchBuilder::new(Compression::NONE);
    records.append(cluster.now.wall, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
    let produced = cluster.ask(0, 9, &produce_request(-1, &[("c", 0, records.build())]));
    assert_eq!(only_produced(produced).error_code, ErrorCode::NONE);
}

#[test]
fn nothing_is_copied_after_unverified_records_until_the_finding_is_stored() {
    let mut cluster = with_source(1, &[], &[("log.cleaner.backoff.ms", "100")]);
    let compacted =
        [("cleanup.policy", "compact"), ("internal.segment.bytes", "1"), ("min.cleanable.dirty.ratio", "0")];
    create_with(&mut cluster, "c", &compacted[..1]);
    produce_keyed(&mut cluster, "lost", None);
    let source = &mut cluster.source().cluster;
    create_with(source, "c", &compacted);
    ["a", "a", "b", "c"].into_iter().for_each(|key| produce_keyed(source, key, Some("value")));
    cluster.pass(20_000);
    create_mirror(&mut cluster, "milena.mirror.dr.topics.include", "c");
    cluster.source().is_reachable = false;
    for state in ["name=dr,state=LOG_ALIGNMENT,revision=1", "name=dr,state=MIRRORING,revision=2"] {
        configure(&mut cluster, 2, "c", &[("milena.mirror", state)]);
    }
    cluster.source().is_reachable = true;
    cluster.until("the copy", |cluster| has_copied(cluster, 4));
    let findings = TopicMirror::of_topic(&cluster.node(0).image(), "c").unwrap().findings;
    assert_eq!(findings.to_string(), "0:unverified:0:1");
}

#[test]
fn a_missing_authorizer_is_reported_and_deletes_nothing() {
    for (here, there) in [(&SECURED[..], &[][..]), (&[][..], &SECURED[..])] {
        let mut cluster = with_source(1, here, there);
        if !here.is_empty() {
            grant(&mut cluster, "User:app");
        }
        let before = principals(&cluster);
        create_mirror(&mut cluster, "milena.mirror.dr.acls.principals", "User:app");
        cluster.until("the fault", |cluster| has_fault(cluster, SyncTask::Acls, MirrorFaultKind::Unsupported));
        assert_eq!(principals(&cluster), before);
    }
}
