"""The replies that the logind of the booted test hosts cannot give."""

import pytest

from beehive.errors import UnavailableError
from modules.upgrader.host.services.logind import read_blockers


def test_weak_block_of_systemd_257_counts():
    reply = 'a(ssssuu) 2 "shutdown" "kubelet" "" "delay" 0 7 "shutdown" "backup" "C:\\\\" "block-weak" 1000 9\n'
    assert read_blockers(reply) == ["backup (pid 9) inhibits a reboot: C:\\"]


@pytest.mark.parametrize("reply", ["", 'a(ssssuu) 1 "shutdown" "fwupd"'])
def test_unreadable_reply_is_not_an_empty_list(reply):
    with pytest.raises(UnavailableError, match="cannot be read"):
        read_blockers(reply)
