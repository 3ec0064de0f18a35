"""Real services whose release is more than a program, or whose store or packages have several parts.

Flask, gunicorn and Datasette come from PyPI, Node-RED from npm, NATS from its Go module, Artemis from Maven Central,
and Mosquitto and BIND from Debian. RabbitMQ and Gitea come from conda-forge.
"""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.support.hosts import python
from tests.support.hosts.real_services import (
    BROKEN,
    BROKEN_VERSION,
    PythonApplication,
    RealService,
    use_python_of_hosts,
)
from tests.support.hosts.root import SUITE
from tests.support.servers import conda, shipped
from tests.support.servers.build import NATS, Published, build
from tests.support.upgrader.broker import put

_VIEWS = """import json, os, sqlite3
from flask import Flask, request

app = Flask(__name__)
app.config.from_file("../config.json", load=json.load)
database = sqlite3.connect(os.path.join(app.instance_path, "shop.sqlite"))

def query(statement, *values):
    with database:
        database.execute("create table if not exists notes (text)")
        return database.execute(statement, values).fetchall()

@app.post("/notes")
def add_note():
    return query("insert into notes values (?)", request.get_data(as_text=True))

@app.get("/notes")
def list_notes():
    return {"owner": app.config["OWNER"], "notes": query("select text from notes")}

@app.get("/version")
def show_version():
    from importlib.metadata import version
    return "VERSION" if version("flask") == "FLASK" else "the libraries are those of another release"
"""
_FLASK_OF_RELEASE = {"1.0.0": "3.0.3", "1.1.0": "3.1.2"}
_LIBRARIES = "gunicorn==23.0.0 werkzeug==3.1.3 jinja2==3.1.6 markupsafe==3.0.3 itsdangerous==2.2.0 click==8.1.8"


class FlaskApplication(RealService):
    """An application with its own virtual environment. Its entry script is the same in all releases."""

    def prefix(self, version):
        """Return a directory with the wheels of both releases."""

        def download(directory):
            pip = (python.installation() / "bin/python3", "-m", "pip", "download", "-q")
            for flask in _FLASK_OF_RELEASE.values():
                wanted = (f"flask=={flask}", "blinker==1.9.0", "packaging==25.0", *_LIBRARIES.split())
                subprocess.run([*pip, "--no-deps", "--dest", directory, *wanted], check=True)

        return shipped.cached(f"flask_wheels-{'_'.join(_FLASK_OF_RELEASE.values())}", download)

    def lay(self, version, directory):
        flask = _FLASK_OF_RELEASE[version]
        put(directory / "wsgi.py", "from shop.views import app\n")
        put(directory / "shop/__init__.py", "")
        put(directory / "config.json", json.dumps({"OWNER": "default"}))
        put(directory / "requirements.txt", f"flask=={flask}\ngunicorn\n")
        self._make_environment(directory)
        return put(directory / "shop/views.py", _VIEWS.replace("VERSION", version).replace("FLASK", flask))

    def _make_environment(self, directory):
        """Make the environment away from its installed path, as on a build machine that has the hosts' Python."""
        environment = directory / "venv"
        subprocess.run([python.installation() / "bin/python3", "-m", "venv", "--without-pip", environment], check=True)
        pip = (
            python.installation() / "bin/python3",
            "-m",
            "pip",
            "--python",
            environment / "bin/python",
            "install",
            "-q",
            "--no-index",
        )
        subprocess.run([*pip, "-f", self.prefix(""), "-r", directory / "requirements.txt"], check=True)
        use_python_of_hosts(environment)

    def spoil(self, program):
        migration = f"import os\nos.remove('{self.data}/shop.sqlite')\n"
        program.write_text(f"{migration}raise RuntimeError('the migration to {BROKEN_VERSION} has failed')\n")


class NodeRed(RealService):
    """What `npm install --global node-red` installs."""

    NODE = "22.6.0"

    def runtime(self):
        specs = [f"nodejs=={self.NODE}"]
        return shipped.cached(f"nodejs-{self.NODE}", lambda prefix: conda.install(specs, prefix, "/opt/runtime/node"))

    def binds(self):
        return {python.PREFIX: python.installation(), "/opt/runtime/node": self.runtime()}

    def prefix(self, version):
        def install(directory):
            npm = (self.runtime() / "bin/node", self.runtime() / "lib/node_modules/npm/bin/npm-cli.js")
            options = ("--global", "--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund")
            subprocess.run([*npm, "install", *options, f"node-red@{version}"], check=True)

        return shipped.cached(f"node_red-{version}", install)

    def lay(self, version, directory):
        shutil.copytree(self.prefix(version) / "lib/node_modules/node-red", directory, symlinks=True)
        return directory / "red.js"

    def spoil(self, program):
        program.write_text(f"""#!/usr/bin/env node
if (process.argv.includes("--version")) {{
    console.log("Node-RED v{BROKEN_VERSION}");
}} else {{
    require("fs").rmSync("{self.data}/flows.json");
    throw new Error("the migration has failed");
}}
""")


class Nats(RealService):
    def binds(self):
        return {python.PREFIX: python.installation()}

    def lay(self, version, directory):
        is_pinned = f"v{version}" == NATS.version
        program = NATS if is_pinned else Published(NATS.name, version, NATS.package, NATS.package)
        directory.mkdir(parents=True)
        return Path(shutil.copy(build(program), directory))


class Mosquitto(RealService):
    """Debian's packages. The old version is that of the stable release, and the new one is its backport."""

    OWN = ("mosquitto", "mosquitto-clients", "libmosquitto1")
    PROGRAM = "usr/sbin/mosquitto"
    NEEDS = ("libcjson1", "libdlt2", "libwrap0", "libnsl2")
    NEW_NEEDS = ("libwebsockets17", "libev4", "libuv1")
    """The dependencies that only the new version has, which its image must bring."""

    def binds(self):
        return {python.PREFIX: python.installation()}

    def prefix(self, version):
        def download(directory):
            if version == self.versions[0]:
                _download_debs(SUITE, self.OWN + self.NEEDS, directory)
            else:
                _download_debs(SUITE, self.NEW_NEEDS, directory)
                _download_debs(f"{SUITE}-backports", self.OWN, directory)

        return shipped.cached(f"mosquitto_debs-{version}", download)

    def lay(self, version, directory):
        return Path(shutil.copytree(self.prefix(version), directory))

    def spoil(self, program):
        """Give the service's own packages the broken release's version, and replace its program."""
        for package in [file for name in self.OWN for file in program.glob(f"{name}_*.deb")]:
            tree = package.with_suffix(".tree")
            version = subprocess.check_output(["dpkg-deb", "--field", package, "Version"], text=True).strip()
            subprocess.run(["dpkg-deb", "--raw-extract", package, tree], check=True)
            control = tree / "DEBIAN/control"
            control.write_text(control.read_text().replace(version, f"1:{BROKEN_VERSION}-1"))
            if (tree / self.PROGRAM).exists():
                shutil.copy(build(BROKEN), tree / self.PROGRAM)
                (tree / "DEBIAN/md5sums").unlink()
            subprocess.run(["dpkg-deb", "-Znone", "--build", tree, package], check=True)
            shutil.rmtree(tree)

    def published(self, top, program):
        return sorted(top.glob("*.deb"))


class Bind(Mosquitto):
    """Two revisions of one version: that of Debian's stable release, and its security update."""

    OWN = ("bind9", "bind9-libs", "bind9-utils", "bind9-host")
    PROGRAM = "usr/sbin/named"
    NEEDS = (
        *("dns-root-data", "netbase", "libfstrm0", "libjemalloc2", "libjson-c5", "liblmdb0", "libmaxminddb0"),
        *("libnghttp2-14", "libprotobuf-c1", "libuv1", "libxml2", "libicu72"),
    )

    def job_version(self, version):
        return version.partition("-")[0]

    def prefix(self, version):
        wanted = [f"{name}=1:{version}" for name in self.OWN]
        source = (SUITE, [*wanted, *self.NEEDS]) if version == self.versions[0] else (f"{SUITE}-security", wanted)
        return shipped.cached(f"bind_debs-{version}", lambda directory: _download_debs(*source, directory))


class Datasette(PythonApplication):
    """A virtual environment, into which the user has installed a plug-in for logins."""

    def _installed(self, name, *wanted):
        pip = (python.installation() / "bin/python3", "-m", "pip", "install", "--quiet")
        return shipped.cached(name, lambda to: subprocess.run([*pip, "--no-compile", *wanted, "-t", to], check=True))

    def prefix(self, version):
        return self._installed(f"datasette_site-{version}", f"datasette=={version}", "setuptools==75.8.0")

    def binds(self):
        plugin = self._installed("datasette_login-1.1.1", "--no-deps", "datasette-auth-passwords==1.1.1")
        return {python.PREFIX: python.installation(), "/opt/runtime/plugin": plugin}

    def spoil(self, program):
        code = f"""import os, sys
def cli():
    if "--version" in sys.argv:
        return print("datasette, version {BROKEN_VERSION}")
    os.remove("{self.data}/notes.db")
    return "the migration has failed"
"""
        self._break(program, "cli.py", code)


class Artemis(RealService):
    """The makers' archive. The later version has Jetty 12, whose jars have other names than those of Jetty 10."""

    ARTIFACT = "org.apache.activemq:apache-artemis:{}:tar.gz:bin"

    def runtime(self):
        specs = ["openjdk=17", "maven=3.9"]
        return shipped.cached("maven_openjdk-17", lambda prefix: conda.install(specs, prefix, "/opt/runtime/java"))

    def binds(self):
        return {python.PREFIX: python.installation(), "/opt/runtime/java": self.runtime()}

    def prefix(self, version):
        def download(directory):
            artifact = f"-Dartifact={self.ARTIFACT.format(version)}"
            maven = (shutil.which("mvn") or self.runtime() / "bin/mvn", "--quiet", "--batch-mode", "dependency:copy")
            java = {} if shutil.which("java") else {"JAVA_HOME": str(self.runtime() / "lib/jvm")}
            subprocess.run([*maven, artifact, f"-DoutputDirectory={directory}"], check=True, env=os.environ | java)

        return shipped.cached(f"{self.name}-{version}", download)

    def lay(self, version, directory):
        directory.mkdir(parents=True)
        (archive,) = self.prefix(version).glob("*.tar.gz")
        subprocess.run(["tar", "xf", archive, "--strip-components=1", "--no-same-owner", "-C", directory], check=True)
        return directory / self.programs[0]

    def spoil(self, program):
        """Leave out a jar. The installed one must not stand in for it."""
        (jar,) = program.parent.glob("artemis-server-*.jar")
        jar.unlink()


class RabbitMq(RealService):
    """The directory of the makers' generic build, whose launcher starts Erlang."""

    def lay(self, version, directory):
        shutil.copytree(self.prefix(version) / "lib/rabbitmq", directory, symlinks=True)
        return directory / self.programs[0]

    def spoil(self, program):
        program.write_text(f"#!/bin/sh\nrm -r {self.data}/mnesia\nexit 1\n")


def _download_debs(suite, packages, directory):
    """Download from this machine's Debian mirror, without changing the state of its own apt."""
    codename = suite if suite.endswith("-security") else SUITE
    query = ("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", f"Codename: {codename}")
    mirror = subprocess.check_output(query, text=True).split()[0]
    with tempfile.TemporaryDirectory() as state:
        put(Path(state, "sources.list"), f"deb {mirror} {suite} main\n")
        Path(state, "lists/partial").mkdir(parents=True)
        settings = {
            "Dir::Etc::SourceList": f"{state}/sources.list",
            "Dir::Etc::SourceParts": os.devnull,
            "Dir::State::Lists": f"{state}/lists",
            "Dir::State::Status": os.devnull,
            "Dir::Cache": state,
        }
        apt = ("apt-get", "-qq", *(f"-o{name}={value}" for name, value in settings.items()))
        subprocess.run([*apt, "update"], check=True)
        subprocess.run([*apt, "download", *packages], cwd=directory, check=True)


_FLOWS = [
    {"id": "tab", "type": "tab"},
    {"id": "in", "z": "tab", "type": "http in", "url": "/greeting", "method": "get", "wires": [["text"]]},
    {"id": "text", "z": "tab", "type": "template", "field": "payload", "template": "hello", "wires": [["out"]]},
    {"id": "out", "z": "tab", "type": "http response"},
]
_NATS_CLIENT = '''"""Stores a message, or prints what a durable consumer receives, or prints the server's version."""
import asyncio, sys, uuid, nats

async def main(action):
    client = await nats.connect("nats://127.0.0.1:4222", token="mine", allow_reconnect=False)
    streams = client.jetstream()
    if action == "version":
        version = client.connected_server_version
        print(version.major, version.minor, version.patch, sep=".")
    elif action == "store":
        await streams.add_stream(name="orders", subjects=["orders"])
        await streams.publish("orders", b"hello")
    else:
        consumer = await streams.pull_subscribe("orders", durable="worker")
        text = uuid.uuid4().hex.encode()
        await streams.publish("orders", text)
        received = await consumer.fetch(10, timeout=2)
        for message in received:
            await message.ack_sync()
        assert text in [message.data for message in received], "the consumer has missed a new message"
        print((await streams.get_msg("orders", 1)).data)
    await client.close()

asyncio.run(main(sys.argv[1]))
'''
_NATS = f"{python.PREFIX}/bin/python3 /root/client.py"
_RABBITMQ = "LOGIN=guest:guest http {} http://127.0.0.1:15673/api/{} '{}'"
_MESSAGE = {
    "properties": {"delivery_mode": 2},
    "routing_key": "orders",
    "payload": "hello",
    "payload_encoding": "string",
}
_PEEK = {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}
_GITEA = "LOGIN=me:secret123 http {} http://127.0.0.1:3001/api/v1/{} '{}'"
_GITEA_ENVIRONMENT = "HOME=/var/lib/gitea PATH=/opt/runtime/gitea/bin:/usr/local/bin:/usr/bin"
_ADD_GITEA_USER = (
    f"env -C / runuser -u gitea -- env {_GITEA_ENVIRONMENT} gitea --config /etc/gitea/app.ini admin user create "
    "--username me --password secret123 --email me@example.org --must-change-password=false"
)
_JAVA = "JAVA_HOME=/opt/runtime/java/lib/jvm"
_ARTEMIS = f"{_JAVA} /var/lib/artemis/bin/artemis"
_NOTES = "import sqlite3; sqlite3.connect('notes.db').executescript('create table notes as select \\'hello\\' as text')"
_INDEX = (
    'for f in *.deb; do dpkg-deb -f $f; echo "Filename: ./$f"; echo "Size: $(stat -c %s $f)"; '
    'echo "SHA256: $(sha256sum < $f | cut -c-64)"; echo; done > Packages'
)

APPLICATIONS = (
    FlaskApplication(
        name="shop",
        versions=("1.0.0", "1.1.0"),
        programs=("wsgi.py",),
        unit="Type=notify\nUser=shop\nWorkingDirectory=/opt/shop\nKillMode=mixed\nPrivateTmp=true\n"
        "ExecStart=/opt/shop/venv/bin/gunicorn --workers 2 --bind 127.0.0.1:8000 wsgi:app",
        install=f"mv release /opt/shop; cd /opt/shop; rm -r venv; {python.PREFIX}/bin/python3 -m venv venv; "
        "venv/bin/pip install -q --no-index -f /opt/runtime/shop -r requirements.txt; "
        """echo '{"OWNER": "mine"}' > config.json; install -d -o shop instance""",
        data="/opt/shop/instance",
        store="http POST http://127.0.0.1:8000/notes hello",
        read="http GET http://127.0.0.1:8000/notes | grep mine",
        version="http GET http://127.0.0.1:8000/version",
    ),
    NodeRed(
        name="nodered",
        versions=("4.0.9", "4.1.0"),
        programs=("red.js",),
        unit="User=nodered\nWorkingDirectory=/home/nodered\nEnvironment=NODE_OPTIONS=--max_old_space_size=512\n"
        "EnvironmentFile=-/home/nodered/.node-red/environment\nKillSignal=SIGINT\nRestart=on-failure\nRestartSec=20\n"
        "ExecStart=/usr/bin/env node-red-pi $NODE_OPTIONS $NODE_RED_OPTIONS",
        files={
            "/home/nodered/.node-red/settings.js": "module.exports = "
            "{flowFile: 'flows.json', uiHost: '127.0.0.1', httpNodeRoot: '/mine', telemetry: {enabled: false}}\n",
            "/root/flows.json": json.dumps(_FLOWS),
        },
        install="usermod --home /home/nodered nodered; chown -R nodered: /home/nodered; mkdir /usr/lib/node_modules; "
        "mv release /usr/lib/node_modules/node-red; ln -s /opt/runtime/node/bin/node /usr/bin; "
        "ln -s ../lib/node_modules/node-red/bin/node-red-pi /usr/bin; "
        "ln -s ../lib/node_modules/node-red/red.js /usr/bin/node-red",
        data="/home/nodered/.node-red",
        store='http POST http://127.0.0.1:1880/flows "$(cat flows.json)"',
        read="http GET http://127.0.0.1:1880/mine/greeting",
        version='http GET http://127.0.0.1:1880/settings | grep -o \'"version":"[^"]*\'',
    ),
    Nats(
        name="nats",
        versions=("2.14.9", NATS.version.removeprefix("v")),
        programs=("nats-server",),
        unit="User=nats\nExecStart=/usr/sbin/nats-server -c /etc/nats-server.conf\nKillSignal=SIGUSR2\nPrivateTmp=true",
        files={
            "/etc/nats-server.conf": "listen: 127.0.0.1:4222\nauthorization { token: mine }\n"
            "jetstream { store_dir: /srv/messages }\n",
            "/root/client.py": _NATS_CLIENT,
        },
        install="install release/nats-server /usr/sbin; install -d -o nats /srv/messages",
        data="/srv/messages",
        store=f"{_NATS} store",
        read=f"{_NATS} read",
        version=f"{_NATS} version",
    ),
    Mosquitto(
        name="mosquitto",
        versions=("2.0.11", "2.0.21"),
        programs=(),
        unit="",
        files={
            "/etc/mosquitto/conf.d/mine.conf": "listener 1884 127.0.0.1\nallow_anonymous true\nsys_interval 1\n",
            "/etc/systemd/system/mosquitto.service.d/data.conf": "[Service]\nEnvironment=RUINED=/var/lib/mosquitto\n",
            "/etc/apt/sources.list": "deb [trusted=yes] file:/srv/repository ./\n",
        },
        install=f"mv release /srv/repository; cd /srv/repository; {_INDEX}; "
        "apt-get update; apt-get install -y mosquitto mosquitto-clients",
        data="/var/lib/mosquitto",
        store="mosquitto_pub -p 1884 -t greeting -m hello --retain",
        read="mosquitto_sub -p 1884 -t greeting -C 1 -W 5",
        version="mosquitto_sub -p 1884 -t '$SYS/broker/version' -C 1 -W 5",
    ),
    RabbitMq(
        name="rabbitmq",
        package="rabbitmq-server",
        versions=("4.2.4", "4.2.5"),
        programs=("sbin/rabbitmq-server",),
        build_flags=("--unversioned",),
        unit="Type=notify\nNotifyAccess=all\nUser=rabbitmq\nWorkingDirectory=/var/lib/rabbitmq\n"
        "Environment=PATH=/opt/runtime/rabbitmq-server/bin:/usr/bin:/bin LANG=C.UTF-8\n"
        "Environment=RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia RABBITMQ_LOG_BASE=/var/log/rabbitmq\n"
        "Environment=RABBITMQ_CONFIG_FILE=/etc/rabbitmq/rabbitmq.conf RABBITMQ_NODENAME=rabbit@localhost\n"
        "Environment=RABBITMQ_ENABLED_PLUGINS_FILE=/etc/rabbitmq/enabled_plugins\n"
        "ExecStart=/opt/rabbitmq/sbin/rabbitmq-server\nExecStop=/opt/rabbitmq/sbin/rabbitmqctl shutdown\n"
        "Restart=on-failure\nRestartSec=10\nSuccessExitStatus=69\nTimeoutStartSec=600",
        files={
            "/etc/rabbitmq/rabbitmq.conf": "management.tcp.port = 15673\n",
            "/etc/rabbitmq/enabled_plugins": "[rabbitmq_management].\n",
        },
        install="mv release /opt/rabbitmq; install -d -o rabbitmq /var/lib/rabbitmq /var/log/rabbitmq",
        data="/var/lib/rabbitmq",
        store=_RABBITMQ.format("PUT", "queues/%2f/orders", json.dumps({"durable": True}))
        + "; "
        + _RABBITMQ.format("POST", "exchanges/%2f/amq.default/publish", json.dumps(_MESSAGE)),
        read=_RABBITMQ.format("POST", "queues/%2f/orders/get", json.dumps(_PEEK)),
        version=_RABBITMQ.format("GET", "overview", "") + " | grep -o 'rabbitmq_version[^,]*'",
    ),
    Bind(
        name="named",
        versions=("9.18.49-1~deb12u1", "9.18.49-1~deb12u3"),
        programs=(),
        unit="",
        files={
            "/root/db.example": "$TTL 60\n@ SOA ns root 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n@ TXT hello\n",
            "/root/named.conf.local": 'zone "example" { type primary; file "/etc/bind/db.example"; };\n',
            "/root/named.conf.options": 'options { directory "/var/cache/bind"; recursion no; notify no; '
            "dnssec-validation no; };\n",
            "/etc/apt/sources.list": "deb [trusted=yes] file:/srv/repository ./\n",
        },
        install=f"install -D -m 644 -t /etc/bind db.example named.conf.*; mv release /srv/repository; "
        f"cd /srv/repository; {_INDEX}; apt-get update; "
        "apt-get install -y -o DPkg::Options::=--force-confold bind9 bind9-host",
        read="host -t TXT example. 127.0.0.1",
        version="host -c CH -t TXT version.bind 127.0.0.1 | grep -F $(dpkg-query -W bind9-libs | sed 's/.*://')",
    ),
    Datasette(
        name="datasette",
        versions=("0.65.2", "0.65.3"),
        programs=("bin/datasette",),
        unit="User=datasette\nWorkingDirectory=/var/lib/datasette\n"
        "ExecStart=/opt/datasette/bin/datasette serve notes.db --port 8001",
        files={"/root/notes.py": _NOTES},
        install="mv release /opt/datasette; cp -r /opt/runtime/plugin/* /opt/datasette/lib/python*/site-packages; "
        f"mkdir /var/lib/datasette; cd /var/lib/datasette; {python.PREFIX}/bin/python3 /root/notes.py; "
        "chown -R datasette .",
        data="/var/lib/datasette",
        read="http GET http://127.0.0.1:8001/-/login | grep -i password; http GET http://127.0.0.1:8001/notes/notes.json",
        version="http GET http://127.0.0.1:8001/-/versions.json",
    ),
    Artemis(
        name="artemis",
        versions=("2.37.0", "2.40.0"),
        programs=("lib/artemis-boot.jar",),
        build_flags=("--unversioned",),
        unit=f"User=artemis\nEnvironment={_JAVA}\nExecStart=/var/lib/artemis/bin/artemis run\nSuccessExitStatus=143",
        install=f"mv release /opt/artemis; {_JAVA} /opt/artemis/bin/artemis create /var/lib/artemis --silent --nio "
        "--user me --password mine --allow-anonymous --no-autotune --no-web --host 127.0.0.1 --java-memory 512M; "
        "chown -R artemis /var/lib/artemis",
        data="/var/lib/artemis",
        store=f"{_ARTEMIS} producer --silent --message hello --message-count 1",
        read=f"{_ARTEMIS} browser --silent --verbose",
        version="test $(ls /opt/artemis/lib | sed -n 's/^jetty-.*-\\(1[02]\\)\\..*/\\1/p' | sort -u | wc -l) = 1; "
        "ls -l /proc/$(systemctl show --value -p MainPID artemis)/fd | grep artemis-server",
    ),
    RealService(
        name="gitea",
        versions=("1.25.4", "1.25.5"),
        programs=("bin/gitea",),
        archive="",
        unit="User=gitea\nWorkingDirectory=/var/lib/gitea/\nRestart=always\nRestartSec=2s\n"
        f"ExecStart=/usr/local/bin/gitea web --config /etc/gitea/app.ini\nEnvironment={_GITEA_ENVIRONMENT}",
        files={
            "/etc/gitea/app.ini": "RUN_USER = gitea\nWORK_PATH = /var/lib/gitea\n"
            "[server]\nHTTP_PORT = 3001\nDISABLE_SSH = true\nOFFLINE_MODE = true\n"
            "[database]\nDB_TYPE = sqlite3\nPATH = /var/lib/gitea/data/gitea.db\n"
            "[security]\nINSTALL_LOCK = true\n[cron.update_checker]\nENABLED = false\n"
        },
        install="install release/gitea /usr/local/bin; install -d -o gitea /var/lib/gitea; chown -R gitea /etc/gitea",
        data="/var/lib/gitea/data",
        store=f"http GET http://127.0.0.1:3001/api/healthz; {_ADD_GITEA_USER} || true; "
        + _GITEA.format("POST", "user/repos", json.dumps({"name": "hello", "auto_init": True})),
        read=_GITEA.format("GET", "repos/me/hello/raw/README.md", ""),
        version=_GITEA.format("GET", "version", ""),
    ),
)
