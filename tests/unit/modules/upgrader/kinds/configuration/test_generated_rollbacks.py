"""Whatever a job may change can be rolled back. The hosts are those that `tests/e2e` tries with the real programs."""

import re

import pytest

from beehive.errors import RejectedError
from modules.upgrader.host.services.invocation import Invocation
from modules.upgrader.kinds.configuration import editing, schema, tree
from modules.upgrader.kinds.configuration.edgecore import EdgeCore
from modules.upgrader.kinds.configuration.effective import Sources
from modules.upgrader.kinds.configuration.kubelet import Kubelet
from tests.support.hosts.inside.settings_cases import EDGED, Case, text_of
from tests.support.tools.seeds import seeded, seeds


def generate(name, case, chance):
    """Return the program, and the content of the file that jobs edit."""
    texts, own = {"/main": case.file()}, "/main"
    if name == "kubelet" and chance.random() < 0.6:
        texts |= {"/earlier": case.file(0.25), "/own": "", "/later": case.file(0.25)}
        own = "/own"
    files = {path: tree.load(text.encode()) for path, text in texts.items()}
    if name == "edgecore":
        return EdgeCore(Sources(own=own, main=own, files=files, name=name, version="v1.23.1")), texts[own].encode()
    flags = Invocation(arguments=tuple(case.flags(0.2).split()))
    sources = Sources(own=own, main="/main", files=files, invocation=flags, name=name, version="v1.34.3")
    return Kubelet(sources), texts[own].encode()


def try_jobs(name, chance):
    """Run jobs between edits by hand, and roll each back at once and at the end. Return how many changed the file."""
    case, edits = Case(name, chance), []
    program, content = generate(name, case, chance)
    rules, prefix = editing.Rules(program=program, allowed=("*",)), EDGED if name == "edgecore" else ()
    for _ in range(4):
        if chance.random() < 0.2:
            content = case.file().encode()
        fields = {schema.show((*prefix, *keys)): text_of(value) for keys, value in case.job().items()}
        try:
            edit = editing.update(content, fields, rules)
        except RejectedError as error:
            assert re.search("outranks|applied later|remove it there|would use", error.reason)  # noqa: PT017
            continue
        assert editing.undo(edit.after, edit, rules).after == content
        content = edit.after
        edits.append(edit)
    for edit in chance.sample(edits, len(edits)):
        try:
            content = editing.undo(content, edit, rules).after
        except RejectedError as error:
            assert "after that job" in error.reason  # noqa: PT017
    return sum(edit.before != edit.after for edit in edits)


@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", ["kubelet", "edgecore"])
@pytest.mark.parametrize("hosts", [20, pytest.param(1000, marks=pytest.mark.exhaustive)])
def test_rollback_is_refused_only_if_a_field_has_changed_since(name, hosts):
    changes = 0
    for seed in seeds(hosts):
        with seeded(seed) as chance:
            changes += try_jobs(name, chance)
    assert changes
