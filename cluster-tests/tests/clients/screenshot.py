"""Takes the README's screenshot: three nodes from `holdfast init`, with two providers, under a light load.

The providers are local S3 servers, and their prices are examples. The folder e2e must be on PYTHONPATH.

usage: screenshot.py HOLDFAST OUTPUT.png [PHOTOS]
"""

import contextlib
import os
import random
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from browser import Console, chromium
from cluster import Cluster, Key
from processes import eventually, serving, succeed
from test_operators import Machine, machine_options

# The limits are small, so that the load shows in their bars. Reads have a price at both, so that the cache saves money.
PROVIDERS = {
    "r2": ["--quota=2GiB", "--request-limit=class_a=50000", "--price=storage_gb=0.01", "--price=egress_gb=0.01",
           "--price=class_a_million=9", "--price=class_b_million=0.9"],
    "b2": ["--quota=3GiB", "--egress-limit=25GiB", "--price=storage_gb=0.006", "--price=egress_gb=0.01"],
}
# In a narrower window, the line of a budget wraps.
WIDTH = 1360


@contextlib.contextmanager
def three_nodes(binary: str, folder: Path) -> Iterator[tuple[Machine, str]]:
    """Yields the first node and the console's password."""
    homes = [folder / f"node-{number}" for number in (1, 2, 3)]
    for home in homes:
        home.mkdir()
    first = Machine(binary, homes[0], len(homes))
    options = [machine_options(home.name, home, first.port + index) for index, home in enumerate(homes)]
    with contextlib.ExitStack() as running:
        log = folder / "init.log"
        init = running.enter_context(serving([binary, "init", "--console", "--no-tls", *options[0]], log, ""))
        lines = eventually(lambda: re.search(r"holdfast (join .*)\nholdfast (join .*)\n", log.read_text()), "init")
        with serving([binary, *lines[1].split(), *options[1]], folder / "join.log", "joined") as join:
            succeed([binary, *lines[2].split(), *options[2]])
            assert join.wait() == init.wait() == 0, log.read_text()
        printed = log.read_text()
        first.root = Key(*re.findall(r"AWS_\w*ACCESS_KEY\w*=(\S+)", printed))
        for home in homes:
            command = [binary, "serve", f"--config={home / 'etc/config.yaml'}"]
            running.enter_context(serving(command, home / "holdfast.log", ""))
        eventually(lambda: '"serving"' in first.log.read_text(), "the cluster")
        yield first, re.search(r"the password (\S+)", printed)[1]


def configure(node: Machine, providers: dict[str, Cluster]) -> None:
    for name, provider in providers.items():
        provider.s3().create_bucket(Bucket="my-bucket")
        secret = provider.folder / "secret"
        secret.write_text(provider.root.secret)
        node.admin("backends", "add", name, f"--provider={name}", f"--endpoint={provider.endpoint()}", "--path-style",
                   "--region=us-east-1", "--bucket=my-bucket", f"--access-key-id={provider.root.id}",
                   f"--secret-file={secret}", *PROVIDERS[name])
    node.admin("backends", "use", *providers, "--yes")
    # The editor gets the file's path as its argument.
    os.environ["VISUAL"] = "echo 'cost: {currency: USD}' >>"
    node.admin("cluster", "settings", "edit")
    node.admin("backups", "recovery-kit", node.folder / "holdfast.kit")


def load(node: Machine, photos: int) -> None:
    """Uploads photos through all nodes, and reads the recent ones repeatedly."""
    clients = [node.s3(node=index) for index in node.nodes]
    clients[0].create_bucket(Bucket="photos")
    keys = []
    for number in range(photos):
        s3 = random.choice(clients)
        keys.append(f"{number}.jpg")
        s3.put_object(Bucket="photos", Key=keys[-1], Body=os.urandom(10_000_000))
        for key in random.choices(keys[-3:], k=4):
            s3.get_object(Bucket="photos", Key=key)["Body"].read()
        # Nodes report their usage periodically, so the figures would lag far behind a burst.
        time.sleep(2)


def photograph(console: Console, output: str) -> None:
    """Sizes the window to end just above the charts, whose latencies depend on the machine."""
    console.page.set_viewport_size({"width": WIDTH, "height": 800})
    console.open("")
    console.sees("Your data is safe.")
    console.sees("No problems found.")
    charts = console.page.locator(".charts").bounding_box()
    console.page.set_viewport_size({"width": WIDTH, "height": int(charts["y"])})
    console.page.screenshot(path=output)


def main(binary: str, output: str, photos: str = "66") -> None:
    with contextlib.ExitStack() as running:
        folder = Path(running.enter_context(tempfile.TemporaryDirectory()))
        providers = {}
        for name in PROVIDERS:
            (folder / name).mkdir()
            providers[name] = running.enter_context(Cluster(binary, folder / name, 1).running({}))
        node, password = running.enter_context(three_nodes(binary, folder))
        configure(node, providers)
        browser = running.enter_context(chromium())
        console = Console(browser, node.console_url()).log_in("admin", password)
        load(node, int(photos))
        photograph(console, output)


if __name__ == "__main__":
    main(*sys.argv[1:])
