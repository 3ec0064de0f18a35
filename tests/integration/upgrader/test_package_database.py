"""What Beehive reads from this machine's dpkg, compared with what is known in another way."""

import re
import subprocess
from pathlib import Path

from modules.upgrader.host.system import package_database, shared_files
from modules.upgrader.kinds.packages.model import is_of_version


def test_every_installed_package_is_found_by_the_version_that_beehive_reads():
    versions = [package.version for package in package_database.installed_packages().values()]
    releases = {version: release for version in versions if (release := package_database.release_of(version))}
    assert len(releases) > 20
    assert [version for version, release in releases.items() if not is_of_version(version, release)] == []


def test_version_of_a_package_is_that_of_its_program():
    printed = subprocess.run(["dpkg", "--version"], check=True, capture_output=True, text=True).stdout
    assert package_database.installed_release("dpkg") == "v" + re.search(r"version (\S+)", printed)[1]
    assert package_database.installed_release("absent-package") is None


def test_packages_that_require_each_others_exact_version_are_tied():
    tied = package_database.tied_packages("e2fsprogs")
    assert tied[0] == "e2fsprogs"
    assert "libext2fs2" in tied
    assert "libc6" not in tied


def test_file_of_another_package_is_shared():
    assert package_database.owners_of(Path("/etc/dpkg/dpkg.cfg")) == ["dpkg"]
    assert "base-files" in package_database.owners_of(Path("/etc/default"))
    assert shared_files.why_shared(Path("/etc/dpkg/dpkg.cfg"), [], Path("/usr/bin/dpkg-query")) is None
    reason = shared_files.why_shared(Path("/etc/dpkg/dpkg.cfg"), [], Path("/usr/bin/tar"))
    assert reason == "it belongs to the package dpkg"
