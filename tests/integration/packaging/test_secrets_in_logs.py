"""No token or key appears in a log, a status, an Event or a response, even at debug level."""

import base64
import json
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from beehive_demo.children import COMMAND, command
from beehive_demo.cluster import NAMESPACE, Cluster, running
from beehive_demo.runner import ScenarioRunner
from beehive_demo.scenarios import SCENARIOS
from tests.support.servers.secret_leaks import leaked_secrets, secrets
from tests.support.tools.waiting import wait_until


def test_a_secret_in_a_log_would_be_found(tmp_path: Path) -> None:
    token = "sha256-of-a-ca.eyJhbGciOiJIUzI1NiJ9.eyJqdGkiOiIxMjM0NTYifQ.c2lnbmF0dXJlLW9mLWl0"
    (tmp_path / "join.token").write_text(f"{token}\n")
    (tmp_path / "a.key").write_text(
        "-----BEGIN EC PRIVATE KEY-----\nAAAA\nMIddleOfTheKeyMIddleOfTheKey\nBBBB\n-----END"
    )
    (tmp_path / "kubeconfig").write_text(json.dumps({"users": [{"user": {"token": "abcdefghijklmnopqrstuvwxyz"}}]}))
    assert len(secrets(tmp_path)) == 4
    for secret in (token, token.partition(".")[2], "MIddleOfTheKeyMIddleOfTheKey", "abcdefghijklmnopqrstuvwxyz"):
        (tmp_path / "cloud.log").write_text(f"INFO a line\nWARN this was said: {secret}\n")
        assert leaked_secrets(tmp_path) != [], secret
    (tmp_path / "cloud.log").write_text("INFO a line\n")
    assert leaked_secrets(tmp_path) == []


@pytest.fixture(scope="module")
def played(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Path, Cluster]]:
    """A running cluster in which three hosts have been upgraded, with all processes at debug level."""
    directory = tmp_path_factory.mktemp("logs")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("BEEHIVE_RUNTIME_LOGLEVEL", "debug")
        with running(directory) as cluster:
            runner = ScenarioRunner(SCENARIOS["rollback"], directory, cluster)
            try:
                runner.set_up()
                assert runner.run(lambda job, seconds: None).deviations() == []
                yield directory, cluster
            finally:
                runner.end()


def api(cluster: Cluster, path: str) -> Any:
    headers = {"Authorization": f"Bearer {cluster.token}"}
    answer = httpx.get(
        cluster.url + path,
        headers=headers,
        verify=ssl.create_default_context(cafile=cluster.ca),
        timeout=10,
        trust_env=False,
    )
    answer.raise_for_status()
    return answer.json()


def test_logs_contain_no_token_or_key(played: tuple[Path, Cluster]) -> None:
    directory, cluster = played
    kept = api(cluster, f"/api/v1/namespaces/{NAMESPACE}/secrets")["items"]
    held = {key: base64.b64decode(value) for item in kept for key, value in item["data"].items()}
    assert len(held) >= 4, "the CA, the hub's key, the tokens' key"
    logs = {path: path.read_bytes() for path in directory.rglob("*.log")}
    assert len(logs) >= 5
    assert any(b"node upgraded" in text for text in logs.values()), "they are the logs of this upgrade"
    assert len(secrets(directory)) >= 5, "the API's token, the join token, the hosts' and the server's keys"
    assert leaked_secrets(directory) == []
    for name, value in held.items():
        for form in (value, base64.b64encode(value), value.hex().encode()):
            assert [str(path) for path, text in logs.items() if len(form) > 20 and form in text] == [], name


def test_statuses_events_and_responses_contain_no_secret(played: tuple[Path, Cluster]) -> None:
    directory, cluster = played
    config = str(cluster.cloud.config)
    texts = [
        json.dumps(api(cluster, "/apis/operations.kubeedge.io/v1alpha2/nodeupgradejobs")),
        json.dumps(api(cluster, "/api/v1/nodes")), json.dumps(api(cluster, "/api/v1/events")),
        cluster.cloud.readyz(), command("config", "show", "--config", config),
        command("token", "list", "--config", config),
        command("job", "describe", "demo", "--all", "--kubeconfig", str(directory / "kubeconfig")),
        httpx.get(
            f"http://{(directory / 'cloud/data/admin.address').read_text().strip()}/metrics", trust_env=False
        ).text,
    ]  # fmt: skip
    assert all(texts)
    for secret, path in secrets(directory).items():
        assert [text[:80] for text in texts if secret.decode() in text] == [], path


def test_wrong_token_is_rejected_without_being_echoed(played: tuple[Path, Cluster], tmp_path: Path) -> None:
    directory, cluster = played
    deviations = (directory / "join.token").read_text().strip()[:-6] + "AAAAAA"
    (tmp_path / "wrong.token").write_text(deviations)
    url = f"https://127.0.0.1:{cluster.cloud.https_port}"
    words = ("edge", "join", "--cloud", url, "--node", "edge-9", "--token-file", str(tmp_path / "wrong.token"))
    config = tmp_path / "edge.yaml"
    config.write_text(json.dumps({"edgehub": {"identity": str(tmp_path / "pki")}}))
    done = subprocess.run(
        (*COMMAND, *words, "--config", str(config)), capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode != 0
    log = directory / "cloud" / "cloud.log"
    wait_until(log.exists, "the cloud's log", 30)
    for text in (done.stdout, done.stderr, log.read_text()):
        assert deviations not in text
        assert deviations.rpartition(".")[2] not in text


def test_cloud_logs_at_most_three_lines_per_node(played: tuple[Path, Cluster]) -> None:
    """This counts all modules at info level and above. tests/unit/modules/taskmanager/cloud/test_log.py covers a
    thousand nodes.
    """
    directory, _ = played
    text = (directory / "cloud" / "cloud.log").read_text()
    story = text[text.index("job began") : text.index("job ended")].splitlines()[1:]
    log_lines = [line for line in story if " DEBUG " not in line]
    nodes = [field for line in log_lines for field in line.split() if field.startswith("node=")]
    counts = {node: nodes.count(node) for node in nodes}
    assert set(counts) == {"node=edge-1", "node=edge-2", "node=edge-3"}, log_lines
    assert max(counts.values()) <= 3, log_lines
    assert len(log_lines) <= 3 * len(counts), log_lines
