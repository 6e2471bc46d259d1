//! Faults that make other brokers take over this one's partitions, although it is running.

use broker::node::Node;
use http::metrics::Writer;

pub(super) fn write(node: &Node, out: &mut Writer) {
    let help = "1 if leadership moves away from this running broker, by cause: `stalled_log_dir` or `unreachable`";
    let mut impaired = out.gauges("milena_broker_impaired", help);
    if let Some(found) = node.impairments.found() {
        let is_stalled = found.stalled_dirs.iter().any(|stalled| !stalled.is_recovering);
        let is_unreachable = node.controller_clients.lifecycle.is_unreachable();
        impaired.series(&[("cause", &"stalled_log_dir")], i64::from(is_stalled));
        impaired.series(&[("cause", &"unreachable")], i64::from(is_unreachable));
    }
}
