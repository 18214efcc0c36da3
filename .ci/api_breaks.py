"""Compares two directories of rustdoc JSON, and fails on API breaks.

usage: api_breaks.py CARGO_SEMVER_CHECKS BASELINE CURRENT
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from api_exports import DOC_HIDDEN, exports, inline_reexports, public_items

LINT_FAILURE_EXIT_CODE = 100


@dataclass(frozen=True, order=True)
class Break:
    lint: str
    message: str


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


def constant_types(crate: Any) -> Iterator[tuple[str, Any]]:
    """Yields the public path and the type of each constant, including associated ones."""
    for path, item_id in exports(crate):
        inner = crate["index"].get(item_id, {}).get("inner", {})
        if constant := inner.get("constant"):
            yield path, constant["type"]
        elif owner := inner.get("struct") or inner.get("enum") or inner.get("union"):
            for impl_id in owner["impls"]:
                for item in public_items(crate, crate["index"][str(impl_id)]["inner"]["impl"]["items"]):
                    if constant := item["inner"].get("assoc_const"):
                        yield f"{path}::{item['name']}", constant["type"]


def array_lengths(crate: Any) -> dict[str, str]:
    """Returns the length of each public array constant, such as `port::Operation::ALL`."""
    return {path: declared["array"]["len"] for path, declared in constant_types(crate) if "array" in declared}


def other_breaks(old: Any, new: Any) -> Iterator[Break]:
    """Finds two kinds of break that cargo-semver-checks misses: it compares no types and reads one crate at a time."""
    lengths = array_lengths(new)
    for name, length in array_lengths(old).items():
        if lengths.get(name, length) != length:
            yield Break("array_length_changed", f"{name} has {lengths[name]} elements instead of {length}")
    paths = dict(exports(new))
    for path, item_id in exports(old):
        if item_id not in old["index"] and path not in paths:
            yield Break("reexport_missing", path)


def crate_breaks(tool: str, baseline: Path, current: Path, new_crates: Mapping[str, Path]) -> set[Break]:
    old = json.loads(baseline.read_bytes())
    if DOC_HIDDEN in old["index"][str(old["root"])]["attrs"]:
        return set()
    if not current.exists():
        return {Break("crate_missing", baseline.stem)}
    new = json.loads(current.read_bytes())
    inline_reexports(new, new_crates)
    with tempfile.TemporaryDirectory() as directory:
        inlined = Path(directory, current.name)
        inlined.write_text(json.dumps(new, separators=(",", ":")), encoding="utf-8")
        return {*semver_breaks(tool, baseline, inlined), *other_breaks(old, new)}


def main(tool: str, baselines: str, currents: str) -> None:
    files = sorted(Path(baselines).glob("*.json"))
    if not files:
        sys.exit(f"no rustdoc JSON in {baselines}")
    new_crates = {file.stem: file for file in Path(currents).glob("*.json") if not Path(baselines, file.name).exists()}
    errors = 0
    for baseline in files:
        print(f"checking {baseline.stem}", flush=True)
        for found in sorted(crate_breaks(tool, baseline, Path(currents, baseline.name), new_crates)):
            errors += 1
            print(f"  error: {found.lint}: {found.message}")
    if errors:
        sys.exit(f'API breaks: {errors}; see "Keep the Rust API" in CONTRIBUTING.md')


if __name__ == "__main__":
    main(*sys.argv[1:])
