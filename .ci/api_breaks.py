"""Compares a directory of rustdoc JSON with that of each baseline, and fails on API breaks.

usage: api_breaks.py CARGO_SEMVER_CHECKS BASELINE... CURRENT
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


def crates_in(directory: Path) -> dict[str, Path]:
    crates = {file.stem: file for file in sorted(directory.glob("*.json"))}
    if not crates:
        sys.exit(f"no rustdoc JSON in {directory}")
    return crates


def is_hidden(file: Path) -> bool:
    crate = json.loads(file.read_bytes())
    return DOC_HIDDEN in crate["index"][str(crate["root"])]["attrs"]


def load(name: str, crates: Mapping[str, Path], checked: set[str]) -> Any:
    """Reads a crate, and inlines its re-exports from the crates that are not checked on their own."""
    crate = json.loads(crates[name].read_bytes())
    inline_reexports(crate, {other: file for other, file in crates.items() if other not in checked})
    return crate


def crate_breaks(tool: str, name: str, old: Any, new: Any) -> set[Break]:
    with tempfile.TemporaryDirectory() as directory:
        baseline = Path(directory, f"{name}-baseline.json")
        current = Path(directory, f"{name}.json")
        for file, crate in ((baseline, old), (current, new)):
            file.write_text(json.dumps(crate, separators=(",", ":")), encoding="utf-8")
        return {*semver_breaks(tool, baseline, current), *other_breaks(old, new)}


def workspace_breaks(tool: str, baseline: Path, current: Path) -> Iterator[Break]:
    old_crates = crates_in(baseline)
    new_crates = crates_in(current)
    # The items of a hidden or later crate are released only where one of these re-exports them.
    checked = {name for name, file in old_crates.items() if not is_hidden(file)}
    for name in sorted(checked):
        print(f"checking {name} against {baseline.name[:8]}", flush=True)
        if name not in new_crates:
            yield Break("crate_missing", name)
            continue
        old = load(name, old_crates, checked)
        new = load(name, new_crates, checked)
        yield from sorted(crate_breaks(tool, name, old, new))


def main(tool: str, *directories: str) -> None:
    *baselines, current = map(Path, directories)
    if not baselines:
        sys.exit(__doc__)
    errors = 0
    for baseline in baselines:
        for found in workspace_breaks(tool, baseline, current):
            errors += 1
            print(f"  error: {found.lint}: {found.message}")
    if errors:
        sys.exit(f'API breaks: {errors}; see "Keep the Rust API" in CONTRIBUTING.md')


if __name__ == "__main__":
    main(*sys.argv[1:])
