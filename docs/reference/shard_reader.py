"""Restores a blob's stored bytes from its shards, for blob_reader.py. See "Shards" in blob-format.md."""

import functools
import struct
import sys
from typing import NamedTuple

import xxhash  # type: ignore[import-not-found, unused-ignore]

BLOCK_LEN = 64 << 10
CHECKSUM_LEN = 16
TRAILER_LEN = 72
CANTOR_BASIS = (
    0x0001, 0xACCA, 0x3C0E, 0x163E, 0xC582, 0xED2E, 0x914C, 0x4012,
    0x6C98, 0x10D8, 0x6A72, 0xB900, 0xFDB8, 0xFB34, 0xFF38, 0x991E,
)


class Unrecoverable(Exception):
    """The shards do not yield one blob."""


# ---- GF(2^16) ----


def field_tables() -> tuple[list[int], dict[int, int]]:
    polynomials = [0]
    for element in CANTOR_BASIS:
        polynomials += [polynomial ^ element for polynomial in polynomials]
    symbols = {polynomial: symbol for symbol, polynomial in enumerate(polynomials)}
    exp = []
    power = 1
    for _ in range(0xFFFF):
        exp.append(symbols[power])
        power = (power << 1) ^ (0x1002D if power & 0x8000 else 0)
    return exp, {symbol: log for log, symbol in enumerate(exp)}


EXP, LOG = field_tables()


def multiply(a: int, b: int) -> int:
    return EXP[(LOG[a] + LOG[b]) % 0xFFFF] if a and b else 0


def divide(a: int, b: int) -> int:
    return multiply(a, EXP[-LOG[b]])


@functools.cache
def product_tables(factor: int) -> list[bytes]:
    """The low and the high byte of `factor` times each low byte, then the same for each high byte."""
    return [
        bytes((multiply(factor, byte << source) >> target) & 0xFF for byte in range(256))
        for source in (0, 8)
        for target in (0, 8)
    ]


def weighted_sum(factors: list[int], blocks: list[bytes]) -> bytes:
    """Treats a block as one integer, because a loop over its symbols would be too slow."""
    length = len(blocks[0])
    low_bytes = int.from_bytes((b"\xff" * 32 + bytes(32)) * (length // 64), "little")
    low = high = 0
    for factor, block in zip(factors, blocks, strict=True):
        if factor:
            parts = [int.from_bytes(block.translate(table), "little") for table in product_tables(factor)]
            low ^= parts[0] ^ (parts[2] >> 256)
            high ^= parts[1] ^ (parts[3] >> 256)
    return ((low & low_bytes) | ((high & low_bytes) << 256)).to_bytes(length, "little")


# ---- The code ----


def coefficient(k: int, m: int, shard: int, piece: int) -> int:
    """The factor of data piece `piece` in `shard`."""
    if shard < k:
        return int(shard == piece)
    k_power = 1 << (k - 1).bit_length()
    m_power = 1 << (m - 1).bit_length()
    if k_power > m_power or (k_power == m_power and k <= m):
        n, x, y = m_power, m_power + piece, shard - k
    else:
        n, x, y = k_power, piece, k_power + shard - k
    return functools.reduce(multiply, (divide(x ^ y ^ t, t) for t in range(1, n)), 1)


@functools.cache
def decoding_matrix(k: int, m: int, shards: tuple[int, ...]) -> list[list[int]]:
    """Inverts the coefficients of `shards` by Gauss-Jordan elimination."""
    rows = [
        [coefficient(k, m, shard, piece) for piece in range(k)] + [int(shard == other) for other in shards]
        for shard in shards
    ]
    for column in range(k):
        pivot = rows.pop(next(at for at in range(column, k) if rows[at][column]))
        pivot = [divide(value, pivot[column]) for value in pivot]
        rows = [[a ^ multiply(row[column], b) for a, b in zip(row, pivot, strict=True)] for row in rows]
        rows.insert(column, pivot)
    return [row[k:] for row in rows]


# ---- Shards ----


class Layout(NamedTuple):
    blob: bytes
    blob_len: int
    k: int
    m: int

    @property
    def piece_len(self) -> int:
        return -(-self.blob_len // (64 * self.k)) * 64

    def checksum(self, shard: int, number: int, block: bytes) -> bytes:
        return bytes(xxhash.xxh3_128_digest(self.blob + struct.pack(">BBBQ", self.k, self.m, shard, number) + block))


def parse_trailer(stored: bytes) -> tuple[Layout, int] | None:
    """The layout and the shard's index, or None without an intact trailer of version 1."""
    raw = stored[-TRAILER_LEN:]
    if raw[64:] != b"HOLDSHD1" or raw[47] != 1 or xxhash.xxh3_128_digest(raw[:48]) != raw[48:64]:
        return None
    blob, blob_len, k, m, index = struct.unpack(">16sQ20xBBB", raw[:47])
    if k < 2 or m < 1 or not index < k + m <= 12:
        return None
    return Layout(blob, blob_len, k, m), index


def decode_stripe(layout: Layout, shards: list[tuple[int, bytes]], number: int) -> list[bytes]:
    start = number * (BLOCK_LEN + CHECKSUM_LEN)
    end = start + min(BLOCK_LEN, layout.piece_len - number * BLOCK_LEN)
    intact = {
        index: stored[start:end]
        for index, stored in shards
        if layout.checksum(index, number, stored[start:end]) == stored[end : end + CHECKSUM_LEN]
    }
    if len(intact) < layout.k:
        raise Unrecoverable(f"block {number} is intact in {len(intact)} shards, but {layout.k} are needed; pass more")
    chosen = tuple(sorted(intact)[: layout.k])
    blocks = [intact[index] for index in chosen]
    matrix = decoding_matrix(layout.k, layout.m, chosen)
    return [intact.get(index) or weighted_sum(row, blocks) for index, row in enumerate(matrix)]


def join(files: list[bytes]) -> bytes:
    """The stored bytes of the blob. `files` are the contents of its shards, in any order."""
    layouts = set()
    shards = []
    for position, stored in enumerate(files, 1):
        trailer = parse_trailer(stored)
        if trailer is None:
            print(f"skipping file {position}: it has no intact shard trailer of version 1", file=sys.stderr)
            continue
        layouts.add(trailer[0])
        shards.append((trailer[1], stored))
    if len(layouts) != 1:
        raise Unrecoverable(f"found shards of {len(layouts)} blobs or codings; pass those of exactly one")
    layout = layouts.pop()
    stripes = [decode_stripe(layout, shards, number) for number in range(-(-layout.piece_len // BLOCK_LEN))]
    return b"".join(stripe[index] for index in range(layout.k) for stripe in stripes)[: layout.blob_len]
