"""Real services whose releases are made by typing the recipes of the guide, and whose hosts were set up long before.

Homebridge comes from npm, WeeWX from PyPI, and Tomcat from Maven Central.
"""

import hashlib
import json
import os
import shutil
import subprocess

from tests.support.hosts import python
from tests.support.hosts.real_applications import Artemis, NodeRed
from tests.support.hosts.real_services import BROKEN_VERSION, RealService, use_python_of_hosts
from tests.support.manual import docs
from tests.support.servers import shipped


def recipe_for(service, version):
    """Return the guide's commands that make a version's release, and the path that its last command publishes."""
    block = docs.blocks("own-service.md", service.RECIPE)[0].replace(service.versions[1], version)
    *commands, publishing = block.splitlines()
    flags, _, release = publishing.rpartition(" ")
    name = service.name
    assert (
        flags
        == f"beehive image build --image registry.example/{name} --target {name} --version v{version} --arch amd64"
    )
    return "\n".join(commands), release


def typed(service, version, runtime, **variables):
    """Type the recipe in an empty directory, with the programs of `runtime`, and return the release."""
    commands, release = recipe_for(service, version)
    environment = os.environ | variables | {"PATH": f"{runtime}/bin:{os.environ['PATH']}"}
    key = hashlib.sha256(repr((commands, runtime.name, variables)).encode()).hexdigest()[:12]

    def run(directory):
        subprocess.run(["sh", "-ec", commands], cwd=directory, env=environment, check=True)

    return shipped.cached(f"{service.name}_typed-{key}", run) / release


class Homebridge(NodeRed):
    RECIPE = "A program from npm"

    def lay(self, version, directory, **variables):
        release = typed(self, version, self.runtime(), npm_config_ignore_scripts="true", **variables)
        shutil.copytree(release, directory, symlinks=True)
        return directory / self.programs[0]

    def lay_installed(self, directory):
        self.lay(self.versions[0], directory, npm_config_before="2024-08-01")

    def published(self, top, program):
        return [top]

    def spoil(self, program):
        program.write_text(f"""#!/usr/bin/env node
if (process.argv.includes("--version")) {{
    console.log("{BROKEN_VERSION}");
}} else {{
    require("fs").rmSync("{self.data}/config.json");
    throw new Error("the migration has failed");
}}
""")


class Weewx(RealService):
    RECIPE = "A program from pip"
    INSTALLED = ("configobj==5.0.8", "pyusb==1.2.1", "PyMySQL==1.1.0", "paho-mqtt==2.1.0")
    """Older dependencies than pip chooses today, and a package that only the user has."""

    def binds(self):
        return {python.PREFIX: python.installation()}

    def lay(self, version, directory):
        shutil.copytree(typed(self, version, python.installation()), directory, symlinks=True)
        use_python_of_hosts(directory)
        return directory / self.programs[0]

    def lay_installed(self, directory):
        wanted = (f"weewx=={self.versions[0]}", *self.INSTALLED)
        pip = (python.installation() / "bin/python3", "-m", "pip", "wheel", "--quiet", *wanted, "--wheel-dir")
        name = f"weewx_wheels-{self.versions[0]}-{python.PYTHON}"
        shutil.copytree(shipped.cached(name, lambda wheels: subprocess.run([*pip, wheels], check=True)), directory)

    def published(self, top, program):
        return [top]

    def spoil(self, program):
        (library,) = program.parents[1].glob("lib/*/site-packages")
        (library / f"weewx-{self.versions[1]}.dist-info").rename(library / f"weewx-{BROKEN_VERSION}.dist-info")
        (library / "weewxd.py").write_text(f"""import os, sys
def main():
    if "--version" in sys.argv:
        return print("{BROKEN_VERSION}")
    os.remove("{self.data}/archive/weewx.sdb")
    return "the migration has failed"
""")


class Tomcat(Artemis):
    RECIPE = "An archive"
    ARTIFACT = "org.apache.tomcat:tomcat:{}:tar.gz"

    def published(self, top, program):
        version = top.name.removeprefix("tomcat-").removeprefix("v")
        if version == BROKEN_VERSION:
            return super().published(top, program)
        (archive,) = self.prefix(version).glob("*.tar.gz")
        return [shutil.copy(archive, top.with_name(recipe_for(self, version)[1]))]

    def spoil(self, program):
        program.write_text(f'#!/bin/sh\n[ "$1" = version ] && echo Apache Tomcat/{BROKEN_VERSION}\n')


def _log_of(unit):
    return f"journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID {unit})"


_BRIDGE = {"name": "hello", "username": "0E:00:00:00:00:01", "port": 8581, "pin": "031-45-154"}
_ACCESSORIES = "http GET http://127.0.0.1:8581/accessories"
_QUERY = "runuser -u weewx -- /opt/weewx/bin/python -m sqlite3 /var/lib/weewx/archive/weewx.sdb"
_SAMPLES = ("docs", "examples", "manager", "host-manager")

RECIPES = (
    Homebridge(
        name="homebridge",
        versions=("1.8.4", "1.8.5"),
        programs=("bin/homebridge",),
        unit="User=homebridge\nExecStart=/usr/bin/homebridge --insecure -U /var/lib/homebridge",
        files={"/var/lib/homebridge/config.json": json.dumps({"bridge": _BRIDGE})},
        install="chown -R homebridge: /var/lib/homebridge; mkdir /usr/lib/node_modules; "
        "mv release /usr/lib/node_modules/homebridge; "
        "ln -s /opt/runtime/node/bin/node /opt/runtime/node/bin/npm /usr/bin; "
        "ln -s ../lib/node_modules/homebridge/bin/homebridge /usr/bin",
        data="/var/lib/homebridge",
        read=_ACCESSORIES,
        version=f'npm ls --global --prefix /usr --all > tree; test -z "$(grep extraneous tree)"; {_ACCESSORIES}',
        warnings=("DependenciesReplaced",),
    ),
    Weewx(
        name="weewx",
        versions=("5.1.0", "5.2.0"),
        programs=("bin/weewxd",),
        unit="User=weewx\nEnvironment=PYTHONUNBUFFERED=1\nExecStart=/opt/weewx/bin/weewxd /var/lib/weewx/weewx.conf",
        install=f"{python.PREFIX}/bin/python3 -m venv /opt/weewx; "
        "/opt/weewx/bin/pip install -q --no-index --no-compile release/*; "
        "/opt/weewx/bin/weectl station create /var/lib/weewx --no-prompt; chown -R weewx: /var/lib/weewx",
        data="/var/lib/weewx",
        store=f"{_log_of('weewx')} | grep LOOP:; {_QUERY} \"create table notes as select 'hello'\"",
        read=f"{_log_of('weewx')} | grep LOOP:; {_QUERY} 'select * from notes'",
        version=". /opt/weewx/bin/activate; pip check; python -c 'import paho.mqtt'; "
        'test -z "$(ls /opt/weewx/lib/*/site-packages | grep dist-info | cut -d- -f1 | sort -f | uniq -di)"; '
        f"{_log_of('weewx')} | grep 'Starting up weewx version'",
        warnings=("DependenciesReplaced",),
    ),
    Tomcat(
        name="tomcat",
        versions=("10.1.40", "10.1.41"),
        programs=("bin/catalina.sh",),
        unit="User=tomcat\nEnvironment=JAVA_HOME=/opt/runtime/java/lib/jvm CATALINA_HOME=/opt/tomcat\n"
        "SuccessExitStatus=143\nExecStart=/opt/tomcat/bin/catalina.sh run",
        install=f"mv release /opt/tomcat; cd /opt/tomcat/webapps; rm -r {' '.join(_SAMPLES)}; mkdir mine; "
        "echo hello > mine/index.html; sed -i s/8080/8004/ ../conf/server.xml; chown -R tomcat: /opt/tomcat",
        excluded=tuple(f"/opt/tomcat/webapps/{name}" for name in _SAMPLES),
        store="http GET http://127.0.0.1:8004/",  # The first request compiles the page, which can outlast a probe.
        read=f"for name in {' '.join(_SAMPLES)}; "
        "do http GET http://127.0.0.1:8004/$name/ 2>&1 | grep 'Error 404'; done; "
        "http GET http://127.0.0.1:8004/mine/",
        version="http GET http://127.0.0.1:8004/ | grep -o 'Apache Tomcat/[0-9.]*'",
        warnings=("KeptOut",),
    ),
)
