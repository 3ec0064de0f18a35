"""`beehive image build` for a user's own service, and what a host then takes from the image."""

import asyncio
import shutil
import tarfile
from unittest import mock

import pytest

from beehive.api.objects.remarks.codes import RemarkCode
from beehive.errors import RejectedError
from beehive_cli.image import acceptance
from modules.clients.images.request import Limits
from modules.upgrader.config import Config, Images, NamedTarget
from modules.upgrader.host.application.contents import staged_contents
from modules.upgrader.host.host import Host
from modules.upgrader.host.program.tree import digest_of_tree
from modules.upgrader.staging import stager
from modules.upgrader.targets import Targets
from tests.support.upgrader.application import lay_files, npm_package, pip_package
from tests.support.upgrader.broker import put
from tests.support.upgrader.delivery import ARCHITECTURE, image_command

IMAGE, PROGRAM = "registry.example/a", '#!/bin/sh\n[ "$1" = -v ] && echo exporter 2.90\n'


def build(top, *more, target="node-exporter", version="2.90"):
    options = ("--image", IMAGE, "--target", target, "--version", version, "--arch", ARCHITECTURE)
    return image_command("build", *options, "--layout", *map(str, (top / "layout", *more)))


def staging_host(top, executable="/opt/a/node_exporter", **more):
    """Return a host that has staged the release."""
    entry = NamedTarget(executable=executable, format="any", version_args=("-v",), allow=(IMAGE,), **more)
    images = Images(layout=str(top / "layout"), registry=False, containerd=False)
    config = Config(root=str(top / "host"), service_manager="process", images=images, targets={"node-exporter": entry})
    host = Host(Targets(config).settings("node-exporter"))
    asyncio.run(stager.ensure_staged(host, stager.pinned_request(IMAGE, "v2.90", "")))
    return host


def stage(top, *arguments, **more):
    """Return the names of the files that a host stages."""
    directory = staging_host(top, *arguments, **more).layout.upgrade("v2.90")
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()} - {"manifest.json"}


def test_only_the_host_chooses_what_is_installed(tmp_path, capsys):
    assert build(tmp_path, put(tmp_path / "tool", PROGRAM), put(tmp_path / "node_exporter", PROGRAM)) == 0
    advice = capsys.readouterr().err
    assert "`format: any` and `versionArgs: [-v]`" in advice
    assert "`companions: [/usr/local/bin/tool]`" in advice
    assert stage(tmp_path) == {"node_exporter"}
    assert stage(tmp_path, companions=("/usr/bin/tool",)) == {"node_exporter", "tool"}
    with pytest.raises(RejectedError, match="The image has no /opt/a/other"):
        stage(tmp_path, companions=("/opt/a/other",))


@pytest.mark.parametrize("form", ["gztar", "xztar", "zip"])
def test_archive_gives_one_image_for_every_kind_of_target(tmp_path, capsys, form):
    put(tmp_path / "exporter-2.90/bin/exporter-linux", PROGRAM).chmod(0o755)
    put(tmp_path / "exporter-2.90/web/index.html")
    assert build(tmp_path, shutil.make_archive(str(tmp_path / "a"), form, tmp_path, "exporter-2.90")) == 0
    assert build(tmp_path, tmp_path / "exporter-2.90") == 0
    assert len(set(capsys.readouterr().out.split())) == 1
    put(tmp_path / "host/opt/a/web/old.html")
    assert stage(tmp_path, companions=("/opt/a/web",)) == {"node_exporter", "web/index.html", ".web.contents"}
    whole = stage(tmp_path, "/opt/b/current/bin/exporter-linux", link="/opt/b/current")
    assert whole == {"b/bin/exporter-linux", "b/web/index.html", ".b.contents"}


def modes_in_image(top):
    blobs = [path for path in (top / "layout/blobs/sha256").iterdir() if tarfile.is_tarfile(path)]
    modes = {}
    for blob in blobs:
        with tarfile.open(blob) as layer:
            modes |= {member.name: member.mode for member in layer if member.isfile()}
    return modes


@pytest.mark.parametrize("form", ["gztar", "zip"])
def test_private_modes_of_an_archive_are_kept(tmp_path, form):
    modes = {"run": 0o775, "README": 0o664, "key": 0o600, "group.conf": 0o640, "admin": 0o700, "secrets/pin": 0o644}
    for name, mode in modes.items():
        put(tmp_path / "a" / name, PROGRAM if name == "run" else "text").chmod(mode)
    (tmp_path / "a/secrets").chmod(0o700)
    assert build(tmp_path, shutil.make_archive(str(tmp_path / "a"), form, tmp_path, "a")) == 0
    expected = modes | {"run": 0o755, "README": 0o644, "secrets/pin": 0o600}
    assert modes_in_image(tmp_path) == {f"release/{name}": mode for name, mode in expected.items()}


def test_module_that_begins_like_a_script_keeps_its_mode(tmp_path):
    for name in ("run", "site-packages/tool.py"):
        put(tmp_path / "a" / name, PROGRAM).chmod(0o644)

    assert build(tmp_path, shutil.make_archive(str(tmp_path / "a"), "gztar", tmp_path, "a")) == 0

    assert modes_in_image(tmp_path) == {"release/run": 0o755, "release/site-packages/tool.py": 0o644}


def test_release_that_is_private_throughout_shows_only_a_umask(tmp_path):
    put(tmp_path / "a/run", PROGRAM).chmod(0o700)
    put(tmp_path / "a/README").chmod(0o600)
    assert build(tmp_path, tmp_path / "a") == 0
    assert modes_in_image(tmp_path) == {"release/run": 0o755, "release/README": 0o644}


@pytest.mark.parametrize(
    ("limit", "name", "problem"),
    [
        ({"files": 1}, "b", "more than the 1 files"),
        ({"file": 100}, "b", "more than the 100 that are allowed"),
        ({"download": 100}, "b", "Its download has"),
        ({}, ".wh.b", "The image has no /release/.wh.b"),
    ],
)
def test_release_that_hosts_would_refuse_is_not_published(tmp_path, capsys, monkeypatch, limit, name, problem):
    monkeypatch.setattr(acceptance, "HOST_LIMITS", Limits(**limit))
    put(tmp_path / "a/run", PROGRAM).chmod(0o755)
    put(tmp_path / "a" / name, "x" * 101)
    assert build(tmp_path, tmp_path / "a") == 1
    assert problem in capsys.readouterr().err
    assert not list((tmp_path / "layout").glob("blobs/*/*"))


def test_application_is_staged_with_its_symlinks_and_private_modes(tmp_path):
    release = tmp_path / "a"
    put(release / "run", PROGRAM).chmod(0o755)
    put(release / "lib.key").chmod(0o600)
    lay_files(release, {"lib/tool.js": "", "node_modules/.bin/tool": "-> ../../lib/tool.js", "venv/pyvenv.cfg": ""})
    lay_files(release, {"venv/lib/a.py": "", "venv/lib64": "-> lib", "venv/bin/python": "-> /opt/absent/python3"})
    assert build(tmp_path, release) == 0
    layout = staging_host(tmp_path, "/opt/a/run", directory="/opt/a").layout
    staged = layout.staged_directory("v2.90")
    assert digest_of_tree(staged) == digest_of_tree(release)
    assert (staged / "lib.key").stat().st_mode & 0o777 == 0o600
    assert stager.load_extracted(layout, "v2.90")


def test_files_that_the_target_leaves_out_are_named_and_fail_a_release_that_changes_nothing_else(tmp_path):
    put(tmp_path / "a/node_exporter", PROGRAM).chmod(0o755)
    lay_files(tmp_path / "a", {"lib/code.js": "new", "README.md": "", "LICENSE": ""})
    assert build(tmp_path, tmp_path / "a") == 0
    host = staging_host(tmp_path)
    put(host.layout.executable, "the old program")
    assert stager.check_left_out(host, "v2.90") == RemarkCode.LEFT_OUT.of(["lib/code.js"])
    put(host.layout.executable, PROGRAM)
    host.installed_or_none = lambda: "v2.80"
    with pytest.raises(RejectedError, match=r"changes nothing that this target installs.*lib/code.js; set .*directory"):
        stager.check_left_out(host, "v2.90")
    assert stager.check_left_out(staging_host(tmp_path, directory="/opt/a"), "v2.90") is None


def test_preset_takes_its_program_from_an_archive(tmp_path, capsys):
    put(tmp_path / "node/bin/kubelet", "#!/bin/sh\necho v1.34.3\n")
    put(tmp_path / "node/bin/other", PROGRAM)
    archive = shutil.make_archive(str(tmp_path / "a"), "gztar", tmp_path, "node")
    assert build(tmp_path, archive, target="kubelet", version="v1.34.3") == 0
    assert "with /usr/local/bin/kubelet." in capsys.readouterr().err


@pytest.mark.parametrize(
    ("members", "problem"),
    [
        ({"../file": ""}, "leads out of it"),
        ({"link": "OUTSIDE", "link/file": ""}, "cannot be read"),
        ({"link": "OUTSIDE", "file": ""}, "is not in the release"),
        ({"README": ""}, "has no Linux program"),
    ],
)
def test_archive_reaches_nothing_outside_itself(tmp_path, capsys, members, problem):
    with tarfile.open(tmp_path / "a.tar", "w") as archive:
        for name, link in members.items():
            member = tarfile.TarInfo(name)
            member.type, member.linkname = (tarfile.SYMTYPE, str(tmp_path)) if link else (tarfile.REGTYPE, "")
            archive.addfile(member)
    assert build(tmp_path, tmp_path / "a.tar") == 1
    assert problem in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["a.tar"]


def test_wrong_version_or_name_gets_advice(tmp_path, capsys):
    program, silent = put(tmp_path / "a", PROGRAM), put(tmp_path / "run.sh", "sleep 1")
    for arguments, stated, code, text in (
        ([program], {"version": "2.9"}, 1, "reports the version v2.90, not v2.9."),
        ([program], {"target": "edgecore"}, 2, "is not a version"),
        ([program], {"target": "node_exporter"}, 2, "write one like node-exporter"),
        ([silent], {}, 1, "pass --unversioned"),
        ([silent, "--unversioned"], {}, 0, "`versionArgs: []`"),
    ):
        assert build(tmp_path, *arguments, **stated) == code
        assert text in capsys.readouterr().err


def test_programs_of_a_project_are_not_advised_as_companions(tmp_path, capsys):
    put(tmp_path / "shop/package.json", '{"version": "2.90"}')
    for name in ("index.js", "bin/start", "node_modules/acorn/bin/acorn"):
        put(tmp_path / "shop" / name, "#!/bin/sh\n")
    assert build(tmp_path, tmp_path / "shop") == 0
    advice = capsys.readouterr().err
    assert "A target with `directory` or `link` installs the whole release" in advice
    assert "acorn" not in advice
    assert "/usr/local/bin" not in advice


@pytest.mark.parametrize("setting", ["directory", "link"])
def test_empty_directories_of_an_archive_are_staged(tmp_path, setting):
    put(tmp_path / "a/run", PROGRAM).chmod(0o755)
    (tmp_path / "a/var/spool").mkdir(parents=True)
    assert build(tmp_path, shutil.make_archive(str(tmp_path / "a"), "gztar", tmp_path, "a")) == 0
    layout = staging_host(tmp_path, "/opt/a/run", **{setting: "/opt/a"}).layout
    assert (layout.started("v2.90").parent / "var/spool").is_dir()
    assert stager.load_extracted(layout, "v2.90")


@pytest.mark.parametrize(
    "start", ["#!/build/bin/python3", "#!/bin/sh\n'''exec' \"/my build/bin/python3\" \"$0\" \"$@\"\n' '''"]
)
def test_program_may_be_the_launcher_of_an_environment_that_was_built_elsewhere(tmp_path, start):
    environment = {"pyvenv.cfg": "", "bin/python3": "-> /bin/sh"}
    lay_files(tmp_path / "a", environment | {"bin/run": f"{start}\necho 2.90\n", "a.py": ""})
    assert build(tmp_path, tmp_path / "a") == 0
    with mock.patch.object(stager, "check_program"):  # Only a real host can run it at its installed path.
        layout = staging_host(tmp_path, "/opt/a/bin/run", directory="/opt/a").layout
    assert layout.started("v2.90").read_text() == f"#!{layout.directory}/bin/python3\necho 2.90\n"
    listed = staged_contents(layout.staged_directory("v2.90"))
    assert stager.load_extracted(layout, "v2.90").program == listed["bin/run"]


@pytest.mark.parametrize("settings", [{"link": "/opt/a"}, {"companions": ("/opt/a/lib",)}])
def test_symlink_to_a_file_of_the_same_tree_stays_a_symlink(tmp_path, settings):
    put(tmp_path / "a/run", PROGRAM).chmod(0o755)
    lay_files(tmp_path / "a", {"lib/p/tool.js": "", "lib/.bin/tool": "-> ../p/tool.js", "lib/up": "-> ../run"})
    (tmp_path / "host/opt/a/lib").mkdir(parents=True)
    assert build(tmp_path, tmp_path / "a") == 0
    [staged] = staging_host(tmp_path, "/opt/a/run", **settings).layout.upgrade("v2.90").rglob("lib")
    assert (staged / ".bin/tool").resolve() == staged / "p/tool.js"
    assert ((staged / "up").is_symlink(), (staged / "up").read_text()) == ("link" in settings, PROGRAM)


def test_launcher_is_not_asked_with_the_packages_of_this_machine(tmp_path, capsys):
    lay_files(tmp_path / "old", {"pyvenv.cfg": "", "bin/python": "-> /bin/sh"})
    put(tmp_path / "a/bin/node_exporter", f"#!{tmp_path}/old/bin/python\necho 2.80\n").chmod(0o755)
    put(tmp_path / "a/site-packages/exporter.py", "VERSION = '2.90'")
    assert build(tmp_path, tmp_path / "a") == 0
    assert f"would load the packages of {tmp_path}/old" in capsys.readouterr().err
    assert build(tmp_path, tmp_path / "a", version="2.80.1") == 1


@pytest.mark.parametrize("is_bare", [True, False])
def test_archive_of_npm_without_its_dependencies_gets_a_warning_with_the_recipe(tmp_path, capsys, is_bare):
    lay_files(tmp_path, npm_package("package", "2.90", "core"))
    if not is_bare:
        lay_files(tmp_path, npm_package("package/node_modules/core", "1"))
    archive = shutil.make_archive(str(tmp_path / "a"), "gztar", tmp_path, "package")

    assert build(tmp_path, archive) == 0

    advice = capsys.readouterr().err
    assert ("Warning: The release lacks its dependencies core" in advice) == is_bare
    assert (f"npm install --global --prefix build {archive}" in advice) == is_bare


def test_wheel_gets_the_recipe(tmp_path, capsys):
    lay_files(tmp_path / "unpacked", pip_package(".", "station", "2.90", "core"))
    wheel = shutil.move(shutil.make_archive(str(tmp_path / "a"), "zip", tmp_path / "unpacked"), tmp_path / "a.whl")

    assert build(tmp_path, wheel) == 1
    assert f"build/bin/pip install --no-compile {wheel}" in capsys.readouterr().err
    assert build(tmp_path, tmp_path / "unpacked") == 0
    assert "build/bin/pip install --no-compile station==2.90" in capsys.readouterr().err


@pytest.mark.parametrize("target", ["station", "weather"])
@pytest.mark.parametrize(("version", "code"), [("2.90", 0), ("1.70", 1)])
def test_version_of_an_environment_is_that_of_its_application(tmp_path, target, version, code):
    library = "lib/python3.11/site-packages"
    lay_files(tmp_path / "a", {"pyvenv.cfg": "", "bin/python3": "-> /bin/sh"})
    lay_files(tmp_path / "a", pip_package(library, "station", "2.90", "core") | pip_package(library, "core", "1.70"))

    assert build(tmp_path, tmp_path / "a", target=target, version=version) == code
