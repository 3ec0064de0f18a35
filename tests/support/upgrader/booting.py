"""Runs keadm on an in-memory host that may reboot."""

import contextlib

from modules.upgrader.attempt.record import load_record
from modules.upgrader.attempt.request import AttemptRequest, settings_of
from modules.upgrader.keadm.attempts import executor_of, finish
from modules.upgrader.keadm.recovery import at_boot
from modules.upgrader.kinds.table import kind_of
from tests.support.fakes.memory_host import Killed

KEY = "6b1f-0"


def boot(host):
    if host.disk.steps[-1:] != ["reboot"]:
        host.power_cuts += 1
    host.memory.running, host.disk.kill_before = "", -1
    at_boot(host)
    host.memory.boot()


def run(host, record=None, key=KEY):
    """Run keadm to the attempt's result, and boot the host whenever it goes down."""
    host.files.directory(host.layout.etc)
    record = record or host.record()
    for _ in range(6):
        with contextlib.suppress(Killed):
            return finish(host, executor_of(host, key, load_record(host.layout, key) or record))
        boot(host)
    raise AssertionError("the host reboots in a loop")


def reboot_job(host):
    request = AttemptRequest(
        job="kernel", uid="6b1f", attempt=0, from_version="v0.0.0", to_version="v0.0.0", digest="", work="Reboot",
        settings=settings_of(host.config),
    )  # fmt: skip
    return run(host, kind_of(host.layout, request).record_for(host, request))
