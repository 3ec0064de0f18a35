"""Removes Beehive from a host. Its backups always stay, and its settings and identity stay unless they are purged."""

import contextlib
from pathlib import Path

from modules.installer import file_contexts, host, versions
from modules.installer.layout import AGENT, COMMANDS, PROGRAM, RECOVER, RECOVER_AGAIN, TOOL, Layout, link_text
from modules.upgrader.host.files import Files


def uninstall(layout: Layout, *, purge: bool) -> None:
    """Stop the agent and remove its units and program. Raises UpgradingError, another BeehiveError, or OSError."""
    files, live = Files(), host.has_running_systemd(layout)
    if live:
        host.require_idle()
        for unit in (AGENT, RECOVER, RECOVER_AGAIN):
            host.systemctl("disable", "--now", "--quiet", unit, check=False)
    drop_ins = layout.units / f"{RECOVER}.d"
    for unit in (AGENT, RECOVER, RECOVER_AGAIN, TOOL):
        for path in (layout.units / unit, layout.units / "multi-user.target.wants" / unit):
            files.remove(path)
    for path in drop_ins.glob("before-*.conf"):
        lines = [line for line in path.read_text(errors="replace").splitlines() if not line.endswith(".mount")]
        if lines == ["[Unit]", f"Before={path.stem.removeprefix('before-')}.service"]:  # As keadm writes it.
            files.remove(path)
    with contextlib.suppress(OSError):  # The administrator's own drop-ins stay.
        drop_ins.rmdir()
    if live:
        host.systemctl("daemon-reload")
    for link in (layout.bin / name for name in COMMANDS):
        if link_text(link) == PROGRAM:
            files.remove(link)
    file_contexts.remove_rule(layout)
    # The program comes last: it may be the one that is running, and it can repeat an interrupted removal.
    if purge:
        _remove(files, layout.etc)
    versions.remove_all(files, layout.lib)
    _remove(files, layout.pod_copy)
    files.sync_all()
    settings = "" if purge else f"; {layout.etc}, with the settings"
    host.say(f"removed. Kept: {layout.data}, and the targets' backups{settings}")


def _remove(files: Files, directory: Path) -> None:
    (files.remove if directory.is_symlink() else files.remove_tree)(directory)
