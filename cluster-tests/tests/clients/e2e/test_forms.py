"""What all of the console's forms share: they accept what people type, mark the wrong field, and name no internals."""

import re

import pytest
from browser import expect
from cluster import unique
from test_interruptions import held, text_file
from test_objects import button, fill, open_dialog


def test_the_wrong_field_is_marked(ui, s3, bucket):
    ui.open(f"properties?bucket={bucket}")
    dialog = open_dialog(ui, "Add lifecycle rule")
    markers = dialog.locator("[name=markers]")
    uploads = dialog.locator("[name=uploads]")
    dialog.locator("[name=id]").fill(" old ")
    dialog.locator("[name=days]").fill("1,000")
    uploads.fill("1,5")
    markers.check()
    with ui.refused(400):
        for field, message in [(uploads, "Abort incomplete uploads after: enter a whole number"),
                               (markers, "Remove delete markers that hide nothing: a rule that expires")]:
            button(dialog, "Add lifecycle rule").click()
            expect(dialog.get_by_role("alert")).to_contain_text(message)
            expect(field).to_be_focused()
            expect(field).to_have_attribute("aria-invalid", "true")
            expect(dialog.locator("[aria-invalid]")).to_have_count(1)
            assert 0 < dialog.get_by_role("alert").bounding_box()["y"] - field.bounding_box()["y"] < 100
            uploads.fill("")
    ui.check("marked-field")
    markers.uncheck()
    button(dialog, "Add lifecycle rule").click()
    ui.sees("Lifecycle rule saved")
    [rule] = s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
    assert (rule["ID"], rule["Expiration"]) == ("old", {"Days": 1000})


def test_a_group_of_checkboxes_is_marked(ui, bucket):
    ui.open(f"properties?bucket={bucket}")
    with ui.refused(400):
        ui.act("Add CORS rule", "Methods: allow at least one", fields={"origins": "*", "GET": False, "HEAD": False})
    expect(ui.page.locator("dialog[open] [name=GET][aria-invalid]")).to_be_focused()
    ui.check("marked-group")


def test_only_typed_names_are_trimmed(ui, s3, bucket):
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "keep ", "Value": "1"}]})
    ui.open(f"properties?bucket={bucket}")
    ui.act("Set tags", "saved", fields={"tag-name-1": " new ", "tag-value-1": "2"})
    assert {tag["Key"] for tag in s3.get_bucket_tagging(Bucket=bucket)["TagSet"]} == {"keep ", "new"}


def test_a_query_form_marks_its_field(ui, bucket):
    ui.open(f"explain?caller=anonymous&permission=s3:PutObject&bucket={bucket}&key=a&size=lots")
    ui.sees("Size: expected a number")
    expect(ui.page.locator("[name=size][aria-invalid]")).to_be_focused()
    ui.check()


@pytest.mark.parametrize(("action", "fields", "start"), [
    ("publish-website", {"index": "a" * 1025}, "Invalid index: use at most 1024 bytes"),
    ("create-snapshot", {"name": "Not valid"}, "Invalid name:"),
    ("create-snapshot", {"name": "short", "lifetime": "1ms"}, "Invalid lifetime: enter a time"),
    ("create-named-key", {"name": "not valid"}, "Invalid name:"),
    ("set-alerts", {"url": " "}, "Invalid url: enter the URL"),
    ("set-alerts", {"url": "ftp://127.0.0.1"}, "Invalid url:"),
    ("set-alerts", {"url": "https://127.0.0.1", "heartbeat": "ftp://127.0.0.1"}, "Invalid heartbeat:"),
])
def test_a_service_refusal_names_its_field(ui, bucket, action, fields, start):
    message = ui.post(action, bucket=bucket, **fields).text()
    assert message.startswith(start)
    assert not re.search(r"alerts\.|Suffix|--", message)


def test_a_full_quota_names_no_config_key(ui, s3, bucket):
    fill(s3, bucket, "a")
    assert ui.post("bucket-quota", bucket=bucket, quota="1", declare="on").ok
    assert "Properties page" in ui.post("copy", bucket=bucket, key="a", to_bucket=bucket, to="b").text()
    ui.open(f"browse?bucket={bucket}")
    ui.upload(text_file("c"))
    ui.sees("Properties page")
    assert "quota_bytes" not in ui.page.inner_text("body")


def test_a_refusal_names_no_call(visit, cluster):
    viewer = visit(cluster.user(unique("ann"), "--role", "viewer"))
    assert viewer.post("create-user", name="bob").text().startswith("This requires the role admin")
    viewer.open("explain")
    viewer.sees("This requires the role")


def test_a_page_says_when_the_refresh_after_an_action_hangs(ui, s3, bucket):
    fill(s3, bucket, "a")
    ui.open(f"browse?bucket={bucket}")
    with held(ui, "**/browse?*"):
        button(ui.row("a"), "Delete").first.click()
        button(ui.page.locator("dialog[open]"), "Delete").click()
        expect(ui.page.get_by_text("This node does not respond")).to_be_visible(timeout=15_000)
    expect(ui.page.get_by_text("out of date")).to_have_count(0)
