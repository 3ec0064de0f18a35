"""Turns lists of files into the remarks of a result."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from beehive.text import some
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.model import shown

_MAX_LOGGED = 1000


def describe(findings: Iterable[tuple[Tree, Mapping[str, Sequence[str]]]]) -> list[str]:
    """Return a remark for each prefix that has paths in any tree. It names a few, and the log has the others."""
    names = defaultdict[str, set[str]](set)
    for tree, groups in findings:
        for prefix, paths in groups.items():
            names[prefix].update(shown(tree.label(path)) for path in paths)
    remarks = []
    for prefix, group in names.items():
        if group:
            keadm_log.info("%s%s", prefix, some(sorted(group), limit=_MAX_LOGGED))
            remarks.append(prefix + some(sorted(group)))
    return remarks


def subject(tree: Tree, paths: Sequence[str]) -> str:
    """Name the first of the paths that a refusal concerns, and log all of them."""
    names = sorted(shown(tree.full(path)) for path in paths)
    keadm_log.info("refused because of: %s", some(names, limit=_MAX_LOGGED))
    return some(names, limit=1)
