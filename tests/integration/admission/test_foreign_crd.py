"""KubeEdge's CRD is installed instead of Beehive's, on a real kube-apiserver."""

import time
from pathlib import Path
from typing import Any

import pytest

from beehive.api.crd.upgrade_job_crd import crd
from modules.clients.kube.client import MERGE_PATCH
from tests.support.fakes.edges import names
from tests.support.fleets.scripted_agents import JOBS, RolloutEnvironment
from tests.support.samples.kubeedge_jobs import kubeedges_crd
from tests.support.servers.apiserver import ApiServer

NODES = names(2)
EVENTS = "/api/v1/namespaces/default/events"


def has_crd_warning(field: RolloutEnvironment) -> bool:
    return b"beehive crd | kubectl apply" in field.server.request("GET", EVENTS).body


@pytest.mark.exhaustive
def test_job_reports_kubeedge_crd_and_continues_with_beehive_crd(own_apiserver: ApiServer, tmp_path: Path) -> None:
    """The API server would silently drop the fields that KubeEdge's CRD lacks, and respond with 200."""
    field = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    own_apiserver.apply(kubeedges_crd())
    cloud = field.add_cloud()
    try:
        cloud.start()
        cloud.wait_until_ready()
        with field.edges(work=0.2) as edges:
            field.apply_job("north", NODES, concurrency=2)
            field.wait(lambda: has_crd_warning(field), "it is said")
            time.sleep(5)  # allow several more attempts
            assert cloud.log.read_text().count("the API server rejected a write to job north") == 1
            assert not field.held_nodes()
            own_apiserver.apply(crd())
            assert field.wait_for_end("north")["phase"] == "Completed", "nobody had to touch the job"
            saw = edges.saw()
        assert saw.ran() == dict.fromkeys(NODES, 1)
    finally:
        field.end()


@pytest.mark.exhaustive
def test_job_stays_suspended_after_beehive_crd_is_restored(own_apiserver: ApiServer, tmp_path: Path) -> None:
    """Writing an object under a CRD that lacks some of its fields also deletes those fields from storage."""
    field = RolloutEnvironment(own_apiserver, tmp_path, NODES)
    cloud = field.add_cloud()

    def suspend(yes: bool) -> None:
        body = {"spec": {"suspend": yes}}
        assert own_apiserver.request("PATCH", f"{JOBS}/north", body, kind=MERGE_PATCH).status == 200

    def spec() -> Any:
        return field.job("north")["spec"]

    try:
        cloud.start()
        cloud.wait_until_ready()
        with field.edges(work=20) as edges:  # The CRD must be replaced before the node has finished.
            field.apply_job("north", NODES, onOffline="Wait")
            field.wait(lambda: field.status("north").get("inProgress") == 1, "a node is at work")
            suspend(True)
            own_apiserver.apply(kubeedges_crd())
            field.wait(lambda: "suspend" not in spec(), "KubeEdge's definition rules")
            field.wait(lambda: has_crd_warning(field), "the node's word could not be written")
            own_apiserver.apply(crd())
            field.wait(lambda: field.status("north").get("successful") == 1, "its word stands")
            time.sleep(3)  # long enough for the next node to be started
            assert (spec()["suspend"], spec()["onOffline"], field.status("north")["pending"]) == (True, "Wait", 1)
            suspend(False)
            assert field.wait_for_end("north")["successful"] == 2
            saw = edges.saw()
        assert saw.ran() == dict.fromkeys(NODES, 1)
    finally:
        field.end()
