//! `milena consume --share-group`: acknowledges the records that it has printed, and releases all others.
//!
//! A reader such as `head` discards whatever else it finds in a pipe. So a pipe or Unix socket holds one record
//! at a time, which counts as printed once it has been read.

use std::{
    io,
    pin::pin,
    sync::Once,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use client::consumer::{ConsumedRecord, ShareConsumer};

use super::{
    Ending, Run, Stop, of_output,
    output::{self, Channel, Output},
    print_to, stopped,
};
use crate::{terminal::note, text};

/// The default of `max.poll.records` in Kafka's share consumer.
const POLL_RECORDS_MAX: u64 = 500;
/// A reader that takes longer for one poll starts over with single records, so that their locks do not expire.
const SLOW_READER: Duration = Duration::from_secs(1);
/// After this time, the rest of a poll is released. It is well below the shortest lock that brokers allow by default.
const POLL_TIME_MAX: Duration = Duration::from_secs(5);
/// A parent process that reads only after the command has exited would otherwise wait without an explanation.
const NOTE_AFTER: Duration = Duration::from_secs(10);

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
        let channel = match Output::detect() {
            Output::Observable(channel) => Some(channel),
            Output::OpaqueSocket => {
                note!(
                    "warning: the output is a socket, so records are acknowledged once they are written; the group \
                     loses those that the peer does not read"
                );
                None
            }
            Output::Final => None,
        };
        // Released records use up a delivery attempt, so a poll acquires no more than the reader has already read.
        let mut read_quickly = 0_u64;
        while !self.printer.is_done() {
            let mut wanted = self.command.max_records.map_or(u64::MAX, |max| max - self.printer.printed());
            if channel.is_some() {
                output::check_reader()?;
                wanted = wanted.min(read_quickly.max(1));
            }
            // Acknowledging is never interrupted, so that every printed record is also acknowledged.
            let records = tokio::select! {
                biased;
                ending = &mut stop => return Ok(ending?),
                records = member.poll(wanted.min(POLL_RECORDS_MAX) as i32) => records?,
            };
            self.is_reading = member.is_reading();
            let (started, mut printed) = (Instant::now(), 0);
            let ending = if let Some(channel) = channel {
                self.print_to_reader(channel, &records, &mut printed, &mut stop).await
            } else {
                printed = self.print(&records).await?.len();
                Ok(None)
            };
            read_quickly = if started.elapsed() < SLOW_READER { read_quickly + printed as u64 } else { 0 };
            if let Err(error) = member.acknowledge(printed).await {
                note!("warning: {} may be delivered again: {error}", text::counted(printed as i64, "printed record"));
            }
            if let Some(ending) = ending? {
                return Ok(ending);
            }
        }
        Ok(Ending::Asked)
    }

    /// Counts the records that the reader has read in `read`, which is also valid after an error.
    async fn print_to_reader(
        &mut self,
        channel: Channel,
        records: &[ConsumedRecord],
        read: &mut usize,
        stop: &mut Stop<'_>,
    ) -> Result<Option<Ending>> {
        let started = Instant::now();
        for record in records {
            let (record, mut bytes) = (std::slice::from_ref(record), Vec::new());
            if started.elapsed() > POLL_TIME_MAX || print_to(&mut bytes, &mut self.printer, record).await?.is_empty() {
                break;
            }
            let mut unwritten = &bytes[..];
            tokio::select! {
                biased;
                read = with_note(channel.deliver(&mut unwritten, self.out.raw())) => read.map_err(of_output)?,
                ending = stop.as_mut() => {
                    let ending = ending?;
                    if (1..bytes.len()).contains(&unwritten.len()) {
                        self.finish_record(unwritten, ending).await?;
                    }
                    return Ok(Some(ending));
                }
            }
            *read += 1;
        }
        Ok(None)
    }

    /// The reader would take a part of a record for a whole one, so only a signal may cut it, and that is an error.
    async fn finish_record(&mut self, mut rest: &[u8], ending: Ending) -> Result<()> {
        if ending == Ending::TimeIsUp {
            tokio::select! {
                biased;
                written = with_note(output::write(&mut rest, self.out.raw())) => return Ok(written.map_err(of_output)?),
                signal = stopped() => signal?,
            }
        }
        bail!(
            "interrupted while printing a record, so the last line is incomplete; the group will get the record again"
        )
    }
}

async fn with_note(delivery: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    static NOTE: Once = Once::new();
    let mut delivery = pin!(delivery);
    if let Ok(result) = tokio::time::timeout(NOTE_AFTER, &mut delivery).await {
        return result;
    }
    NOTE.call_once(|| note!("note: waiting for the next program to read a record before acknowledging it"));
    delivery.await
}
