"""The access check, in the console and the CLI, agrees with what S3 does."""

import json
from datetime import UTC, datetime, timedelta

import botocore
from browser import expect
from cluster import error_code, unique


def explain(cluster, *arguments):
    """The only decision of `holdfast admin access explain`."""
    done = cluster.try_admin("--json", "explain", *arguments)
    assert done.stdout, done.stderr
    [decision] = json.loads(done.stdout)["decisions"]
    assert done.returncode == (0 if decision["allowed"] else 1)
    return decision


def cause(cluster, *arguments):
    return explain(cluster, *arguments)["cause"]


def put_statement(s3, bucket, effect, action, **fields):
    resources = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    statement = {"Effect": effect, "Principal": "*", "Action": action, "Resource": resources, **fields}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": statement}))


def submit(ui, action, **fields):
    ui.page.locator("[name=permission]").select_option(action)
    for name, value in fields.items():
        ui.page.locator(f"[name={name}]").fill(value)
    with ui.page.expect_navigation():
        ui.page.get_by_role("button", name="Check access").click()


def test_form_shows_the_statement(ui, cluster, s3, bucket):
    user = unique("ann")
    key = cluster.user(user, "--buckets", bucket)
    deny = {"Sid": "KeepArchive", "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
            "Resource": f"arn:aws:s3:::{bucket}/archive/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": deny}))
    ui.follow("Access check", "nav")
    submit(ui, "s3:PutObject", user=user, bucket=bucket, key="archive/a")
    ui.sees(f"Denied for access key {key.id}")
    ui.sees("KeepArchive")
    ui.check()
    assert error_code(cluster.s3(key).put_object, Bucket=bucket, Key="archive/a") == "AccessDenied"
    submit(ui, "s3:PutObject", key="a")
    ui.sees(f"Allowed for access key {key.id}")
    cluster.s3(key).put_object(Bucket=bucket, Key="a")


def test_error_keeps_the_form(ui, bucket):
    ui.open("explain")
    submit(ui, "s3:ListBucket", user="nobody", bucket=bucket)
    ui.sees("There is no user nobody")
    expect(ui.page.locator("[name=bucket]")).to_have_value(bucket)
    ui.check()


def test_viewer_is_refused(visit, cluster):
    viewer = visit(cluster.user(unique("viewer"), "--role", "viewer"))
    assert viewer.context.request.get(viewer.url + "explain").status == 403


def test_disabled_user_and_key(cluster, bucket):
    user = unique("ann")
    key = cluster.user(user, "--buckets", bucket)
    cluster.admin("users", "disable", user)
    assert cause(cluster, "--user", user, "ListBucket", bucket) == "user_disabled"
    cluster.admin("users", "enable", user)
    assert cause(cluster, "--user", user, "ListBucket", bucket) == "member"
    cluster.admin("access-keys", "disable", key.id)
    assert cause(cluster, "--access-key", key.id, "ListBucket", bucket) == "key_disabled"


def test_object_acl(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="open", ACL="public-read")
    s3.put_object(Bucket=bucket, Key="closed")
    assert cause(cluster, "--anonymous", "GetObject", f"{bucket}/open") == "acl"
    assert cause(cluster, "--anonymous", "GetObject", f"{bucket}/closed") == "no_grant"


def test_role(cluster, provider, bucket):
    role = unique("analysts")
    provider.role(role, buckets=[bucket])
    assert cause(cluster, "--role", role, "ListBucket", bucket) == "member"
    cluster.admin("roles", "disable", role)
    assert cause(cluster, "--role", role, "ListBucket", bucket) == "role_unusable"


def test_role_denial_mentions_personal_access(cluster, provider, bucket):
    role = unique("makers")
    provider.role(role, options=["--create-buckets"])
    assert "checks only the role" in explain(cluster, "--role", role, "ListBucket", bucket)["reason"]
    assert "checks only the role" not in explain(cluster, "--anonymous", "ListBucket", bucket)["reason"]


def test_person(cluster, issuer, s3, bucket):
    issuer.role(f"--buckets={bucket}")
    email = f"{unique('ann')}@example.com"
    ann = cluster.s3(issuer.assume(email=email, email_verified=True))
    user = ann.list_buckets()["Owner"]["ID"]
    assert cause(cluster, "--user", email, "ListBucket", bucket) == "member"
    put_statement(s3, bucket, "Deny", "s3:ListBucket", Principal={"AWS": user})
    assert error_code(ann.list_objects_v2, Bucket=bucket) == "AccessDenied"
    for name in [email, user]:
        assert cause(cluster, "--user", name, "ListBucket", bucket) == "policy_deny"


def test_deny_of_every_session_of_a_role(cluster, issuer, s3, bucket):
    role = issuer.role(f"--buckets={bucket}")
    put_statement(s3, bucket, "Deny", "s3:ListBucket", Condition={"StringLike": {"aws:username": "oidc:*"}})
    assert cluster.outcomes(issuer.assume(), bucket) == {"AccessDenied"}
    assert cause(cluster, "--role", role, "ListBucket", bucket) == "policy_deny"


def test_missing_fact_is_named(cluster, s3, bucket):
    put_statement(s3, bucket, "Deny", "s3:ListBucket", Condition={"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}})
    listing = ["--access-key", cluster.root.id, "ListBucket", bucket]
    assert "aws:SourceIp, which this check was not given" in explain(cluster, *listing)["reason"]
    informed = explain(cluster, *listing, "--source-ip=127.0.0.1")
    assert informed["cause"] == "policy_deny"
    assert "not given" not in informed["reason"]


def test_block_voids_an_acl(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", ACL="public-read")
    cluster.admin("buckets", "block-public-access", bucket)
    assert cause(cluster, "--anonymous", "GetObject", f"{bucket}/a") == "public_access_block"


def test_listing_includes_the_location(cluster, s3, bucket):
    user = unique("ann")
    ann = cluster.s3(cluster.user(user))
    put_statement(s3, bucket, "Allow", "s3:ListBucket", Principal={"AWS": user})
    ann.get_bucket_location(Bucket=bucket)
    assert explain(cluster, "--user", user, "GetBucketLocation", bucket)["allowed"]


def test_anonymous_tagging(cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    put_statement(s3, bucket, "Allow", "s3:PutObjectTagging")
    anyone = cluster.s3(signature=botocore.UNSIGNED)
    assert error_code(anyone.put_object_tagging, Bucket=bucket, Key="a", Tagging={"TagSet": []}) == "AccessDenied"
    assert cause(cluster, "--anonymous", "PutObjectTagging", f"{bucket}/a") == "anonymous"


def test_quota(cluster, bucket):
    user = unique("ann")
    own = cluster.s3(cluster.user(user, "--quota", "1KiB"))
    cluster.admin("buckets", "set-owner", bucket, user)
    write = ["--user", user, "PutObject", f"{bucket}/a"]
    assert cause(cluster, *write, "--size=1025") == "quota"
    assert error_code(own.put_object, Bucket=bucket, Key="a", Body=bytes(1025)) == "QuotaExceeded"
    assert cause(cluster, *write, "--size=1024") == "member"
    own.put_object(Bucket=bucket, Key="a", Body=bytes(1024))


def test_object_lock(cluster, s3):
    bucket = unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    version = s3.put_object(Bucket=bucket, Key="a", ObjectLockLegalHoldStatus="ON", ObjectLockMode="GOVERNANCE",
                            ObjectLockRetainUntilDate=datetime.now(UTC) + timedelta(days=1))["VersionId"]
    target = {"Bucket": bucket, "Key": "a", "VersionId": version}
    deletion = ["--access-key", cluster.root.id, "DeleteObject", f"{bucket}/a", f"--version={version}"]
    assert cause(cluster, *deletion, "--bypass-governance") == "legal_hold"
    s3.put_object_legal_hold(**target, LegalHold={"Status": "OFF"})
    assert cause(cluster, *deletion) == "retention"
    assert error_code(s3.delete_object, **target) == "AccessDenied"
    assert cause(cluster, *deletion, "--bypass-governance") == "member"
    s3.delete_object(**target, BypassGovernanceRetention=True)
