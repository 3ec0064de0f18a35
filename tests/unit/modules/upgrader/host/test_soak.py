"""The soak outlasts the unit's watchdog, because systemd notices a release that hangs only after that time."""

import pytest

from beehive.config import Duration
from beehive.errors import UnavailableError
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import systemd


@pytest.fixture
def host(tmp_path, monkeypatch):
    made = Host(Config(root=str(tmp_path), soak=Duration(30)))
    monkeypatch.setattr(Host, "has_systemd", True)
    return made


@pytest.mark.parametrize(
    ("watchdog", "seconds"),
    [("1min 30s", 95), ("30s", 35), ("10s", 30), ("500ms", 30), ("0", 30), ("infinity", 30), ("1d", 30), ("", 30)],
)
def test_soak_is_the_longer_of_the_setting_and_the_watchdog(host, monkeypatch, watchdog, seconds):
    monkeypatch.setattr(systemd, "_show", lambda names, service: f"{names}={watchdog}\n")
    assert host.soak() == seconds


def test_setting_counts_if_systemd_does_not_answer(host, monkeypatch):
    def fail(names, service):
        raise UnavailableError("Connection reset by peer")

    monkeypatch.setattr(systemd, "_show", fail)
    assert host.soak() == 30
