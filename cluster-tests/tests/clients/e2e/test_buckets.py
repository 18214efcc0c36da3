"""The forms of a bucket, checked through S3."""

import json

import botocore
import pytest
from browser import expect
from cluster import error_code, unique

TAGGED = {"ID": "tagged", "Status": "Enabled", "Expiration": {"Days": 90},
          "Filter": {"And": {"Prefix": "tmp/", "Tags": [{"Key": "kind", "Value": "scratch"}]}}}


def show(ui, bucket):
    ui.open(f"properties?bucket={bucket}")


def open_dialog(ui, label):
    ui.page.get_by_role("button", name=label, exact=True).click()
    return ui.page.locator("dialog[open]")


def submit(ui, label, result):
    ui.check(label.lower().replace(" ", "-"))
    ui.act(label, result, within=ui.page.locator("dialog[open]"))


def put(s3, bucket, *keys):
    for key in keys:
        s3.put_object(Bucket=bucket, Key=key, Body=b"data")


def deny(bucket, action):
    return {"Version": "2012-10-17", "Statement": [
        {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{bucket}/keep/*"}]}


def policy_of(s3, bucket):
    return json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])


def rules_of(s3, bucket):
    return s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]


@pytest.mark.parametrize("option", ["versioning", "lock"])
def test_creation_options(ui, s3, option):
    bucket = unique("created")
    ui.open("buckets")
    ui.act("Create bucket", "Bucket created", fields={"bucket": bucket, option: True})
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"
    if option == "lock":
        lock = s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]
        assert lock == {"ObjectLockEnabled": "Enabled"}
    else:
        assert error_code(s3.get_object_lock_configuration, Bucket=bucket) == "ObjectLockConfigurationNotFoundError"


def test_public_prefix_then_private(ui, s3, bucket, cluster):
    anyone = cluster.s3(signature=botocore.UNSIGNED)
    put(s3, bucket, "www/a", "secret")
    s3.put_object(Bucket=bucket, Key="by-acl", ACL="public-read")
    kept = deny(bucket, "s3:DeleteObject")
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(kept))
    show(ui, bucket)
    ui.act("Allow public read", "Public read access added", fields={"prefix": "www/"})
    ui.check()
    assert anyone.get_object(Bucket=bucket, Key="www/a")["Body"].read() == b"data"
    assert error_code(anyone.get_object, Bucket=bucket, Key="secret") == "AccessDenied"
    assert error_code(anyone.list_objects_v2, Bucket=bucket, Prefix="www/") == "AccessDenied"
    ui.open("buckets")
    expect(ui.row(bucket)).to_contain_text("Public")

    show(ui, bucket)
    ui.act("Make private", "The bucket is private", fields={})
    assert policy_of(s3, bucket) == kept
    for key in ["www/a", "by-acl"]:
        assert error_code(anyone.get_object, Bucket=bucket, Key=key) == "AccessDenied"


def test_share_and_remove(ui, s3, bucket, cluster):
    user = unique("guest")
    guest = cluster.s3(cluster.user(user))
    show(ui, bucket)
    dialog = open_dialog(ui, "Share with a user")
    dialog.get_by_label("User name").fill(user)
    dialog.get_by_label("Prefix").fill("team/")
    dialog.get_by_label("Read and write").check()
    submit(ui, "Share with a user", "Bucket shared")
    put(guest, bucket, "team/a")
    assert guest.list_objects_v2(Bucket=bucket, Prefix="team/")["KeyCount"] == 1
    assert error_code(guest.list_objects_v2, Bucket=bucket) == "AccessDenied"
    assert error_code(guest.put_object, Bucket=bucket, Key="other") == "AccessDenied"
    for _ in range(2):
        ui.act("Remove", "Statement removed", within=ui.row(user), fields={})
        ui.sees("access through other statements")
        ui.shown_values()
    assert error_code(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"


def test_policy_editor(ui, s3, bucket):
    show(ui, bucket)
    ui.page.get_by_text("Edit as JSON").click()
    editor = ui.page.locator("[name=policy]")
    wrong = json.dumps(deny(bucket, "s3:Fly"), indent=2)
    editor.fill(wrong)
    with ui.refused(409):
        ui.act("Save policy", "the action s3:Fly is not supported")
    expect(editor).to_have_value(wrong)
    ui.check()
    editor.fill(wrong.replace("Fly", "PutObject"))
    ui.act("Save policy", "Policy saved")
    assert policy_of(s3, bucket) == deny(bucket, "s3:PutObject")


def test_block(ui, s3, bucket):
    show(ui, bucket)
    ui.act("Change block", "block saved", fields={"block_public_policy": True})
    flags = s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"]
    assert [flag for flag, is_on in flags.items() if is_on] == ["BlockPublicPolicy"]
    expect(ui.page.get_by_role("button", name="Allow public read")).to_have_count(0)
    assert "Public access is blocked" in ui.post("bucket-public", bucket=bucket).text()


def test_lifecycle_preview(ui, s3, bucket):
    put(s3, bucket, "logs/a", "other")
    show(ui, bucket)
    dialog = open_dialog(ui, "Add lifecycle rule")
    for name, value in {"id": "logs", "prefix": "logs/", "days": "3"}.items():
        dialog.locator(f"[name={name}]").fill(value)
    ui.act("Preview", "Nothing would expire", within=dialog)
    dialog.locator("[name=ahead]").select_option("7")
    ui.act("Preview", "would expire: 1 ", within=dialog)
    assert error_code(rules_of, s3=s3, bucket=bucket) == "NoSuchLifecycleConfiguration"
    submit(ui, "Add lifecycle rule", "Lifecycle rule saved")
    assert rules_of(s3, bucket) == [
        {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 3}}]
    ui.act("Preview expiry", "logs/a", fields={"ahead": "30"})


def test_lifecycle_keeps_filters(ui, s3, bucket):
    other = {**TAGGED, "ID": "second"}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [TAGGED, other]})
    show(ui, bucket)
    ui.act("Change rule", "Lifecycle rule saved", fields={"days": "30"})
    assert rules_of(s3, bucket) == [{**TAGGED, "Expiration": {"Days": 30}}, other]
    ui.check()
    ui.act("Remove", "Lifecycle rule removed", fields={})
    assert rules_of(s3, bucket) == [other]


def test_stale_form(ui, s3, bucket):
    show(ui, bucket)
    tags = [{"Key": "newer", "Value": "yes"}]
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    with ui.refused(409):
        ui.act("Set tags", "changed after you opened", fields={"tag-name-0": "older"})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == tags


def test_tags(ui, s3, bucket):
    tags = [{"Key": f"key-{number:02}", "Value": "<a & b>"} for number in range(20)]
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    show(ui, bucket)
    ui.act("Set tags", "Tags saved", fields={"tag-name-20": "team", "tag-value-20": "storage"})
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == [*tags, {"Key": "team", "Value": "storage"}]


def test_cors(ui, s3, bucket):
    origins = ["https://a.example", "https://b.example"]
    show(ui, bucket)
    open_dialog(ui, "Add CORS rule").locator("[name=origins]").fill("\n".join(origins))
    submit(ui, "Add CORS rule", "CORS rule saved")
    ui.act("Change rule", "CORS rule saved", fields={"HEAD": False, "PUT": True, "seconds": "60"})
    assert s3.get_bucket_cors(Bucket=bucket)["CORSRules"] == [
        {"AllowedOrigins": origins, "AllowedMethods": ["GET", "PUT"], "MaxAgeSeconds": 60}]
    ui.check()
    ui.act("Remove", "CORS rule removed", fields={})
    assert error_code(s3.get_bucket_cors, Bucket=bucket) == "NoSuchCORSConfiguration"


def test_versioning_and_lock(ui, s3, bucket):
    show(ui, bucket)
    ui.act("Enable versioning", "Versioning enabled.")
    dialog = open_dialog(ui, "Enable Object Lock")
    dialog.get_by_label("Governance").check()
    dialog.get_by_role("textbox", name="Period").fill("2")
    dialog.get_by_label("I understand").check()
    submit(ui, "Enable Object Lock", "Object Lock saved")
    lock = s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"]
    assert lock["Rule"]["DefaultRetention"] == {"Mode": "GOVERNANCE", "Days": 2}
    expect(ui.page.get_by_role("button", name="Suspend versioning")).to_have_count(0)


def test_owner_and_quota(ui, s3, bucket):
    show(ui, bucket)
    expect(ui.page.get_by_role("button", name="Set quota", exact=True)).to_be_visible()
    ui.act("Change owner", "Owner changed", fields={"owner": "operator"})
    ui.sees(f"keeps access to {bucket}")
    ui.shown_values()
    ui.sees("Who can reach this bucket")
    expect(ui.page.get_by_role("cell", name="ownership", exact=True)).to_have_count(0)
    assert s3.get_bucket_acl(Bucket=bucket)["Owner"]["ID"] == "operator"
    ui.act("Set quota", "Quota saved", fields={"quota": "1KiB"})
    assert error_code(s3.put_object, Bucket=bucket, Key="big", Body=bytes(2000)) == "QuotaExceeded"
    ui.act("Set quota", "Quota saved", fields={"quota": "0"})
    s3.put_object(Bucket=bucket, Key="big", Body=bytes(2000))


def test_quota_does_not_pass_to_the_next_bucket_of_the_name(ui, s3, bucket):
    show(ui, bucket)
    ui.act("Set quota", "Quota saved", fields={"quota": "1KiB"})
    s3.delete_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="big", Body=bytes(2000))
    show(ui, bucket)
    ui.act("Set quota", "Quota saved", fields={"quota": "1KiB"})
    assert error_code(s3.put_object, Bucket=bucket, Key="more", Body=bytes(2000)) == "QuotaExceeded"


@pytest.mark.parametrize("is_versioned", [False, True])
def test_empty(ui, s3, bucket, is_versioned):
    put(s3, bucket, "a")
    if is_versioned:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    put(s3, bucket, "a", "b")
    s3.delete_object(Bucket=bucket, Key="b")
    s3.create_multipart_upload(Bucket=bucket, Key="c")
    show(ui, bucket)
    assert ui.post("empty-bucket", bucket=bucket, confirm="yes").status == 400
    ui.act("Empty bucket", "Bucket emptied", fields={"confirm": bucket})
    assert not {"Versions", "DeleteMarkers"} & s3.list_object_versions(Bucket=bucket).keys()
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)


def test_empty_revives_no_locked_version(ui, s3):
    bucket = unique("locked")
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    put(s3, bucket, "held", "loose")
    s3.put_object_legal_hold(Bucket=bucket, Key="held", LegalHold={"Status": "ON"})
    s3.delete_object(Bucket=bucket, Key="held")
    show(ui, bucket)
    assert "Items deleted: 1. Refused: 1" in ui.post("empty-bucket", bucket=bucket, confirm=bucket).text()
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


def test_reader_changes_nothing(visit, bucket, cluster):
    user = unique("reader")
    cluster.user(user, "--buckets", bucket)
    reader = visit(cluster.key(user, "--allow", "read"))
    show(reader, bucket)
    reader.sees("Lifecycle rules")
    expect(reader.page.locator("main").get_by_role("button")).to_have_count(0)
    for action in ["bucket-public", "bucket-private", "bucket-block", "bucket-tags", "bucket-lock", "bucket-owner",
                   "bucket-quota", "lifecycle-rule", "preview-lifecycle", "empty-bucket"]:
        assert reader.post(action, bucket=bucket, confirm=bucket, days="1").status == 403, action
