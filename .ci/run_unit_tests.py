"""Runs the unit tests of some crates in one process per crate.

usage: cargo test --no-run --message-format json | run_unit_tests.py CRATE... -- TEST_ARGUMENT...
"""

import json
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PROCESSES = 2
# Many tests wait for timers, so two cores serve more than two tests.
THREADS_PER_PROCESS = 3
TIMEOUT_SECONDS = 480


def run(crate: str, command: list[str], folder: Path) -> bool:
    """Prints the summary of a run that passed, and all output of any other."""
    # A pipe would stay open while a child of a killed test lives.
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        try:
            status = subprocess.call(command, cwd=folder, stdout=log, stderr=log, timeout=TIMEOUT_SECONDS)
            failure = f"exit status {status}" if status else None
        except subprocess.TimeoutExpired:
            failure = f"killed after {TIMEOUT_SECONDS} s"
        log.seek(0)
        lines = [line for line in log.read().splitlines() if line and not line.endswith(" ... ok")]
    if failure:
        print("\n".join([*lines, f"{crate}: FAILED, {failure}"]), flush=True)
    else:
        print(f"{crate}: {lines[-1]}", flush=True)
    return failure is None


def main() -> None:
    separator = sys.argv.index("--")
    crates = sys.argv[1:separator]
    arguments = [f"--test-threads={THREADS_PER_PROCESS}", *sys.argv[separator + 1 :]]
    commands = {}
    for message in map(json.loads, sys.stdin):
        if message.get("executable") and "lib" in message["target"]["kind"]:
            crate = message["target"]["name"].replace("_", "-")
            commands[crate] = ([message["executable"], *arguments], Path(message["manifest_path"]).parent)
    if missing := [crate for crate in crates if crate not in commands]:
        sys.exit(f"cargo built no unit tests for {', '.join(missing)}")
    with ThreadPoolExecutor(PROCESSES) as pool:
        results = list(pool.map(lambda crate: run(crate, *commands[crate]), crates))
    if failed := [crate for crate, passed in zip(crates, results) if not passed]:
        sys.exit(f"unit tests failed in {', '.join(failed)}")


if __name__ == "__main__":
    main()
