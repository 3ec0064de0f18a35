"""What needs a person, as the page shows it."""

from beehive.api import noderebootpolicy, noderollout
from beehive.api.attention import Objects
from beehive.api.attention.model import ETCD, NODE
from beehive.api.kinds import reference
from beehive.text import as_sentence
from beehive_cli.console.fleet import AttentionItem, list_attention
from beehive_cli.ui.cluster import Snapshot
from modules.etcdmanager.publish.concerns import state_of

_VIEWS = {NODE: "nodes", ETCD: "etcd", noderollout.KIND: "rollouts", noderebootpolicy.KIND: "policies"}


def list_items(snapshot: Snapshot, now: float) -> list[dict[str, str | None]]:
    """Return everything that needs a person, the most urgent first."""
    objects = Objects(
        nodes=snapshot.nodes,
        jobs=list(snapshot.all_jobs().values()),
        rollouts=list(snapshot.rollouts.values()),
        policies=list(snapshot.policies.values()),
        etcd=state_of(None if isinstance(snapshot.etcd, str) else snapshot.etcd, snapshot.etcd_turn),
    )
    knows_nodes = "Nodes" not in snapshot.loading and "Nodes" not in snapshot.unreadable
    references = {(job.kind, job.metadata.name): reference(job) for job in objects.jobs}
    items = list_attention(objects, now, knows_nodes=knows_nodes)
    return [as_shown(item, references.get((item["kind"], item["name"]))) for item in items]


def items_of(items: list[dict[str, str | None]], view: str, name: str) -> list[dict[str, str | None]]:
    return [item for item in items if (item["view"], item["name"]) == (view, name)]


def as_shown(item: AttentionItem, job_reference: str | None = None) -> dict[str, str | None]:
    story = f"It {item['summary']}: {item['cause']}"
    return {
        "view": _VIEWS.get(item["kind"], "jobs"),
        "name": job_reference or item["name"],
        "state": item["state"],
        "severity": item["severity"],
        "since": item["since"],
        "text": f"{as_sentence(story)} {as_sentence(item['remedy'])}".rstrip(),
        "command": item["command"],
    }
