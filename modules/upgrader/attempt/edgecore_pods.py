"""Measures what a restart of EdgeCore has done to the Pods that were running.

A starting EdgeCore may delete their volumes and make new ones. The containers stay Ready, but keep the deleted
directories, so that even a ConfigMap's files are gone. With another cgroup driver, the Pods fail permanently.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct

from beehive.api.remarks import PODS_FAILED, VOLUMES_EMPTIED
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.database import is_database

_DELETED_AT_UNMOUNT = ("empty-dir", "configmap", "secret", "projected", "downward-api")


class Pod(Struct, frozen=True):
    """One observation of a Pod."""

    name: str
    phase: str
    volumes: dict[str, int]
    """By kind of volume, when its directory was modified. That happens only when a volume is made or deleted."""


class PodSection(Struct, frozen=True):
    """The part of the record that has the Pods from before the stop, by UID."""

    pods: dict[str, Pod] = {}


def read_pods(database: Path, directory: Path) -> dict[str, Pod] | None:
    """Return by UID the Pods in EdgeCore's database that are not being deleted, or None if it cannot be read.

    `directory` has their volumes.
    """
    import sqlite3  # noqa: PLC0415 - an idle agent does not need sqlite3

    if not os.path.isdir(directory):  # noqa: PTH112 - never raises
        return {}
    if not is_database(str(database)):
        return None
    try:
        with contextlib.closing(sqlite3.connect(f"{database.absolute().as_uri()}?mode=ro", uri=True)) as connection:
            rows = connection.execute("SELECT value FROM meta WHERE type = 'pod' ORDER BY key").fetchall()
        stored = [msgspec.json.decode(value) for (value,) in rows]
    except (sqlite3.Error, msgspec.MsgspecError, TypeError) as error:
        keadm_log.warning("the Pods in %s cannot be read: %s", database, error)
        return None
    pods = {}
    for pod in stored:
        with contextlib.suppress(LookupError, TypeError):
            metadata = pod["metadata"]
            if "deletionTimestamp" not in metadata:
                name = f"Pod {metadata['namespace']}/{metadata['name']}"
                volumes = dict(_volumes(directory / metadata["uid"]))
                pods[metadata["uid"]] = Pod(name, str(pod["status"]["phase"]), volumes)
    return pods


def _volumes(pod: Path) -> Iterator[tuple[str, int]]:
    for kind in _DELETED_AT_UNMOUNT:
        with contextlib.suppress(OSError):
            yield kind, (pod / "volumes" / f"kubernetes.io~{kind}").stat().st_mtime_ns


def harmed_pods(before: dict[str, Pod], after: dict[str, Pod]) -> Iterator[tuple[str, str]]:
    """Yield the prefix of a remark and the name of each Pod that was running, and has failed or lost a volume."""
    for uid, old in before.items():
        new = after.get(uid)
        if old.phase != "Running" or new is None or new.phase == "Succeeded":
            continue
        if new.phase == "Failed":
            yield PODS_FAILED, old.name
        elif old.volumes.items() - new.volumes.items():
            yield VOLUMES_EMPTIED, old.name
