//! A node loses no acknowledged record when its [disk](super::disks) fills up or fails.

use anyhow::Result;

use super::{Context, disks::Disks};

pub fn run(cx: &mut Context) -> Result<()> {
    for fault in ["full", "failed", "half-failed"] {
        cx.record(fault, Disks::of(cx)?.fail(fault));
    }
    Ok(())
}
