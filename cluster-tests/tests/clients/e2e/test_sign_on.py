"""Console logins at a real OIDC provider, on three nodes."""

from urllib.parse import urlsplit

import pytest
from browser import expect
from cluster import unique
from processes import eventually

NODES = 3


@pytest.fixture
def group(provider, bucket):
    name = unique("group")
    provider.role(name, [bucket])
    return name


def is_logged_in(visitor, node_url):
    return urlsplit(visitor.context.request.get(node_url + "buckets").url).path == "/ui/buckets"


def callback_query(provider, visitor, group):
    """Logs in at the provider, without following its redirect to the console."""
    action = provider.authenticate(visitor, "ann", [group]).evaluate("button => button.form.action")
    client = visitor.context.request
    resume = client.post(action, form={"prompt": "consent"}, max_redirects=0).headers["location"]
    return urlsplit(client.get(resume, max_redirects=0).headers["location"]).query


def test_login_returns_to_the_link(cluster, provider, visit, s3, bucket, group):
    ann = visit(node=1)
    ann.open("login")
    ann.check()
    provider.sign_on(ann, "ann", [group], f"browse?bucket={bucket}")
    expect(ann.page).to_have_url(f"{ann.url}browse?bucket={bucket}")
    ann.upload({"name": "note", "mimeType": "text/plain", "buffer": b"hello"})
    ann.sees("Uploaded 1 of 1")
    ann.check()
    assert s3.get_object(Bucket=bucket, Key="note")["Body"].read() == b"hello"
    for path in ["users", "browse?bucket=demo"]:
        assert ann.context.request.get(ann.url + path).status == 403, path
    eventually(lambda: f"ann+{group}" in cluster.logs(), "the person's name in the log")


def test_another_node_finishes_the_login(cluster, provider, visit, group):
    ann = visit()
    ann.context.request.get(f"{cluster.console_url(2)}callback?{callback_query(provider, ann, group)}")
    assert is_logged_in(ann, cluster.console_url(1))


def test_callback_works_once_and_in_one_browser(provider, visit, group):
    ann = visit()
    callback = f"{ann.url}callback?{callback_query(provider, ann, group)}"
    pending = ann.context.cookies()
    other = visit()
    provider.authenticate(other, "bob")
    assert other.context.request.get(callback).status == 403
    assert ann.context.request.get(callback).status == 200
    other.context.add_cookies(pending)
    assert other.context.request.get(callback).status == 403
    assert not is_logged_in(other, other.url)


@pytest.mark.usefixtures("group")
def test_no_match_means_no_access(provider, visit):
    bob = visit()
    with bob.refused(403):
        provider.authenticate(bob, "bob", ["strangers"]).click()
        bob.sees("no role matches")
    bob.check()
    assert not is_logged_in(bob, bob.url)


def test_role_carries_an_admin_role(provider, visit):
    provider.role("watchers", admin_role="viewer")
    ann = provider.sign_on(visit(), "ann", ["watchers"])
    ann.follow("Backends", "nav")
    assert ann.post("create-user", name="another").status == 403
    assert ann.context.request.get(ann.url + "browse?bucket=demo").status == 403


def test_disabling_ends_logins_and_links(cluster, provider, visit, s3, bucket, group):
    s3.put_object(Bucket=bucket, Key="a", Body=b"content")
    ann = provider.sign_on(visit(), "ann", [group], f"object?bucket={bucket}&key=a")
    ann.act("Share", "Anyone with this link", fields={"lifetime": "15m"})
    (link,) = ann.shown_values()
    recipient = visit().context.request

    def states():
        urls = map(cluster.console_url, cluster.nodes)
        return {(is_logged_in(ann, url), recipient.get(link.replace(ann.url, url)).status) for url in urls}

    assert states() == {(True, 200)}
    cluster.admin("roles", "disable", group, node=1)
    assert states() == {(False, 403)}
