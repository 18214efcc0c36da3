"""The links from the status to its remedies, the rotation of bucket keys, and who may list a bucket's changes."""

import time

from browser import expect
from cluster import unique
from processes import eventually


def follow_remedy(ui, code, label):
    ui.open("")
    ui.page.locator(f"details[data-key={code}] summary").click()
    ui.check()
    ui.follow(label)


def bucket_key(cluster, bucket):
    return next(key for key in cluster.admin("keys", "list")["buckets"] if key["bucket"] == bucket)


def status_text(cluster):
    return cluster.try_admin("--json", "status").stdout


def test_rotation_while_rewrap_is_paused(ui, visit, cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=b"data")
    cluster.admin("jobs", "pause", "rewrap")
    ui.open("encryption")
    ui.sees("keys rotate-master")
    ui.act("Rotate", "not being rewrapped yet", ui.row(bucket))
    ui.check()
    ui.shown_values()
    expect(ui.row(bucket)).to_contain_text("1 to rewrap")
    assert "the keys are rotated" in cluster.try_admin("keys", "rotate", bucket).stderr
    assert bucket_key(cluster, bucket)["version"] == 3

    viewer = visit(cluster.user(unique("viewer"), "--role", "viewer"))
    expect(viewer.page.locator("details[data-key=job-paused]")).to_be_visible()
    expect(viewer.page.locator("details[data-key=job-paused] a")).to_have_count(0)

    follow_remedy(ui, "job-paused", "Resume rewrap")
    ui.act("Resume", "Job resumed", ui.page.locator("#job-rewrap"))
    eventually(lambda: bucket_key(cluster, bucket)["stale_data_keys"] == 0, "the resumed job to rewrap the key")


def test_quota_of_an_earlier_bucket_is_noted_until_it_is_removed(ui, cluster, s3, bucket):
    ui.open(f"properties?bucket={bucket}")
    ui.act("Set quota", "Quota saved", fields={"quota": "1KiB"})
    s3.delete_bucket(Bucket=bucket)
    s3.create_bucket(Bucket=bucket)
    follow_remedy(ui, "bucket-quota-inactive", f"Set the quota of {bucket}")
    assert "bucket-quota-inactive" in status_text(cluster)
    ui.act("Set quota", "Quota saved", fields={"quota": "0"})
    assert "bucket-quota-inactive" not in status_text(cluster)


def test_only_an_admin_sees_the_keys_of_changes(ui, visit, cluster):
    for role in [[], ["--role", "operator"]]:
        owner = cluster.user(unique("owner"), "--create-buckets", *role)
        bucket = unique("own")
        s3 = cluster.s3(owner)
        s3.create_bucket(Bucket=bucket)
        cluster.admin("buckets", "history", "set", bucket, "--window", "1h", "--yes")
        s3.put_object(Bucket=bucket, Key="hidden-key", Body=b"data")
        time.sleep(1.1)
        s3.delete_object(Bucket=bucket, Key="hidden-key")
        ui.open(f"changes?bucket={bucket}")
        ui.sees("hidden-key")
        other = visit(owner)
        for page, status in [("changes", 403), ("history", 200)]:
            response = other.context.request.get(f"{other.url}{page}?bucket={bucket}")
            assert response.status == status
            assert "hidden-key" not in response.text()
