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

from beehive.api.remarks.codes import RemarkCode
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


class _Metadata(Struct, frozen=True, rename="camel"):
    namespace: str
    name: str
    uid: str
    deletion_timestamp: str | None = None


class _Status(Struct, frozen=True):
    phase: str


class _StoredPod(Struct, frozen=True):
    """The fields that a row of EdgeCore's database must have to be a Pod."""

    metadata: _Metadata
    status: _Status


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
        on_disk = {path.name for path in directory.iterdir()}
    except (sqlite3.Error, OSError) as error:
        keadm_log.warning("the Pods in %s cannot be read: %s", database, error)
        return None
    stored = [pod for (value,) in rows if (pod := _decode(value))]
    # A row of another shape matters only if it may be a Pod that has files on this host.
    if len(stored) < len(rows) and on_disk - {pod.metadata.uid for pod in stored}:
        keadm_log.warning("%d of the Pods in %s cannot be read", len(rows) - len(stored), database)
        return None
    return {pod.metadata.uid: _observe(pod, directory) for pod in stored if not pod.metadata.deletion_timestamp}


def _decode(value: str | bytes) -> _StoredPod | None:
    with contextlib.suppress(msgspec.MsgspecError, TypeError):
        return msgspec.json.decode(value, type=_StoredPod)
    return None


def _observe(pod: _StoredPod, directory: Path) -> Pod:
    name = f"Pod {pod.metadata.namespace}/{pod.metadata.name}"
    return Pod(name, pod.status.phase, dict(_volumes(directory / pod.metadata.uid)))


def _volumes(pod: Path) -> Iterator[tuple[str, int]]:
    for kind in _DELETED_AT_UNMOUNT:
        with contextlib.suppress(OSError):
            yield kind, (pod / "volumes" / f"kubernetes.io~{kind}").stat().st_mtime_ns


def harmed_pods(before: dict[str, Pod], after: dict[str, Pod]) -> Iterator[tuple[RemarkCode, str]]:
    """Yield the code of a remark and the name of each Pod that was running, and has failed or lost a volume."""
    for uid, old in before.items():
        new = after.get(uid)
        if old.phase != "Running" or new is None or new.phase == "Succeeded":
            continue
        if new.phase == "Failed":
            yield RemarkCode.PODS_FAILED, old.name
        elif old.volumes.items() - new.volumes.items():
            yield RemarkCode.VOLUMES_EMPTIED, old.name
