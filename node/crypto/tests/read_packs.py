"""Runs blob_reader.py on packs of the golden blobs. Started by integration/python_reader.rs."""

import errno
import importlib
import json
import os
import struct
import subprocess
import sys
import tempfile
import unittest
import zlib
from pathlib import Path
from unittest import mock

GOLDEN = Path(__file__).resolve().with_name("golden")
REFERENCE = GOLDEN.parents[3] / "docs/reference"
MANIFEST = json.loads((GOLDEN / "manifest.json").read_bytes())
FILE = GOLDEN / "sealed-4k-4097.blob"
BLOB = FILE.read_bytes()
BLOB_ID = BLOB[16:32].hex()
OTHER = ("ab" * 16, (GOLDEN / "clear-4k-1.blob").read_bytes())
TABLE_LEN = 131_072


def header(offset: int, slot: int, blob_id: str, body: bytes) -> bytes:
    fields = struct.pack(">IHH16sI", offset, len(body), slot, bytes.fromhex(blob_id), zlib.crc32(body))
    return fields + struct.pack(">I", zlib.crc32(fields))


def pack_of(*replicas: tuple[str, bytes]) -> bytearray:
    pack = bytearray(TABLE_LEN)
    for slot, (blob_id, body) in enumerate(replicas):
        encoded = header(len(pack), slot, blob_id, body)
        pack[32 * slot : 32 * slot + 32] = encoded
        pack += encoded + body + bytes(-len(body) % 8)
    return pack


class Packs(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.key = self.save(MANIFEST["master_key"].encode(), "key")

    def save(self, contents: bytes | bytearray, name: str = "00000.pack") -> Path:
        path = self.directory / name
        path.write_bytes(contents)
        return path

    def reader(self, *arguments: str | Path) -> subprocess.CompletedProcess[bytes]:
        keys = ["--keyring", GOLDEN / MANIFEST["keyring"], "--master-key-file", self.key]
        command = [sys.executable, "-B", REFERENCE / "blob_reader.py", *keys, *arguments]
        return subprocess.run(command, capture_output=True, check=False)

    def assert_reads(self, *paths: Path) -> None:
        result = self.reader("--blob-id", BLOB_ID, *paths)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(result.stdout, self.reader(FILE).stdout)

    def assert_refuses(self, reason: bytes, *arguments: str | Path) -> None:
        result = self.reader(*arguments)
        self.assertTrue(result.returncode and not result.stdout)
        self.assertIn(reason, result.stderr)

    def test_header_matches_the_specified_example(self) -> None:
        encoded = header(TABLE_LEN, 0x234, bytes(range(16)).hex(), b"123456789")
        self.assertIn(encoded.hex(), (REFERENCE / "disk-format.md").read_text("utf-8"))

    def test_either_header_suffices(self) -> None:
        offset = len(pack_of(OTHER))
        for start, end in ((0, 0), (0, TABLE_LEN), (0, offset), (offset, offset + 32)):
            for fill in (b"\0", b"\xa5"):
                pack = pack_of(OTHER, (BLOB_ID, BLOB))
                pack[start:end] = fill * (end - start)
                self.assert_reads(self.save(pack))

    def test_torn_record_hides_no_later_one(self) -> None:
        pack = pack_of(("cd" * 16, b"x" * 9000))[: TABLE_LEN + 4096]
        self.assert_reads(self.save(pack + header(len(pack), 1, BLOB_ID, BLOB) + BLOB))

    def test_unreadable_table_is_skipped(self) -> None:
        pread = os.pread

        def failing(file: int, length: int, offset: int) -> bytes:
            if offset == 0:
                raise OSError(errno.EIO, "bad block")
            return pread(file, length, offset)

        with mock.patch("sys.path", [str(REFERENCE), *sys.path]), mock.patch("os.pread", failing):
            found = importlib.import_module("pack_reader").find([self.save(pack_of((BLOB_ID, BLOB)))], BLOB_ID)
        self.assertEqual(found, [BLOB])

    def test_damaged_body_needs_another_replica(self) -> None:
        pack = pack_of((BLOB_ID, BLOB))
        intact = self.save(pack, "00001.pack")
        pack[TABLE_LEN + 100] ^= 1
        self.assert_refuses(b"chunk 0 fails", "--blob-id", BLOB_ID, self.save(pack))
        self.assert_reads(self.save(pack), intact)

    def test_shards_join_across_packs_and_files(self) -> None:
        shards = [(GOLDEN.with_name("golden-shards") / f"3-2-{index}.shard").read_bytes() for index in (0, 3, 4)]
        packs = [self.save(pack_of((BLOB_ID, shards[index]), OTHER), f"{index}.pack") for index in (0, 1)]
        self.assert_reads(*packs, self.save(shards[2], f"{BLOB_ID}-00000001"))

    def test_list_continues_after_an_unreadable_footer(self) -> None:
        listed = self.reader("--list", self.save(pack_of(OTHER, (BLOB_ID, BLOB))))
        other, blob = map(json.loads, listed.stdout.splitlines())
        self.assertIn("error", other)
        self.assertEqual(blob["blob_id"], BLOB_ID)
        self.assertEqual(blob["footer"], json.loads(self.reader("--footer-only", FILE).stdout))

    def test_damaged_keyring_is_skipped_beside_an_intact_one(self) -> None:
        damaged = self.save((GOLDEN / MANIFEST["keyring"]).read_bytes()[:-1], "keyring")
        result = self.reader("--keyring", damaged, FILE)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(result.stdout, self.reader(FILE).stdout)
        self.assertIn(f"skipping {damaged}".encode(), result.stderr)
        self.key.write_bytes(b"x" * 32)
        self.assert_refuses(b"no keyring object can be opened", "--keyring", damaged, FILE)

    def test_missing_blob_or_id_is_reported(self) -> None:
        self.assert_refuses(b"not found", "--blob-id", BLOB_ID, self.save(b""))
        self.assert_refuses(b"a pack needs", self.save(pack_of(OTHER)))


if __name__ == "__main__":
    unittest.main()
