#!/usr/bin/env python3
"""Reads what Holdfast stores on backends, without Holdfast.

Written from docs/reference/blob-format.md alone, as a second opinion on it and as a last resort:
with a keyring object, the master key and a blob it yields the bytes and the footer.

    blob_reader.py --keyring KEYRING --master-key-file FILE BLOB > BODY
    blob_reader.py --clear BLOB > BODY                       (a blob that was stored unencrypted)
    blob_reader.py ... SHARD SHARD... > BODY                 (any k shards; needs shard_reader.py)
    blob_reader.py --list ... PACK...                        (blob ids and footers; needs pack_reader.py)
    blob_reader.py --blob-id ID ... PACK... > BODY           (a packed blob; needs pack_reader.py)
    blob_reader.py --footer-only ... BLOB                    (what it says about itself, as JSON)
    blob_reader.py --self-test DIRECTORY                     (the golden files and alterations of them)

The body goes to standard output, the footer as JSON to standard error. Needs requirements.txt.
"""

import argparse
import base64
import contextlib
import hmac
import itertools
import json
import pathlib
import struct
import sys
from dataclasses import dataclass

import xxhash
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF, HKDFExpand
from cryptography.hazmat.primitives.keywrap import InvalidUnwrap, aes_key_unwrap_with_padding

HEADER_LEN = 32
TRAILER_LEN = 184
TAG_LEN = 16
MAX_FOOTER_LEN = 32 << 10
MAX_PLAINTEXT_LEN = 1 << 30
FRAME_LEN = 256 << 10
MAX_FRAMES = 64
CLUSTER_SECRET = b"cluster-secret\0\0"
NAMED = 1 << 31
ZERO_NONCE = bytes(12)


class Damaged(Exception):
    """The bytes are not what was stored, or the key is not the one they were stored with."""


def require(condition, reason):
    if not condition:
        raise Damaged(reason)


# ---- Primitives ----


def xxh3_128(*parts):
    """Canonical (big-endian) XXH3-128 with seed 0 of the concatenation."""
    state = xxhash.xxh3_128()
    for part in parts:
        state.update(part)
    return state.digest()


def _crc64_table():
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = (byte >> 1) ^ (0x9A6C9329AC4BC9B5 if byte & 1 else 0)
        table.append(byte)
    return table


_CRC64_TABLE = _crc64_table()


def crc64_nvme(data):
    """CRC-64/NVME: reflected, initial value and final xor all ones."""
    crc = 0xFFFFFFFFFFFFFFFF
    for byte in data:
        crc = _CRC64_TABLE[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFFFFFFFFFF


def hkdf(salt, key, info, length=32):
    return HKDF(algorithm=hashes.SHA256(), length=length, salt=salt, info=info).derive(key)


def hkdf_expand(prk, info, length=32):
    return HKDFExpand(algorithm=hashes.SHA256(), length=length, info=info).derive(prk)


def unwrap(wrapping_key, wrapped, what):
    try:
        key = aes_key_unwrap_with_padding(wrapping_key, wrapped)
    except InvalidUnwrap:
        raise Damaged(f"{what} does not unwrap") from None
    require(len(key) == 32 and key.count(key[0]) != 32, f"{what} unwraps to what cannot be a key")
    return key


def gcm_open(key, nonce, ciphertext_and_tag, aad, what):
    try:
        return AESGCM(key).decrypt(nonce, ciphertext_and_tag, aad)
    except InvalidTag:
        raise Damaged(f"{what} fails its check") from None


# ---- Protobuf, as far as it is used: varints and length-delimited fields ----


def packed(data):
    """The numbers of a packed repeated field."""
    numbers, value, shift = [], 0, 0
    for byte in data:
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            numbers.append(value)
            value, shift = 0, 0
    require(shift == 0, "a varint does not end")
    return numbers


def fields(data):
    """Yields (field number, value); a value is an int or bytes."""
    at = 0

    def varint():
        nonlocal at
        value, shift = 0, 0
        while True:
            require(at < len(data) and shift < 70, "a varint does not end")
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(data):
        tag = varint()
        if tag & 7 == 0:
            yield tag >> 3, varint()
        elif tag & 7 == 2:
            length = varint()
            require(at + length <= len(data), "a field is longer than its message")
            yield tag >> 3, bytes(data[at : at + length])
            at += length
        else:
            raise Damaged(f"wire type {tag & 7} is not used")


def message(data):
    """All values by field number, in order."""
    values = {}
    for number, value in fields(data):
        values.setdefault(number, []).append(value)
    return values


def one(values, number, default):
    return values.get(number, [default])[-1]


def text(values, number):
    return one(values, number, b"").decode("utf-8")


# ---- Keyring ----


class Keyring:
    """The bucket keys of a keyring object, unwrapped."""

    def __init__(self, data, master_key, share=None):
        require(data[:8] == b"HOLDKEYS", "not a keyring object")
        require(data[8] == 1, f"keyring version {data[8]}")
        require(len(data) >= 24 + 32 + 16, "the keyring object is too short")
        require(xxh3_128(data[:-16]) == data[-16:], "the keyring object's checksum does not hold")
        covered, mac = data[:-48], data[-48:-16]
        authority, signer, length = data[9], *struct.unpack(">II", data[12:20])
        require(data[10:12] == b"\0\0" and data[20:24] == b"\0\0\0\0", "reserved bytes of the keyring object")
        require(length == len(covered) - 24, "the keyring object's length")
        contents = message(covered[24:])
        self.cluster = one(contents, 1, b"")
        self.domain = one(contents, 2, b"")
        self.incarnation = one(contents, 3, 0)
        self.revision = one(contents, 4, 0)
        masters = {one(m, 1, 0): m for m in map(message, contents.get(6, []))}
        self.buckets = {one(b, 1, 0): self._bucket(b) for b in map(message, contents.get(7, []))}
        keys = [message(k) for k in contents.get(8, [])]
        require(one(contents, 5, 0) == signer, "the keyring object's active master key")
        self.keys = {}
        self.locked = {}
        if authority == 0:
            require(signer == 0 and not keys and mac == bytes(32), "keys that nothing authenticates")
            return
        require(authority == 1 and signer in masters, "the keyring object's authority")
        require(master_key is not None, f"master key version {signer} is needed")
        # The check value tells whether this is the right key before anything is blamed on damage.
        check = self._derive(master_key, b"holdfast/wrap-master-check/v1\0", struct.pack(">I", signer))
        unwrap(check, one(masters[signer], 2, b""), f"the check value of master key version {signer}")
        mac_key = self._derive(master_key, b"holdfast/keyring/v1\0", struct.pack(">I", signer))
        require(hmac.compare_digest(hmac.digest(mac_key, covered, "sha256"), mac), "the keyring object was altered")
        secrets = {}
        # Named keys have the highest numbers, so their secrets are unwrapped first.
        for key in sorted(keys, key=lambda key: one(key, 4, 0)):
            key_id, version, bucket, master = one(key, 1, b""), one(key, 2, 0), one(key, 3, 0), one(key, 4, 0)
            parent = master_key if master == signer else None
            if master >= NAMED and master in masters and version in secrets:
                parent = self._named_key(masters[master], secrets[version], share)
            if parent is None:
                continue  # needs another version of the master key, or another share
            info = struct.pack(">IQ", master, bucket) + key_id + struct.pack(">I", version)
            wrapping = self._derive(parent, b"holdfast/wrap-bucket-key/v1\0", info)
            self.keys[key_id, version] = unwrap(wrapping, one(key, 5, b""), f"bucket key {key_id.hex()}")
            if bucket == 0:
                secrets[version] = self.keys[key_id, version]

    def _named_key(self, entry: dict, secret: bytes, share: bytes | None) -> bytes | None:
        """One version of a named key, or None if it needs another share."""
        label, base, check = b"holdfast/named-key/v1\0", one(entry, 1, 0), one(entry, 2, b"")
        if not any(check):
            return hkdf(self.domain, secret, label)
        if share is not None:
            with contextlib.suppress(Damaged):
                wrapping = self._derive(share, b"holdfast/wrap-master-check/v1\0", struct.pack(">I", base))
                unwrap(wrapping, check, "the share")
                return hkdf(share, secret, label)
        record = message(one(entry, 4, b""))
        self.locked[base] = f"needs --share-file: decrypt {text(record, 5)!r} with Transit key {text(record, 4)!r}"
        return None

    def _derive(self, key, label, info):
        return hkdf(self.domain, key, label + info)

    @staticmethod
    def _bucket(bucket):
        return {"name": text(bucket, 2), "versioning": one(bucket, 3, 0)}

    def data_key(self, trailer):
        require(trailer.domain == self.domain, "the blob belongs to another encryption domain")
        bucket_key = self.keys.get((trailer.key_id, trailer.key_version))
        if bucket_key is None and trailer.key_version >= NAMED:
            why = self.locked.get(trailer.key_version & ~0xFF, "is destroyed, or not in this keyring")
            raise Damaged(f"the blob's named key {why}")
        require(bucket_key is not None, f"bucket key {trailer.key_id.hex()} version {trailer.key_version} is unknown")
        info = trailer.key_id + struct.pack(">I", trailer.key_version) + trailer.header[16:]
        wrapping = self._derive(bucket_key, b"holdfast/wrap-data-key/v1\0", info)
        return unwrap(wrapping, trailer.wrapped, "the blob's data key")


# ---- Blob ----


@dataclass
class Trailer:
    """The last 184 bytes of a blob."""

    raw: bytes
    header: bytes
    suite: int
    chunk: int
    plaintext_len: int
    domain: bytes
    key_id: bytes
    key_version: int
    wrapped: bytes
    commitment: bytes
    footer_len: int

    @classmethod
    def parse(cls, blob):
        require(len(blob) >= HEADER_LEN + TAG_LEN + TRAILER_LEN and blob[-8:] == b"HOLDFTR1", "not a blob")
        raw = blob[-TRAILER_LEN:]
        require(raw[158] == 1, f"footer version {raw[158]}")
        require(xxh3_128(raw[:160]) == raw[160:176], "the trailer's checksum does not hold")
        header = raw[:HEADER_LEN]
        require(header[:8] == b"HOLDFST1" and header[8] in (1, 2), "the trailer's header")
        suite, log2 = header[9], header[10]
        require(suite in (0, 1) and 12 <= log2 <= 20 and header[11:16] == bytes(5), "the trailer's header")
        plaintext_len, domain, key_id, key_version, reserved = struct.unpack(">Q16s16sII", raw[32:80])
        footer_len, trailer_len = struct.unpack(">IH", raw[152:158])
        require(reserved == 0 and raw[159] == 0, "the trailer's reserved bytes")
        require(trailer_len == TRAILER_LEN, "the trailer's length")
        require(TRAILER_LEN + TAG_LEN <= footer_len <= MAX_FOOTER_LEN, "the footer's length")
        require(plaintext_len <= MAX_PLAINTEXT_LEN, "the plaintext's length")
        require(suite == 1 or raw[40:152] == bytes(112), "a key in a clear blob's trailer")
        require(suite == 0 or (key_version == 0) == (key_id == CLUSTER_SECRET), "the key version")
        return cls(
            raw, header, suite, 1 << log2, plaintext_len, domain, key_id, key_version,
            raw[80:120], raw[120:152], footer_len,
        )

    @property
    def chunks(self):
        return max(1, -(-self.plaintext_len // self.chunk))

    @property
    def body_len(self):
        return HEADER_LEN + self.plaintext_len + self.chunks * TAG_LEN


class Blob:
    """A stored blob. `data_key` is None for suite 0, which the caller must have asked for."""

    def __init__(self, stored, data_key):
        self.stored = stored
        self.trailer = trailer = Trailer.parse(stored)
        require(len(stored) == trailer.body_len + trailer.footer_len, "the blob's length")
        require(stored[:HEADER_LEN] == trailer.header, "header and trailer disagree")
        require((trailer.suite == 1) == (data_key is not None), f"the blob is of suite {trailer.suite}")
        if data_key is None:
            return
        version_1 = trailer.header[:8] + b"\1" + trailer.header[9:]
        derive = lambda label, length: hkdf(trailer.domain, data_key, label + version_1, length)
        require(
            hmac.compare_digest(derive(b"holdfast/commitment/v1\0", 32), trailer.commitment),
            "the data key does not match the commitment",
        )
        self.chunk_key = derive(b"holdfast/chunk-key/v1\0", 32)
        self.nonce_prefix = derive(b"holdfast/chunk-nonce/v1\0", 7)
        self.footer_key = derive(b"holdfast/footer-key/v1\0", 32)

    def chunk(self, index):
        """Plaintext of one chunk."""
        trailer = self.trailer
        at = HEADER_LEN + index * (trailer.chunk + TAG_LEN)
        sealed = self.stored[at : min(at + trailer.chunk + TAG_LEN, trailer.body_len)]
        place = struct.pack(">IB", index, index == trailer.chunks - 1)
        if trailer.suite == 1:
            return gcm_open(self.chunk_key, self.nonce_prefix + place, sealed, trailer.header + place, f"chunk {index}")
        data, tag = sealed[:-TAG_LEN], sealed[-TAG_LEN:]
        require(xxh3_128(trailer.header, place, data) == tag, f"chunk {index} fails its check")
        return data

    def body(self):
        """The plaintext, decompressed if the header has version 2."""
        plaintext = b"".join(self.chunk(index) for index in range(self.trailer.chunks))
        if self.trailer.header[8] == 1:
            return plaintext
        footer = self.footer()
        return decompress(plaintext, footer.get("frames", []), footer["content_len"])

    def range(self, start, end):
        """Plaintext bytes start to end - 1, from the chunks that hold them and no others."""
        require(0 <= start < end <= self.trailer.plaintext_len, "a range outside the blob")
        first, last = start // self.trailer.chunk, (end - 1) // self.trailer.chunk
        data = b"".join(self.chunk(index) for index in range(first, last + 1))
        offset = first * self.trailer.chunk
        return data[start - offset : end - offset]

    def footer(self):
        trailer = self.trailer
        sealed = self.stored[trailer.body_len : -TRAILER_LEN]
        if trailer.suite == 1:
            padded = gcm_open(self.footer_key, ZERO_NONCE, sealed, trailer.raw, "the footer")
        else:
            padded, tag = sealed[:-TAG_LEN], sealed[-TAG_LEN:]
            require(xxh3_128(b"holdfast/footer-key/v1\0", trailer.raw, padded) == tag, "the footer fails its check")
        (length,) = struct.unpack(">I", padded[:4])
        require(4 + length <= len(padded) and not any(padded[4 + length :]), "the footer's padding")
        return footer_facts(message(padded[4 : 4 + length]))


def decompress(plaintext, lengths, content_len):
    require(1 <= len(lengths) <= MAX_FRAMES and len(lengths) == -(-content_len // FRAME_LEN), "the number of frames")
    require(sum(lengths) == len(plaintext), "the lengths of the frames")
    content, at = bytearray(), 0
    for length in lengths:
        expected = min(FRAME_LEN, content_len - len(content))
        require(1 <= length <= expected, "the length of a frame")
        frame = plaintext[at : at + length]
        content += frame if length == expected else decompress_frame(frame, expected)
        at += length
    return bytes(content)


def decompress_frame(frame, expected):
    import zstandard  # Imported here, so that uncompressed blobs can be read without it.

    try:
        content = zstandard.ZstdDecompressor().stream_reader(frame).read(expected + 1)
    except zstandard.ZstdError as error:
        raise Damaged(f"a frame does not decompress: {error}") from None
    require(len(content) == expected, "the decompressed length of a frame")
    return content


def footer_facts(payload):
    entries = lambda number: [[text(entry, 1), text(entry, 2)] for entry in map(message, payload.get(number, []))]
    upload, body = one(payload, 5, None), one(payload, 15, None)
    return {
        "cluster": one(payload, 1, b"").hex(),
        "bucket": one(payload, 2, 0),
        "bucket_name": text(payload, 3),
        "object_key": text(payload, 4),
        "upload": upload if upload is None else upload_facts(message(upload)),
        "body_id": one(payload, 6, b"").hex(),
        "index": one(payload, 7, 0),
        "offset": one(payload, 8, 0),
        "system_metadata": entries(9),
        "user_metadata": entries(10),
        "incarnation": one(payload, 11, 0),
        "read_index": one(payload, 12, 0),
        "unix_ms": one(payload, 13, 0),
        "content_len": one(payload, 14, 0),
        "body": body if body is None else body_facts(message(body)),
        **({"frames": packed(b"".join(payload[16]))} if 16 in payload else {}),
    }


def upload_facts(upload):
    return {"upload_id": one(upload, 1, b"").hex(), "part_number": one(upload, 2, 0)}


def body_facts(body):
    checksums = [[one(c, 1, 0), one(c, 2, b"").hex()] for c in map(message, body.get(3, []))]
    return {"len": one(body, 1, 0), "etag": text(body, 2), "checksums": checksums}


def read_stored(paths, blob_id=None):
    """The stored bytes of a blob, from one whole replica or from its shards. Packs need `blob_id`."""
    if blob_id is None:
        require(not any(path.match("[0-9a-f]" * 5 + ".pack") for path in paths), "a pack needs --list or --blob-id")
        files = [path.read_bytes() for path in paths]
    else:
        import pack_reader  # Imported here, so that files can be read without it.

        files = pack_reader.find(paths, blob_id)
        require(files, f"blob {blob_id} was not found; --list shows the blobs of a pack")
    if len(files) == 1 and not files[0].endswith(b"HOLDSHD1"):
        return files[0]
    import shard_reader  # Imported here, so that whole replicas can be read without it.

    try:
        return shard_reader.join(files)
    except shard_reader.Unrecoverable as error:
        raise Damaged(str(error)) from None


def open_blob(stored, keyring):
    """`keyring` is None for a blob that the caller knows to be unencrypted."""
    return Blob(stored, None if keyring is None else keyring.data_key(Trailer.parse(stored)))


# ---- Messages under the cluster secret ----


class ClusterSecret:
    def __init__(self, secret):
        self.prk = hmac.digest(b"holdfast/cluster-secret/v1\0", secret, "sha256")

    def _label(self, purpose):
        return b"holdfast/secret/" + purpose.encode() + b"/v1\0"

    def open(self, purpose, aad, sealed):
        require(len(sealed) >= 41 and sealed[0] == 1, "not a sealed message")
        key = hkdf_expand(self.prk, self._label(purpose) + b"seal\0" + sealed[1:25])
        return gcm_open(key, ZERO_NONCE, sealed[25:], aad, "the sealed message")

    def mac(self, purpose, data):
        return hmac.digest(hkdf_expand(self.prk, self._label(purpose) + b"mac\0"), data, "sha256")


# ---- Self-test ----


def golden_plaintext(length, content_len):
    data = bytes((131 * i + 17 * (i >> 8)) & 255 for i in range(content_len))
    return data + bytes(length - content_len)


def refused(what, attempt):
    try:
        attempt()
    except Damaged:
        return
    raise AssertionError(f"{what} was accepted")


def check_blob(stored, keyring, expected):
    name = expected["file"]
    assert len(stored) == expected["stored_len"], name
    assert f"{crc64_nvme(stored):016x}" == expected["crc64_nvme"], name
    blob = open_blob(stored, keyring if expected["suite"] == 1 else None)
    trailer = blob.trailer
    assert (trailer.suite, trailer.chunk) == (expected["suite"], 1 << expected["chunk_log2"]), name
    assert trailer.header[16:].hex() == expected["blob"], name
    if (encryption := expected["encryption"]) is not None:
        assert trailer.domain.hex() == encryption["domain"], name
        assert trailer.key_id.hex() == encryption["key_id"], name
        assert trailer.key_version == encryption["key_version"], name
        assert trailer.wrapped.hex() == encryption["wrapped"], name
        assert trailer.commitment.hex() == encryption["commitment"], name
    plaintext = golden_plaintext(expected["plaintext_len"], expected["footer"]["content_len"])
    assert blob.body() == plaintext, name
    assert blob.footer() == expected["footer"], name
    edges = {0, 1, len(plaintext) - 1, len(plaintext)}
    for boundary in range(0, len(plaintext) + 1, trailer.chunk):
        edges |= {boundary - 1, boundary, boundary + 1}
    edges = sorted(edge for edge in edges if 0 <= edge <= len(plaintext))
    for start in edges:
        for end in (edge for edge in edges if edge > start):
            assert blob.range(start, end) == plaintext[start:end], (name, start, end)


def check_alterations(stored, keyring, others):
    def read(data):
        blob = open_blob(bytes(data), keyring)
        blob.body()
        blob.footer()

    read(stored)
    for at in range(len(stored)):
        altered = bytearray(stored)
        altered[at] ^= 1 << (at % 8)
        refused(f"byte {at} flipped", lambda: read(altered))
    for cut in {0, 1, 31, 32, 33, len(stored) - 185, len(stored) - 184, len(stored) - 1}:
        refused(f"cut at {cut}", lambda: read(stored[:cut]))
    refused("a byte appended", lambda: read(stored + b"\0"))
    for other in others:
        body_len = Trailer.parse(stored).body_len
        refused("another blob's footer", lambda: read(stored[:body_len] + other[Trailer.parse(other).body_len :]))
        refused("another blob's header", lambda: read(other[:HEADER_LEN] + stored[HEADER_LEN:]))


def self_test(directory):
    manifest = json.loads((directory / "manifest.json").read_text("utf-8"))
    master_key = base64.b64decode(manifest["master_key"], validate=True)
    object_bytes = (directory / manifest["keyring"]).read_bytes()
    keyring = Keyring(object_bytes, master_key)
    assert keyring.buckets[42] == {"name": "golden", "versioning": 1}
    assert len(keyring.keys) == 2
    refused("a keyring under another master key", lambda: Keyring(object_bytes, bytes(range(32))))
    refused("a keyring without its master key", lambda: Keyring(object_bytes, None))
    for at in range(len(object_bytes)):
        altered = bytearray(object_bytes)
        altered[at] ^= 1
        refused(f"byte {at} of the keyring flipped", lambda: Keyring(bytes(altered), master_key))
        rehashed = bytes(altered[:-16]) + xxh3_128(bytes(altered[:-16]))
        if at < len(object_bytes) - 16:
            refused(f"byte {at} of the keyring flipped, checksum renewed", lambda: Keyring(rehashed, master_key))
    Keyring((directory / manifest["keyring_without_keys"]).read_bytes(), None)

    stored = {blob["file"]: (directory / blob["file"]).read_bytes() for blob in manifest["blobs"]}
    for expected in manifest["blobs"]:
        check_blob(stored[expected["file"]], keyring, expected)
    for suite, ring in (("clear", None), ("sealed", keyring)):
        others = [stored[f"{suite}-4k-4096.blob"], stored[f"{suite}-inner.blob"]]
        check_alterations(stored[f"{suite}-4k-1.blob"], ring, others)
        check_alterations(stored[f"{suite}-4k-4097.blob"], ring, others)
        compressed = directory.resolve().with_name("golden-compressed") / f"{suite}-compressed.blob"
        length = 2 * FRAME_LEN + 5000
        assert open_blob(compressed.read_bytes(), ring).body() == golden_plaintext(length, length), compressed
    for k, m in ((3, 2), (4, 3)):
        shards = [directory.resolve().with_name("golden-shards") / f"{k}-{m}-{index}.shard" for index in range(k + m)]
        for chosen in itertools.combinations(shards, k):
            assert read_stored(chosen) == stored["sealed-4k-4097.blob"], chosen
            refused("too few shards", lambda: read_stored(chosen[1:]))
    refused("a sealed blob as a clear one", lambda: open_blob(stored["sealed-4k-1.blob"], None))
    refused("a clear blob as a sealed one", lambda: open_blob(stored["clear-4k-1.blob"], keyring))

    secret = ClusterSecret(base64.b64decode(manifest["cluster_secret"]["secret"], validate=True))
    for vector in manifest["cluster_secret"]["vectors"]:
        purpose, aad, sealed = vector["purpose"], vector["aad"].encode(), bytes.fromhex(vector["sealed"])
        assert secret.open(purpose, aad, sealed) == vector["message"].encode(), purpose
        assert secret.mac(purpose, vector["message"].encode()).hex() == vector["mac"], purpose
        refused("other associated data", lambda: secret.open(purpose, aad + b"x", sealed))
    print(f"{len(stored)} golden blobs read, every alteration refused")


# ---- Command line ----


def read_key(path):
    data = path.read_bytes()
    if len(data) == 32:
        return data
    text = data.removeprefix(b"\xef\xbb\xbf").strip()
    key = base64.b16decode(text, casefold=True) if len(text) == 64 else base64.b64decode(text, validate=True)
    require(len(key) == 32, "a master key has 32 bytes")
    return key


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--self-test", metavar="DIRECTORY", type=pathlib.Path)
    parser.add_argument("--keyring", type=pathlib.Path, action="append", help="the keyring object; repeat for its delta")
    parser.add_argument("--master-key-file", type=pathlib.Path, help="32 raw bytes, or their base64 or hex")
    parser.add_argument("--share-file", type=pathlib.Path, help="a named key's share, as Vault has decrypted it")
    parser.add_argument("--clear", action="store_true", help="the blob was stored unencrypted")
    parser.add_argument("--footer-only", action="store_true", help="print the footer to standard output")
    packs = parser.add_mutually_exclusive_group()
    packs.add_argument("--list", action="store_true", help="print a line of JSON for each record of the packs")
    packs.add_argument("--blob-id", metavar="ID", help="the blob to read from the packs")
    parser.add_argument("blob", nargs="*", type=pathlib.Path, help="a whole replica, shards of one blob, or packs")
    arguments = parser.parse_args()
    if arguments.self_test is not None:
        return self_test(arguments.self_test)
    if not arguments.blob or arguments.clear == (arguments.keyring is not None):
        parser.error("a blob, and either --clear or --keyring with --master-key-file")
    keyring = None
    if arguments.keyring is not None:
        key = None if arguments.master_key_file is None else read_key(arguments.master_key_file)
        share = None if arguments.share_file is None else read_key(arguments.share_file)
        intact = []
        for path in arguments.keyring:
            try:
                intact.append(Keyring(path.read_bytes(), key, share))
            except Damaged as error:
                if len(arguments.keyring) == 1:
                    raise
                print(f"skipping {path}: {error}", file=sys.stderr)
        require(intact, "no keyring object can be opened")
        keyring, *others = intact
        for other in others:
            require(other.domain == keyring.domain, "the keyring objects belong to different encryption domains")
            keyring.keys.update(other.keys)
            keyring.locked.update(other.locked)
    if arguments.list:
        import pack_reader

        return pack_reader.print_records(arguments.blob, lambda stored: open_blob(stored, keyring).footer(), Damaged)
    blob = open_blob(read_stored(arguments.blob, arguments.blob_id), keyring)
    footer = blob.footer()
    described = json.dumps(footer, indent=2, ensure_ascii=False)
    if arguments.footer_only:
        print(described)
        return None
    print(described, file=sys.stderr)
    # A body that was padded because its length was unknown ends at its content length.
    sys.stdout.buffer.write(blob.body()[: footer["content_len"]])
    return None


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Damaged as damage:
        sys.exit(f"blob_reader: {damage}")
