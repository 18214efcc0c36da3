"""Sessions of access keys, on three nodes."""

import json
from urllib.request import urlopen

import pytest
from cluster import Key, error_code, outcome, unique
from processes import LIMIT_SECONDS, eventually

NODES = 3


def assume(cluster, key=None, **arguments):
    return Key.issued(cluster.sts(key).assume_role(**arguments))


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **each} for each in statements]})


def fetch(url):
    with urlopen(url, timeout=LIMIT_SECONDS) as response:
        return response.read().decode()


def confined_by_policy(cluster, user, bucket):
    objects = {"Action": "s3:*", "Resource": f"arn:aws:s3:::{bucket}/in/*"}
    listing = {"Action": "s3:ListBucket", "Resource": f"arn:aws:s3:::{bucket}",
               "Condition": {"StringLike": {"s3:prefix": "in/*"}}}
    return assume(cluster, cluster.key(user), Policy=policy(objects, listing))


def confined_by_parent(cluster, user, bucket):
    parent = cluster.key(user, f"--scope={bucket}/in/")
    return assume(cluster, parent, Policy=policy({"Action": "s3:*", "Resource": "*"}))


@pytest.mark.parametrize("confine", [confined_by_policy, confined_by_parent])
def test_prefix_reaches_nothing_else(cluster, s3, bucket, confine):
    user = unique("user")
    cluster.admin("users", "create", user, "--buckets=*", "--create-buckets")
    generous = policy({"Principal": {"AWS": user}, "Action": "s3:*", "Resource": "*"})
    s3.put_bucket_policy(Bucket=bucket, Policy=generous)
    outside = {"Bucket": bucket, "Key": "in-not/a"}
    inside = {"Bucket": bucket, "Key": "in/a"}
    s3.put_object(**outside, Body=b"outside")

    session = cluster.s3(confine(cluster, user, bucket), node=1)
    session.put_object(**inside, Body=b"inside")
    assert session.get_object(**inside)["Body"].read() == b"inside"
    assert session.list_objects_v2(Bucket=bucket, Prefix="in/")["KeyCount"] == 1
    upload = session.create_multipart_upload(**inside)["UploadId"]
    for call, arguments in [
        (session.get_object, outside),
        (session.get_object_tagging, outside),
        (session.put_object, outside),
        (session.delete_object, outside),
        (session.create_multipart_upload, outside),
        (session.copy_object, {**inside, "CopySource": outside}),
        (session.copy_object, {**outside, "CopySource": inside}),
        (session.upload_part_copy, {**inside, "CopySource": outside, "UploadId": upload, "PartNumber": 1}),
        (session.list_objects_v2, {"Bucket": bucket}),
        (session.list_objects_v2, {"Bucket": bucket, "Prefix": "in"}),
        (session.list_object_versions, {"Bucket": bucket}),
        (session.list_multipart_uploads, {"Bucket": bucket}),
        (session.put_bucket_policy, {"Bucket": bucket, "Policy": generous}),
        (session.delete_bucket_lifecycle, {"Bucket": bucket}),
        (session.delete_bucket, {"Bucket": bucket}),
        (session.create_bucket, {"Bucket": unique("new")}),
        (session.put_object, {**inside, "Bucket": "demo"}),
    ]:
        assert outcome(call, **arguments) == "AccessDenied", (call.__name__, arguments)
    assert [each["Name"] for each in session.list_buckets()["Buckets"]] == [bucket]
    deletion = session.delete_objects(Bucket=bucket, Delete={"Objects": [{"Key": "in/a"}, {"Key": "in-not/a"}]})
    assert [(each["Key"], each["Code"]) for each in deletion["Errors"]] == [("in-not/a", "AccessDenied")]
    assert s3.get_object(**outside)["Body"].read() == b"outside"


@pytest.mark.parametrize("signature", ["s3v4", "s3"])
def test_presigned_url(cluster, s3, bucket, signature):
    s3.put_object(Bucket=bucket, Key="a", Body=b"content")
    session = cluster.s3(assume(cluster), node=2, signature=signature)
    assert fetch(session.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "a"})) == "content"


@pytest.mark.parametrize("topic", ["users", "access-keys"])
def test_disabling_ends_sessions_everywhere(cluster, bucket, topic):
    user = unique("user")
    key = cluster.user(user, f"--buckets={bucket}")
    session = assume(cluster, key)
    assert cluster.outcomes(session, bucket) == {"OK"}
    for command in ["disable", "enable"]:
        cluster.admin(topic, command, user if topic == "users" else key.id, node=1)
        assert cluster.outcomes(session, bucket) == {"InvalidToken"}, command
    assert cluster.outcomes(assume(cluster, key), bucket) == {"OK"}


def test_session_follows_its_parent(cluster, bucket):
    user = unique("user")
    key = cluster.user(user, f"--buckets={bucket}")
    session = assume(cluster, key)
    assert cluster.outcomes(session, bucket) == {"OK"}
    cluster.admin("users", "update", user, "--buckets=demo")
    assert cluster.outcomes(session, bucket) == {"AccessDenied"}
    cluster.admin("access-keys", "rotate", key.id)
    assert cluster.outcomes(session, "demo") == {"InvalidToken"}


def test_session_expires(cluster, bucket):
    session = assume(cluster, DurationSeconds=2)
    eventually(lambda: cluster.outcomes(session, bucket) == {"ExpiredToken"}, "the session to expire")


def test_credentials_work_only_together(cluster, bucket):
    session = assume(cluster)
    other = assume(cluster)
    assert cluster.outcomes(session, bucket) == {"OK"}
    assert cluster.outcomes(session._replace(token=None), bucket) == {"InvalidAccessKeyId"}
    assert cluster.outcomes(session._replace(token=other.token), bucket) == {"InvalidToken"}
    assert cluster.outcomes(session._replace(token=session.token[:-4]), bucket) == {"InvalidToken"}
    assert cluster.outcomes(session._replace(secret=other.secret), bucket) == {"SignatureDoesNotMatch"}


def test_session_cannot_renew_itself(cluster):
    sts = cluster.sts(assume(cluster, RoleSessionName="nightly"), node=1)
    assert sts.get_caller_identity()["Arn"].endswith("/demo/nightly")
    assert error_code(sts.assume_role) == "AccessDenied"


def test_bad_policy_is_refused(cluster):
    oversized = policy(*[{"Action": "s3:GetObject", "Resource": "*"}] * 50)
    for text in ["{", oversized, policy({"Principal": "*", "Action": "s3:*", "Resource": "*"})]:
        assert error_code(cluster.sts().assume_role, Policy=text) == "MalformedPolicyDocument", text


def test_issuing_commits_nothing(cluster):
    def applied():
        return fetch(cluster.endpoint() + "/metrics").split("\nholdfast_raft_applied_commands_total ")[1].split()[0]

    sts = cluster.sts()
    before = int(applied())
    for _ in range(200):
        sts.assume_role()
    # Background jobs commit a few commands meanwhile.
    assert int(applied()) - before < 100


def test_logs_name_the_session_but_no_secret(cluster, bucket):
    session = assume(cluster, RoleSessionName="logged-job")
    fetch(cluster.s3(session).generate_presigned_url("list_objects", {"Bucket": bucket}))
    eventually(lambda: any(session.id in line and bucket in line for line in cluster.logs().splitlines()),
               "the access log line")
    logs = cluster.logs()
    assert "logged-job" in logs
    assert session.token not in logs
    assert session.secret not in logs


def test_iam_is_off_by_default(cluster):
    iam = cluster.client("iam", cluster.user("automation", "--role=admin"), 0, None)
    with pytest.raises(iam.exceptions.ClientError, match="server.iam_api"):
        iam.list_users()
