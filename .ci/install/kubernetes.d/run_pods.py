"""Stands in for the scheduler and the kubelet, which would need the machine's cgroups and a container runtime.

Each pod of the default namespace gets its own address, a read-only root, and the user, command, environment and volumes
of its spec. Its readiness probe sets its status. Images, resource limits and liveness probes are ignored.

In the working directory, `image` is the root file system, and `pods/NAME/exec COMMAND...` replaces `kubectl exec`.
"""

import base64
import itertools
import json
import os
import shlex
import shutil
import socket
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

# Served by `kubectl proxy`.
API = "http://127.0.0.1:8001/api/v1/namespaces/default"


def request(path: str, method: str = "GET", body: Any = None) -> Any:
    headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
    data = json.dumps(body).encode() if body else None
    with urllib.request.urlopen(urllib.request.Request(f"{API}/{path}", data, headers, method=method)) as response:
        return json.load(response)


def read_secret(name: str) -> dict[str, str]:
    data = request(f"secrets/{name}").get("data", {})
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def run(command: str) -> None:
    subprocess.run(command.split(), check=True)


class Pod:
    def __init__(self, manifest: Any, number: int) -> None:
        self.metadata = manifest["metadata"]
        self.name = self.metadata["name"]
        self.spec = manifest["spec"]
        self.container = self.spec["containers"][0]
        self.network = f"pod{number}"
        self.address = f"10.1.0.{number}"
        self.directory = Path("pods", self.name).absolute()
        self.root = self.directory / "root"
        self.ready: bool | None = None

        self.create_network()
        self.mount_root()
        self.write_exec_script()
        self.process = self.start()

    def create_network(self) -> None:
        run(f"ip netns add {self.network}")
        run(f"ip link add {self.network} up master pods type veth peer name eth0 netns {self.network}")
        run(f"ip -n {self.network} address add {self.address}/24 dev eth0")
        run(f"ip -n {self.network} link set eth0 up")
        run(f"ip -n {self.network} link set lo up")

    def mount_root(self) -> None:
        self.root.mkdir(parents=True)
        run(f"mount --rbind image {self.root}")
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            source = self.create_volume(volumes[mount["name"]])
            access = "ro" if mount.get("readOnly") else "rw"
            run(f"mount --mkdir --bind -o {access} {source} {self.root}{mount['mountPath']}")
        run(f"mount -o remount,bind,ro {self.root}")

    def create_volume(self, volume: Any) -> Path:
        path = Path(self.directory, volume["name"])
        if claim := volume.get("persistentVolumeClaim"):
            path = Path("volumes", request(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"])
        path.mkdir(parents=True, exist_ok=True)
        os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
        path.chmod(0o2775)

        if files := volume.get("secret") or volume.get("projected"):
            secrets = [source["secret"]["name"] for source in files.get("sources", [])] or [files["secretName"]]
            for secret in secrets:
                for key, value in read_secret(secret).items():
                    (path / key).write_text(value)
                    (path / key).chmod(files["defaultMode"])
        return path

    def write_exec_script(self) -> None:
        environment = {"PATH": "/holdfast:/usr/bin", "LD_LIBRARY_PATH": "/libraries"}
        for source in self.container["envFrom"]:
            environment |= read_secret(source["secretRef"]["name"])
        for variable in self.container["env"]:
            if source := variable.get("valueFrom"):
                environment[variable["name"]] = self.metadata[source["fieldRef"]["fieldPath"].removeprefix("metadata.")]
            else:
                environment[variable["name"]] = variable["value"]
        user = "{runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        command = ["nsenter", f"--net=/run/netns/{self.network}", "chroot", f"--userspec={user}", str(self.root)]
        command += ["env", "-i", *(f"{name}={value}" for name, value in environment.items())]
        script = self.directory / "exec"
        script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        script.chmod(0o700)

    def start(self) -> subprocess.Popen[bytes]:
        command = self.container.get("command", ["holdfast"]) + self.container.get("args", [])
        with open(f"pod-{self.name}.log", "ab") as log:
            process = subprocess.Popen([self.directory / "exec", *command], stdout=log, stderr=log)
        (self.directory / "pid").write_text(str(process.pid))
        return process

    def probe(self) -> bool:
        probe = self.container["readinessProbe"]
        handler = probe.get("httpGet") or probe["tcpSocket"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        port = ports.get(handler["port"], handler["port"])
        try:
            if "httpGet" in probe:
                urllib.request.urlopen(f"http://{self.address}:{port}{handler['path']}", timeout=2).close()
            else:
                socket.create_connection((self.address, port), timeout=2).close()
        except OSError:
            return False
        return True

    def keep_running(self) -> None:
        if self.process.poll() is not None:
            self.process = self.start()
        ready = self.probe()
        if ready != self.ready:
            self.ready = ready
            now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
            condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
            status = {"phase": "Running", "podIP": self.address, "conditions": [condition]}
            request(f"pods/{self.name}/status", "PATCH", {"status": status})

    def remove(self) -> None:
        """Waits for the terminated process. Fails if a kubelet would have had to kill it."""
        self.process.wait(self.spec["terminationGracePeriodSeconds"])
        run(f"umount --lazy {self.root}")
        run(f"ip netns delete {self.network}")
        shutil.rmtree(self.directory)


def schedule(name: str) -> None:
    try:
        request(f"pods/{name}/binding", "POST", {"metadata": {"name": name}, "target": {"name": "local"}})
    except urllib.error.HTTPError as error:
        # An unscheduled pod can be deleted at any time.
        if error.code not in (404, 409):
            raise


def write_hosts(pods: list[Pod]) -> None:
    """Replaces the cluster's DNS."""
    named = [pod for pod in pods if "subdomain" in pod.spec]
    hosts = Path("image/etc/hosts.new")
    hosts.write_text("".join(f"{pod.address} {pod.name}.{pod.spec['subdomain']}.default.svc\n" for pod in named))
    hosts.replace("image/etc/hosts")


def main() -> None:
    pods: dict[str, Pod] = {}
    numbers = itertools.count(2)
    while True:
        deleted = []
        for manifest in request("pods")["items"]:
            name = manifest["metadata"]["name"]
            if "nodeName" not in manifest["spec"]:
                schedule(name)
            elif "deletionTimestamp" in manifest["metadata"]:
                deleted.append(name)
            elif name in pods:
                pods[name].keep_running()
            else:
                pods[name] = Pod(manifest, next(numbers))
                write_hosts(list(pods.values()))
        stopping = [pods.pop(name) for name in deleted if name in pods]
        for pod in stopping:
            pod.process.terminate()
        for pod in stopping:
            pod.remove()
        for name in deleted:
            request(f"pods/{name}?gracePeriodSeconds=0", "DELETE")
        time.sleep(0.5)


if __name__ == "__main__":
    main()
