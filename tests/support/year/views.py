"""Ask `status`, the page, the doctor and the chat about a simulated cluster."""

import asyncio
from types import SimpleNamespace

import msgspec

from beehive.api.nodes.stray_agents import decode_strays
from beehive.api.objects.kinds import UPGRADES
from beehive_cli.doctor.checks import unattended as doctor
from beehive_cli.doctor.findings import Check
from beehive_cli.status.cluster_state import CloudRecords
from beehive_cli.status.render import summarize
from beehive_cli.ui.cluster import Snapshot
from beehive_cli.ui.views.fleet import Fleet
from modules.clients.kube.responses import Reply
from modules.informer.config import Config
from modules.rules.attention import Objects

_GROUPS = {"RollbackFailed": "Broken", "Lost": "Broken"}


def _records(stored):
    return CloudRecords(strays=tuple(decode_strays(stored._config_map)))


def _read_status(cloud, stored):
    now = cloud.environment.now()
    objects = Objects(
        nodes=cloud.store.nodes, jobs=list(cloud.store.jobs.values()), rollouts=list(cloud.rollouts.values())
    )
    records = _records(stored)
    return summarize(msgspec.structs.replace(objects, strays=records.strays), records, now)


def ask_status(cloud, stored):
    """Return the kind, the name and the reason of each problem."""
    return {(item["kind"], item["name"], item["state"]) for item in _read_status(cloud, stored).attention}


async def find_lacking(problems, cloud, stored, alerts):
    """Return, by view, those of the problems that it does not show. `alerts` has the chat's open subjects."""
    page = _ask_page(cloud, stored)
    findings = await _ask_doctor(cloud, stored)
    lacking = {
        "the page": {problem for problem in problems if not _is_named(problem, page)},
        "the doctor": {problem for problem in problems if not _is_named(problem, findings)},
        "the chat": {problem for problem in problems if not _is_told(problem, alerts)},
    }
    return {view: missing for view, missing in lacking.items() if missing}


def _is_named(problem, texts):
    kind, name, _ = problem
    return any(("No agent" if kind == "Fleet" else name) in text for text in texts)


def _is_told(problem, alerts):
    kind, _, reason = problem
    if kind not in ("Node", "Agent"):
        return _is_named(problem, [title for subject, title in alerts.items() if subject.endswith(f"/{reason}")])
    return ("hosts" if _GROUPS.get(reason, reason) == "Broken" else f"hosts/{reason}") in alerts


def _ask_page(cloud, stored):
    snapshot = Snapshot(
        nodes=cloud.store.nodes, jobs=cloud.store.jobs, rollouts=cloud.rollouts, records=_records(stored)
    )
    items = Fleet()(snapshot, {}, cloud.environment.now())["attention"]
    return [f"{item['name'] if item['view'] else item['title']} {item['text']}" for item in items]


async def _ask_doctor(cloud, stored):
    collections = {"nodes": cloud.store.nodes, "noderollouts": cloud.rollouts, UPGRADES.plural: cloud.store.jobs}

    async def items(path, type_):
        objects = collections.get(path.rpartition("/")[2], {}).values()
        return [msgspec.json.decode(msgspec.json.encode(item), type=type_) for item in objects]

    def get(path):
        reply = Reply(200, msgspec.json.encode({"data": stored._config_map}))
        return asyncio.sleep(0, reply if path.endswith("/beehive-notifier") else Reply(404, b"{}"))

    cluster = SimpleNamespace(
        items=items, now=cloud.environment.now(), client=SimpleNamespace(get=get), settings={"informer": Config()}
    )
    return [finding.message for finding in await doctor.work(cluster, Check("work")) if finding.level == "warning"]
