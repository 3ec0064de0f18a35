"""Manifests of NodeRollouts, valid and invalid."""

from typing import Any

import msgspec

from beehive.api.objects.noderollout import API_VERSION, KIND, PLURAL, NodeRollout
from tests import TOP
from tests.support.fakes.jobs import NEW

ROLLOUTS = f"/apis/{API_VERSION}/{PLURAL}"
CRD = TOP / "configs/crd/noderollouts.yaml"
ALL = {"name": "all"}
REST = {"name": "rest"}
CANARY = {"name": "canary", "selector": {"matchLabels": {"canary": "true"}}}


def manifest(name: str = "north", *, stages: Any = (ALL,), **spec: Any) -> dict[str, Any]:
    """Return a rollout that has only the stages and soaks which the test asks for, and writes that out."""
    explicit = [{"soakSeconds": 0, **stage} for stage in stages[:-1]]
    return plain_manifest(name, stages=[*explicit, *stages[-1:]], **spec)


def plain_manifest(name: str = "north", *, template: dict[str, Any] | None = None, **spec: Any) -> dict[str, Any]:
    """Return a rollout of the new version to all edge nodes. What is not given has the product's default."""
    whole = {"selector": {}, "template": {"version": NEW, **(template or {})}, **spec}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": whole}


def decoded(item: Any) -> NodeRollout:
    return msgspec.convert(item, NodeRollout)


def _first(**stage: Any) -> dict[str, Any]:
    return manifest(stages=[{"name": "canary", "size": 1, **stage}, REST])


def _window(**window: Any) -> dict[str, Any]:
    return manifest(template={"windows": [{"start": "22:00", "end": "04:00", **window}]})


INVALID: dict[str, tuple[dict[str, Any], str, str, bool]] = {
    "version": (manifest(template={"version": "latest"}), "spec.template.version", "like v1.23.", True),
    "image": (manifest(template={"image": "A B"}), "spec.template.image", "kubeedge/installation-package", True),
    "tolerance": (manifest(template={"failureTolerate": "2"}), "spec.template.failureTolerate", "10%", True),
    "window": (_window(start="25:00"), "spec.template.windows[0].start", "22:00", True),
    "zone": (_window(timeZone="Mars/Olympus"), "spec.template.windows[0].timeZone", "Europe/Berlin", False),
    "follow without a source": (manifest(follow={}), "spec.follow", "k3s/v1.33", False),
    "follow a URL": (manifest(follow={"channel": "https://example.org/a"}), "spec.follow.channel", "k3s/v1.33", False),
    "follow a pattern": (manifest(follow={"tags": "release-*"}), "spec.follow.tags", ">=2.1.0 <3.0.0", False),
    "follow with digests": (
        manifest(follow={"tags": ">=1.0.0"}, template={"imageDigestGatter": {"amd64": "sha256:" + "a" * 64}}),
        "spec.follow", "registryAPI", False,
    ),
    "via a word": (manifest(via=["latest"]), "spec.via[0]", "like v1.23.", False),
    "via downwards": (manifest(via=[NEW], template={"allowDowngrade": True}), "spec.via", "allowDowngrade", False),
    "size zero": (_first(size=0), "spec.stages[0].size", '"5%"', True),
    "size zero percent": (_first(size="0.0%"), "spec.stages[0].size", '"5%"', False),
    "size above all": (_first(size="101%"), "spec.stages[0].size", '"5%"', False),
    "size in words": (_first(size="half"), "spec.stages[0].size", '"5%"', True),
    "no size": (manifest(stages=[{"name": "a"}, REST]), "spec.stages[0]", '"5%"', False),
    "empty stage selector": (
        manifest(stages=[{"name": "a", "selector": {"matchLabels": {}}}, REST]),
        "spec.stages", "a size such as 3", True,
    ),
    "falling percentages": (
        manifest(stages=[{"name": "a", "size": "20%"}, {"name": "b", "size": "5%"}, REST]),
        "spec.stages[1].size", '"25%"', False,
    ),
    "limited last stage": (manifest(stages=[CANARY]), "spec.stages[0].selector", "{name: rest}", False),
    "stage name": (_first(name="Canary!"), "spec.stages[0].name", "such as canary", True),
    "reserved stage name": (_first(name="catch-up"), "spec.stages[0].name", "like rest", True),
    "repeated stage name": (_first(name="rest"), "spec.stages", "wave-2", True),
    "stage selector": (_first(selector={"matchLabels": {"a b": ""}}), "spec.stages[0].selector", "label key", False),
    "selector": (manifest(selector={"matchLabels": {"a": "?"}}), "spec.selector.matchLabels", "label value", False),
    "blank query": (_first(checks=[{"name": "a", "query": " "}]), "spec.stages[0].checks[0].query", "ALERTS", False),
    "approval": (_first(approval="manual"), "spec.stages[0].approval", "Manual", True),
    "onFailure": (manifest(onFailure="Rollback"), "spec.onFailure", "RollBack", True),
    "long name": (manifest("n" * 64), "", "at most 63", True),
}  # fmt: skip
"""Each case's manifest, the field and the advice in its error, and whether the schema alone refuses it."""
