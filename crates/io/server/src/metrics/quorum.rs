//! The metadata quorum and the controller, as this node sees them.
//!
//! Source: Kafka `KafkaRaftMetrics`, `QuorumControllerMetrics`.

use broker::node::Node;
use http::metrics::Writer;
use protocol::types::Now;

pub(super) fn write(node: &Node, now: Now, out: &mut Writer) {
    let overview = node.quorum.overview();
    let status = overview.status;
    let help = "1 if this node is the active controller";
    out.gauge("kafka_controller_kafkacontroller_activecontrollercount", help, i64::from(status.is_active));
    let applied = node.metadata_cache.latest().0.appended_at;
    let behind_ms = if status.is_active { 0 } else { (now.wall.0 - applied.0).max(0) };
    let help = "Age of the last metadata record that this node applied; 0 on the active controller";
    out.gauge("kafka_controller_kafkacontroller_lastappliedrecordlagms", help, behind_ms);
    let help = "Unclean leader elections";
    out.counter("kafka_controller_controllerstats_uncleanleaderelections", help, node.metrics.unclean_elections.get());
    let help = "Brokers that were incorrectly detected as dead";
    out.counter("milena_controller_false_deaths", help, node.metrics.false_deaths.get());

    let leader = overview.leader.map_or(-1, |id| id.0);
    out.gauge("kafka_server_raftmetrics_current_leader", "ID of the active controller; -1 if unknown", leader);
    let voted = status.voted.map_or(-1, |id| id.0);
    out.gauge(
        "kafka_server_raftmetrics_current_vote",
        "ID of the controller that this node voted for in this epoch; -1 if none",
        voted,
    );
    out.gauge("kafka_server_raftmetrics_current_epoch", "Epoch of the metadata quorum", status.epoch.0);
    out.gauge("kafka_server_raftmetrics_high_watermark", "High watermark of the metadata log", status.high_watermark.0);
    out.gauge("kafka_server_raftmetrics_log_end_offset", "Log end offset of the metadata log", status.log_end.0);
    let help = "Always 1, labeled with this node's state in the metadata quorum";
    out.gauges("kafka_server_raftmetrics_current_state", help).series(&[("current_state", &status.state)], 1);

    let to_controllers = &node.metrics.to_controllers;
    for (name, help, counter) in [
        ("request", "Requests to controllers", &to_controllers.requests),
        ("response", "Responses from controllers", &to_controllers.responses),
        ("outgoing_byte", "Bytes of requests to controllers", &to_controllers.bytes_out),
        ("incoming_byte", "Bytes of responses from controllers", &to_controllers.bytes_in),
    ] {
        out.counter(&format!("kafka_server_raftchannelmetrics_{name}"), help, counter.get());
    }
}
