"""Everyday use of Python's S3 clients with their default settings.

Usage: everyday.py CLIENT...   The endpoint and keys come from the AWS_* variables; the buckets `one` and `two` exist.
"""

import os
import sys
import urllib.request

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]


def pyarrow():
    import pyarrow as pa
    from pyarrow import dataset, fs

    s3 = fs.S3FileSystem(endpoint_override=ENDPOINT, region="us-east-1")
    rows = range(3_000)
    table = pa.table({"id": rows, "blob": [os.urandom(8_000) for _ in rows], "part": [n % 2 for n in rows]})
    dataset.write_dataset(table, "one/set", filesystem=s3, format="parquet", partitioning=["part"])
    s3.move("one/set/0/part-0.parquet", "one/set/0/moved.parquet")
    read = dataset.dataset("one/set", filesystem=s3, format="parquet").to_table().sort_by("id")
    assert read.equals(table.drop_columns("part"))


def s3fs():
    from s3fs import S3FileSystem

    s3 = S3FileSystem(endpoint_url=ENDPOINT)
    # From 5 MiB on, an append copies the existing object into the first part.
    for size in (10, 6 << 20):
        body = os.urandom(size)
        s3.pipe("one/file", body)
        s3.mv("one/file", "one/moved")
        s3.mv("one/moved", "two/moved")
        with s3.open("two/moved", "ab") as file:
            file.write(b"appended")
        assert s3.cat("two/moved") == body + b"appended"
        assert not s3.exists("one/file") and not s3.exists("one/moved")


def boto3():
    from boto3 import client

    s3 = client("s3")
    where, body = {"Bucket": "two", "Key": "a+b ü"}, os.urandom(1_000)
    url = s3.generate_presigned_url("put_object", {**where, "ContentType": "a/b", "Metadata": {"by": "url"}})
    assert "AWSAccessKeyId=" in url, "this test is about Signature Version 2"
    urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "a/b"}, method="PUT"))
    url = s3.generate_presigned_url("get_object", {**where, "ResponseContentDisposition": 'inline; filename="a b"'})
    with urllib.request.urlopen(url) as response:
        assert (response.read(), response.headers["x-amz-meta-by"]) == (body, "url")


if __name__ == "__main__":
    for name in sys.argv[1:]:
        {"pyarrow": pyarrow, "s3fs": s3fs, "boto3": boto3}[name]()
