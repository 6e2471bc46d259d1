//! The commands, one file each.

pub(crate) mod acl;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod console;
pub(crate) mod consume;
pub(crate) mod dev;
pub(crate) mod dump_log;
pub(crate) mod format;
pub(crate) mod group;
mod health;
pub(crate) mod help_files;
pub(crate) mod node;
pub(crate) mod produce;
pub(crate) mod random_uuid;
mod restore;
pub(crate) mod server;
pub(crate) mod storage;
mod tiers;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
pub(crate) mod wire;

/// Warns that a list is not complete, if some partitions of the topic that it comes from have no leader.
async fn warn_of_offline(admin: &client::Admin, program: &str, topic: &str, what: &str) -> anyhow::Result<()> {
    let topics = admin.topics(Some(&[topic])).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let offline = partitions.filter(|partition| partition.leader.is_none()).count();
    if offline > 0 {
        let has = if offline == 1 { "has" } else { "have" };
        let offline = crate::text::counted(offline as i64, "partition");
        crate::terminal::note!(
            "warning: some {what} may be missing: {offline} of {topic} {has} no leader; \
             see `{program} cluster describe`"
        );
    }
    Ok(())
}
