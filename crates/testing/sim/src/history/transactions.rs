//! What is known about transactions. Each writes to several partitions of one topic.
//!
//! | rule | broken by |
//! |---|---|
//! | readers get all records of a committed transaction, each once | a lost write, a torn transaction, a duplicate |
//! | readers get no record of an aborted transaction | an abort that readers miss, a transaction that ends twice |
//! | if the result of a commit is unknown, readers get all records or none | a torn transaction |

use protocol::sorted::SortedMap;

/// How a transaction ended, as far as its producer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It is open, and no commit was requested.
    Open,
    /// A commit was requested, but not acknowledged.
    Doubtful,
    /// The commit was acknowledged.
    Committed,
    /// It will never be committed.
    Aborted,
}

#[derive(Debug)]
struct Transaction {
    fate: Fate,
    /// Whether disks were lost since it began, so that readers may get only some of its records.
    may_be_lost: bool,
    /// By partition: how many records were sent, and which of them readers have received, with their offsets.
    records: SortedMap<usize, (u16, SortedMap<u16, i64>)>,
}

/// All transactions of a run.
#[derive(Debug, Default)]
pub(crate) struct Transactions(Vec<Transaction>);

/// The value of a record: the number of its transaction, the partition, and its own number there.
#[must_use]
pub(crate) fn value(transaction: usize, partition: usize, record: u16) -> [u8; 8] {
    ((transaction as u64) << 32 | (partition as u64) << 16 | u64::from(record)).to_be_bytes()
}

impl Transactions {
    /// Adds a transaction. Returns its number.
    pub(crate) fn begin(&mut self) -> usize {
        self.0.push(Transaction { fate: Fate::Open, may_be_lost: false, records: SortedMap::new() });
        self.0.len() - 1
    }

    /// Notes that `count` records are about to be sent to a partition, in one batch.
    pub(crate) fn sending(&mut self, transaction: usize, partition: usize, count: u16) {
        self.0[transaction].records.insert(partition, (count, SortedMap::new()));
    }

    /// Notes how a transaction ended, as far as its producer knows.
    pub(crate) fn ended(&mut self, transaction: usize, fate: Fate) {
        self.0[transaction].fate = fate;
    }

    /// Notes that the records behind the last copies are lost. Those that are sent again get other offsets.
    pub(crate) fn lose_records(&mut self) {
        for known in &mut self.0 {
            known.may_be_lost = true;
            known.records.values_mut().for_each(|(_, seen)| seen.clear());
        }
    }

    /// Whether that has happened since the first transaction began.
    #[must_use]
    pub(crate) fn are_records_lost(&self) -> bool {
        self.0.first().is_some_and(|first| first.may_be_lost)
    }

    /// Checks a record that a reader with `read_committed` received.
    ///
    /// # Errors
    /// The record breaks a rule.
    pub(crate) fn was_read(&mut self, partition: usize, offset: i64, bytes: &[u8]) -> Result<(), String> {
        self.check(bytes).map_err(|problem| format!("at {offset}: {problem}"))?;
        let number = u64::from_be_bytes(bytes.try_into().unwrap_or_default());
        let (transaction, record) = ((number >> 32) as usize, number as u16);
        let known = &mut self.0[transaction];
        let records = known.records.get_mut(&partition).filter(|(count, _)| record < *count);
        let (_, seen) =
            records.ok_or_else(|| format!("record {record} of transaction {transaction} was never sent"))?;
        match seen.insert(record, offset) {
            Some(before) if before != offset => {
                Err(format!("record {record} of transaction {transaction} is at {before} and at {offset}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks whether a reader with `read_committed` may receive a record.
    ///
    /// # Errors
    /// It may not, for this reason.
    pub(crate) fn check(&self, bytes: &[u8]) -> Result<(), String> {
        let number = bytes.try_into().map(u64::from_be_bytes).map_err(|_| "a strange record")?;
        let (transaction, record) = ((number >> 32) as usize, number as u16);
        let known = self.0.get(transaction).ok_or("a record of no transaction")?;
        if matches!(known.fate, Fate::Open | Fate::Aborted) {
            return Err(format!("record {record} of transaction {transaction}, which is {:?}", known.fate));
        }
        Ok(())
    }

    /// The partitions and offsets of all records that readers have received.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = (usize, i64)> {
        let records = self.0.iter().flat_map(|known| &known.records);
        records.flat_map(|(partition, (_, seen))| seen.values().map(|offset| (*partition, *offset)))
    }

    /// Whether readers have received everything that was committed.
    #[must_use]
    pub(crate) fn are_read(&self) -> bool {
        self.missing().is_none()
    }

    /// Describes a committed transaction that readers have not received in full, if there is one.
    #[must_use]
    pub(crate) fn missing(&self) -> Option<String> {
        let is_missing = |known: &Transaction| {
            let (sent, seen) = known
                .records
                .values()
                .fold((0, 0), |sum, (count, seen)| (sum.0 + usize::from(*count), sum.1 + seen.len()));
            seen < sent && !known.may_be_lost && (known.fate == Fate::Committed || seen > 0)
        };
        let (number, known) = self.0.iter().enumerate().find(|(_, known)| is_missing(known))?;
        Some(format!("transaction {number} was not read as a whole: {known:?}"))
    }

    /// The number of committed transactions.
    #[must_use]
    pub(crate) fn committed(&self) -> u64 {
        self.0.iter().filter(|known| known.fate == Fate::Committed).count() as u64
    }
}
