//! What a node says that cannot join its cluster: a person has to learn from it what to correct.

use crate::cluster::{Cluster, is_agreed};

#[test]
fn a_node_says_that_another_one_runs_with_its_id() {
    let mut cluster = Cluster::of_one();
    cluster.join(2);
    cluster.until("two nodes", is_agreed);
    cluster.join(2);
    let told = "another broker with node.id=2 is registered with the active controller: it is still running, or its \
         session has not expired yet";
    cluster.until(told, |cluster| cluster.node(2).still_missing() == told);
}
