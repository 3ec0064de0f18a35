"""Every command that reaches a cluster takes the same options to select it, before or after its name."""

import json

import pytest

from beehive_cli.root import run

COMMANDS = ["job list", "job abort x --yes", "token create", "token list", "ca show", "edge revoked", "etcd status"]


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Write kubeconfigs whose servers are closed ports, so that the error shows which cluster a command chose."""
    for name, ports in (("default", (1,)), ("other", (2, 3))):
        document = {
            "current-context": str(ports[0]),
            "contexts": [{"name": str(port), "context": {"cluster": str(port)}} for port in ports],
            "clusters": [{"name": str(port), "cluster": {"server": f"http://127.0.0.1:{port}"}} for port in ports],
        }
        (tmp_path / name).write_text(json.dumps(document))
    (tmp_path / "cloud.yaml").write_text("informer: {server: 'http://127.0.0.1:4'}")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", "default")


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("command", COMMANDS)
def test_options_select_the_cluster(command, capsys):
    for line, port in (
        (command, 1),
        (f"{command} --kubeconfig other", 2),
        (f"--kubeconfig other {command} --context 3", 3),
        (f"--config cloud.yaml {command}", 4),
        (f"--set informer.server=http://127.0.0.1:5 {command}", 5),
    ):
        assert run(line.split()) != 0
        assert f"127.0.0.1:{port}" in capsys.readouterr().err, line


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("--config cloud.yaml job list --context 3", "--context cannot be used with informer.server"),
        ("--config cloud.yaml keadm backup edge", "--settings"),
    ],
)
def test_option_that_would_be_ignored_is_a_usage_error(line, advice, capsys):
    assert run(line.split()) == 2
    assert advice in capsys.readouterr().err
