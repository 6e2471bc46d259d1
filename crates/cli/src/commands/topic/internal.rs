//! Guards the topics in which brokers and the schema registry keep their state against deletion and trimming.

use anyhow::{Result, bail};
use metadata::topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE};

use crate::{ask, terminal::note};

const SCHEMAS_LOST: &str = "the registry loses schemas and their ids. Consumers then cannot decode the records that \
                            have these ids, and new schemas may get the same ones";

/// Says what is lost with the first records of the registry's topic. Trimming refuses the internal topics.
pub(super) fn warn_of_trim(name: &str) {
    if name == registry::TOPIC {
        note!("warning: {name} belongs to the schema registry; with its records, {SCHEMAS_LOST}");
    }
}

/// Says what is lost with internal topics. At a terminal it also asks, unless `yes` is the answer already.
pub(super) fn confirm_deletion(names: &[String], yes: bool) -> Result<()> {
    for name in names {
        let Some(loss) = loss(name) else { continue };
        note!("warning: {name} {loss}");
        if !yes && ask::is_anyone_there() && !ask::agrees(&format!("Delete {name}?"))? {
            bail!("nothing was deleted");
        }
    }
    Ok(())
}

/// What a topic is, and what is lost with it.
fn loss(name: &str) -> Option<String> {
    let lost = match name {
        CONSUMER_OFFSETS => "all groups and their offsets",
        TRANSACTION_STATE => "the state of all transactions, so that open ones hang",
        SHARE_GROUP_STATE => "how far all share groups have read",
        REMOTE_LOG_METADATA => "the list of the segments in the remote store",
        registry::TOPIC => return Some(format!("belongs to the schema registry; with it, {SCHEMAS_LOST}")),
        _ => return None,
    };
    Some(format!("is an internal topic; with it, the cluster loses {lost}"))
}
