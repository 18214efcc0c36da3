"""A node that starts while one of its issuers is down."""

from processes import free_port

CONFIG = {"oidc": {"issuers": [{"name": "down", "url": f"http://127.0.0.1:{free_port()}", "client_id": "holdfast"}]}}


def test_other_logins_work(cluster, provider, visit, bucket):
    ann = visit()
    ann.open("login")
    with ann.refused(503):
        ann.follow("Log in with down")
        ann.sees("identity provider is unavailable")
    ann.check()
    provider.role("staff", [bucket])
    provider.sign_on(ann, "ann", ["staff"], "buckets").sees(bucket)
    visit(cluster.root).sees(bucket)
