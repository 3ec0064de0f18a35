"""Fetches, installs and rolls back a set of packages. Every method blocks, and may run again after a power cut."""

import contextlib
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from beehive.errors import BeehiveError, RejectedError, UnavailableError
from modules.upgrader.host.host import Host
from modules.upgrader.host.service import COMMAND_ENVIRONMENT
from modules.upgrader.kinds.packages.apt import Apt
from modules.upgrader.kinds.packages.commands import Commands
from modules.upgrader.kinds.packages.dnf import Dnf
from modules.upgrader.kinds.packages.model import Installed, Manager, Package, is_of_version, join_names
from modules.upgrader.kinds.packages.store import Store, Stored, Transaction, Unfinished


class Packages:
    """The named packages of a host, under the package manager that has one of them installed.

    `timeout` bounds each command and each wait for a lock. The methods raise BeehiveError or OSError.
    """

    def __init__(
        self, host: Host, names: Sequence[str], timeout: float, checkpoint: Callable[[], None] = lambda: None
    ) -> None:
        if host.layout.is_simulated:
            raise RejectedError(
                f"install: package needs a real host, and upgrader.root is {host.layout.root}; use install: file"
            )
        self._host, self._names = host, tuple(names)
        self._commands = Commands(host, timeout, checkpoint)
        self._store = Store(host.files, host.layout.package_store)
        managers: list[Manager] = [
            kind(self._commands, self._store.cache, self._store.work)
            for program, kind in (("dpkg-query", Apt), ("rpm", Dnf))
            if shutil.which(program, path=COMMAND_ENVIRONMENT["PATH"])
        ]
        manager = next((one for one in managers if one.installed().keys() & set(names)), None)
        if manager is None:
            raise RejectedError(
                f"Neither dpkg nor rpm has {join_names(names)} installed; correct the target's `packages`"
            )
        self._manager = manager

    # ---- Before the service is stopped ------------------------------------------------------------------------------

    def fetch(
        self, name: str, version: str, files: Sequence[Path] | None = None, *, require_previous: bool = True
    ) -> Transaction:
        """Download what installing the version and undoing that need, from `files` or else from the repositories."""
        with self._store.using():
            offered = None if files is None else self._describe(files)
            installed, install = self._manager.installed(), []
            for package in self._manager.resolve(self._names, version, offered):
                # A package that is already installed is installed again if possible, as its files may have changed.
                is_there = installed.get(package.name, Installed("")).version == package.version
                with contextlib.suppress(*((UnavailableError,) if is_there else ())):
                    install.append(self._obtain(package, offered or {}, is_installed=is_there))
            return self._complete(name, install, (), offered or {}, require_previous=require_previous)

    def fetch_earlier(self, name: str, version: str, *, require_previous: bool = True) -> Transaction:
        """Like `fetch`, but reverse the transaction that left this version, if its files are still here."""
        for earlier in self._store.transactions():
            versions = [found for package, found in earlier.before.items() if package in self._names]
            is_usable = versions and not earlier.missing and all(is_of_version(found, version) for found in versions)
            if is_usable and all(map(self._store.is_intact, earlier.previous)):
                with self._store.using():
                    remove = [added for added in earlier.added if added in self._manager.installed()]
                    return self._complete(name, earlier.previous, remove, {}, require_previous=require_previous)
        return self.fetch(name, version, require_previous=require_previous)

    def _describe(self, files: Sequence[Path]) -> dict[Package, Path]:
        own = (file for file in files if file.suffix == self._manager.suffix)
        return {package: file for file in own if (package := self._manager.describe(file))}

    def _obtain(self, package: Package, offered: Mapping[Package, Path], *, is_installed: bool) -> Stored:
        """The package manager's cache counts only for what is installed, as it also keeps files that were refused."""
        if package in offered:
            return self._store.add(package, offered[package])
        if stored := self._store.find(package):
            return stored
        with contextlib.suppress(RejectedError):  # A file in the cache may be damaged.
            if is_installed and (cached := self._describe(self._manager.cached(package)).get(package)):
                return self._store.add(package, cached)
        return self._store.add(package, self._manager.download(package))

    def _complete(
        self,
        name: str,
        install: Sequence[Stored],
        remove: Sequence[str],
        offered: Mapping[Package, Path],
        *,
        require_previous: bool,
    ) -> Transaction:
        """Check the plan, add the files that undo it, and store it."""
        self._check_removals(install, remove)
        installed, previous, missing = self._manager.installed(), [], []
        names = (*(one.package.name for one in install), *remove)
        for package in (Package(one, installed[one].version) for one in names if one in installed):
            try:
                previous.append(self._obtain(package, offered, is_installed=True))
            except UnavailableError as error:
                if require_previous:
                    raise RejectedError(
                        f"A rollback would need the installed {package}; add it to a repository or to the image, or "
                        f"set the target's requireRollbackPackages to false. {error.reason}"
                    ) from None
                missing.append(package)
        transaction = Transaction(
            name=name, install=tuple(install), remove=tuple(remove), previous=tuple(previous), missing=tuple(missing)
        )
        self._store.save(transaction)
        return transaction

    def _check_removals(self, install: Sequence[Stored], remove: Sequence[str]) -> None:
        installed, own = self._manager.installed(), {*(one.package.name for one in install), *remove}
        is_broken = any(not installed[name].complete for name in own & installed.keys())
        if not install or (is_broken and self._store.unfinished()):  # Nothing can be resolved before the repair.
            return
        removed = self._manager.removals([self._store.path(one) for one in install], remove)
        if others := sorted(set(removed) - own):
            raise RejectedError(
                f"Installing {join_names(one.package for one in install)} would remove {join_names(others)}; "
                "remove or upgrade that by hand first"
            )

    def load(self, name: str) -> Transaction:
        """Return the transaction that was fetched under this name."""
        if transaction := self._store.load(name):
            return transaction
        raise RejectedError(f"The downloaded packages are missing from {self._host.layout.package_store}; start again")

    def verify(self, transaction: Transaction) -> None:
        """Wait for other package managers, and require that the transaction still suits the host."""
        self._check_files((*transaction.install, *transaction.previous))
        with self._manager.locked(), self._store.using():
            self._check_unchanged(transaction)
            self._check_removals(transaction.install, transaction.remove)

    def _check_unchanged(self, transaction: Transaction) -> None:
        installed = self._manager.installed()
        for package in (one.package for one in transaction.install):
            found = installed[package.name].version if package.name in installed else None
            if found not in (transaction.before.get(package.name), package.version):
                raise RejectedError(f"The package {package.name} was changed after the check; start again")

    def _check_files(self, files: Sequence[Stored]) -> None:
        for stored in files:
            if not self._store.is_intact(stored):
                raise RejectedError(f"The file of {stored.package}, {self._store.path(stored)}, is missing or damaged")

    # ---- While it is stopped ----------------------------------------------------------------------------------------

    def install(self, transaction: Transaction) -> None:
        """Carry out the transaction, or repair an interrupted run of it."""
        self._commands.wait_for_unit()
        with self._manager.locked():
            if not self._store.is_interrupted(transaction.name):
                self._check_unchanged(transaction)
            self._change(transaction, transaction.install, transaction.remove)

    def roll_back(self, transaction: Transaction) -> None:
        """Undo as much of the transaction as was done. If it has `missing` packages, only repair an interrupted run."""
        if not self._store.is_interrupted(transaction.name) and (transaction.missing or self._is_undone(transaction)):
            return
        if transaction.missing:
            self.install(transaction)
            return
        self._commands.wait_for_unit()
        with self._manager.locked():
            self._change(transaction, transaction.previous, transaction.added)

    def _is_undone(self, transaction: Transaction) -> bool:
        installed = self._manager.installed()
        versions = {name: found.version for name, found in installed.items() if found.complete}
        return transaction.before.items() <= versions.items() and installed.keys().isdisjoint(transaction.added)

    def _change(self, transaction: Transaction, install: Sequence[Stored], remove: Sequence[str]) -> None:
        """Run the package manager. After an interruption its database may be ahead of the files, so all are written."""
        self._check_files(install)
        earlier, installed = self._store.unfinished(), self._manager.installed()
        locked = (one.package.name for one in install if installed.get(one.package.name, Installed("")).version_locked)
        version_locks = tuple(sorted({*locked, *(earlier.version_locks if earlier else ())}))
        self._store.note(Unfinished(transaction.name, version_locks))
        try:
            if present := [name for name in remove if name in installed]:
                self._manager.remove(present)
            if install:
                self._manager.install([self._store.path(one) for one in install])
            if earlier:
                self._manager.repair()
        except (BeehiveError, OSError):
            with contextlib.suppress(BeehiveError, OSError):  # The note keeps the locks for the next run.
                self._manager.lock_versions(version_locks)
            raise
        self._manager.lock_versions(version_locks)
        self._host.files.sync_all()
        self._store.note(None)
