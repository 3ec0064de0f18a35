"""Turns lists of files into the remarks of a result."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from beehive.api.objects.remarks.codes import Remark, RemarkCode
from beehive.text import some
from modules.upgrader.host.application.trees import Tree
from modules.upgrader.host.names import keadm_log
from modules.upgrader.host.pathset.model import shown

_MAX_LOGGED = 1000
ON_TREES = (
    RemarkCode.FOUND_KEPT,
    RemarkCode.KEPT_IN_DIRECTORY,
    RemarkCode.EDITS_KEPT,
    RemarkCode.EDITS_RESTORED,
    RemarkCode.KEPT_OUT,
    RemarkCode.PUT_BACK,
    RemarkCode.PERMISSIONS_LOST,
    RemarkCode.ONLY_IN_BACKUP,
    RemarkCode.FOUND_REPLACED,
    RemarkCode.EDITS_REPLACED,
    RemarkCode.NOT_AS_RELEASED,
    RemarkCode.DEPENDENCIES_REPLACED,
    RemarkCode.DEPENDENCIES_KEPT,
)
"""The remarks on a release's files, and on the user's files among them. A rollback replaces those of the upgrade."""


def describe(findings: Iterable[tuple[Tree, Mapping[RemarkCode, Sequence[str]]]], backup: str = "") -> list[Remark]:
    """Log and return a remark for each code that has paths in any tree. `backup` is the version that is restored."""
    names = defaultdict[RemarkCode, set[str]](set)
    for tree, groups in findings:
        for code, paths in groups.items():
            names[code].update(shown(tree.label(path)) for path in paths)
    remarks = []
    for code, group in names.items():
        if group:
            remark = code.of(sorted(group), backup if code is RemarkCode.ONLY_IN_BACKUP else "")
            keadm_log.info("%s", remark.limited(_MAX_LOGGED).text())
            remarks.append(remark)
    return remarks


def subject(tree: Tree, paths: Sequence[str]) -> str:
    """Name the first of the paths that a refusal concerns, and log all of them."""
    names = sorted(shown(tree.full(path)) for path in paths)
    keadm_log.info("refused because of: %s", some(names, limit=_MAX_LOGGED))
    return some(names, limit=1)
