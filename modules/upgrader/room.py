"""Computes the disk space that an upgrade needs and the space that is available."""

from pathlib import Path

from modules.upgrader.checks import Room
from modules.upgrader.host import resources
from modules.upgrader.host.backup import size_of_data, size_of_installed
from modules.upgrader.host.host import Host
from modules.upgrader.host.keadm import is_kubeedges


def rooms(host: Host, version: str, image: int) -> list[Room]:
    """Return the free and required space for each file system involved.

    `image` is the size of the version's layers in bytes, or 0 if the binary is already extracted.
    """
    times = 2 if image else 1  # The extracted copy, and a temporary one while the binary is replaced.
    image = max(0, image - _downloaded(host.layout.download(version)))
    layout, reserve = host.layout, host.config.limits.reserve_bytes
    keadm = layout.keadm.stat().st_size if is_kubeedges(layout.keadm) else 0
    needs = {"backup": size_of_installed(layout), "program": times * (host.program.size() + keadm)}
    # One copy is taken after the old version stops, and a temporary one is needed to restore it.
    database = 2 * size_of_data(layout)
    if _device(layout.etc) == _device(layout.state):
        return [_room(layout.etc, {"image": image, **needs, "database": database, "reserve": reserve})]
    return [
        _room(layout.etc, {**needs, "reserve": reserve}),
        _room(layout.state, {"image": image, "database": database, "reserve": reserve}),
    ]


def _downloaded(folder: Path) -> int:
    """Return the bytes left by an earlier download, which will be either reused or freed."""
    return sum(part.stat().st_size for part in folder.glob("*"))


def _room(place: Path, needs: dict[str, int]) -> Room:
    return Room(str(place), resources.disk_free(place), needs)


def _device(path: Path) -> int:
    while not path.exists():
        path = path.parent
    return path.stat().st_dev
