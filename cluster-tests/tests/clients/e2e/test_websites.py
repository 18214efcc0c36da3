"""A small static site in a browser."""

import html
import mimetypes
import re
import time

import pytest
from browser import expect
from cluster import error_code

SITE = {
    "index.html": '<!doctype html><link rel="stylesheet" href="style.css"><script type="module" src="app.js"></script>'
                  '<h1>Home</h1><p></p><a href="docs">Manual</a>',
    "style.css": "h1 { color: rgb(0, 128, 0) }",
    "app.js": "document.querySelector('p').textContent = await (await fetch('/health')).text();",
    "health": "Fetched by a script",
    "docs/index.html": '<!doctype html><h1>Manual</h1><img src="our logo.svg" alt="Logo">',
    "docs/our logo.svg": '<svg xmlns="http://www.w3.org/2000/svg" width="12" height="12"/>',
    "404.html": "<!doctype html><h1>No such page</h1>",
}


@pytest.fixture
def site(cluster, s3, bucket):
    for key, body in SITE.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body, ContentType=mimetypes.guess_type(key)[0] or "text/plain")
    return f"http://{bucket}.localhost:{cluster.port + 300}/"


def test_console_publishes_and_unpublishes(ui, visit, s3, bucket, site):
    ui.open(f"properties?bucket={bucket}")
    ui.act("Publish", "Website published.", fields={"error": "404.html"})
    expect(ui.page.get_by_role("link", name=site)).to_be_visible()
    ui.check()

    page = visit().page
    page.goto(site)
    expect(page.locator("p")).to_have_text(SITE["health"])
    expect(page.locator("h1")).to_have_css("color", "rgb(0, 128, 0)")
    page.get_by_role("link", name="Manual").click()
    expect(page).to_have_url(site + "docs/")
    expect(page.locator("img")).to_have_js_property("naturalWidth", 12)
    for path in ["missing", "ui/", "metrics"]:
        assert page.goto(site + path).status == 404
        expect(page.locator("h1")).to_have_text("No such page")

    ui.act("Unpublish", "Website unpublished.", fields={})
    assert page.goto(site + "?uncached").status == 404
    assert error_code(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"


def test_publish_reports_what_a_visitor_gets(ui, s3, bucket, site):
    def publish(**fields):
        return ui.post("publish-website", bucket=bucket, **fields)

    assert publish(public="on", index="/index.html", error="/404.html").json()["message"] == "Website published."
    assert ui.post("bucket-private", bucket=bucket).ok
    ui.open(f"properties?bucket={bucket}")
    ui.sees("Not public")
    ui.act("Publish", "Website saved, but", fields={})
    expect(ui.page.locator("#result")).to_contain_text("Visitors get 403")
    ui.check()
    assert "Upload it" in publish(public="on", index="missing.html").json()["details"]
    assert publish(index="docs/index.html").text().startswith("Invalid index:")


def test_console_keeps_the_access_of_an_existing_website(ui, s3, bucket):
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    ui.open(f"properties?bucket={bucket}")
    ui.act("Publish", "Website saved, but", fields={"error": "404.html"})
    assert s3.get_bucket_website(Bucket=bucket)["ErrorDocument"] == {"Key": "404.html"}
    assert error_code(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"


def test_console_keeps_the_access_of_an_undeleted_website(ui, cluster, s3, bucket):
    cluster.admin("buckets", "history", "set", bucket, "--window", "1h", "--yes")
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    s3.put_object(Bucket=bucket, Key="private", Body=b"data")
    time.sleep(1)  # History goes by whole seconds.
    at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    s3.delete_object(Bucket=bucket, Key="private")
    s3.delete_bucket(Bucket=bucket)
    cluster.admin("undelete", bucket, "--at", at, "--bucket-only", "--yes")
    ui.open(f"properties?bucket={bucket}")
    expect(ui.page.locator("body")).to_contain_text("may have been a website")
    ui.act("Publish", "Website saved, but", fields={})
    assert error_code(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"


def test_custom_host_redirect_and_cors(cluster, visit, s3, bucket, site):
    assert cluster.admin("buckets", "website", "publish", bucket)["url"] == site
    cluster.admin("buckets", "website", "host", "custom.localhost", bucket)
    origin = f"http://custom.localhost:{cluster.port + 300}"
    s3.put_object(Bucket=bucket, Key="old", WebsiteRedirectLocation="/docs/")
    head = s3.head_object(Bucket=bucket, Key="old")
    assert (head["WebsiteRedirectLocation"], head["Metadata"]) == ("/docs/", {})

    page = visit().page
    page.goto(origin + "/old")
    expect(page.locator("h1")).to_have_text("Manual")
    fetch = "url => fetch(url, {headers: {'x-app': '1'}}).then(response => response.text(), () => 'refused')"
    assert page.evaluate(fetch, site + "health") == "refused"
    rule = {"AllowedOrigins": [origin], "AllowedMethods": ["GET"], "AllowedHeaders": ["x-app"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    assert page.evaluate(fetch, site + "health") == SITE["health"]


def test_host_of_another_bucket_is_refused(cluster, s3, bucket):
    s3.create_bucket(Bucket="neighbor")
    refused = cluster.try_admin("buckets", "website", "host", "neighbor.localhost", bucket)
    s3.delete_bucket(Bucket="neighbor")
    assert "is the address of bucket neighbor" in refused.stderr


def test_stale_publish_form_opens_nothing(ui, s3, bucket):
    ui.open(f"properties?bucket={bucket}")
    target = html.unescape(re.search(r'"(publish-website[^"]*)', ui.page.content())[1])
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "home.html"}})
    assert ui.post(target, public="on").status == 409
    assert ui.post(target.replace("publish-website", "unpublish-website")).status == 409
    assert s3.get_bucket_website(Bucket=bucket)["IndexDocument"] == {"Suffix": "home.html"}
    form = ui.page.locator("form[action^=publish-website]")
    form.evaluate("(form, target) => form.setAttribute('action', target)", f"publish-website?bucket={bucket}")
    with ui.refused(400):
        ui.act("Publish", "names no revision", fields={})
    assert error_code(s3.get_bucket_policy, Bucket=bucket) == "NoSuchBucketPolicy"


def test_publish_warns_of_a_taken_host_and_a_default_key(cluster, s3, bucket):
    cluster.admin("buckets", "website", "host", "late.localhost", bucket)
    s3.create_bucket(Bucket="late")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}}
    s3.put_bucket_encryption(Bucket="late", ServerSideEncryptionConfiguration={"Rules": [rule]})
    done = cluster.try_admin("buckets", "website", "publish", "late")
    assert "http://" not in done.stdout
    assert "serves another bucket" in done.stderr and "default KMS key" in done.stderr
