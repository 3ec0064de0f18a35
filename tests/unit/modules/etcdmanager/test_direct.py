"""Which endpoint and certificates `beehive etcd status --direct` uses."""

import msgspec
import pytest

from beehive.errors import EXIT_USAGE, RejectedError
from beehive_cli.root import run
from modules.etcdmanager import direct
from modules.etcdmanager.config import Config
from modules.etcdmanager.distributions import DISTRIBUTIONS


@pytest.fixture(autouse=True)
def directories(tmp_path, monkeypatch):
    moved = {
        name: msgspec.structs.replace(one, certificates=str(tmp_path / name)) for name, one in DISTRIBUTIONS.items()
    }
    monkeypatch.setattr(direct, "DISTRIBUTIONS", moved)


@pytest.mark.parametrize(
    ("name", "ca", "key"), [("rke2", "server-ca.crt", "client.key"), ("kubeadm", "ca.crt", "healthcheck-client.key")]
)
def test_certificates_of_this_server_are_found(tmp_path, name, ca, key):
    (tmp_path / name).mkdir()
    (tmp_path / name / ca).touch()
    found = direct.with_local_defaults(Config())
    assert (found.endpoints, found.key_file) == (("https://127.0.0.1:2379",), str(tmp_path / name / key))
    others = ("https://10.0.0.2:2379",)
    assert direct.with_local_defaults(Config(endpoints=others)) == msgspec.structs.replace(found, endpoints=others)
    for own in (Config(endpoints=others, ca_file="mine.crt"), Config(endpoints=("http://10.0.0.2:2379",))):
        assert direct.with_local_defaults(own) == own


def test_host_that_is_no_server_gets_advice():
    with pytest.raises(RejectedError, match="Run the command as root on a server, or give --endpoints"):
        direct.with_local_defaults(Config())


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--endpoints", "nonsense"], '--endpoints: "nonsense" is not a client URL of etcd'),
        (["--cert", "a.crt"], "--cert and --key are used together"),
    ],
)
def test_invalid_flags_are_named(capsys, arguments, message):
    assert run(["etcd", "status", *arguments]) == EXIT_USAGE
    assert message in capsys.readouterr().err
