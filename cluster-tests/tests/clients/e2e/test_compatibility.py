"""Unusual issuers and client requests work, or are refused with their real cause."""

import contextlib
import json
from http.client import HTTPConnection
from xml.etree import ElementTree

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cluster import Key, error_code
from processes import LIMIT_SECONDS, free_port


def send(cluster, method, path, signed_for=None, headers=None, key=None):
    """Sends a request to the cluster, signed as if its endpoint were `signed_for`. Returns status and text."""
    signed = {name: value for name, value in (headers or {}).items() if name.startswith("x-amz-")}
    request = AWSRequest(method, (signed_for or cluster.endpoint()) + path, headers=signed)
    # MinIO's clients sign with an empty region.
    S3SigV4Auth(Credentials(*(key or cluster.root)), "s3", "").add_auth(request)
    with contextlib.closing(HTTPConnection("127.0.0.1", cluster.port, timeout=LIMIT_SECONDS)) as connection:
        connection.request(method, path, headers={**request.headers, **(headers or {})})
        response = connection.getresponse()
        return response.status, response.read().decode()


def session_allowing(cluster, *actions):
    statements = [{"Effect": "Allow", "Action": action, "Resource": "*"} for action in actions]
    return Key.issued(cluster.sts().assume_role(Policy=json.dumps({"Statement": statements})))


def test_session_policy_may_name_kms(cluster, bucket):
    assert cluster.outcomes(session_allowing(cluster, "kms:Decrypt", "s3:ListBucket"), bucket) == {"OK"}
    assert cluster.outcomes(session_allowing(cluster, "kms:*"), bucket) == {"AccessDenied"}


def test_page_of_another_origin_calls_sts(cluster, issuer, visit):
    issuer.role("--buckets=demo")
    page = visit().page
    page.goto(issuer.url)
    # The header makes the browser send a preflight request.
    call = """async ([url, WebIdentityToken]) => {
        const body = new URLSearchParams({Action: "AssumeRoleWithWebIdentity", WebIdentityToken});
        return (await fetch(url, {method: "POST", body, headers: {"x-amz-user-agent": "page"}})).text();
    }"""
    assert "<SessionToken>" in page.evaluate(call, [cluster.endpoint(), issuer.token()])
    assert "InvalidIdentityToken" in page.evaluate(call, [cluster.endpoint(), issuer.token(aud="another")])


@pytest.mark.parametrize(("subject", "result"), [("subject", "Log out"), ("another", "no claim groups")])
def test_groups_from_user_info(issuer, visit, subject, result):
    issuer.role("--buckets=demo", claim="groups=staff")
    issuer.user_info = {"sub": subject, "groups": ["staff"]}
    ann = visit()
    ann.open(f"sign-on?issuer={issuer.name}")
    ann.sees(result)


@pytest.mark.parametrize(("claim", "claims", "message"), [
    ("groups", {}, "no claim groups"),
    ("groups", {"_claim_names": {"groups": "src1"}}, "left out the claim groups"),
    ("realm_access.roles", {"realm_access": {"roles": ["staff"]}}, "must be written /realm_access/roles")])
def test_missing_claim_is_named(issuer, claim, claims, message):
    issuer.role("--buckets=demo", claim=f"{claim}=staff")
    with pytest.raises(ClientError, match=message):
        issuer.assume(**claims)


def test_internal_url(cluster, issuer, visit):
    issuer.role("--buckets=demo")
    internal = issuer.url
    issuer.url = f"http://127.0.0.1:{free_port()}/public"
    cluster.admin("issuers", "set", issuer.name, f"--url={issuer.url}", f"--internal-url={internal}")
    assert cluster.outcomes(issuer.assume(), "demo") == {"OK"}
    client = visit().context.request
    login = client.get(f"{cluster.console_url()}sign-on?issuer={issuer.name}", max_redirects=0).headers["location"]
    assert login.startswith(issuer.url)
    client.get(login.replace(issuer.url, internal))
    assert client.get(cluster.console_url() + "browse?bucket=demo", max_redirects=0).status == 200


def test_modulus_with_a_leading_zero(cluster, issuer):
    issuer.role("--buckets=demo")
    issuer.modulus = bytes(1) + issuer.modulus
    assert cluster.outcomes(issuer.assume(), "demo") == {"OK"}


def test_rotation_without_a_key_id(cluster, issuer):
    issuer.role("--buckets=demo")
    issuer.assume()
    old = issuer.token()
    issuer.replace_key()
    issuer.assume()
    assert error_code(cluster.sts().assume_role_with_web_identity, WebIdentityToken=old) == "InvalidIdentityToken"


def test_console_name_gets_an_s3_error(s3):
    with pytest.raises(ClientError, match="InvalidBucketName"):
        s3.create_bucket(Bucket="ui")


@pytest.mark.parametrize(("method", "path"), [("GET", "/?max-keys=9"), ("GET", "/?list-type=2"), ("PUT", "/a.txt")])
def test_host_style_needs_a_domain(cluster, bucket, method, path):
    host = f"{bucket}.s3.example"
    status, text = send(cluster, method, path, f"http://{host}", {"Host": host})
    assert status in (400, 501)
    assert "server.domain" in text


def test_empty_host_style_upload_creates_no_bucket(cluster, bucket):
    host = f"{bucket}.s3.example"
    headers = {"Host": host, "x-amz-checksum-crc32": "AAAAAA=="}
    status, text = send(cluster, "PUT", "/marker", f"http://{host}", headers)
    assert status == 400
    assert "server.domain" in text


def test_proxy_changes_are_named(cluster):
    for signed_for, headers, hint in [
        ("http://s3.example", {"X-Forwarded-Host": "s3.example"}, "proxy has changed the signed Host"),
        (cluster.endpoint() + "/s3", {"X-Forwarded-Prefix": "/s3"}, "proxy has removed a prefix"),
    ]:
        status, text = send(cluster, "GET", "/demo", signed_for, headers)
        assert status == 403
        assert hint in text


@pytest.mark.parametrize(("path", "name"), [
    ("/minio/admin/v3/info", "admin API"), ("/demo?events=a&events=b", "events")])
def test_minio_extension_is_refused(cluster, path, name):
    status, text = send(cluster, "GET", path)
    assert status == 501
    assert name in ElementTree.fromstring(text).findtext("Message")


def test_snowball_upload_is_refused(s3, bucket):
    metadata = {"snowball-auto-extract": "true"}
    assert error_code(s3.put_object, Bucket=bucket, Key="a.tar", Metadata=metadata) == "NotImplemented"
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


@pytest.mark.parametrize("listing", ["list-type=2", "versions="])
def test_listing_has_only_readable_metadata(cluster, s3, bucket, listing):
    def listed(*actions):
        key = session_allowing(cluster, "s3:List*", *actions)
        page = ElementTree.fromstring(send(cluster, "GET", f"/{bucket}?{listing}&metadata=true", key=key)[1])
        return [page.findtext(".//{*}" + name, "") for name in ["Key", "X-Amz-Meta-Author", "UserTags"]]

    s3.put_object(Bucket=bucket, Key="a", Metadata={"author": "ann"}, Tagging="kind=draft")
    assert listed("s3:Get*") == ["a", "ann", "kind=draft"]
    assert listed("s3:GetObject", "s3:GetObjectVersion") == ["a", "ann", ""]
    assert listed() == ["a", "", ""]
