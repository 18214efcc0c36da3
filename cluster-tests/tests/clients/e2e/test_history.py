"""Browsing and restoring a bucket's past."""

import re
import time

import pytest
from browser import expect


def set_window(cluster, bucket, window):
    cluster.admin("buckets", "history", "set", bucket, "--window", window, "--yes")


@pytest.mark.parametrize(("year", "cause"), [(2020, "only reaches back to"), (2999, "It is now")])
def test_time_outside_the_window_offers_no_restore(ui, cluster, bucket, year, cause):
    set_window(cluster, bucket, "1h")
    ui.open(f"past?bucket={bucket}&time={year}-01-01T00:00")
    expect(ui.page.locator("body")).to_contain_text(re.compile(cause + r" [\d-]+ [\d:]+ UTC"))
    expect(ui.page.get_by_role("link", name="Restore bucket")).to_have_count(0)


@pytest.mark.parametrize(("window", "result"), [("1h", "shorter than this preview"), ("3h", "for up to 3 h")])
def test_confirmation_goes_by_the_current_window(ui, cluster, s3, bucket, window, result):
    set_window(cluster, bucket, "2h")
    s3.put_object(Bucket=bucket, Key="a", Body=b"data")
    cluster.admin("snapshots", "create", bucket, "one")
    s3.delete_object(Bucket=bucket, Key="a")
    ui.open(f"restore-past?bucket={bucket}&snapshot=one")
    ui.page.get_by_role("button", name="Preview", exact=True).click()
    expect(ui.page.locator("body")).to_contain_text("for up to 2 h")
    set_window(cluster, bucket, window)
    ui.page.get_by_role("button", name="Restore", exact=True).click()
    expect(ui.page.locator("body")).to_contain_text(result)


def test_partial_restore_returns_what_is_left(ui, cluster, s3, bucket):
    set_window(cluster, bucket, "off")
    s3.put_object(Bucket=bucket, Key="a", Body=b"data")
    time.sleep(1)
    before = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
    set_window(cluster, bucket, "1h")
    s3.delete_object(Bucket=bucket, Key="a")
    ui.open("backends")
    expect(ui.page.get_by_role("group", name="Space by backend")).to_contain_text("Backups")
    expect(ui.page.locator("body")).to_contain_text("buckets history set")
    ui.open(f"restore-past?bucket={bucket}&time={before}")
    ui.page.get_by_label("Accept a partial result").check()
    ui.page.get_by_role("button", name="Preview", exact=True).click()
    expect(ui.page.locator("body")).to_contain_text("only reaches back to")
    ui.page.get_by_role("button", name="Restore", exact=True).click()
    expect(ui.page.locator("body")).to_contain_text("Restore finished")
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"data"


def confirm_restore(ui):
    ui.page.get_by_role("button", name="Preview", exact=True).click()
    ui.page.get_by_role("button", name="Restore", exact=True).click()
    expect(ui.page.locator("body")).to_contain_text("Restore finished")


def put_and_delete(cluster, s3, bucket):
    set_window(cluster, bucket, "1h")
    s3.put_object(Bucket=bucket, Key="f/a", Body=b"data")
    time.sleep(1.1)
    s3.delete_object(Bucket=bucket, Key="f/a")


def test_history_page_undoes_a_deletion_and_its_restore(ui, cluster, s3, bucket):
    put_and_delete(cluster, s3, bucket)
    ui.open(f"changes?bucket={bucket}")
    ui.sees("f/a")
    ui.open(f"history?bucket={bucket}")
    ui.page.get_by_role("link", name="Restore to before").click()
    confirm_restore(ui)
    assert s3.get_object(Bucket=bucket, Key="f/a")["Body"].read() == b"data"
    ui.open(f"history?bucket={bucket}")
    ui.page.get_by_role("link", name="Undo", exact=True).click()
    confirm_restore(ui)
    assert s3.list_objects_v2(Bucket=bucket)["KeyCount"] == 0


def test_deleted_bucket_is_restored_without_typing_a_time(ui, cluster, s3, bucket):
    put_and_delete(cluster, s3, bucket)
    s3.delete_bucket(Bucket=bucket)
    ui.open("buckets")
    ui.page.get_by_role("row").filter(has_text=bucket).get_by_role("link", name="Restore").click()
    ui.sees("Its last deletions began at")
    confirm_restore(ui)
    assert s3.get_object(Bucket=bucket, Key="f/a")["Body"].read() == b"data"
