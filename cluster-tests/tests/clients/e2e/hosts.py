"""Machines in private namespaces, on which the manual's addresses, ports and paths work unchanged.

The only user is root, also under the name `holdfast`. `.ci/install/package.d/check` covers the real service user.
"""

import contextlib
import os
import pty
import re
import shutil
import subprocess
import sys
import termios
import time
from collections.abc import Callable
from pathlib import Path

from manual import Step, missing_line
from processes import LIMIT_SECONDS, eventually, missing, succeed

PATH = f"{Path(sys.executable).parent}:/usr/bin:/usr/sbin:/bin:/sbin"
BOOT = """
hostname "$1"
mkdir -p etc/holdfast
cp -a /etc/alternatives /etc/ld.so.cache etc
mkdir etc/ssl && cp -a /etc/ssl/certs etc/ssl
echo "$1" > etc/hostname
printf '%s:x:0:0::/:/bin/sh\n' root holdfast > etc/passwd
printf '%s\n' '127.0.0.1 localhost' '10.0.0.11 a.example.com' '10.0.0.12 b.example.com' > etc/hosts
mount -n --bind etc /etc
mount -n -t tmpfs tmpfs /run
mount -n -t tmpfs -o size=1g tmpfs /var/lib
mkdir -p /var/lib/holdfast/objects
ip link set lo up
"""
# Each command has its own shell, and passes its variables on to the next.
SHELL = "set -aeo pipefail; . ~/variables; trap 'export -p > ~/variables' EXIT\n"


def hold(unshare: list[str], script: str, name: str, folder: Path) -> subprocess.Popen:
    """Runs a script in new namespaces, and keeps them until the returned process's input is closed."""
    process = subprocess.Popen([*unshare, "bash", "-ec", f"{script}\necho ready; cat; exit", "bash", name], cwd=folder,
                               env={"PATH": PATH}, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout.readline() == b"ready\n", f"cannot set up {name}"
    return process


def enter(holder: subprocess.Popen) -> list[str]:
    return ["nsenter", f"--target={holder.pid}", "--user", "--preserve-credentials", "--net"]


class Network(contextlib.ExitStack):
    """A bridge without a route to the outside. Closing it ends every process on its hosts."""

    def __init__(self, binary: str, folder: Path) -> None:
        super().__init__()
        unshare = ["unshare", "--map-root-user", "--net"]
        bridge = "ip link add switch up type bridge"
        if subprocess.run([*unshare, *bridge.split()], env={"PATH": PATH}, check=False).returncode:
            missing("iproute2 with user namespaces")
        self.binary = binary
        self.folder = folder
        self.holder = self.enter_context(hold(unshare, bridge, "the network", folder))

    def ip(self, arguments: str) -> None:
        succeed([*enter(self.holder), "ip", *arguments.split()], env={"PATH": PATH})


class Host:
    """The machine node-N at 10.0.0.1N, with Holdfast installed."""

    def __init__(self, network: Network, number: int) -> None:
        self.network = network
        self.name = f"node-{number}"
        self.home = network.folder / self.name
        (self.home / "bin").mkdir(parents=True)
        (self.home / "variables").touch()
        for name in "make", "runuser", "sudo", "systemctl":
            (self.home / "bin" / name).symlink_to(Path(__file__).with_name("stand-in"))
        self.install(network.binary)
        unshare = [*enter(network.holder), "unshare", "--net", "--mount", "--uts", "--pid", "--fork"]
        self.holder = network.enter_context(hold(unshare, BOOT, self.name, self.home))
        network.ip(f"link add {self.name} master switch up type veth peer name eth0 netns {self.holder.pid}")
        # A replacement gets the same MAC address, so that the other machines' ARP caches stay valid.
        self.run(Step(f"ip link set eth0 address 02:00:00:00:00:0{number} up"),
                 Step(f"ip address add 10.0.0.1{number}/24 dev eth0"))

    def install(self, binary: str) -> None:
        (self.home / "bin/holdfast").unlink(missing_ok=True)
        (self.home / "bin/holdfast").symlink_to(binary)

    def destroy(self) -> None:
        self.network.ip(f"link delete {self.name}")
        self.holder.communicate()
        shutil.rmtree(self.home)

    def run(self, *steps: Step) -> str:
        """Each step must succeed at the first try, and print its sample."""
        return "".join(Terminal(self, step).finish() for step in steps)

    def until(self, step: Step, is_done: Callable[[str], object] = lambda _: True, code: int | None = 0) -> str:
        """Repeats a step until it prints its sample, `is_done` accepts the output, and it exits with `code` if any."""
        deadline = time.monotonic() + 2 * LIMIT_SECONDS
        while True:
            terminal = Terminal(self, step)
            mismatch = terminal.mismatch(code)
            if not mismatch and is_done(terminal.output):
                return terminal.finish(code)
            assert time.monotonic() < deadline, f"{mismatch or 'not done'}\n{terminal}"
            time.sleep(0.5)


class Terminal:
    """A command on a pseudo-terminal, whose confirmations are answered with `yes`."""

    def __init__(self, host: Host, step: Step) -> None:
        self.host = host
        self.step = step
        self.output = ""
        self.raw = b""
        self.screen, device = pty.openpty()
        # The samples in the guides are not wrapped.
        termios.tcsetwinsize(device, (50, 500))
        os.set_blocking(self.screen, False)
        command = [*enter(host.holder), "--mount", "--uts", f"--pid=/proc/{host.holder.pid}/ns/pid_for_children",
                   "env", f"--chdir={host.home}", "setsid", "--ctty", "bash", "-c", SHELL + step.command]
        environment = {"PATH": f"{host.home}/bin:{PATH}", "HOME": str(host.home), "LC_ALL": "C.UTF-8",
                       "AWS_EC2_METADATA_DISABLED": "true", "AWS_PAGER": ""}
        self.process = subprocess.Popen(command, stdin=device, stdout=device, stderr=device, env=environment)
        os.close(device)

    def __str__(self) -> str:
        return f"{self.host.name}$ {self.step.command}\n{self.output}"

    def read(self) -> str:
        """Returns the output so far, without colours and overwritten progress lines."""
        with contextlib.suppress(OSError):
            while data := os.read(self.screen, 65536):
                self.raw += data
                text = (self.output + data.decode(errors="replace")).replace("\r\n", "\n")
                self.output = re.sub(r"(?m)^.*\r(?=.)|\x1b\[[\d;]*[mK]", "", text)
                if re.search(r"Type `yes`.*: \Z", self.output):
                    os.write(self.screen, b"yes\n")
        return self.output

    def has_ended(self) -> bool:
        ended = self.process.poll() is not None
        self.read()
        return ended

    def expect(self, sample: str) -> str:
        try:
            eventually(lambda: self.has_ended() or not missing_line(sample, self.output), "output")
        finally:
            assert not (line := missing_line(sample, self.output)), f"missing line: {line}\n{self}"
        return self.output

    def mismatch(self, code: int | None) -> str | None:
        """Waits for the end, and returns how the result differs from the manual."""
        if self.screen != -1:
            try:
                eventually(self.has_ended, "the command")
            except AssertionError:
                return "still running"
            finally:
                os.close(self.screen)
                self.screen = -1
        if code not in (None, self.process.returncode):
            return f"exit code {self.process.returncode}"
        line = missing_line(self.step.sample, self.output)
        return line and f"missing line: {line}"

    def finish(self, code: int | None = 0) -> str:
        assert not (mismatch := self.mismatch(code)), f"{mismatch}\n{self}"
        print(self)
        return self.output
