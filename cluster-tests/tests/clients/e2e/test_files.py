"""Downloads, incomplete uploads, and what the console offers and refuses on files."""

import gzip
import io
import json
import os
import re
import zipfile
from pathlib import Path

from browser import expect
from cluster import unique
from processes import eventually, program, succeed
from test_interruptions import content, text_file
from test_objects import UNTIL, button, deny, fill, keys, open_dialog

# The parts of an aborted upload count until they have this age.
CONFIG = {"garbage": {"min_age": "0s"}}
PART = 5 << 20


def link(ui, name):
    return ui.page.get_by_role("link", name=name, exact=True)


def get(ui, path):
    return ui.context.request.get(ui.url + path)


def all_steps(ui, action, **fields):
    """The last response of an action on many objects."""
    response = ui.post(action, **fields)
    while response.ok and response.json()["next"]:
        response = ui.post(action, **fields, **dict(response.json()["next"]))
    return response


def start_upload(s3, bucket, key, *bodies):
    """Returns the arguments that complete the upload."""
    upload = {"Bucket": bucket, "Key": key}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    parts = [{"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}
             for number, body in enumerate(bodies, 1)]
    return {**upload, "MultipartUpload": {"Parts": parts}}


def test_incomplete_upload_is_shown_and_aborted(ui, s3, bucket):
    start_upload(s3, bucket, "f/large", bytes(2048), bytes(1024))
    ui.open(f"browse?bucket={bucket}&prefix=g/")
    expect(link(ui, "Show the uploads")).to_have_count(0)
    ui.open(f"buckets?search={bucket}")
    expect(ui.row(bucket)).to_contain_text(re.compile(r"\+ 3(\.0)? KiB in incomplete uploads"))
    ui.check()
    ui.follow(bucket)
    ui.check()
    ui.follow("Show the uploads")
    expect(ui.row("f/large")).to_contain_text(re.compile(r"3(\.0)? KiB"))
    ui.check()
    ui.act("Abort", "Upload aborted.", fields={})
    ui.sees("No incomplete uploads")
    assert "Uploads" not in s3.list_multipart_uploads(Bucket=bucket)
    eventually(lambda: "in incomplete uploads" not in get(ui, f"buckets?search={bucket}").text(), "the parts to go")


def test_uploads_of_one_key_span_pages(ui, s3, bucket):
    for _ in range(52):
        start_upload(s3, bucket, "same")
    ui.open(f"uploads?bucket={bucket}")
    expect(ui.row("same")).to_have_count(50)
    ui.follow("Next page")
    expect(ui.row("same")).to_have_count(2)


def test_a_hidden_lock_stops_a_move(visit, cluster, s3):
    name = unique("locked")
    s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=name, Key="held", Body=b"a", ObjectLockLegalHoldStatus="ON")
    s3.put_object(Bucket=name, Key="retained", Body=b"a", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=UNTIL)
    fill(s3, name, "free")
    ui = visit(cluster.user(unique("ann"), "--buckets", name))
    assert ui.post("move", bucket=name, key="free", to_bucket=name, to="moved").ok
    for key, action in [("held", "s3:GetObjectLegalHold"), ("retained", "s3:GetObjectRetention")]:
        deny(s3, name, action)
        assert "You may not see whether" in ui.post("move", bucket=name, key=key, to_bucket=name, to="new").text()
    assert keys(s3, name) == ["held", "moved", "retained"]


def test_a_move_continues_past_the_copy_of_a_multipart_object(ui, s3, bucket):
    other = unique("other")
    s3.create_bucket(Bucket=other)
    first = os.urandom(PART)
    for key in ["f/a", "f/b"]:
        s3.complete_multipart_upload(**start_upload(s3, bucket, key, first, b"end"))
    s3.copy_object(Bucket=other, Key="f/a", CopySource=f"{bucket}/f/a")
    s3.put_object(Bucket=other, Key="f/b", Body=first + b"END")
    assert s3.head_object(Bucket=other, Key="f/a")["ETag"] != s3.head_object(Bucket=bucket, Key="f/a")["ETag"]
    response = all_steps(ui, "move", bucket=bucket, prefix="f/", to_bucket=other, to="f/", continued="")
    assert '"f/b" exists already' in response.text()
    assert keys(s3, bucket) == ["f/b"]
    assert content(s3, other, "f/a") == first + b"end"


def test_typed_prefixes_lose_a_leading_slash(ui, s3, bucket):
    for prefix in ["/", "../docs/"]:
        assert ui.post("bucket-public", bucket=bucket, prefix=prefix).text().startswith("Invalid prefix:")
    assert ui.post("bucket-public", bucket=bucket, prefix="/docs/ ").ok
    (statement,) = json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"]
    assert statement["Resource"] == f"arn:aws:s3:::{bucket}/docs/*"
    fill(s3, bucket, "a")
    assert ui.post("copy", bucket=bucket, key="a", to_bucket=bucket, to="../a").text().startswith("Invalid to:")
    assert ui.post("copy", bucket=bucket, key="a", to_bucket=bucket, to="/backup/").ok
    assert ui.post("copy", bucket=bucket, key="a", to_bucket=bucket, to="backup/").text().startswith("Invalid to:")
    assert keys(s3, bucket) == ["a", "backup/a"]


def test_editing_a_rule_keeps_its_leading_slash(ui, s3, bucket):
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "/logs/"}, "Expiration": {"Days": 5}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    ui.open(f"properties?bucket={bucket}")
    with ui.refused(400):
        ui.act("Change rule", "Add another rule for it", fields={"markers": True})
    expect(ui.page.locator("dialog[open] [name=markers]")).to_have_attribute("aria-invalid", "true")
    ui.cancel()
    ui.act("Change rule", "Lifecycle rule saved.", fields={"days": "6"})
    assert ui.post("lifecycle-rule", bucket=bucket, id="new", prefix="/drafts/", days="1").ok
    rules = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert [rule["Filter"]["Prefix"] for rule in rules] == ["/logs/", "drafts/"]


def test_a_refused_bucket_name_gives_its_rule(ui):
    for name, rule in [("ui", "it must have 3 to 63 characters"), ("192.168.1.1", "an IP address"), ("a..b", "adjacent dots")]:
        assert re.fullmatch(f"Invalid bucket: .*{rule}\\.", ui.post("create-bucket", bucket=name).text())


def test_zip_has_empty_folders_and_streams(ui, s3, bucket, tmp_path):
    fill(s3, bucket, "f/", "f/a", "f/empty/")
    s3.put_object(Bucket=bucket, Key="f/large", Body=os.urandom(3 << 20))
    s3.put_object(Bucket=bucket, Key="f/nothing", Body=b"")
    archive = tmp_path / "f.zip"
    archive.write_bytes(get(ui, f"zip?bucket={bucket}&prefix=f/").body())
    listed = succeed([program("java"), Path(__file__).with_name("ListZip.java"), archive])
    assert listed.splitlines() == ["a 3", "empty/ 0", f"large {3 << 20}", "nothing 0"]


def test_zip_names_what_it_omits(visit, cluster, s3, bucket):
    fill(s3, bucket, "a", "b")
    statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/b"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))
    ui = visit(cluster.user(unique("ann"), "--buckets", bucket))
    with zipfile.ZipFile(io.BytesIO(get(ui, f"zip?bucket={bucket}").body())) as archive:
        assert archive.namelist() == ["a", "NOT-INCLUDED.txt"]
        assert archive.read("a") == b"a"
        assert archive.read("NOT-INCLUDED.txt").startswith(b'"b": ')


def test_a_download_matches_its_name(ui, s3, bucket):
    packed = gzip.compress(b"text")
    for key, expected in [("log.gz", packed), ("page.txt", b"text")]:
        s3.put_object(Bucket=bucket, Key=key, Body=packed, ContentEncoding="gzip")
        ui.open(f"object?bucket={bucket}&key={key}")
        assert ui.download(link(ui, "Download")).read_bytes() == expected


def test_deleting_the_version_in_view_leaves_its_page(ui, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old = s3.put_object(Bucket=bucket, Key="f/a", Body=b"old")["VersionId"]
    s3.put_object(Bucket=bucket, Key="f/a", Body=b"newer content")
    ui.open(f"object?bucket={bucket}&key=f/a&version={old}")
    ui.act("Delete", "newer content", ui.row(old), fields={})
    ui.act("Delete", "Nothing here yet", ui.row("Current"), fields={})


def test_the_past_says_who_can_restore(ui, visit, cluster):
    key = cluster.user(unique("ann"), "--create-buckets=true")
    name = unique("own")
    cluster.s3(key).create_bucket(Bucket=name)
    cluster.admin("buckets", "history", "set", name, "--window", "1h", "--yes")
    assert ui.post("create-snapshot", bucket=name, name="one").ok
    owner = visit(key)
    owner.open(f"past?bucket={name}&snapshot=one")
    owner.sees("Restoring needs the admin role")
    owner.check()
    assert "Restoring needs" not in get(ui, f"past?bucket={name}&snapshot=one").text()


def test_a_reader_is_offered_what_works(visit, cluster, s3, bucket):
    fill(s3, bucket, "f/a")
    user = unique("ann")
    ui = visit(cluster.user(user))
    cluster.admin("access", "grant", f"--user={user}", "--read", f"{bucket}/f/")
    ui.open(f"browse?bucket={bucket}")
    expect(link(ui, "Download ZIP")).to_have_count(0)
    ui.follow("f/")
    expect(link(ui, "Download ZIP")).to_be_visible()
    expect(button(ui.page, "Copy folder")).to_have_count(0)

    other = unique("other")
    s3.create_bucket(Bucket=other)
    cluster.admin("access", "grant", f"--user={user}", "--write", f"{other}/in/")
    ui.page.reload()
    expect(button(ui.page, "Move folder")).to_have_count(0)
    dialog = open_dialog(ui, "Copy folder")
    expect(dialog.get_by_label("Destination bucket")).to_have_value("")
    dialog.get_by_label("Destination bucket").fill(other)
    button(dialog, "Copy folder").click()
    ui.sees("Objects copied: 1.")
    assert keys(s3, other) == ["in/f/a"]


def test_an_upload_survives_a_dropped_check(ui, s3, bucket):
    ui.open(f"browse?bucket={bucket}")
    ui.page.route("**/exists?*key=b", lambda route: route.abort(), times=1)
    ui.upload([text_file(name) for name in "abc"])
    ui.sees("Uploaded 3 of 3")
    assert keys(s3, bucket) == ["a", "b", "c"]


def test_a_failed_refresh_does_not_hide_a_deletion(ui, s3, bucket):
    fill(s3, bucket, "a")
    ui.open(f"browse?bucket={bucket}")
    ui.page.route("**/browse?*", lambda route: route.abort())
    ui.act("Delete", "Deleted.", fields={})
    ui.sees("This page is out of date")
    assert keys(s3, bucket) == []
