"""Applications that store their data in S3, each used through several nodes.

usage: applications.py TEST, one of the functions listed at the end of this file

ENDPOINTS lists the URLs of three nodes, and the AWS_* variables hold the keys. The bucket `one` exists and is empty.
The working directory has a folder `in` with some files.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib import resources
from pathlib import Path
from urllib.parse import urlsplit

import botocore.session
from botocore.config import Config

ENDPOINTS = os.environ["ENDPOINTS"].split()
S3 = botocore.session.Session().create_client("s3", endpoint_url=ENDPOINTS[0], config=Config(signature_version="s3v4"))
TIMEOUT_SECONDS = 240


def run(*command, check=True):
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    assert result.returncode == 0 or not check, f"{command}: status {result.returncode}\n{result.stdout}{result.stderr}"
    return result


def wait_until(condition):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.05)


def sizes(prefix=""):
    listing = S3.list_objects_v2(Bucket="one", Prefix=prefix)
    return {entry["Key"]: entry["Size"] for entry in listing.get("Contents", [])}


def read(key):
    return S3.get_object(Bucket="one", Key=key)["Body"].read()


TOFU_MODULE = """
terraform {
  backend "s3" {
    bucket                      = "one"
    key                         = "state"
    use_lockfile                = true
    use_path_style              = true
    skip_credentials_validation = true
    skip_requesting_account_id  = true
    skip_metadata_api_check     = true
    endpoints                   = { s3 = "ENDPOINT" }
  }
}

resource "terraform_data" "step" {
  count = 7
  # mkdir fails if two applies run at once.
  provisioner "local-exec" {
    command = <<-END
      set -e
      mkdir ../applying
      timeout 120 sh -c 'sleep 0.5; until [ -e ../proceed ]; do sleep 0.1; done'
      rmdir ../applying
    END
  }
}
"""


def opentofu():
    os.environ.update(CHECKPOINT_DISABLE="1", TF_CLI_CONFIG_FILE=os.devnull, TF_CLI_ARGS="-no-color")
    steps = range(7)
    for step in steps:
        Path(f"tofu-{step}").mkdir()
        Path(f"tofu-{step}/main.tf").write_text(TOFU_MODULE.replace("ENDPOINT", ENDPOINTS[step % 3]))
        run("tofu", f"-chdir=tofu-{step}", "init")

    def apply(step, lock_timeout="0s", check=True):
        return run("tofu", f"-chdir=tofu-{step}", "apply", "-auto-approve", f"-lock-timeout={lock_timeout}",
                   f"-target=terraform_data.step[{step}]", check=check)

    def apply_in_turn(step):
        result = apply(step, "100s", check=False)
        # OpenTofu stops retrying if the lock is released between its refused PUT and its GET of the lock file.
        assert result.returncode == 0 or "NoSuchKey" in result.stderr, result.stderr
        return result.returncode == 0

    def applied():
        state = json.loads(read("state"))
        return [instance["index_key"] for resource in state["resources"] for instance in resource["instances"]]

    with ThreadPoolExecutor(len(steps)) as pool:
        holder = pool.submit(apply, 0)
        wait_until(lambda: Path("applying").exists() or holder.done() and holder.result())
        refusal = apply(1, check=False).stderr
        assert "PreconditionFailed" in refusal and json.loads(read("state.tflock"))["ID"] in refusal, refusal
        Path("proceed").touch()
        holder.result()
        # Each apply adds one resource to the state that it read, so a broken lock loses resources.
        list(pool.map(lambda step: wait_until(lambda: apply_in_turn(step)), steps[1:]))
    assert applied() == list(steps), applied()
    run("tofu", "-chdir=tofu-1", "plan", "-detailed-exitcode")
    run("tofu", "-chdir=tofu-2", "destroy", "-auto-approve")
    assert applied() == [] and list(sizes()) == ["state"]


def aws_provider():
    """AWS_PROVIDER_PLUGINS is a plugin directory that holds the provider."""
    os.environ.update(CHECKPOINT_DISABLE="1", TF_CLI_CONFIG_FILE=os.devnull, TF_CLI_ARGS="-no-color")
    shutil.copy(Path(__file__).with_name("buckets.tf"), ".")
    before = S3.list_buckets()["Buckets"]
    run("tofu", "init", f"-plugin-dir={os.environ['AWS_PROVIDER_PLUGINS']}")
    for changed in ["false", "true"]:
        os.environ.update(TF_VAR_changed=changed, TF_VAR_endpoint=ENDPOINTS[0])
        run("tofu", "apply", "-auto-approve")
        run("tofu", "plan", "-detailed-exitcode", f"-var=endpoint={ENDPOINTS[1]}")
    run("tofu", "destroy", "-auto-approve")
    assert S3.list_buckets()["Buckets"] == before


def restic(*options):
    os.environ["RESTIC_PASSWORD"] = "test"

    def on_node(node, *arguments):
        return run("restic", "--no-cache", "--repo", f"s3:{ENDPOINTS[node]}/one", *options, *arguments).stdout

    on_node(0, "init")
    on_node(0, "backup", "in")
    # Half of the large file becomes unreferenced, so prune must repack as well as delete.
    os.truncate("in/large", 8 << 20)
    Path("in/added").write_bytes(os.urandom(1 << 20))
    on_node(1, "backup", "in")
    before = sum(sizes("data/").values())
    on_node(2, "forget", "--keep-last", "1")
    assert "repacking packs" in on_node(2, "prune", "--max-unused", "0")
    assert before - sum(sizes("data/").values()) >= 9 << 20
    assert len(sizes("snapshots/")) == 1
    on_node(0, "check", "--read-data")
    on_node(1, "restore", "latest", "--verify", "--target", "restored")
    run("diff", "-r", "in", "restored/in")
    assert not sizes("locks/")


def restic_cold_storage():
    os.environ["RESTIC_FEATURES"] = "s3-restore"
    restic("-o", "s3.storage-class=GLACIER", "-o", "s3.enable-restore=true", "-o", "s3.restore-timeout=1m")
    # Packs that hold directory trees stay in STANDARD.
    packs = S3.list_objects_v2(Bucket="one", Prefix="data/")["Contents"]
    assert {pack["StorageClass"] for pack in packs} == {"GLACIER", "STANDARD"}, packs


def delta_lake():
    import pyarrow as pa
    from deltalake import CommitProperties, DeltaTable, write_deltalake

    writers, rounds = 4, 3
    schema = pa.schema({"id": pa.int64()})
    barrier = threading.Barrier(writers, timeout=TIMEOUT_SECONDS)

    def options(node):
        return {"aws_endpoint_url": ENDPOINTS[node % 3], "aws_allow_http": "true", "aws_conditional_put": "etag"}

    def append(writer):
        for number in range(rounds):
            # All writers open the same version, so they all try to create the same log entry.
            barrier.wait()
            table = DeltaTable("s3://one/table", storage_options=options(writer))
            barrier.wait()
            rows = pa.table({"id": [number * writers + writer]}, schema)
            write_deltalake(table, rows, mode="append", commit_properties=CommitProperties(max_commit_retries=50))

    def ids(version):
        table = DeltaTable("s3://one/table", version=version, storage_options=options(1))
        return sorted(table.to_pyarrow_table(engine="datafusion")["id"].to_pylist())

    table = DeltaTable.create("s3://one/table", schema, storage_options=options(0))
    with ThreadPoolExecutor(writers) as pool:
        list(pool.map(append, range(writers)))
    commits = writers * rounds
    table.update_incremental()
    assert table.version() == commits, table.version()
    assert ids(commits) == list(range(commits)) and ids(writers) == list(range(writers))
    table.optimize.compact()
    table.create_checkpoint()
    table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    assert len(sizes("table/part-")) == 1 and ids(None) == list(range(commits))


def duckdb():
    from duckdb import connect

    (httpfs,) = Path(str(resources.files("duckdb_extension_httpfs"))).rglob("httpfs.duckdb_extension")

    def on_node(node):
        database = connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False})
        database.execute(f"""
            LOAD '{httpfs}';
            CREATE SECRET (
                TYPE s3, ENDPOINT '{ENDPOINTS[node].removeprefix("http://")}', URL_STYLE path, USE_SSL false,
                KEY_ID '{os.environ["AWS_ACCESS_KEY_ID"]}', SECRET '{os.environ["AWS_SECRET_ACCESS_KEY"]}');
            CREATE TABLE source AS SELECT range AS id, range % 3 AS part, sha256(range::text) AS hash FROM range(300000)
        """)
        return database

    on_node(0).execute("""
        SET s3_uploader_max_filesize = '50GB';  -- Parts of 5 MiB.
        COPY source TO 's3://one/whole.parquet' (COMPRESSION uncompressed, ROW_GROUP_SIZE 50000);
        COPY source TO 's3://one/ü a+b' (FORMAT parquet, PARTITION_BY part)
    """)
    assert "-" in S3.head_object(Bucket="one", Key="whole.parquet")["ETag"], "not a multipart upload"
    assert list(sizes("ü")) == [f"ü a+b/part={part}/data_0.parquet" for part in range(3)], sizes()
    reader = on_node(1)
    for path in ["whole.parquet", "ü a+b/*/*.parquet"]:
        for condition in ["id BETWEEN 123456 AND 123460", "part = 1", "true"]:
            query = f"SELECT id, part, hash FROM {{}} WHERE {condition} ORDER BY id"
            stored, expected = (reader.sql(query.format(name)).fetchall() for name in [f"'s3://one/{path}'", "source"])
            assert stored and stored == expected, (path, condition)


def tensorstore():
    import tensorstore as ts

    writers, columns = 4, 8

    def on_node(node, **options):
        store = {"driver": "s3", "bucket": "one", "path": "array/", "endpoint": ENDPOINTS[node % 3],
                 "aws_region": "us-east-1"}
        return ts.open({"driver": "zarr3", "kvstore": store}, **options).result()

    # Every chunk spans all rows, so the writers overwrite each other unless their PUTs are conditional.
    on_node(0, create=True, dtype=ts.int32, shape=[writers, columns],
            chunk_layout=ts.ChunkLayout(chunk_shape=[writers, columns // 2]))
    arrays = [on_node(writer) for writer in range(writers)]
    for first in [10, 20, 30]:
        writes = [array[row].write(first + row) for row, array in enumerate(arrays)]
        for write in writes:
            write.result()
        stored = on_node(1).read().result().tolist()
        assert stored == [[first + row] * columns for row in range(writers)], stored
    on_node(2).resize(exclusive_max=[writers, columns // 2]).result()
    assert list(sizes()) == ["array/c/0/0", "array/zarr.json"], sizes()


def libcloud():
    from libcloud.storage.drivers.minio import MinIOStorageDriver

    def on_node(node):
        url = urlsplit(ENDPOINTS[node])
        driver = MinIOStorageDriver(os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"],
                                    secure=False, host=url.hostname, port=url.port)
        return driver.get_container("one")

    large = Path("in/large").read_bytes()
    on_node(0).upload_object("in/small", "a+b ü", extra={"meta_data": {"color": "red"}})
    assert "-" in on_node(0).upload_object_via_stream(iter([large]), "large").hash, "not a multipart upload"
    assert on_node(1).get_object("a+b ü").meta_data["color"] == "red"
    stored = on_node(1).get_object("large")
    assert b"".join(stored.as_stream()) == large
    assert b"".join(stored.range_as_stream(100, 200)) == large[100:200]
    listed = on_node(2).list_objects()
    assert [entry.name for entry in listed] == ["a+b ü", "large"], listed
    for entry in listed:
        assert entry.delete()
    assert not sizes(), sizes()


def mountpoint_client():
    from s3torchconnectorclient._mountpoint_s3_client import MountpointS3Client

    clients = [MountpointS3Client("us-east-1", endpoint=url, force_path_style=True) for url in ENDPOINTS]
    large = Path("in/large").read_bytes()
    for name in ["GLACIER", "STANDARD"]:
        upload = clients[0].put_object("one", name, storage_class=name)
        upload.write(large)
        upload.close()
        assert clients[1].head_object("one", name).size == len(large)
        assert b"".join(clients[1].get_object("one", name)) == large
    cold, warm = (entry for page in clients[2].list_objects("one", max_keys=1) for entry in page.object_info)
    assert cold.storage_class == "GLACIER" and warm.restore_status is None
    # Mountpoint refuses to read an archived object unless it is reported as restored.
    # The Python binding turns every expiry into 0.
    for status in [cold.restore_status, clients[2].head_object("one", cold.key).restore_status]:
        assert status and not status.in_progress and status.expiry is not None, status
    clients[0].copy_object("one", cold.key, "one", "copy")
    assert read("copy") == large
    for key in sizes():
        clients[1].delete_object("one", key)
    assert not sizes(), sizes()


@contextlib.contextmanager
def s3fs_mount(node):
    folder = Path(f"mount-{node}")
    folder.mkdir()
    # s3fs does not start if the file system of its temporary files is more than 90 % full, as a build disk may be.
    options = f"url={ENDPOINTS[node]},use_path_request_style,tmpdir=/dev/shm"
    with subprocess.Popen(["s3fs", "one", folder, "-f", "-o", options]) as s3fs:
        try:
            wait_until(lambda: folder.is_mount() or s3fs.poll() is not None)
            assert folder.is_mount(), f"s3fs exited with status {s3fs.returncode}"
            yield folder
        finally:
            s3fs.terminate()  # This also unmounts.


def s3fs_fuse():
    # From 25 MiB on, s3fs uploads in parts, and an edit copies the unchanged parts on the server.
    Path("in/large").write_bytes(os.urandom(32 << 20))
    with s3fs_mount(0) as mount:
        shutil.copytree("in", mount / "tree")
        for root in [Path("in"), mount / "tree"]:
            with open(root / "large", "r+b") as file:
                file.seek(12 << 20)
                file.write(b"edited")
            with open(root / "small", "ab") as file:
                file.write(b"appended")
            (root / "dir").rename(root / "renamed")
            (root / "empty").unlink()
            (root / "link").symlink_to("small")
            (root / "small").chmod(0o640)
            os.utime(root / "small", (1_600_000_000, 1_600_000_000))
    assert read("tree/large") == Path("in/large").read_bytes()
    # A new mount has nothing cached.
    with s3fs_mount(1) as mount:
        run("diff", "-r", "--no-dereference", "in", mount / "tree")
        status = (mount / "tree/small").stat()
        assert (status.st_mode & 0o777, status.st_mtime) == (0o640, 1_600_000_000), status
        shutil.rmtree(mount / "tree")
    assert not sizes(), sizes()


class UploadPage(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(b"<form method=post enctype=multipart/form-data><input type=file name=file><button>Send")

    def log_message(self, *_):
        pass


def serve_upload_page():
    """Returns the origin of a new web server."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), UploadPage)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


FETCH = """async ([url, options]) => {
    try {
        const response = await fetch(url, {cache: "no-store", ...options});
        return {status: response.status, etag: response.headers.get("ETag"), body: await response.text()};
    } catch (error) {
        return error.name;
    }
}"""
FILL_FORM = """(form, {url, fields}) => {
    form.action = url;
    for (const [name, value] of Object.entries(fields))
        form.prepend(Object.assign(document.createElement("input"), {type: "hidden", name, value}));
}"""


def browser():
    from browser import chromium

    allowed, refused = serve_upload_page(), serve_upload_page()
    S3.put_bucket_cors(Bucket="one", CORSConfiguration={"CORSRules": [{
        "AllowedOrigins": [allowed], "AllowedMethods": ["GET", "PUT"], "AllowedHeaders": ["content-type"],
        "ExposeHeaders": ["ETag"]}]})

    def fetch(origin, operation, key, **options):
        page.goto(origin)
        return page.evaluate(FETCH, [S3.generate_presigned_url(operation, {"Bucket": "one", "Key": key}), options])

    def submit(path, max_size):
        redirect = {"success_action_redirect": f"{allowed}/done"}
        form = S3.generate_presigned_post("one", "form/${filename}", redirect,
                                          [redirect, ["content-length-range", 0, max_size]])
        page.goto(allowed)
        page.locator("form").evaluate(FILL_FORM, form)
        page.locator("[type=file]").set_input_files(path)
        with page.expect_navigation(timeout=TIMEOUT_SECONDS * 1000) as navigation:
            page.get_by_role("button", name="Send").click(no_wait_after=True)
        return navigation.value

    with chromium() as instance:
        page = instance.new_page()
        put = {"method": "PUT", "body": "from a page", "headers": {"Content-Type": "text/x-note"}}
        response = fetch(allowed, "put_object", "a+b ü", **put)
        stored = S3.head_object(Bucket="one", Key="a+b ü")
        assert response == {"status": 200, "etag": stored["ETag"], "body": ""}, response
        assert stored["ContentType"] == "text/x-note"
        assert fetch(allowed, "get_object", "a+b ü")["body"] == put["body"]
        assert "NoSuchKey" in fetch(allowed, "get_object", "missing")["body"]
        # A script sees every CORS refusal as a TypeError.
        assert fetch(refused, "put_object", "refused", **put) == "TypeError"
        assert fetch(refused, "get_object", "a+b ü") == "TypeError"
        assert fetch(allowed, "delete_object", "a+b ü", method="DELETE") == "TypeError"

        response = submit("in/small", max_size=10)
        assert response.status == 400 and "EntityTooLarge" in response.text()
        assert list(sizes()) == ["a+b ü"], sizes()
        for path in map(Path, ["in/small", "in/large"]):
            assert submit(path, max_size=32 << 20).url.startswith(f"{allowed}/done?bucket=one&key=form")
            assert read(f"form/{path.name}") == path.read_bytes()


if __name__ == "__main__":
    tests = [opentofu, aws_provider, restic, restic_cold_storage, delta_lake, duckdb, tensorstore, libcloud,
             mountpoint_client, s3fs_fuse, browser]
    {test.__name__: test for test in tests}[sys.argv[1]]()
