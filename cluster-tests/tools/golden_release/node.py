"""Runs a release's node, and records its responses."""

import base64
import hashlib
import hmac
import http.client
import json
import re
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

ROOT_KEY = ("TESTTESTTESTTESTTEST", "a-secret-of-the-tests-0123456789abcdefgh")
FAR_FUTURE = "2120-01-01T00:00:00Z"
# Queued events belong to a URL, so it is fixed. No other test uses this loopback address.
WEBHOOK = "127.72.70.1:9931"
# Backend paths are stored in the cluster settings. Below this one, they are valid wherever the archive is unpacked.
HERE = "/proc/self/cwd"
STORED_HEADERS = re.compile(
    "etag|last-modified|content-type|cache-control|"
    "x-amz-(meta|checksum|object-lock|server-side|version|delete|tagging|storage|mp|replication|website).*"
)


@dataclass
class Request:
    method: str
    target: str
    body: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    key: tuple[str, str] = ROOT_KEY
    # `None` accepts any status.
    status: int | None = 200


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: str

    def elements(self) -> dict[str, list[str]]:
        """Returns the texts of the XML leaf elements, by name."""
        found: dict[str, list[str]] = {}
        for name, text in re.findall(r"<(\w+)>([^<]*)</\1>", self.body):
            found.setdefault(name, []).append(text)
        return found


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def digest(algorithm: str, text: str) -> str:
    return b64(hashlib.new(algorithm, text.encode()).digest())


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited a minute for {what}")
        time.sleep(0.1)


def select(value: Any, fields: list[str]) -> Any:
    """Keeps only these fields, at every depth."""
    if isinstance(value, list):
        return [select(item, fields) for item in value]
    if isinstance(value, dict):
        return {name: select(item, fields) for name, item in value.items() if name in fields}
    return value


class Node:
    """A node in a directory, and the requests to record once all data is written."""

    def __init__(self, binary: Path, directory: Path) -> None:
        self.directory = directory
        self.binary = binary
        self.checks: list[Request] = []
        # Admin commands, and their fields that depend on neither the date, a restart nor the write after the backup.
        self.admin_checks: dict[str, str] = {}
        # The other fields of `Expected` in golden_releases.rs.
        self.expected: dict[str, Any] = {}
        self.environment = {"AWS_EC2_METADATA_DISABLED": "true"}
        with ExitStack() as listeners:
            for name in ("S3_ADDR", "PEER_ADDR", "ADMIN_ADDR", "WEBSITE_ADDR"):
                listener = listeners.enter_context(socket.create_server(("127.0.0.1", 0)))
                self.environment[name] = f"127.0.0.1:{listener.getsockname()[1]}"

    def run(self, arguments: str, status: int | None = 0) -> str:
        command = [str(self.binary), *arguments.split()]
        result = subprocess.run(
            command, cwd=self.directory, env=self.environment, capture_output=True, text=True, timeout=120, check=False
        )
        assert status in (None, result.returncode), result
        return result.stdout

    def admin(self, arguments: str, status: int | None = 0) -> Any:
        return json.loads(self.run(f"admin --data-dir data --json {arguments}", status) or "null")

    def configure(self, config: dict[str, Any]) -> None:
        (self.directory / "holdfast.yaml").write_text(json.dumps(config, indent=1))

    @contextmanager
    def serving(self, config: dict[str, Any]) -> Iterator[subprocess.Popen[bytes]]:
        self.configure(config)
        command = [str(self.binary), "serve", "--config", "holdfast.yaml"]
        with subprocess.Popen(command, cwd=self.directory, env=self.environment) as process:
            try:
                wait_until("readiness", lambda: process.poll() is not None or self.is_ready())
                yield process
            finally:
                process.kill()

    def is_ready(self) -> bool:
        try:
            return self.exchange("GET", "/health/ready", "", {}).status == 200
        except ConnectionError:
            return False

    def exchange(self, method: str, target: str, body: str, headers: dict[str, str]) -> Response:
        connection = http.client.HTTPConnection(self.environment["S3_ADDR"], timeout=60)
        connection.request(method, target, body, headers)
        with connection.getresponse() as response:
            received = {name.lower(): value for name, value in response.getheaders()}
            return Response(response.status, received, response.read().decode())

    def send(self, request: Request) -> Response:
        """Signs a request with Signature Version 4, sends it and checks its status."""
        path, _, query = request.target.partition("?")
        query = urlencode(sorted(parse_qsl(query, keep_blank_values=True)), quote_via=quote)
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        payload = sha256(request.body)
        headers = {"host": self.environment["S3_ADDR"], "x-amz-date": now, "x-amz-content-sha256": payload}
        headers = dict(sorted((headers | request.headers).items()))
        names = ";".join(headers)
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
        canonical = f"{request.method}\n{path}\n{query}\n{lines}\n{names}\n{payload}"
        scope = f"{now[:8]}/us-east-1/s3/aws4_request"
        key_id, secret = request.key
        signature = f"AWS4{secret}".encode()
        for text in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{sha256(canonical)}"]:
            signature = hmac.digest(signature, text.encode(), "sha256")
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        )
        response = self.exchange(request.method, request.target, request.body, headers)
        assert request.status in (None, response.status), (request, response)
        return response

    def put(self, target: str, body: str = "", headers: dict[str, str] | None = None) -> Response:
        return self.send(Request("PUT", target, body, {"content-md5": digest("md5", body), **(headers or {})}))

    def delete(self, target: str) -> None:
        self.send(Request("DELETE", target, status=204))

    def create_key(self, arguments: str) -> tuple[str, str]:
        created = self.admin(f"access-keys {arguments}")
        return created["access_key_id"], created["secret_access_key"]

    def check_get(self, *targets: str) -> None:
        self.checks += [Request("GET", target) for target in targets]

    def record(self, request: Request) -> dict[str, Any]:
        response = self.send(request)
        expected: dict[str, Any] = {"headers": {}, "elements": {}, "sha256": None}
        if response.status >= 400:
            expected["elements"] = {"Code": response.elements()["Code"]}
        elif response.headers.get("content-type") == "application/xml":
            expected["elements"] = response.elements()
        else:
            expected["headers"] = {
                name: text for name, text in response.headers.items() if STORED_HEADERS.fullmatch(name)
            }
            expected["sha256"] = sha256(response.body)
        return asdict(request) | {"response": expected}

    def record_all(self) -> dict[str, Any]:
        s3 = [self.record(request) for request in self.checks]
        time.sleep(2)  # Several usage reports and garbage collections.
        admin = {command: select(self.admin(command), names.split()) for command, names in self.admin_checks.items()}
        return self.expected | {"s3": s3, "admin": admin}
