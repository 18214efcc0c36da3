"""The features of level 6, of release 0.3.0."""

import json
from pathlib import Path

from . import issuer
from .node import HERE, Node, Request, wait_until

SHARD_BACKENDS = ["shard-1", "shard-2", "shard-3"]
READER_KEY = ("DECLAREDREADER", "the-secret-of-a-declared-key-0123456789")
DENY_HEADER_SIGNATURES = {
    "Effect": "Deny",
    "Principal": "*",
    "Action": "s3:GetObject",
    "Resource": "arn:aws:s3:::declared/denied",
    "Condition": {"StringEquals": {"s3:authType": "REST-HEADER"}},
}
CONFIG = {
    "backends": [
        {"name": "cold", "type": "node", "node": "node-1", "path": f"{HERE}/cold"},
        *({"name": name, "type": "fs", "domain": name, "path": f"{HERE}/{name}"} for name in SHARD_BACKENDS),
    ],
    "storage_classes": [
        {"name": "ONEZONE_IA", "backends": ["cold"], "replication_factor": 1},
        {"name": "GLACIER_IR", "backends": SHARD_BACKENDS, "erasure": "2+1", "erasure_min_size": "4KiB"},
    ],
    "buckets": [
        {"name": "classes", "storage_class": "ONEZONE_IA"},
        {"name": "compressed", "compression": True},
        {
            "name": "declared",
            "versioning": "enabled",
            "policy": json.dumps({"Version": "2012-10-17", "Statement": [DENY_HEADER_SIGNATURES]}),
            "cors": [{"allowed_origins": ["https://example.com"], "allowed_methods": ["GET"]}],
            "lifecycle": [{"id": "tmp", "prefix": "tmp/", "expiration_days": 7}],
            "credentials": [
                {
                    "access_key_id": READER_KEY[0],
                    "secret_access_key": READER_KEY[1],
                    "actions": ["read"],
                    "prefix": "shared/",
                }
            ],
        },
    ],
    "oidc": {
        "issuers": [{"name": "corp", "url": issuer.URL, "audiences": [issuer.AUDIENCE]}],
        "roles": [
            {
                "name": "analysts",
                "issuer": "corp",
                "conditions": [{"claim": "groups", "values": ["analysts"]}],
                "allowed_buckets": ["objects"],
                "quota_bytes": "1MiB",
            }
        ],
    },
    "remotes": [{"name": "live", "path": f"{HERE}/live"}],
    "disk_reserve": "1MiB",
    "background": {"share": 1, "bytes_per_sec": "1GiB"},
    "integrity": {"scrubber_period": "720h"},
}


def replica_backends(node: Node, bucket_and_key: str) -> list[str]:
    blobs = node.admin(f"object stat {bucket_and_key}")["blobs"]
    return sorted(replica["backend"] for blob in blobs for replica in blob["replicas"])


def check_stored(node: Node, bucket: str, key: str, backends: list[str]) -> None:
    """Waits until the replicas or shards of an object are on these backends."""

    def is_placed() -> bool:
        node.admin("jobs run replicate")
        return replica_backends(node, f"{bucket} {key}") == backends

    wait_until(f"{key} to be on {backends}", is_placed)
    node.check_get(f"/{bucket}/{key}")
    node.admin_checks[f"object stat {bucket} {key}"] = "blobs id crc64 replicas backend state"


def write_classes(node: Node) -> None:
    # From level 7, this object's only replica is in a pack.
    node.put("/classes/default", "in the bucket's class")
    node.put("/classes/coded", "0123456789" * 500, {"x-amz-storage-class": "GLACIER_IR"})
    check_stored(node, "classes", "default", ["cold"])
    check_stored(node, "classes", "coded", SHARD_BACKENDS)
    node.check_get("/classes?list-type=2")
    node.admin_checks["classes list"] = "classes name backends replication_factor erasure usage coded_blobs"


def write_compressed(node: Node) -> None:
    node.put("/compressed/two-frames", "0123456789" * 30_000)
    check_stored(node, "compressed", "two-frames", ["disk"])
    across_frames = {"range": "bytes=262100-262200"}
    node.checks.append(Request("GET", "/compressed/two-frames", headers=across_frames, status=206))


def write_transition(node: Node) -> None:
    """Moves a multipart object to another class. Compression keeps its first part small."""
    upload = node.send(Request("POST", "/compressed/moved?uploads")).elements()["UploadId"][0]
    target = f"/compressed/moved?uploadId={upload}"
    parts = ""
    for number, body in enumerate(["a" * (5 << 20), "the last part"], 1):
        etag = node.put(f"{target}&partNumber={number}", body).headers["etag"]
        parts += f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
    node.send(Request("POST", target, f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"))
    node.put(
        "/compressed?lifecycle",
        "<LifecycleConfiguration><Rule><ID>cold</ID><Filter><Prefix>moved</Prefix></Filter><Status>Enabled</Status>"
        "<Transition><Date>2020-01-01T00:00:00Z</Date><StorageClass>ONEZONE_IA</StorageClass></Transition>"
        "</Rule></LifecycleConfiguration>",
    )
    node.admin("jobs run lifecycle")
    check_stored(node, "compressed", "moved", ["cold", "cold"])
    node.check_get("/compressed?lifecycle")


def write_declarations(node: Node) -> None:
    for key in ("shared/key", "private", "denied"):
        node.put(f"/declared/{key}", key)
    node.check_get("/declared?versioning", "/declared?policy", "/declared?cors", "/declared?lifecycle")
    node.checks += [
        Request("DELETE", "/declared?cors", status=403),
        Request("GET", "/declared/denied", status=403),
        Request("GET", "/declared/shared/key", key=READER_KEY),
        Request("GET", "/declared/private", key=READER_KEY, status=403),
    ]


def write_tenants(node: Node) -> None:
    node.admin("users create bob --create-buckets")
    key = node.create_key("create bob")
    node.put("/given")
    node.admin("buckets set-owner given bob")
    node.admin("buckets block-public-access given")
    # A deleted bucket's name stays reserved while it is granted.
    node.put("/former")
    node.admin("users create cy --buckets former")
    node.delete("/former")
    node.checks += [Request("GET", "/given?publicAccessBlock", key=key), Request("PUT", "/former", key=key, status=409)]

    node.admin("roles revoke analysts")
    node.admin_checks["roles list"] = "name issuer conditions claim values buckets quota_bytes status"


def write_encryption_rule(node: Node) -> None:
    node.put(
        "/classes?encryption",
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
        "<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>"
        "<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>"
        "</Rule></ServerSideEncryptionConfiguration>",
    )
    node.check_get("/classes?encryption")


def write_live_migration(node: Node) -> None:
    node.put("/live")
    Path("live/updated").write_text("first")
    Path("live/deleted").write_text("deleted at the source")
    node.admin("migrate live --bucket live --deletes --follow --interval 1h")
    Path("live/updated").write_text("updated at the source")
    Path("live/deleted").unlink()
    node.admin("transfers cutover --remote live")
    node.check_get("/live/updated", "/live?list-type=2")
    node.checks.append(Request("GET", "/live/deleted", status=404))


def write(node: Node) -> None:
    write_classes(node)
    write_compressed(node)
    write_transition(node)
    write_declarations(node)
    write_tenants(node)
    write_encryption_rule(node)
    write_live_migration(node)
