"""Workloads that present identity tokens of a real Vault, on three nodes."""

import base64
import hmac
import json
import os
import sys

import pytest
from cluster import Key, error_code, outcome, unique
from issuers import Vault
from processes import eventually, succeed

NODES = 3


@pytest.fixture(scope="module")
def vault(cluster):
    with Vault().running(cluster.folder) as started:
        cluster.admin("issuers", "add", "vault", f"--url={started.url}", "--audience=holdfast")
        yield started


@pytest.fixture(scope="module", autouse=True)
def short_token(vault):
    """Issued first, so that the allowance for clock skew passes during the other tests."""
    return vault.token(algorithm="RS384", ttl="1s")


def add_role(cluster, bucket, *options):
    cluster.admin("roles", "add", bucket, "--issuer=vault", "--claim=/workload/team=data", f"--buckets={bucket}",
                  *options)


def arn(role):
    return f"arn:aws:iam::000000000000:role/{role}"


@pytest.fixture
def assume(cluster, bucket):
    """Assumes a role that has the name of `bucket`, and access to it."""
    add_role(cluster, bucket)
    sts = cluster.sts()

    def call(token, role=bucket):
        return Key.issued(sts.assume_role_with_web_identity(RoleArn=arn(role), WebIdentityToken=token))

    return call


def test_aws_cli_needs_only_a_token_file(cluster, vault, s3, bucket, tmp_path):
    def aws(*arguments, **options):
        return succeed([sys.executable, "-m", "awscli", *arguments], env=environment, **options)

    add_role(cluster, bucket, f"--scope={bucket}/in/")
    token = vault.token()
    (tmp_path / "token").write_text(token + "\n")
    environment = {**os.environ, "HOME": str(tmp_path), "AWS_ROLE_ARN": arn(bucket),
                   "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token"),
                   "AWS_ENDPOINT_URL": cluster.endpoint(0), "AWS_ENDPOINT_URL_S3": cluster.endpoint(1)}
    aws("s3", "cp", "-", f"s3://{bucket}/in/report", input="done")
    assert s3.get_object(Bucket=bucket, Key="in/report")["Body"].read() == b"done"
    with pytest.raises(AssertionError, match="AccessDenied"):
        aws("s3", "cp", "-", f"s3://{bucket}/report", input="done")
    user = json.loads(aws("sts", "get-caller-identity"))["UserId"]
    assert user.endswith(vault.subject)
    eventually(lambda: user in cluster.logs(), "the workload's name in the log")
    assert token not in cluster.logs()


@pytest.mark.parametrize("algorithm", ["RS256", "ES256", "EdDSA"])
def test_algorithm_is_accepted(cluster, vault, assume, bucket, algorithm):
    session = assume(vault.token(algorithm=algorithm))
    assert cluster.outcomes(session, bucket) == {"OK"}
    assert cluster.outcomes(session, "demo") == {"AccessDenied"}


@pytest.mark.parametrize("algorithm", ["none", "HS256"])
def test_algorithm_is_refused(vault, assume, algorithm):
    def encode(data):
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    header, claims, _ = vault.token().split(".")
    fields = {**json.loads(base64.urlsafe_b64decode(header + "==")), "alg": algorithm}
    message = f"{encode(json.dumps(fields).encode())}.{claims}"
    (public,) = [key for key in vault.call("identity/oidc/.well-known/keys")["keys"] if key["kid"] == fields["kid"]]
    signature = b"" if algorithm == "none" else hmac.digest(public["n"].encode(), message.encode(), "sha256")
    assert error_code(assume, token=f"{message}.{encode(signature)}") == "InvalidIdentityToken"


def test_bad_token_is_refused(vault, assume):
    good = vault.token()
    other_team = vault.token(team="web")
    altered = good.rpartition(".")[0] + "." + other_team.rpartition(".")[2]
    for token in [vault.token(audience="another"), altered, vault.token(team="x" * 20_000), "no JWT"]:
        assert error_code(assume, token=token) == "InvalidIdentityToken"
    assert error_code(assume, token=other_team) == "AccessDenied"
    assert error_code(assume, token=good, role=unique("missing")) == "AccessDenied"


def test_rotated_keys(vault, assume):
    old = vault.token()
    assume(old)
    # Vault publishes its next key in advance, so only the second rotation yields an unknown one.
    for _ in range(2):
        vault.call("identity/oidc/key/RS256/rotate", {})
    assume(vault.token())
    assume(old)
    vault.replace_key()
    assume(vault.token())
    assert error_code(assume, token=old) == "InvalidIdentityToken"


@pytest.mark.parametrize(("topic", "command"), [
    ("roles", "revoke"), ("roles", "disable"), ("roles", "remove"), ("issuers", "disable")])
def test_revocation_holds_everywhere(cluster, vault, assume, bucket, topic, command):
    name = bucket if topic == "roles" else "vault"
    session = assume(vault.token())
    assert cluster.outcomes(session, bucket) == {"OK"}
    cluster.admin(topic, command, name, node=2)
    at_once = cluster.outcomes(session, bucket)
    if command == "disable":
        cluster.admin(topic, "enable", name)
    elif command == "remove":
        add_role(cluster, bucket)
    assert at_once == cluster.outcomes(session, bucket) == {"InvalidToken"}
    assert cluster.outcomes(assume(vault.token()), bucket) == {"OK"}


def test_expired_token_is_refused(assume, short_token):
    eventually(lambda: outcome(assume, token=short_token) != "OK", "the token to expire")
    assert error_code(assume, token=short_token) == "ExpiredTokenException"
