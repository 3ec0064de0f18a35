"""The shipped example configurations are valid and cover both deployment modes."""

import pytest

from beehive.config import Source, load
from beehive.runtime import sections
from modules.etcdmanager.config import OWN_NAME, checked
from modules.registry import MODULES
from tests import TOP

EXAMPLES = TOP / "configs" / "examples" / "etcd"


@pytest.mark.parametrize("name", ["k3s", "cluster"])
@pytest.mark.parametrize("hints", [False, True])
def test_example_loads_with_and_without_commented_settings(name: str, hints: bool) -> None:
    text = (EXAMPLES / f"{name}.yaml").read_text(encoding="utf-8")
    if hints:
        text = "\n".join(
            line.replace("# ", "", 1) if line.startswith("  # ") and not line.endswith(":") and ": " in line else line
            for line in text.splitlines() if not line.startswith("  # Only")
        )  # fmt: skip
    settings = load(sections(MODULES), Source(f"{name}.yaml", text))
    etcd = checked(settings["etcdmanager"])
    assert etcd.endpoints
    assert bool(etcd.local_endpoint) == (not settings["informer"].leader_election)
    if hints:
        assert (etcd.observe_only, etcd.name_annotation == OWN_NAME) == (name == "cluster", name == "cluster")
        assert etcd.annotations.startswith("etcd.rke2") == (name == "k3s")


def test_all_examples_are_covered() -> None:
    assert {file.name for file in EXAMPLES.iterdir()} == {"k3s.yaml", "cluster.yaml"}
