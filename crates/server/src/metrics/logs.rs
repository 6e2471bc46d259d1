//! Logs, their directories, and damage in them.
//!
//! Source: Kafka `LogManager`, `UnifiedLog`.

use std::sync::Arc;

use broker::{node::Node, replicas::partition::Partition};
use http::metrics::Writer;

pub(super) fn write(node: &Node, responsive: &[Arc<Partition>], out: &mut Writer) {
    let mut per_log = |name: &str, help: &str, value: fn(&Partition) -> i64| {
        let mut family = out.gauges(name, help);
        for partition in responsive {
            family.series(&[("topic", &partition.topic()), ("partition", &partition.index())], value(partition));
        }
    };
    per_log("kafka_log_log_size", "Bytes of a log", |partition| partition.size() as i64);
    per_log("kafka_log_log_logstartoffset", "First offset of a log", |partition| partition.log_start().0);
    per_log("kafka_log_log_logendoffset", "Next offset of a log", |partition| partition.log_end().0);
    let help = "Jump of the clock that retention does not believe";
    out.gauge("milena_log_clock_ahead_ms", help, node.replicas.clock_ahead_ms());
    write_directories(node, out);
    write_damage(node, responsive, out);
}

fn write_directories(node: &Node, out: &mut Writer) {
    let dirs = node.replicas.dirs.described().collect::<Vec<_>>();
    let online = dirs.iter().filter_map(|&(name, dir)| Some((name, dir?.space.status()))).collect::<Vec<_>>();
    let offline = dirs.len() - online.len();
    out.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed", offline);
    let mut family = out.gauges("kafka_log_logmanager_logdirectoryoffline", "1 where a log directory failed");
    for (name, dir) in &dirs {
        family.series(&[("logDirectory", name)], i64::from(dir.is_none()));
    }
    let mut family = out.gauges("milena_disk_free_bytes", "Room on the disk, as last seen");
    for (name, space) in &online {
        family.series(&[("logDirectory", name)], i64::try_from(space.free).unwrap_or(i64::MAX));
    }
    let help = "0 enough room, 1 alert, 2 producers slowed down, 3 producers refused";
    let mut family = out.gauges("milena_disk_level", help);
    for (name, space) in &online {
        family.series(&[("logDirectory", name)], space.level as i64);
    }
}

fn write_damage(node: &Node, responsive: &[Arc<Partition>], out: &mut Writer) {
    let scrubber = &node.replicas.scrubber;
    out.counter("milena_scrubber_bytes", "Bytes of logs whose checksums were looked at", scrubber.bytes.get());
    out.counter("milena_scrubber_passes", "Times that all logs were looked at", scrubber.passes.get());
    out.gauge("milena_scrubber_pass_percent", "How much of the pass under way is done", scrubber.percent());
    let help = "Offsets that are damaged and cannot be read, and the file they are in";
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
