"""The features of level 8, of release 0.5.0."""

import json
import tempfile
import time
from email.utils import parsedate_to_datetime
from pathlib import Path
from typing import Any

from .level7 import check_recovery, other_site
from .node import HERE, WEBHOOK, Node, Request, select, wait_until

# The archive keeps this address in its site pair. No test listens on it.
PAIRED_SITE = "127.72.70.1:9934"
# Key replacement needs the file names of `holdfast init`. These are links, because each test issues new certificates.
KEY_LINKS = {"ca.crt": "pki/ca.crt", "ca.key": "pki/ca.key", "node.crt": "pki/node-1.crt"}
CONFIG = {
    "cluster": {"tls": {"ca_key_file": f"{HERE}/ca.key", "ca_file": f"{HERE}/ca.crt", "cert_file": f"{HERE}/node.crt"}},
    "backends": [
        {
            "name": "capped",
            "type": "fs",
            "path": f"{HERE}/capped",
            "max_object_size": "64MiB",
            "price": {"storage_gb": 0.01, "free": {"storage_bytes": "10GiB", "class_a": 1000, "account": "trial"}},
        }
    ],
    "buckets": [{"name": "layered", "backends": ["capped"], "stored_form": ["compressed", "encrypted", "hashed"]}],
    "targets": [
        {"name": "bearer", "type": "webhook", "endpoint": f"http://{WEBHOOK}/", "token": "a-token-of-the-tests"},
        {"name": "basic", "type": "webhook", "endpoint": f"http://{WEBHOOK}/", "username": "ann", "password": "secret"},
    ],
}
ENTITY_FIELDS = "kind name created_ms groups attached grants place write documents text default_version used_by"
SITE_FIELDS = "role other_endpoint period buckets bucket pending"


def link_keys() -> None:
    for name, target in KEY_LINKS.items():
        Path(name).symlink_to(target)


def rewind_clock(node: Node, config: dict[str, Any]) -> None:
    """Writes with a clock that is ahead by only two minutes, so that the archive's dates are soon past."""
    ahead = Node(node.binary, node.directory)
    ahead.environment = node.environment | {
        "LD_PRELOAD": str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))),
        "FAKETIME": "+120",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }
    with ahead.serving(config):
        ahead.put("/rewound")
        ahead.put("/rewound/ahead", "written while the clock was ahead")

    def lead_seconds() -> float:
        node.put("/rewound/probe")
        modified = node.send(Request("HEAD", "/rewound/probe")).headers["last-modified"]
        return parsedate_to_datetime(modified).timestamp() - time.time()

    def is_rewound() -> bool:
        time.sleep(3)  # Each probe stays in the archive.
        return lead_seconds() < 1

    with node.serving(config):
        assert lead_seconds() > 60
        wait_until("cluster time to return", is_rewound)
    node.check_get("/rewound/ahead", "/rewound/probe")


def write_provider_options(node: Node) -> None:
    node.put("/layered/key", "0123456789" * 1000)
    node.check_get("/layered/key")
    node.admin_checks["settings show"] += " max_object_size free storage_bytes class_a account stored_form"


def write_teams(node: Node) -> None:
    node.put("/team")
    for name in ("group/key", "group/denied", "granted/key", "eve/key", "private"):
        node.put(f"/team/{name}", name)
    allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::team/${aws:username}/*"}
    deny = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::team/group/denied"}
    with tempfile.NamedTemporaryFile() as policy:
        for statements in ([allow], [allow, deny]):
            Path(policy.name).write_text(json.dumps({"Version": "2012-10-17", "Statement": statements}))
            node.admin(f"access policies put home {policy.name}")
    node.admin("access groups create readers --read team/group/")
    node.admin("access policies attach home --group readers")
    node.admin("access users create eve --groups readers")
    node.admin("access grant --user eve --write team/granted/")
    key = node.create_key("create eve")
    node.checks += [
        Request("GET", "/team/group/key", key=key),
        Request("GET", "/team/granted/key", key=key),
        Request("GET", "/team/eve/key", key=key),
        Request("PUT", "/team/group/key", key=key, status=403),
        Request("GET", "/team/group/denied", key=key, status=403),
        Request("GET", "/team/private", key=key, status=403),
    ]
    for command in ("groups show readers", "policies show home", "users show eve"):
        node.admin_checks[f"access {command}"] = ENTITY_FIELDS


def queue_copy_event(node: Node) -> None:
    """Uses the bucket and target of level 7, so that all queued events have one order."""
    node.put(
        "/notified?notification",
        "<NotificationConfiguration><QueueConfiguration><Id>copies</Id><Queue>arn:minio:sqs::hook:webhook</Queue>"
        "<Event>s3:ObjectCreated:Copy</Event></QueueConfiguration></NotificationConfiguration>",
        {"x-amz-skip-destination-validation": "true"},
    )
    node.put("/notified/copy", headers={"x-amz-copy-source": "/team/private"})
    node.check_get("/notified/copy")
    node.expected["rule_events"].append("ObjectCreated:Copy copy")
    node.expected["minio_keys"] = ["notified/copy"]


def write_dropped_website(node: Node) -> None:
    node.put("/unpublished")
    node.put("/unpublished/index.html", "a deleted page")
    node.admin("buckets website publish unpublished")
    time.sleep(1)  # History has a resolution of one second.
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    node.delete("/unpublished/index.html")
    node.delete("/unpublished")
    check_recovery(node, f"undelete unpublished --at {at} --yes", "/unpublished/index.html", "a deleted page")


def write_secrets(node: Node) -> None:
    node.admin("cluster revoke-certificate former-admin --yes")
    with tempfile.TemporaryDirectory() as directory:
        node.run(f"admin --data-dir data keys rotate-master --kit {directory}/kit --yes")
    node.admin_checks["keys inventory"] = "secrets kind name"


def pair(primary: Node, standby: Node, excluded: list[str], invite_options: str = "") -> None:
    exclusions = " ".join(f"--exclude {bucket}" for bucket in excluded)
    token = standby.directory / "token"
    token.write_text(standby.run(f"admin --data-dir data site invite --endpoint http://{PAIRED_SITE} {invite_options}"))
    endpoint = f"http://{primary.environment['S3_ADDR']}"
    primary.admin(f"site pair --endpoint {endpoint} --token-file {token} {exclusions} --yes")


def switch(primary: Node, standby: Node) -> None:
    primary.admin("site demote --wait 30s")
    standby.admin("site promote --wait 30s --yes")


def write_site_pair(node: Node) -> None:
    """Switches there and back, so that the log has the commands of both roles."""
    with other_site(node, PAIRED_SITE) as other:
        node.admin("jobs resume replicate-buckets")
        # Covers only later buckets, so that the others keep the behavior of their own level.
        pair(node, other, [bucket["name"] for bucket in node.admin("buckets list")])
        node.put("/paired")
        node.put("/paired?versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        sent = node.put("/paired/sent", "sent").headers["x-amz-version-id"]
        removed = node.put("/paired/removed", "removed by the other site").headers["x-amz-version-id"]
        revoked_key = node.create_key("create eve")
        switch(node, other)
        received = other.put("/paired/received", "received").headers["x-amz-version-id"]
        other.delete(f"/paired/removed?versionId={removed}")
        other.put("/mirrored")
        other.put("/mirrored/key", "a null version from the other site")
        other.admin("users create fay --buckets mirrored")
        mirrored_key = other.create_key("create fay")
        other.admin(f"access-keys delete {revoked_key[0]} --yes")
        switch(other, node)
        node.admin("jobs pause replicate-buckets")
    node.put("/paired/pending", "not sent yet")
    node.delete(f"/paired/sent?versionId={sent}")
    node.check_get("/paired?versions", f"/paired/received?versionId={received}", "/paired/pending")
    node.checks += [
        Request("GET", "/paired/removed", status=404),
        Request("GET", "/mirrored/key", key=mirrored_key),
        Request("GET", "/team/eve/key", key=revoked_key, status=403),
    ]
    node.expected["site"] = select(node.admin("site status", status=1), SITE_FIELDS.split())


def write(node: Node) -> None:
    write_provider_options(node)
    write_teams(node)
    queue_copy_event(node)
    write_dropped_website(node)
    write_secrets(node)
    write_site_pair(node)
