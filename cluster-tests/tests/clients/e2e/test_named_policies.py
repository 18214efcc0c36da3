"""Named policies and a group's members in the console."""

import json

from browser import expect
from cluster import Cluster, outcome
from visitor import Visitor


def policy(action: str, bucket: str) -> str:
    return json.dumps(
        {
            "Statement": [
                {
                    "Effect": "Allow",
                    "Action": action,
                    "Resource": f"arn:aws:s3:::{bucket}/*",
                }
            ]
        },
        indent=2,
    )


def test_policy_reaches_a_member(ui: Visitor, cluster: Cluster, bucket: str) -> None:
    cluster.s3().put_object(Bucket=bucket, Key="a", Body=b"text")
    eve = cluster.s3(cluster.user("eve"))
    cluster.admin("access", "groups", "create", "editors")
    ui.open("group?name=editors")
    ui.follow("New policy")
    ui.check()
    with ui.refused(400):
        ui.act("Create policy", "Document:", fields={"name": "readers", "policy": "{"})
    expect(ui.page.locator("dialog[open] [name=policy]")).to_have_attribute(
        "aria-invalid", "true"
    )
    ui.check()
    ui.page.locator("dialog[open] [name=policy]").fill(policy("s3:GetObject", bucket))
    ui.page.locator("dialog[open]").get_by_role("button", name="Create policy").click()
    ui.sees("Current version")

    ui.follow("group")
    ui.follow("editors")
    ui.act("Attach policy", "Rights saved", fields={"attach": "readers"})
    ui.act("Add member", "Member added", fields={"user": "eve"})
    ui.check()
    assert outcome(eve.get_object, Bucket=bucket, Key="a") == "OK"

    ui.follow("readers")
    for version, action in [("v2", "s3:DeleteObject"), ("v3", "s3:PutObject")]:
        ui.page.locator("[name=policy]").fill(policy(action, bucket))
        ui.act("Save policy", "Policy saved")
        ui.sees(f"Document {version}")
    ui.check()
    assert outcome(eve.get_object, Bucket=bucket, Key="a") == "AccessDenied"
    assert outcome(eve.put_object, Bucket=bucket, Key="b") == "OK"
    ui.follow("All policies")
    ui.check()

    ui.follow("editors")
    ui.row("eve").get_by_role("button", name="Remove").click()
    ui.sees("The user eve leaves the group editors")
    ui.page.locator("dialog[open]").get_by_role("button", name="Remove").click()
    ui.sees("No members")
    assert outcome(eve.put_object, Bucket=bucket, Key="b") == "AccessDenied"


def test_operator_takes_a_snapshot_of_a_foreign_bucket(
    visit, cluster: Cluster, bucket: str
) -> None:
    cluster.s3().put_object(Bucket=bucket, Key="open", ACL="public-read")
    operator = visit(cluster.user("olga", "--role", "operator"))
    operator.follow("Buckets", "nav")
    operator.follow(bucket)
    expect(operator.row(f"{bucket}/open")).to_contain_text("everyone (public)")
    operator.check()
    operator.follow("History and snapshots")
    operator.act("Create snapshot", "Snapshot created", fields={"name": "kept"})
    operator.check()
    operator.follow("Access check", "nav")
    expect(operator.page.get_by_label("Connection")).to_have_value("http")
    operator.check()
