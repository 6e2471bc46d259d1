//! The JSON of plans and outcomes.

use metadata::balance::Plan as Moves;
use serde_json::{Value, json};
use tools_common::ToJson;

use super::{
    ActiveMoves, BalanceProposal, Cancelled, DirDrained, DrainDirPlan, DrainPlan, Drained, ReplicasPlan,
    UncordonDirPlan, UncordonPlan, Uncordoned, UnregisterPlan, log_dirs::LogDirMoves,
};

/// The file format of kafka-reassign-partitions.sh, which ignores the additional `log_dir_moves`.
fn reassignment_file(moves: &Moves, log_dirs: &[LogDirMoves]) -> Value {
    let partitions = moves.changes.iter().map(
        |(name, change)| json!({ "topic": name.topic, "partition": name.partition, "replicas": change.to.to_json() }),
    );
    let dirs = log_dirs.iter().flat_map(|LogDirMoves { dirs, moves }| {
        moves.changes.iter().map(move |(name, change)| {
            let path = dirs.path(change.to[0]);
            json!({ "broker": dirs.broker.0, "topic": name.topic, "partition": name.partition, "log_dir": path })
        })
    });
    json!({ "version": 1, "partitions": partitions.collect::<Value>(), "log_dir_moves": dirs.collect::<Value>() })
}

impl ToJson for BalanceProposal {
    fn to_json(&self) -> Value {
        reassignment_file(&self.moves, &self.log_dirs)
    }
}

impl ToJson for DrainPlan {
    fn to_json(&self) -> Value {
        reassignment_file(&self.moves, &[])
    }
}

impl ToJson for Drained {
    fn to_json(&self) -> Value {
        json!({
            "drained_brokers": self.brokers.to_json(),
            "moved_replicas": self.moved.replicas,
            "moved_bytes": self.moved.bytes,
        })
    }
}

impl ToJson for DrainDirPlan {
    fn to_json(&self) -> Value {
        reassignment_file(&Moves::default(), std::slice::from_ref(&self.planned))
    }
}

impl ToJson for DirDrained {
    fn to_json(&self) -> Value {
        json!({
            "broker": self.broker.0,
            "drained_dir": self.path,
            "moved_replicas": self.moved.replicas,
            "moved_bytes": self.moved.bytes,
        })
    }
}

impl ToJson for UncordonPlan {
    fn to_json(&self) -> Value {
        json!({ "brokers": self.brokers.to_json() })
    }
}

impl ToJson for UncordonDirPlan {
    fn to_json(&self) -> Value {
        json!({ "broker": self.broker.0, "dir": self.path })
    }
}

impl ToJson for Uncordoned {
    fn to_json(&self) -> Value {
        match self {
            Self::Brokers(ids) => json!({ "returned_brokers": ids.to_json() }),
            Self::LogDir { broker, path } => json!({ "broker": broker.0, "returned_dir": path }),
        }
    }
}

impl ToJson for UnregisterPlan {
    fn to_json(&self) -> Value {
        json!({ "broker": self.broker.0 })
    }
}

impl ToJson for ActiveMoves {
    fn to_json(&self) -> Value {
        json!({ "moving_partitions": self.reassignments.len(), "log_dir_moves": self.log_dir_moves })
    }
}

impl ToJson for Cancelled {
    fn to_json(&self) -> Value {
        json!({
            "cancelled_partitions": self.reassignments,
            "cancelled_log_dir_moves": self.log_dir_moves,
            "unreachable_brokers": self.unreachable.to_json(),
        })
    }
}

impl ToJson for ReplicasPlan {
    fn to_json(&self) -> Value {
        let partitions = self.moves.changes.iter().map(|(name, change)| {
            json!({
                "partition": name.partition,
                "old_replicas": change.from.to_json(),
                "new_replicas": change.to.to_json(),
                "size_bytes": change.bytes,
            })
        });
        json!({
            "topic": self.topic,
            "executed": self.is_applied,
            "partitions": partitions.collect::<Value>(),
            "new_leader": self.election.as_ref().map(|(_, id)| id.0),
            "copied_replicas": self.moves.copies(),
            "copied_bytes": self.moves.bytes(),
            "warnings": self.warnings.iter().map(ToString::to_string).collect::<Value>(),
        })
    }
}
