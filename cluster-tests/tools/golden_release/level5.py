"""The features up to level 5, of release 0.2.0."""

import os
import re
import time
from pathlib import Path
from urllib.parse import urlencode

from .node import FAR_FUTURE, HERE, ROOT_KEY, WEBHOOK, Node, Request, b64, digest, wait_until

CONFIG = {
    "node_name": "node-1",
    "data_dir": f"{HERE}/data",
    "server": {"listen_addr": "${S3_ADDR}"},
    "cluster": {
        "peer_addr": "${PEER_ADDR}",
        "admin_addr": "${ADMIN_ADDR}",
        "peers": [{"name": "node-1", "addr": "${PEER_ADDR}"}],
        "secret_file": f"{HERE}/cluster.secret",
        "tls": {
            "ca_file": f"{HERE}/pki/ca.crt",
            "cert_file": f"{HERE}/pki/node-1.crt",
            "key_file": f"{HERE}/pki/node-1.key",
        },
    },
    "encryption": {"enabled": True, "master_key_file": f"{HERE}/master.key", "previous_keys": [f"file:{HERE}/old.key"]},
    "backends": [
        {
            "name": "disk",
            "type": "fs",
            "path": f"{HERE}/backend",
            "api_request_limit": 1_000_000,
            "egress_byte_limit": "1GiB",
            "request_limits": [{"name": "class_a", "limit": 500_000}],
            "price": {"storage_gb": 0.02, "class_a_million": 5},
        },
        {"name": "node-disk", "type": "node", "node": "node-1", "path": f"{HERE}/node-disk"},
        {"name": "cordoned", "type": "fs", "path": f"{HERE}/cordoned"},
    ],
    "buckets": [
        {"name": "placed", "replication_factor": 2, "backends": ["node-disk", "cordoned"], "quota_bytes": "1KiB"}
    ],
    "users": [
        {"name": "root", "access_key_id": ROOT_KEY[0], "secret_access_key": ROOT_KEY[1], "allowed_buckets": ["*"]}
    ],
    "remotes": [{"name": name, "path": f"{HERE}/{name}"} for name in ("source", "export")],
    "notifications": {
        "endpoints": [
            {"url": f"http://{WEBHOOK}/", "events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"], "prefix": "events/"}
        ]
    },
    "ui": {"enabled": True},
    "rate_limit": {"trusted_proxies": ["127.0.0.1"]},
    "logging": {"level": "warn"},
    "integrity": {"enabled": True},
    "rebalance": {"enabled": True, "threshold": 1},
    "backup": {"enabled": True, "log_interval": "1s"},
    "usage_flush": {"interval": "200ms"},
    "garbage": {"min_age": "0s", "backup_hold": "0s", "interval": "100ms"},
    "sessions": {"second_sweep_after": "1ms"},
}
BUCKET_DOCUMENTS = {
    "tagging": "<Tagging><TagSet><Tag><Key>team</Key><Value>storage</Value></Tag></TagSet></Tagging>",
    "cors": "<CORSConfiguration><CORSRule><AllowedOrigin>https://example.com</AllowedOrigin>"
    "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
    "lifecycle": "<LifecycleConfiguration><Rule><ID>tmp</ID><Filter><Prefix>tmp/</Prefix></Filter>"
    "<Status>Enabled</Status><Expiration><Days>7</Days></Expiration></Rule></LifecycleConfiguration>",
    "ownershipControls": "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>"
    "</OwnershipControls>",
    "publicAccessBlock": "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
    "</PublicAccessBlockConfiguration>",
    "encryption": "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
    "<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
    "</ServerSideEncryptionConfiguration>",
    "policy": '{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject",'
    '"Resource":"arn:aws:s3:::documents/denied"}]}',
}
# Hashes of the empty input, because the standard library has no xxHash.
EMPTY_XXHASHES = {
    "xxhash64": "ef46db3751d8e999",
    "xxhash3": "2d06800538d394c2",
    "xxhash128": "99aa06d3014798d86001c324468d497f",
}


def write_objects(node: Node) -> None:
    node.put("/objects")
    node.put("/objects/two-chunks", "0123456789" * 6600)
    attributes = {"x-amz-tagging": "a=1&b=2", "x-amz-meta-note": "kept", "x-amz-storage-class": "STANDARD_IA"}
    node.put("/objects/tagged", "tagged", attributes | {"content-type": "text/plain", "cache-control": "no-cache"})
    node.put("/objects/copy", headers={"x-amz-copy-source": "/objects/tagged"})
    node.check_get("/objects?list-type=2", "/objects/two-chunks", "/objects/copy")
    node.check_get("/objects/tagged", "/objects/tagged?tagging")

    checksums = [(name, name, digest(name, name)) for name in ("sha512", "md5")]
    checksums += [(name, "", b64(bytes.fromhex(value))) for name, value in EMPTY_XXHASHES.items()]
    for name, body, checksum in checksums:
        node.put(f"/objects/{name}", body, {f"x-amz-checksum-{name}": checksum})
        node.checks.append(Request("GET", f"/objects/{name}", headers={"x-amz-checksum-mode": "ENABLED"}))

    customer_key = "k" * 32
    sse_c = {
        "x-forwarded-proto": "https",
        "x-amz-server-side-encryption-customer-algorithm": "AES256",
        "x-amz-server-side-encryption-customer-key": b64(customer_key.encode()),
        "x-amz-server-side-encryption-customer-key-md5": digest("md5", customer_key),
    }
    node.put("/objects/sse-c", "under a customer key", sse_c)
    node.checks += [Request("GET", "/objects/sse-c", headers=sse_c), Request("GET", "/objects/sse-c", status=400)]


def write_documents(node: Node) -> None:
    node.put("/documents")
    for name, document in BUCKET_DOCUMENTS.items():
        status = 204 if name in ("policy", "tagging") else 200
        node.send(
            Request("PUT", f"/documents?{name}", document, {"content-md5": digest("md5", document)}, status=status)
        )
        node.check_get(f"/documents?{name}")
    node.put("/documents?acl", headers={"x-amz-acl": "authenticated-read"})
    node.put("/documents/public", "public", {"x-amz-acl": "public-read"})
    node.put("/documents/denied", "denied")
    node.check_get("/documents?acl", "/documents/public?acl")
    node.checks.append(Request("GET", "/documents/denied", status=403))


def write_locked_versions(node: Node) -> None:
    node.put("/locked", headers={"x-amz-bucket-object-lock-enabled": "true"})
    retention = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": FAR_FUTURE}
    for body, lock in (("retained", retention), ("held", {"x-amz-object-lock-legal-hold": "ON"})):
        version = node.put("/locked/key", body, lock).headers["x-amz-version-id"]
        target = f"/locked/key?versionId={version}"
        node.checks += [Request("DELETE", target, status=403), Request("GET", target)]
    node.delete("/locked/key")
    node.put(
        "/locked?object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
        "<Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
    )
    node.check_get("/locked?object-lock", "/locked?versioning", "/locked?versions")
    node.checks.append(Request("GET", "/locked/key", status=404))


def write_users(node: Node) -> None:
    node.admin("users create ann --buckets objects --create-buckets --role viewer --quota 1KiB --request-rate 500")
    replaced = node.create_key("create ann")
    full = node.create_key(f"rotate {replaced[0]}")
    scoped = node.create_key(f"create ann --allow read --scope objects/tag --expires {FAR_FUTURE}")
    disabled = node.create_key("create ann")
    node.admin(f"access-keys disable {disabled[0]}")
    node.send(Request("PUT", "/owned", key=full))
    node.send(Request("PUT", "/owned/key", "a" * 600, key=full))
    node.checks += [
        Request("GET", "/owned/key", key=full),
        Request("PUT", "/owned/over-quota", "b" * 600, key=full, status=507),
        Request("GET", "/documents/public", key=full),
        Request("GET", "/placed/key", key=full, status=403),
        Request("GET", "/objects/tagged", key=scoped),
        Request("GET", "/objects/copy", key=scoped, status=403),
        Request("DELETE", "/objects/tagged", key=scoped, status=403),
        Request("GET", "/objects/tagged", key=disabled, status=403),
        Request("GET", "/objects/tagged", key=replaced, status=403),
    ]

    # A console logout is stored too. Its session soon expires, so the test only has to decode it.
    form = urlencode({"access_key": full[0], "secret_key": full[1]})
    login = node.exchange("POST", "/ui/login", form, {"content-type": "application/x-www-form-urlencoded"})
    cookie = {"cookie": login.headers["set-cookie"].partition(";")[0]}
    token = re.findall(r'csrf[^=]*="([^"]+)"', node.exchange("GET", "/ui/", "", cookie).body)[0]
    assert node.exchange("POST", "/ui/logout", "", cookie | {"x-csrf-token": token}).status == 200


def write_placement(node: Node) -> None:
    node.put("/placed/key", "a" * 600)
    node.admin("backends cordon cordoned")
    node.admin("jobs run scrub")
    node.checks += [Request("GET", "/placed/key"), Request("PUT", "/placed/over-quota", "b" * 600, status=507)]


def write_transfers(node: Node) -> None:
    original = Path("backend/originals/imported")
    original.parent.mkdir()
    original.write_text("imported in place")
    # An original is recognized by its modification time, of which tar keeps only whole seconds.
    os.utime(original, (1_700_000_000, 1_700_000_000))
    Path("source/migrated").write_text("migrated")
    node.put("/transfers")
    node.admin("import disk --bucket transfers --prefix originals/ --strip-prefix")
    node.admin("migrate source --bucket transfers")
    node.admin("export transfers --to export")
    node.check_get("/transfers/imported", "/transfers/migrated", "/transfers?list-type=2")


def queue_events(node: Node) -> list[str]:
    node.admin("jobs pause notify")
    node.put("/objects/events/key", "event")
    node.delete("/objects/events/key")
    return ["s3:ObjectCreated:Put events/key", "s3:ObjectRemoved:Delete events/key"]


def open_upload(node: Node) -> str:
    node.put("/uploads")
    upload = node.send(Request("POST", "/uploads/open?uploads")).elements()["UploadId"][0]
    node.put(f"/uploads/open?partNumber=1&uploadId={upload}", "a part")
    node.check_get("/uploads?uploads", f"/uploads/open?uploadId={upload}")
    return upload


def write(node: Node) -> None:
    """Needs `write_objects` to have run under the old master key."""
    wait_until("the master key rotation", lambda: "retired" in node.run("admin --data-dir data keys list"))
    node.admin("keys rotate objects")
    node.put("/objects/rotated", "under the second bucket key")
    node.check_get("/objects/rotated")
    write_documents(node)
    write_locked_versions(node)
    write_users(node)
    write_placement(node)
    write_transfers(node)
    node.expected |= {"webhook": WEBHOOK, "events": queue_events(node), "upload": open_upload(node)}
    month = time.strftime("%Y-%m", time.gmtime())
    node.admin_checks |= {
        "users list": "name disabled role buckets create_buckets request_rate quota_bytes created_ms "
        "keys id status actions scopes expires_ms",
        "keys list": "master_keys version id state bucket_keys buckets bucket created_ms stale_data_keys",
        "backends list": "name id kind state",
        "buckets list": "name owner versioning created_ms",
        "transfers": "bucket id kind store prefix state committed listed_objects copied_bytes left_bytes original_bytes",
        "object stat placed key": "blobs id crc64 replicas backend state",
        "object stat objects tagged": "blobs id suite key_version",
        "settings show": "settings buckets backends name replication_factor quota_bytes price storage_gb "
        "integrity rebalance enabled",
        f"usage --month {month}": "name client get egress_bytes budgets limit",
        f"usage --month {month} --by bucket": "name traffic get list delete egress_bytes",
        f"usage --month {month} --by user": "name traffic get list delete egress_bytes",
    }
