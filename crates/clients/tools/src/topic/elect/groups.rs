//! Finds the groups that have read records which an unclean election has lost.
//!
//! The end of the new leader's log is not enough. If it has led before, its last records may be others than those that
//! a later leader wrote at the same offsets. Only leader epochs show where the two logs part.

use client::Admin;
use health::beyond_end::{BeyondEnd, epoch_end};
use protocol::{sorted::SortedMap, types::LeaderEpoch};
use tools_common::TABLE_GROUPS;

use super::{Election, Outcome};

/// Fills [`Election::groups_ahead`]. Returns why there may be more.
pub(super) async fn find(admin: &Admin, elections: &mut [Election]) -> Vec<String> {
    let mut unknown = Vec::new();
    let (mut commits, mut retry) = (SortedMap::new(), admin.cluster().retry());
    for election in elections {
        let (Outcome::Elected(leader), Some(loss)) = (&election.outcome, &election.loss) else { continue };
        let at = election.candidates.iter().position(|id| Some(*id) == *leader);
        let Some(end) = at.and_then(|at| loss.ends[at]).or(loss.end().map(|(least, _)| least)) else { continue };
        let (partition, mut epoch_ends) = (&election.partition, SortedMap::new());
        // The writer of a table finds its place by itself.
        for (group, offset) in loss.readers.iter().filter(|(group, _)| !group.starts_with(TABLE_GROUPS)) {
            if !commits.contains_key(group) {
                let found = admin.committed_offsets(group, None).await;
                let found = found.map_err(|error| unknown.push(format!("group '{group}': {error}")));
                commits.insert(group.clone(), found.unwrap_or_default());
            }
            let own = commits[group].get(partition).map(|commit| commit.leader_epoch).filter(|epoch| epoch.0 >= 0);
            // The loss of the last leader has raised the epoch. A log that has its epoch agrees with it to the end.
            let epoch = own.unwrap_or(LeaderEpoch((election.epoch.0 - 1).max(0)));
            while !epoch_ends.contains_key(&epoch) {
                let found = epoch_end(admin, partition, epoch).await;
                if found.is_some() || !retry.again().await {
                    unknown.extend(
                        found.is_none().then(|| {
                            format!("the leader of {partition} did not report the end offset of epoch {epoch}")
                        }),
                    );
                    epoch_ends.insert(epoch, found);
                }
            }
            let found = epoch_ends[&epoch];
            let diverged = found.filter(|found| found.epoch == epoch).map(|found| found.offset);
            let lacks_its_epoch = own.is_some() && found.is_some_and(|found| found.epoch < epoch);
            if *offset > diverged.unwrap_or(end) || lacks_its_epoch {
                let (group, partition) = (group.clone(), partition.clone());
                election.groups_ahead.push(BeyondEnd { group, partition, offset: *offset, end, diverged });
            }
        }
    }
    unknown
}
