"""Every frame and HTTP body of the wire protocol, written and read by whichever source runs this file.

`python -m tests.compat.frames FILE` prints what this source reads from the frames in the JSON file.
"""

import json
import sys
from pathlib import Path
from typing import Any

import msgspec

from beehive.messages import tasks, wire
from beehive.messages.tasks import CancelTask, StartTask, TaskReport, TaskSpec
from tests.compat.internals import internal
from tests.compat.released import source_is_at_least

ActionResult = internal("beehive.api.nodeupgradejob:ActionResult")
LeaseRequest = internal("beehive.messages.tasks:Hello")
ReportAck = internal("beehive.messages.tasks:ReportSeen")
upgrade_result = internal("beehive.messages.wire:verdict")

NOW = 1_790_000_000.25
UID = "6b1f2c34-0000-4000-8000-000000000000"


def written() -> dict[str, str]:
    """Name -> frame. A name begins with its direction: `up` to the cloud, `down` to the edge, or `post` for HTTP."""
    attempt: dict[str, Any] = {"job": "north", "uid": UID, "attempt": 2}
    spec = TaskSpec(
        version="v1.23.0", image="registry.example.org/package", digests={"amd64": "sha256:" + "a" * 64},
        check_items=("cpu", "mem", "disk"), require_confirmation=True, allow_downgrade=True,
        upgrade_tool="image-keadm", timeout_seconds=600,
    )  # fmt: skip
    start = StartTask(**attempt, spec=spec, lease_seconds=540.5)
    minimal = StartTask(**attempt, spec=TaskSpec(version="v1.23.0", image="kubeedge/package"), lease_seconds=1.0)
    failed = ActionResult(action="Upgrade", status="False", reason="it <crashed> & é", time="2026-09-21T14:13:20Z")
    results = (failed, ActionResult(action="RollBack", status="True", time="2026-09-21T14:13:21Z"))
    final = TaskReport(
        **attempt, revision=5, action="RollBack", results=results, final=True, code="RolledBack", reason=failed.reason,
        from_version="v1.22.0", to_version="v1.22.0",
    )  # fmt: skip
    waiting = TaskReport(
        **attempt, revision=2, action="WaitingConfirmation", code="WaitingConfirmation", wait_seconds=3600.0
    )
    stamp = ("message-1", NOW)
    to = ("edge-1", *stamp)
    asked = wire.from_edge(wire.keepalive("message-0", NOW))
    frames = {
        "down-start": wire.to_edge(start, *to),
        "down-start-minimal": wire.to_edge(minimal, *to),
        "down-start-kubeedge": wire.to_legacy_edge(start, *to),
        "down-cancel": wire.to_edge(CancelTask(**attempt, reason="aborted"), *to),
        "down-report-seen": wire.to_edge(ReportAck(**attempt, revision=5, lease_seconds=30.0), *to, "message-0"),
        "down-ca-changed": wire.ca_changed("b" * 64, *stamp),
        "down-error": wire.answer(asked, wire.ERROR, "not known here", *stamp),
        "up-report-final": wire.to_cloud(final, *to),
        "up-report-waiting": wire.to_cloud(waiting, *to),
        "up-report-kubeedge": wire.to_legacy_cloud(final, failed, *to),
        "up-hello": wire.to_cloud(LeaseRequest(**attempt, action="Upgrade"), *to),
        "up-keepalive": wire.keepalive(*stamp),
        "up-response": wire.answer(asked, wire.RESPONSE, "ack", *stamp),
        "up-other-task": wire.legacy_status(
            "operations.kubeedge.io/v1alpha2/imageprepulljob/pull/nodes/edge-1", "Check", "not supported", *stamp
        ),
    }
    verdict = {"UpgradeID": "north", "HistoryID": f"{UID}.2", "NodeName": "edge-1", "FromVersion": "v1.22.0",
               "ToVersion": "v1.23.0", "Reason": "it crashed"}  # fmt: skip
    for status in ("upgrade_success", "upgrade_failed_rollback_success", "upgrade_failed_rollback_failed"):
        frames[f"post-{status}"] = json.dumps({**verdict, "Status": status}).encode()
    if source_is_at_least("0.2.0"):
        frames |= _added_in_0_2(attempt, spec, final, to)
    if source_is_at_least("0.3.0"):
        frames |= _added_in_0_3(attempt, spec, final, to)
    return {name: frame.decode() for name, frame in frames.items()}


def _added_in_0_2(attempt: dict[str, Any], spec: TaskSpec, final: TaskReport, to: tuple[Any, ...]) -> dict[str, bytes]:
    Inventory = internal("beehive.api.inventory:Inventory")  # noqa: N806
    TargetInfo = internal("beehive.api.inventory:TargetInfo")  # noqa: N806

    named, job = msgspec.structs.replace(spec, target="kubelet"), {"job": "north", "uid": UID}
    back = msgspec.structs.replace(named, rollback=True)
    unhealthy = tasks.RollBackTask(**attempt, revision=5, spec=named, from_version="v1.22.0", reason="not Ready")
    inventory = Inventory(
        agent_version="v0.1.0", architecture="amd64", os="Debian GNU/Linux 12 (bookworm)", default_target="kubelet",
        capabilities=("rollback", "targets", "prefetch"), trusted_cas=("c" * 64,),
        certificate_ends="2027-09-21T14:13:20Z",
        targets=(
            TargetInfo(name="kubelet", version="v1.33.4", shown_by_node=True, kubernetes=True),
            TargetInfo(name="beehive", version="v0.1.0", agent=True),
        ),
    )  # fmt: skip
    return {
        "down-start-target": wire.to_edge(StartTask(**attempt, spec=named, lease_seconds=1.0), *to),
        "down-start-rollback": wire.to_edge(StartTask(**attempt, spec=back, lease_seconds=1.0), *to),
        "down-roll-back": wire.to_edge(unhealthy, *to),
        "down-prefetch": wire.to_edge(tasks.PrefetchTask(**job, spec=named), *to),
        "down-prefetch-stop": wire.to_edge(tasks.PrefetchTask(**job, spec=None), *to),
        "up-prefetch-report": wire.to_cloud(tasks.PrefetchReport(**job, result="Failed", reason="no space"), *to),
        "up-report-log": wire.to_cloud(msgspec.structs.replace(final, log=("panic: é", "exit 2")), *to),
        "up-inventory": wire.inventory_frame(inventory, *to[1:]),
    }


def _added_in_0_3(attempt: dict[str, Any], spec: TaskSpec, final: TaskReport, to: tuple[Any, ...]) -> dict[str, bytes]:
    Build = internal("beehive.api.nodeupgradejob:Build")  # noqa: N806
    ImageResult = internal("beehive.api.nodeupgradejob:ImageResult")  # noqa: N806
    ConfigUpdate = internal("beehive.api.work:ConfigUpdate")  # noqa: N806
    Pull = internal("beehive.api.work:Pull")  # noqa: N806
    Reboot = internal("beehive.api.work:Reboot")  # noqa: N806

    def start(**fields: Any) -> bytes:
        return wire.to_edge(StartTask(**attempt, spec=msgspec.structs.replace(spec, **fields), lease_seconds=1.0), *to)

    def report(**fields: Any) -> bytes:
        return wire.to_cloud(msgspec.structs.replace(final, **fields), *to)

    build = Build(architecture="amd64", program="sha256:" + "d" * 64, manifest="sha256:" + "e" * 64)
    pull = Pull(images=("nginx:1.27",), image_secrets="default/login", retry_times=2, pull_policy="Always", pin=True)
    update = ConfigUpdate(update_fields={"maxPods": "57"}, restores=UID)
    return {
        "down-start-build": start(needs_build=True, builds=(build,)),
        "down-start-pull": start(version="", image="", work=pull),
        "down-start-config-update": start(version="", image="", target="kubelet", work=update),
        "down-start-reboot": start(version="", image="", work=Reboot(if_required=True)),
        "up-report-build": report(target="kubelet", build=build),
        "up-report-pull": report(images=(ImageResult(image="nginx:1.27", status="True"),)),
        "up-report-config-update": report(changes=("maxPods: (not set) -> 57",)),
    }


def read(name: str, frame: str) -> Any:
    """What the receiver understands, as a JSON value."""
    if name.startswith("post"):
        return json.loads(msgspec.json.encode(upgrade_result(frame.encode(), NOW)))
    message = wire.from_edge(frame.encode(), "edge-1") if name.startswith("up") else wire.from_cloud(frame.encode())
    if name == "up-inventory":
        message = wire.inventory_in(message.body)
    return json.loads(msgspec.json.encode(message))


if __name__ == "__main__":
    given = json.loads(Path(sys.argv[1]).read_bytes())
    sys.stdout.write(json.dumps({name: read(name, frame) for name, frame in given.items()}))
