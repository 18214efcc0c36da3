"""Every way to install in the manual protects a new installation, and none changes the settings of an existing one."""

import contextlib
import re
import secrets
import shutil
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest
import yaml
from botocore.exceptions import BotoCoreError, ClientError
from cluster import Key
from installation import Installation, Machine, write_private
from issuers import Vault
from processes import eventually
from shipped import KEY, NOMAD_JOB, VAULT_JOB, chart_config, code_block, compose_config, nomad_config, read

Step = Callable[[Installation], None]
GUIDE = "docs/guides/containers.md"
# The only bucket that the Vault job's key can use.
BUCKET = "default"


def init(site: Installation) -> None:
    site.backends = {site.add_machine("node-1").state / "objects"}
    printed = dict(re.findall(r"(\w+)=(.*)", site.init("--nodes=1")))
    site.key = Key(printed["AWS_ACCESS_KEY_ID"], printed["AWS_SECRET_ACCESS_KEY"])
    site.scheme = "https"


def demo(site: Installation) -> None:
    machine = site.add_machine("node-1")
    data = machine.root / "demo-data"
    machine.command = ["holdfast", "demo", "--nodes=1", f"--data={data}", f"--port={machine.port}",
                       f"--access-key={KEY.id}", f"--secret-key={KEY.secret}"]
    machine.metadata = data / "node-1"
    site.backends = {data / "backend-1", data / "backend-2"}


def standalone_machine(site: Installation) -> Machine:
    machine = site.add_machine("node-1")
    master_key = machine.etc / "keys/master.key"
    write_private(master_key, site.master_key)
    machine.variables = {"HOLDFAST_ACCESS_KEY": KEY.id, "HOLDFAST_SECRET_KEY": KEY.secret,
                         "HOLDFAST_MASTER_KEY_FILE": str(master_key)}
    site.backends = {machine.state / "objects"}
    return machine


def serve_dir(site: Installation) -> None:
    machine = standalone_machine(site)
    machine.command = ["holdfast", "serve", machine.state, "--address", machine.address()]


def image(site: Installation) -> None:
    machine = standalone_machine(site)
    machine.command = ["sh", "-c", machine.relocate(read("deploy/container/entrypoint"))]
    # Stands in for the container's port mapping.
    wrapper = site.folder / "bin/holdfast"
    wrapper.unlink()
    wrapper.write_text(f'#!/bin/sh\n[ "$1 $2 $3" = "serve --address :9000" ] || exit 2\nshift 3\n'
                       f'exec "{site.binary}" serve --address {machine.address()} "$@"\n')
    wrapper.chmod(0o755)


def own_file(site: Installation) -> None:
    config = code_block("docs/guides/manual-setup.md", "Write your own configuration file", "yaml")
    site.install_files({"node-1": config})


def example(name: str) -> Step:
    return lambda site: site.install_files({"node-1": read(f"deploy/examples/{name}.yaml")})


def three_nodes(site: Installation) -> None:
    site.install_files({f"node-{number}": read(f"deploy/three-nodes/node-{number}.yaml") for number in (1, 2, 3)})


def compose(site: Installation) -> None:
    commands = code_block(GUIDE, "Start three nodes with Compose", "sh")
    config = compose_config(dict(re.findall(r"echo (\w+)=(\S+) >> \.env", commands)))
    site.install_files({f"node-{number}": config for number in (1, 2, 3)})


def chart(site: Installation) -> None:
    site.install_files({f"holdfast-{index}": chart_config() for index in range(3)})


def nomad(site: Installation) -> None:
    variables = dict(re.findall(r" -var (\w+)=(\S+)", read(NOMAD_JOB)))
    site.install_files({f"node-{index}": nomad_config(NOMAD_JOB, variables, index) for index in range(3)})


def nomad_with_vault(site: Installation) -> None:
    vault = site.services.enter_context(Vault().running(site.folder))
    vault.call("sys/mounts/transit", {"type": "transit"})
    vault.call("transit/keys/holdfast", {})
    variables = dict(re.findall(r'(\w+) += "(.*)"', code_block(GUIDE, "Start and scale", "sh")))
    variables["vault_address"] = f"http://{vault.address}"
    site.install_files({"node-0": nomad_config(VAULT_JOB, variables)})
    site.vault_token = vault.root_token
    write_private(site.machines[0].etc / "keys/vault_token", site.vault_token)
    (site.machines[0].etc / "peers").touch()


def restore_with_own_files(site: Installation) -> None:
    """The manual says to keep the keys and the configuration."""
    site.holdfast("restore", "--config", site.machines[0].config)


def restore_from_kit(site: Installation) -> None:
    """The manual says to keep a recovery kit, so the keys and the configuration are lost too."""
    first = site.machines[0]
    shutil.rmtree(first.etc, ignore_errors=True)
    site.init("--kit", site.kit)
    if site.vault_token:
        write_private(first.etc / "keys/vault_token", site.vault_token)
    site.holdfast("restore", "--config", first.config)


def restore_as_service(site: Installation) -> None:
    """Continues with the configuration from the kit, instead of the original command."""
    restore_from_kit(site)
    first = site.machines[0]
    first.command = ["holdfast", "serve", "--config", first.config]


def restore_as_job(site: Installation) -> None:
    """Only the restore uses the kit's files. Nomad then renders the job's again."""
    etc = site.machines[0].etc
    rendered = etc.rename(site.folder / "rendered")
    restore_from_kit(site)
    shutil.rmtree(etc)
    rendered.rename(etc)


WAYS: dict[str, tuple[Step, Step]] = {
    "init": (init, restore_from_kit),
    "demo": (demo, restore_as_service),
    "serve-dir": (serve_dir, restore_from_kit),
    "image": (image, restore_from_kit),
    "own-file": (own_file, restore_from_kit),
    "one-node": (example("one-node"), restore_from_kit),
    "teams": (example("teams"), restore_from_kit),
    "free-tiers": (example("free-tiers"), restore_from_kit),
    "three-nodes": (three_nodes, restore_with_own_files),
    "compose": (compose, restore_with_own_files),
    "chart": (chart, restore_with_own_files),
    "nomad": (nomad, restore_as_job),
    "nomad-vault": (nomad_with_vault, restore_as_job),
}


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installation]:
    with contextlib.ExitStack() as cleanup:
        yield Installation(request.config.option.holdfast, tmp_path_factory.mktemp("site"), cleanup)


def start(site: Installation, machines: list[Machine]) -> None:
    site.start(machines)
    s3 = site.s3()

    def is_serving() -> bool:
        for machine, process in zip(machines, site.processes, strict=True):
            assert process.poll() is None, (machine.root / "log").read_text()
        with contextlib.suppress(BotoCoreError, ClientError):
            return bool(s3.list_buckets())
        return False

    eventually(is_serving, "the first node")


def contents(site: Installation) -> dict[str, bytes]:
    s3 = site.s3()
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket=BUCKET).get("Contents", [])]
    return {key: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() for key in keys}


def store_objects(site: Installation) -> dict[str, bytes]:
    """Random bytes, so that compression cannot hide plaintext."""
    s3 = site.s3()
    if BUCKET not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]:
        s3.create_bucket(Bucket=BUCKET)
    objects = {f"folder/{size}": secrets.token_bytes(size) for size in (100, 20_000, 2_000_000)}
    for key, body in objects.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
    return objects


def delete_all_and_undo(site: Installation, objects: dict[str, bytes]) -> None:
    # Keeps the named time clear of the writes before it and the deletes after it.
    time.sleep(2)
    before = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(2)
    site.s3().delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in objects]})
    assert not contents(site)
    site.admin("undelete", BUCKET, "--at", before, "--yes")


def lose_metadata(site: Installation) -> None:
    """Stops the nodes cleanly, which backs up the last changes without a wait for `backup.log_interval`."""
    site.nodes.close()
    for machine in site.machines:
        shutil.rmtree(machine.metadata)


def assert_no_plaintext(backends: set[Path], objects: dict[str, bytes]) -> None:
    files = {path: path.read_bytes() for folder in backends for path in folder.rglob("*") if path.is_file()}
    assert sum(map(len, files.values())) >= sum(map(len, objects.values())), "the objects are stored elsewhere"
    assert [path for path, stored in files.items() if any(body[:32] in stored for body in objects.values())] == []


@pytest.mark.parametrize(("install", "restore"), WAYS.values(), ids=WAYS)
def test_new_installation_survives_bad_days(site: Installation, install: Step, restore: Step) -> None:
    install(site)
    start(site, site.machines)
    site.admin("backups", "recovery-kit", site.kit)
    objects = store_objects(site)

    delete_all_and_undo(site, objects)
    assert contents(site) == objects

    lose_metadata(site)
    restore(site)
    start(site, site.machines[:1])
    assert contents(site) == objects

    site.nodes.close()
    assert_no_plaintext(site.backends, objects)


RELEASED: dict[str, Callable[[], str]] = {
    "compose": lambda: compose_config({}),
    "nomad": lambda: nomad_config(NOMAD_JOB, {}),
    "nomad-vault": lambda: nomad_config(VAULT_JOB, {}),
    "nomad-vault-history": lambda: nomad_config(VAULT_JOB, {"history_window": "24h"}),
}


@pytest.mark.parametrize("name", RELEASED)
def test_released_variables_give_unchanged_settings(name: str) -> None:
    released = read(f"cluster-tests/golden/installs-0.5.0/{name}.yaml")
    config = yaml.safe_load(RELEASED[name]())
    # A node key, which the cluster does not store.
    assert config.pop("metrics").keys() == {"address"}
    assert config == yaml.safe_load(released)


@pytest.mark.parametrize(("name", "job"), [("nomad", NOMAD_JOB), ("nomad-vault", VAULT_JOB)])
def test_nomad_job_can_keep_metrics_on_the_s3_port(name: str, job: str) -> None:
    released = read(f"cluster-tests/golden/installs-0.5.0/{name}.yaml")
    assert yaml.safe_load(nomad_config(job, {"metrics_address": ""})) == yaml.safe_load(released)
