"""The client configurations of a new key, copied from the console and used over TLS with the CA of `holdfast init`."""

import os
import shutil
import sys
from pathlib import Path

import boto3
import pytest
from cluster import Key, unique
from processes import program, serving, succeed
from test_operators import Machine, machine_options
from visitor import Visitor

CONTENT = "sent over TLS"
AWS = Path(sys.executable).with_name("aws")
BOTO3 = """
import sys, boto3
s3 = boto3.client("s3")
s3.upload_file("file", *sys.argv[1:])
s3.download_file(*sys.argv[1:], "back")
"""


class SecureMachine(Machine):
    @property
    def authority(self):
        return self.folder / "etc/keys/ca.crt"

    def endpoint(self, node=0):
        return super().endpoint(node).replace("http:", "https:")

    def s3(self):
        return boto3.client("s3", endpoint_url=self.endpoint(), verify=str(self.authority),
                            aws_access_key_id=self.root.id, aws_secret_access_key=self.root.secret)


@pytest.fixture(scope="module")
def cluster(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("machine")
    machine = SecureMachine(request.config.option.holdfast, folder, 1)
    printed = succeed([machine.binary, "init", "--nodes=1", "--console", *machine_options("one", folder, machine.port)])
    variables = dict(line.split("=", 1) for line in printed.splitlines())
    machine.root = Key(variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"])
    with serving([machine.binary, "serve", f"--config={folder / 'etc/config.yaml'}"], machine.log, '"serving"'):
        yield machine


@pytest.fixture(scope="module")
def bucket(cluster):
    name = unique("bucket")
    cluster.s3().create_bucket(Bucket=name)
    return name


@pytest.fixture(scope="module", params=["admin", "owner"])
def configs(request, browser, cluster, bucket):
    """What each Copy button puts on the clipboard, after an admin or the user has created a key for one folder."""
    user = unique("ann")
    key = cluster.user(user, "--buckets", bucket)
    # Chromium takes a CA only from the machine's store. The clients under test do verify the certificate.
    ui = Visitor(browser, cluster.console_url(), None, ignore_https_errors=True,
                 permissions=["clipboard-read", "clipboard-write"])
    if request.param == "admin":
        boss = cluster.user(unique("boss"), "--role", "admin")
        ui.log_in(boss.id, boss.secret).open(f"user?name={user}")
    else:
        ui.log_in(key.id, key.secret).open("account")
    ui.act("Create access key", "Save the secret", fields={"scopes": f"{bucket}/in/"})
    for remedy in ["AWS_CA_BUNDLE", "ca_bundle", "RCLONE_CA_CERT", "~/.mc/certs/CAs"]:
        assert remedy in ui.page.locator("#result").inner_text()
    copied = {}
    for fold in ui.page.locator("#result details:has(.snippet)").all():
        if fold.get_attribute("open") is None:
            fold.locator("summary").click()
        fold.get_by_role("button", name="Copy").click()
        label = fold.get_by_role("group").get_attribute("aria-label")
        copied[label] = ui.page.evaluate("navigator.clipboard.readText()")
    ui.context.close()
    return copied


@pytest.fixture
def round_trip(cluster, bucket, tmp_path):
    """Runs a script in an empty home. It must store `file` at `$BUCKET/$KEY`, and download that as `back`."""
    def run(script):
        key = f"in/{unique('file')}"
        (tmp_path / "file").write_text(CONTENT)
        shutil.copy(cluster.authority, tmp_path / "ca.crt")
        # Whatever a configuration leaves out, no request may leave this machine.
        closed = "http://127.0.0.1:9"
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "BUCKET": bucket, "KEY": key,
                       "AWS_EC2_METADATA_DISABLED": "true", "HTTP_PROXY": closed, "HTTPS_PROXY": closed,
                       "NO_PROXY": "127.0.0.1"}
        succeed(["sh", "-ec", script], cwd=tmp_path, env=environment)
        assert (tmp_path / "back").read_text() == CONTENT
        assert cluster.s3().get_object(Bucket=bucket, Key=key)["Body"].read().decode() == CONTENT

    return run


def write(path, text):
    path.parent.mkdir(parents=True)
    path.write_text(text)


def test_environment_with_boto3(configs, round_trip):
    round_trip(f"""{configs["Shell"]}
        export AWS_CA_BUNDLE=ca.crt
        {sys.executable} -c '{BOTO3}' $BUCKET $KEY""")


def test_profile_with_aws_cli(configs, round_trip, tmp_path):
    write(tmp_path / ".aws/config", configs["~/.aws/config"] + "\nca_bundle = ca.crt\n")
    round_trip(f"""
        {AWS} --profile holdfast s3 cp file s3://$BUCKET/$KEY
        {AWS} --profile holdfast s3 cp s3://$BUCKET/$KEY back""")


def test_rclone(configs, round_trip, tmp_path):
    rclone = program("rclone")
    write(tmp_path / ".config/rclone/rclone.conf", configs["rclone.conf"])
    round_trip(f"""
        export RCLONE_CA_CERT=ca.crt
        {rclone} copyto file holdfast:$BUCKET/$KEY
        {rclone} copyto holdfast:$BUCKET/$KEY back""")


def test_mc(configs, round_trip):
    mc = program("mc")
    round_trip(f"""{configs["Alias for mc"]}
        mkdir -p ~/.mc/certs/CAs
        cp ca.crt ~/.mc/certs/CAs
        {mc} cp file holdfast/$BUCKET/$KEY
        {mc} cp holdfast/$BUCKET/$KEY back""")
