"""Resolves and downloads rpms with dnf 4 or dnf 5, under the host's excludes, version locks and priorities.

A plan is the output of a `dnf install` that is declined at its prompt. A hold is an exclude or a version lock. A job
overrides the holds on the target's own packages, and respects all others. A build is one package version that matches
the job's version, such as `1.30.4-150500.1.1`.
"""

import configparser
import contextlib
import re
import shutil
import tempfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from beehive.errors import RejectedError, UnavailableError
from modules.upgrader.host.services.service import COMMAND_ENVIRONMENT
from modules.upgrader.kinds.packages.commands import Commands, Output
from modules.upgrader.kinds.packages.model import Entry, Package, builds_of, preferring, refuse_held, refuse_removals
from modules.upgrader.kinds.packages.rpm import Rpm, parse_packages, require_success, spec_of

_SECTION = re.compile(r"^(Installing|Upgrading|Downgrading|Removing).*:\n((?>(?: .*+\n)+))", re.MULTILINE)
_ROW = re.compile(r"^ (\S++)\s++(\S++)\s++(\S++)", re.MULTILINE)
_REPLACED = re.compile(r"^ ++replacing\s++(\S++)", re.MULTILINE)
_EXCLUDED_ARGUMENT = re.compile(r"exclude filtering for argument: (\S+)|Argument '(\S+)' matches only .{0,30}excluded")
_EXCLUDED_PACKAGE = re.compile(r"package (\S++) (?:from \S++ )?is filtered out by (?:exclude|versionlock)")
_GLOBAL_SECTION = "main"
"""The section of dnf.conf whose excludes apply to all repositories. Options name it like a repository."""
_RPM_OPTIONS = {
    "nodocs": "--excludedocs",
    "noscripts": "--noscripts",
    "notriggers": "--notriggers",
    "nocontexts": "--nocontexts",
    "nocaps": "--nocaps",
}
"""The options of rpm for the values of dnf's `tsflags`."""


class Dnf(Rpm):
    """The `Manager` of Red Hat's systems and their derivatives, with dnf 4. It has its own metadata, in `cache`."""

    program = "dnf-3"
    _host_cache = Path("/var/cache/dnf")
    _without_holds: tuple[str, ...] = ("--disableexcludes=all", "--disableplugin=versionlock")
    _lift_excludes_prefix = "--disableexcludes="
    """The start of the option that lifts excludes. The names of repositories follow it, separated by commas."""
    _marks = ("install", "remove")
    """The words with which `dnf mark` makes a package the user's, and a dependency."""

    def __init__(self, commands: Commands, cache: Path, work: Path) -> None:
        super().__init__(commands, cache)
        self._work = work
        self._planned: list[Package] = []
        self._downloaded: dict[Package, Path] = {}

    def cached(self, package: Package) -> list[Path]:
        return list(self._host_cache.glob(f"*/packages/{package.name}-{_without_epoch(package.version)}.*.rpm"))

    # ---- Resolving --------------------------------------------------------------------------------------------------

    def resolve(
        self, names: Sequence[str], version: str, offered: Mapping[Package, Path] | None, bound: str = ""
    ) -> list[Package]:
        """Return what must be installed. If a hold hides a wanted package, the plan is made again with that hold
        lifted.

        The planned packages are remembered, because `_download` must fetch them as one transaction.
        """
        if offered is not None:
            wanted = [builds[0] for builds in self._builds(names, version, offered, "the image's /packages")]
            return self._with_dependencies(wanted, offered)
        available = self._available(names, "--refresh", *self._without_holds)
        builds = self._builds(names, version, (package for package, _ in available), "this host's repositories")
        builds = [preferring(bound, candidates) for candidates in builds]
        repositories = {repository for _, repository in available}
        wanted = [self._choose(candidates, repositories) for candidates in builds]
        plan = self._plan(wanted)
        if _excluded(plan, wanted):
            plan = self._plan_despite_holds(wanted, self._options_to_lift_repository_excludes(builds, available))
        self._require_usable(plan, names)
        self._planned = _rows(plan, removing=False)
        refuse_removals(wanted, self._removed(plan))
        return list(dict.fromkeys((*self._planned, *wanted)))

    def _require_usable(self, plan: Output, names: Sequence[str]) -> None:
        """Raise an error if dnf could not plan to install the named packages. A held dependency is reported first."""
        if _has_transaction(plan):
            return
        # dnf prints each excluded package as `name-version-release`.
        excluded_names = {spec.rsplit("-", 2)[0] for spec in _EXCLUDED_PACKAGE.findall(plan.errors)}
        refuse_held(excluded_names - set(names), self.suffix)
        require_success(plan)

    def _available(self, names: Iterable[str], *options: str) -> set[tuple[Package, str]]:
        """Return each version of the packages with each repository that has it."""
        query = ("repoquery", "--quiet", "--queryformat=%{repoid} %{name} %{arch} %{evr}\n", *names)
        rows = (
            line.partition(" ") for line in require_success(self._dnf("--assumeyes", *options, *query)).splitlines()
        )
        return {(package, repository) for repository, _, rest in rows for package in parse_packages(rest)}

    def _builds(self, names: Sequence[str], version: str, among: Iterable[Package], source: str) -> list[list[Package]]:
        """Return, for each name, the available or installed builds of the job's version, the newest first."""
        installed = [Package(name, state.version) for name, state in self.installed().items() if name in names]
        known = self._newest_first({*(package for package in among if package.name in names), *installed})
        builds = []
        for name in names:
            versions = [package.version for package in known if package.name == name]
            builds.append(builds_of(name, version, versions, source))
        return builds

    def _choose(self, builds: Sequence[Package], repositories: Collection[str]) -> Package:
        """Choose one of a version's builds. Allowed builds come first, and dnf decides by repository priority."""
        name = builds[0].name
        if len(builds) > 1:
            builds = self._least_held(builds, repositories)
        if len(builds) == 1:
            return builds[0]

        # Give dnf a pattern for the remaining builds, and see which one it would install.
        plan = self._plan([Package(name, _pattern([build.version for build in builds]))], *self._without_holds)
        return next((package for package in _rows(plan, removing=False) if package in builds), builds[0])

    def _least_held(self, builds: Sequence[Package], repositories: Collection[str]) -> Sequence[Package]:
        """Return the builds without a hold, or else those that only a repository's own excludes hide, or else all."""
        lift_repository_excludes = self._lift_excludes_prefix + ",".join(repositories)
        not_globally_excluded = {package for package, _ in self._available([builds[0].name], lift_repository_excludes)}
        without_hold = self._allowed(builds)
        if len(without_hold) == 1 and self._is_installed(without_hold[0]):
            # No hold hides an installed build. It is preferred only if the excludes tell it from the other builds.
            not_excluded = {package for package, _ in self._available([builds[0].name])}.intersection(builds)
            offered = not_excluded or not_globally_excluded.intersection(builds) or builds
            return [build for build in builds if build in offered or build in without_hold]
        return without_hold or [build for build in builds if build in not_globally_excluded] or builds

    def _is_installed(self, package: Package) -> bool:
        state = self.installed().get(package.name)
        return state is not None and state.version == package.version

    def _allowed(self, packages: Sequence[Package], *options: str) -> list[Package]:
        """Return those of the packages that the host's excludes and version locks allow.

        Only an attempt to install shows version locks; `repoquery` ignores them.
        """
        excluded = _excluded(self._plan(packages, *options), packages) if packages else []
        return [package for package in packages if package not in excluded]

    def _options_to_lift_repository_excludes(
        self, builds: Sequence[Sequence[Package]], available: set[tuple[Package, str]]
    ) -> list[str]:
        """Return the option that lifts the excludes of those repositories that hide the target's packages, if any."""
        names = [candidates[0].name for candidates in builds]
        # With the global excludes lifted, whatever is still missing is hidden by its own repository.
        shown_by_repository = self._available(names, self._lift_excludes_prefix + _GLOBAL_SECTION)
        hidden_by_repository = available - shown_by_repository
        all_builds = {build for candidates in builds for build in candidates}
        repositories = {repository for package, repository in hidden_by_repository if package in all_builds}
        return [self._lift_excludes_prefix + ",".join(repositories)] if repositories else []

    def _plan_despite_holds(self, wanted: Sequence[Package], options: Sequence[str]) -> Output:
        """Plan an installation that lifts the holds on the wanted packages, and respects all others.

        dnf cannot lift one package's hold. So all are lifted, and an allowed version of each held dependency is named.
        """
        # `options` lifts only the excludes of the repositories that hide the wanted packages. That may be enough.
        if options:
            plan = self._plan(wanted, *options)
            if not _excluded(plan, wanted):
                return plan

        # Otherwise plan without any hold. Each round finds the held dependencies in the plan, names the newest allowed
        # version of each, and plans again.
        named = list(wanted)
        plan = self._plan(wanted, *self._without_holds)
        while True:
            dependencies = [package for package in _installs(plan) if package not in named]
            allowed = self._allowed(dependencies, *options)
            held = {package.name for package in dependencies if package not in allowed}
            if not held:
                return plan
            named += self._allowed_substitutes(held, named, options)
            plan = self._plan(named, *self._without_holds)
            if not _has_transaction(plan):
                # The allowed versions do not satisfy the wanted packages. This raises, because `held` is not empty.
                refuse_held(held, self.suffix)

    def _allowed_substitutes(self, held: set[str], named: Sequence[Package], options: Sequence[str]) -> list[Package]:
        """Return the newest allowed version of each held package.

        Raises RejectedError if a package has none, or if it is already in `named`, so that naming it has not helped.
        """
        versions = self._newest_first({package for package, _ in self._available(held, *self._without_holds)})
        oldest_first = reversed(self._allowed(versions, *options))
        newest = {package.name: package for package in oldest_first}  # A later version overwrites an earlier one.
        without_allowed_version = held - newest.keys()
        already_tried = held & {package.name for package in named}
        refuse_held(without_allowed_version | already_tried, self.suffix)
        return list(newest.values())

    def _plan(self, packages: Iterable[Package], *options: str) -> Output:
        return self._dnf("--assumeno", *options, "install", *map(spec_of, packages))

    def _removed(self, plan: Output) -> set[str]:
        """Return the names of the packages that a plan removes without installing another version of them.

        dnf 4 prints a replaced package with its architecture, and dnf 5 also lists the earlier versions.
        """
        installed = self.installed()
        replaced = {name if name in installed else name.rpartition(".")[0] for name in _REPLACED.findall(plan.text)}
        removed = {package.name for package in _rows(plan, removing=True)}
        added = {package.name for package in _installs(plan)}
        return (replaced | removed) - added

    def removals(self, files: Sequence[Path], remove: Sequence[str]) -> list[str]:
        self._refuse_kernels(files)
        options = ("--assumeno", "--disablerepo=*", "--setopt=clean_requirements_on_remove=False", *self._without_holds)
        return [*self._removed(self._dnf(*options, "install", "--allowerasing", *files)), *remove]

    def held(self, files: Mapping[Package, Path]) -> list[str]:
        """Return the names of the packages whose files an exclude or a version lock keeps dnf from installing."""
        plan = self._dnf("--assumeno", "--disablerepo=*", "install", *files.values())
        if not _is_verdict_on(plan, files):
            require_success(plan)
        # This is all that dnf 4 says about an excluded file.
        unmatched = [package for package, file in files.items() if f"No match for argument: {file}" in plan.lines]
        return [package.name for package in (*_excluded(plan, files), *unmatched)]

    def _dnf(self, *arguments: str | Path) -> Output:
        if not shutil.which(self.program, path=COMMAND_ENVIRONMENT["PATH"]):
            raise RejectedError("install: package needs dnf 4 or dnf 5 on a host with rpm; install the package dnf")
        options = (f"--setopt={name}={value}" for name, value in self._settings().items())
        return self._commands.run(self.program, *options, *arguments)

    def _settings(self) -> dict[str, object]:
        places = {"cachedir": self._cache, "persistdir": self._work, "logdir": self._work}
        return {**places, "install_weak_deps": False, "color": "never", "strict": True, "debuglevel": 2}

    # ---- Downloading ------------------------------------------------------------------------------------------------

    def download(self, package: Package) -> Path:
        if package not in self._downloaded:
            directory = Path(tempfile.mkdtemp(dir=self._work))
            try:
                self._download(package, directory)
            except RejectedError as error:
                raise UnavailableError(f"{package} cannot be downloaded: {error.reason}") from None
            self._downloaded |= self._packages_in(directory)
        if package not in self._downloaded:
            raise UnavailableError(f"{package} is not in this host's repositories")
        return self._downloaded[package]

    def _packages_in(self, directory: Path) -> dict[Package, Path]:
        files = {}
        for file in directory.glob("*.rpm"):
            if package := self.describe(file):
                files[package] = file
        return files

    def _download(self, package: Package, directory: Path) -> None:
        """Download the package into the directory, together with the rest of its planned transaction.

        dnf 4 checks signatures only if it downloads a whole transaction.
        """
        is_planned = package in self._planned
        action = "install" if is_planned else "reinstall"
        packages = self._planned if is_planned else [package]
        options = ("--assumeyes", *self._without_holds, "--downloadonly", f"--destdir={directory}")
        require_success(self._dnf(*options, action, *map(spec_of, packages)))

    # ---- Changes ----------------------------------------------------------------------------------------------------

    def install(self, files: Mapping[Package, Path]) -> None:
        """Install the files with rpm, because dnf refuses a module's package without the metadata of its repository."""
        flags = re.findall(r"\w+", self._transaction_flags())
        self._upgrade(list(files.values()), [_RPM_OPTIONS[flag] for flag in flags if flag in _RPM_OPTIONS])

    def force(self, files: Mapping[Package, Path]) -> None:
        self.install(files)

    def _transaction_flags(self) -> str:
        settings = configparser.ConfigParser(strict=False, interpolation=None)
        with contextlib.suppress(configparser.Error, UnicodeDecodeError):
            settings.read("/etc/dnf/dnf.conf", encoding="utf-8")
        return settings.get("main", "tsflags", fallback="")

    def mark(self, wanted: Mapping[str, Entry], added: Collection[str]) -> None:
        """Mark the added packages as installed by the user or as dependencies.

        dnf remembers by its name why a package was installed, so only the new ones need a mark.
        """
        for mark, automatic in zip(self._marks, (False, True), strict=True):
            if names := [name for name in added if wanted[name].automatic == automatic]:
                options = ("--assumeyes", "--disablerepo=*", *self._without_holds)
                require_success(self._commands.change((self.program, *options, "mark", mark, *names), {}))


class Dnf5(Dnf):
    """The `Manager` of the systems with dnf 5, such as Fedora 41 and later."""

    program = "dnf5"
    _host_cache = Path("/var/cache/libdnf5")
    _without_holds = ("--setopt=disable_excludes=*",)
    _lift_excludes_prefix = "--setopt=disable_excludes="
    _marks = ("user", "dependency")

    def _settings(self) -> dict[str, object]:
        return super()._settings() | {"system_cachedir": self._cache, "skip_unavailable": False, "skip_broken": False}

    def _download(self, package: Package, directory: Path) -> None:
        """Download the package into the directory, and check its signature.

        dnf 5 checks signatures only when it installs, so rpm checks them if the repository requires that.
        """
        spec = spec_of(package)
        require_success(self._dnf("--assumeyes", *self._without_holds, "download", f"--destdir={directory}", spec))
        repositories = ",".join(repository for _, repository in self._available([spec], *self._without_holds))
        settings = require_success(self._dnf(f"--dump-repo-config={repositories}"))
        gpgcheck_values = set(re.findall(r"^(?:pkg_)?gpgcheck = (\S+)", settings, re.MULTILINE))
        if gpgcheck_values != {"0"}:  # A setting that is not shown counts as on.
            check = ("rpmkeys", "--checksig", "--define=_pkgverify_level all")
            if self._commands.run(*check, *directory.glob("*.rpm")).code:
                raise RejectedError(f"GPG check FAILED; import the key of {repositories} with `rpm --import`")

    def _transaction_flags(self) -> str:
        settings = self._commands.run(self.program, "--dump-main-config").text
        return "".join(re.findall(r"^tsflags = (.*)", settings, re.MULTILINE))


def host_dnf(commands: Commands, cache: Path, work: Path) -> Dnf:
    """Return the manager for what `dnf` is on this host. The two versions have separate version locks and marks."""
    locations = (shutil.which(name, path=COMMAND_ENVIRONMENT["PATH"]) for name in ("dnf", Dnf5.program))
    program = Path(next(filter(None, locations), "/")).resolve().name
    manager_class = Dnf5 if program == Dnf5.program else Dnf
    return manager_class(commands, cache, work)


def _without_epoch(version: str) -> str:
    _, _, rest = version.rpartition(":")
    return rest


def _is_verdict_on(plan: Output, files: Mapping[Package, Path]) -> bool:
    """Return whether dnf has exited with 1 for a declined plan, a hold or an unmet dependency of these files.

    dnf also exits with 1 for any other error, but its output then mentions neither a file's path nor its version.
    """
    paths = [str(file) for file in files.values()]
    versions = [_without_epoch(package.version) for package in files]
    mentions_a_file = any(text in line for text in (*paths, *versions) for line in plan.lines)
    return plan.code == 1 and mentions_a_file


def _has_transaction(plan: Output) -> bool:
    """Return whether dnf has printed a table of what it would install or remove."""
    return _SECTION.search(plan.text) is not None


def _pattern(versions: Sequence[str]) -> str:
    """Return a narrow glob that matches all of the versions, because dnf has no syntax for a choice."""
    columns = ("".join(sorted(set(characters))) for characters in zip(*versions, strict=False))
    return "".join(column if len(column) == 1 else f"[{column}]" for column in columns) + "*"


def _installs(plan: Output) -> list[Package]:
    """Return what a plan installs. Raises RejectedError if dnf printed no plan and failed.

    The exit code alone says nothing, because dnf also fails when `--assumeno` declines a valid plan.
    """
    if not _has_transaction(plan):
        require_success(plan)
    return _rows(plan, removing=False)


def _rows(plan: Output, *, removing: bool) -> list[Package]:
    """Return the packages that a plan removes, or else those that it installs, upgrades or downgrades."""
    sections = (rows for title, rows in _SECTION.findall(plan.text) if (title == "Removing") == removing)
    return parse_packages("\n".join(" ".join(row) for rows in sections for row in _ROW.findall(rows)))


def _excluded(plan: Output, packages: Iterable[Package]) -> list[Package]:
    """Return those of the packages that dnf reports as excluded."""
    text = "\n".join(plan.lines)
    specs = {"".join(groups) for groups in _EXCLUDED_ARGUMENT.findall(text)}
    for spec in _EXCLUDED_PACKAGE.findall(text):
        without_architecture, _, _ = spec.rpartition(".")
        specs |= {spec, without_architecture}
    return [package for package in packages if spec_of(package) in specs]
