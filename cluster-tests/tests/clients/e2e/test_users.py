"""The pages of users in a browser: your own role, cancelled grants, and the names of people who sign on."""

from browser import expect
from cluster import unique


def test_dropping_your_own_role(visit, cluster):
    name = unique("boss")
    ui = visit(cluster.user(name, "--role=admin"))
    ui.open(f"user?name={name}")
    ui.check()
    ui.page.get_by_role("button", name="Edit user").click()
    dialog = ui.page.locator("dialog[open]")
    expect(dialog.get_by_text("This is your own role")).to_be_hidden()
    dialog.locator("[name=role]").select_option("viewer")
    ui.sees("This is your own role")
    ui.check("own-role")
    dialog.get_by_role("button", name="Edit user").click()
    expect(ui.page.locator(".side")).to_contain_text("viewer role")
    expect(ui.page.get_by_role("button", name="Edit user")).to_have_count(0)


def test_sidebar_drops_a_removed_role(visit, cluster):
    name = unique("boss")
    ui = visit(cluster.user(name, "--role=admin"))
    ui.sees("admin role")
    cluster.admin("users", "update", name, "--role=none")
    expect(ui.page.locator("nav a")).to_have_text(["Buckets", "Account"])


def test_cancel_discards_a_grant(ui, cluster, bucket):
    name = unique("ann")
    cluster.user(name, f"--buckets={bucket}")
    ui.open(f"user?name={name}")
    ui.page.get_by_role("button", name="Grant access").click()
    ui.page.locator("dialog[open] [name=write]").check()
    ui.cancel()
    ui.act("Grant access", "Rights saved", fields={"grant": f"{bucket}/2026/ "})
    rights = ui.page.get_by_role("group", name="Rights", exact=True)
    expect(rights).to_contain_text(f"{bucket}/2026/")
    expect(rights).to_contain_text("Full access")
    expect(rights).not_to_contain_text("Read and write")
    ui.check()
    ui.act("Create access key", "reaches nothing in", fields={"scopes": "mistyped"})
    expect(ui.page.get_by_text("reaches nothing in")).to_be_in_viewport(ratio=1)
    ui.check("new-key")


def test_people_appear_with_their_email(ui, cluster, issuer, bucket):
    issuer.role("--buckets=demo", claim="email=eve@example.com")
    issuer.assume(name="Eve", email="eve@example.com", email_verified=True)
    [person] = cluster.admin("users", "people")
    assert ui.post("bucket-share", bucket=bucket, user=person["user"]).ok
    cluster.s3().put_bucket_acl(Bucket=bucket, GrantRead=f"id={person['user']}")
    ui.open(f"properties?bucket={bucket}")
    for table in ("Statements", "Who can reach this bucket"):
        expect(ui.page.get_by_role("group", name=table)).to_contain_text("eve@example.com")
    assert "oidc:" not in ui.page.locator("main").inner_text()
    ui.open("users?search=EVE@")
    ui.sees("eve@example.com")
    ui.check()
    ui.open("users?search=nobody")
    expect(ui.page.get_by_text("eve@example.com")).to_have_count(0)
