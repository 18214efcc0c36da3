"""The overview, invitations, new backends and migrations, on a node that `holdfast init` has set up."""

import json
import re
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest
from browser import expect
from cluster import Cluster, Key, unique
from processes import eventually, free_port, serving, succeed

PASSWORD = "password-of-the-console"


def machine_options(name, folder, port):
    return [f"--name={name}", "--address=127.0.0.1", "--listen=127.0.0.1", f"--config-dir={folder / 'etc'}",
            f"--state-dir={folder / 'state'}", f"--s3-port={port}", f"--peer-port={port + 100}",
            f"--admin-port={port + 200}", f"--metrics-address=127.0.0.1:{free_port()}"]


class Machine(Cluster):
    def admin(self, *arguments):
        output = succeed([self.binary, "admin", f"--data-dir={self.folder / 'state/metadata'}", "--json", *arguments])
        return json.loads(output or "null")

    def backend(self, name):
        return next((backend for backend in self.admin("backends", "list") if backend["name"] == name), {})


@pytest.fixture
def cluster(request, tmp_path):
    """Each test gets its own node, because most change its backends or members."""
    machine = Machine(request.config.option.holdfast, tmp_path, 1)
    printed = succeed([machine.binary, "init", "--nodes=1", "--no-tls",
                       *machine_options("one", tmp_path, machine.port)])
    variables = dict(line.split("=", 1) for line in printed.splitlines())
    machine.root = Key(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    (tmp_path / "old").mkdir()
    config = tmp_path / "etc/config.yaml"
    with config.open("a") as file:
        print(f"ui: {{enabled: true, admin_key: admin, admin_secret: {PASSWORD}}}", file=file)
        print(f"remotes: [{{name: old, path: {tmp_path / 'old'}}}]", file=file)
    with serving([machine.binary, "serve", f"--config={config}"], machine.log, '"serving"'):
        yield machine


@pytest.fixture
def ui(visit):
    return visit(("admin", PASSWORD))


@pytest.fixture
def cloud(cluster, tmp_path_factory):
    """Another cluster, as an S3 provider."""
    with Cluster(cluster.binary, tmp_path_factory.mktemp("cloud"), 1).running({}) as other:
        other.s3().create_bucket(Bucket="replicas")
        yield other


def add_backend(ui, kind, **fields):
    dialog = ui.page.locator("dialog[open]")
    dialog.locator(f"[name=type][value={kind}]").check()
    for name, value in fields.items():
        dialog.locator(f"[name={name}]").fill(value)
    ui.check(f"add-backend-{kind}")
    dialog.get_by_role("button", name="Add backend").click()


def store_on(cluster, name, bucket):
    """Writes an object while only the named backend takes replicas."""
    eventually(lambda: cluster.backend(name).get("state") == "active", "the backend to become active")
    cluster.admin("backends", "cordon", "one")
    cluster.s3().put_object(Bucket=bucket, Key="a", Body=bytes(100_000))
    assert cluster.backend(name)["replicas"] == 1


def test_overview(ui, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=bytes(20 << 10))
    tiles = ui.page.locator(".tile")
    expect(tiles.filter(has_text="on backends").locator("strong")).to_have_text("20 KiB")
    expect(tiles.filter(has_text="Restorable span")).to_contain_text(re.compile("UTC to .* UTC"))
    ui.check()


def test_overview_shows_limits_and_folds_problems(ui, cluster):
    cluster.admin("backends", "set", "one", "--quota=40MiB", "--egress-limit=25GiB", "--price=storage_gb=0.02")
    expect(ui.row("of 40 MiB")).to_contain_text("of 25 GiB")
    ui.sees("This month costs")
    expect(ui.page.locator(".health.warn")).to_contain_text("not if a backend fails")
    cluster.admin("backends", "cordon", "one")
    expect(ui.page.locator(".health.bad")).to_contain_text("Writes are refused")
    code = ui.page.get_by_text("[writes-refused]")
    expect(code).to_be_hidden()
    ui.page.locator("details").filter(has=code).locator("summary").click()
    expect(code).to_be_visible()
    ui.sees("in the currency of the prices")
    expect(ui.row("of 40 MiB")).to_contain_text("Cordoned")
    ui.check()
    ui.follow("Uncordon one")
    ui.act("Uncordon", "takes new replicas again", ui.page.locator("#backend-one"))
    ui.open("")
    ui.follow("Edit")
    expect(ui.page.get_by_label("Quota")).to_have_value("40MiB")


def test_a_spent_budget_gives_an_error_page(ui, visit, cluster, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=bytes(1 << 20))
    details = ui.post("share-link", bucket=bucket, key="a", lifetime="1h").json()["details"]
    share = re.search(r'share\?token=[^"]*', details)[0]
    cluster.admin("backends", "set", "one", "--egress-limit=1KiB")
    eventually(lambda: not ui.context.request.get(ui.url + share).ok, "the limit to apply")
    for visitor, path in [(ui, f"data?bucket={bucket}&key=a"), (ui, f"zip?bucket={bucket}"), (visit(), share)]:
        with visitor.refused(429):
            assert visitor.page.goto(visitor.url + path).status == 429
        expect(visitor.page.get_by_role("heading")).to_have_text("A limit is reached")
        visitor.sees("An operator can raise it")
        visitor.check()


def test_invited_node_joins(ui, cluster, bucket):
    ui.act("Invite a node", "Join the new machine", fields={"lifetime": "24h"})
    ui.check("invitation")
    _, *join = ui.shown_values()[0].split()
    second = Machine(cluster.binary, cluster.folder / "two", 1)
    second.folder.mkdir()
    succeed([second.binary, *join, *machine_options("two", second.folder, second.port)])
    with serving([second.binary, "serve", f"--config={second.folder / 'etc/config.yaml'}"], second.log, '"serving"'):
        assert [each["Name"] for each in second.s3(cluster.root).list_buckets()["Buckets"]] == [bucket]


def test_revoke_invitation(ui, cluster):
    ui.sees(cluster.admin("nodes", "invite")["id"])
    ui.check()
    ui.act("Revoke", "Invitation revoked", fields={})
    assert cluster.admin("nodes", "tokens") == []


def test_add_disk(ui, cluster, bucket):
    (cluster.folder / "disk").mkdir()
    ui.open("backends")
    ui.act("Add backend", "A disk of a node")
    add_backend(ui, "node", name="disk", path=str(cluster.folder / "disk"), quota="1GiB")
    ui.sees("Backend added")
    store_on(cluster, "disk", bucket)
    assert cluster.backend("disk")["quota_bytes"] == 1 << 30


def test_add_provider(ui, cluster, cloud, bucket):
    ui.open("backends")
    ui.act("Add backend", "A bucket at a provider")
    ui.page.get_by_label("Use path-style addresses").check()
    with ui.refused(409):
        add_backend(ui, "s3", name="cloud", endpoint=cloud.endpoint(), bucket="replicas", access_key_id=cloud.root.id,
                    secret_access_key="not-the-secret-key")
        ui.sees("Nothing was changed")
    add_backend(ui, "s3", secret_access_key=cloud.root.secret)
    ui.sees("Backend added")
    store_on(cluster, "cloud", bucket)

    ui.open("backend?name=cloud")
    ui.check()
    ui.page.get_by_label("Quota").fill("2GiB")
    ui.page.get_by_role("button", name="Save").click()
    ui.sees("2,147,483,648 bytes")
    assert cluster.backend("cloud")["quota_bytes"] == 2 << 30


def provider_fields(cloud, **changes):
    return {"name": "cloud", "endpoint": cloud.endpoint(), "bucket": "replicas", "access_key_id": cloud.root.id,
            "secret_access_key": cloud.root.secret, **changes}


def connect(ui, cluster, cloud):
    assert ui.post("add-backend", type="s3", keep_factor="on", **provider_fields(cloud)).ok
    eventually(lambda: cluster.backend("cloud").get("state") == "active", "the backend to become active")


def test_backend_forms_mark_the_wrong_field(ui, cluster, cloud):
    def refusal(**changes):
        return ui.post("add-backend", type="s3", prefix="", **provider_fields(cloud, **changes)).text()

    ui.open("backends")
    ui.act("Add backend", "A bucket at a provider")
    dialog = ui.page.locator("dialog[open]")
    with ui.refused(409):
        add_backend(ui, "s3", **provider_fields(cloud, secret_access_key="not-the-secret-key"))
        expect(dialog.locator(".error")).to_have_text(
            "Secret key: check “Secret key”; the provider returned 403 SignatureDoesNotMatch. Nothing was changed.")
    expect(dialog.locator("[name=secret_access_key]")).to_have_attribute("aria-invalid", "true")
    assert refusal(endpoint=cloud.endpoint().replace("http:", "https:")).startswith(
        "Invalid endpoint: this port does not use TLS")
    assert refusal(bucket="missing").startswith("Invalid bucket: the bucket does not exist")
    assert refusal(name="one").startswith("Invalid name: a backend has this name")
    assert refusal(class_a_limit="0").startswith("Invalid class_a_limit: 0 would mean no limit; leave the field empty")
    assert refusal(billing_day="32").startswith("Invalid billing_day: ")

    dialog.get_by_text("Budgets and prices").click()
    add_backend(ui, "s3", secret_access_key=cloud.root.secret, class_a_limit="1,000,000", storage_price="$0.02")
    expect(ui.page.locator("#result")).to_contain_text("Class A requests per month1,000,000 requests")
    eventually(lambda: cluster.backend("cloud").get("state") == "active", "the backend to become active")

    assert refusal(name="second").startswith("Invalid prefix: the location of backend second holds backend cloud")
    assert ui.post("add-backend", type="s3", **provider_fields(cloud, name="second", prefix="/second/")).ok
    eventually(lambda: cloud.s3().list_objects_v2(Bucket="replicas", Prefix="second/")["KeyCount"], "the identity")

    ui.open("backend?name=cloud")
    expect(ui.page.get_by_label("Price per GiB stored")).to_have_value("0.02")
    cluster.admin("backends", "set", "one", "--quota=1GiB")
    ui.page.get_by_label("Quota").fill("2GiB")
    ui.page.locator("[name=access_key_id]").fill("another-key")
    with ui.refused(400):
        ui.act("Save", "Secret key: enter the secret of the new access key.")
    ui.page.locator("[name=access_key_id]").fill(cloud.root.id)
    ui.act("Save", "Backend saved")
    assert cluster.backend("cloud")["quota_bytes"] == 2 << 30


def test_provider_is_chosen_for_all_objects(ui, cluster, cloud, s3, bucket):
    s3.put_object(Bucket=bucket, Key="a", Body=bytes(100_000))
    connect(ui, cluster, cloud)
    ui.open("backends")
    ui.sees("To store objects only at providers")
    ui.act("Choose backends", "Store objects on")
    dialog = ui.page.locator("dialog[open]")
    apply = dialog.get_by_role("button", name="Use these backends")
    dialog.get_by_label("Only some").check()
    dialog.locator("[name=use-one]").uncheck()
    dialog.locator("[name=factor]").fill("2")
    with ui.refused(409):
        ui.page.keyboard.press("Enter")
        ui.sees("tick more backends, or enter fewer replicas")
    expect(apply).to_have_count(0)
    dialog.locator("[name=factor]").fill("")
    ui.act("Preview", "Objects and parts to move: 1.", dialog)
    expect(dialog).not_to_contain_text("garbage.min_age")
    ui.check("choose-backends")
    assert cluster.backend("cloud")["replicas"] == 0
    seen = dialog.locator("[name=seen]").input_value()
    assert ui.post("use-backends", scope="some", seen=seen, **{"use-one": "on"}).status == 409

    apply.click()
    ui.sees("Backends chosen")
    eventually(lambda: [cluster.backend(name)["replicas"] for name in ["one", "cloud"]] == [0, 1], "the object to move")
    expect(ui.page.locator("#placement dd").first).to_have_text("cloud")
    assert ui.post("drain", name="cloud", on="1").text().endswith("or click “Choose backends”")


def test_provider_is_drained_and_removed(visit, ui, cluster, cloud):
    connect(ui, cluster, cloud)
    assert ui.post("forget-backend", name="cloud").status == 409
    ui.open("backends")
    card = ui.page.locator("#backend-cloud")
    expect(card.get_by_role("button", name="Remove")).to_have_count(0)
    ui.act("Drain", "You can now remove it", card, fields={})
    expect(card.locator("h2")).to_contain_text("Drained")
    expect(card).not_to_contain_text("Draining")
    ui.check("drained")
    ui.open("")
    expect(ui.page.get_by_role("rowheader").filter(has_text="cloud")).to_contain_text("Drained")
    ui.open("backends")

    operator = visit(cluster.user(unique("operator"), "--role", "operator"))
    operator.open("backends")
    operator.sees("An admin with access to all buckets can now remove it")
    expect(operator.page.get_by_role("button", name=re.compile("Remove|Choose backends"))).to_have_count(0)

    ui.act("Remove", "the settings still list it", card, fields={})
    ui.check("removed")
    ui.act("Delete from settings", "Backend deleted from the settings", card, fields={})
    expect(card).to_have_count(0)
    assert "cloud" not in cluster.admin("cluster", "settings", "show")["yaml"]


def test_set_cache_size(ui, cluster):
    ui.open("")
    ui.act("Set cache size", "Cache size saved", fields={"size": "256MiB"})
    assert cluster.admin("backends", "cache")["size"] == "256MiB"
    assert ui.post("cache-size", size="1MiB", seen="*").status == 400


def test_set_up_alerts(ui, cluster):
    requests = []

    class Receiver(BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            requests.append(f"{self.command} {self.path}")
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"<b>OK</b>")

        do_POST = do_GET

    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        origin = f"http://127.0.0.1:{server.server_port}"
        ui.open("settings")
        ui.act("Set up alerts", "<b>OK</b>", fields={"url": f"{origin}/canary", "heartbeat": f"{origin}/ping/canary"})
        assert requests[:2] == ["POST /canary", "GET /ping/canary"]
        ui.open("settings")
        ui.check()
        assert origin in ui.page.content() and "canary" not in ui.page.content()
        ui.act("Turn off", "Alerts are off", fields={})
        assert cluster.admin("cluster", "alerts")["address"] is None
        server.shutdown()


def test_changes_need_an_admin(visit, cluster):
    operator = visit(cluster.user(unique("operator"), "--role", "operator"))
    expect(operator.page.get_by_role("button", name="Invite a node")).to_have_count(0)
    for action in ["invite-node", "revoke-invitation", "add-backend", "edit-backend", "cache-size", "set-alerts",
                   "remove-alerts", "preview-backends", "use-backends", "remove-backend", "forget-backend"]:
        assert operator.post(action, lifetime="1h").status == 403, action
    operator.open("jobs")
    decryption = operator.page.get_by_role("row").filter(has_text="decrypt-existing")
    expect(decryption.get_by_role("button")).to_have_text(["Pause"])


def test_refused_controls_are_explained(visit, ui, cluster, bucket):
    admin = visit(cluster.user(unique("admin"), "--role", "admin", "--buckets", bucket))
    admin.open("backends")
    expect(admin.page.get_by_role("button", name="Add backend")).to_be_visible()
    assert ui.post("create-named-key", name=bucket).ok
    cluster.admin("snapshots", "create", bucket, "kept")
    for path, label in [("", "Invite a node"), ("backends", "Add backend"),
                        (f"properties?bucket={bucket}", "Set quota"), (f"named-key?name={bucket}", "Destroy")]:
        admin.open(path)
        admin.sees(f"“{label}” is unavailable")
        expect(admin.page.get_by_role("button", name=label, exact=True)).to_have_count(0)
        admin.check()
        ui.open(path)
        expect(ui.page.get_by_role("button", name=label, exact=True)).to_be_visible()
    assert admin.post("add-backend").status == 403


def test_follow_migration(ui, cluster, s3, bucket):
    ui.follow("Migrations", "nav")
    ui.sees("No migrations yet")
    (cluster.folder / "old/a").write_text("hello")
    transfer = cluster.admin("migrate", "old", "--bucket", bucket)
    expect(ui.page.get_by_role("heading", name=f"{bucket} Done")).to_be_visible()
    ui.sees("1 (5 B)")
    ui.check()
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"hello"
    ui.open(f"skipped?bucket={bucket}&id={transfer['id']}")
    ui.sees("No more skipped objects")
    ui.check()


def test_named_key_is_created_granted_and_destroyed(ui, s3, bucket):
    ui.open("encryption")
    ui.act("Create key", "Key created", fields={"name": bucket})
    ui.open(f"named-key?name={bucket}")
    ui.act("Grant", "Grants changed", fields={"bucket": bucket})
    s3.put_object(Bucket=bucket, Key="a", Body=b"data", ServerSideEncryption="aws:kms", SSEKMSKeyId=bucket)
    ui.open(f"named-key?name={bucket}")
    ui.check()
    assert ui.post("destroy-named-key", name=bucket, wait="1d", confirm="other").status == 400
    ui.act("Destroy", "Destruction scheduled", fields={"confirm": bucket})
    ui.act("Cancel destruction", "The key stays disabled")
    ui.act("Enable", "Key enabled")
    assert s3.get_object(Bucket=bucket, Key="a")["Body"].read() == b"data"
