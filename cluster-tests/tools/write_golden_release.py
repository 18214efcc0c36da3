"""Writes the stored-data fixture of a release, for cluster-tests/tests/one_node/golden_releases.rs.

usage: write_golden_release.py BINARY VERSION

VERSION.tar.gz holds a killed node's config file, keys, data directory, backends and backups. VERSION.json holds requests
and what that release responded to them. Before running this for a new release, add the features of its level.
"""

import base64
import hashlib
import hmac
import http.client
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode

FIXTURES = Path(__file__).resolve().parent.parent / "golden/releases"
ROOT_KEY = ("TESTTESTTESTTESTTEST", "a-secret-of-the-tests-0123456789abcdefgh")
FAR_FUTURE = "2120-01-01T00:00:00Z"
# Queued events belong to a URL, so it is fixed. No other test uses this loopback address.
WEBHOOK = "127.72.70.1:9931"
# Backend paths are stored in the cluster settings. Through /proc/self/cwd they are valid wherever the archive is unpacked.
CONFIG = """\
node_name: node-1
data_dir: /proc/self/cwd/data
server: {listen_addr: "${S3_ADDR}"}
cluster:
  peer_addr: "${PEER_ADDR}"
  admin_addr: "${ADMIN_ADDR}"
  peers: [{name: node-1, addr: "${PEER_ADDR}"}]
  secret_file: /proc/self/cwd/cluster.secret
  tls:
    ca_file: /proc/self/cwd/pki/ca.crt
    cert_file: /proc/self/cwd/pki/node-1.crt
    key_file: /proc/self/cwd/pki/node-1.key
encryption: {enabled: true, %(master_keys)s}
backends:
  - name: disk
    type: fs
    path: /proc/self/cwd/backend
    api_request_limit: 1000000
    egress_byte_limit: 1GiB
    request_limits: [{name: class_a, limit: 500000}]
    price: {storage_gb: 0.02, class_a_million: 5}
  - {name: node-disk, type: node, node: node-1, path: /proc/self/cwd/node-disk}
  - {name: cordoned, type: fs, path: /proc/self/cwd/cordoned}
buckets:
  - {name: placed, replication_factor: 2, backends: [node-disk, cordoned], quota_bytes: 1KiB}
users:
  - {name: root, access_key_id: %(key_id)s, secret_access_key: %(secret)s, allowed_buckets: ["*"]}
remotes:
  - {name: source, path: /proc/self/cwd/source}
  - {name: export, path: /proc/self/cwd/export}
notifications:
  endpoints: [{url: "http://%(webhook)s/", events: ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"], prefix: events/}]
ui: {enabled: true}
rate_limit: {trusted_proxies: [127.0.0.1]}
logging: {level: warn}
integrity: {enabled: true}
rebalance: {enabled: true, threshold: 1}
backup: {enabled: true, log_interval: 1s}
usage_flush: {interval: 200ms}
garbage: {min_age: 0s, backup_hold: 0s, interval: 100ms}
sessions: {second_sweep_after: 1ms}
"""
DIRECTORIES = ["backend", "node-disk", "cordoned", "source", "export"]
ARCHIVED = [
    *DIRECTORIES,
    "data",
    "early-state",
    "manual.backup",
    "holdfast.yaml",
    "master.key",
    "old.key",
    "cluster.secret",
]
STORED_HEADERS = re.compile(
    "etag|last-modified|content-type|cache-control|"
    "x-amz-(meta|checksum|object-lock|server-side|version|delete|tagging|storage|mp).*"
)
BUCKET_DOCUMENTS = {
    "tagging": "<Tagging><TagSet><Tag><Key>team</Key><Value>storage</Value></Tag></TagSet></Tagging>",
    "cors": "<CORSConfiguration><CORSRule><AllowedOrigin>https://example.com</AllowedOrigin>"
    "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>",
    "lifecycle": "<LifecycleConfiguration><Rule><ID>tmp</ID><Filter><Prefix>tmp/</Prefix></Filter>"
    "<Status>Enabled</Status><Expiration><Days>7</Days></Expiration></Rule></LifecycleConfiguration>",
    "ownershipControls": "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>"
    "</OwnershipControls>",
    "publicAccessBlock": "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
    "</PublicAccessBlockConfiguration>",
    "encryption": "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>"
    "<SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
    "</ServerSideEncryptionConfiguration>",
    "policy": '{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:GetObject",'
    '"Resource":"arn:aws:s3:::documents/denied"}]}',
}
# Hashes of the empty input, because the standard library has no xxHash.
EMPTY_XXHASHES = {
    "xxhash64": "ef46db3751d8e999",
    "xxhash3": "2d06800538d394c2",
    "xxhash128": "99aa06d3014798d86001c324468d497f",
}


@dataclass
class Request:
    method: str
    target: str
    body: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    key: tuple[str, str] = ROOT_KEY
    status: int = 200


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


class Node:
    """A node in the current directory, and the requests to record once all data is written."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.checks: list[Request] = []
        self.environment = {}
        with ExitStack() as listeners:
            for name in ("S3_ADDR", "PEER_ADDR", "ADMIN_ADDR"):
                listener = listeners.enter_context(socket.create_server(("127.0.0.1", 0)))
                self.environment[name] = f"127.0.0.1:{listener.getsockname()[1]}"

    def run(self, arguments: str) -> str:
        return subprocess.check_output([self.binary, *arguments.split()], env=self.environment, text=True, timeout=120)

    def admin(self, arguments: str) -> Any:
        return json.loads(self.run(f"admin --data-dir data --json {arguments}") or "null")

    @contextmanager
    def serving(self) -> Iterator[subprocess.Popen[bytes]]:
        with subprocess.Popen([self.binary, "serve", "--config", "holdfast.yaml"], env=self.environment) as process:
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
        assert response.status == request.status, (request, response)
        return response

    def put(self, target: str, body: str = "", headers: dict[str, str] | None = None) -> Response:
        return self.send(Request("PUT", target, body, {"content-md5": digest("md5", body), **(headers or {})}))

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


def configure(master_keys: str) -> None:
    values = {"master_keys": master_keys, "key_id": ROOT_KEY[0], "secret": ROOT_KEY[1], "webhook": WEBHOOK}
    Path("holdfast.yaml").write_text(CONFIG % values)


def write_objects(node: Node) -> None:
    node.put("/objects")
    node.put("/objects/two-chunks", "0123456789" * 6600)
    attributes = {"x-amz-tagging": "a=1&b=2", "x-amz-meta-note": "kept", "x-amz-storage-class": "STANDARD_IA"}
    node.put("/objects/tagged", "tagged", attributes | {"content-type": "text/plain", "cache-control": "no-cache"})
    node.put("/objects/copy", headers={"x-amz-copy-source": "/objects/tagged"})
    node.check_get("/objects?list-type=2", "/objects/two-chunks", "/objects/copy")
    node.check_get("/objects/tagged", "/objects/tagged?tagging")

    checksums = [(name, name, digest(name, name)) for name in ("sha512", "md5")]
    checksums += [(name, "", b64(bytes.fromhex(value))) for name, value in EMPTY_XXHASHES.items()]
    for name, body, checksum in checksums:
        node.put(f"/objects/{name}", body, {f"x-amz-checksum-{name}": checksum})
        node.checks.append(Request("GET", f"/objects/{name}", headers={"x-amz-checksum-mode": "ENABLED"}))

    customer_key = "k" * 32
    sse_c = {
        "x-forwarded-proto": "https",
        "x-amz-server-side-encryption-customer-algorithm": "AES256",
        "x-amz-server-side-encryption-customer-key": b64(customer_key.encode()),
        "x-amz-server-side-encryption-customer-key-md5": digest("md5", customer_key),
    }
    node.put("/objects/sse-c", "under a customer key", sse_c)
    node.checks += [Request("GET", "/objects/sse-c", headers=sse_c), Request("GET", "/objects/sse-c", status=400)]


def write_documents(node: Node) -> None:
    node.put("/documents")
    for name, document in BUCKET_DOCUMENTS.items():
        status = 204 if name in ("policy", "tagging") else 200
        node.send(
            Request("PUT", f"/documents?{name}", document, {"content-md5": digest("md5", document)}, status=status)
        )
        node.check_get(f"/documents?{name}")
    node.put("/documents?acl", headers={"x-amz-acl": "authenticated-read"})
    node.put("/documents/public", "public", {"x-amz-acl": "public-read"})
    node.put("/documents/denied", "denied")
    node.check_get("/documents?acl", "/documents/public?acl")
    node.checks.append(Request("GET", "/documents/denied", status=403))


def write_locked_versions(node: Node) -> None:
    node.put("/locked", headers={"x-amz-bucket-object-lock-enabled": "true"})
    retention = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": FAR_FUTURE}
    for body, lock in (("retained", retention), ("held", {"x-amz-object-lock-legal-hold": "ON"})):
        version = node.put("/locked/key", body, lock).headers["x-amz-version-id"]
        target = f"/locked/key?versionId={version}"
        node.checks += [Request("DELETE", target, status=403), Request("GET", target)]
    node.send(Request("DELETE", "/locked/key", status=204))
    node.put(
        "/locked?object-lock",
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
        "<Mode>GOVERNANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>",
    )
    node.check_get("/locked?object-lock", "/locked?versioning", "/locked?versions")
    node.checks.append(Request("GET", "/locked/key", status=404))


def write_users(node: Node) -> None:
    def create_key(arguments: str) -> tuple[str, str]:
        created = node.admin(f"access-keys {arguments}")
        return created["access_key_id"], created["secret_access_key"]

    node.admin("users create ann --buckets objects --create-buckets --role viewer --quota 1KiB --request-rate 500")
    replaced = create_key("create ann")
    full = create_key(f"rotate {replaced[0]}")
    scoped = create_key(f"create ann --allow read --scope objects/tag --expires {FAR_FUTURE}")
    disabled = create_key("create ann")
    node.admin(f"access-keys disable {disabled[0]}")
    node.send(Request("PUT", "/owned", key=full))
    node.send(Request("PUT", "/owned/key", "a" * 600, key=full))
    node.checks += [
        Request("GET", "/owned/key", key=full),
        Request("PUT", "/owned/over-quota", "b" * 600, key=full, status=507),
        Request("GET", "/documents/public", key=full),
        Request("GET", "/placed/key", key=full, status=403),
        Request("GET", "/objects/tagged", key=scoped),
        Request("GET", "/objects/copy", key=scoped, status=403),
        Request("DELETE", "/objects/tagged", key=scoped, status=403),
        Request("GET", "/objects/tagged", key=disabled, status=403),
        Request("GET", "/objects/tagged", key=replaced, status=403),
    ]

    # A console logout is stored too. Its session soon expires, so the test only has to decode it.
    form = urlencode({"access_key": full[0], "secret_key": full[1]})
    login = node.exchange("POST", "/ui/login", form, {"content-type": "application/x-www-form-urlencoded"})
    cookie = {"cookie": login.headers["set-cookie"].partition(";")[0]}
    token = re.findall(r'csrf[^=]*="([^"]+)"', node.exchange("GET", "/ui/", "", cookie).body)[0]
    assert node.exchange("POST", "/ui/logout", "", cookie | {"x-csrf-token": token}).status == 200


def write_placement(node: Node) -> None:
    node.put("/placed/key", "a" * 600)
    node.admin("backends cordon cordoned")
    node.admin("jobs run scrub")
    node.checks += [Request("GET", "/placed/key"), Request("PUT", "/placed/over-quota", "b" * 600, status=507)]


def write_transfers(node: Node) -> None:
    original = Path("backend/originals/imported")
    original.parent.mkdir()
    original.write_text("imported in place")
    # An original is recognized by its modification time, of which tar keeps only whole seconds.
    os.utime(original, (1_700_000_000, 1_700_000_000))
    Path("source/migrated").write_text("migrated")
    node.put("/transfers")
    node.admin("import disk --bucket transfers --prefix originals/ --strip-prefix")
    node.admin("migrate source --bucket transfers")
    node.admin("export transfers --to export")
    node.check_get("/transfers/imported", "/transfers/migrated", "/transfers?list-type=2")


def queue_events(node: Node) -> list[str]:
    node.admin("jobs pause notify")
    node.put("/objects/events/key", "event")
    node.send(Request("DELETE", "/objects/events/key", status=204))
    return ["s3:ObjectCreated:Put events/key", "s3:ObjectRemoved:Delete events/key"]


def open_upload(node: Node) -> str:
    node.put("/uploads")
    upload = node.send(Request("POST", "/uploads/open?uploads")).elements()["UploadId"][0]
    node.put(f"/uploads/open?partNumber=1&uploadId={upload}", "a part")
    node.check_get("/uploads?uploads", f"/uploads/open?uploadId={upload}")
    return upload


def select(value: Any, fields: list[str]) -> Any:
    """Keeps only these fields, at every depth."""
    if isinstance(value, list):
        return [select(item, fields) for item in value]
    if isinstance(value, dict):
        return {name: select(item, fields) for name, item in value.items() if name in fields}
    return value


def record_admin(node: Node) -> dict[str, Any]:
    """Records the fields that depend on neither the date, a restart nor the write after the manual backup."""
    month = time.strftime("%Y-%m", time.gmtime())
    fields = {
        "users list": "name disabled role buckets create_buckets request_rate quota_bytes created_ms "
        "keys id status actions scopes expires_ms",
        "keys list": "master_keys version id state bucket_keys buckets bucket created_ms stale_data_keys",
        "backends list": "name id kind state",
        "buckets list": "name owner versioning created_ms",
        "transfers": "bucket id kind store prefix state committed listed_objects copied_bytes left_bytes original_bytes",
        "object stat placed key": "blobs id crc64 replicas backend state",
        "object stat objects tagged": "blobs id suite key_version",
        "settings show": "settings buckets backends name replication_factor quota_bytes price storage_gb "
        "integrity rebalance enabled",
        f"usage --month {month}": "name client get egress_bytes budgets limit",
        f"usage --month {month} --by bucket": "name traffic get list delete egress_bytes",
        f"usage --month {month} --by user": "name traffic get list delete egress_bytes",
    }
    return {command: select(node.admin(command), names.split()) for command, names in fields.items()}


def populate(node: Node) -> dict[str, Any]:
    for name in DIRECTORIES:
        Path(name).mkdir()
    for name in ("old.key", "master.key", "cluster.secret"):
        Path(name).write_bytes(os.urandom(32))
    node.run("pki init --dir pki")
    node.run("pki issue node-1 --dir pki")

    configure("master_key_file: /proc/self/cwd/old.key")
    with node.serving() as process:
        process.terminate()
        process.wait(60)
    # With this state in place of the final one, a node has to replay all of the following from its Raft log.
    shutil.copytree("data/state", "early-state")
    with node.serving():
        write_objects(node)

    configure('master_key_file: /proc/self/cwd/master.key, previous_keys: ["file:/proc/self/cwd/old.key"]')
    with node.serving():
        wait_until("the master key rotation", lambda: "retired" in node.run("admin --data-dir data keys list"))
        node.admin("keys rotate objects")
        node.put("/objects/rotated", "under the second bucket key")
        node.check_get("/objects/rotated")
        write_documents(node)
        write_locked_versions(node)
        write_users(node)
        write_placement(node)
        write_transfers(node)
        expected: dict[str, Any] = {"webhook": WEBHOOK, "events": queue_events(node), "upload": open_upload(node)}
        expected["s3"] = [node.record(request) for request in node.checks]
        time.sleep(2)  # Several usage reports and garbage collections.
        expected["admin"] = record_admin(node)
        node.admin("backup manual.backup")
        node.put("/uploads/after-backup", "after the manual backup")
        time.sleep(5)  # Several times backup.log_interval.
    return expected


def anonymize(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Drops the owner, and RocksDB's diagnostic logs, which describe the machine."""
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return None if Path(member.name).name.startswith("LOG") else member


def main(binary: str, version: str) -> None:
    archive = FIXTURES / f"{version}.tar.gz"
    if archive.exists():
        sys.exit(f"{archive} exists; a release's fixture must not change")
    node = Node(Path(binary).resolve())
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        umask = os.umask(0o077)
        expected = populate(node)
        os.umask(umask)
        with tarfile.open(archive, "w:gz", format=tarfile.GNU_FORMAT) as tar:
            for name in ARCHIVED:
                tar.add(name, filter=anonymize)
    (FIXTURES / f"{version}.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
