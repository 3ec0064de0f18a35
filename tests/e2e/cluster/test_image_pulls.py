"""docs/tasks/image-pulls.md, typed word for word, with a real kubelet."""

import pytest

from tests.support.cluster.pulls import pull_private_image_and_run_it

pytestmark = [pytest.mark.timeout(1800), pytest.mark.usefixtures("containers")]


def test_pod_starts_from_a_private_image_while_its_registry_is_off(cluster, workstation, record_property):
    record_property("transcript", pull_private_image_and_run_it(cluster, workstation, cluster.nodes["edge-7"]))
