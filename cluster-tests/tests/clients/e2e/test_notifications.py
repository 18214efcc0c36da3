"""The console's notification rules, checked through S3."""

import socket

import pytest
from browser import expect
from cluster import unique

ADD = "Add notification rule"


@pytest.fixture
def grant(cluster):
    """Grants a bucket a new webhook that refuses connections, and returns its name."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))

        def add(bucket):
            name = unique("hook")
            cluster.admin("settings", "targets", "add", name, "--type=webhook", f"--bucket={bucket}",
                          f"--endpoint=http://127.0.0.1:{closed.getsockname()[1]}/")
            return name

        yield add


def show(ui, bucket):
    ui.open(f"properties?bucket={bucket}")
    return ui.page.locator("section", has=ui.page.get_by_role("heading", name="Notifications", exact=True))


def rules(s3, bucket, kind="Queue"):
    return s3.get_bucket_notification_configuration(Bucket=bucket).get(f"{kind}Configurations", [])


def filters(**values):
    return {"Key": {"FilterRules": [{"Name": name, "Value": value} for name, value in values.items()]}}


def put_topic_rule(s3, bucket, target):
    rule = {"Id": "mine", "TopicArn": f"arn:aws:sns:eu-west-1:1:{target}", "Events": ["s3:ObjectCreated:Copy"]}
    s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"TopicConfigurations": [rule]})
    return rule


def test_rule_and_backlog(ui, cluster, s3, bucket, grant):
    grant("another-bucket")
    expect(show(ui, bucket)).to_contain_text("ask an operator to grant")
    targets = [grant(bucket), grant(bucket)]
    card = show(ui, bucket)
    card.get_by_role("button", name=ADD).click()
    dialog = ui.page.locator("dialog[open]")
    expect(dialog.locator("option")).to_have_text(targets)
    dialog.locator("select").select_option(targets[1])
    dialog.get_by_label("Deleted").check()
    dialog.locator("[name=prefix]").fill("<a & b>/")
    dialog.locator("[name=suffix]").fill(".jpg")
    ui.check("add-notification-rule")
    ui.act(ADD, "Notification rule saved", within=dialog)
    [rule] = rules(s3, bucket)
    assert rule["QueueArn"] == f"arn:aws:sqs:::{targets[1]}"
    assert rule["Events"] == ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
    assert rule["Filter"] == filters(prefix="<a & b>/", suffix=".jpg")
    expect(card).to_contain_text("Start with <a & b>/")
    expect(card).to_contain_text("Up to date")

    s3.put_object(Bucket=bucket, Key="<a & b>/cat.jpg", Body=b"data")
    expect(show(ui, bucket).locator("td.number")).to_have_text("1")
    cluster.admin("settings", "targets", "remove", targets[1])
    expect(show(ui, bucket)).to_contain_text("Not granted")
    ui.check()
    ui.act("Remove", "Notification rule removed", within=card, fields={})
    assert rules(s3, bucket) == []


def test_edit_keeps_what_a_client_set(ui, s3, bucket, grant):
    rule = put_topic_rule(s3, bucket, grant(bucket))
    ui.act("Change rule", "Notification rule saved", within=show(ui, bucket), fields={"suffix": ".png"})
    assert rules(s3, bucket, "Topic") == [{**rule, "Filter": filters(suffix=".png")}]


def test_stale_page(ui, s3, bucket, grant):
    target = grant(bucket)
    show(ui, bucket)
    put_topic_rule(s3, bucket, target)
    with ui.refused(409):
        ui.act(ADD, "changed after you opened", fields={})
    assert rules(s3, bucket) == []


def test_bad_forms(ui, s3, bucket, grant):
    form = {"destination": grant(bucket), "s3:ObjectCreated:*": "on"}
    show(ui, bucket)
    for fields, cause in [
        ({"destination": form["destination"]}, "at least one event"),
        ({**form, "destination": grant("another-bucket")}, "granted no event target"),
        ({**form, "s3:Unknown": "on"}, "never sent"),
        ({**form, "prefix": "x" * 1025}, "Invalid prefix"),
        ({**form, "rule": "0"}, "no longer exists"),
    ]:
        assert cause in ui.post(f"notification-rule?bucket={bucket}", **fields).text()
    assert rules(s3, bucket) == []
