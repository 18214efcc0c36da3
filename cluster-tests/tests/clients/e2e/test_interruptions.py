"""The console with a slow network, two actions at once, and work that is stopped or interrupted."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from browser import expect
from cluster import unique
from test_objects import UNTIL, button, fill, keys, open_dialog, select

# More than two steps can take.
MANY = [f"f/{number:04}" for number in range(2001)]


@contextlib.contextmanager
def held(ui, pattern, skipped=0):
    """Holds back the matching requests, except the first `skipped`, until the block ends."""
    routes = []

    def hold(route):
        nonlocal skipped
        skipped -= 1
        if skipped >= 0:
            route.continue_()
        else:
            routes.append(route)

    ui.page.route(pattern, hold)
    yield routes
    skipped = 1 << 30
    for route in routes:
        route.continue_()


def text_file(name):
    return {"name": name, "mimeType": "text/plain", "buffer": b"new"}


def content(s3, bucket, key):
    return s3.get_object(Bucket=bucket, Key=key)["Body"].read()


def count(s3, bucket, prefix=""):
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix)
    return sum(page["KeyCount"] for page in pages)


def go_on(ui):
    button(ui.page, "Continue").click()
    button(ui.page.locator("dialog[open]"), "Continue").click()


@pytest.fixture
def crowded(s3, bucket):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda name: s3.put_object(Bucket=bucket, Key=name, Body=b"x"), MANY))
    return bucket


def test_an_answer_reaches_one_question(ui, s3, bucket):
    fill(s3, bucket, "a.txt", "other")
    ui.open(f"browse?bucket={bucket}")
    question = ui.page.locator("dialog[open]")
    with ui.page.expect_response("**/exists?*"), held(ui, "**/exists?*"):
        ui.upload(text_file("a.txt"))
        button(ui.row("other"), "Delete").click()
    ui.check()
    expect(question.get_by_role("heading")).to_have_text("Delete?")
    ui.cancel()
    button(question, "Replace").click()
    ui.sees("Uploaded 1 of 1")
    assert keys(s3, bucket) == ["a.txt", "other"]
    assert content(s3, bucket, "a.txt") == b"new"


def test_an_upload_leaves_a_dialog_and_the_ticks(ui, s3, bucket):
    fill(s3, bucket, "a")
    ui.open(f"browse?bucket={bucket}")
    with held(ui, "**/data?*"):
        ui.upload(text_file("b"))
        select(ui, "a")
        dialog = open_dialog(ui, "New folder")
        dialog.get_by_label("Name").fill("typed")
    ui.sees("Uploaded 1 of 1")
    expect(dialog.get_by_label("Name")).to_have_value("typed")
    ui.cancel()
    expect(ui.page.get_by_role("checkbox", name="Select b", exact=True)).not_to_be_checked()
    expect(ui.page.get_by_role("checkbox", name="Select a", exact=True)).to_be_checked()


def test_an_error_outlasts_other_messages(ui, bucket):
    ui.open(f"browse?bucket={bucket}")
    ui.page.route("**/data?*key=bad", lambda route: route.fulfill(status=400, body="Refused for this test."))
    with held(ui, "**/data?*key=slow"), ui.refused(400):
        ui.upload(text_file("slow"))
        ui.upload(text_file("bad"))
        ui.sees("Refused for this test")
    ui.sees("Uploaded 1 of 1")
    ui.check()
    dialog = open_dialog(ui, "New folder")
    dialog.get_by_label("Name").fill("next")
    button(dialog, "New folder").click()
    ui.sees("Folder created")
    ui.sees("Refused for this test")
    button(ui.page, "Dismiss").click()
    expect(ui.page.get_by_text("Refused for this test")).to_have_count(0)


def test_cancel_discards_what_was_typed(ui, cluster):
    name = unique("ann")
    cluster.user(name)
    ui.open(f"user?name={name}")
    dialog = open_dialog(ui, "Edit user")
    before = dialog.locator("[name=role]").input_value()
    dialog.locator("[name=role]").select_option("admin")
    ui.page.keyboard.press("Escape")
    ui.page.get_by_role("dialog", name="Discard?").get_by_role("button", name="Cancel").click()
    expect(dialog.locator("[name=role]")).to_have_value("admin")
    ui.cancel()
    expect(open_dialog(ui, "Edit user").locator("[name=role]")).to_have_value(before)


def test_a_secret_outlasts_the_login(visit, cluster):
    name = unique("boss")
    ui = visit(cluster.user(name, "--role", "admin"))
    ui.open(f"user?name={name}")
    dialog = open_dialog(ui, "Rotate")
    dialog.locator("select").select_option(label="Delete it now")
    with ui.page.expect_response("**/login*"):
        button(dialog, "Rotate").click()
    ui.page.keyboard.press("Escape")
    ui.check()
    with ui.page.expect_navigation(url="**/login*"):
        key = ui.shown_values()
    visit(key).sees(name)


def test_a_page_says_when_it_is_out_of_date(ui):
    with held(ui, ui.page.url):
        ui.sees("This node does not respond")
        ui.check()
    expect(ui.page.get_by_text("out of date")).to_have_count(0)
    ui.page.evaluate("getSelection().selectAllChildren(document.querySelector('h1'))")
    ui.sees("Updates are paused")


def test_a_move_stops_and_continues_after_a_reload(ui, s3, crowded):
    ui.open(f"browse?bucket={crowded}&prefix=f/")
    with held(ui, "**/move?*", skipped=1):
        ui.act("Move folder", "is running", fields={"to": "g"})
        ui.check()
        button(ui.page, "Stop").click()
    ui.sees("has stopped")
    ui.sees(f"Objects moved: {count(s3, crowded, 'g/'):,} of 2,001")
    ui.page.reload()
    ui.check()
    go_on(ui)
    expect(ui.page.get_by_text("Objects moved: 2,001.")).to_be_visible(timeout=300_000)
    assert (count(s3, crowded, "f/"), count(s3, crowded, "g/")) == (0, 2001)


@pytest.mark.parametrize(("page", "label", "result"), [
    ("browse", "Delete folder", "Objects deleted: 2,001."),
    ("properties", "Empty bucket", "Bucket emptied. Items deleted: at least 2,001."),
])
def test_a_deletion_continues_after_a_lost_request(ui, s3, crowded, page, label, result):
    ui.open(f"{page}?bucket={crowded}&prefix=f/")
    ui.page.route("**/ui/*", lambda route: route.abort() if "after=" in (route.request.post_data or "") else route.fallback())
    ui.act(label, "has stopped", fields={"confirm": crowded} if page == "properties" else {})
    assert 1001 <= count(s3, crowded) <= 1002
    ui.page.unroute_all()
    ui.errors.clear()
    ui.page.reload()
    go_on(ui)
    ui.sees(result)
    assert count(s3, crowded) == 0


def test_a_repeated_move_passes_over_its_own_copies_only(ui, s3, bucket):
    fill(s3, bucket, "f/", "f/a", "f/b", "g/", "g/b")
    s3.copy_object(Bucket=bucket, Key="g/a", CopySource=f"{bucket}/f/a")

    def move(**extra):
        fields = {"bucket": bucket, "prefix": "f/", "to_bucket": bucket, "to": "g", **extra}
        response = ui.post("move", **fields)
        while response.ok:
            response = ui.post("move", **fields, **dict(response.json()["next"]))
        return response.text()

    assert '"g/a" exists already' in move()
    assert '"g/b" exists already' in move(continued="")
    assert keys(s3, bucket) == ["f/b", "g/", "g/a", "g/b"]
    assert content(s3, bucket, "g/b") == b"g/b"


def test_a_folder_moves_to_the_root(ui, s3, bucket):
    fill(s3, bucket, "f/", "f/a")
    ui.open(f"browse?bucket={bucket}&prefix=f/")
    ui.act("Move folder", "Objects moved: 2.", fields={"to": "/"})
    assert keys(s3, bucket) == ["a"]


@pytest.mark.parametrize("to", ["f/", "f/inner/"])
def test_a_folder_does_not_move_into_itself(ui, s3, bucket, to):
    fill(s3, bucket, "f/a")
    assert "outside of them" in ui.post("move", bucket=bucket, prefix="f/", to_bucket=bucket, to=to).text()
    assert keys(s3, bucket) == ["f/a"]


@pytest.mark.parametrize("lock", [
    {"ObjectLockLegalHoldStatus": "ON"},
    {"ObjectLockMode": "GOVERNANCE", "ObjectLockRetainUntilDate": UNTIL},
])
def test_a_locked_object_is_not_moved(ui, s3, lock):
    name = unique("locked")
    s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=name, Key="a", Body=b"a", **lock)
    assert "Copy it instead" in ui.post("move", bucket=name, key="a", to_bucket=name, to="b").text()
    assert keys(s3, name) == ["a"]


def test_undelete_reports_what_the_key_holds(ui, s3, bucket):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    fill(s3, bucket, "twice")
    s3.delete_object(Bucket=bucket, Key="twice")
    marker = s3.delete_object(Bucket=bucket, Key="twice")["VersionId"]
    assert ui.post("undelete", bucket=bucket, key="twice", version=marker).json()["message"] == "Object restored."
    assert content(s3, bucket, "twice") == b"twice"
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    fill(s3, bucket, "gone")
    s3.delete_object(Bucket=bucket, Key="gone")
    assert "no version to restore" in ui.post("undelete", bucket=bucket, key="gone", version="null").text()
    fill(s3, bucket, "gone")
    assert "nothing was undeleted" in ui.post("undelete", bucket=bucket, key="gone", version="null").text()
    assert content(s3, bucket, "gone") == b"gone"


def test_a_move_passes_over_a_ticked_object_that_is_gone(ui, s3, bucket):
    fill(s3, bucket, "b")
    response = ui.post("move-selected", bucket=bucket, to_bucket=bucket, to="g", **{"item:a": "", "item:b": ""})
    assert response.json()["message"] == "Objects moved: 1."
    assert keys(s3, bucket) == ["g/b"]


@pytest.mark.parametrize("action, verb", [("move", "moved"), ("delete-folder", "deleted")])
def test_a_count_that_lacks_a_lost_step_says_so(ui, s3, bucket, action, verb):
    fill(s3, bucket, "f/c")
    position = {"after": "f/a", "done": "1", "total": "3", "continued": ""}
    response = ui.post(action, bucket=bucket, prefix="f/", to_bucket=bucket, to="g", **position)
    assert response.json()["message"] == f"Objects {verb}: at least 2."
