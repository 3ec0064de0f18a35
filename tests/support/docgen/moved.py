"""Generate the pages at the addresses that released alerts, messages and files print. Each leads to today's page."""

import os
import re
from pathlib import PurePath

from tests import TOP
from tests.support.manual.docs import MOVED_TITLE

MOVED = {
    "beside-kubeedge.md": "install/beside-kubeedge.md",
    "cli.md": "run/cli.md",
    "commands.md": "reference/commands.md",
    "delivery.md": "tasks/delivery.md",
    "etcd.md": "run/etcd.md",
    "guides/lost-cluster.md": "run/lost-cluster.md",
    "guides/production.md": "install/production.md",
    "image-pulls.md": "tasks/image-pulls.md",
    "install.md": "install/install.md",
    "metrics.md": "reference/metrics.md",
    "nodeupgradejob.md": "reference/nodeupgradejob.md",
    "operations.md": "run/alerts.md",
    "reasons.md": "reference/reasons.md",
    "scaling.md": "tasks/scaling.md",
    "settings.md": "reference/settings.md",
    "targets.md": "tasks/targets.md",
}


def page(old: str, new: str) -> str:
    """Return the page for an old address. An alert's address ends with its name, so each alert keeps its heading."""
    text = (TOP / "docs" / new).read_text(encoding="utf-8")
    title = text.partition("\n")[0].removeprefix("# ")
    link = os.path.relpath(new, PurePath(old).parent)
    alerts = re.findall(r"^### (Beehive\w+)$", text, re.MULTILINE)
    sections = (f"\n### {alert}\n\nSee [its runbook]({link}#{alert.lower()}).\n" for alert in alerts)
    return "".join((f"{MOVED_TITLE}\nIt is now [{title}]({link}).\n", *sections))
