//! Bugs that other systems had, for tests that must notice them. A bug is only a name: the affected line of code checks
//! `&& !bugs::on("cleaner-passes-stable-offset")`, and a test calls [`run`] with that name and expects a check to fail.
//! A misspelt name turns on nothing, so its test fails.
//!
//! [`mark!`] is the counterpart for correct code: it tells the simulator that a run has reached a recovery branch.
//!
//! Without the feature `bugs`, which only tests and the simulator use, none of this is in the program.
//!
//! # Catalog
//!
//! `git grep NAME` finds the faulty line and its test.
//!
//! | switch | bug | seen in |
//! |---|---|---|
//! | **Logs** | | |
//! | `reads-beyond-bound` | A consumer reads bytes above the high watermark | Apache Kafka |
//! | `emptied-log-keeps-end` | Truncating a log completely moves only its start | Apache Kafka |
//! | `cut-log-keeps-transactions` | The first unstable offset lies beyond the end of a truncated log | Apache Kafka |
//! | `retention-passes-watermark` | Retention deletes records above the high watermark | Apache Kafka |
//! | `cleaner-passes-stable-offset` | The cleaner passes the high watermark | Apache Kafka |
//! | `appends-after-error` | A log accepts records after an IO error | Apache Kafka |
//! | `names-not-synced` | A new file is synced, but not its directory | Apache Kafka |
//! | `checkpoints-not-synced` | A checkpoint file is not synced | Apache Kafka |
//! | `swap-not-resumed` | A process that dies while it swaps compacted segments leaves the swap unfinished | Apache Kafka |
//! | `producers-before-write` | The state of a producer changes before its batch is written | Apache Kafka |
//! | `snapshot-must-be-good` | A damaged producer snapshot prevents the start | Apache Kafka |
//! | `marker-is-no-sign-of-life` | A producer expires although it still writes transaction markers | Apache Kafka |
//! | `last-batch-compacted` | Compaction removes the last batch of a producer | Apache Kafka |
//! | `cleans-from-batch-start` | The cleaner starts over at the same batch and never gets further | Apache Kafka |
//! | `cleaned-segment-unbounded` | A compacted segment grows too large | Apache Kafka |
//! | `stale-future-goes-on` | A partition moves to another directory, and an outdated copy there is continued | Apache Kafka |
//! | `rot-is-torn-tail` | A damaged batch makes a start cut off everything behind it | Apache Kafka |
//! | `repeats-across-epochs` | A batch counts as a retry although the producer has a new epoch | Redpanda #5026 |
//! | `retires-one-too-many` | Retention removes one segment too many | Redpanda #12176 |
//! | `stale-sync-counts` | A sync that ends after a truncation counts for the new records | Redpanda |
//! | `cut-log-keeps-index` | The index is not truncated with the log | Redpanda |
//! | `empty-log-goes-back` | An empty log assigns offsets a second time | Redpanda |
//! | `installs-into-cut-log` | A log is truncated while it is compacted, and gets the removed records back | Redpanda |
//! | `leftovers-stay` | Removing the start of a log is interrupted and never finished | Redpanda |
//! | `keys-by-batch` | Compaction keeps both records if a key occurs twice in a batch | Redpanda |
//! | `removes-reused-name` | A delayed deletion removes a file whose name belongs to a new one | Redpanda |
//! | `reads-are-not-verified` | A consumer gets a batch that was corrupted on disk | Apache Kafka |
//! | `offsets-are-not-anchored` | A batch is served at the offset in its corrupt header | Apache Kafka |
//! | `segment-list-is-ignored` | A deleted or truncated segment goes unnoticed | Apache Kafka |
//! | `repair-ignores-epochs` | A hole is filled from a replica that has other records at these offsets | |
//! | `outdated-follower-continues` | A follower that missed tombstones keeps the deleted values | Apache Kafka |
//! | `journal-not-synced` | The journal is written, but not synced | |
//! | `journal-outlives-segment` | The journal keeps entries of a segment that is truncated or removed | |
//! | **Replication** | | |
//! | `restart-cuts-to-high-watermark` | A follower that restarts cuts its log at its high watermark | KAFKA-1211 |
//! | `only-leaders-epochs-count` | After two elections in a row, logs differ forever | KAFKA-6361 |
//! | `joins-at-high-watermark` | A replica joins the ISR without what was committed before the leader's epoch | KAFKA-7128 |
//! | `epoch-begins-with-first-record` | A leader knows its epoch only once it has a record of it | KAFKA-7415 |
//! | `other-records-count` | A fetch counts although the follower's log differs | KAFKA-13141 |
//! | `blank-follower-keeps-start` | An empty follower keeps a log start from before an unclean election | Apache Kafka |
//! | `copy-survives-lost-basis` | A follower keeps gaps although the records that caused them are lost | Apache Kafka |
//! | `commits-before-it-truncates` | A follower takes over the high watermark before it truncates | KAFKA-14704 |
//! | `late-answer-counts` | A late answer of an earlier leader truncates committed records | KAFKA-18991, KAFKA-13207 |
//! | `commits-below-min-isr` | Records are committed with fewer in sync than `min.insync.replicas` | KAFKA-15583 |
//! | `fetch-from-before-restart-counts`, `restarted-broker-joins` | A fetch from before a restart brings a broker into the ISR | KAFKA-13916, KAFKA-15221 |
//! | `two-changes-of-the-isr` | Two changes of an ISR are under way at once, and undo each other | KAFKA-12686 |
//! | `shrunk-isr-commits-nothing` | The high watermark stands still after the ISR has shrunk | KAFKA-13091 |
//! | `same-epoch-begins-again` | A change of metadata without a new leader epoch resets the leader's state | KAFKA-13790 |
//! | `one-failure-stops-the-fetcher` | One failure stops a fetcher for good | KAFKA-4384 |
//! | `answer-of-two-leaders` | A fetch response has records from two leader epochs | KAFKA-18723 |
//! | **Controller and quorum** | | |
//! | `unclean-stop-is-clean` | An unclean stop goes unnoticed, and the broker stays eligible | KAFKA-18635 |
//! | `fenced-last-leader-leads` | The last known leader is elected while it is fenced | KAFKA-19522 |
//! | `last-leader-empties-others` | After all replicas have died, the last leader leads again with a new disk, and empties the others | |
//! | `eligible-despite-min-isr` | Replicas stay eligible after `min.insync.replicas` has changed | KAFKA-16540 |
//! | `outdated-controller-decides` | A controller decides on an epoch that it does not know yet | KAFKA-14154 |
//! | `reassignment-ends-early` | A reassignment ends before its new replicas are in sync | KAFKA-15665 |
//! | `lonely-leader-stays` | A leader that is cut off from the other voters does not step down | KAFKA-15489 |
//! | `metadata-log-begins-behind-snapshot` | The metadata log begins after the end of its last snapshot | KAFKA-14238 |
//! | `truncates-committed-metadata` | Committed metadata is truncated | KAFKA-12460 |
//! | `forgetful-voter-counts` | A voter with a new disk elects a leader that lacks committed metadata | KIP-853 |
//! | `elections-in-step` | All candidates stand for election at the same moments, and none wins | KAFKA-18345 |
//! | `producer-ids-twice` | Producer ids are given out twice | KAFKA-15552 |
//! | `observer-never-rests` | An observer retries without a pause | KAFKA-19605 |
//! | `removed-acl-counts` | An ACL still grants access after its removal | |
//! | **Groups and transactions** | | |
//! | `late-batch-begins-transaction` | A batch that arrives after the marker begins a transaction that never ends | KAFKA-14402 |
//! | `epoch-outlives-transaction` | A late EndTxn ends the next transaction | KAFKA-17754 |
//! | `abort-keeps-epoch` | A producer continues after its transaction has timed out | KAFKA-6119 |
//! | `newer-epoch-may-end` | EndTxn is accepted with an epoch that no producer has yet | KAFKA-9600 |
//! | `any-end-completes` | The end of one transaction completes another | KAFKA-16352 |
//! | `marker-before-offsets` | The next transaction sees old offsets | KAFKA-17507 |
//! | `last-epoch-is-used` | A producer that has used all its epochs cannot continue | KAFKA-18660, 19367, 20090 |
//! | `next-producer-id-not-written` | A failover loses the next producer id | KAFKA-20310 |
//! | `epoch-before-pending` | A producer fences itself while its transaction completes | KAFKA-18575, 18464 |
//! | `old-coordinator-stays` | A coordinator stays active after its partition gets another leader | KAFKA-18137 |
//! | `later-batch-overtakes` | A later batch is written before one that the producer has to resend | KAFKA-14920 |
//! | `lost-markers-stay-lost` | An unclean election loses a marker. With the older transaction protocol Milena cannot prevent this; `milena transaction find-hanging` shows it | KAFKA-20716 |
//! | `offsets-expire-in-rebalance` | Offsets expire during a rebalance | KAFKA-13636, 8069 |
//! | `pending-offsets-do-not-count` | A group is deleted while its only offsets are in an open transaction | KAFKA-19163 |
//! | `loading-skips-markers` | A coordinator that has moved serves old offsets | KAFKA-5600, 4362 |
//! | `state-without-log` | The state changes, but the log does not | KAFKA-20845 |
//! | `no-timer-for-sync` | A group waits forever for one member | KAFKA-12890, 9752, 14422, 20442, 20747 |
//! | `metadata-must-parse` | A member's metadata breaks the coordinator | KAFKA-20570 |
//! | `elected-is-committed` | A new leader acts on uncommitted records | Redpanda #5025, #5090 |
//! | `transaction-begins-in-memory` | A transaction exists only in the coordinator's memory | Redpanda #6019 |
//! | `reads-need-no-commit` | A client reads state that can still be lost | Redpanda #11840, #16475 |
//! | `deleted-replica-leads` | A batch that waits while its replica moves away gets a storage error | |
//! | `canceled-move-deletes-last-copy` | Canceling a move off a failed directory deletes the only copy | |
//! | `deletion-hangs-in-stalled-dir` | Deleting a replica in a directory that is known to be stalled stops all metadata updates | |
//! | `stalled-controller-stays-active` | An active controller that hangs in a deletion delays its own failover by 30 seconds | |
//! | `full-disk-ends-no-transaction` | A transaction whose last record found the disk full is never completed, and its producer begins no other | |
//! | `dead-letters-are-not-awaited` | A share group archives a record before its dead letter is committed | |
//! | **Mirrors** | | |
//! | `mirror-without-reset` | After a stop, the source's producer IDs collide with local ones, and new writes are dropped | |
//! | `mirror-without-check` | A mirror continues a log that has diverged from the source's | |
//! | `mirror-without-checkpoint` | A job's offsets are copied before its output, so it skips input after a failover | |
//! | `mirror-without-clamp` | A copied commit lies beyond the copied records, so the group skips records after a failover | |
//! | **Tiered storage** | | |
//! | `clocks-stop-copies` | A leader whose clock is an hour ahead of the others cannot record its copies | |
//! | `incomplete-copies-count` | An unfinished copy counts as complete | |
//! | `listed-copies-are-believed` | A replica trusts the remote log metadata, and deletes a segment without seeing its copy | |
//! | `retention-has-no-grace` | A stricter retention deletes records before a mistake can be corrected | |
//! | `old-copies-are-abandoned` | A copy that takes hours is deleted as abandoned | |
//! | `any-empty-folder-is-ours` | An empty mount point passes for a new remote store | |
//! | `copies-beneath-a-mount-count` | A copy counts although it was written while the remote store was not mounted | |
//! | `remote-segments-are-not-verified` | Local retention deletes a segment whose remote segment is corrupt | |
//! | `replica-with-lost-end-leads` | A restored replica extends its last epoch over the missing offsets, and leads | |
//! | `lost-end-is-accepted-at-once` | A restored replica leads without waiting for the others | |
//! | `recovery-ignores-committed-offsets` | The longest log is elected although it lacks committed records | |
//! | `corrupt-metadata-counts-as-torn` | A corrupt batch in the synced metadata log is truncated as a torn write | |
//! | `stale-broker-ends-grace` | A broker with stale metadata enforces a retention that was corrected in time | |
//! | `old-folders-count` | A remote store that lacks the last copy passes for the current one | |
//! | `unsynced-directories-count` | A copy counts although its directories are not synced | |
//! | `restore-forgets-transactions` | A restore does not abort the transactions whose end was not copied | |
//! | `lost-markers-are-awaited` | A leader with a new disk leaves those transactions open | |
//!
//! These bugs have no switch, because Milena's design rules them out:
//!
//! | bug | why it cannot happen |
//! |---|---|
//! | The file position of the high watermark goes stale, and readers see too much (KAFKA-9196) | Milena stores no such position |
//! | A late notification about a leader wipes the state of a log or a group (Redpanda #10669) | Metadata is applied in order, and each leader epoch starts from the log |
//! | Offsets inside the log differ from those that clients see | There is only one kind of offset |
//! | A record that clears eligible replicas brings a deleted topic back (KAFKA-19383) | A change to a missing topic is an error |
//! | A snapshot ends inside a batch (KAFKA-14619) | Snapshots come from published images, which cover whole batches |
//! | A controller that resigns reverts to a state that is gone (KAFKA-17608) | It drops its state; the next one starts from the published image and the log |
//! | The registry of old states grows forever (KAFKA-18063) | There is none: a state is freed with its last reader |
//! | Heartbeats wait in a queue until their brokers are fenced (KAFKA-15019) | A heartbeat extends the session even while the controller is busy |
//! | A response uses data of another request (KAFKA-15653, 15764) | A waiting operation owns its request, and threads keep no state |
//! | Requests of two groups deadlock (KAFKA-6042, 4399) | No thread holds the locks of two coordinators |
//! | An invalid request leaks its memory (KAFKA-20302) | Each connection owns its buffer, and frees it when it closes |

pub mod marks;

/// Whether this thread has the bug.
#[cfg(not(feature = "bugs"))]
#[inline]
#[must_use]
pub const fn on(_name: &'static str) -> bool {
    false
}

#[cfg(feature = "bugs")]
pub use switch::{are_noticed, on, run, set, was_reached};

#[cfg(feature = "bugs")]
mod switch {
    use std::{
        cell::Cell,
        panic::{AssertUnwindSafe, catch_unwind},
    };

    thread_local! {
        static ON: Cell<Option<&'static str>> = const { Cell::new(None) };
        static WAS_REACHED: Cell<bool> = const { Cell::new(false) };
    }

    /// Whether this thread has the bug.
    #[inline]
    #[must_use]
    pub fn on(name: &'static str) -> bool {
        let is_on = ON.get().is_some_and(|on| on == name);
        if is_on {
            WAS_REACHED.set(true);
        }
        is_on
    }

    /// Whether this thread has run into a bug that was turned on.
    #[must_use]
    pub fn was_reached() -> bool {
        WAS_REACHED.get()
    }

    /// Turns on this bug for the thread, instead of any other; `None` turns all off.
    pub fn set(name: Option<&'static str>) {
        ON.set(name);
    }

    /// Runs a check with this bug, or without one. Returns the error of the check, or the text of its panic.
    pub fn run(name: Option<&'static str>, check: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        set(name);
        let outcome = catch_unwind(AssertUnwindSafe(check));
        set(None);
        outcome.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            Err(text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default())
        })
    }

    /// Turns on one bug after the other, and expects its test to fail.
    ///
    /// # Panics
    /// If a test passes in spite of its bug.
    pub fn are_noticed(tests: &[(&'static str, fn())]) {
        for (name, test) in tests {
            let noticed = run(Some(name), || {
                test();
                Ok(())
            });
            assert!(noticed.is_err(), "no test notices the bug {name}");
        }
    }
}
