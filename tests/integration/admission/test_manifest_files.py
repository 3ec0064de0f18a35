"""`beehive job validate` accepts and rejects the same files as kubectl with a real API server, and reads the same
jobs.
"""

import io
import json

import pytest

from beehive import documents
from beehive.api.crd.upgrade_job_crd import crd
from beehive_cli.job import manifests

HEAD = "apiVersion: operations.kubeedge.io/v1alpha2\nkind: NodeUpgradeJob\n"
JOB = f"{HEAD}metadata:\n  name: a\nspec:\n  version: v1.23.0\n  nodeNames: [edge-1]\n"
OBJECT = {
    "apiVersion": "operations.kubeedge.io/v1alpha2",
    "kind": "NodeUpgradeJob",
    "metadata": {"name": "a", "annotations": {"note": "é \U0001f41d \\ud83d"}},
    "spec": {"version": "v1.23.0", "nodeNames": ["edge-1"]},
}
OTHER = {**OBJECT, "metadata": {"name": "b"}}


def with_metadata(line):
    return JOB.replace("  name: a\n", f"  name: a\n  {line}\n")


ACCEPTED = {
    "plain": JOB,
    "Windows": JOB.replace("\n", "\r\n").encode("utf-8-sig"),
    "UTF-16": JOB.encode("utf-16"),
    "Latin-1": with_metadata("annotations: {a: é}").encode("latin-1"),
    "anchor": with_metadata("labels: {to: &to v1.23.0}").replace("version: v1.23.0", "version: *to"),
    "merge key": JOB.replace("spec:\n", "spec:\n  <<: {concurrency: 3, version: v9.9.9}\n"),
    "documents": f"---\n{JOB}---\n# nothing\n---\n{JOB.replace('name: a', 'name: b')}",
    "List": json.dumps({"apiVersion": "v1", "kind": "List", "items": [OBJECT, OTHER]}),
    "JSON with tabs": json.dumps(OBJECT, indent="\t"),
    "JSON stream": f"{json.dumps(OBJECT)}\n{json.dumps(OTHER)}\n",
    "date and time as text": with_metadata("annotations: {day: 2026-02-28, at: 12:30, sign: =}"),
    "short boolean": f"{JOB}  requireConfirmation: y\n",
    "other numbers": f"{JOB}  timeoutSeconds: 3e2\n  concurrency: 010\n",
}
REJECTED = {
    "numeric name": JOB.replace("name: a", "name: 20261225"),
    "misspelt metadata": with_metadata("lables: {a: b}"),
    "numeric label": with_metadata("labels: {a: 1}"),
    "boolean node name": JOB.replace("edge-1", "n"),
    "quoted number": f'{JOB}  timeoutSeconds: "300"\n',
    "quoted boolean": f'{JOB}  requireConfirmation: "true"\n',
    "fraction": f"{JOB}  concurrency: 1.5\n",
    "numeric version": JOB.replace("v1.23.0", "1.23"),
    "capital version": JOB.replace("v1.23.0", "V1.23.0"),
    "tab indentation": JOB.replace("  version", "\tversion"),
    "misspelt kind": JOB.replace("NodeUpgradeJob", "NodeUpgradeJobs"),
    "alias without anchor": JOB.replace("v1.23.0", "*to"),
}


@pytest.fixture(scope="module")
def server(apiserver):
    apiserver.apply(crd())
    apiserver.kubectl("wait", "--for=condition=Established", "crd/nodeupgradejobs.operations.kubeedge.io")
    return apiserver


@pytest.mark.parametrize("case", ACCEPTED | REJECTED)
def test_same_result_as_kubectl(server, tmp_path, case):
    content = (ACCEPTED | REJECTED)[case]
    data = content if isinstance(content, bytes) else content.encode()
    (tmp_path / "job").write_bytes(data)
    theirs = server.kubectl_result("create", "--dry-run=server", "-f", str(tmp_path / "job"), "-o", "yaml")
    try:
        _, ours = manifests.read(documents.read_text(io.BytesIO(data)))
    except documents.DocumentError:
        ours = []
    assert (theirs.returncode == 0, bool(ours)) == (case in ACCEPTED,) * 2, theirs.stderr
    stored = [documents.value_of(node) for node in documents.parse(theirs.stdout)]
    for job, expected in zip(ours, stored, strict=True):
        for part in ("metadata", "spec"):
            assert job[part].items() <= expected[part].items()
