"""Runs the manual's main procedures from its own text, up to the point at which each says that it is done.

The tests choose the machine and fill in placeholders. A literal `Step` prepares a situation or checks the data.
"""

import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from hosts import Host, Network, Terminal
from manual import Section, Step, split_lines

STATUS = Step("holdfast admin status")
SITE_STATUS = Step("holdfast admin cluster site status")
UPLOAD = Step("mkdir photos; for n in {1..12}; do head -c 50k /dev/urandom > photos/$n.jpg; done\n"
              "aws s3 sync --quiet photos s3://photos")
COMPARE = Step("rm -rf copy; aws s3 sync --quiet s3://photos copy --exclude '*' --include '*.jpg'; diff -r photos copy")
DELETE_TWO = Step("aws s3 rm s3://photos --recursive --exclude '*' --include '[12].jpg'")


@pytest.fixture
def network(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Network]:
    with Network(request.config.option.holdfast, tmp_path) as created:
        yield created


def with_keys(step: Step, printed: str) -> Step:
    for name in "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY":
        step = step.fill(f"{name}=...", re.search(rf"{name}=\S+", printed)[0])
    return step


def with_token(join: Step, printed: str) -> Step:
    return join.fill("hfinvite-...", re.search(r"hfinvite-\S+", printed)[0])


def await_health(host: Host, section: Section) -> str:
    last_line = section.quote("no problems found")
    return host.until(STATUS, lambda text: text.startswith("can survive 1 node") and text.endswith(f"{last_line}\n"))


def write_kit(host: Host) -> None:
    host.run(*Section("recovery", "Write a recovery kit").steps)


def create_cluster(network: Network, is_earlier_release: bool = False) -> list[Host]:
    """Leaves the bucket `photos` with twelve objects, and aws-cli set up on the first machine."""
    hosts = [Host(network, number) for number in (1, 2, 3)]
    first = hosts[0]
    section = Section("cluster", "Create the cluster")
    init, join, start = section.steps
    samples = section.samples
    if is_earlier_release:
        # Up to 0.7.0, `init` needs this flag for TLS, and prints less.
        init = init._replace(command=f"{init.command.replace(' --tls', '')} --tls")
        samples = ["AWS_SECRET_ACCESS_KEY=..."]
    founder = Terminal(first, init)
    tokens = re.findall(r"hfinit-\S+", founder.expect(init.sample))
    joins = [Terminal(host, join.fill("hfinit-...", token)) for host, token in zip(hosts[1:], tokens, strict=True)]
    for terminal in *joins, founder:
        terminal.finish()
    printed = founder.expect(*samples)
    for host in hosts:
        host.run(start)
    await_health(first, Section("cluster", "Read the status"))

    export, store = Section("cluster", "Store an object").steps
    assert first.run(with_keys(export, printed), store).endswith("node-1\n")
    export, *create, _versioning = Section("buckets", "Create a bucket").steps
    first.run(with_keys(export, printed), *create, UPLOAD)
    return hosts


def prepare_machines(hosts: list[Host]) -> Step:
    """Returns the step that moves a machine's metadata aside."""
    section = Section("recovery", "Prepare the machines")
    _init, move_aside = section.steps
    leader = re.search(r"leader (\S+),", hosts[0].run(STATUS))[1]
    for host in sorted(hosts, key=lambda host: host.name == leader):
        host.run(section.inline("stop"))
    for host in hosts[1:]:
        host.run(move_aside, section.inline("start"))
        host.until(Step(": < /dev/tcp/127.0.0.1/9100"))
    return move_aside


def rejoin_others(hosts: list[Host]) -> None:
    section = Section("operations", "Rejoin a machine")
    stop, invite, join, start = split_lines(*section.steps)
    for host in hosts[1:]:
        host.run(stop)
        invitation = hosts[0].run(invite.fill("node-3", host.name))
        assert section.quote("keeps its objects") in host.run(with_token(join, invitation), start)


def finish_recovery(hosts: list[Host]) -> None:
    first = hosts[0]
    write_kit(first)
    held, resume = Section("recovery", "Resume held jobs").steps
    first.run(held.without("collect"), resume)
    status = await_health(first, Section("recovery", "Finish a recovery"))
    assert all(re.search(rf"(?m)^{host.name} +(leader|follower)", status) for host in hosts)


def test_quick_start(network: Network) -> None:
    host = Host(network, 1)
    make, export = Section("quick-start", "Start the demo").steps
    demo = Terminal(host, Step(make.command))
    printed = demo.expect(make.sample.replace("/home/ann/holdfast", str(host.home)))
    host.run(with_keys(export, printed), *Section("quick-start", "Store an object").steps)
    host.until(*Section("quick-start", "See where it is stored").steps)
    for heading in ["Add a provider", "Set a quota", "Set a budget"]:
        host.run(*Section("quick-start", heading).steps)

    section = Section("quick-start", "Kill a node")
    kill, read = section.steps
    first_pid = re.compile(r"pid (\d+)")
    host.run(kill.fill(first_pid.search(make.sample)[1], first_pid.search(printed)[1]), read)
    demo.expect(*section.samples)
    host.run(*Section("quick-start", "Undo a delete").steps)
    os.write(demo.screen, b"\x03")
    demo.finish()


class TestOneCluster:
    @pytest.fixture(scope="class")
    @staticmethod
    def hosts(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Host]]:
        with Network(request.config.option.holdfast, tmp_path_factory.mktemp("cluster")) as network:
            hosts = create_cluster(network)
            hosts[0].until(*Section("cluster", "Read the status").steps)
            hosts[0].run(*Section("cluster", "Write a recovery kit").steps)
            yield hosts

    @pytest.mark.parametrize("command", [
        "status", "backends list", "backends usage", "backends garbage", "buckets list", "buckets show photos",
        "buckets object stat photos 1.jpg", "buckets history show", "cluster nodes list",
        "cluster upgrade", "access users list", "keys list", "keys inventory", "jobs"])
    def test_tables_fit_80_columns(self, hosts: list[Host], command: str) -> None:
        printed = Terminal(hosts[0], Step(f"stty cols 80; holdfast admin {command}")).finish(code=None)
        rows = [line for line in printed.splitlines() if "  " in line and "`" not in line]
        assert rows and "Usage:" not in printed
        assert max(map(len, rows)) <= 80

    def test_a_pipe_gets_every_column(self, hosts: list[Host]) -> None:
        titles = "BACKEND KIND STATE REPLICAS BYTES TO DELETE BYTES RESERVED QUOTA USABLE FROM UNUSABLE FROM"
        hosts[0].run(Step("stty cols 80; holdfast admin backends list | cat", titles))

    def test_status_has_colour_only_on_a_terminal(self, hosts: list[Host]) -> None:
        for command, has_colour in [("holdfast status", True), ("NO_COLOR=1 holdfast status", False),
                                    ("holdfast status --json", False), ("holdfast status | cat", False)]:
            terminal = Terminal(hosts[0], Step(f"TERM=xterm {command}"))
            assert "node-1" in terminal.finish(code=None)
            assert (b"\x1b[" in terminal.raw) == has_colour, command

    def test_an_interrupted_drain_continues(self, hosts: list[Host]) -> None:
        first = hosts[0]
        first.run(Step("holdfast admin jobs pause drain"))
        drain = Terminal(first, Step("holdfast admin backends drain node-3 --remove"))
        drain.expect("...replicas (...) left...")
        os.write(drain.screen, b"\x03")
        drain.expect("holdfast: the drain of backend node-3 continues; ...")
        drain.finish(code=None)
        assert drain.process.returncode != 0
        first.run(Step("holdfast admin backends progress", "node-3 remove ..."),
                  Step("holdfast admin backends cancel node-3; holdfast admin jobs resume drain"))

    def test_undelete(self, hosts: list[Host]) -> None:
        changes, undelete = Section("history", "Undo a mistake").steps
        # Rows have whole seconds, so the uploads must not share one with the deletes.
        listed = hosts[0].run(Step("sleep 2"), DELETE_TWO, changes)
        newest_row = re.search(r'(?m)^(\S+Z) .*"[12]\.jpg"', listed)
        hosts[0].run(undelete.fill("2027-01-02T14:13:55Z", newest_row[1]), COMPARE)

    def test_restore_a_snapshot(self, hosts: list[Host]) -> None:
        take, *restore = Section("history", "Take snapshots").steps
        hosts[0].run(take, DELETE_TWO, Step("echo damaged | aws s3 cp - s3://photos/3.jpg"), *restore, COMPARE)

    def test_replace_a_disk(self, hosts: list[Host]) -> None:
        mount, *add = Section("disks", "Add a disk").steps
        mount = mount.fill("/dev/sdb1", "-t tmpfs -o size=1g tmpfs")
        hosts[2].run(mount, *add, Step(mount.command.replace("disk2", "disk3")))
        section = Section("disks", "Replace a disk")
        hosts[0].run(*section.steps)
        write_kit(hosts[0])
        await_health(hosts[0], section)
        hosts[0].run(COMPARE)

    def test_replace_a_machine(self, hosts: list[Host]) -> None:
        first = hosts[0]
        section = Section("operations", "Replace a lost machine")
        invite, join, start = section.steps
        hosts[2].destroy()
        hosts[2] = Host(first.network, 3)
        # A node counts as running for some seconds after its end.
        hosts[2].run(with_token(join, first.until(invite)), start)
        progress = section.quote("is being replaced")
        first.until(section.inline("status"), lambda text: "can survive 1" in text and progress not in text, code=None)
        write_kit(first)
        await_health(first, section)
        first.run(COMPARE)

    def test_back_up_and_restore(self, hosts: list[Host]) -> None:
        first = hosts[0]
        first.run(Step("holdfast admin access users create analytics --with-key"))
        # Wait for an automatic backup that has this user. Only a change causes one.
        created = first.run(Step("sleep 1; date -u +%FT%T; holdfast admin access users create later")).split()[0]
        first.run(*Section("recovery", "Back up the metadata").steps)
        drill = Section("recovery", "Run a restore drill")
        report = first.until(*drill.steps, lambda text: re.search(r"backup of +(\S+)", text)[1] > created)
        assert drill.quote(", 0 lost") in report and drill.quote(", 0 unusable") in report

        prepare_machines(hosts)
        first.run(Step("rm -r /etc/holdfast/* /var/lib/holdfast/metadata"))
        first.run(Section("recovery", "Prepare the machines").steps[0])
        section = Section("recovery", "Restore a backup")
        automatic, _from_file = section.steps
        first.run(Step(automatic.command, *section.samples).without("old metadata"))
        rejoin_others(hosts)
        finish_recovery(hosts)
        first.run(COMPARE)

    def test_rebuild(self, hosts: list[Host]) -> None:
        first = hosts[0]
        first.run(Step("echo recent > photos/13.jpg; aws s3 cp photos/13.jpg s3://photos"))
        move_aside = prepare_machines(hosts)
        section = Section("recovery", "Rebuild from the backends")
        (rebuild,) = section.steps
        first.run(move_aside, Step(rebuild.command, *section.samples))
        rejoin_others(hosts)
        review = Section("recovery", "Review and accept the rebuild")
        first.run(*review.steps, review.inline("accept"), review.inline("forget"))
        finish_recovery(hosts)
        first.run(COMPARE)


def test_upgrade(network: Network) -> None:
    """Without HOLDFAST_EARLIER_BINARY, the steps install the same release again."""
    release = network.binary
    network.binary = os.environ.get("HOLDFAST_EARLIER_BINARY", release)
    hosts = create_cluster(network, is_earlier_release=network.binary != release)
    first = hosts[0]
    first.run(*Section("upgrades", "Prepare").steps)
    restart, status = split_lines(*Section("upgrades", "Upgrade each node").steps)
    for host in hosts:
        host.install(release)
        version = host.run(Step("holdfast --version")).split()[1]
        host.run(restart)
        host.until(status, re.compile(rf"(?s)can survive 1 node failure.*\n{host.name} +\w+ +{version} ").match)
    section = Section("upgrades", "Finalize the upgrade")
    assert first.run(section.inline("upgrade")).count(" no\n") == len(hosts)
    first.run(section.inline("finalize"), *section.steps, COMPARE)


def create_site(network: Network, number: int, name: str) -> Host:
    host = Host(network, number)
    printed = host.run(Step(f"holdfast init --nodes 1 --address {name}; systemctl start holdfast"))
    host.run(Step("export AWS_DEFAULT_REGION=us-east-1 " + " ".join(re.findall(r"AWS_\w+=\S+", printed))))
    return host


def test_pair_rehearse_and_switch_sites(network: Network) -> None:
    a = create_site(network, 1, "a.example.com")
    b = create_site(network, 2, "b.example.com")
    nothing_unsent = re.compile(r"\ndata +0 ").search
    a.run(Step("aws s3 mb s3://data; echo production | aws s3 cp - s3://data/0"))
    read = Step("aws s3 cp s3://data/0 -", "production")

    def pair(invite: Step, accept: Step) -> None:
        b.run(invite)
        shutil.copy(b.home / "token", a.home)
        a.run(accept)

    invite, accept, status = Section("second-site", "Pair the sites").steps
    pair(invite, accept)
    a.until(status, nothing_unsent)
    b.run(read)

    section = Section("second-site", "Rehearse a fail-over")
    unpair, pair_again, discard = section.steps
    b.run(unpair, Step("for key in 0 1; do echo test | aws s3 cp - s3://data/$key; done"))
    a.until(SITE_STATUS, lambda text: section.quote("the call to the other site failed") in text, code=1)
    pair(*split_lines(pair_again))
    a.until(SITE_STATUS, nothing_unsent, code=None)
    b.run(discard)
    warning = section.quote("versions that the primary lacks")
    a.until(SITE_STATUS, lambda text: nothing_unsent(text) and warning not in text)
    b.run(read)

    demote, promote = Section("second-site", "Switch sites").steps
    a.run(demote.without("holdfast: waiting"))
    b.run(promote)
    b.until(SITE_STATUS)
    # The application keeps its key pair, and changes only the endpoint.
    shutil.copy(b.home / "etc/holdfast/keys/ca.crt", a.home)
    a.run(Step("export AWS_ENDPOINT_URL=https://b.example.com:9000 AWS_CA_BUNDLE=ca.crt"), read,
          Step("echo switched | aws s3 cp - s3://data/2"))
    assert a.run(Step("aws s3 ls s3://data")).split()[3::4] == ["0", "2"]
