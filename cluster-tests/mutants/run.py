"""Plants the bugs of bugs.toml in a copy of the tree and demands that each is caught by its test.

run.py check                  every bug still fits the source
run.py check-ci               every bug's test is among those that CI runs, which standard input lists
run.py build [BUG...]         prints the paths of the test binaries for these bugs (default: all)
run.py judge BINARY [BUG...]  each test passes without its bug and fails with it
run.py build-simulator        prints the path of an optimized simulator that has all of them
run.py hunt BINARY [BUG...]   random simulations find the bugs of simulated.toml, or the named bugs of either file
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
import tomllib
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
BUGS = tomllib.loads((HERE / "bugs.toml").read_text())
SIMULATED = tomllib.loads((HERE / "simulated.toml").read_text())
SWITCH = "HOLDFAST_PLANTED_BUG"
# Seconds for one test. One that hangs has caught nothing.
PATIENCE = 600
HUNT_MINUTES = 5
# The share of the simulated bugs that random seeds must find.
HUNT_SHARE = 0.8


def planted():
    """The text of every file that gets a bug."""
    files = {}
    for name, bug in (BUGS | SIMULATED).items():
        path = bug["file"]
        text = files.get(path) or (ROOT / path).read_text()
        tokens = re.findall(r"\w+|\S", bug["find"])
        places = list(re.finditer(r"\s*".join(map(re.escape, tokens)), text))
        if len(places) != 1:
            sys.exit(f"{name}: `{bug['find']}` stands {len(places)} times in {path}")
        switch = f'std::env::var("{SWITCH}").is_ok_and(|bug| bug == "{name}")'
        replacement = bug["with"].replace("BUG", switch).replace("FOUND", places[0].group())
        files[path] = text[: places[0].start()] + replacement + text[places[0].end() :]
    return files


def check_ci(tests: list[str]) -> None:
    problems = []
    for name, bug in BUGS.items():
        count = sum(bug["test"] in test for test in tests)
        if count == 0:
            problems.append(f"{name}: CI runs no test `{bug['test']}`; list it under `guards` in .ci/test-tiers.toml")
        elif count > 1:
            problems.append(f"{name}: `{bug['test']}` matches {count} tests; name one in bugs.toml")
    if problems:
        sys.exit("\n".join(problems))


def build(profile: str, selection: str, targets: set[str]) -> None:
    tree = Path(os.environ["CARGO_TARGET_DIR"]) / "mutants"
    shutil.rmtree(tree, ignore_errors=True)
    shutil.copytree(ROOT, tree, symlinks=True, ignore=shutil.ignore_patterns(".git", "target", "demo-data"))
    for path, text in planted().items():
        (tree / path).write_text(text)
    command = [os.environ.get("CARGO", "cargo"), "test", "--locked", f"--profile={profile}", selection, "--no-run"]
    command += ["--lib" if target == "lib" else f"--test={target}" for target in sorted(targets)]
    # A profile of its own gives the artifacts of all our packages other names than those of ordinary builds and of
    # deploy/test-upgrade. Under the same name even one without a bug does harm: cargo would watch the copy for changes.
    own_profile = f'--config=profile.{profile}.debug="line-directives-only"'
    if targets != {"lib"}:
        # These tests start the programs in target/debug. The next ordinary build puts its own back.
        programs = [".ci/build-debug", "--bin=holdfast-powercut", own_profile]
        subprocess.run(programs, cwd=tree, stdout=sys.stderr, check=True)
    command += [own_profile, "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, cwd=tree, stdout=subprocess.PIPE, text=True, check=True)
    messages = map(json.loads, built.stdout.splitlines())
    tests = [message["executable"] for message in messages if message.get("executable") and message["profile"]["test"]]
    print(os.pathsep.join(tests))


def outcome(binaries, test, bug):
    listed = (b for b in binaries.split(os.pathsep) if b": test" in subprocess.check_output([b, "--list", test]))
    binary = next(listed, None)
    if binary is None:
        return "is not exactly one test"
    try:
        environment = {**os.environ, SWITCH: bug}
        ran = subprocess.run([binary, test], env=environment, capture_output=True, text=True, timeout=PATIENCE)
    except subprocess.TimeoutExpired:
        return "hangs"
    if " 1 passed; 0 failed" in ran.stdout:
        return "passes"
    return "fails" if " 0 passed; 1 failed" in ran.stdout else "is not exactly one test"


def judge(binary: str, names: list[str]) -> None:
    bugs = {name: BUGS[name] for name in names}
    without = {test: outcome(binary, test, "") for test in {bug["test"] for bug in bugs.values()}}
    caught = 0
    for name, bug in bugs.items():
        test = bug["test"]
        with_it = outcome(binary, test, name)
        if (without[test], with_it) == ("passes", "fails"):
            caught += 1
            print(f"caught  {name}: {test}", flush=True)
        else:
            print(f"MISSED  {name}: {test} {without[test]} without it and {with_it} with it", flush=True)
    print(f"{caught} of {len(bugs)} planted bugs are caught")
    sys.exit(caught != len(bugs))


def simulate(binary: str, settings: dict[str, str]) -> list[tuple[str, str | None, float]]:
    """Each history's seed, its failure if any, and the seconds from the start of the run to its end."""
    environment = {**os.environ, "HOLDFAST_SIM_WORLDS": "timed", "HOLDFAST_SIM_SHRINK_SECONDS": "0", **settings}
    command = [binary, "--ignored", "--nocapture", "combined::new_seeds"]
    began = time.monotonic()
    histories: list[tuple[str, str | None, float]] = []
    output = ""
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        for line in run.stdout or ():
            output += line
            if result := re.search(r"seed (\d+) (?:passed in|failed in \S+: (.*))", line):
                histories.append((result[1], result[2], time.monotonic() - began))
    if not histories:
        sys.exit(f"{binary} ran no history:\n{output}")
    return histories


def is_found(binary: str, bug: str) -> bool:
    """Whether a random seed fails in time with the bug, and passes without it."""
    histories = simulate(binary, {SWITCH: bug, "HOLDFAST_MINUTES": str(HUNT_MINUTES)})
    for seed, message, seconds in histories:
        if message is None:
            continue
        replay = {SWITCH: "", "HOLDFAST_SEED": seed, "HOLDFAST_MINUTES": "0", "HOLDFAST_SIM_COUNT": ""}
        _, failure, _ = simulate(binary, replay)[0]
        if failure is not None:
            print(f"seed {seed} also fails without {bug}: {failure}", flush=True)
            continue
        is_in_time = seconds <= HUNT_MINUTES * 60
        print(f"{'found' if is_in_time else 'LATE':7} {bug}: seed {seed} within {seconds:.0f} s: {message}", flush=True)
        return is_in_time
    print(f"MISSED  {bug}: {len(histories)} histories in {seconds:.0f} s", flush=True)
    return False


def hunt(binaries: str, bugs: list[str]) -> None:
    binary = next(path for path in binaries.split(os.pathsep) if Path(path).name.startswith("node-"))
    found = sum(is_found(binary, bug) for bug in bugs)
    print(f"{found} of {len(bugs)} planted bugs are found")
    sys.exit(found < HUNT_SHARE * len(bugs))


match sys.argv[1:]:
    case ["check"]:
        planted()
    case ["check-ci"]:
        check_ci(sys.stdin.read().splitlines())
    case ["build", *bugs] if set(bugs) <= set(BUGS):
        # Without the rest of the workspace, dependencies have other features and are compiled once more.
        build("dev", "--workspace", {BUGS[name].get("target", "lib") for name in bugs or BUGS})
    case ["build-simulator"]:
        build("simulation", "--package=node", {"lib"})
    case ["judge", binary, *bugs] if set(bugs) <= set(BUGS):
        judge(binary, bugs or list(BUGS))
    case ["hunt", binary, *bugs] if set(bugs) <= set(BUGS | SIMULATED):
        hunt(binary, bugs or list(SIMULATED))
    case _:
        sys.exit(__doc__)
