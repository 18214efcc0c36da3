"""Finds the replicas in packs, for blob_reader.py. See disk-format.md."""

import errno
import json
import os
import re
import struct
import sys
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

HEADER = struct.Struct(">IHH16sII")
SLOTS = 4096
TABLE_LEN = SLOTS * HEADER.size
ALIGNMENT = 8
BLOCK_LEN = 4096
NONZERO = re.compile(rb"[^\0]")


class Record(NamedTuple):
    offset: int
    blob_id: str
    stored: bytes
    is_intact: bool

    @property
    def is_shard(self) -> bool:
        return self.stored.endswith(b"HOLDSHD1")


def read_around_bad_blocks(path: Path) -> bytearray:
    """The file's contents, with zeros in place of unreadable blocks."""
    pack = bytearray()
    with path.open("rb") as file:
        for start in range(0, path.stat().st_size, BLOCK_LEN):
            try:
                pack += os.pread(file.fileno(), BLOCK_LEN, start)
            except OSError as error:
                if error.errno not in (errno.EIO, errno.EBADMSG):
                    raise
                print(f"{path}: skipping the unreadable block at {start}", file=sys.stderr)
                pack += bytes(BLOCK_LEN)
    return pack


def follow_header(pack: bytearray, position: int) -> Record | None:
    """The record that the header at `position` describes, or None if there is no valid header."""
    header = pack[position : position + HEADER.size]
    if len(header) < HEADER.size:
        return None
    offset, length, slot, blob_id, body_crc, header_crc = HEADER.unpack(header)
    if offset < TABLE_LEN or slot >= SLOTS or zlib.crc32(header[:-4]) != header_crc:
        return None
    if position >= TABLE_LEN and offset != position:
        return None
    start = offset + HEADER.size
    stored = bytes(pack[start : start + length])
    return Record(offset, blob_id.hex(), stored, len(stored) == length and zlib.crc32(stored) == body_crc)


def records(path: Path) -> list[Record]:
    """Every record that has a valid header in the table or before its body."""
    pack = read_around_bad_blocks(path)
    found = {record for slot in range(SLOTS) if (record := follow_header(pack, slot * HEADER.size))}
    indexed = {record.offset: record for record in found if record.is_intact}
    position = TABLE_LEN
    while nonzero := NONZERO.search(pack, position):
        if position not in indexed:
            position = nonzero.start() - nonzero.start() % ALIGNMENT
        record = indexed.get(position) or follow_header(pack, position)
        if record:
            found.add(record)
        # Later records may lie within the length that a torn one claims.
        position += HEADER.size + len(record.stored) if record and record.is_intact else ALIGNMENT
        position += -position % ALIGNMENT
    return sorted(found)


def find(paths: list[Path], blob_id: str) -> list[bytes]:
    """One whole replica of the blob, or else its shards. `paths` are packs and files of the blob."""
    found: list[Record] = []
    for path in paths:
        if path.suffix == ".pack":
            found += [record for record in records(path) if record.blob_id == blob_id.lower()]
        elif path.name.startswith(blob_id.lower()):
            found.append(Record(0, blob_id, path.read_bytes(), True))
        else:
            print(f"skipping {path}: it is named neither *.pack nor {blob_id}-*", file=sys.stderr)
    whole = [record.stored for record in found if record.is_intact and not record.is_shard]
    shards = [record.stored for record in found if record.is_shard]
    # A damaged replica may still have a readable footer.
    return whole[:1] or shards or [record.stored for record in found[:1]]


def print_records(paths: list[Path], footer_of: Callable[[bytes], object], damaged: type[Exception]) -> None:
    """Prints one line of JSON per record. `footer_of` raises `damaged` for a footer that it cannot read."""
    for path in paths:
        for record in records(path):
            line: dict[str, object] = {"pack": str(path), "blob_id": record.blob_id, "intact": record.is_intact}
            try:
                line |= {"shard": True} if record.is_shard else {"footer": footer_of(record.stored)}
            except damaged as error:
                line["error"] = str(error)
            print(json.dumps(line, ensure_ascii=False))
