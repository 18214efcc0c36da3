"""Rights do not grow as a side effect, can always be removed, and are visible in the console."""

import json
import re

import botocore
import pytest
from browser import expect
from cluster import Key, error_code, outcome, unique
from processes import eventually


@pytest.fixture
def anyone(cluster):
    return cluster.s3(signature=botocore.UNSIGNED)


@pytest.fixture
def user(cluster):
    return cluster.admin("users", "create", unique("ann"))["name"]


def save_stale(ui, button, field, text):
    with ui.refused(409):
        ui.act(button, "changed after you opened", fields={field: text})
    expect(ui.page.locator(f"dialog[open] [name={field}]")).to_have_value(text)


def test_stale_user_form(ui, cluster, user):
    cluster.admin("users", "update", user, "--role=admin")
    ui.open(f"user?name={user}")
    demoted = cluster.admin("users", "update", user, "--role=none")
    save_stale(ui, "Edit user", "quota", "2GiB")
    assert demoted in cluster.admin("users", "list")
    ui.page.reload()
    ui.act("Edit user", "User saved", fields={"quota": "2GiB"})
    assert {**demoted, "quota_bytes": 2 << 30} in cluster.admin("users", "list")


def test_stale_tags_form(ui, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a")
    ui.open(f"object?bucket={bucket}&key=a")
    tags = [{"Key": "newer", "Value": "yes"}]
    s3.put_object_tagging(Bucket=bucket, Key="a", Tagging={"TagSet": tags})
    save_stale(ui, "Edit tags", "tag-name-0", "older")
    assert s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"] == tags


def test_stale_owner_form(ui, cluster, s3, bucket, user):
    ui.open(f"properties?bucket={bucket}")
    cluster.admin("buckets", "set-owner", bucket, user)
    save_stale(ui, "Change owner", "owner", "operator")
    assert s3.get_bucket_acl(Bucket=bucket)["Owner"]["ID"] == user


def test_simultaneous_saves_lose_nothing(ui, s3, bucket):
    forms = [{"bucket": bucket, "origins": f"https://{number}.example", "GET": "on"} for number in range(24)]
    statuses = ui.page.evaluate("""forms => Promise.all(forms.map(async form => {
        const headers = {"X-CSRF-Token": document.querySelector("meta[name=csrf-token]").content};
        return (await fetch("cors-rule?seen=*", {method: "POST", headers, body: new URLSearchParams(form)})).status;
    }))""", forms)
    assert set(statuses) <= {200, 409}
    saved = {form["origins"] for form, status in zip(forms, statuses, strict=True) if status == 200}
    assert {rule["AllowedOrigins"][0] for rule in s3.get_bucket_cors(Bucket=bucket)["CORSRules"]} == saved


def test_make_private_after_user_deletion(ui, cluster, s3, bucket, user, anyone):
    s3.put_object(Bucket=bucket, Key="a")
    assert ui.post("bucket-share", bucket=bucket, user=user).ok
    assert ui.post("bucket-public", bucket=bucket).ok
    cluster.admin("users", "delete", user, "--yes")
    ui.open(f"properties?bucket={bucket}")
    ui.act("Make private", "The bucket is private", fields={})
    assert error_code(anyone.get_object, Bucket=bucket, Key="a") == "AccessDenied"


def test_acl_removal_after_user_deletion(cluster, s3, bucket, user, anyone):
    s3.put_bucket_acl(Bucket=bucket, GrantRead=f"id={user}, uri=http://acs.amazonaws.com/groups/global/AllUsers")
    cluster.admin("users", "delete", user, "--yes")
    anyone.list_objects_v2(Bucket=bucket)
    s3.put_bucket_acl(Bucket=bucket, GrantRead=f"id={user}")
    assert error_code(anyone.list_objects_v2, Bucket=bucket) == "AccessDenied"


@pytest.mark.parametrize("owner", ["demo", "operator"])
def test_quota_changes_no_rights(ui, cluster, bucket, owner):
    cluster.admin("buckets", "set-owner", bucket, owner)
    member = cluster.s3(cluster.user(unique("bob"), f"--buckets={bucket}"))
    assert ui.post("bucket-quota", bucket=bucket, quota="1KiB").ok
    assert error_code(member.put_object, Bucket=bucket, Key="a", Body=bytes(1025)) == "QuotaExceeded"
    assert error_code(member.put_bucket_acl, Bucket=bucket, ACL="public-read") == "AccessDenied"


def test_admin_block_binds_the_owner(cluster, visit, bucket, user, anyone):
    cluster.admin("buckets", "set-owner", bucket, user)
    key = cluster.key(user)
    owner = cluster.s3(key)
    owner.put_bucket_acl(Bucket=bucket, ACL="public-read")
    cluster.admin("buckets", "block-public-access", bucket)
    flags = owner.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]
    for block, expected in [(flags, "OK"), ({**flags, "IgnorePublicAcls": False}, "AccessDenied")]:
        assert outcome(owner.put_public_access_block, Bucket=bucket, PublicAccessBlockConfiguration=block) == expected
    assert error_code(owner.delete_public_access_block, Bucket=bucket) == "AccessDenied"
    assert error_code(owner.delete_bucket, Bucket=bucket) == "AccessDenied"
    assert cluster.try_admin("access", "explain", "--user", user, "DeleteBucket", bucket).returncode == 1
    assert "An admin has blocked" in visit(key).post("bucket-block", bucket=bucket).text()
    assert error_code(anyone.list_objects_v2, Bucket=bucket) == "AccessDenied"
    cluster.admin("buckets", "block-public-access", bucket, "--lift")
    anyone.list_objects_v2(Bucket=bucket)


def test_expiring_admin_creates_no_lasting_admin(cluster, visit, user):
    name = cluster.admin("users", "create", unique("admin"), "--role=admin")["name"]
    admin = visit(cluster.key(name, "--expires=2d"))
    admin.open(f"user?name={name}")
    admin.act("Create access key", "cannot outlast", fields={})
    assert len(cluster.admin("access-keys", "list", name)) == 1
    for holder, expiry in [(name, "1d"), (user, "")]:
        admin.open(f"user?name={holder}")
        admin.act("Create access key", "Save the secret", fields={"expiry": expiry})
    assert "never" in cluster.try_admin("access-keys", "list", user).stdout
    assert "cannot outlast" in admin.post("edit-user", name=user, role="admin").text()


def test_link_shows_the_expiry_of_its_key(cluster, visit, s3, bucket, user):
    s3.put_object(Bucket=bucket, Key="a")
    cluster.admin("users", "update", user, f"--buckets={bucket}")
    ann = visit(cluster.key(user, "--expires=60h"))
    ann.open(f"object?bucket={bucket}&key=a")
    ann.act("Share", "download the object for 2 d", fields={"lifetime": "7d"})


def test_session_expires_with_its_key(cluster, user):
    key = cluster.key(user, "--expires=20s")
    session = cluster.s3(Key.issued(cluster.sts(key).assume_role()))
    eventually(lambda: outcome(session.list_buckets) == "ExpiredToken", "the end of the session")


def test_second_rotation_warns_of_expiry(cluster, user):
    rotation = ["access-keys", "rotate", cluster.key(user).id, "--grace=1d"]
    assert "expires" not in cluster.try_admin(*rotation).stderr
    assert "the new key expires" in cluster.try_admin(*rotation).stderr


def test_key_cannot_assume_a_configured_role(cluster, issuer):
    arn = "arn:aws:iam::000000000000:role/" + issuer.role("--buckets=demo")
    assert error_code(cluster.sts().assume_role, RoleArn=arn) == "AccessDenied"
    cluster.sts().assume_role(RoleArn=f"{arn}-unknown")


def test_role_quota_binds_other_clients(cluster, issuer, s3, anyone):
    issuer.role("--create-buckets", "--quota=1KiB")
    issuer.role("--create-buckets", claim="groups=unlimited")
    bucket = unique("own")
    cluster.s3(issuer.assume()).create_bucket(Bucket=bucket, ACL="public-read-write")
    for client in [s3, anyone]:
        assert error_code(client.put_object, Bucket=bucket, Key="a", Body=bytes(1025)) == "QuotaExceeded"
    anyone.put_object(Bucket=bucket, Key="a", Body=bytes(1024))


def test_role_cannot_grant_a_declared_bucket(cluster, issuer):
    issuer.role("--buckets=demo")
    session = cluster.s3(issuer.assume())
    user = session.list_buckets()["Owner"]["ID"]
    grant = {"Effect": "Allow", "Principal": {"AWS": user}, "Action": "s3:*", "Resource": "arn:aws:s3:::demo/*"}
    policy = json.dumps({"Statement": grant})
    session.put_object(Bucket="demo", Key="a")
    assert error_code(session.put_bucket_policy, Bucket="demo", Policy=policy) == "AccessDenied"
    assert error_code(session.put_bucket_acl, Bucket="demo", GrantRead=f"id={user}") == "AccessDenied"


def test_object_acl_does_not_outlast_the_role(cluster, issuer, s3):
    issuer.role("--buckets=demo", claim="groups=staff")
    issuer.role("--create-buckets")
    target = {"Bucket": "demo", "Key": "staff-only"}
    s3.put_object(**target)
    staff = cluster.s3(issuer.assume(groups=["staff"]))
    outcome(staff.put_object_acl, **target, GrantRead="id=" + staff.list_buckets()["Owner"]["ID"])
    assert error_code(cluster.s3(issuer.assume()).get_object, **target) == "AccessDenied"


def test_verified_email_names_a_person(ui, cluster, issuer, s3, bucket):
    role = issuer.role("--buckets=demo", claim="email=ann@example.com")
    ann = issuer.assume(name="Ann", email="ann@example.com", email_verified=True)
    unverified = issuer.assume(sub="other", name="Bob", email="ann@example.com")
    people = [each for each in cluster.admin("users", "people") if each["roles"] == [role]]
    [person] = [each for each in people if each["email"] == "ann@example.com"]
    ui.open("users")
    expect(ui.row(person["user"])).to_contain_text("ann@example.com")
    ui.check()
    assert ui.post("bucket-share", bucket=bucket, user="Ann@example.com").ok
    assert cluster.outcomes(ann, bucket) == {"OK"}
    assert cluster.outcomes(unverified, bucket) == {"AccessDenied"}
    cluster.admin("buckets", "set-owner", bucket, "ann@example.com")
    assert s3.get_bucket_acl(Bucket=bucket)["Owner"]["ID"] == person["user"]
    ui.open("buckets")
    expect(ui.row(bucket)).to_contain_text("ann@example.com")
    ui.check()


def test_shared_folder_is_listed(ui, visit, cluster, s3, bucket, user):
    for key in ["team/plan.txt", "private/a"]:
        s3.put_object(Bucket=bucket, Key=key)
    assert ui.post("bucket-share", bucket=bucket, user=user, prefix="team/").ok
    ann = visit(cluster.key(user))
    ann.open("buckets")
    ann.check()
    ann.follow(f"{bucket}/team/")
    ann.sees("plan.txt")
    ann.open(f"browse?bucket={bucket}")
    expect(ann.page.locator("tbody th")).to_have_text(["team/"])


def test_bucket_search_and_sorting(ui, s3):
    for name, size in {"sorted-a": 2048, "sorted-b": 900, "sorted-c": 10_240}.items():
        s3.create_bucket(Bucket=name)
        s3.put_object(Bucket=name, Key="a", Body=bytes(size))
    ui.open("buckets")
    ui.page.get_by_label("Search buckets").fill("ORTED")
    ui.page.keyboard.press("Enter")
    for order in ["abc", "bac", "cab"]:
        expect(ui.page.locator("tbody th")).to_have_text([f"sorted-{letter}" for letter in order])
        ui.page.get_by_role("button", name="Size").click()
    ui.check()


@pytest.mark.parametrize(("value", "warning"), [("*", "accepts every token"), ("a,b", "one value with a comma")])
def test_role_warnings(cluster, issuer, tmp_path, value, warning):
    role = unique("role")
    added = cluster.try_admin("roles", "add", role, f"--issuer={issuer.name}", f"--claim=team={value}", "--buckets=demo")
    assert added.stderr.count(warning) == 1
    cluster.admin("roles", "set", role, "--claim=team=placeholder")
    file = tmp_path / "settings.yaml"
    file.write_text(re.sub('"?placeholder"?', f'"{value}"', cluster.try_admin("settings", "show").stdout))
    applied = cluster.try_admin("settings", "apply", file)
    assert (applied.returncode, applied.stderr.count(warning)) == (0, 1), applied.stderr


def test_new_issuer_url_warns_of_lost_owners(cluster, issuer):
    issuer.role("--create-buckets")
    cluster.s3(issuer.assume()).create_bucket(Bucket="orphaned")
    assert "orphaned" in cluster.try_admin("issuers", "set", issuer.name, f"--url={issuer.url}/new").stderr


def test_scope_variable_is_refused(cluster, issuer, user):
    for command in [("access-keys", "create", user), ("roles", "set", issuer.role("--buckets=demo"))]:
        done = cluster.try_admin(*command, "--scope=demo/${aws:username}/")
        assert done.returncode != 0
        assert "taken literally" in done.stderr
