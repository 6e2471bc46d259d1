//! `milena consume --share-group`: acknowledges the records that it has printed, and releases all others.

use anyhow::Result;
use client::consumer::ShareConsumer;

use super::{Ending, Run, Stop};
use crate::{terminal::note, text};

/// The default of `max.poll.records` in Kafka's share consumer.
const POLL_RECORDS_MAX: u64 = 500;

impl Run<'_> {
    pub(super) async fn in_share_group(&mut self, group: &str, mut stop: Stop<'_>) -> Result<Ending> {
        let (topics, _) = tokio::select! {
            found = self.subscription() => found?,
            ending = &mut stop => return Ok(ending?),
        };
        let options = self.command.consumer_options(&self.cluster);
        let mut member = ShareConsumer::new(self.cluster.clone(), group, topics, options);
        let ending = self.read_shared(&mut member, stop).await;
        member.close().await;
        ending
    }

    async fn read_shared(&mut self, member: &mut ShareConsumer, mut stop: Stop<'_>) -> Result<Ending> {
        while !self.printer.is_done() {
            let wanted = self.command.max_records.map_or(u64::MAX, |max| max - self.printer.printed());
            // Only the poll is interrupted, so that every printed record is also acknowledged.
            let records = tokio::select! {
                biased;
                ending = &mut stop => return Ok(ending?),
                records = member.poll(wanted.min(POLL_RECORDS_MAX) as i32) => records?,
            };
            self.is_reading = member.is_reading();
            let printed = self.print(&records).await?.len();
            if let Err(error) = member.acknowledge(printed).await {
                note!("warning: {} may be delivered again: {error}", text::counted(printed as i64, "printed record"));
            }
        }
        Ok(Ending::Asked)
    }
}
