"""Simulate power cuts: record every change to the disk, and enumerate the states that a cut after each can leave.

A change to a name is durable once its directory is synced, and a change to content once its file is synced. Unsynced
changes may survive in any combination and order, and unsynced content may be half written. This allows more states than
ext4 does.
"""

import contextlib
import itertools
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from modules.upgrader.host.files import Files

Content = bytes | str | None
"""A file's bytes, a symlink's target, or None for a directory."""
Tree = Mapping[str, tuple[int, Content]]
"""The mode and content of each path, relative to the root."""
Name = tuple[int, str]
"""A directory entry: the directory's number and a name in it."""


class Change(NamedTuple):
    """One change to the disk: either names that now refer to another file (None for removed), or a file's content."""

    text: str
    names: Mapping[Name, int | None] = {}
    content: tuple[int, bytes] | None = None


class Cut(NamedTuple):
    """A disk state that a power cut can leave."""

    after: str
    """A description of the last change before the cut, and of the unsynced changes that were lost."""
    unsynced: int
    tree: Tree


class RecordingFiles(Files):
    """A `Files` that performs every operation below `root` and records it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.changes: list[Change] = []
        self._synced: dict[int, int] = {}
        """By index of a change, the number of changes after which it was durable."""
        self._mode: dict[int, int] = {}
        self._content: dict[int, Content] = {0: None}
        self._names: dict[Name, int] = {}
        for path in sorted(root.rglob("*")):
            number = self._new(path, content_of(path))
            self._names[self._name(path)] = number
        self._first_names, self._first_content = dict(self._names), dict(self._content)

    # ---- file operations --------------------------------------------------------------------------------------------

    def write(self, path: Path, data: bytes, mode: int) -> None:
        super().write(path, data, mode)
        self._written(path)

    def copy(self, source: Path, target: Path, like: Path | None = None) -> None:
        super().copy(source, target, like)
        self._written(target)

    def syncing_in_background(self):
        """Sync each copy at once, as it is recorded. `test_files.py` shows that the real block waits for every sync."""
        return contextlib.nullcontext()

    def pinned(self, path: Path):
        """Keep the path, by which its changes are recorded. `test_links_of_users.py` shows what the real block adds."""
        return contextlib.nullcontext(path)

    def make(self, path: Path, build: Callable[[Path], None]) -> None:
        super().make(path, build)
        self._written(path)

    def rename(self, source: Path, target: Path) -> None:
        number = self._number(source)
        super().rename(source, target)
        self._change(f"rename {source.name} to {target.name}", {self._name(source): None, self._name(target): number})

    def link(self, path: Path, target: str) -> None:
        super().link(path, target)
        self._change(f"link {path.name} to {target}", {self._name(path): self._new(path, target)})

    def hard_link(self, source: Path, path: Path) -> None:
        super().hard_link(source, path)
        self._change(f"link {path.name} to {source.name}", {self._name(path): self._number(source)})

    def adopt(self, path: Path, like: Path) -> None:
        super().adopt(path, like)
        self._mode[self._number(path)] = mode_of(path)

    def give(self, path: Path, *metadata) -> None:
        super().give(path, *metadata)
        self._mode[self._number(path)] = mode_of(path)

    def make_node(self, path: Path, mode: int, device: int) -> None:
        raise NotImplementedError("a Tree has no form for pipes and devices")

    def remove_directory(self, path: Path) -> None:
        super().remove_directory(path)
        self._change(f"remove {path.name}", {self._name(path): None})

    def remove(self, path: Path) -> None:
        there = path.exists() or path.is_symlink()
        super().remove(path)
        if there:
            self._change(f"remove {path.name}", {self._name(path): None})

    def make_directory(self, path: Path) -> None:
        there = path.exists()
        super().make_directory(path)
        if not there:
            self._change(f"make directory {path.name}", {self._name(path): self._new(path, None)})

    def remove_tree(self, path: Path) -> None:
        gone = sorted(path.rglob("*"), reverse=True)
        gone += [path] if path.exists() else []
        super().remove_tree(path)
        for one in gone:
            self._change(f"remove {one.relative_to(path.parent)}", {self._name(one): None})

    def sync_soon(self, directory: Path) -> None:
        self.sync(directory)  # As `syncing_in_background` here defers nothing.

    def sync(self, directory: Path) -> None:
        super().sync(directory)
        self._change(f"sync {directory.name}")
        number = self._number(directory)
        for index, change in enumerate(self.changes):
            if any(parent == number for parent, _ in change.names):
                self._durable(index)

    def sync_all(self) -> None:
        self._change("sync all")
        for index in range(len(self.changes)):
            self._durable(index)

    # ---- changes by other programs ----------------------------------------------------------------------------------

    def _step(self, what: str) -> None:
        """Record a service operation from `memory_host` as a point at which the power can be cut."""
        self._change(what)

    def catch_up(self, *paths: Path) -> None:
        """Record what another program, such as a database, did to these files. Each change is atomic and durable."""
        for path in paths:
            begin, name = len(self.changes), self._name(path)
            if not path.exists() and name in self._names:
                self._change(f"remove {path.name}", {name: None})
            elif path.exists() and (name not in self._names or self._content[self._names[name]] != path.read_bytes()):
                self._written(path)
            for index in range(begin, len(self.changes)):
                self._synced[index] = index + 1

    # ---- states after a cut -----------------------------------------------------------------------------------------

    def cuts(self, most: int = 99) -> Iterator[Cut]:
        """Yield each distinct state after each change, skipping points with more than `most` unsynced changes."""
        seen: set[frozenset[tuple[int, str]]] = set()
        for end in range(len(self.changes) + 1):
            open_ones = [one for one in range(end) if self._is_open(one, end)]
            if len(open_ones) > most:
                continue
            ways = [("kept", "lost", "half") if self.changes[one].content else ("kept", "lost") for one in open_ones]
            for fates in itertools.product(*ways):
                fate = dict(zip(open_ones, fates, strict=True))
                way = frozenset((one, fate.get(one, "kept")) for one in range(end) if self._changes_anything(one))
                way = frozenset((one, what) for one, what in way if what != "lost" or self.changes[one].content)
                if way in seen:
                    continue
                seen.add(way)
                lost = [f"{self.changes[one].text} {what}" for one, what in fate.items() if what != "kept"]
                after = self.changes[end - 1].text if end else "nothing"
                yield Cut(f"{end}: {after}; {', '.join(lost)}", len(open_ones), self._state(end, fate))

    def now(self) -> Tree:
        """Return the current state according to the record."""
        return self._state(len(self.changes), {})

    def _is_open(self, index: int, end: int) -> bool:
        return self._changes_anything(index) and self._synced.get(index, end + 1) > end

    def _changes_anything(self, index: int) -> bool:
        return bool(self.changes[index].names or self.changes[index].content)

    def _state(self, end: int, fate: Mapping[int, str]) -> Tree:
        names, contents = dict(self._first_names), dict(self._first_content)
        for index, change in enumerate(self.changes[:end]):
            kept = fate.get(index, "kept")
            if change.content:
                number, data = change.content
                contents[number] = {"kept": data, "half": data[: len(data) // 2]}.get(kept, b"")
            elif kept == "kept":
                _rename(names, change.names)
        tree: dict[str, tuple[int, Content]] = {}
        self._grow(tree, "", 0, names, contents)
        return tree

    def _grow(self, tree: dict[str, tuple[int, Content]], path: str, directory: int, names: Mapping[Name, int],
              contents: Mapping[int, Content]) -> None:  # fmt: skip
        for (parent, name), number in names.items():
            if parent == directory:
                there = self._content[number]
                content = contents.get(number, b"" if isinstance(there, bytes) else there)
                tree[f"{path}{name}"] = (self._mode[number], content)
                if content is None:
                    self._grow(tree, f"{path}{name}/", number, names, contents)

    # ---- helpers ----------------------------------------------------------------------------------------------------

    def _written(self, path: Path) -> None:
        name, data = self._name(path), path.read_bytes()
        if name not in self._names:
            self._change(f"name {path.name}", {name: self._new(path, data)})
        number = self._names[name]
        self._mode[number] = mode_of(path)
        self._change(f"write {path.name}", content=(number, data))
        self._content[number] = data
        self._change(f"sync {path.name}")
        self._durable(len(self.changes) - 2)

    def _change(
        self, text: str, names: Mapping[Name, int | None] | None = None, content: tuple[int, bytes] | None = None
    ) -> None:
        self.changes.append(Change(text, names or {}, content))
        _rename(self._names, names or {})

    def _durable(self, index: int) -> None:
        self._synced.setdefault(index, len(self.changes))

    def _new(self, path: Path, content: Content) -> int:
        number = len(self._content)
        self._content[number] = content
        self._mode[number] = mode_of(path)
        return number

    def _number(self, path: Path) -> int:
        return 0 if path == self.root else self._names[self._name(path)]

    def _name(self, path: Path) -> Name:
        return self._number(path.parent), path.name


def _rename(names: dict[Name, int], changed: Mapping[Name, int | None]) -> None:
    for name, number in changed.items():
        if number is None:
            names.pop(name, None)
        else:
            names[name] = number


def content_of(path: Path) -> Content:
    """Return a path's content in the form that a `Tree` uses."""
    if path.is_symlink():
        return str(path.readlink())
    return None if path.is_dir() else path.read_bytes()


def mode_of(path: Path) -> int:
    """Return a path's permission bits."""
    return path.lstat().st_mode & 0o7777


def read(root: Path) -> Tree:
    """Read the tree below a directory."""
    return {str(path.relative_to(root)): (mode_of(path), content_of(path)) for path in root.rglob("*")}


def lay(tree: Tree, root: Path) -> None:
    """Replace the directory's content with this tree."""
    shutil.rmtree(root, ignore_errors=True)
    root.mkdir()
    for name in sorted(tree):
        mode, content = tree[name]
        path = root / name
        if content is None:
            path.mkdir()
        elif isinstance(content, str):
            path.symlink_to(content)
        else:
            path.write_bytes(content)
            path.chmod(mode)
