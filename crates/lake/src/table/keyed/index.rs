//! Finds the rows of a data file by key. Data files never change, so no crash, merge or other writer can make an index
//! stale.
//!
//! An index is a list of pages, each sorted by hash. Only the hash range of each page stays in memory.

use std::{
    fs::File,
    io,
    ops::RangeInclusive,
    os::unix::fs::FileExt as _,
    sync::{Arc, OnceLock},
};

use datafusion::arrow::{
    array::AsArray as _,
    datatypes::{Int32Type, SchemaRef},
};
use parking_lot::Mutex;
use roaring::RoaringBitmap;

use super::{
    Resources,
    changes::{KeyHash, Keys},
};
use crate::table::{Entry, Reader, Table, TableError, files::temporary, stored_rows::row_count};

/// A hash and a position.
const ROW_BYTES: usize = 20;
const PAGE_BYTES: usize = 16 << 10;
const PAGE_ROWS: usize = PAGE_BYTES / ROW_BYTES;

/// The pages of all indexes of a process, in one file in `TMPDIR`. It needs one file descriptor for any number of
/// tables, and has no name, so a killed process leaves nothing behind.
#[derive(Debug, Default)]
pub(super) struct PageFile {
    file: OnceLock<File>,
    allocation: Mutex<Allocation>,
}

#[derive(Debug, Default)]
struct Allocation {
    pages: u32,
    free: RoaringBitmap,
}

impl PageFile {
    fn file(&self) -> io::Result<&File> {
        if let Some(file) = self.file.get() {
            return Ok(file);
        }
        let file = tempfile::tempfile()?;
        Ok(self.file.get_or_init(|| file))
    }

    fn allocate(&self) -> u32 {
        let mut allocation = self.allocation.lock();
        if let Some(page) = allocation.free.min() {
            allocation.free.remove(page);
            return page;
        }
        allocation.pages += 1;
        allocation.pages - 1
    }

    #[cfg(test)]
    pub(super) fn bytes(&self) -> u64 {
        self.file.get().map_or(0, |file| file.metadata().unwrap().len())
    }
}

#[derive(Debug)]
struct Page {
    number: u32,
    rows: u32,
    /// The lowest and the highest [`KeyHash::high`].
    first: u64,
    last: u64,
}

impl Page {
    fn start(&self) -> u64 {
        u64::from(self.number) * PAGE_BYTES as u64
    }
}

#[derive(Debug)]
pub(super) struct Index {
    file: Arc<PageFile>,
    pages: Vec<Page>,
}

/// The positions of the rows that a commit affects, including those that are already deleted.
#[derive(Debug, Default)]
pub(super) struct Affected {
    pub(super) deleted: RoaringBitmap,
    pub(super) duplicated: RoaringBitmap,
}

impl Index {
    /// Reads the keys of a file, and sorts them in runs to bound the memory. `schema` starts with the partition and the
    /// key.
    pub(super) async fn build(
        table: &Table,
        data: &Entry,
        schema: &SchemaRef,
        Resources { hasher, pages, sizes }: &Resources,
    ) -> Result<Self, TableError> {
        let (rows, file, sort_bytes) = (row_count(data)?, Arc::clone(pages), 2 * sizes.row_group);
        let run_rows = (sort_bytes / size_of::<(KeyHash, u32)>()).next_multiple_of(PAGE_ROWS);
        let (mut index, mut run) = (Self { file, pages: Vec::new() }, Vec::with_capacity(run_rows.min(rows as usize)));
        let (mut reader, mut positions) = (Reader::whole(table, data, schema).await?, 0..rows);
        while let Some(batch) = reader.next().await? {
            let (partitions, keys) = (batch.column(0).as_primitive::<Int32Type>(), batch.column(1).as_binary::<i64>());
            for (row, position) in partitions.iter().zip(keys).zip(&mut positions) {
                // Another engine may have inserted a row without a key.
                let (Some(partition), Some(key)) = row else { continue };
                run.push((hasher.hash(partition, key), position));
                if run.len() == run_rows {
                    index.write(&mut run).map_err(temporary)?;
                }
            }
        }
        index.write(&mut run).map_err(temporary)?;
        Ok(index)
    }

    fn write(&mut self, run: &mut Vec<(KeyHash, u32)>) -> io::Result<()> {
        run.sort_unstable_by_key(|(hash, _)| hash.high);
        let mut bytes = Vec::with_capacity(PAGE_BYTES);
        for rows in run.chunks(PAGE_ROWS) {
            bytes.clear();
            for (hash, position) in rows {
                bytes.extend_from_slice(&hash.high.to_le_bytes());
                bytes.extend_from_slice(&hash.low.to_le_bytes());
                bytes.extend_from_slice(&position.to_le_bytes());
            }
            let (first, last) = (rows[0].0.high, rows[rows.len() - 1].0.high);
            let page = Page { number: self.file.allocate(), rows: rows.len() as u32, first, last };
            let start = page.start();
            // First, so that the page is freed even if the write fails.
            self.pages.push(page);
            self.file.file()?.write_all_at(&bytes, start)?;
        }
        run.clear();
        Ok(())
    }

    /// Reads only the pages whose range contains a changed key.
    pub(super) fn find(&self, keys: &Keys) -> Result<Affected, TableError> {
        let (mut deleted, mut duplicated, mut buffer) = (Vec::new(), RoaringBitmap::new(), [0; PAGE_BYTES]);
        for page in &self.pages {
            let Some(window) = keys.between(page.first, page.last) else { continue };
            for (hash, position) in self.read(page, &mut buffer)? {
                let effect = window.effect_on(hash);
                if effect.is_deleted {
                    deleted.push(position);
                }
                if effect.is_duplicated {
                    duplicated.insert(position);
                }
            }
        }
        deleted.sort_unstable();
        Ok(Affected { deleted: deleted.into_iter().collect(), duplicated })
    }

    /// Visits the hash and position of each row whose [`KeyHash::high`] is within a range.
    pub(super) fn scan(&self, range: &RangeInclusive<u64>, mut visit: impl FnMut(KeyHash, u32)) -> io::Result<()> {
        let mut buffer = [0; PAGE_BYTES];
        for page in self.pages.iter().filter(|page| page.first <= *range.end() && page.last >= *range.start()) {
            let rows = self.read(page, &mut buffer)?.filter(|(hash, _)| range.contains(&hash.high));
            rows.for_each(|(hash, position)| visit(hash, position));
        }
        Ok(())
    }

    fn read(&self, page: &Page, buffer: &mut [u8; PAGE_BYTES]) -> io::Result<impl Iterator<Item = (KeyHash, u32)>> {
        let bytes = &mut buffer[..page.rows as usize * ROW_BYTES];
        let read = self.file.file()?.read_exact_at(bytes, page.start());
        read.map_err(|error| io::Error::other(format!("cannot read the key index in TMPDIR: {error}")))?;
        Ok(bytes.as_chunks::<ROW_BYTES>().0.iter().map(|row| {
            let hash = KeyHash { high: u64::from_le_bytes(field(row, 0)), low: u64::from_le_bytes(field(row, 8)) };
            (hash, u32::from_le_bytes(field(row, 16)))
        }))
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.file.allocation.lock().free.extend(self.pages.iter().map(|page| page.number));
    }
}

#[inline]
fn field<const N: usize>(row: &[u8; ROW_BYTES], start: usize) -> [u8; N] {
    *row[start..].first_chunk().expect("the field is within the row")
}
