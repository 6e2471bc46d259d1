//! The cleaner of compacted logs.
//!
//! Source: Kafka `LogCleaner`, `LogCleanerManager`.

use broker::node::Node;
use http::metrics::Writer;
use protocol::types::Now;

pub(super) fn write(node: &Node, now: Now, out: &mut Writer) {
    let status = node.replicas.cleaner.status(&node.replicas, now);
    let help = "Maximum dedupe buffer utilization in the latest cleaner runs, in percent";
    out.gauge("kafka_log_logcleaner_max_buffer_utilization_percent", help, status.max_buffer_utilization_percent);
    let help = "Percentage of the bytes read that the latest cleaner runs retained";
    out.gauge("kafka_log_logcleaner_cleaner_recopy_percent", help, status.recopy_percent);
    let help = "Maximum duration of the latest cleaner runs, in seconds";
    out.gauge("kafka_log_logcleaner_max_clean_time_secs", help, status.max_clean_time_secs);
    let help = "Maximum compaction delay in the latest cleaner runs, in seconds";
    out.gauge("kafka_log_logcleaner_max_compaction_delay_secs", help, status.max_compaction_delay_secs);
    out.gauge("kafka_log_logcleaner_deadthreadcount", "Cleaner threads that died", status.dead_threads);
    let help = "Highest dirty ratio of any compacted log, in percent";
    out.gauge("kafka_log_logcleanermanager_max_dirty_percent", help, status.max_dirty_percent);
    let help = "Milliseconds since the cleaner last checked for logs to compact";
    out.gauge("kafka_log_logcleanermanager_time_since_last_run_ms", help, status.since_last_run_ms);

    let help = "Compacted logs that cannot be cleaned";
    let mut family = out.gauges("kafka_log_logcleanermanager_uncleanable_partitions_count", help);
    for (dir, _) in node.replicas.dirs.described() {
        family.series(&[("logDirectory", &dir)], status.uncleanable.iter().filter(|log| log.dir == dir).count());
    }
    let mut family = out.gauges(
        "kafka_log_logcleanermanager_uncleanable_bytes",
        "Dirty bytes in compacted logs that cannot be cleaned",
    );
    for (dir, _) in node.replicas.dirs.described() {
        family.series(&[("logDirectory", &dir)], status.uncleanable_bytes.get(dir).copied().unwrap_or(0));
    }
    let help = "Uncleanable logs and the last failed cleaner run, labeled with the reason";
    let mut family = out.gauges("milena_log_cleaner_failure", help);
    let last = status.failure.iter().filter(|last| !status.uncleanable.contains(last));
    for log in status.uncleanable.iter().chain(last) {
        family.series(&[("topic", &log.topic), ("partition", &log.partition), ("reason", &log.reason)], 1);
    }
}
