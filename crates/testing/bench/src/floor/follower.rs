//! A follower of the floor: it pulls batches from the [leader](super::leader), checks their CRC, and writes them.
//!
//! The two do not speak Kafka's protocol, which would cost more. The leader sends a table of parts and then their
//! bytes. The follower answers with one byte, which like a Fetch says both "I have written that" and "send more". A
//! table without parts says that the topic is deleted.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File},
    io::{Read, Write},
    net::TcpStream,
    path::Path,
};

use anyhow::{Result, anyhow, ensure};
use protocol::records::next_batch;

/// The parts in a table. Its size is fixed, so that one read gets it.
pub(super) const PARTS_MAX: usize = 128;
/// Batches are put together up to this size, and so much is read at once: it has to stay in the CPU's cache.
pub(super) const PART_BYTES: usize = 512 << 10;

type Table = [u8; PARTS_MAX * 8];

/// Whole batches of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Part {
    /// A number that no other partition has.
    pub(super) file: u32,
    pub(super) bytes: u32,
}

pub(super) fn table(parts: &[Part]) -> Table {
    let mut table = [0; _];
    for (place, part) in table.as_chunks_mut().0.iter_mut().zip(parts) {
        *place = (u64::from(part.file) << 32 | u64::from(part.bytes)).to_be_bytes();
    }
    table
}

fn parts(table: &Table) -> Vec<Part> {
    let words = table.as_chunks().0.iter().map(|word| u64::from_be_bytes(*word));
    words.take_while(|word| *word != 0).map(|word| Part { file: (word >> 32) as u32, bytes: word as u32 }).collect()
}

/// Connects to the leader, prints a line, and copies until the leader ends.
pub(crate) fn serve(home: &Path, leader: &str) -> Result<()> {
    let mut stream = TcpStream::connect(leader)?;
    stream.set_nodelay(true)?;
    println!("following {leader}");
    let path = |file: u32| home.join(format!("{file}.log"));
    let (mut files, mut buffer, mut table) = (BTreeMap::new(), Vec::new(), [0; _]);
    while stream.read_exact(&mut table).is_ok() {
        let parts = parts(&table);
        if parts.is_empty() {
            std::mem::take(&mut files).into_keys().try_for_each(|file| fs::remove_file(path(file)))?;
        }
        let mut rest = &parts[..];
        while let Some(first) = rest.first() {
            let (mut count, mut size) = (1, first.bytes as usize);
            while let Some(next) = rest.get(count).filter(|next| size + next.bytes as usize <= PART_BYTES) {
                (count, size) = (count + 1, size + next.bytes as usize);
            }
            buffer.resize(buffer.len().max(size), 0);
            stream.read_exact(&mut buffer[..size])?;
            let mut received = &buffer[..size];
            for part in &rest[..count] {
                let (batches, behind) = received.split_at(part.bytes as usize);
                check(batches)?;
                let file = match files.entry(part.file) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(File::create_new(path(part.file))?),
                };
                file.write_all(batches)?;
                received = behind;
            }
            rest = &rest[count..];
        }
        stream.write_all(&[1])?;
    }
    Ok(())
}

fn check(mut batches: &[u8]) -> Result<()> {
    while let Some((batch, behind)) = next_batch(batches).map_err(|error| anyhow!("not a batch: {error}"))? {
        ensure!(batch.crc_is_valid(), "a batch has the wrong CRC");
        batches = behind;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_as_it_was_written() {
        for count in [0, 1, PARTS_MAX as u32] {
            let written = (0..count).map(|file| Part { file, bytes: 61 + file }).collect::<Vec<_>>();
            assert_eq!(parts(&table(&written)), written);
        }
    }
}
