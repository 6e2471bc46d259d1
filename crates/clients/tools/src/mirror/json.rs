//! Mirrors as JSON.

use metadata::mirror::Omissions;
use protocol::status::{Impact, MirrorFaultKind, Omission, SyncTask};
use serde_json::{Value, json};
use tools_common::ToJson;

use super::{Mirror, MirrorPartition, MirrorTopic};

pub(super) fn task_name(task: SyncTask) -> &'static str {
    match task {
        SyncTask::Topics => "topics",
        SyncTask::Acls => "acls",
        SyncTask::Offsets => "offsets",
        SyncTask::Unknown => "unknown",
    }
}

fn fault_name(kind: MirrorFaultKind) -> &'static str {
    match kind {
        MirrorFaultKind::Unreachable => "unreachable",
        MirrorFaultKind::Authentication => "authentication",
        MirrorFaultKind::Authorization => "authorization",
        MirrorFaultKind::Diverged { .. } => "diverged",
        MirrorFaultKind::TopicDeleted => "topic_deleted",
        MirrorFaultKind::TopicRecreated => "topic_recreated",
        MirrorFaultKind::ClusterChanged => "cluster_changed",
        MirrorFaultKind::Unsupported => "unsupported",
        MirrorFaultKind::Corrupt => "corrupt",
        MirrorFaultKind::MissedCompaction => "missed_compaction",
        MirrorFaultKind::SourceIsMirror => "source_is_mirror",
        MirrorFaultKind::TopicExists => "topic_exists",
        MirrorFaultKind::Destination | MirrorFaultKind::Rejected => "destination",
        MirrorFaultKind::Unmatched => "unmatched",
        MirrorFaultKind::Hidden => "hidden",
        MirrorFaultKind::Skipped => "skipped",
        MirrorFaultKind::Unverified => "unverified",
        MirrorFaultKind::Differs => "differs",
        MirrorFaultKind::Pending => "pending",
        MirrorFaultKind::Released => "released",
        MirrorFaultKind::Unknown => "unknown",
    }
}

pub(super) fn omissions(all: &Omissions) -> Value {
    let one = |(task, omission): (SyncTask, &Omission)| {
        json!({
            "task": task_name(task),
            "resource": omission.resource,
            "kind": fault_name(omission.fault.kind),
            "reason": omission.fault.detail,
            "blocks_stop": omission.impact() > Impact::Note,
        })
    };
    all.iter().map(one).collect()
}

fn partition((topic, partition): (&MirrorTopic, &MirrorPartition)) -> Value {
    let status = partition.status.as_ref();
    json!({
        "topic": topic.name,
        "partition": partition.index,
        "state": partition.state.to_string(),
        "source_offset": status.and_then(|status| status.source_offset).map(|offset| offset.0),
        "destination_offset": status.map(|status| status.destination_offset.0),
        "lag": partition.lag(),
        "lag_ms": partition.lag_ms(),
        "diverged_at": partition.diverged_at().map(|offset| offset.0),
        "error": partition.fault().map(|fault| fault_name(fault.kind)),
        "reason": partition.reason(),
    })
}

impl ToJson for Mirror {
    fn to_json(&self) -> Value {
        let syncs = self.sync_statuses().map(|(broker, sync)| {
            let errors = sync.faults.items.iter().map(|item| {
                json!({ "resource": item.resource, "error": fault_name(item.fault.kind), "reason": item.fault.detail })
            });
            json!({
                "task": task_name(sync.task),
                "broker": broker.0,
                "last_success_age_ms": sync.last_success_age_ms,
                "last_round_age_ms": sync.round_age_ms(),
                "errors": errors.collect::<Value>(),
                "omitted_errors": sync.faults.omitted,
            })
        });
        json!({
            "name": self.name(),
            "source": self.source(),
            "source_cluster_id": self.config.source_cluster_id,
            "phase": self.config.phase.name(),
            "configs": self.settings.iter().map(|(key, value)| (key, value.as_deref())).collect::<Value>(),
            "lag": self.lag(),
            "partitions": self.partitions().map(partition).collect::<Value>(),
            "omissions": omissions(&self.omissions()),
            "syncs": syncs.collect::<Value>(),
            "unanswered_brokers": self.syncs.iter().filter(|(_, syncs)| syncs.is_none()).map(|(id, _)| id.0).collect::<Value>(),
        })
    }
}
