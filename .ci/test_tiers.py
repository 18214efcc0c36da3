"""Reads test-tiers.toml.

test_tiers.py patterns TIER   prints the patterns of a tier
test_tiers.py in-ci           prints the tests that CI runs, and fails if a pattern matches no test

`in-ci` reads the output of `cargo test --no-run --message-format json`.
"""

import json
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

TIERS_FILE = Path(__file__).with_name("test-tiers.toml")
TIERS: dict[str, list[str]] = tomllib.loads(TIERS_FILE.read_text())


def listed(binary: str, *arguments: str) -> set[str]:
    lines = subprocess.check_output([binary, "--list", *arguments], text=True).splitlines()
    return {line.removesuffix(": test") for line in lines if line.endswith(": test")}


def built_tests() -> Iterator[str]:
    """Omits ignored tests, which no tier runs."""
    for message in map(json.loads, sys.stdin):
        if (binary := message.get("executable")) and message["profile"]["test"]:
            yield from sorted(listed(binary) - listed(binary, "--ignored"))


def is_in(tier: str, test: str) -> bool:
    return any(pattern in test for pattern in TIERS[tier])


def print_tests_in_ci() -> None:
    tests = list(built_tests())
    problems = [
        f"{TIERS_FILE}: `{pattern}` under `{tier}` matches no test; correct or remove it"
        for tier, patterns in TIERS.items()
        for pattern in patterns
        if not any(pattern in test for test in tests)
    ]
    print("\n".join(test for test in tests if is_in("guards", test) or not is_in("slow", test)))
    if problems:
        sys.exit("\n".join(problems))


def main() -> None:
    match sys.argv[1:]:
        case ["patterns", tier] if tier in TIERS:
            print(" ".join(TIERS[tier]))
        case ["in-ci"]:
            print_tests_in_ci()
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
