"""Reads node configurations out of the shipped files, as Compose, Kubernetes and Nomad would hand them to a node."""

import re
from pathlib import Path

import render_nomad_job
import yaml
from cluster import Key

REPOSITORY = Path(__file__).resolve().parents[4]
KEY = Key("an-access-key", "a-secret-of-the-samples-0123456789")
NOMAD_JOB = "deploy/nomad/holdfast.nomad.hcl"
VAULT_JOB = "deploy/nomad/holdfast-vault.nomad.hcl"


def read(path: str) -> str:
    return (REPOSITORY / path).read_text()


def code_block(page: str, heading: str, language: str) -> str:
    """The first block of that language after the heading."""
    return read(page).split(f"# {heading}\n")[1].split(f"```{language}\n")[1].split("```")[0]


def compose_config(variables: dict[str, str]) -> str:
    file = yaml.safe_load(read("deploy/container/compose.yaml"))["configs"]["holdfast"]["file"]
    return read("deploy/container/" + re.sub(r"\$\{(\w+):-(.*)\}", lambda found: variables.get(*found.groups()), file))


def chart_config() -> str:
    """`.ci/check-chart` ensures that the manifest is what the chart renders from its example values."""
    resources = yaml.safe_load_all(read("deploy/kubernetes/cluster.yaml"))
    (secret,) = (resource for resource in resources if resource["metadata"]["name"] == "holdfast-config")
    return secret["stringData"]["holdfast.yaml"]


def nomad_config(job: str, variables: dict[str, str], index: int = 0) -> str:
    task = render_nomad_job.load_task(str(REPOSITORY / job), variables)
    items = {"access_key": KEY.id, "secret_key": KEY.secret, "s3_access_key": KEY.id, "s3_secret_key": KEY.secret,
             "s3_endpoint": "https://s3.example.com", "s3_region": "us-east-1", "s3_bucket": "objects"}
    environment = {"NOMAD_ALLOC_INDEX": str(index), "NOMAD_SECRETS_DIR": "/etc/holdfast/keys",
                   "NOMAD_TASK_DIR": "/etc/holdfast", "NOMAD_ADDR_s3": ":9000", "NOMAD_ADDR_peers": ":9100",
                   "NOMAD_ADDR_admin": ":9200"}
    return render_nomad_job.render(task["template"][0]["data"], items, environment)
