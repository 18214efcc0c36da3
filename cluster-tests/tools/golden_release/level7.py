"""The features of level 7, of release 0.4.0."""

import os
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from . import issuer, level5, level6
from .node import HERE, WEBHOOK, Node, Request, wait_until

# The archive keeps this address in its targets. No test listens on it.
OTHER_SITE = "127.72.70.1:9933"
OTHER_SITE_QUOTA = 32 << 10
CONFIG = {
    "buckets": [{"name": "limited", "limits_only": True, "quota_bytes": 10}],
    "history": {"window": "24h"},
    "replication": {"min_machines": 1, "min_zones": 1},
    "targets": [
        {"name": "hook", "type": "webhook", "endpoint": f"http://{WEBHOOK}/", "grants": [{"bucket": "notified"}]}
    ],
    "website": {"listen_addr": "${WEBSITE_ADDR}", "domain": "pages.example.net"},
}


def check_recovery(node: Node, command: str, path: str, body: str) -> None:
    node.expected.setdefault("recoveries", []).append({"command": command, "path": path, "body": body})


def write_packs(node: Node) -> None:
    """Leaves a hole between two records of a pack."""
    node.put("/classes/hole", "purged")
    node.put("/classes/after-hole", "packed")
    node.admin("buckets history purge classes hole --yes")
    assert any(Path("cold").rglob("*.pack"))
    node.check_get("/classes/after-hole")


def write_history(node: Node) -> None:
    node.put("/past")
    node.put("/deleted")
    node.admin("buckets history set past --window 7d --protected")
    node.put("/past/overwritten", "in the snapshots")
    node.admin("snapshots create past kept")
    node.admin("snapshots create past expiring --expires 30d")
    node.admin("snapshots schedule past --monthly 2")
    wait_until("a scheduled snapshot", lambda: "monthly-" in str(node.admin("snapshots list past")))
    # Removed versions and snapshots stay until this job expires them.
    node.admin("jobs pause history")

    node.put("/past/overwritten", "in the window")
    node.put("/past/removed", "removed")
    node.put("/deleted/key", "in a deleted bucket")
    time.sleep(1)  # History has a resolution of one second.
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    node.put("/past/overwritten", "current")
    for target in ("/past/removed", "/deleted/key", "/deleted"):
        node.delete(target)

    # The alias of a time would stop working: unlike undelete, it compares the window with the clock.
    for name in ("kept", "expiring"):
        node.check_get(f"/past--{name}-s3alias/overwritten", f"/past--{name}-s3alias?list-type=2")
    node.check_get("/past/overwritten", "/past?list-type=2")
    node.checks.append(Request("GET", "/deleted/key", status=404))
    for bucket in ("past", "deleted"):
        node.admin_checks[f"buckets history show {bucket}"] = (
            "default_window_ms buckets bucket window_ms is_protected follows_default versions bytes deleted_ms "
            "snapshots name at_ms expires_ms is_scheduled schedule monthly"
        )
    check_recovery(node, f"undelete deleted --at {at} --yes", "/deleted/key", "in a deleted bucket")
    check_recovery(node, f"undelete past --at {at} --overwrites --yes", "/past/overwritten", "in the window")


def write_named_keys(node: Node) -> None:
    node.put("/kms")
    for name in ("acme", "disabled"):
        node.admin(f"keys named create {name}")
        node.admin(f"keys named grant {name} --bucket kms")
        headers = {"x-amz-server-side-encryption": "aws:kms", "x-amz-server-side-encryption-aws-kms-key-id": name}
        node.put(f"/kms/{name}", f"under the key {name}", headers)
    node.admin("keys named grant acme --user ann")
    node.admin("keys named rotate acme")
    # Only the log keeps the destruction: its job cannot be paused, and it waits a year at most.
    node.admin("keys named destroy disabled --yes")
    node.admin("keys named cancel disabled")
    node.put(
        "/kms?encryption",
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
        "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>acme</KMSMasterKeyID>"
        "</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
    )
    node.put("/kms/default", "under the second version of the default key")
    node.check_get("/kms?encryption", "/kms/acme", "/kms/default")
    node.checks.append(Request("GET", "/kms/disabled", status=400))
    node.admin_checks["keys named list"] = "keys name state versions users buckets created_ms"
    check_recovery(node, "keys named enable disabled", "/kms/disabled", "under the key disabled")


def write_website(node: Node) -> None:
    node.put("/blog")
    node.put("/blog/index.html", "the index page")
    node.put("/blog/404.html", "the error page")
    node.put("/blog/moved", headers={"x-amz-website-redirect-location": "https://example.com/moved"})
    node.admin("buckets website publish blog --error 404.html")
    node.admin("buckets website host www.example.com blog")
    node.check_get("/blog?website", "/blog?policy", "/blog/moved")
    node.expected["pages"] = [
        {"host": "blog.pages.example.net", "path": "/", "status": 200, "text": "the index page"},
        {"host": "www.example.com", "path": "/missing", "status": 404, "text": "the error page"},
        {"host": "www.example.com", "path": "/moved", "status": 301, "text": "https://example.com/moved"},
    ]


def queue_rule_events(node: Node) -> None:
    """Queues one event under a rule that is then replaced, and one under the new rule. Delivery is already paused."""

    def put_rule(event: str) -> None:
        node.put(
            "/notified?notification",
            "<NotificationConfiguration><QueueConfiguration><Id>rule</Id><Queue>arn:aws:sqs:::hook</Queue>"
            f"<Event>{event}</Event></QueueConfiguration></NotificationConfiguration>",
            {"x-amz-skip-destination-validation": "true"},
        )

    node.put("/notified")
    put_rule("s3:ObjectCreated:*")
    node.put("/notified/key", "event")
    put_rule("s3:ObjectRemoved:*")
    node.delete("/notified/key")
    node.check_get("/notified?notification")
    node.expected["rule_events"] = ["ObjectCreated:Put key", "ObjectRemoved:Delete key"]


def replicate(bucket: str, primary: Node, standby: Node) -> None:
    setup = f"buckets replication setup {bucket}"
    key = standby.admin(f"{setup} --standby")["key"]
    primary.put(f"/{bucket}")
    with tempfile.NamedTemporaryFile() as secret:
        Path(secret.name).write_text(key["secret_access_key"])
        endpoint = f"http://{standby.environment['S3_ADDR']}"
        primary.admin(
            f"{setup} --endpoint {endpoint} --access-key-id {key['access_key_id']} --secret-file {secret.name}"
        )
    primary.put(f"/{bucket}/key", "replicated", {"x-amz-tagging": "a=1"})
    head = Request("HEAD", f"/{bucket}/key")
    wait_until("replication", lambda: primary.send(head).headers.get("x-amz-replication-status") == "COMPLETED")


@contextmanager
def other_site(node: Node, address: str) -> Iterator[Node]:
    """Runs a second cluster, which keeps its data beside the node's for the next call with this address.

    It encrypts and knows the issuer, which a standby needs from level 8.
    """
    config: dict[str, Any] = {key: level5.CONFIG[key] for key in ("data_dir", "server", "users", "logging")}
    config["backends"] = [{"name": "disk", "type": "fs", "path": f"{HERE}/backend", "quota_bytes": OTHER_SITE_QUOTA}]
    config["encryption"] = {"enabled": True, "master_key_file": f"{HERE}/master.key"}
    config["oidc"] = level6.CONFIG["oidc"]
    directory = node.directory.with_name(address)
    if not directory.exists():
        (directory / "backend").mkdir(parents=True)
        (directory / "master.key").write_bytes(os.urandom(32))
    other = Node(node.binary, directory)
    other.environment["S3_ADDR"] = address
    with other.serving(config):
        yield other


def write_replication(node: Node) -> None:
    with other_site(node, OTHER_SITE) as other:
        replicate("sent", node, other)
        replicate("received", other, node)
        node.admin("jobs pause replicate-buckets")
    node.put("/sent/pending", "not sent yet")
    node.check_get("/sent?replication", "/sent/key", "/sent/pending", "/received/key", "/received/key?tagging")
    node.checks.append(Request("PUT", "/received/refused", status=409))
    node.admin_checks["cluster settings targets list"] = "targets name type address grants bucket"


def write_safeguards(node: Node) -> None:
    node.put("/limited")
    node.checks.append(Request("PUT", "/limited/over-quota", "more than ten bytes", status=507))

    claims = {"sub": "dee", "name": "Dee", "email": "dee@example.com", "email_verified": True, "groups": ["analysts"]}
    with issuer.identity_token(claims) as token:
        form = urlencode({"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token})
        response = node.exchange("POST", "/", form, {"content-type": "application/x-www-form-urlencoded"})
    assert response.status == 200, response
    node.admin_checks["access users people"] = "people user display_name email roles"


def write(node: Node) -> None:
    write_packs(node)
    write_named_keys(node)
    write_website(node)
    queue_rule_events(node)
    write_replication(node)
    write_safeguards(node)
    write_history(node)
