"""Reads the targets that `keadm targets` of releases up to 0.9.0 has saved."""

import logging
from pathlib import Path

import msgspec
from msgspec.structs import replace

from beehive.files import read_bytes
from modules.upgrader import presets
from modules.upgrader.config import NamedTarget

_log = logging.getLogger(__name__)


def without_usual_kubelet(entries: dict[str, NamedTarget]) -> dict[str, NamedTarget]:
    """Return the installer's entries without the preset's own program, which those releases wrote for `kubernetes`."""
    entry = entries.get(presets.KUBERNETES)
    if entry is None or entry.executable != presets.PRESETS[presets.KUBERNETES].executable:
        return entries
    return entries | {presets.KUBERNETES: replace(entry, executable=None)}


def config_files_note(targets_file: Path, name: str) -> Path:
    """Return where `--add` of releases 0.7.0 to 0.9.0 has stored a target's `configFiles`."""
    return targets_file.parent / "config-files" / f"{name}.json"


def with_config_files(targets_file: Path, name: str, entry: NamedTarget) -> NamedTarget:
    """Return the entry with the `configFiles` from that note, unless it has its own."""
    if entry.config_files is not None or not entry.files:
        return entry
    note = config_files_note(targets_file, name)
    try:
        noted = msgspec.json.decode(read_bytes(note), type=list[str])
    except FileNotFoundError:
        return entry
    except (OSError, msgspec.MsgspecError) as error:
        _log.warning("%s is ignored, so all `files` of target %s count as data: %s", note, name, error)
        return entry
    return replace(entry, config_files=tuple(path for path in entry.files if path in noted))
