"""The account page, the way back after a login, and what ends with a sign-on session."""

import shlex

import pytest
from browser import expect
from cluster import Key, error_code, unique


def open_account(visit, key):
    tenant = visit(key)
    tenant.open("account")
    return tenant


def sign_on(provider, visit, bucket, path):
    role = unique("team")
    provider.role(role, buckets=[bucket])
    return role, provider.sign_on(visit(), unique("ann"), groups=[role], path=path)


def test_login_returns_to_the_link(cluster, visit, bucket):
    key = cluster.user(unique("ann"), "--buckets", bucket)
    link = f"browse?bucket={bucket}&prefix=a%2F"
    guest = visit()
    guest.open(link)
    with guest.refused(403):
        for secret in ("mistyped", key.secret):
            guest.page.get_by_label("Access key").fill(key.id)
            guest.page.get_by_label("Password or secret key").fill(secret)
            with guest.page.expect_navigation():
                guest.page.keyboard.press("Enter")
    assert guest.page.url == guest.url + link


def test_login_stays_in_the_console(cluster, visit):
    guest = visit()
    form = {"access_key": cluster.root.id, "secret_key": cluster.root.secret, "next": "//elsewhere.invalid"}
    response = guest.context.request.post(guest.url + "login", form=form, max_redirects=0)
    assert response.headers["location"] == "./"


def test_usage_and_quota(cluster, visit):
    key = cluster.user(unique("ann"), "--create-buckets", "--quota", "1000")
    own = unique("own")
    cluster.s3(key).create_bucket(Bucket=own)
    cluster.s3(key).put_object(Bucket=own, Key="file", Body=bytes(300))
    tenant = open_account(visit, key)
    tenant.sees("300 B")
    tenant.sees("700 B left")
    assert key.secret not in tenant.page.content()
    tenant.check()


def test_own_key(cluster, visit, bucket):
    tenant = open_account(visit, cluster.user(unique("ann"), "--buckets", bucket))
    tenant.act("Create access key", "Save the secret", fields={"scopes": f"{bucket}/in/"})
    tenant.check("new-key")
    words = shlex.split(tenant.page.locator("#result pre").first.inner_text())
    exported = dict(word.split("=", 1) for word in words if "=" in word)
    key = Key(*tenant.shown_values())
    assert exported["AWS_ENDPOINT_URL"] == cluster.endpoint()
    assert Key(exported["AWS_ACCESS_KEY_ID"], exported["AWS_SECRET_ACCESS_KEY"]) == key

    s3 = cluster.s3(key)
    s3.put_object(Bucket=bucket, Key="in/file")
    assert error_code(s3.put_object, Bucket=bucket, Key="out") == "AccessDenied"
    tenant.act("Delete", "Access key deleted", within=tenant.row(key.id), fields={})
    assert error_code(s3.put_object, Bucket=bucket, Key="in/file") == "InvalidAccessKeyId"


@pytest.mark.parametrize("limit", [("--allow", "read"), ("--scope", "photos"), ("--expires", "1d")])
def test_limited_key_manages_no_keys(cluster, visit, limit):
    user = unique("ann")
    full = cluster.user(user)
    tenant = open_account(visit, cluster.key(user, *limit))
    tenant.sees("no limits and no expiry")
    assert full.id not in tenant.page.content()
    assert tenant.post("create-own-key", read="on").status == 403
    assert tenant.post("delete-own-key", name=full.id).status == 403
    assert tenant.post("temporary-credentials").status == 403


def test_admin_login_has_no_keys(ui):
    ui.open("account")
    ui.sees("works only in the console")
    ui.check()
    assert ui.post("create-own-key", read="on").status == 403


def test_temporary_credentials(cluster, provider, visit, bucket):
    role, person = sign_on(provider, visit, bucket, "account")
    person.check()
    assert person.post("create-own-key", read="on").status == 403
    person.act("Get temporary credentials", "They work until")
    person.check("temporary-credentials")
    s3 = cluster.s3(Key(*person.shown_values()))
    s3.put_object(Bucket=bucket, Key="file")
    assert error_code(s3.create_bucket, Bucket=unique("other")) == "AccessDenied"
    cluster.admin("roles", "revoke", role)
    assert error_code(s3.get_object, Bucket=bucket, Key="file") == "InvalidToken"


@pytest.mark.parametrize("end", ["logout", "revoke"])
def test_link_ends_with_the_session(cluster, provider, visit, s3, bucket, end):
    s3.put_object(Bucket=bucket, Key="file", Body=b"shared")
    role, person = sign_on(provider, visit, bucket, f"object?bucket={bucket}&key=file")
    person.act("Share", "cannot outlast", fields={})
    [link] = person.shown_values()
    stranger = visit().context.request
    assert stranger.get(link).body() == b"shared"
    if end == "logout":
        assert person.post("logout").ok
    else:
        cluster.admin("roles", "revoke", role)
    assert stranger.get(link).status == 403


def test_roles_need_an_admin_role(ui, provider, visit, bucket):
    role, person = sign_on(provider, visit, bucket, "account")
    assert person.context.request.get(person.url + "roles").status == 403
    ui.open("roles")
    expect(ui.row(role)).to_contain_text(bucket)
    ui.check()
