"""The features of level 9, of release 0.6.0.

The backends' markers and the sites' baselines need no step of their own.
"""

import json
import shutil
import tempfile
import time
from pathlib import Path
from typing import Any

from .level7 import OTHER_SITE_QUOTA, check_recovery, other_site
from .level8 import ENTITY_FIELDS, PAIRED_SITE, SITE_FIELDS, pair, switch
from .node import HERE, Node, Request, digest, select, wait_until

INHERITED_KEY = ("INHERITEDREADER", "the-secret-of-an-inherited-key-01234567")
CONFIG = {
    "backends": [{"name": "tight", "type": "fs", "path": f"{HERE}/tight", "quota_bytes": "64KiB"}],
    "buckets": [{"name": "evicted", "backends": ["tight"]}],
}
HISTORY_FIELDS = "buckets bucket window_ms is_protected follows_default versions bytes shortened_ms"


def restore(node: Node, config: dict[str, Any]) -> None:
    """Restores under a file that lacks one of the backup's keys, which stores that key and the restore's sources."""
    key_id, secret = INHERITED_KEY
    user = {"name": "gil", "access_key_id": key_id, "secret_access_key": secret, "allowed_buckets": ["restored"]}
    with tempfile.TemporaryDirectory() as directory:
        with node.serving(config | {"users": [*config["users"], user]}):
            node.put("/restored")
            node.put("/restored/key", "from the first incarnation")
            node.admin(f"backups create {directory}/backup")
        shutil.rmtree("data")
        node.configure(config)
        node.run(f"restore --config holdfast.yaml {directory}/backup")
    with node.serving(config):
        node.admin("jobs held --resume --yes")
        node.admin("quarantine end 1 --yes")
    node.checks.append(Request("GET", "/restored/key", key=INHERITED_KEY))
    node.expected["incarnation"] = 2


def history(node: Node, bucket: str) -> Any:
    return node.admin(f"buckets history show {bucket}")["buckets"][0]


def evict_part_of_batch(node: Node) -> None:
    keys = [f"key-{number}" for number in range(6)]
    for key in keys:
        node.put(f"/evicted/{key}", key * 2000)
    time.sleep(1)  # History has a resolution of one second.
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    batch = "<Delete>" + "".join(f"<Object><Key>{key}</Key></Object>" for key in keys) + "</Delete>"
    node.send(Request("POST", "/evicted?delete", batch, {"content-md5": digest("md5", batch)}))
    node.put("/evicted/new", "needs space" * 1000)
    assert 0 < history(node, "evicted")["versions"] < len(keys)
    node.check_get("/evicted/new", "/evicted?list-type=2")
    node.admin_checks["buckets history show evicted"] = HISTORY_FIELDS
    check_recovery(node, f"undelete evicted --at {at} --partial --yes", f"/evicted/{keys[-1]}", keys[-1] * 2000)


def write_unknown_actions(node: Node) -> None:
    node.put("/unknown")
    node.admin("access users create hal")
    key = node.create_key("create hal")

    def policy(name: str, principal: dict[str, Any]) -> str:
        allow = {"Effect": "Allow", "Action": ["s3:GetObject", "s3:NoSuchAction"]}
        statement = allow | principal | {"Resource": f"arn:aws:s3:::unknown/{name}"}
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    node.send(Request("PUT", "/unknown?policy", policy("by-bucket", {"Principal": {"AWS": "hal"}}), status=204))
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_text(policy("by-user", {}))
        node.admin(f"access policies put unknown {file.name}")
    node.admin("access policies attach unknown --user hal")
    for name, status in (("by-bucket", 200), ("by-user", 200), ("private", 403)):
        node.put(f"/unknown/{name}", name)
        node.checks.append(Request("GET", f"/unknown/{name}", key=key, status=status))
    node.check_get("/unknown?policy")
    node.admin_checks["access policies show unknown"] = ENTITY_FIELDS


def expect_minio_event_name(node: Node) -> None:
    """From this level, the rule of `level8.queue_copy_event` is stored with MinIO's event names."""
    events = node.expected["rule_events"]
    events[events.index("ObjectCreated:Copy copy")] = "s3:ObjectCreated:Copy copy"


def site_status(node: Node) -> Any:
    return node.admin("site status", status=None)


def wait_for_object(node: Node, path: str, status: int = 200) -> None:
    wait_until(f"{status} for {path}", lambda: node.send(Request("HEAD", path, status=None)).status == status)


def wait_until_synchronized(standby: Node) -> None:
    def is_synchronized() -> bool:
        status = site_status(standby)
        return not status["problems"] and all(row["complete_until_ms"] or row["uncovered"] for row in status["buckets"])

    wait_until("the standby to be complete", is_synchronized)


def discard_extra_versions(standby: Node, primary: Node) -> None:
    def is_found() -> bool:
        return "that the primary lacks" in str(site_status(primary)["warnings"])

    primary.admin("buckets replication verify mirrored", status=None)
    wait_until("a comparison", is_found)
    standby.admin("site resolve --versions discard --yes")
    wait_until("the next comparison", lambda: not is_found())


def rehearse(primary: Node, standby: Node) -> None:
    """The other site has to rehearse, because a site with buckets of its own cannot be paired as the standby."""
    uncovered = [row["bucket"] for row in site_status(primary)["buckets"] if row["uncovered"]]
    standby.admin("site unpair --yes")
    standby.put("/mirrored/rehearsed", "written in a rehearsal")
    pair(primary, standby, uncovered, "--convert")
    discard_extra_versions(standby, primary)
    wait_until_synchronized(standby)


def withhold_unsent_write(node: Node, other: Node) -> None:
    """Fails over with an unsent write to a key that the other site then deletes. Leaves `node` as the standby."""
    node.put("/mirrored/conflict", "sent")
    wait_for_object(other, "/mirrored/conflict")
    node.admin("jobs pause replicate-buckets")
    node.put("/mirrored/conflict", "unsent")
    other.admin("site promote --force --yes")
    other.delete("/mirrored/conflict")
    wait_until("the fence", lambda: site_status(node)["role"] == "fenced")
    node.admin("site demote")
    node.admin("jobs resume replicate-buckets")
    wait_until("the removal", lambda: "next switch" not in str(site_status(node)["warnings"]))
    node.send(Request("HEAD", "/mirrored/conflict"))
    discard_extra_versions(node, other)
    node.checks.append(Request("GET", "/mirrored/conflict", status=404))


def overtake_upload(node: Node, other: Node) -> None:
    """Leaves a gap in the queue, and an upload that removals overtake because the standby has no space for it."""
    node.put("/ordered/old", "sent")
    wait_for_object(other, "/ordered/old")
    node.admin("jobs pause replicate-buckets")
    node.put("/ordered/dropped", "never sent")
    node.put("/ordered/large", "a" * (OTHER_SITE_QUOTA + 1))
    node.delete("/ordered/old")
    node.delete("/ordered/dropped")
    node.admin("jobs resume replicate-buckets")
    wait_for_object(other, "/ordered/old", 404)
    node.admin("jobs pause replicate-buckets")
    node.check_get("/ordered?list-type=2", "/ordered/large")


def write_site_pair(node: Node) -> None:
    """Continues the pair of level 8."""
    with other_site(node, PAIRED_SITE) as other:
        node.admin("jobs resume replicate-buckets")
        for bucket in ("returned", "chosen", "ordered"):
            node.put(f"/{bucket}")
        node.admin("buckets history set returned --window 2d")
        wait_for_object(other, "/ordered")
        wait_until_synchronized(other)
        rehearse(node, other)
        withhold_unsent_write(node, other)
        node.admin("buckets history set chosen --window 3d --protected --yes")
        wait_until_synchronized(node)
        switch(other, node)
        wait_until("the bucket's own window", lambda: not history(node, "returned")["is_protected"])
        overtake_upload(node, other)
    # `mirrored` lost versions while this site was the standby, so it keeps the pair's window.
    for bucket in ("mirrored", "returned", "chosen"):
        node.admin_checks[f"buckets history show {bucket}"] = HISTORY_FIELDS
    node.expected["site"] = select(node.admin("site status", status=1), SITE_FIELDS.split())


def write(node: Node) -> None:
    expect_minio_event_name(node)
    # This job evicts history, and ends the windows of a site pair.
    node.admin("jobs resume history")
    evict_part_of_batch(node)
    write_unknown_actions(node)
    write_site_pair(node)
    node.admin("jobs pause history")
