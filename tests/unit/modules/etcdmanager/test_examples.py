"""The shipped example configurations are valid, and the presets of the distributions fill in the right settings."""

import pytest

from beehive.config import Source, load
from beehive.runtime.process import sections
from modules.etcdmanager.config import Config, effective
from modules.etcdmanager.distributions import DISTRIBUTIONS, OWN_NAME
from modules.registry import MODULES
from tests import TOP

EXAMPLES = TOP / "configs" / "examples" / "etcd"


def loaded(text):
    return load(sections(MODULES), Source("example.yaml", text))


@pytest.mark.parametrize("program", ["k3s", "rke2"])
def test_server_example_has_a_kubeconfig_and_avoids_the_agent(program):
    settings = loaded((EXAMPLES / "k3s.yaml").read_text().replace("k3s", program))
    assert settings["informer"].kubeconfig == f"/etc/rancher/{program}/{program}.yaml"
    etcd = effective(settings["etcdmanager"])
    assert etcd.ca_file == f"{DISTRIBUTIONS[program].certificates}/{DISTRIBUTIONS[program].ca}"
    assert (etcd.annotations, etcd.progress_key) == (f"etcd.{program}.cattle.io", f"{program}/etcd/learnerProgress")
    for agent in (loaded("{}"), loaded((TOP / "configs" / "edge.yaml").read_text())):
        assert settings["runtime"].admin.port != agent["runtime"].admin.port
        assert settings["runtime"].data != agent["runtime"].data


def test_cluster_example_fits_kubeadm():
    etcd = effective(loaded((EXAMPLES / "cluster.yaml").read_text())["etcdmanager"])
    assert etcd.node_selector == {"node-role.kubernetes.io/control-plane": ""}
    assert (etcd.name_annotation, etcd.promote_learners) == (OWN_NAME, False)


def test_explicit_settings_override_the_preset():
    given = {"node_selector": {"a": "b"}, "name_annotation": "example.org/member", "promote_learners": True}
    etcd = effective(Config(distribution="kubeadm", **given))
    assert {name: getattr(etcd, name) for name in given} == given


def test_all_examples_are_covered():
    assert {file.name for file in EXAMPLES.iterdir()} == {"k3s.yaml", "cluster.yaml"}
