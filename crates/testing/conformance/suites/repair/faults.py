"""Injects the faults."""

import shutil
from pathlib import Path

from cases import require
from logs import Batch

# Where a batch has its base offset, length and leader epoch, which the CRC does not cover.
HEADER_BYTES = {"offset": 7, "length": 10, "epoch": 15}


def flip(data: bytes, position: int) -> bytes:
    return data[:position] + bytes([data[position] ^ 4]) + data[position + 1 :]


def with_base_offset(data: bytes, batch: Batch, offset: int) -> bytes:
    return data[: batch.position] + offset.to_bytes(8, "big") + data[batch.position + 8 :]


def damage_log(data: bytes, batches: list[Batch], batch: Batch, fault: str) -> tuple[bytes | None, list[Batch]]:
    """Returns a segment's content after a fault in `batch`, and the batches that it destroys."""
    middle = batch.end - len(batch.data) // 3
    match fault:
        case "deleted" | "unlisted":
            return None, batches
        case "truncated":
            return data[:middle], batches[batches.index(batch) :]
        case "zeroed":
            # Includes the header of the next batch, so that a reader has to search for the one after it.
            end = min(batch.end + 64, len(data))
            return data[:middle] + bytes(end - middle) + data[end:], [
                b for b in batches if middle < b.end and b.position < end
            ]
        case "payload" | "stranded":
            return flip(data, middle), [batch]
        case "repeated" | "masked":
            successor = batches[batches.index(batch) + 1]
            data = with_base_offset(data, successor, batch.first)
            return (flip(data, middle), [batch, successor]) if fault == "masked" else (data, [successor])
        case "shifted":
            require(batches[batches.index(batch) - 1].last < batch.first - 1, "no gap precedes the batch")
            return with_base_offset(data, batch, batch.first - 1), [batch]
        case _:
            return flip(data, batch.position + HEADER_BYTES[fault]), [batch]


def damage_file(data: bytes, file: str, fault: str) -> bytes | None:
    """Returns the content of another file after a fault. Where possible, the file still looks well formed."""
    require(data, f"the {file} file is empty")
    # For an index: the size of an entry, and a byte in it that misleads a reader (position, time, producer ID).
    entry, byte = {"index": (8, 7), "timeindex": (12, 5), "txnindex": (34, 9)}.get(file, (0, 0))
    match fault:
        case "deleted":
            return None
        case "truncated":
            return data[: len(data) // entry // 2 * entry] if entry else data[: len(data) // 2]
        case _ if file == "epochs":
            return flip(data, len(data) - 3)
        case _ if file == "quorum-state":
            return flip(data, data.index(b":"))
        case _:
            return flip(data, len(data) - entry + byte if entry else len(data) // 2)


def delete_older_files(active: Path) -> None:
    """Like a cleanup job that deletes files by age, this spares neither the segment list nor the checkpoints."""
    for path in active.parent.iterdir():
        if not path.stem.isdigit() or path.stem < active.stem:
            path.unlink()


def damage_directory(directory: Path, backup: Path, fault: str) -> None:
    if fault != "copied":
        # A rename first, because a running broker may create files meanwhile.
        shutil.rmtree(directory.rename(backup.with_name(f"{backup.name}.deleted")))
    if fault != "deleted":
        shutil.copytree(backup, directory, dirs_exist_ok=True)
