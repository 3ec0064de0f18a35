"""Keeps downloaded package files and the transactions that use them, for all targets of a host."""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
from msgspec import Struct

from modules.clients.file_digests import digest_of
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.kinds.packages.baseline import Baseline
from modules.upgrader.kinds.packages.model import Package


class Stored(Struct, frozen=True):
    """A package whose file is in the store."""

    package: Package
    file: str
    """The file's name, which is its SHA-256 digest and its suffix."""


class Transaction(Struct, frozen=True, kw_only=True):
    """A change of packages for which everything has been downloaded."""

    name: str
    install: tuple[Stored, ...]
    remove: tuple[str, ...] = ()
    """The packages to remove. Only the reversal of a transaction that added them has any."""
    previous: tuple[Stored, ...] = ()
    """The installed versions of the packages that it replaces, removes or takes files from."""
    missing: tuple[Package, ...] = ()
    """The installed versions that could not be had. If there is one, the packages cannot be rolled back."""
    overwrites: tuple[str, ...] = ()
    """The files that it overwrites although no package owns them."""
    reverses: str = ""
    """The name of the transaction that it reverses, if any."""

    @property
    def names(self) -> set[str]:
        """Return every package that it changes."""
        return {*self.before, *self.added}

    @property
    def before(self) -> dict[str, str]:
        """Return the versions that it replaces, by name."""
        previous = [stored.package for stored in self.previous]
        return {package.name: package.version for package in (*previous, *self.missing)}

    @property
    def added(self) -> tuple[str, ...]:
        """Return the packages of which no version was installed."""
        return tuple(stored.package.name for stored in self.install if stored.package.name not in self.before)


class Unfinished(Struct, frozen=True):
    """The note that is written before the package manager changes anything, and removed once all is on disk."""

    transaction: str
    version_locks: tuple[str, ...] = msgspec.field(name="holds")
    """The packages whose versions must be locked again."""


class Store:
    """The directory of the package files."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._files = files
        self._directory = directory
        self._pool = directory / "files"
        self._transactions = directory / "transactions"
        self._baselines = directory / "baselines"
        self._unfinished = directory / "unfinished.json"
        self.cache = directory / "cache"
        self.work = directory / "work"

    @contextlib.contextmanager
    def using(self) -> Iterator[None]:
        """Keep other processes out, and provide an empty work directory."""
        for directory in (self._pool, self._transactions):
            self._files.directory(directory)
        descriptor = os.open(self._directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            self._files.remove_tree(self.work)
            self._files.directory(self.work)
            yield
        finally:
            with contextlib.suppress(OSError):
                self._files.remove_tree(self.work)
            os.close(descriptor)

    def add(self, package: Package, source: Path) -> Stored:
        """Copy a package's file into the store, durably."""
        _, _, hex_digest = digest_of(source).partition(":")
        stored = Stored(package, hex_digest + source.suffix)
        if not self.is_intact(stored):
            self._files.install(source, self.path(stored))
        return stored

    def path(self, stored: Stored) -> Path:
        """Return the path of a stored file."""
        return self._pool / Path(stored.file).name

    def is_intact(self, stored: Stored) -> bool:
        """Return whether the file is there and has its digest."""
        return digest_of(self.path(stored)) == f"sha256:{Path(stored.file).stem}"

    def find(self, package: Package) -> Stored | None:
        """Return the package's file, if a transaction has an intact one."""
        known = (
            stored for transaction in self.transactions() for stored in (*transaction.install, *transaction.previous)
        )
        return next((stored for stored in known if stored.package == package and self.is_intact(stored)), None)

    def save(self, transaction: Transaction) -> None:
        """Store a transaction under its name, durably. The baseline of an earlier one of that name is outdated."""
        if (self._baselines / transaction.name).exists():
            self._files.discard_tree(self._baselines / transaction.name)
        self._files.replace(self._transactions / f"{transaction.name}.json", msgspec.json.encode(transaction))

    def load(self, name: str) -> Transaction | None:
        """Return a transaction, or None if it is missing or damaged."""
        return read_json(self._transactions / f"{name}.json", Transaction)

    def baseline(self, name: str) -> Baseline:
        """Return the state of the host before a transaction."""
        return Baseline(self._files, self._baselines / name)

    def transactions(self) -> list[Transaction]:
        """Return the readable transactions, the most recently saved first."""
        paths = sorted(self._transactions.glob("[!.]*.json"), key=lambda path: -path.stat().st_mtime_ns)
        return [transaction for path in paths if (transaction := read_json(path, Transaction))]

    def prune(self, is_needed: Callable[[str], bool]) -> None:
        """Delete the transactions whose names are not needed, and the files that no other one uses."""
        with self.using():
            for path in self._transactions.glob("*.json"):
                if not is_needed(path.stem):
                    self._files.remove(path)
            for path in self._baselines.glob("*"):
                if not self.load(path.name):
                    self._files.remove_tree(path)
            used = {
                stored.file
                for transaction in self.transactions()
                for stored in (*transaction.install, *transaction.previous)
            }
            for path in self._pool.iterdir():
                if path.name not in used:
                    self._files.remove(path)

    def unfinished(self) -> Unfinished | None:
        """Return the note of a change that was interrupted or has failed."""
        return read_json(self._unfinished, Unfinished)

    def is_interrupted(self, name: str) -> bool:
        """Return whether the package manager began this transaction or its rollback, and did not succeed."""
        unfinished = self.unfinished()
        return unfinished is not None and unfinished.transaction == name

    def note(self, unfinished: Unfinished | None) -> None:
        """Write or remove the note, durably."""
        if unfinished:
            self._files.replace(self._unfinished, msgspec.json.encode(unfinished))
        else:
            self._files.remove(self._unfinished)
            self._files.sync(self._directory)
