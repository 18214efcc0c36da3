"""A minimal OpenID Connect issuer, which signs with the `openssl` command."""

import base64
import json
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread
from typing import Any

ADDRESS = ("127.72.70.1", 9932)
URL = f"http://{ADDRESS[0]}:{ADDRESS[1]}"
AUDIENCE = "holdfast"


def b64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


@contextmanager
def identity_token(claims: dict[str, Any]) -> Iterator[str]:
    """Yields a token with these claims, and meanwhile serves the key that verifies it."""
    with tempfile.TemporaryDirectory() as directory:

        def openssl(arguments: str) -> bytes:
            return subprocess.check_output(["openssl", *arguments.split()], cwd=directory)

        openssl("genpkey -algorithm ed25519 -out key")
        public_key = openssl("pkey -in key -pubout -outform DER")[-32:]
        key_set = {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": b64url(public_key)}]}
        discovery = {"issuer": URL, "jwks_uri": f"{URL}/keys"}
        Path(directory, "keys").write_text(json.dumps(key_set))
        Path(directory, ".well-known").mkdir()
        Path(directory, ".well-known/openid-configuration").write_text(json.dumps(discovery))

        payload = claims | {"iss": URL, "aud": AUDIENCE, "exp": int(time.time()) + 600}
        message = ".".join(b64url(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, payload))
        Path(directory, "message").write_text(message)
        signature = openssl("pkeyutl -sign -rawin -inkey key -in message")

        with HTTPServer(ADDRESS, partial(SimpleHTTPRequestHandler, directory=directory)) as server:
            Thread(target=server.serve_forever).start()
            try:
                yield f"{message}.{b64url(signature)}"
            finally:
                server.shutdown()
