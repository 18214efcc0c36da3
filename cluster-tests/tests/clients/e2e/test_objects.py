"""The console's forms on objects, checked through S3."""

import json
import zipfile
from datetime import UTC, datetime

import pytest
from browser import expect
from cluster import error_code, unique

UNTIL = datetime(datetime.now(UTC).year + 2, 1, 1, tzinfo=UTC)
UNTIL_FIELD = UNTIL.strftime("%Y-%m-%dT%H:%M")


def fill(s3, bucket, *names):
    for name in names:
        s3.put_object(Bucket=bucket, Key=name, Body=b"" if name.endswith("/") else name.encode())


def keys(s3, bucket):
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def select(ui, *names):
    for name in names:
        ui.page.get_by_role("checkbox", name=f"Select {name}", exact=True).check()


def button(within, name):
    return within.get_by_role("button", name=name, exact=True)


def open_dialog(ui, name):
    button(ui.page, name).click()
    return ui.page.locator("dialog[open]")


def deny(s3, bucket, action):
    statement = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


@pytest.fixture
def tenant(visit, cluster, bucket):
    return visit(cluster.user(unique("ann"), "--buckets", bucket))


@pytest.fixture
def version(ui, s3):
    """A version in a bucket with Object Lock, with its page open."""
    name = unique("locked")
    s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    stored = s3.put_object(Bucket=name, Key="record", Body=b"record")
    ui.open(f"object?bucket={name}&key=record")
    return {"Bucket": name, "Key": "record", "VersionId": stored["VersionId"]}


def test_delete_selected(ui, s3, bucket):
    fill(s3, bucket, "f/a", "f/ab", "f/sub/c", "f/sub2/d")
    ui.open(f"browse?bucket={bucket}&prefix=f/")
    select(ui, "a", "sub/")
    ui.sees("2 selected")
    ui.check()
    ui.act("Delete selected", "Objects deleted: 2", fields={})
    assert keys(s3, bucket) == ["f/ab", "f/sub2/d"]


def test_select_all_takes_unusual_names(ui, s3, bucket):
    fill(s3, bucket, "f/line\r\nbreak", "f/\"'&=%41+ ü", "other")
    ui.open(f"browse?bucket={bucket}&prefix=f/")
    ui.page.get_by_label("Select all on this page").check()
    ui.act("Delete selected", "Objects deleted: 2", fields={})
    assert keys(s3, bucket) == ["other"]


@pytest.mark.parametrize(("label", "result", "left"), [
    ("Copy selected", "Objects copied: 2", ["a", "b", "sub/c"]),
    ("Move selected", "Objects moved: 2", ["b"]),
])
def test_transfer_selected(ui, s3, bucket, label, result, left):
    fill(s3, bucket, "a", "b", "sub/c")
    ui.open(f"browse?bucket={bucket}")
    select(ui, "a", "sub/")
    ui.act(label, result, fields={"to": "to"})
    assert keys(s3, bucket) == [*left, "to/a", "to/sub/c"]


def test_download_selected(ui, s3, bucket):
    fill(s3, bucket, "a", "b", "sub/", "sub/c")
    ui.open(f"browse?bucket={bucket}")
    select(ui, "a", "sub/")
    with zipfile.ZipFile(ui.download(button(ui.page, "Download selected"))) as archive:
        assert archive.namelist() == ["a", "sub/", "sub/c"]


def test_new_folder(ui, s3, bucket):
    ui.open(f"browse?bucket={bucket}&prefix=f/")
    ui.act("New folder", "Name: enter a name", fields={"new_folder": ".."})
    ui.check()
    ui.cancel()
    ui.act("New folder", "Folder created", fields={"new_folder": "/reports"})
    ui.sees("Nothing here yet")
    assert keys(s3, bucket) == ["f/reports/"]


def test_new_folder_replaces_nothing(ui, s3, bucket):
    s3.put_object(Bucket=bucket, Key="f/", Body=b"content")
    ui.open(f"browse?bucket={bucket}")
    ui.act("New folder", "exists already", fields={"new_folder": "f"})
    assert s3.get_object(Bucket=bucket, Key="f/")["Body"].read() == b"content"


def test_previous_page(ui, s3, bucket):
    fill(s3, bucket, *(f"{number:03}" for number in range(201)))
    ui.open(f"browse?bucket={bucket}")
    for link, first in [("Next", "100"), ("Next", "200"), ("Previous", "100"), ("Previous", "000")]:
        ui.follow(f"{link} page")
        expect(ui.page.locator("tbody th").first).to_have_text(first)
    expect(ui.page.get_by_role("link", name="Previous page")).to_have_count(0)


def test_tags(ui, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Tagging="drop=1&keep=2")
    ui.open(f"object?bucket={bucket}&key=a")
    dialog = open_dialog(ui, "Edit tags")
    button(dialog, "Add tag").click()
    dialog.locator("[name=tag-name-3]").fill("new")
    dialog.locator("[name=tag-value-3]").fill("a=b")
    button(dialog, "Remove").first.click()
    ui.check()
    button(dialog, "Edit tags").click()
    ui.sees("Tags saved")
    tags = s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"]
    assert tags == [{"Key": "keep", "Value": "2"}, {"Key": "new", "Value": "a=b"}]


def test_legal_hold_is_on_the_shown_version(ui, s3, version):
    fill(s3, version["Bucket"], version["Key"])
    ui.act("Place legal hold", "Legal hold placed", fields={})
    assert error_code(s3.delete_object, **version) == "AccessDenied"
    ui.follow(version["VersionId"])
    ui.act("Remove legal hold", "Legal hold removed", fields={})
    assert s3.get_object_legal_hold(**version)["LegalHold"]["Status"] == "OFF"


def test_governance_needs_an_override(ui, s3, version):
    ui.act("Edit retention", "Retention saved", fields={"until": UNTIL_FIELD})
    assert s3.get_object_retention(**version)["Retention"] == {"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL}
    dialog = open_dialog(ui, "Edit retention")
    dialog.get_by_role("radio", name="None").check()
    with ui.refused(409):
        button(dialog, "Edit retention").click()
        ui.sees("choose to override it")
    ui.check()
    dialog.get_by_label("Override the current retention").check()
    button(dialog, "Edit retention").click()
    ui.sees("Retention removed")
    assert "ObjectLockMode" not in s3.head_object(**version)


def test_compliance_can_only_be_extended(ui, s3, version):
    dialog = open_dialog(ui, "Edit retention")
    dialog.get_by_role("radio", name="Compliance").check()
    dialog.get_by_label("Keep until").fill(UNTIL_FIELD)
    dialog.get_by_label("cannot be undone").check()
    button(dialog, "Edit retention").click()
    ui.sees("Retention saved")
    assert s3.get_object_retention(**version)["Retention"]["Mode"] == "COMPLIANCE"
    expect(open_dialog(ui, "Edit retention").get_by_role("radio")).to_have_count(1)


def test_denied_actions_are_not_offered(tenant, s3, bucket):
    fill(s3, bucket, "a")
    tenant.open(f"browse?bucket={bucket}")
    deny(s3, bucket, ["s3:DeleteObject", "s3:PutObject"])
    with tenant.refused(403):
        tenant.act("Delete", "You may not delete this object", fields={})
    for name in ["Delete", "New folder"]:
        expect(button(tenant.page, name)).to_have_count(0)


def test_a_bucket_with_objects_stays(ui, s3, bucket):
    ui.open(f"browse?bucket={bucket}")
    fill(s3, bucket, "a")
    with ui.refused(409):
        ui.act("Delete bucket", "not empty", fields={})
    assert keys(s3, bucket) == ["a"]


def test_actions_fit_a_phone(ui, s3, bucket):
    fill(s3, bucket, "quarterly_report_of_the_storage_team_final.pdf")
    ui.page.set_viewport_size({"width": 375, "height": 700})
    ui.open(f"browse?bucket={bucket}")
    box = button(ui.page, "Delete").bounding_box()
    assert box["x"] + box["width"] <= 375
    words = "name => [...name.childNodes].filter(node => node.data).map(node => node.data)"
    assert "storage_" in ui.page.locator("tbody .name").evaluate(words)
