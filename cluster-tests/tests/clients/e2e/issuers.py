"""OIDC issuers on loopback: oidc-provider for people, Vault for workloads, and a mock for unusual claims and keys."""

import base64
import contextlib
import json
import secrets
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode
from urllib.request import Request, urlopen

from browser import expect
from cluster import Key, unique
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from processes import LIMIT_SECONDS, free_port, missing, program, serving


class LoginProvider:
    def __init__(self, cluster):
        self.cluster = cluster

    def role(self, group, buckets=(), admin_role=None, options=()):
        """Adds a role for the members of `group`, under the same name."""
        rights = [f"--buckets={bucket}" for bucket in buckets]
        if admin_role:
            rights.append(f"--admin-role={admin_role}")
        self.cluster.admin("roles", "add", group, "--issuer=company", f"--claim=groups={group}", *rights, *options)

    def authenticate(self, visitor, name, groups=(), path=""):
        """Opens `path`, and logs in at the provider up to its consent page."""
        visitor.open(path)
        visitor.page.get_by_role("link", name="Log in with company").click()
        visitor.page.locator("[name=login]").fill("+".join([name, *groups]))
        visitor.page.locator("[name=password]").fill("any")
        visitor.page.get_by_role("button", name="Sign-in").click()
        consent = visitor.page.get_by_role("button", name="Continue")
        expect(consent).to_be_visible()
        return consent

    def sign_on(self, visitor, name, groups=(), path=""):
        self.authenticate(visitor, name, groups, path).click()
        expect(visitor.page.get_by_role("button", name="Log out")).to_be_visible()
        visitor.page.wait_for_load_state()
        return visitor


@contextlib.contextmanager
def login_provider(cluster):
    """Runs the issuer `company`. Its host name differs from the console's, so the browser applies SameSite rules."""
    module = Path(f"{sys.prefix}-oidc/node_modules/oidc-provider/lib/index.js")
    if not module.exists():
        missing("oidc-provider")
    port = free_port()
    secret = cluster.folder / "client-secret"
    secret.touch(0o600)
    secret.write_text(secrets.token_hex(20))
    callbacks = [cluster.console_url(node) + "callback" for node in cluster.nodes]
    command = [program("node"), Path(__file__).with_name("provider.mjs"), module, str(port), secret.read_text()]
    with serving(command + callbacks, cluster.folder / "provider.log", "listening"):
        cluster.admin("issuers", "add", "company", f"--url=http://localhost:{port}", "--client-id=holdfast",
                      f"--client-secret-file={secret}")
        yield LoginProvider(cluster)


class Vault:
    """Issues identity tokens for one entity."""

    def __init__(self):
        self.address = f"127.0.0.1:{free_port([0, 1])}"
        self.url = f"http://{self.address}/v1/identity/oidc"
        self.root_token = secrets.token_hex(20)

    @contextlib.contextmanager
    def running(self, folder):
        command = [program("vault"), "server", "-dev", "-dev-no-store-token", f"-dev-listen-address={self.address}",
                   f"-dev-root-token-id={self.root_token}"]
        environment = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
        with serving(command, folder / "vault.log", "Root Token", env=environment):
            self.call("sys/policy/job", {"policy": 'path "identity/oidc/token/*" { capabilities = ["read"] }'})
            self.call("auth/token/roles/job", {"allowed_entity_aliases": ["job"]})
            login = self.call("auth/token/create/job", {"entity_alias": "job", "policies": ["job"]})["auth"]
            self.entity_token = login["client_token"]
            self.subject = login["entity_id"]
            yield self

    def call(self, path, body=None, token=None, method=None):
        data = None if body is None else json.dumps(body).encode()
        headers = {"X-Vault-Token": token or self.root_token}
        request = Request(f"http://{self.address}/v1/{path}", data, headers, method=method)
        with urlopen(request, timeout=LIMIT_SECONDS) as response:
            return json.loads(response.read() or "null")

    def token(self, audience="holdfast", algorithm="RS256", ttl="1h", team="data"):
        """Each algorithm has a signing key of its name."""
        self.call(f"identity/oidc/key/{algorithm}", {"algorithm": algorithm, "allowed_client_ids": ["*"]})
        # Indented, because `}}` is template syntax.
        template = json.dumps({"workload": {"team": team}}, indent=1)
        role = {"key": algorithm, "client_id": audience, "ttl": ttl, "template": template}
        self.call(f"identity/oidc/role/{algorithm}", role)
        return self.call(f"identity/oidc/token/{algorithm}", token=self.entity_token)["data"]["token"]

    def replace_key(self, algorithm="RS256"):
        """Withdraws a signing key at once. The next token gets a new one."""
        for kind in ["role", "key"]:
            self.call(f"identity/oidc/{kind}/{algorithm}", method="DELETE")


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class MockIssuer(ThreadingHTTPServer):
    """Has one subject, and one signing key without a key ID. A login's ID token has no groups."""

    def __init__(self, cluster):
        super().__init__(("127.0.0.1", 0), MockHandler)
        self.cluster = cluster
        self.name = unique("issuer")
        self.url = f"http://127.0.0.1:{self.server_port}/{self.name}"
        self.user_info = {}
        self.replace_key()

    @contextlib.contextmanager
    def running(self):
        self.cluster.admin("issuers", "add", self.name, f"--url={self.url}", "--client-id=holdfast")
        threading.Thread(target=self.serve_forever, daemon=True).start()
        with self:
            yield self
            self.shutdown()
        for role in self.cluster.admin("roles", "list"):
            if role["issuer"] == self.name:
                self.cluster.admin("roles", "remove", role["name"])
        self.cluster.admin("issuers", "remove", self.name)

    def replace_key(self):
        self.key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
        self.modulus = self.key.public_key().public_numbers().n.to_bytes(256, "big")

    def role(self, *options, claim="sub=subject"):
        name = unique("role")
        self.cluster.admin("roles", "add", name, f"--issuer={self.name}", f"--claim={claim}", *options)
        return name

    def token(self, **claims):
        now = int(time.time())
        claims = {"iss": self.url, "sub": "subject", "aud": "holdfast", "iat": now, "exp": now + 3600, **claims}
        message = ".".join(base64url(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
        return f"{message}.{base64url(self.key.sign(message.encode(), padding.PKCS1v15(), SHA256()))}"

    def assume(self, **claims):
        return Key.issued(self.cluster.sts().assume_role_with_web_identity(WebIdentityToken=self.token(**claims)))


class MockHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        issuer = self.server
        path, _, query = self.path.partition("?")
        match path.rpartition("/")[2]:
            case "authorize":
                login = dict(parse_qsl(query))
                # The code carries the nonce to the token request.
                result = urlencode({"state": login["state"], "code": login["nonce"]})
                self.send_response(303)
                self.send_header("Location", f"{login['redirect_uri']}?{result}")
                self.end_headers()
            case "keys":
                self.send_json(keys=[{"kty": "RSA", "e": "AQAB", "n": base64url(issuer.modulus)}])
            case "userinfo" if self.headers["Authorization"] == "Bearer access":
                self.send_json(**issuer.user_info)
            case _:
                url = issuer.url
                self.send_json(issuer=url, jwks_uri=f"{url}/keys", authorization_endpoint=f"{url}/authorize",
                               token_endpoint=f"{url}/token", userinfo_endpoint=f"{url}/userinfo")

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.send_json(id_token=self.server.token(nonce=form["code"]), access_token="access")

    def send_json(self, **document):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())
