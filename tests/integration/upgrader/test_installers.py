"""An application that a real installer has put in place is upgraded and undone, with its dependencies replaced whole.

The judge is a fresh installation by the same tool, and that tool's own check. The service is simulated.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.application import libraries
from modules.upgrader.host.application.survey import survey_all
from modules.upgrader.host.backups import covered
from modules.upgrader.keadm.attempts import run_attempt
from tests.support.servers import conda, shipped
from tests.support.upgrader.application import TOP, Shop
from tests.support.upgrader.broker import FIRST, SECOND, put

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(1800)]
FROM_PYPI = {
    "last year": ("paho-mqtt==1.5.1", "six==1.15.0"),
    FIRST: ("paho-mqtt==1.6.1", "six==1.16.0"),
    SECOND: ("paho-mqtt==2.1.0", "idna==3.10"),
}
"""paho-mqtt has only source packages before 2.0."""
FROM_NPM = {
    "last year": {"semver": "6.3.0", "supports-color": "5.4.0"},
    FIRST: {"semver": "6.3.1", "supports-color": "5.5.0"},
    SECOND: {"semver": "7.5.4", "@sindresorhus/is": "4.6.0"},
}
NODE = "22.6.0"


def run(*command, cwd=None, **variables):
    done = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


class DebiansPip:
    """The manual's recipe, with the pip that Debian's Python brings."""

    def install(self, top, state):
        run("/usr/bin/python3", "-m", "venv", top)
        run(top / "bin/pip", "install", "--no-compile", *FROM_PYPI[state])

    def check(self, top):
        run(top / "bin/python", "-B", "-m", "pip", "check")
        return run(top / "bin/python", "-B", "-m", "pip", "freeze")


class CurrentPip(DebiansPip):
    def install(self, top, state):
        run("/usr/bin/python3", "-m", "venv", "--upgrade-deps", top)
        run(top / "bin/pip", "install", "--no-compile", *FROM_PYPI[state])


class Uv:
    PROGRAM = Path(sys.executable).with_name("uv")

    def install(self, top, state):
        run(self.PROGRAM, "venv", "--allow-existing", "--python", "/usr/bin/python3", top)
        with tempfile.TemporaryDirectory() as locks:  # uv leaves a lock file for each package that it builds.
            run(self.PROGRAM, "pip", "install", "--python", top / "bin/python", *FROM_PYPI[state], TMPDIR=locks)

    def check(self, top):
        run(self.PROGRAM, "pip", "check", "--python", top / "bin/python")
        return run(self.PROGRAM, "pip", "freeze", "--python", top / "bin/python")


def node_tool(package, program):
    """Return the command of an installer from npm's registry, and the PATH on which it finds Node.js."""
    node = shipped.cached(f"node_for_installers-{NODE}", lambda prefix: conda.install([f"nodejs=={NODE}"], prefix))
    path = f"{node}/bin:{os.environ['PATH']}"
    npm = (node / "bin/node", node / "lib/node_modules/npm/bin/npm-cli.js")
    name = f"installer_{program}_{package.rpartition('@')[2]}-1"
    prefix = shipped.cached(name, lambda to: run(*npm, "install", "--global", "--prefix", to, package, PATH=path))
    return prefix / "bin" / program, path, run(*npm, "config", "get", "registry", PATH=path).strip()


class Npm:
    TOOL = ("npm@10.9.2", "npm")
    CHECK = ("ls", "--all")

    def call(self, top, *arguments):
        program, path, registry = node_tool(*self.TOOL)
        return run(program, *arguments, cwd=top, PATH=path, **self.variables(registry))

    def variables(self, _registry):
        return {}

    def install(self, top, state):
        """Last year's installation has the first release's manifest, and got older versions for it."""

        def manifest(dependencies):
            put(top / "package.json", json.dumps({"name": "shop", "dependencies": dependencies}, indent=2) + "\n")

        manifest(FROM_NPM[state])
        self.call(top, "install")
        manifest({name: f"^{version[0]}" for name, version in FROM_NPM[state].items()})
        self.relock(top, state)

    def relock(self, top, _state):
        self.call(top, "install")

    def check(self, top):
        self.call(top, *self.CHECK)
        _, path, _ = node_tool(*self.TOOL)
        script = "for (const name in require('./package.json').dependencies) require(name)"
        return run("node", "-e", script, cwd=top, PATH=path)


class Pnpm(Npm):
    TOOL = ("pnpm@10.18.0", "pnpm")
    CHECK = ("install", "--frozen-lockfile", "--offline")

    def relock(self, top, _state):
        self.call(top, "install", "--no-frozen-lockfile")


class Yarn(Npm):
    TOOL = ("yarn@1.22.22", "yarn")
    CHECK = ("check", "--verify-tree")

    def variables(self, registry):
        return {"YARN_REGISTRY": registry, "DISABLE_V8_COMPILE_CACHE": "1"}  # It would stay in TMPDIR.

    def relock(self, top, state):
        """yarn would choose the newest versions again."""
        lock = (top / "yarn.lock").read_text()
        for name, version in FROM_NPM[state].items():
            lock = lock.replace(f"{name}@{version}", f"{name}@^{version[0]}").replace(
                f'npm:{version}":', f'npm:^{version[0]}":'
            )
        (top / "yarn.lock").write_text(lock)
        self.call(top, "install")


class CurrentYarn(Yarn):
    TOOL = ("@yarnpkg/cli-dist@4.10.3", "yarn")
    CHECK = ("install", "--immutable")
    LINKER = "node-modules"

    def variables(self, registry):
        return {
            "YARN_NPM_REGISTRY_SERVER": registry,
            "YARN_UNSAFE_HTTP_WHITELIST": "*",
            "YARN_NODE_LINKER": self.LINKER,
            "YARN_ENABLE_IMMUTABLE_INSTALLS": "false",
            "YARN_ENABLE_TELEMETRY": "false",
        }


def modules_in(top):
    """Return the text of each module that a program could load."""
    files = (Path(directory, name) for directory, _, names in os.walk(top) for name in names)
    modules = (file for file in files if file.suffix in (".py", ".js") and file.parent.name != "bin")
    return {str(file.relative_to(top)): file.read_bytes() for file in modules}


class InstalledShop(Shop):
    """Its releases are directories that an installer has made."""

    def lay_release(self, directory, files):
        shutil.copytree(
            files, directory, symlinks=True, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__")
        )


@pytest.fixture(scope="module", params=[DebiansPip, CurrentPip, Uv, Npm, Pnpm, Yarn, CurrentYarn])
def installer(request, tmp_path_factory):
    made = request.param()
    made.releases = {version: tmp_path_factory.mktemp("build") for version in (FIRST, SECOND)}
    for version, directory in made.releases.items():
        made.install(directory, version)
    return made


def shop_with(root, installer, state):
    installer.install(root / TOP[1:], state)
    return InstalledShop(root, config="", database="", exclude=())


@pytest.mark.parametrize("state", [FIRST, "last year"])
def test_upgrade_and_undo_leave_what_a_fresh_installation_has(tmp_path, installer, state):
    shop = shop_with(tmp_path, installer, state)
    before = modules_in(shop.top), installer.check(shop.top)
    shop.publish(FIRST, installer.releases[FIRST])
    fresh = installer.releases[SECOND]

    result = run_attempt(shop, shop.stage_release(SECOND, fresh))

    assert result.to_version == SECOND, result.reason
    assert modules_in(shop.top) == modules_in(fresh)
    assert installer.check(shop.top) == installer.check(fresh)

    assert shop.roll_back().to_version == FIRST
    assert (modules_in(shop.top), installer.check(shop.top)) == before


def test_no_dependency_of_a_release_is_called_missing(installer):
    for top in installer.releases.values():
        packages = libraries.find_packages(top, (str(path.relative_to(top)) for path in top.glob("lib/*/*")))

        assert libraries.lacking(packages) == []
        assert {"paho-mqtt", "shop"} & {package.name for package in packages}


def test_release_whose_dependencies_are_in_yarns_cache_is_refused(tmp_path):
    installer = CurrentYarn()
    installer.LINKER = "pnp"
    shop = shop_with(tmp_path / "host", installer, FIRST)
    installer.install(tmp_path / "build", SECOND)
    shop.stage_release(SECOND, tmp_path / "build")

    with pytest.raises(RejectedError, match="nodeLinker: node-modules"):
        survey_all(shop.layout, covered.disk_of(shop.layout), FIRST, SECOND)
