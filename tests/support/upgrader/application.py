"""A simulated host whose service is a directory with its own settings and data, and releases for it."""

import os
import shutil

import msgspec

from modules.upgrader.host.layout import MANIFEST, RELEASE
from modules.upgrader.host.program.tree import digest_of_tree
from modules.upgrader.staging import published
from modules.upgrader.staging.stager import Extracted
from tests.support.upgrader.broker import Broker, put

TOP = "/opt/shop"
SETTINGS = {
    "directory": TOP,
    "executable": f"{TOP}/bin/shop",
    "config": f"{TOP}/settings.json",
    "database": f"{TOP}/var/db",
    "exclude": (f"{TOP}/var/log*",),
}


class Shop(Broker):
    def __init__(self, root, disk=None, **settings):
        super().__init__(root, disk, **SETTINGS | settings)
        self.top = self.layout.directory or self.layout.link

    def lay(self, files):
        lay_files(self.top, files)

    def stage_release(self, version, files, manner="good"):
        """Return the plan of an upgrade to a release with these files beside the program."""
        plan = self.stage(version, manner)
        if self.layout.link:
            lay_files(self.layout.artefact(version), files)
            return msgspec.structs.replace(plan, new_digest=digest_of_tree(self.layout.artefact(version)))
        directory = self.layout.staged_directory(version)
        lay_files(directory, files)
        extracted = Extracted(version, "", None, plan.new_digest, 0, companions={RELEASE: digest_of_tree(directory)})
        put(self.layout.upgrade(version) / MANIFEST, msgspec.json.encode(extracted))
        return plan

    def publish(self, version, files):
        """Record the installed version as its image would."""
        self.stage_release(version, files)
        published._save(self, version, "")
        shutil.rmtree(self.layout.upgrade(version))

    def contents(self):
        """Return the text of each file in the directory, apart from the program and the list of the release's files."""
        paths = (path for path in self.top.rglob("*") if path.is_symlink() or path.is_file())
        texts = {str(path.relative_to(self.top)): _text(path) for path in paths}
        return {name: text for name, text in texts.items() if name not in ("bin/shop", ".beehive-release")}


def lay_files(directory, files):
    """Write files by their relative paths. A text such as `-> lib` makes a symlink."""
    for name, text in files.items():
        path = directory / name
        if text.startswith("-> "):
            path.parent.mkdir(parents=True, exist_ok=True)
            shutil.rmtree(path, ignore_errors=True)
            path.symlink_to(text.removeprefix("-> "))
        else:
            put(path, text)


def _text(path):
    return f"-> {os.readlink(path)}" if path.is_symlink() else path.read_text()
