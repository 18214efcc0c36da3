"""Writes the stored-data fixture of a release, for cluster-tests/tests/releases/golden_releases.rs.

usage: write_golden_release.py BINARY VERSION

VERSION.tar.gz holds a killed node's config file, keys, data directory, backends and backups. VERSION.json holds requests
and what that release responded to them. For a new release, first add a module for its level to golden_release/.

It needs Debian's libfaketime. RocksDB writes the host name into its files, so that must be `golden`:

    unshare --map-root-user --uts sh -c 'hostname golden && python3 write_golden_release.py BINARY VERSION'
"""

import json
import os
import shutil
import socket
import sys
import tarfile
import tempfile
import time
from functools import reduce
from pathlib import Path
from types import ModuleType
from typing import Any

from golden_release import level5, level6, level7, level8, level9
from golden_release.node import HERE, Node

FIXTURES = Path(__file__).resolve().parent.parent / "golden/releases"
LEVELS = {
    "0.3.0": [level5, level6],
    "0.4.0": [level5, level6, level7],
    "0.5.0": [level5, level6, level7, level8],
    "0.6.0": [level5, level6, level7, level8, level9],
    # Level 10 links the backup files, which needs no step of its own.
    "0.7.0": [level5, level6, level7, level8, level9],
}


def merge(config: Any, addition: Any) -> Any:
    """Joins sections by key, and appends lists."""
    if isinstance(config, dict):
        return config | {key: merge(config.get(key), value) for key, value in addition.items()}
    return config + addition if isinstance(config, list) else addition


def populate(node: Node, levels: list[ModuleType]) -> dict[str, Any]:
    config = reduce(merge, (level.CONFIG for level in levels))
    for store in config["backends"] + config["remotes"]:
        Path(store["path"]).mkdir()
    for name in ("old.key", "master.key", "cluster.secret"):
        Path(name).write_bytes(os.urandom(32))
    node.run("pki init --dir pki")
    node.run("pki issue node-1 --dir pki")
    if level8 in levels:
        level8.link_keys()

    old_config = config | {"encryption": {"enabled": True, "master_key_file": f"{HERE}/old.key"}}
    if level9 in levels:
        level9.restore(node, old_config)
    with node.serving(old_config) as process:
        process.terminate()
        process.wait(60)
    # With this state in place of the final one, a node has to replay all of the following from its Raft log.
    shutil.copytree("data/state", "early-state")
    with node.serving(old_config):
        level5.write_objects(node)
    if level8 in levels:
        level8.rewind_clock(node, old_config)

    with node.serving(config):
        for level in levels:
            level.write(node)
        expected = node.record_all()
        node.admin("backups create manual.backup")
        node.put("/uploads/after-backup", "after the manual backup")
        time.sleep(5)  # Several times backup.log_interval.
    # Certificates expire, and the node re-creates its ballast.
    shutil.rmtree("pki")
    Path("data/ballast").unlink(missing_ok=True)
    return expected


def anonymize(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Drops the owner, and RocksDB's diagnostic logs, which describe the machine."""
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return None if Path(member.name).name.startswith("LOG") else member


def main(binary: str, version: str) -> None:
    archive = FIXTURES / f"{version}.tar.gz"
    if archive.exists():
        sys.exit(f"{archive} exists; a release's fixture must not change")
    if version not in LEVELS or socket.gethostname() != "golden":
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as sites:
        directory = Path(sites, "archived")
        directory.mkdir()
        node = Node(Path(binary).resolve(), directory)
        if version not in node.run("--version").split():
            sys.exit(f"{binary} is not release {version}; build it from that release's commit")
        os.chdir(directory)
        umask = os.umask(0o077)
        expected = populate(node, LEVELS[version])
        os.umask(umask)
        with tarfile.open(archive, "w:gz", format=tarfile.GNU_FORMAT) as tar:
            for name in sorted(os.listdir()):
                tar.add(name, filter=anonymize)
    (FIXTURES / f"{version}.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
