"""A launcher may pass `--version` to its interpreter, whose answer is not the application's version."""

import pytest

from beehive.errors import RejectedError
from modules.upgrader.config import Config, Target
from modules.upgrader.host.host import Host
from tests.support.upgrader.broker import put


def installed_version(root, printed, runs_from):
    """Return the version of a launcher that prints this, and whose process is a program that prints v20.1.0."""
    put(root / "opt/start", f"#!/bin/sh\necho {printed}\n").chmod(0o755)
    put(root / "opt" / runs_from, "#!/bin/sh\necho v20.1.0\n").chmod(0o755)
    target = Target(name="a", service="a", executable="/opt/start", format="any", runs_from=(f"/opt/{runs_from}",))
    return Host(Config(root=str(root), service_manager="process", target=target)).installed()


def test_version_of_the_interpreter_is_refused(tmp_path):
    with pytest.raises(RejectedError, match="start --version prints the version of its interpreter"):
        installed_version(tmp_path, "v20.1.0", "node")


def test_own_version_of_a_launcher_counts(tmp_path):
    assert installed_version(tmp_path, "v4.1.0", "node") == "v4.1.0"


def test_launcher_of_a_binary_has_the_version_of_that_binary(tmp_path):
    assert installed_version(tmp_path, "v20.1.0", "broker") == "v20.1.0"
