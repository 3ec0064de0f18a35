"""A disk on which one path permanently stops accepting changes at a chosen step."""

import os

from modules.upgrader.host.files import Files

CHANGED_ARGUMENTS = {
    **dict.fromkeys(("write", "make", "link", "make_node", "make_directory", "adopt", "give", "sync"), (0,)),
    **dict.fromkeys(("remove", "remove_directory", "remove_tree"), (0,)),
    **dict.fromkeys(("copy", "hard_link"), (1,)),
    "rename": (0, 1),
}
"""The basic steps of `Files`, with the positions of the paths that each of them changes."""


class FailingFiles(Files):
    """From its `fail_at`th change on, every change of that change's path raises the error `number`."""

    def __init__(self):
        self.changes = []
        self.fail_at = None
        self.number = 0
        self.broken = None

    def _step(self, _what):
        """Ignore an operation of the simulated service manager."""

    def _change(self, operation, path):
        real = path.parent.resolve() / path.name  # It may be pinned.
        if operation.startswith("remove") and not os.path.lexists(real):
            return
        if len(self.changes) == self.fail_at:
            self.broken = real
        self.changes.append((operation, real))
        if real == self.broken:
            raise OSError(self.number, os.strerror(self.number), str(real))


def _failing(operation, positions):
    def step(self, *arguments, **options):
        for position in positions:
            self._change(operation, arguments[position])
        return getattr(Files, operation)(self, *arguments, **options)

    return step


for _operation, _positions in CHANGED_ARGUMENTS.items():
    setattr(FailingFiles, _operation, _failing(_operation, _positions))
