"""Only a host in a directory that a simulator boots can reboot without systemd."""

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Config
from modules.upgrader.host.host import Host
from modules.upgrader.host.services import simulated
from modules.upgrader.host.system import reboots


def test_host_with_a_simulator_has_its_own_boots(tmp_path):
    config = Config(root=str(tmp_path), service_manager="process")
    with pytest.raises(RejectedError, match="needs systemd"):
        reboots.check_possible(config)

    (tmp_path / simulated.BOOT_ID).parent.mkdir(parents=True)
    (tmp_path / simulated.BOOT_ID).write_text("first")
    reboots.check_possible(config)
    host = Host(config)
    assert (host.boot(), host.services.is_shutting_down()) == ("first", False)
    host.services.reboot()
    assert (tmp_path / simulated.REBOOT_REQUEST).exists()
    assert host.services.is_shutting_down()


def test_real_host_never_has_a_simulator(monkeypatch):
    monkeypatch.setattr(simulated, "BOOT_ID", "proc/version")
    assert not simulated.has_simulator(Config(service_manager="process"))
