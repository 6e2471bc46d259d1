"""The cases of the fault matrix."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product

HEADER_FAULTS = "offset length epoch"
LOG_FAULTS = f"payload {HEADER_FAULTS} zeroed truncated deleted"
FILE_FAULTS = "flipped truncated deleted"

# Each row stands for all combinations of its words.
#
# target: plain, compacted, transactional and tiered are topics; offsets and transactions are the coordinators' topics;
#   sparse is a compacted topic with gaps between its batches;
#   remote is a remote segment that the replicas still have, and remote-only one that they have deleted.
# file: first, middle and active are segments. Of the metadata log, old is covered by a snapshot and recent is not.
#   last is the last batch, and older is every file in the directory that precedes the active segment.
# fault: payload, offset, length and epoch are a flipped bit in that part of a batch. A backup is either copied over
#   the directory, or restored in its place. A repeated batch takes the base offset of its predecessor, which is
#   also corrupt if the fault is masked. A shifted batch moves into a gap. An unlisted segment is deleted along with
#   milena.segments. A stranded batch is intact only on a replica that loses its last two segments.
# victim: each is every replica in a different place, and all is every replica in the same place.
# state: the victim's state during the fault.
ROWS = [
    # target, file, fault, victim, state
    ("plain", "middle", LOG_FAULTS, "leader follower each", "stopped running"),
    ("plain", "first", "payload truncated deleted", "leader follower", "stopped running"),
    ("plain", "active", LOG_FAULTS, "leader", "stopped running"),
    ("plain", "active", "payload truncated deleted", "follower", "stopped running"),
    ("plain", "active", "payload", "each", "stopped running"),
    ("plain", "index timeindex", FILE_FAULTS, "leader", "stopped running"),
    ("plain", "index timeindex", "flipped", "follower all", "stopped"),
    ("plain", "snapshot epochs segments", FILE_FAULTS, "leader", "stopped"),
    ("plain", "snapshot epochs segments", "flipped", "all", "stopped running"),
    ("plain", "directory", "deleted copied restored", "leader follower", "stopped running"),
    ("plain", "middle", "payload zeroed truncated deleted", "all", "stopped"),
    ("plain", "first middle", "payload deleted", "all", "running"),
    ("plain", "first", "deleted", "all", "stopped"),
    ("plain compacted", "older", "deleted", "leader follower", "stopped"),
    ("plain compacted offsets", "middle", "unlisted", "leader follower each", "stopped"),
    ("plain sparse", "middle", "repeated masked", "leader follower", "stopped running"),
    ("sparse", "middle", "zeroed truncated", "leader each", "stopped running"),
    ("sparse", "middle", "shifted", "leader follower", "stopped running"),
    ("plain compacted", "first", "stranded", "each", "stopped"),
    ("plain compacted", "last", "payload", "all", "stopped"),
    ("plain", "directory", "deleted", "all", "stopped"),
    ("compacted", "middle", LOG_FAULTS, "leader each", "stopped running"),
    ("compacted", "first middle", "payload deleted", "follower", "stopped"),
    ("compacted", "directory", "deleted copied restored", "leader follower", "stopped"),
    ("compacted", "middle", "payload", "all", "stopped running"),
    ("transactional", "middle", "payload zeroed truncated deleted", "leader each", "stopped"),
    ("transactional", "middle", "payload deleted", "leader", "running"),
    ("transactional", "txnindex", FILE_FAULTS, "leader follower", "stopped running"),
    ("transactional", "txnindex", "deleted", "all", "stopped"),
    ("transactional", "snapshot", "flipped", "leader", "stopped"),
    ("transactional", "directory", "restored", "leader", "stopped"),
    ("transactional", "middle", "payload", "all", "stopped"),
    ("tiered", "middle", "payload truncated deleted", "leader all", "stopped running"),
    ("tiered", "first", "deleted", "leader follower", "stopped"),
    ("tiered", "active", "payload", "leader", "stopped"),
    ("tiered", "directory", "deleted restored", "leader", "stopped"),
    ("remote", "middle", "payload offset truncated deleted", "store", "running"),
    ("remote remote-only", "index timeindex txnindex", "flipped deleted", "store", "stopped"),
    ("offsets transactions", "middle", "payload truncated deleted", "leader each", "stopped"),
    ("offsets transactions", "middle", "payload deleted", "leader follower", "running"),
    ("offsets transactions", "first", "deleted", "leader", "stopped"),
    ("offsets transactions", "active", "payload", "leader", "stopped"),
    ("offsets transactions", "directory", "restored", "leader", "stopped"),
    ("offsets transactions", "middle", "payload", "all", "stopped"),
    ("plain compacted transactional offsets", "middle", "payload deleted", "leader each", "killed"),
    ("plain", "active", "payload", "leader each", "killed"),
    ("metadata", "recent", "payload epoch length truncated deleted", "leader", "stopped"),
    ("metadata", "old recent", "payload", "follower each", "stopped"),
    ("metadata", "recent", "payload", "leader each", "killed"),
    ("metadata", "old", "payload", "leader follower", "running"),
    ("metadata", "checkpoint quorum-state", FILE_FAULTS, "follower", "stopped"),
    ("metadata", "checkpoint", "flipped", "leader", "running"),
    ("metadata", "checkpoint", "flipped", "each", "stopped"),
    ("metadata", "directory", "deleted", "follower", "stopped"),
]

# Topic cases share a cluster, so the time that a sample takes depends mostly on its states and metadata cases.
SAMPLE = {
    "plain/middle/payload/leader/running",
    "plain/middle/epoch/follower/running",
    "plain/middle/truncated/each/running",
    "plain/first/deleted/leader/running",
    "plain/directory/deleted/leader/running",
    "plain/middle/payload/all/running",
    "compacted/middle/deleted/leader/running",
    "transactional/txnindex/flipped/leader/running",
    "remote/middle/payload/store/running",
    "plain/middle/zeroed/each/stopped",
    "plain/active/payload/leader/stopped",
    "plain/timeindex/truncated/leader/stopped",
    "plain/segments/flipped/leader/stopped",
    "plain/directory/restored/leader/stopped",
    "plain/older/deleted/leader/stopped",
    "plain/middle/masked/leader/stopped",
    "plain/last/payload/all/stopped",
    "plain/directory/deleted/all/stopped",
    "sparse/middle/repeated/leader/stopped",
    "compacted/middle/unlisted/leader/stopped",
    "compacted/first/stranded/each/stopped",
    "compacted/middle/truncated/each/stopped",
    "compacted/directory/copied/follower/stopped",
    "transactional/middle/deleted/leader/stopped",
    "tiered/middle/payload/all/stopped",
    "offsets/middle/payload/each/stopped",
    "transactions/middle/deleted/leader/stopped",
    "metadata/recent/payload/each/killed",
    "metadata/checkpoint/flipped/follower/stopped",
}


@dataclass(frozen=True)
class Case:
    target: str
    file: str
    fault: str
    victim: str
    state: str

    def __str__(self) -> str:
        return f"{self.target}/{self.file}/{self.fault}/{self.victim}/{self.state}"

    @property
    def loses_records(self) -> bool:
        return self.victim == "all" and self.file in ("first", "middle") and self.target != "tiered"

    @property
    def loses_end(self) -> bool:
        return self.victim == "all" and self.file in ("last", "directory")

    @property
    def suits_mixed_cluster(self) -> bool:
        """Only one node runs Milena there, and Apache Kafka does not repair its own files."""
        return self.victim == "follower" or (self.victim == "leader" and self.target != "metadata")


def all_cases() -> Iterator[Case]:
    for row in ROWS:
        for words in product(*(column.split() for column in row)):
            yield Case(*words)


class Failure(Exception):
    """The cluster has not behaved as a case requires, or not yet."""


def require(condition: object, reason: str) -> None:
    if not condition:
        raise Failure(reason)


class WrongResponse(Failure):
    """A client may get an error at first, but never wrong data, even if another attempt would succeed."""


def require_at_once(condition: object, reason: str) -> None:
    if not condition:
        raise WrongResponse(reason)
