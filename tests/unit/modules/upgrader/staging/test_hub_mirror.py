"""A host asks the hub after its own mirrors and before the registry, for as long as the hub announces a mirror."""

import time

from msgspec.structs import replace

from beehive.messages.uplink import HubMirror
from modules.upgrader.config import Config, Images, Mirror
from modules.upgrader.staging import hub_mirror, stager

MIRROR = HubMirror(addresses=("hub:10002",), ca_files=("/pki/ca.crt",), certificate="/pki/node.pem")


def sources(config, **images):
    request = stager.image_request("registry.example/kubelet", "v1.34.3", None)
    return stager.sources_of(replace(config, images=Images(**images)), request)


def test_hub_is_a_source_while_it_announces_a_mirror(tmp_path):
    config, site = Config(root=str(tmp_path)), (Mirror(host="site"),)
    hub_mirror.remember(config, MIRROR)
    for containerd in (True, False):
        assert [one.host for one in sources(config, mirrors=site, containerd=containerd)] == ["site", "hub:10002", ""]
        assert [one.host for one in sources(config, registry=False, containerd=containerd)] == ["hub:10002"]
    assert sources(config)[0].namespace == "registry.example"
    assert [one.host for one in sources(config, hub=False)] == [""]
    hub_mirror.remember(config, None)
    assert [one.host for one in sources(config)] == [""]


def test_dates_are_ignored_only_while_the_clock_is_before_the_nodes_certificate(tmp_path):
    config = Config(root=str(tmp_path))
    for valid_from, checked in ((time.time() - 3600, True), (time.time() + 3600, False)):
        hub_mirror.remember(config, replace(MIRROR, valid_from=valid_from))
        assert sources(config)[0].tls.check_dates is checked
