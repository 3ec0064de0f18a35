"""Finds the certificates that a target needs, and reads their dates without loading a library for X.509."""

import base64
import contextlib
import functools
import os
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from beehive.api.nodes.certificates import YEAR, Certificate, Renewal
from beehive.documents import read_yaml
from beehive.files import read_bytes
from modules.clients.rancher import flag, is_on
from modules.upgrader import presets
from modules.upgrader.host.discovery import kubelet_files, setting
from modules.upgrader.host.files import Files, read_json
from modules.upgrader.host.host import Host
from modules.upgrader.host.kubernetes import kubeadm
from modules.upgrader.host.layout import Layout
from modules.upgrader.host.services.service import Status

_TRIED = "tried-certificates.json"
_PEM = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]+)-----END")
_TIME = rb"(?:\x17\x0d(\d{12})|\x18\x0f(\d{14}))Z"
_VALIDITY = re.compile(rb"\x30[\x1e\x20\x22]" + _TIME + _TIME)
"""In DER, a sequence of two times, each with a year of two or of four digits."""
_KUBECONFIGS = ("admin.conf", "super-admin.conf", "controller-manager.conf", "scheduler.conf")
_SIGNED_BY = {
    "ca": ("apiserver", "apiserver-kubelet-client"),
    "front-proxy-ca": ("front-proxy-client",),
    "etcd/ca": ("apiserver-etcd-client", "etcd/server", "etcd/peer", "etcd/healthcheck-client"),
}
"""By CA, the files that `kubeadm certs renew all` renews besides the kubeconfigs."""
_OF_AGENT = ("client-kubelet", "serving-kubelet", "client-kube-proxy")
_OF_SERVER = (
    *("client-admin", "client-auth-proxy", "client-controller", "client-scheduler", "client-supervisor"),
    *("client-kube-apiserver", "serving-kube-apiserver", "etcd/client", "etcd/peer-server-client"),
)
"""What every start of K3s or RKE2 renews. Their directories may also have files that nothing uses any more."""
_SERVER_CAS = ("server-ca", "client-ca", "request-header-ca", "etcd/server-ca", "etcd/peer-ca")


def find_certificates(host: Host, pid: int, *, may_write: bool = True) -> tuple[Certificate, ...]:
    """Return the target's most urgent certificate for each kind of renewal. `pid` is its service's process, or 0.

    With `may_write`, the dates of a control plane's certificates are noted for the time after they have been replaced.
    """
    layout = host.layout
    preset = presets.preset_of(host.config.target)
    certificates: Iterable[Certificate] = ()
    if preset == presets.EDGECORE:
        path = _settings_of(layout.config).edgecore_certificate
        certificates = _read([layout.below(path)] if path else (), Renewal.EDGECORE)
    elif preset in presets.KUBELETS:
        of_kubelet = _of_kubelet(layout, host.command_line(Status(pid=pid)))
        certificates = (*of_kubelet, *_of_control_plane(host, may_write=may_write))
    elif preset in presets.PRESETS and presets.PRESETS[preset].data_dir and layout.data_dir:
        # A server that does not run may have become an agent. If it has not, its next start renews its files.
        certificates = _of_rancher(layout.data_dir, is_server=bool(presets.PRESETS[preset].server_port and pid))
    first: dict[str, Certificate] = {}
    for certificate in sorted(certificates, key=lambda certificate: certificate.warns_at):
        first.setdefault(certificate.renewal, certificate)
    tried = read_json(layout.state / _TRIED, list[int]) or ()
    return tuple(replace(each, is_tried=each.is_renewable and each.ends in tried) for each in first.values())


def find_renewable(host: Host) -> Certificate | None:
    """Return the target's first certificate among those that a reboot renews."""
    return next((each for each in find_certificates(host, host.status().pid) if each.is_renewable), None)


def admin_login_ends(layout: Layout) -> int:
    """Return when the certificate in kubeadm's admin.conf expires, or 0 if there is none."""
    logins = _read([layout.below(f"{kubeadm.ETC}/admin.conf")], Renewal.KUBEADM, layout=layout)
    return next((login.ends for login in logins), 0)


def is_rancher_server(host: Host) -> bool:
    """Return whether the target is a server of K3s or RKE2, whose start also renews the administrator's kubeconfig."""
    preset = presets.PRESETS.get(presets.preset_of(host.config.target) or "")
    return bool(preset and preset.data_dir and preset.server_port)


def note_tried(files: Files, hosts: Iterable[Host]) -> None:
    """Note that a renewal has failed to replace the certificates that are due. Raises OSError."""
    due = {host: each.ends for host in hosts if (each := find_renewable(host)) and time.time() >= each.renews_at}
    if due:
        files.replace(next(iter(due)).layout.state / _TRIED, msgspec.json.encode(list(due.values())))


# ---- the files of each program --------------------------------------------------------------------------------------


def _of_kubelet(layout: Layout, argv: Sequence[str]) -> list[Certificate]:
    """The self-signed kubelet.crt is left out, because nothing renews it and kubeadm does not rely on it."""
    directory = layout.below(flag(argv, "--cert-dir") or "/var/lib/kubelet/pki")
    client = layout.below(flag(argv, "--kubeconfig") or f"{kubeadm.ETC}/kubelet.conf")
    rotated = directory / "kubelet-client-current.pem"
    # With kubeadm's flags, a kubelet does not start once the certificate in its kubeconfig has expired.
    if rotated.exists() and not kubeadm.is_managed(layout):
        client = rotated
    is_served = any(_settings_of(path).rotates_serving for path in kubelet_files(layout, argv))
    is_served = is_served or is_on(argv, "--rotate-server-certificates")
    serving = [directory / "kubelet-server-current.pem"] if is_served else []
    return list(_read([client, *serving], Renewal.KUBELET, layout=layout))


def _of_rancher(data_dir: Path, *, is_server: bool) -> list[Certificate]:
    leaves = [data_dir / f"agent/{name}.crt" for name in _OF_AGENT]
    issuers = [data_dir / f"agent/{name}.crt" for name in ("server-ca", "client-ca")]
    own_cas = []
    if is_server:
        leaves += [data_dir / f"server/tls/{name}.crt" for name in _OF_SERVER]
        own_cas = [data_dir / f"server/tls/{name}.crt" for name in _SERVER_CAS]
    return [*_read(leaves, Renewal.RESTART, issuers=[*issuers, *own_cas]), *_read(own_cas, Renewal.AUTHORITY)]


def pki_directory(layout: Layout) -> Path:
    """Return kubeadm's `certificatesDir`."""
    serving = _settings_of(kubeadm.manifest_path(layout, kubeadm.API_SERVER)).api_server_certificate
    is_kubeadms = serving.endswith("/apiserver.crt")
    return layout.below(serving).parent if is_kubeadms else layout.below(f"{kubeadm.ETC}/pki")


def control_plane_files(layout: Layout) -> dict[Path, Path]:
    """Return the files that may have a certificate of kubeadm's control plane, each with its CA's certificate."""
    pki = pki_directory(layout)
    files = {pki / f"{name}.crt": pki / f"{ca}.crt" for ca, names in _SIGNED_BY.items() for name in names}
    return files | {layout.below(f"{kubeadm.ETC}/{name}"): pki / "ca.crt" for name in _KUBECONFIGS}


def _of_control_plane(host: Host, *, may_write: bool) -> list[Certificate]:
    layout = host.layout
    if not (kubeadm.is_managed(layout) and kubeadm.is_control_plane(layout)):
        return []
    files = control_plane_files(layout)
    has_own_ca = (pki_directory(layout) / "ca.key").exists()
    names_etcd = _settings_of(kubeadm.manifest_path(layout, kubeadm.API_SERVER)).names_etcd
    has_external_etcd = names_etcd and not kubeadm.manifest_path(layout, kubeadm.ETCD).exists()
    certificates = list(_read(dict.fromkeys(files.values()), Renewal.AUTHORITY))
    for path, ca in files.items():
        is_skipped = ca.parent.name == "etcd" and has_external_etcd  # kubeadm does so even if it has that CA's key.
        is_renewed = has_own_ca and ca.with_suffix(".key").exists() and not is_skipped
        renewal = Renewal.KUBEADM if is_renewed else Renewal.EXTERNAL
        certificates += _read([path], renewal, issuers=[ca], layout=layout)
    return _with_loaded(host, certificates, files, may_write=may_write)


def _with_loaded(
    host: Host, on_disk: list[Certificate], files: Iterable[Path], *, may_write: bool
) -> list[Certificate]:
    """Add the certificates that have been replaced on the disk, while a component that has loaded them still runs.

    They cannot be read from the scheduler or the controller manager, so their dates are kept in a file.
    """
    note = host.layout.state / "loaded-certificates.json"
    leaves = [each for each in on_disk if each.renewal in (Renewal.KUBEADM, Renewal.EXTERNAL)]
    noted = read_json(note, list[Certificate]) or []
    if noted == leaves:
        return on_disk
    outdated = {user.file.name for user in find_users(host, files) if user.is_outdated}
    if loaded := [each for each in noted if each.file in outdated and each not in leaves]:
        return [*on_disk, *loaded]
    if may_write:
        with contextlib.suppress(OSError):
            host.files.directory(note.parent)
            host.files.replace(note, msgspec.json.encode(leaves))
    return on_disk


class User(NamedTuple):
    """A process whose command line names a file."""

    file: Path
    age: float
    """The seconds since it has started."""
    is_outdated: bool
    """Whether the file has been written since."""


def find_users(host: Host, files: Iterable[Path]) -> Iterator[User]:
    """Yield the processes that have one of these files as the value of a flag."""
    written = {os.fsencode(path): (path, status.st_mtime) for path in files if (status := _stat(path))}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            values = {argument.partition(b"=")[2] for argument in read_bytes(process / "cmdline").split(b"\0")}
            for path, written_at in (written[value] for value in values & written.keys()):
                age = host.age(Status(pid=int(process.name)))
                yield User(path, age, is_outdated=age > time.time() - written_at >= 0)


# ---- reading --------------------------------------------------------------------------------------------------------


def _read(
    paths: Iterable[Path], renewal: Renewal, issuers: Sequence[Path] = (), layout: Layout | None = None
) -> Iterator[Certificate]:
    """Yield the certificate of each file that exists. With `layout`, a file may be a kubeconfig."""
    for path in paths:
        certificate = Certificate(file=path.name, renewal=renewal.value, begins=0, ends=0)
        source = path
        if layout and path.suffix not in (".crt", ".pem"):
            settings = _settings_of(path)
            if settings.has_other_login:
                continue
            if named := settings.client_certificate:
                source = layout.below(named) if named.startswith("/") else path.parent / named
        status = _stat(source)
        dates = _dates_of(source, _version(status)) if status else None
        if status and dates:
            begins, ends = dates
            # K3s, RKE2 and older releases of kubeadm give each certificate the beginning of its CA. It is taken to last
            # their usual year, unless its file is older than that.
            if any((_dates_of(ca, _version(_stat(ca))) or (None,))[0] == begins for ca in issuers):
                begins = max(begins, min(int(status.st_mtime), ends - YEAR))
            yield replace(certificate, begins=begins, ends=ends)
        elif os.path.lexists(path):
            yield replace(certificate, renewal=Renewal.UNKNOWN.value)


def _stat(path: Path | None) -> os.stat_result | None:
    with contextlib.suppress(OSError, ValueError):
        return path.stat() if path else None
    return None


def _version(status: os.stat_result | None) -> object:
    """Return a value that changes with the file, so that each version of it is read once."""
    return status and (status.st_ino, status.st_size, status.st_ctime_ns)


@functools.lru_cache(maxsize=64)
def _dates_of(path: Path, _version: object) -> tuple[int, int] | None:
    """Return the validity of the first certificate in a PEM file, or of the one that is embedded in a kubeconfig."""
    with contextlib.suppress(OSError, ValueError):
        pem = _PEM.search(read_bytes(path))
        pem = pem or _PEM.search(base64.b64decode(setting(_user_in(read_yaml(path)), "client-certificate-data", "")))
        if pem and (validity := _VALIDITY.search(base64.b64decode(pem[1]))):
            begins, ends = map(_seconds, filter(None, validity.groups()))
            return begins, ends
    return None


def _seconds(digits: bytes) -> int:
    text = digits.decode()
    if len(text) == len("YYMMDDhhmmss"):
        text = ("19" if text >= "50" else "20") + text
    return int(datetime.fromisoformat(f"{text[:8]}T{text[8:]}Z").timestamp())


def _user_in(kubeconfig: object) -> object:
    """Return the credentials of the current context, or None."""

    def entry(kind: str, name: str) -> object:
        items = (item for item in setting(kubeconfig, f"{kind}s", []) if setting(item, "name", "") == name)
        return setting(next(items, None), kind, {})

    return entry("user", setting(entry("context", setting(kubeconfig, "current-context", "")), "user", ""))


class _Settings(NamedTuple):
    """What another program's YAML file says about certificates. Only this is kept of it, and so no key."""

    client_certificate: str
    has_other_login: bool
    rotates_serving: bool
    edgecore_certificate: str
    api_server_certificate: str
    names_etcd: bool


def _settings_of(path: Path | None) -> _Settings:
    return _read_settings(path, _version(_stat(path)))


@functools.lru_cache(maxsize=32)
def _read_settings(path: Path | None, _version: object) -> _Settings:
    document = read_yaml(path)
    user = _user_in(document)
    named = setting(user, "client-certificate", "")
    of_edgecore = setting(document, "modules.edgeHub.tlsCertFile", "") or "/etc/kubeedge/certs/server.crt"
    container = next(iter(setting(document, "spec.containers", [])), None)
    command = list(map(str, setting(container, "command", [])))
    return _Settings(
        client_certificate=named,
        has_other_login=bool(user) and not (named or setting(user, "client-certificate-data", "")),
        rotates_serving=setting(document, "serverTLSBootstrap", False),
        edgecore_certificate=of_edgecore if setting(document, "modules.edgeHub.enable", True) else "",
        api_server_certificate=flag(command, "--tls-cert-file"),
        names_etcd=bool(flag(command, "--etcd-servers")),
    )
