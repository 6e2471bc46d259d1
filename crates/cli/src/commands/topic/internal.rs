//! Guards the topics in which brokers keep their own state against `milena topic delete`.

use anyhow::{Result, bail};
use metadata::topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE};

use crate::{ask, terminal::note};

/// Says what is lost with internal topics. At a terminal it also asks, unless `yes` is the answer already.
pub(super) fn confirm_deletion(names: &[String], yes: bool) -> Result<()> {
    for name in names {
        let lost = match &**name {
            CONSUMER_OFFSETS => "all groups and their offsets",
            TRANSACTION_STATE => "the state of all transactions, so that open ones hang",
            SHARE_GROUP_STATE => "how far all share groups have read",
            REMOTE_LOG_METADATA => "the list of the segments in the remote store",
            _ => continue,
        };
        note!("warning: {name} is an internal topic; with it, the cluster loses {lost}");
        if !yes && ask::is_anyone_there() && !ask::agrees(&format!("Delete {name}?"))? {
            bail!("nothing was deleted");
        }
    }
    Ok(())
}
