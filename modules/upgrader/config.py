"""The `upgrader` settings: the host's paths and its administrator's policy. keadm reads the same section."""

import re
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath
from typing import Any, ClassVar, Literal
from urllib.parse import urlsplit

import msgspec
from msgspec import Struct

from beehive.api.values import limits
from beehive.api.values.target_names import name_advice
from beehive.config import Duration, Settings, Source, text_of
from beehive.errors import RejectedError
from modules.clients.oci.reference import parse_tagged
from modules.upgrader.earlier.settings import convert_settings

PRESET_NAMES = limits.PRESET_NAMES
_TARGET_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_REPOSITORIES = re.compile(r"(?:(?:[a-z0-9.*-]+|\[[0-9a-f:]+\])(?::[0-9*]+)?|[a-z0-9_-]+)(?:/[a-z0-9._*-]+)+")
_CHECK_NAME = re.compile(r"[A-Za-z][\w.-]*")
_PACKAGE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._+-]*(?<!-)")
_MIN_RATE = 1000
_SERVICE_NAME = re.compile(r"[A-Za-z0-9][\w.+-]{0,99}(?:@[A-Za-z0-9][\w.+-]{0,99})?", re.ASCII)


class Probe(Struct, frozen=True, kw_only=True, rename="camel"):
    """A health check of the target. Exactly one of `http`, `tcp`, `command` and `defaults` is set."""

    name: str = ""
    """The name in messages. If empty, it is derived from the address or the command."""
    http: str = ""
    """A URL that must answer a GET with a status from 200 to 399. Certificates are not verified."""
    tcp: str = ""
    """A `host:port` that must accept a connection."""
    command: tuple[str, ...] = ()
    """A command that must exit with code 0, as a list of arguments. It runs as root, without a shell."""
    defaults: bool = False
    """Stands for the target's default probes, so that a list can add to them."""
    timeout: Duration = Duration(3)
    """How long one run of the probe may take."""

    def problem(self) -> str | None:
        """Return what is wrong with this probe, or None."""
        if sum(map(bool, (self.http, self.tcp, self.command, self.defaults))) != 1:
            return "needs exactly one of http, tcp, command and defaults"
        if self.timeout <= 0:
            return "needs a timeout above zero, such as 3s"
        try:
            address = urlsplit(self.http or f"//{self.tcp}")
            scheme = address.scheme
            host = address.hostname
            port = address.port
        except ValueError:
            scheme = ""
            host = None
            port = None
        if self.http and not (scheme in ("http", "https") and host):
            return "has an invalid URL; write one like http://127.0.0.1:10248/healthz"
        if self.tcp and not (host and port):
            return "has an invalid address; write one like 127.0.0.1:10250"
        return None


class Probing(Struct, frozen=True, kw_only=True, rename="camel"):
    """When a probe that passed before the upgrade causes a rollback."""

    POSITIVE: ClassVar = ("timeout", "period", "failure_threshold")

    timeout: Duration = Duration(90)
    """How long after the start each probe may take to pass. The soak begins when all have passed."""
    period: Duration = Duration(2)
    """The interval between two runs of a probe during the soak."""
    failure_threshold: int = 3
    """How many times in a row a probe must fail during the soak."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the settings that are out of range."""
        if self.period <= 0:
            yield "period", "must be above zero, such as 2s"
        if self.failure_threshold < 1:
            yield "failureThreshold", "must be at least 1"


class Hook(Struct, frozen=True, kw_only=True, rename="camel", forbid_unknown_fields=True):
    """A command that keadm runs as root at one point of an attempt. It may run again after a power cut."""

    run: tuple[str, ...]
    """The command as a list of arguments; no shell is used. `{version}`, `{executable}`, `{config}` and `{root}` are
    substituted."""
    timeout: Duration = Duration(300)
    """How long the command may run before it is killed, which counts as a failure."""


class Hooks(Struct, frozen=True, kw_only=True, rename="camel", forbid_unknown_fields=True):
    """The target's hooks. Those of one list run in order, and the first failure ends the list."""

    before_stop: tuple[Hook, ...] = ()
    """Run while the service still runs. A failure ends the attempt with nothing changed, and exit code 75 defers it."""
    after_install: tuple[Hook, ...] = ()
    """Run when the new version is installed and has not been started. A failure rolls the host back."""
    after_start: tuple[Hook, ...] = ()
    """Run when the new version has passed its probes and its soak. A failure rolls the host back."""
    after_rollback: tuple[Hook, ...] = ()
    """Run when the earlier version runs again."""

    def by_name(self) -> dict[str, tuple[Hook, ...]]:
        """Return the lists by their names in the settings."""
        return {field.encode_name: getattr(self, field.name) for field in msgspec.structs.fields(self)}


class Target(Struct, frozen=True, kw_only=True, rename="camel"):
    """The program that is upgraded. All paths are below `upgrader.root`. The defaults match KubeEdge's EdgeCore."""

    name: str = ""
    """The name by which a job's `target` refers to it. If empty, it is named after its service, and its backups are in
    KubeEdge's `/etc/kubeedge/backup`; otherwise they are in `/etc/kubeedge/targets/NAME/backup`."""
    preset: str = ""
    """The preset whose default probes and path discovery apply. It supplies other values only in `upgrader.targets`."""
    executable: str = ""
    """The program that the service starts. It is the file that is replaced, unless `link` is set. If empty, it is the
    program of the service's unit if that is named `edgecore`, and otherwise `/usr/local/bin/edgecore`."""
    runs_from: tuple[str, ...] = ()
    """Path patterns from which the process may run instead, for programs that unpack themselves, such as
    `/var/lib/rancher/k3s/data/*/bin/k3s`. The running copy is then identified by its `--version`."""
    companions: tuple[str, ...] = ()
    """Further files and directories of a release, such as a second program. Each is replaced by the one with its
    name in the image, and is rolled back with the program. Your own files in such a directory stay."""
    version_args: tuple[str, ...] | None = None
    """The arguments with which the program prints its version. If unset, they are `[--version]`. With `[]` the program
    is not run, and its version is the one with which Beehive installed its files."""
    install: Literal["file", "package"] = "file"
    """`file` replaces the program with the one in the job's image. `package` installs `packages` with apt or dnf."""
    packages: tuple[str, ...] = ()
    """The packages that are installed at the job's version, such as `[kubelet, kubectl]`. One must own `executable`.
    If empty, it is the package with the program's name."""
    require_rollback_packages: bool = True
    """Whether the check fails if the installed packages' files cannot be had. If `false`, a failed upgrade then puts
    back only the program's file."""
    link: str = ""
    """A symlink to the installed directory, such as `/usr/local/lib/beehive/current`. The whole directory is then
    replaced, `executable` is below the link, and other versions are kept next to it. If empty, the program is one
    file."""
    directory: str = ""
    """The directory that is the application, such as `/opt/shop`. An upgrade replaces its files with those of the
    release, except for the paths in `config`, `database`, `files` and `exclude`. `executable` is below it."""
    exclude: tuple[str, ...] = ()
    """Files and directories that are not backed up, such as logs and caches. Neither an upgrade nor a rollback touches
    them. `*` matches within a name."""
    tool_link: str = ""
    """A second symlink next to `link`, which is updated only after a successful upgrade. keadm's units start through
    it, so a new version that cannot start never has to roll itself back."""
    image_path: str = "/usr/local/bin/edgecore"
    """The path of the program in the image, or of its directory if `link` or `directory` is set. An entry of
    `upgrader.targets` needs none if `beehive image build` made the image, or if the image has the program at
    `executable`."""
    config: str = "/etc/kubeedge/config/edgecore.yaml"
    """The program's configuration file or directory. A rollback restores it, and a ConfigUpdateJob edits a file.
    Empty if there is none. EdgeCore's `--config` in its unit replaces the default."""
    config_fields: tuple[str, ...] | None = None
    """The fields that a ConfigUpdateJob may set, such as `[maxPods, "imageGC*"]`. An entry also covers the fields below
    it, and `*` matches any text. If unset, all of EdgeCore's may be set, and none of another program's."""
    database: str = "/var/lib/kubeedge/edgecore.db"
    """The program's data: an SQLite database, any other file, or a directory. It is backed up. Only an upgrade that
    fails its verification restores it, and a rollback that is asked to. Empty if there is none."""
    files: tuple[str, ...] = ()
    """Further files and directories that are backed up and restored as `database` is. `*` matches within a name."""
    config_files: tuple[str, ...] = ()
    """Those entries of `files` that are settings and not data. Like `config`, they return with the old program in every
    rollback. A preset's own `files` always count as settings."""
    data_dir: str = ""
    """The data directory of K3s or RKE2, which `{dataDir}` stands for in `runsFrom`, `imagesDir` and `snapshot`."""
    server_url: str = ""
    """Where a K3s or RKE2 server answers on this host, for its probe and its snapshot, such as
    `https://127.0.0.1:6443`. If empty, it follows from the server's own options."""
    images: tuple[str, ...] = ()
    """Further images that must be on the host before the service is stopped, each with a tag and optionally a digest.
    `{tag}` stands for the tag of the job's version, as in `docker.io/rancher/rke2-runtime:{tag}`."""
    images_dir: str = ""
    """The directory from which the program loads image archives when it starts. If empty, `images` are imported into
    the host's containerd."""
    snapshot: tuple[str, ...] = ()
    """A command that saves the datastore before an upgrade, and must succeed. `{executable}`, `{dataDir}` and `{root}`
    are substituted. With `dataDir`, it runs only if that holds an etcd member; an SQLite datastore is copied
    instead."""
    patches: str | None = None
    """The directory that the preset `kubernetes` gives to `kubeadm upgrade --patches`. If unset, it is
    `/etc/kubernetes/patches` if that exists. An empty string passes none."""
    ignore_preflight_errors: tuple[str, ...] = ()
    """The checks of kubeadm whose failures the preset `kubernetes` ignores, such as `[SystemVerification]`."""
    service: str = "edgecore"
    """The name of the service, without `.service`."""
    also_restart: tuple[str, ...] = ()
    """The other systemd services that run this program. Those that are running are restarted and verified with it."""
    start: tuple[str, ...] = ("{executable}", "--config", "{config}")
    """The command line that the `process` service manager runs. `{executable}`, `{config}`, `{database}` and `{root}`
    are substituted. With systemd, the unit defines the command."""
    control: str = ""
    """The agent's control socket (`control.socket`), if the target is Beehive itself. The running process must then
    respond there with its version at the start and the end of the soak, and must reconnect to the cloud. If empty, the
    version is read from the running executable."""
    format: Literal["elf", "any"] = "elf"
    """`elf` requires an executable for this machine's architecture; `any` also accepts scripts and Java archives."""
    probes: tuple[Probe, ...] | None = None
    """Health checks, each with one of `http`, `tcp` and `command`. If unset, EdgeCore's `/healthz` and its connection
    to CloudCore are checked, or a kubelet's `/healthz`. `[]` turns probes off."""
    pod_probe: bool = True
    """Whether the Pods that ran steadily before a change must do so afterwards, with their volumes. It applies to
    EdgeCore, a kubelet, K3s, RKE2 and their container runtime."""
    hooks: Hooks = Hooks()
    """Commands that run before the service is stopped, after the installation, after the start and after a rollback."""
    reboot: Literal["Never", "IfRequired", "Always"] = "Never"
    """Whether the host reboots after the installation. `IfRequired` follows `/run/reboot-required` and
    `needs-restarting`."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the invalid settings."""
        if self.name and not _TARGET_NAME.fullmatch(self.name):
            yield "name", f"is not a valid name; {name_advice(self.name)}"
        yield from _common_problems(self)


class NamedTarget(Struct, frozen=True, kw_only=True, rename="camel", forbid_unknown_fields=True, omit_defaults=True):
    """An entry of `upgrader.targets`. A value that is not set comes from the preset. See `Target` for most fields."""

    preset: str | None = None
    """The preset to start from. By default it is the one with the entry's name, if there is one."""
    enabled: bool | None = None
    """`false` turns off a target that the installer has enabled."""
    allow: tuple[str, ...] | None = None
    """The repositories from which a job may install this target, written as in `upgrader.images.allow`."""
    soak: Duration | None = None
    start_timeout: Duration | None = None
    stop_timeout: Duration | None = None
    executable: str | None = None
    runs_from: tuple[str, ...] | None = None
    companions: tuple[str, ...] | None = None
    version_args: tuple[str, ...] | None = None
    install: Literal["file", "package"] | None = None
    packages: tuple[str, ...] | None = None
    require_rollback_packages: bool | None = None
    link: str | None = None
    directory: str | None = None
    exclude: tuple[str, ...] | None = None
    tool_link: str | None = None
    image_path: str | None = None
    config: str | None = None
    config_fields: tuple[str, ...] | None = None
    database: str | None = None
    files: tuple[str, ...] | None = None
    config_files: tuple[str, ...] | None = None
    data_dir: str | None = None
    server_url: str | None = None
    images: tuple[str, ...] | None = None
    images_dir: str | None = None
    snapshot: tuple[str, ...] | None = None
    patches: str | None = None
    ignore_preflight_errors: tuple[str, ...] | None = None
    service: str | None = None
    also_restart: tuple[str, ...] | None = None
    start: tuple[str, ...] | None = None
    control: str | None = None
    format: Literal["elf", "any"] | None = None
    probes: tuple[Probe, ...] | None = None
    pod_probe: bool | None = None
    hooks: Hooks | None = None
    reboot: Literal["Never", "IfRequired", "Always"] | None = None


def _package_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    for name in target.packages or ():
        if not _PACKAGE_NAME.fullmatch(name):
            yield "packages", f"{name[:100]!r} is not a package's name; write one like kubelet, without a version"
    if target.install == "package" and target.link:
        yield "install", "package cannot be combined with `link`, because the package manager places the files"


def _is_one_absolute_path(path: PurePosixPath) -> bool:
    """Return whether the path is absolute, is not the root, and has neither `..` nor a wildcard."""
    has_wildcard = any(character in str(path) for character in "*?[")
    return path.is_absolute() and bool(path.name) and ".." not in path.parts and not has_wildcard


def _companion_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    """Yield a problem for each companion whose path is invalid or whose name is taken.

    Names must be unique, because the program, its companions and some files of Beehive are staged in one directory.
    """
    program = PurePosixPath(target.link).parent if target.link else PurePosixPath(target.executable or "")
    taken = {program.name, "manifest.json", "keadm", ".images"}
    for path in map(PurePosixPath, target.companions or ()):
        if not _is_one_absolute_path(path):
            yield "companions", f"{str(path)!r} is not one absolute path; write one like /usr/local/bin/brokerctl"
        elif path.name in taken:
            yield "companions", f"the name of {path} is taken; list its directory instead, or use `link`"
        taken.add(path.name)


def _directory_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    for path in target.exclude or ():
        if not path.startswith("/") or path.endswith("/") or "**" in path:
            yield "exclude", f"{path!r} is not an absolute path; write one like /var/lib/broker/cache"
    if not target.directory:
        return
    directory = PurePosixPath(target.directory)
    if not _is_one_absolute_path(directory):
        yield "directory", f"{target.directory!r} is not one absolute path; write one like /opt/shop"
    elif target.link or target.companions or target.install == "package":
        yield "directory", "cannot be combined with `link`, `companions` or `install: package`; remove one of them"
    elif directory not in PurePosixPath(target.executable or "").parents:
        yield "directory", f"must hold the program; set `executable` to a file in it, such as {directory}/index.js"


def _config_file_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    for path in target.config_files or ():
        if path not in (target.files or ()):
            yield "configFiles", f"{path!r} is not in `files`; list it there too"


def _image_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    for image in target.images or ():
        try:
            parse_tagged(image.replace("{tag}", "v1"))
        except RejectedError:
            yield "images", f"{image[:100]!r} is not an image with a tag; write one like registry.k8s.io/pause:3.10"
    if target.images_dir and not target.images_dir.startswith(("/", "{dataDir}")):
        yield "imagesDir", "must be an absolute path, such as /var/lib/rancher/rke2/agent/images"


def _kubeadm_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    if target.patches and not target.patches.startswith("/"):
        yield "patches", "must be an absolute path, such as /etc/kubernetes/patches"
    for name in target.ignore_preflight_errors or ():
        if not _CHECK_NAME.fullmatch(name):
            yield "ignorePreflightErrors", f"{name[:100]!r} is not a check's name; write one like SystemVerification"


def _hook_problems(configured: Hooks) -> Iterator[tuple[str, str]]:
    for point, hooks in configured.by_name().items():
        for number, hook in enumerate(hooks, 1):
            if not (hook.run and hook.run[0]):
                yield "hooks", f"{point} hook {number} has no command; write one like run: [/usr/local/bin/park]"
            if hook.timeout <= 0:
                yield "hooks", f"{point} hook {number} needs a timeout above zero, such as 2m"


def _common_problems(target: Target | NamedTarget) -> Iterator[tuple[str, str]]:
    yield from _package_problems(target)
    yield from _companion_problems(target)
    yield from _directory_problems(target)
    for name in target.also_restart or ():
        if not _SERVICE_NAME.fullmatch(name):
            yield "alsoRestart", f"{name[:100]!r} is not a service's name; write one like broker@south"
    if target.preset and target.preset not in PRESET_NAMES:
        yield "preset", f"{target.preset!r} is not one of {', '.join(PRESET_NAMES)}"
    for path in target.files or ():
        if not path.startswith("/") or path.endswith("/") or "**" in path:
            yield "files", f"{path!r} is not the absolute path of a file; write one like /etc/default/kubelet"
    yield from _config_file_problems(target)
    yield from _image_problems(target)
    yield from _kubeadm_problems(target)
    if target.server_url and not target.server_url.startswith("https://"):
        yield "serverUrl", "must be a URL such as https://127.0.0.1:6443"
    for number, probe in enumerate(target.probes or (), 1):
        if problem := probe.problem():
            yield "probes", f"probe {number} {problem}"
    yield from _hook_problems(target.hooks or Hooks())


def target_problems(targets: Mapping[str, NamedTarget], known: tuple[str, ...] = ()) -> Iterator[tuple[str, str]]:
    """Yield the problems of the entries. Those that `known` names need neither a preset nor a program."""
    for name, entry in targets.items():
        has_program = name in (*PRESET_NAMES, *known) or bool(entry.preset or entry.executable)
        if not _TARGET_NAME.fullmatch(name):
            keeps = f"The program keeps its name, and so does the unit with `service: {entry.service or name}`"
            yield "targets", f"{name!r} is not a valid name; {name_advice(name)}. {keeps}"
        elif not has_program and entry.enabled is not False:
            yield "targets", f"{name} is not a preset ({', '.join(PRESET_NAMES)}), so it needs `preset` or `executable`"
        for key, timeout in (("startTimeout", entry.start_timeout), ("stopTimeout", entry.stop_timeout)):
            if timeout is not None and timeout <= 0:
                yield "targets", f"{name}.{key}: must be more than 0"
        yield from (("targets", f"{name}.{key}: {problem}") for key, problem in _common_problems(entry))


class Mirror(Struct, frozen=True, kw_only=True, rename="camel"):
    """A registry that holds copies of images."""

    host: str
    """The registry's `host[:port]`."""
    prefix: str = ""
    """A prefix for repository names, such as `dockerhub-proxy/`."""
    only_for: str = ""
    """Use the mirror only for images of this registry, such as `docker.io`. If empty, it is used for all."""


class Images(Struct, frozen=True, kw_only=True, rename="camel"):
    """The image sources, tried in this order: layout, archive, mirrors, containerd's mirrors, the hub, the image's own
    registry, and containerd's store.
    """

    POSITIVE: ClassVar = ("attempts", "connect_timeout", "read_timeout")

    layout: str = ""
    """A directory in the OCI image layout."""
    archive: str = ""
    """A tar file with an OCI layout or the output of `docker save`."""
    mirrors: tuple[Mirror, ...] = ()
    """Mirrors that are tried in order before the image's own registry."""
    hub: bool = True
    """Whether to download from the hub, if it serves as a mirror."""
    registry: bool = True
    """Whether to contact the image's own registry and containerd's mirrors for it."""
    containerd: bool = True
    """Whether to use the mirrors, CAs and logins of this host's containerd, K3s or RKE2, and the images in its
    store.
    """
    insecure_hosts: tuple[str, ...] = ()
    """The `host[:port]` of each registry that is contacted without TLS."""
    ca_file: str = ""
    """A PEM file with certificate authorities to trust in addition to the system's."""
    auth_file: str = ""
    """A file with logins for private registries, in the format of Docker's `config.json`. A login is sent only to its
    registry and that registry's token server. Credential helpers are not run."""
    allow: tuple[str, ...] = ("docker.io/kubeedge/installation-package",)
    """The repositories from which a job may install `upgrader.target`; each of `upgrader.targets` has its own `allow`.
    `*` matches within one path component, and `**` any number of components."""
    require_digest: bool = False
    """Install only images whose digest the job pins."""
    signatures: dict[str, tuple[str, ...]] = {}
    """Files with cosign public keys by repository, written as in `allow`, such as `registry.example/kubelet:
    [/etc/beehive/cosign.pub]`. An image needs a signature by one key of each entry that matches it. The entries apply
    to all targets."""
    deltas: bool = True
    """Whether to rebuild an image's layers from the installed program, if a delta is stored beside the image."""
    delta_memory_bytes: int = 1024 * 1024 * 1024
    """The most memory that applying a delta may take. A host downloads a layer in full if its patch needs more."""
    max_bytes_per_second: int = 0
    """The highest rate at which this host downloads layers and deltas. 0 means no limit."""
    attempts: int = 5
    """How many times in a row a download from one source may fail without progress. A job then starts over with the
    first source, until its `timeoutSeconds` have passed without progress."""
    connect_timeout: Duration = Duration(10)
    """The timeout for connecting to a registry."""
    read_timeout: Duration = Duration(30)
    """How long a transfer may stall before it is retried."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the invalid settings. An entry of `signatures` that can match nothing would silently check nothing."""
        if 0 < self.max_bytes_per_second < _MIN_RATE:
            yield "maxBytesPerSecond", f"is in bytes, and must be 0 for no limit or at least {_MIN_RATE}"
        for pattern, files in self.signatures.items():
            if pattern != "**" and not _REPOSITORIES.fullmatch(pattern):
                example = "write one like registry.example/kubelet, in lower case and without a scheme, tag or digest"
                yield "signatures", f"{pattern!r} is not a repository; {example}"
            elif not files or not all(file.startswith("/") for file in files):
                yield (
                    "signatures",
                    f"{pattern} needs the absolute path of a key file, such as [/etc/beehive/cosign.pub]",
                )


class Limits(Struct, frozen=True, kw_only=True, rename="camel"):
    """The thresholds of the Check step. Except for `reserveBytes`, each applies only if it is in the job's
    `checkItems`."""

    cpu_percent: float = 80
    """The maximum usage of all CPUs, measured over 0.1 s."""
    mem_percent: float = 80
    """The maximum memory usage, excluding reclaimable memory."""
    disk_percent: float = 80
    """The maximum usage of each file system in `diskPaths`."""
    disk_paths: tuple[str, ...] = ("/",)
    """The paths whose file systems are checked, below `upgrader.root`."""
    reserve_bytes: int = 64 * 1024 * 1024
    """The space that must remain free in addition to the image, the backup and the program."""


class Provider(Struct, frozen=True, kw_only=True, rename="camel"):
    """A command that replaces the program. Beehive still backs up, stops, starts, verifies and rolls back."""

    run: tuple[str, ...]
    """The command as a list of arguments; no shell is used. `{version}`, `{image}`, `{executable}`, `{config}` and
    `{root}` are substituted, and so are `{keadm}` and `{program}`, the files extracted from the image."""
    image: bool = True
    """Whether to fetch and verify the job's image first. Set it to `false` if the command obtains the program
    itself."""
    timeout: Duration = Duration(600)
    """How long the command may run before it is killed."""


class Cloud(Settings, frozen=True, kw_only=True):
    """Where keadm reports its result, in addition to its own record and the report file."""

    FORMER_NAMES: ClassVar = {"patience": "timeout"}

    identity: str = "/etc/beehive/pki"
    """The directory that `edgehub.identity` names, below `upgrader.root`. Without an identity, nothing is reported."""
    url: str = ""
    """The URL of the hub's HTTPS port. If empty, it is the URL at which this host joined."""
    ca_file: str = ""
    """A PEM file with certificate authorities to trust for the hub, in addition to the identity's own."""
    timeout: Duration = Duration(60)
    """How long keadm tries to report a result, after the result is saved and the service is running."""


class Config(Struct, frozen=True, kw_only=True, rename="camel"):
    """The section `upgrader`."""

    POSITIVE: ClassVar = ("start_timeout", "stop_timeout", "version_timeout", "reboot_timeout")

    root: str = "/"
    """A prefix for every path of the host, so that a directory can simulate a host in the demo and in tests."""
    state: str = "/var/lib/beehive/upgrader"
    """The directory below `root` for keadm's requests and records, confirmations, and the `process` manager's state."""
    logs: str = "/var/log/kubeedge"
    """The directory below `root` for keadm's log and, with the `process` manager, the services' logs."""
    target: Target = Target()
    """The program that is upgraded by a job that names no target."""
    targets: dict[str, NamedTarget] = {}
    """Further programs by name, such as `kubelet: {allow: [registry.example/kubelet]}`. An entry can have any setting
    of `upgrader.target`, and `enabled`, `allow`, `soak`, `startTimeout` and `stopTimeout`. docs/tasks/targets.md lists
    the presets."""
    targets_file: str = "/etc/beehive/targets.yaml"
    """The file below `root` in which the installer lists the targets that it found. `targets` outranks it."""
    default_target: str = ""
    """The name of the target that a job without `target` upgrades. If empty, it is `upgrader.target`."""
    providers: dict[str, Provider] = {}
    """The values that a job's `upgradeTool` may have besides `keadm` (Beehive's) and `image-keadm` (the image's)."""
    service_manager: Literal["systemd", "process"] = "systemd"
    """`process` is for hosts without systemd: Beehive runs a small supervisor process for each service."""
    tool: tuple[str, ...] = ()
    """The command with which the `process` manager starts keadm. If empty, it is this installation's keadm."""
    images: Images = Images()
    """The image sources and the host's image policy."""
    proxy: str = ""
    """HTTP proxy for registries and for keadm's report, `http://host:port`. If empty, it is `edgehub.proxy`."""
    cloud: Cloud = Cloud()
    """Where keadm reports its result."""
    limits: Limits = Limits()
    """The thresholds of the Check step."""
    probing: Probing = Probing()
    """The limits for `target.probes`."""
    soak: Duration = Duration(30)
    """How long the new version must stay up without a restart, and keep passing its probes."""
    start_timeout: Duration = Duration(30)
    """How long a started service may take to execute its program. For readiness, the unit's `TimeoutStartSec` applies,
    bounded by the job's timeout."""
    stop_timeout: Duration = Duration(90)
    """How long a service that has failed may take to stop before it is killed, unless its unit raises
    `TimeoutStopSec`. A healthy one has as long as its unit and the job's `timeoutSeconds` allow."""
    version_timeout: Duration = Duration(10)
    """How long a program may take to print its version, if it has to be run for that. One that is still using the
    CPU or the disk gets up to six times as long."""
    allow_reboot: bool = False
    """Whether `beehive node reboot` may reboot this host. A target's `reboot` does not depend on it."""
    reboot_timeout: Duration = Duration(900)
    """How long the host may be away for a reboot. That time is not counted as offline or against a job's timeout."""

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the invalid targets."""
        yield from target_problems(self.targets, (self.target.name, self.target.service))
        known = ("", *PRESET_NAMES, *self.targets, self.target.name, self.target.service)
        if self.default_target not in known:
            yield "defaultTarget", f"{self.default_target!r} is neither a preset nor in upgrader.targets"


def to_json(config: Config) -> bytes:
    """Encode the settings for the request file that keadm reads."""
    return msgspec.json.encode(config, enc_hook=float)


def from_json(data: bytes) -> Config:
    """Decode the output of `to_json`. Raises msgspec.ValidationError or msgspec.DecodeError."""
    settings = msgspec.json.decode(data, type=dict[str, Any])
    convert_settings(settings)
    return msgspec.convert(settings, Config, dec_hook=_duration)


def _duration(kind: type, value: Any) -> Any:
    return kind(value)


def with_agent_proxy(source: Source) -> Source:
    """Return the source with `edgehub.proxy` as the value of `upgrader.proxy`, unless that is set itself."""
    proxy = text_of(source, "edgehub.proxy")
    if not proxy or text_of(source, "upgrader.proxy"):
        return source
    return msgspec.structs.replace(source, flags={**source.flags, "upgrader.proxy": proxy})
