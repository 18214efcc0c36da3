"""Runs an installation on loopback, with a folder in place of each machine's root directory."""

import base64
import contextlib
import json
import os
import re
import secrets
import shutil
import subprocess
from pathlib import Path

import boto3
import yaml
from botocore.client import BaseClient
from botocore.config import Config
from processes import free_port, program, serving, succeed
from shipped import KEY

# Distances of a machine's ports from its S3 port. The demo has the same ones.
PEER, ADMIN, OTHER = 100, 200, 300


def write_private(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o600)


class Machine:
    def __init__(self, root: Path, name: str, port: int) -> None:
        self.root = root
        self.name = name
        self.port = port
        self.etc = root / "etc/holdfast"
        self.config = self.etc / "config.yaml"
        self.state = root / "var/lib/holdfast"
        self.metadata = self.state / "metadata"
        self.command: list[str | Path] = ["holdfast", "serve", "--config", self.config]
        self.variables: dict[str, str] = {}
        self.state.mkdir(parents=True)

    def address(self, distance: int = 0) -> str:
        return f"127.0.0.1:{self.port + distance}"

    def relocate(self, text: str) -> str:
        """Moves the paths in a shipped file below this machine's root. All machines share `/srv`."""
        text = re.sub(r"(?<![\w/])/(etc/|var/|data\b)", rf"{self.root}/\1", text)
        return text.replace("/srv/", f"{self.root.parent}/srv/")


class Installation:
    def __init__(self, binary: str, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.binary = binary
        self.folder = folder
        self.services = cleanup.enter_context(contextlib.ExitStack())
        self.nodes = cleanup.enter_context(contextlib.ExitStack())
        self.processes: list[subprocess.Popen] = []
        self.machines: list[Machine] = []
        self.backends: set[Path] = set()
        self.port = free_port([base + index for base in (0, PEER, ADMIN, OTHER) for index in range(4)])
        self.provider = f"127.0.0.1:{self.port + 3}"
        self.master_key = base64.b64encode(secrets.token_bytes(32)).decode()
        self.key = KEY
        self.scheme = "http"
        self.region = "us-east-1"
        self.vault_token = ""
        self.kit = folder / "holdfast.kit"
        self.pki = folder / "pki"
        (folder / "bin").mkdir()
        (folder / "bin/holdfast").symlink_to(binary)

    def add_machine(self, name: str) -> Machine:
        machine = Machine(self.folder / name, name, self.port + len(self.machines))
        self.machines.append(machine)
        return machine

    def environment(self, machine: Machine) -> dict[str, str]:
        return {"PATH": f"{self.folder}/bin:{os.defpath}", "HOME": str(machine.root),
                "AWS_EC2_METADATA_DISABLED": "true", **machine.variables}

    def holdfast(self, *arguments: str | Path) -> str:
        """Runs a command on the first machine."""
        return succeed([self.binary, *arguments], env=self.environment(self.machines[0]))

    def admin(self, *arguments: str | Path) -> str:
        return self.holdfast("admin", "--data-dir", self.machines[0].metadata, *arguments)

    def init(self, *arguments: str | Path) -> str:
        first = self.machines[0]
        return self.holdfast(
            "init", "--address=127.0.0.1", "--listen=127.0.0.1", f"--name={first.name}", f"--config-dir={first.etc}",
            f"--state-dir={first.state}", f"--s3-port={first.port}", f"--peer-port={first.port + PEER}",
            f"--admin-port={first.port + ADMIN}", *arguments)

    def start(self, machines: list[Machine]) -> None:
        self.processes = [
            self.nodes.enter_context(serving(machine.command, machine.root / "log", "", env=self.environment(machine)))
            for machine in machines
        ]

    def s3(self) -> BaseClient:
        # A machine that was set up from a kit can have a new CA.
        authority = self.machines[0].etc / "keys/ca.crt"
        return boto3.client("s3", self.region, endpoint_url=f"{self.scheme}://{self.machines[0].address()}",
                            aws_access_key_id=self.key.id, aws_secret_access_key=self.key.secret,
                            verify=str(authority), config=Config(retries={"mode": "standard"}))

    def install_files(self, configs: dict[str, str]) -> None:
        """Sets up a machine for each node name and its configuration. Only addresses and paths are changed."""
        for name in configs:
            self.add_machine(name)
        self.holdfast("pki", "init", "--dir", self.pki)
        for machine in self.machines:
            text = machine.relocate(configs[machine.name])
            machine.variables = {name: variable_value(name, machine) for name in re.findall(r"\$\{(\w+)\}", text)}
            config = yaml.safe_load(text)
            self.install_keys(machine)
            self.move_to_loopback(machine, config)
            for backend in config["backends"]:
                self.create_backend(backend)
            write_private(machine.config, json.dumps(config))
        if (self.folder / "minio").exists():
            self.start_provider()

    def install_keys(self, machine: Machine) -> None:
        keys = machine.etc / "keys"
        write_private(keys / "master.key", self.master_key)
        self.holdfast("pki", "issue", machine.name, "--ip=127.0.0.1", "--dir", self.pki)
        for file in "ca.crt", "cluster.secret":
            shutil.copy(self.pki / file, keys)
        for stem in machine.name, "node", "s3":
            for kind in "crt", "key":
                shutil.copy(self.pki / f"{machine.name}.{kind}", keys / f"{stem}.{kind}")

    def move_to_loopback(self, machine: Machine, config: dict) -> None:
        config.setdefault("data_dir", str(machine.metadata))
        config.setdefault("server", {})["listen_addr"] = machine.address()
        self.region = config["server"].get("region", self.region)
        if "tls" in config["server"]:
            self.scheme = "https"
        if "metrics" in config:
            config["metrics"]["address"] = machine.address(OTHER)
        if cluster := config.get("cluster"):
            cluster.update(peer_addr=machine.address(PEER), admin_addr=machine.address(ADMIN))
            addresses = {other.name: other.address(PEER) for other in self.machines}
            for peer in cluster.get("peers", []):
                peer["addr"] = addresses[peer["name"]]

    def create_backend(self, backend: dict) -> None:
        if "endpoint" in backend:
            backend.update(endpoint=f"http://{self.provider}", bucket=f"at-{backend['name']}", force_path_style=True)
            folder = self.folder / "minio" / backend["bucket"]
        else:
            folder = Path(backend["path"])
        folder.mkdir(parents=True, exist_ok=True)
        self.backends.add(folder)

    def start_provider(self) -> None:
        command = [program("minio"), "server", self.folder / "minio", "--address", self.provider]
        environment = {"HOME": str(self.folder), "MINIO_ROOT_USER": KEY.id, "MINIO_ROOT_PASSWORD": KEY.secret,
                       "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "1"}
        self.services.enter_context(serving(command, self.folder / "minio.log", "API: http", env=environment))


def variable_value(name: str, machine: Machine) -> str:
    """The administrator and the providers share one key pair. Other users need access keys of their own."""
    if name.endswith("_SECRET_KEY"):
        return KEY.secret
    if name.endswith("_ACCESS_KEY"):
        return KEY.id if name.startswith(("HOLDFAST_", "PROVIDER_", "R2_", "OCI_", "B2_")) else name
    return {"NODE_NAME": machine.name, "POD_NAME": machine.name, "POD_NAMESPACE": "holdfast"}[name]
