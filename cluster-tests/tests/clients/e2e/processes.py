"""Runs servers on loopback for the duration of a test."""

import contextlib
import os
import random
import shutil
import socket
import subprocess
import time

import pytest

LIMIT_SECONDS = 90


def eventually(probe, what):
    """Polls until `probe` returns something true, and returns that."""
    deadline = time.monotonic() + LIMIT_SECONDS
    while not (result := probe()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)
    return result


def free_port(offsets=(0,)):
    """A port that is free at each offset. It is above Linux's ephemeral range, so no outgoing connection takes it."""
    def attempt():
        port = random.randrange(61_000, 65_000)
        with contextlib.suppress(OSError):
            for offset in offsets:
                socket.create_server(("127.0.0.1", port + offset)).close()
            return port

    return eventually(attempt, "a free port")


def missing(name):
    """Skips the test for lack of a program, under the same rules as the Rust tests."""
    reason = f"{name} is not installed"
    assert "HOLDFAST_REQUIRE_CLIENTS" not in os.environ, reason
    if report := os.environ.get("HOLDFAST_SKIP_REPORT"):
        with open(report, "a") as file:
            print(f"{os.environ['PYTEST_CURRENT_TEST']}: {reason}", file=file)
    pytest.skip(reason)


def program(name):
    return shutil.which(name) or missing(name)


def succeed(command, timeout=LIMIT_SECONDS, **options):
    """Runs a command to its end and returns its standard output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False, **options)
    assert done.returncode == 0, f"{command} exited with {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def serving(command, log, ready, **options):
    """Runs a server, and enters once its output contains `ready`."""
    with log.open("w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)
    try:
        eventually(lambda: ready in log.read_text() or process.poll() is not None, f"{ready!r} in {log}")
        assert process.poll() is None, log.read_text()
        yield process
    finally:
        process.terminate()
        try:
            process.wait(LIMIT_SECONDS)
        finally:
            process.kill()
