"""Restores a backup's data without an attempt."""

from modules.upgrader.host.backups import covered
from modules.upgrader.host.backups.backup import load_backup
from modules.upgrader.host.pathset.aside import Aside
from modules.upgrader.host.pathset.differences import Differences, Wanted
from modules.upgrader.host.pathset.restore import Restorer


def restore_data(files, layout, version):
    listing = load_backup(layout, version).paths
    found = Differences(covered.disk_of(layout), layout.backup(version), listing, Wanted(covered.NAMED), {})
    Restorer(files, found, Aside(files, layout.aside / "rollback-1", 0), lambda write: write()).run()
