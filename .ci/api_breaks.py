"""Compares two directories of rustdoc JSON, and fails on API breaks.

usage: api_breaks.py CARGO_SEMVER_CHECKS BASELINE CURRENT MOVED_PATHS_TEST
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

LINT_FAILURE_EXIT_CODE = 100
# cargo-semver-checks reads one crate at a time, so it reports an item that moved to another crate as missing.
MISSING_ITEM = re.compile(r"(?:enum|function|macro|mod|struct|trait|union) (\w+(?:::\w+)+), previously in ")


@dataclass(frozen=True, order=True)
class Break:
    lint: str
    message: str

    def missing_path(self) -> str | None:
        """Returns the item's path if this break says that the path is gone."""
        found = MISSING_ITEM.match(self.message)
        return found[1] if found and self.lint.endswith("_missing") else None


def imported_paths(test: str) -> set[str]:
    """Returns the paths that a Rust file imports, one per line, as `use PATH as _;`."""
    return set(re.findall(r"^use ([\w:]+) as _;$", test, re.MULTILINE))


def semver_breaks(tool: str, baseline: Path, current: Path) -> Iterator[Break]:
    # Without a release type, the step from 0.2 to 0.3 would count as major and allow everything.
    command = [tool, "semver-checks", "--color=never", "--release-type=minor"]
    command += [f"--baseline-rustdoc={baseline}", f"--current-rustdoc={current}"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode == 0:
        return
    failures = re.findall(r"^--- failure (\w+):(.*?)(?=^--- |\Z)", result.stdout, re.MULTILINE | re.DOTALL)
    if result.returncode != LINT_FAILURE_EXIT_CODE or not failures:
        sys.exit(f"cargo-semver-checks failed on {current.stem}:\n{result.stdout}{result.stderr}")
    for lint, report in failures:
        messages = report.partition("Failed in:")[2].strip().splitlines()
        for message in messages or [report]:
            yield Break(lint, message.strip())


def array_lengths(crate: Any) -> dict[str, str]:
    """Returns the length of each public array constant, such as `Operation::ALL`."""
    lengths = {}
    for parent in crate["index"].values():
        if module := parent["inner"].get("module"):
            owner = parent["name"]
            members = module["items"]
        elif (block := parent["inner"].get("impl")) and "resolved_path" in block["for"]:
            owner = block["for"]["resolved_path"]["path"].split("::")[-1]
            members = block["items"]
        else:
            continue
        for item in public_items(crate, members):
            constant = item["inner"].get("assoc_const") or item["inner"].get("constant")
            if constant and "array" in constant["type"]:
                lengths[f"{owner}::{item['name']}"] = constant["type"]["array"]["len"]
    return lengths


def public_items(crate: Any, ids: list[int]) -> Iterator[Any]:
    items = (crate["index"].get(str(item_id)) for item_id in ids)
    return (item for item in items if item and item["visibility"] == "public")


def exports(crate: Any, module: Any) -> Iterator[tuple[str, bool]]:
    """Yields each public path below a module, and whether it is a re-export from another crate."""
    for item in public_items(crate, module["inner"]["module"]["items"]):
        if use := item["inner"].get("use"):
            yield use["name"], str(use["id"]) not in crate["index"]
        else:
            yield item["name"], False
        if "module" in item["inner"]:
            yield from ((f"{item['name']}::{path}", is_foreign) for path, is_foreign in exports(crate, item))


def other_breaks(baseline: Path, current: Path) -> Iterator[Break]:
    """Finds two kinds of break that cargo-semver-checks misses: it compares no types and reads one crate at a time."""
    old = json.loads(baseline.read_bytes())
    new = json.loads(current.read_bytes())
    lengths = array_lengths(new)
    for name, length in array_lengths(old).items():
        if lengths.get(name, length) != length:
            yield Break("array_length_changed", f"{name} has {lengths[name]} elements instead of {length}")
    paths = dict(exports(new, new["index"][str(new["root"])]))
    for path, is_foreign in exports(old, old["index"][str(old["root"])]):
        if is_foreign and path not in paths:
            yield Break("reexport_missing", path)


def main(tool: str, baselines: str, currents: str, test: str) -> None:
    moved = imported_paths(Path(test).read_text(encoding="utf-8"))
    files = sorted(Path(baselines).glob("*.json"))
    if not files:
        sys.exit(f"no rustdoc JSON in {baselines}")
    errors = 0
    for baseline in files:
        print(f"checking {baseline.stem}", flush=True)
        current = Path(currents, baseline.name)
        if current.exists():
            breaks = {*semver_breaks(tool, baseline, current), *other_breaks(baseline, current)}
        else:
            breaks = {Break("crate_missing", baseline.stem)}
        for found in sorted(breaks):
            path = found.missing_path()
            if path in moved:
                print(f"  moved: {path}")
                continue
            errors += 1
            print(f"  error: {found.lint}: {found.message}")
            if path:
                print(f"    if it has only moved, add `use {path} as _;` to {test}")
    if errors:
        sys.exit(f'API breaks: {errors}; see "Keep the Rust API" in CONTRIBUTING.md')


if __name__ == "__main__":
    main(*sys.argv[1:])
