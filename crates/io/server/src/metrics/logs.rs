//! Logs, their directories, and damage in them.
//!
//! Source: Kafka `LogManager`, `UnifiedLog`.

use std::sync::Arc;

use broker::node::Node;
use http::metrics::Writer;
use protocol::status::RepairState;
use replica_manager::Partition;

pub(super) fn write(node: &Node, responsive: &[Arc<Partition>], per_partition: bool, out: &mut Writer) {
    let listed = if per_partition { responsive } else { &[] };
    let label = |log: &Arc<Partition>| out.labels(&[("topic", &log.topic()), ("partition", &log.index())]);
    let labels = listed.iter().map(label).collect::<Vec<_>>();
    let mut per_log = |name: &str, help: &str, value: fn(&Partition) -> i64| {
        let mut family = out.gauges(name, help);
        for (partition, labels) in listed.iter().zip(&labels) {
            family.labeled(labels, value(partition));
        }
    };
    per_log("kafka_log_log_size", "Log size in bytes", |partition| partition.size() as i64);
    per_log("kafka_log_log_logstartoffset", "Log start offset", |partition| partition.log_start().0);
    per_log("kafka_log_log_logendoffset", "Log end offset", |partition| partition.log_end().0);
    let help = "Forward clock jump that retention is ignoring, in milliseconds";
    out.gauge("milena_log_clock_ahead_ms", help, node.replicas.clock_ahead_ms());
    write_directories(node, out);
    write_damage(node, responsive, out);
    write_repairs(node, out);
}

fn write_directories(node: &Node, out: &mut Writer) {
    let dirs = node.replicas.dirs.described().collect::<Vec<_>>();
    let online = dirs.iter().filter_map(|&(name, dir)| Some((name, dir?.space.status()))).collect::<Vec<_>>();
    let offline = dirs.len() - online.len();
    out.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Offline log directories", offline);
    let mut family = out.gauges("kafka_log_logmanager_logdirectoryoffline", "1 if the log directory is offline");
    for (name, dir) in &dirs {
        family.series(&[("logDirectory", name)], i64::from(dir.is_none()));
    }
    let mut family = out.gauges("milena_disk_free_bytes", "Free disk space in bytes at the last check");
    for (name, space) in &online {
        family.series(&[("logDirectory", name)], i64::try_from(space.free).unwrap_or(i64::MAX));
    }
    let help = "Disk space state: 0 normal, 1 alert, 2 producers throttled, 3 writes rejected";
    let mut family = out.gauges("milena_disk_level", help);
    for (name, space) in &online {
        family.series(&[("logDirectory", name)], space.level as i64);
    }
}

fn write_damage(node: &Node, responsive: &[Arc<Partition>], out: &mut Writer) {
    let scrubber = &node.replicas.scrubber;
    out.counter("milena_scrubber_bytes", "Log bytes whose checksums the scrubber verified", scrubber.bytes.get());
    out.counter("milena_scrubber_passes", "Completed scrubber passes over all logs", scrubber.passes.get());
    out.gauge("milena_scrubber_pass_percent", "Progress of the current scrubber pass", scrubber.percent());
    let help = "Corrupt offsets that cannot be read, labeled with their file";
    let mut family = out.gauges("milena_log_damaged_offsets", help);
    for damage in responsive.iter().flat_map(|partition| partition.damage()) {
        family.series(
            &[
                ("topic", &damage.partition.topic),
                ("partition", &damage.partition.partition),
                ("file", &damage.path.display()),
                ("first", &damage.offsets.start),
                ("last", &damage.offsets.end.plus(-1)),
            ],
            damage.offsets.end.0 - damage.offsets.start.0,
        );
    }
}

fn write_repairs(node: &Node, out: &mut Writer) {
    let repairs = &node.replicas.repairs;
    out.counter("milena_repair_segments", "Segments rewritten by repairs", repairs.segments.get());
    let help = "Bytes that repairs restored from other replicas or remote storage";
    out.counter("milena_repair_bytes", help, repairs.bytes.get());
    out.counter("milena_repair_indexes", "Corrupt or missing index files that were rebuilt", repairs.indexes.get());
    let help = "Offsets without an intact copy that an operator discarded";
    out.counter("milena_repair_discarded_offsets", help, repairs.discarded_offsets.get());
    let label = |state: &RepairState| match state {
        RepairState::Repairing | RepairState::Unknown => "repairing",
        RepairState::Waiting { .. } | RepairState::AwaitsMirror => "waiting",
        RepairState::NeedsSpace => "needs_space",
        RepairState::Lost => "lost",
    };
    let states = repairs.states();
    let help = "Partitions with corrupt or missing records, by state: repairing, waiting, needs_space or lost";
    let mut family = out.gauges("milena_repair_partitions", help);
    for name in ["repairing", "waiting", "needs_space", "lost"] {
        family.series(&[("state", &name)], states.iter().filter(|(_, state)| label(state) == name).count());
    }
}
