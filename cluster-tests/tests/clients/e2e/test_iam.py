"""The IAM API, with boto3, Terraform's AWS provider, Ansible and Vault."""

import json
import os
import shutil
import sys
from pathlib import Path

import pytest
from botocore.exceptions import ClientError
from cluster import Cluster, Key, error_code, unique
from issuers import Vault
from processes import missing, program, succeed

CONFIG = {"server": {"iam_api": True}}


def allow(bucket, action="s3:ListBucket"):
    statement = {"Effect": "Allow", "Action": action, "Resource": f"arn:aws:s3:::{bucket}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def inventory(iam):
    return iam.list_users()["Users"], iam.list_groups()["Groups"], iam.list_policies()["Policies"]


@pytest.fixture(scope="module")
def admin(cluster):
    return cluster.user("automation", "--role=admin")


@pytest.fixture
def iam(cluster, admin):
    return cluster.client("iam", admin, 0, None)


@pytest.fixture
def user(iam):
    return iam.create_user(UserName=unique("user"))["User"]["UserName"]


@pytest.fixture
def environment(cluster, admin, tmp_path):
    return dict(os.environ, HOME=str(tmp_path), AWS_ENDPOINT_URL=cluster.endpoint(), AWS_REGION="us-east-1",
                AWS_ACCESS_KEY_ID=admin.id, AWS_SECRET_ACCESS_KEY=admin.secret)


def test_only_permanent_unrestricted_admin_keys_are_served(cluster, admin, user):
    session = Key.issued(cluster.sts(admin).assume_role())
    limited = cluster.key("automation", "--allow=read")
    for key in [session, limited, cluster.key(user), cluster.user("on-call", "--role=operator")]:
        assert error_code(cluster.client("iam", key, 0, None).list_users) == "AccessDenied"
    assert error_code(cluster.client("iam", (admin.id, "wrong"), 0, None).list_users) == "SignatureDoesNotMatch"


def test_admins_cannot_be_changed(iam, admin, user):
    assert iam.get_user()["User"]["UserName"] == "automation"
    assert error_code(iam.create_access_key) == "AccessDenied"
    assert error_code(iam.delete_user, UserName="automation") == "AccessDenied"
    assert error_code(iam.update_user, UserName="automation", NewPath="/a/") == "AccessDenied"
    assert error_code(iam.delete_access_key, UserName=user, AccessKeyId=admin.id) == "NoSuchEntity"
    assert error_code(iam.update_access_key, UserName=user, AccessKeyId=admin.id, Status="Inactive") == "NoSuchEntity"


def test_refusals_change_nothing(iam, user, bucket):
    arn = iam.create_policy(PolicyName=bucket, PolicyDocument=allow(bucket))["Policy"]["Arn"]
    iam.attach_user_policy(UserName=user, PolicyArn=arn)
    iam.create_access_key(UserName=user)
    before = inventory(iam)
    assert error_code(iam.create_user, UserName=user) == "EntityAlreadyExists"
    assert error_code(iam.create_user, UserName="bounded", PermissionsBoundary=arn) == "InvalidInput"
    assert error_code(iam.create_user, UserName="astray", Path="no-slash") == "InvalidInput"
    assert error_code(iam.update_user, UserName=user, NewUserName="other") == "InvalidInput"
    assert error_code(iam.create_policy, PolicyName="broken", PolicyDocument="{") == "MalformedPolicyDocument"
    assert error_code(iam.get_policy, PolicyArn=f"arn:aws:iam::aws:policy/{bucket}") == "NoSuchEntity"
    assert error_code(iam.delete_policy, PolicyArn=arn) == "DeleteConflict"
    assert error_code(iam.delete_user, UserName=user) == "DeleteConflict"
    with pytest.raises(ClientError, match="InvalidAction.*GetRole.*not supported"):
        iam.get_role(RoleName="any")
    assert inventory(iam) == before


def test_only_the_default_version_applies(cluster, iam, user, bucket):
    key = cluster.key(user)
    arn = iam.create_policy(PolicyName=bucket, PolicyDocument=allow("other"))["Policy"]["Arn"]
    iam.attach_user_policy(UserName=user, PolicyArn=arn)
    for _ in range(4):
        iam.create_policy_version(PolicyArn=arn, PolicyDocument=allow(bucket))
    assert error_code(iam.create_policy_version, PolicyArn=arn, PolicyDocument=allow(bucket)) == "LimitExceeded"
    assert cluster.outcomes(key, bucket) == {"AccessDenied"}
    iam.set_default_policy_version(PolicyArn=arn, VersionId="v5")
    assert cluster.outcomes(key, bucket) == {"OK"}


def test_fifty_tags_come_back_in_pages(iam, user):
    tags = [{"Key": f"key {number}", "Value": "<&>"} for number in range(50)]
    iam.tag_user(UserName=user, Tags=tags)
    pages = iam.get_paginator("list_user_tags").paginate(UserName=user, PaginationConfig={"PageSize": 25})
    assert [page["Tags"] for page in pages] == [tags[:25], tags[25:]]


def test_deleting_each_page_reaches_every_user(iam):
    for number in range(6):
        iam.create_user(UserName=f"paged-{number}", Path="/paged/")
    for page in iam.get_paginator("list_users").paginate(PathPrefix="/paged/", PaginationConfig={"PageSize": 2}):
        for listed in page["Users"]:
            iam.delete_user(UserName=listed["UserName"])
    assert iam.list_users(PathPrefix="/paged/")["Users"] == []


def test_arn_of_a_user_with_a_path_is_a_principal(cluster, admin, iam, bucket):
    created = iam.create_user(UserName=unique("user"), Path="/system/")["User"]
    policy = json.loads(allow(bucket))
    policy["Statement"][0]["Principal"] = {"AWS": created["Arn"]}
    cluster.s3(admin).put_bucket_policy(Bucket=bucket, Policy=json.dumps(policy))
    assert cluster.outcomes(cluster.key(created["UserName"]), bucket) == {"OK"}


def test_session_needs_a_policy_to_configure_any_bucket(cluster, admin, bucket):
    plain = cluster.s3(Key.issued(cluster.sts(admin).assume_role()))
    assert error_code(plain.delete_bucket_policy, Bucket=bucket) == "AccessDenied"
    named = cluster.sts(admin).assume_role(Policy=allow(bucket, "s3:DeleteBucketPolicy"))
    cluster.s3(Key.issued(named)).delete_bucket_policy(Bucket=bucket)


def test_session_needs_a_policy_to_lift_an_admins_block(cluster: Cluster) -> None:
    owner = cluster.user(unique("chief"), "--role=admin", "--create-buckets")
    bucket = unique("blocked")
    cluster.s3(owner).create_bucket(Bucket=bucket)
    cluster.admin("buckets", "block-public-access", bucket)
    plain = cluster.s3(Key.issued(cluster.sts(owner).assume_role()))
    assert error_code(plain.delete_public_access_block, Bucket=bucket) == "AccessDenied"
    assert error_code(plain.delete_bucket, Bucket=bucket) == "AccessDenied"
    named = cluster.sts(owner).assume_role(Policy=allow(bucket, "s3:PutBucketPublicAccessBlock"))
    cluster.s3(Key.issued(named)).delete_public_access_block(Bucket=bucket)


def test_terraform_converges_and_destroys(cluster, iam, bucket, environment, tmp_path):
    def tofu(*arguments):
        return succeed([program("tofu"), *arguments], timeout=300, env=environment, cwd=tmp_path)

    plugins = os.environ.get("AWS_PROVIDER_PLUGINS") or missing("terraform-provider-aws")
    environment.update(CHECKPOINT_DISABLE="1", TF_CLI_CONFIG_FILE=os.devnull, TF_CLI_ARGS="-no-color",
                       TF_VAR_endpoint=cluster.endpoint(), TF_VAR_bucket=bucket)
    shutil.copy(Path(__file__).with_name("team.tf"), tmp_path)
    before = inventory(iam)
    tofu("init", f"-plugin-dir={plugins}")
    for changed in [False, True]:
        environment["TF_VAR_changed"] = json.dumps(changed)
        tofu("apply", "-auto-approve")
        tofu("plan", "-detailed-exitcode")
        key = json.loads(tofu("output", "-json", "key"))
        assert ("OK" in cluster.outcomes(key, bucket)) != changed
    tofu("destroy", "-auto-approve")
    assert inventory(iam) == before


def test_ansible_changes_nothing_the_second_time(iam, bucket, environment, tmp_path):
    tools = Path(f"{sys.prefix}-ansible/bin")

    def changes(state, **modules):
        tasks = [{f"amazon.aws.{name}": {"state": state, **options}} for name, options in modules.items()]
        play = {"hosts": "localhost", "gather_facts": False, "tasks": tasks}
        (tmp_path / "play.json").write_text(json.dumps([play]))
        command = [program(str(tools / "ansible-playbook")), "play.json"]
        return "changed=0" not in succeed(command, env=environment, cwd=tmp_path, input="")

    environment["LC_ALL"] = "C.UTF-8"
    before = inventory(iam)
    named = {"name": "ansible"}
    for policy in [allow(bucket), allow(bucket, "s3:ListBucketVersions")]:
        team = {
            "iam_managed_policy": {**named, "policy": policy, "tags": {"team": "web"}},
            "iam_user": {**named, "managed_policies": ["ansible"], "tags": {"team": "web"}},
            "iam_group": {**named, "managed_policies": ["ansible"], "users": ["ansible"]},
            "iam_policy": {"iam_type": "user", "iam_name": "ansible", "policy_name": "own", "policy_json": policy},
        }
        assert changes("present", **team)
        assert not changes("present", **team)
    assert changes("present", iam_access_key={"user_name": "ansible"})
    assert changes("absent", iam_managed_policy=named, iam_user=named, iam_group=named)
    assert inventory(iam) == before


def test_vault_key_works_until_its_lease_is_revoked(cluster, admin, iam, bucket, tmp_path):
    iam.create_group(GroupName="leased")
    arn = iam.create_policy(PolicyName="leased", PolicyDocument=allow("other"))["Policy"]["Arn"]
    before = inventory(iam)
    with Vault().running(tmp_path) as vault:
        vault.call("sys/mounts/aws", {"type": "aws"})
        vault.call("aws/config/root", {"access_key": admin.id, "secret_key": admin.secret, "region": "us-east-1",
                                       "iam_endpoint": cluster.endpoint(), "sts_endpoint": cluster.endpoint()})
        vault.call("aws/roles/job", {"credential_type": "iam_user", "policy_document": allow(bucket),
                                     "policy_arns": [arn], "iam_groups": ["leased"], "iam_tags": {"team": "web"}})
        lease = vault.call("aws/creds/job")
        key = Key(lease["data"]["access_key"], lease["data"]["secret_key"])
        assert cluster.outcomes(key, bucket) == {"OK"}
        vault.call("sys/leases/revoke", {"lease_id": lease["lease_id"], "sync": True})
    assert cluster.outcomes(key, bucket) == {"InvalidAccessKeyId"}
    assert inventory(iam) == before


def test_long_lists_are_complete(iam):
    group = unique("group")
    iam.create_group(GroupName=group)
    names = [f"many-{number:03}" for number in range(101)]
    for name in names:
        iam.create_user(UserName=name, Path="/many/")
    iam.add_user_to_group(GroupName=group, UserName=names[-1])
    assert [user["UserName"] for user in iam.list_users(PathPrefix="/many/")["Users"]] == names
    assert [user["UserName"] for user in iam.get_group(GroupName=group)["Users"]] == names[-1:]
