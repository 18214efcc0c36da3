"""Fixtures. Each test file gets its own cluster, of `NODES` nodes (default 1) with the overlay `CONFIG`."""

import os
import re
from pathlib import Path

import pytest
from browser import chromium, expect
from cluster import Cluster, unique
from issuers import MockIssuer, login_provider
from processes import program
from visitor import Visitor

VISITORS = pytest.StashKey()


def pytest_addoption(parser):
    parser.addoption("--holdfast", required=True, help="the binary to test")
    parser.addoption("--screenshots", type=Path, help="a directory for screenshots of checked pages and of failures")
    parser.addoption("--patience", type=int, default=30, help="seconds to wait for an element")


def pytest_configure():
    """Keeps the machine's AWS configuration and proxies away from the clients."""
    for name in list(os.environ):
        if (name.startswith("AWS_") and name != "AWS_PROVIDER_PLUGINS") or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(AWS_EC2_METADATA_DISABLED="true", AWS_DEFAULT_REGION="us-east-1", AWS_CONFIG_FILE=os.devnull,
                      AWS_SHARED_CREDENTIALS_FILE=os.devnull)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Shows the open pages of a failed test."""
    try:
        return (yield)
    except Exception:
        for number, visitor in enumerate(item.stash.get(VISITORS, [])):
            if not visitor.page.is_closed():
                visitor.screenshot(f"failed-{number}")
                text = " ".join(visitor.page.inner_text("body").split())
                item.add_report_section("call", "page", f"{visitor.page.url}\n{text[:2000]}")
        raise


@pytest.fixture(scope="session")
def browser():
    program("chromium")
    with chromium() as launched:
        yield launched


@pytest.fixture(scope="module")
def cluster(request, tmp_path_factory):
    nodes = getattr(request.module, "NODES", 1)
    created = Cluster(request.config.option.holdfast, tmp_path_factory.mktemp("cluster"), nodes)
    with created.running(getattr(request.module, "CONFIG", {})):
        yield created


@pytest.fixture
def s3(cluster):
    return cluster.s3()


@pytest.fixture
def bucket(s3):
    name = unique("bucket")
    s3.create_bucket(Bucket=name)
    return name


@pytest.fixture
def visit(request, browser, cluster):
    """Opens a new browser profile, and logs in if it is given a key."""
    option = request.config.option
    stem = option.screenshots and option.screenshots / request.path.stem / re.sub(r"\W", "_", request.node.name)
    visitors = request.node.stash[VISITORS] = []
    expect.set_options(timeout=option.patience * 1000)

    def start(key=None, node=0, **options):
        visitor = Visitor(browser, cluster.console_url(node), stem, **options)
        visitor.context.set_default_timeout(option.patience * 1000)
        visitors.append(visitor)
        return visitor.log_in(*key[:2]) if key else visitor

    yield start
    for visitor in visitors:
        visitor.context.close()
    findings = [finding for visitor in visitors for finding in visitor.findings]
    if findings:
        pytest.fail("\n".join(findings), pytrace=False)


@pytest.fixture
def ui(visit, cluster):
    return visit(("admin", cluster.root.secret))


@pytest.fixture(scope="module")
def provider(cluster):
    with login_provider(cluster) as started:
        yield started


@pytest.fixture
def issuer(cluster):
    with MockIssuer(cluster).running() as started:
        yield started
