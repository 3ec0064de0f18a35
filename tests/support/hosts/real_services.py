"""Real services in two versions, each installed in the way that is usual for it, with commands to store and read data.

The programs come from conda-forge and PyPI. Those builds' libraries, Java and Python are below /opt/runtime.
"""

import json
import shutil
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from shipping.toolchain import PYTHON
from tests.support.hosts import python
from tests.support.servers import conda, shipped
from tests.support.servers.build import Program, build
from tests.support.upgrader.broker import put

BROKEN_VERSION = "99.0.0"
BROKEN = Program("broken-release", BROKEN_VERSION, "broken-release", ".")
LIBRARY = f"lib/python{PYTHON}/site-packages"
HTTP = f"""#!{python.PREFIX}/bin/python3
import base64, os, sys, urllib.request
method, url, body = (*sys.argv[1:], "")[:3]
login = base64.b64encode(os.environ.get("LOGIN", "me:").encode()).decode()
headers = {{"Content-Type": "application/json", "Authorization": "Basic " + login}}
print(urllib.request.urlopen(urllib.request.Request(url, body.encode() or None, headers, method=method)).read())
"""
"""The command `http METHOD URL [BODY]`, for the services whose client is any HTTP client. It logs in as $LOGIN."""


@dataclass(frozen=True, kw_only=True)
class RealService:
    """A service. The scripts run as root on its host, where /root/release has the files of the old version."""

    name: str
    versions: tuple[str, str]
    package: str = ""
    programs: tuple[str, ...]
    """The files of the package that make up a release. The first is the service's program."""
    archive: str = "gztar"
    """The form in which it is published, or empty for single files."""
    build_flags: tuple[str, ...] = ()
    unit: str
    """The lines of its unit's `[Service]` section, or empty if its package has the unit."""
    files: Mapping[str, str] = field(default_factory=dict)
    install: str = "install release/* /usr/local/bin"
    by_hand: str = ""
    """The lines that are added to the proposed target."""
    database_comment: str = ""
    """The comment that is added above its `database`."""
    excluded: tuple[str, ...] = ()
    """The paths that are added to its `exclude`."""
    warnings: tuple[str, ...] | None = None
    """The codes of all warnings of the good upgrade, if they are judged. Its undo must then have none."""
    data: str = ""
    store: str = "true"
    read: str
    """A script that prints `hello`."""
    add_row: str = ""
    """A script that stores the number $row, and fails unless the service has acknowledged that."""
    list_rows: str = ""
    version: str
    """A script that prints the version, from the running service if that shows it."""
    refusal: str = "RolledBack"
    """How a job with the broken release ends."""

    def job_version(self, version: str) -> str:
        return version

    def prefix(self, version: str) -> Path:
        package, version = self.package or self.name, version.partition("-")[0]
        return shipped.cached(
            f"{package.replace('-', '_')}-{version}",
            lambda directory: conda.install([f"{package}=={version}"], directory, f"/opt/runtime/{package}"),
        )

    def binds(self) -> dict[str, Path]:
        runtime = {f"/opt/runtime/{self.package or self.name}": self.prefix(self.versions[1])}
        return {python.PREFIX: python.installation(), **runtime}

    def lay(self, version: str, directory: Path) -> Path:
        """Write a release into a new directory, and return its program."""
        directory.mkdir(parents=True)
        for name in self.programs:
            shutil.copy(self.prefix(version) / name, directory)
        return directory / Path(self.programs[0]).name

    def lay_installed(self, directory: Path) -> None:
        """Write what the host installs the old version from."""
        self.lay(self.versions[0], directory)

    def spoil(self, program: Path) -> None:
        shutil.copy(build(BROKEN), program)

    def published(self, top: Path, program: Path) -> list[Path]:
        """Return the files that `image build` gets for the release in the directory `top`."""
        if self.archive == "gztar":
            file = Path(f"{top}.tar.gz")
            with tarfile.open(file, "w:gz", compresslevel=1) as archive:
                archive.add(top, top.name)
            return [file]
        if self.archive:
            return [Path(shutil.make_archive(str(top), self.archive, top.parent, top.name))]
        return [program]


class WholePackage(RealService):
    """A service whose release is a directory tree."""

    def lay(self, version, directory):
        prefix = self.prefix(version)
        for record in (path for name in (self.name, "libpq") for path in prefix.glob(f"conda-meta/{name}-[0-9]*")):
            for name in json.loads(record.read_text())["files"]:
                if not name.startswith("include/"):
                    (directory / name).parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(prefix / name, directory / name, follow_symlinks=False)
        return directory / self.programs[0]


class JavaArchive(RealService):
    def spoil(self, program):
        with zipfile.ZipFile(program, "w") as archive:
            archive.writestr("META-INF/MANIFEST.MF", f"Main-Class: Gone\nImplementation-Version: {BROKEN_VERSION}\n")


class PythonApplication(RealService):
    """A service in a virtual environment, which is its release."""

    NEEDS = "defusedxml==0.7.1 passlib==1.7.4 vobject==0.9.9 python-dateutil==2.9.0.post0 pytz==2025.2 six==1.17.0"

    def prefix(self, version):
        pip = (sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", *self.NEEDS.split())
        return shipped.cached(
            f"{self.name}-{version}",
            lambda directory: subprocess.run([*pip, f"{self.name}=={version}", "--target", directory], check=True),
        )

    def lay(self, version, directory):
        subprocess.run([python.installation() / "bin/python3", "-m", "venv", "--without-pip", directory], check=True)
        use_python_of_hosts(directory)
        shutil.copytree(
            self.prefix(version), directory / LIBRARY, ignore=shutil.ignore_patterns("bin"), dirs_exist_ok=True
        )
        launcher = (self.prefix(version) / self.programs[0]).read_text().partition("\n")[2]
        put(directory / self.programs[0], f"#!/opt/{self.name}/bin/python\n{launcher}").chmod(0o755)
        return directory / self.programs[0]

    def spoil(self, program):
        code = f"""import shutil, sys
def run():
    if "--version" in sys.argv:
        return print("{BROKEN_VERSION}")
    shutil.rmtree("{self.data}/collection-root")
    return "the migration has failed"
"""
        self._break(program, "__main__.py", code)

    def _break(self, program, module, code):
        library = program.parents[1] / LIBRARY
        put(library / self.name / module, code)
        (metadata,) = library.glob(f"?{self.name[1:]}-*.dist-info")  # Its first letter may be a capital.
        metadata.rename(library / f"{self.name}-{BROKEN_VERSION}.dist-info")


def use_python_of_hosts(environment: Path) -> None:
    """Make an environment as it would be on a build machine that has its Python where the hosts have it."""
    (environment / "bin/python3").unlink()
    (environment / "bin/python3").symlink_to(f"{python.PREFIX}/bin/python3")
    settings = environment / "pyvenv.cfg"
    settings.write_text(settings.read_text().replace(str(python.installation()), python.PREFIX))


def _running(unit: str) -> str:
    return f"/proc/$(systemctl show --value -p MainPID {unit})/exe"


def _libraries(package: str) -> str:
    return f"LD_LIBRARY_PATH=/opt/runtime/{package}/lib"


_CADDY_SITE = {"listen": [":80"], "routes": [{"handle": [{"handler": "static_response", "body": "hello"}]}]}
_VALKEY = f"{_libraries('valkey-server')} valkey-cli"
_AS_POSTGRES = f"runuser -u postgresql -- env {_libraries('postgresql')} /usr/local/pgsql/bin"
_PSQL = f"{_AS_POSTGRES}/psql -h 127.0.0.1 postgres -Atc"
_RCLONE = "rclone --webdav-url http://127.0.0.1:8080 --retries 1 --low-level-retries 1"
_QUERY = "http GET http://127.0.0.1:9090/api/v1/query?query=up"
_CARD = r"BEGIN:VCARD\nVERSION:3.0\nUID:a\nFN:hello\nN:hello;;;;\nEND:VCARD\n"

SERVICES = (
    RealService(
        name="caddy",
        versions=("2.11.1", "2.11.2"),
        programs=("bin/caddy",),
        unit="Type=notify\nUser=caddy\nExecStart=/usr/bin/caddy run --resume\nPrivateTmp=true\nProtectSystem=full\n"
        "AmbientCapabilities=CAP_NET_BIND_SERVICE",
        install="install release/caddy /usr/bin; install -d -o caddy /var/lib/caddy",
        files={"/root/site.json": json.dumps({"apps": {"http": {"servers": {"site": _CADDY_SITE}}}})},
        data="/var/lib/caddy",
        store="caddy reload --config site.json",
        read="http GET http://127.0.0.1",
        version=f"{_running('caddy')} version",
    ),
    RealService(
        name="etcd",
        versions=("3.4.9", "3.4.16"),
        programs=("bin/etcd", "bin/etcdctl"),
        unit="Type=notify\nUser=etcd\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd\nExecStart=/usr/local/bin/etcd\n"
        "Restart=always\nRestartSec=10s",
        install="install release/* /usr/local/bin; install -d -m 700 -o etcd /var/lib/etcd",
        by_hand="companions: [/usr/local/bin/etcdctl]",
        database_comment="Only for a single member. In a cluster, leave `database` out: "
        "a member whose data is rewound cannot rejoin.",
        data="/var/lib/etcd",
        store="etcdctl put greeting hello",
        read="etcdctl get greeting",
        version="etcdctl endpoint status | grep -F $(etcdctl version | sed -n '1s/.* //p')",
    ),
    RealService(
        name="nginx",
        versions=("1.29.7", "1.30.0"),
        programs=("sbin/nginx",),
        archive="",
        unit=f"Type=forking\nPIDFile=/run/nginx.pid\nEnvironment={_libraries('nginx')}\nPrivateTmp=true\n"
        "ExecStart=/usr/sbin/nginx -p /var/cache/nginx -e stderr -c /etc/nginx/nginx.conf\nKillSignal=SIGQUIT",
        files={
            "/etc/nginx/nginx.conf": "user nginx; pid /run/nginx.pid; error_log /var/log/nginx.log; events {}\n"
            "http { access_log off; include /etc/nginx/conf.d/*.conf; }",
            "/etc/nginx/conf.d/site.conf": "server { listen 80; root /var/www; "
            "location /version { return 200 $nginx_version; } }",
            "/var/www/index.html": "hello",
        },
        install="install release/nginx /usr/sbin; mkdir -p /var/cache/nginx/var/tmp/nginx",
        read="http GET http://127.0.0.1",
        version="http GET http://127.0.0.1/version",
    ),
    JavaArchive(
        name="plantuml",
        versions=("1.2026.1", "1.2026.2"),
        programs=("lib/plantuml.jar",),
        archive="",
        unit="User=plantuml\nWorkingDirectory=/opt/plantuml\nSuccessExitStatus=143\n"
        "ExecStart=/opt/runtime/plantuml/bin/java -Xmx256m -jar plantuml.jar -picoweb:8080:127.0.0.1",
        install="install -D -m 644 -t /opt/plantuml release/plantuml.jar",
        read=f"http GET http://127.0.0.1:8080/plantuml/txt/~h{b'a -> b: hello'.hex()}",
        version="http GET http://127.0.0.1:8080/serverinfo",
        refusal="CheckFailed",
    ),
    WholePackage(
        name="postgresql",
        versions=("18.3", "18.4"),
        programs=("bin/postgres",),
        unit=f"User=postgresql\nEnvironment={_libraries('postgresql')}\nKillMode=mixed\nKillSignal=SIGINT\n"
        "ExecStart=/usr/local/pgsql/bin/postgres -D /var/lib/pgsql/data",
        install="mv release /usr/local/pgsql-18.3; ln -s pgsql-18.3 /usr/local/pgsql; cd /; "
        f"install -d -o postgresql /var/lib/pgsql/data; {_AS_POSTGRES}/initdb --no-sync /var/lib/pgsql/data",
        data="/var/lib/pgsql/data",
        store=f"{_PSQL} \"create table greetings as select 'hello'\"",
        read=f"{_PSQL} 'table greetings'",
        add_row=f'{_PSQL} "create table if not exists rows (number int); insert into rows values ($row)"',
        list_rows=f"cd /; {_PSQL} 'table rows'",
        version=f"{_PSQL} 'show server_version'",
    ),
    RealService(
        name="prometheus",
        versions=("2.14.0", "2.34.0"),
        programs=("bin/prometheus",),
        unit="User=prometheus\nExecStart=/usr/local/bin/prometheus --config.file=/etc/prometheus/prometheus.yml "
        "--storage.tsdb.path=/var/lib/prometheus/",
        files={
            "/etc/prometheus/prometheus.yml": "scrape_configs:\n"
            "- {job_name: hello, scrape_interval: 1s, static_configs: [{targets: ['127.0.0.1:9090']}]}"
        },
        install="install release/* /usr/local/bin; install -d -o prometheus /var/lib/prometheus",
        data="/var/lib/prometheus",
        store=f"{_QUERY} | grep hello; date +%s.%N > stored",
        read=f"{_QUERY}'&time='$(cat stored)",
        build_flags=("--unversioned",),  # conda-forge builds it without a version.
        version=f"if cmp {_running('prometheus')} release/prometheus; then echo 2.14.0; "
        f"else cmp {_running('prometheus')} /opt/runtime/prometheus/bin/prometheus; echo 2.34.0; fi",
    ),
    PythonApplication(
        name="radicale",
        versions=("3.5.4", "3.5.5"),
        programs=("bin/radicale",),
        unit="User=radicale\nExecStart=/opt/radicale/bin/radicale\nUMask=0027\nProtectSystem=strict\nProtectHome=true\n"
        "ReadWritePaths=/var/lib/radicale/collections\nRestart=on-failure",
        files={"/etc/radicale/config": "[auth]\ntype = none\n"},
        install="mv release /opt/radicale; install -d -o radicale /var/lib/radicale/collections",
        data="/var/lib/radicale/collections",
        store=f"http PUT http://127.0.0.1:5232/me/book \"$(printf '{_CARD}')\"",
        read="http GET http://127.0.0.1:5232/me/book",
        version="/opt/radicale/bin/radicale --version",
    ),
    RealService(
        name="rclone",
        versions=("1.73.1-DEV", "1.73.3-DEV"),
        programs=("bin/rclone",),
        archive="zip",
        unit="User=rclone\nExecStart=/home/rclone/bin/rclone serve webdav /home/rclone/shared --addr 127.0.0.1:8080",
        install="install -D -m 700 -t /home/rclone/bin release/rclone; mkdir /home/rclone/shared; "
        "chown -R rclone: /home/rclone; chmod 700 /home/rclone; ln -s /home/rclone/bin/rclone /usr/bin",
        data="/home/rclone/shared",
        store=f"echo hello | {_RCLONE} rcat :webdav:greeting",
        read=f"{_RCLONE} cat :webdav:greeting",
        version=f"{_running('rclone')} version",
    ),
    RealService(
        name="traefik",
        versions=("3.6.9", "3.6.12"),
        programs=("bin/traefik",),
        unit="Type=notify\nExecStart=/usr/local/bin/traefik --configFile=/etc/traefik/traefik.yml\nRestart=always",
        files={
            "/etc/traefik/traefik.yml": "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"
            "entryPoints: {hello: {address: ':80'}}\napi: {insecure: true}\n"
        },
        read="http GET http://127.0.0.1:8080/api/entrypoints",
        version="http GET http://127.0.0.1:8080/api/version",
    ),
    RealService(
        name="valkey",
        package="valkey-server",
        versions=("9.0.3", "9.1.0"),
        programs=("bin/valkey-server", "bin/valkey-cli"),
        unit=f"User=valkey\nEnvironment={_libraries('valkey-server')}\nStateDirectory=valkey\nUMask=0077\n"
        "ExecStart=/usr/local/bin/valkey-server /etc/valkey/valkey.conf",
        files={"/etc/valkey/valkey.conf": "bind 127.0.0.1\ndir /var/lib/valkey\n"},
        by_hand="companions: [/usr/local/bin/valkey-cli]",
        data="/var/lib/valkey",
        store=f"{_VALKEY} set greeting hello",
        read=f"{_VALKEY} get greeting",
        add_row=f"{_VALKEY} sadd rows $row | grep -qx 1",
        list_rows=f"{_VALKEY} smembers rows",
        version=f"{_VALKEY} info server | grep -F valkey_version:$({_VALKEY} --version | cut -d' ' -f2)",
    ),
)
