"""Groups and grants in the console."""

from collections.abc import Callable

from browser import expect
from cluster import Cluster, outcome
from visitor import Visitor


def test_group_opens_a_folder(ui: Visitor, visit: Callable[..., Visitor], cluster: Cluster, bucket: str) -> None:
    cluster.s3().put_object(Bucket=bucket, Key="drafts/plan.txt", Body=b"text")
    key = cluster.user("eve")
    eve = cluster.s3(key)
    ui.open("users")
    ui.follow("Groups")
    ui.check()
    ui.act("Create group", "No grants", fields={"name": "editors"})
    ui.act("Grant access", "Rights saved", fields={"grant": f"{bucket}/drafts/"})
    ui.open("user?name=eve")
    ui.act("Join group", "Rights saved", fields={"join": "editors"})
    ui.sees("See Rights")
    expect(ui.row(f"{bucket}/drafts/*")).to_contain_text("the grants of group editors")
    ui.check()
    ui.follow("editors")
    ui.check()
    assert outcome(eve.get_object, Bucket=bucket, Key="drafts/plan.txt") == "OK"
    assert outcome(eve.put_object, Bucket=bucket, Key="drafts/new") == "AccessDenied"

    member = visit(key)
    member.open("buckets")
    expect(member.row(bucket)).to_contain_text("Read only")
    member.follow(bucket)
    member.follow("drafts/")
    member.sees("plan.txt")
    assert member.post("edit-rights", kind="user", name="eve", grant="*").status == 403

    ui.follow("eve")
    ui.act("Remove", "Rights saved", ui.row("editors"), fields={})
    assert outcome(eve.get_object, Bucket=bucket, Key="drafts/plan.txt") == "AccessDenied"
    ui.open("group?name=editors")
    ui.act("Delete group", "Group deleted", fields={})


def test_stale_page_grants_nothing(ui: Visitor, cluster: Cluster) -> None:
    cluster.admin("access", "groups", "create", "auditors")
    ui.open("group?name=auditors")
    cluster.admin("access", "grant", "--group=auditors", "--read", "logs")
    target = ui.page.locator("form[action^=edit-rights]").first.get_attribute("action")
    assert ui.post(target, grant="logs", write="on").status == 409
    assert cluster.admin("access", "groups", "show", "auditors")["grants"] == [{"place": "logs", "write": False}]


def test_empty_dialog_is_refused(ui: Visitor, cluster: Cluster) -> None:
    cluster.user("ida")
    ui.open("user?name=ida")
    target = ui.page.locator("form[action^=edit-rights]").first.get_attribute("action")
    for fields in ({"grant": ""}, {"join": ""}, {"attach": ""}, {"write": "on"}):
        response = ui.post(target, **fields)
        assert response.status == 400
        assert "Enter a place" in response.text()


def test_warning_precedes_the_new_users_page(ui: Visitor) -> None:
    ui.open("users")
    ui.act("Create user", "no bucket matches", fields={"name": "typist", "buckets": "mistyped"})
    ui.page.get_by_role("button", name="Done").click()
    ui.sees("No access keys")
