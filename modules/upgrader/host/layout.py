"""Computes the paths that Beehive and KubeEdge use on a host, without any I/O."""

from pathlib import Path

from modules.upgrader.config import Config, Target
from modules.upgrader.earlier.names import DATABASE_COPY_SUFFIX
from modules.upgrader.host.names import checked_name, checked_version
from modules.upgrader.presets import PRESETS, preset_of

KEADM = "keadm"
EXECUTABLE = "/usr/local/bin/edgecore"
"""KubeEdge's default path for EdgeCore."""
MANIFEST = "manifest.json"
RELEASE = "release"
"""The name of an application's directory within a staging directory."""
JOBS_DROP_IN = "99-beehive"
"""The name, without its suffix, of the drop-in that configuration jobs write."""


def _settings_among_files(target: Target) -> tuple[str, ...]:
    """Return those of the target's `files` that are settings, as all of a preset's own are."""
    preset = PRESETS.get(preset_of(target))
    of_preset = (path for path in target.files if preset and path in preset.target.files)
    return tuple(dict.fromkeys((*target.config_files, *of_preset)))


def _data_of(target: Target, settings: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(filter(None, (target.database, *(path for path in target.files if path not in settings))))


class Layout:
    """The paths of one host.

    A target is a service that Beehive upgrades. Its program is installed in one of four ways:

    * As a single file, `executable`, which may have `companions`: further files of the same release.
    * As one directory for each version. `link` is the symlink to the installed one, and `executable` is below it.
    * As an application's `directory`, which stays in its place while the files in it are replaced.
    * By the `packages` of the host's package manager.

    Every absolute `Path` here includes `root`, which is `/` unless the host is simulated in a directory.
    """

    def __init__(self, config: Config) -> None:
        self.root = Path(config.root)
        self.is_simulated = self.root != Path("/")
        self.etc = self.below("/etc/kubeedge")
        # The name under which the target's files and records are kept. It is empty for those in KubeEdge's layout.
        self.target = config.target.name
        # Where the target is configured, for messages.
        self.setting = f"upgrader.targets.{self.target}" if self.target else "upgrader.target"
        # The directory that holds the target's backups and staged versions.
        self.home = self.etc / "targets" / checked_name(self.target) if self.target else self.etc
        # Only EdgeCore may find a report at KubeEdge's path, and only its backups include KubeEdge's keadm.
        self.is_kubeedge = not self.target or config.target.preset == "edgecore"
        self.runs_kubeadm = config.target.preset == "kubernetes"
        self.report = (self.etc if self.is_kubeedge else self.home) / "upgrade_report.json"
        self.lock = self.etc / "idempotency_record"
        self.backups = self.home / "backup"
        # A rollback first backs up the version that it removes. If it restores the same version that is installed, that
        # version's directory is in use, so the new backup goes here. It is hidden, because no rollback may choose it.
        self.replaced = self.backups / ".replaced"
        # Each version has one backup directory. If that holds a backup that was seen healthy, and the new backup of the
        # same version was not, the healthy one is moved here instead of being deleted.
        self.last_good = self.backups / ".last-good"
        # A backup that a rollback could not restore, set aside when a newer one of the same version took its place.
        self.unrestored = self.backups / ".unrestored"
        # The next backup, while it is being written.
        self.draft = self.backups / ".draft.new"
        # The staged versions, which have been extracted from their images and are ready to be installed.
        self.upgrades = self.home / "upgrade"
        self.executable = self.below(config.target.executable or EXECUTABLE)
        self.data_dir = self._optional(config.target.data_dir)
        # `runs_from` has the path patterns of the copies from which a program such as K3s runs after it has unpacked
        # itself.
        patterns = (pattern.replace("{dataDir}", config.target.data_dir) for pattern in config.target.runs_from)
        self.runs_from = tuple(str(self.below(pattern)) for pattern in patterns)
        images_dir = config.target.images_dir.replace("{dataDir}", config.target.data_dir)
        self.images_dir = self._optional(images_dir)
        # The packages that install the program, or none if it is replaced as a file.
        package_names = config.target.packages or (self.executable.name,)
        self.packages = package_names if config.target.install == "package" else ()
        self.service = config.target.service
        # Whether the target is a user's own service, which no preset describes.
        self.is_own = not preset_of(config.target)
        other_services = dict.fromkeys(name.removesuffix(".service") for name in config.target.also_restart)
        self.also_restart = tuple(name for name in other_services if name != self.service)
        self.companions = () if self.packages else tuple(map(self.below, config.target.companions))
        self.directory = None if self.packages else self._optional(config.target.directory)
        self.excluded = config.target.exclude
        # `data_patterns` are the target's `files`. `file_patterns` adds the companions, which are backed up in the same
        # way.
        self.data_patterns = config.target.files
        self.config_patterns = _settings_among_files(config.target)
        # What the target names as its data. Only a failed upgrade or a person's request restores that.
        self.data = _data_of(config.target, self.config_patterns)
        self.file_patterns = (*self.data_patterns, *map(self.origin, self.companions))
        self.recorded_versions = self.home / "versions.json"
        # The records of which files each release has brought, and the renames of an upgrade in progress.
        self.releases = self.home / "releases"
        self.keadm = self.below("/usr/local/bin/keadm")
        self.link = self._optional(config.target.link)
        # A second symlink beside `link`, through which keadm is started. It moves only after a successful upgrade, so a
        # version that cannot start never has to roll itself back.
        self.tool_link = self._optional(config.target.tool_link)
        # The name of the binary or its directory within backup and staging directories.
        self.program = (self.link.parent.name or self.link.name) if self.link else self.executable.name
        # Its path within a staging directory. An application's program is staged among its other files.
        self.staged_program = (
            Path(RELEASE, self.executable.relative_to(self.directory)) if self.directory else Path(self.program)
        )
        self.config = self._optional(config.target.config)
        # The settings below `link`. They are saved and restored with its directory, and move on with each upgrade.
        self.linked_settings = self._below_link(config.target.config, *self.config_patterns)
        self.database = self._optional(config.target.database)
        # The agent's control socket, if the target is Beehive itself.
        self.control = self._optional(config.target.control)
        # Beehive's own state. All targets share its records and requests.
        self.state = self.below(config.state)
        self.records = self.state / "records"
        self.requests = self.state / "requests"
        self.config_copies = self.state / "config-backups"
        self.package_store = self.state / "packages"
        self.confirmations = self.state / "owner"
        self.downloads = (self.state / "targets" / self.target if self.target else self.state) / "downloads"
        # The single files that rollbacks have overwritten or removed, kept for the administrator. Unlike `replaced`,
        # this is not a backup that can be restored.
        self.aside = self.downloads.with_name("replaced")
        self.passed_probes = self.downloads.with_name("probes.json")
        self.identity = self.below(config.cloud.identity)
        # The state files of the supervisors that run the services on a host without systemd.
        self.running = self.state / "running"
        self.logs = self.below(config.logs)

    @property
    def takes_revisions(self) -> bool:
        """Whether a job for the installed version may install a newer revision of the target's packages."""
        return self.is_own and bool(self.packages)

    def _below_link(self, *paths: str) -> tuple[str, ...]:
        below = (path for path in map(self.below, paths) if self.link in path.parents)
        return () if self.tool_link else tuple(map(self.origin, below))

    def _optional(self, path: str) -> Path | None:
        return self.below(path) if path else None

    def below(self, path: str) -> Path:
        """Resolve an absolute host path under the configured root."""
        return self.root / path.lstrip("/")

    def origin(self, path: Path) -> str:
        """Return a path as the host itself names it, without the configured root. This reverses `below`."""
        return str("/" / path.relative_to(self.root))

    def backup(self, version: str) -> Path:
        """Return the backup directory of a version."""
        return self.backups / checked_version(version)

    def upgrade(self, version: str) -> Path:
        """Return the staging directory of a version."""
        return self.upgrades / checked_version(version)

    def artefact(self, version: str) -> Path:
        """Return the staged binary of a version, which is a file or a directory, or the directory of its packages."""
        return self.upgrade(version) / self.staged_program

    def staged_directory(self, version: str) -> Path:
        """Return where a version's files for the target's `directory` are staged."""
        return self.upgrade(version) / RELEASE

    def left_tree(self, name: str) -> Path:
        """Return the note which says that the user's files were carried out of this directory beside `link`."""
        return self.releases / "left" / name

    def download(self, version: str) -> Path:
        """Return the directory for partial downloads of a version's image."""
        return self.downloads / checked_version(version)

    def started(self, version: str) -> Path:
        """Return the executable that the service would start from the staged version."""
        artefact = self.artefact(version)
        return artefact / self.executable.relative_to(self.link) if self.link else artefact

    def record(self, key: str) -> Path:
        """Return the path of keadm's record of an attempt."""
        return self.records / f"{checked_name(key)}.json"

    def saved_database(self, key: str) -> Path:
        """Return the path of the database copy beside an attempt's record, which only `earlier/backups.py` reads."""
        return self.records / f"{checked_name(key)}{DATABASE_COPY_SUFFIX}"

    def config_copy(self, key: str, name: str) -> Path:
        """Return the path of a copy of the file that a configuration update changes, such as the one `before`."""
        return self.config_copies / f"{checked_name(key)}.{name}"

    def request(self, unit: str) -> Path:
        """Return the path of the agent's request to keadm."""
        return self.requests / f"{checked_name(unit)}.json"
