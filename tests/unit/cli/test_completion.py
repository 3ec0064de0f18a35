"""Tab completion for kubectl through `kubectl_complete-nuj`. The last line is Cobra's "no files" directive."""

import pytest

from beehive_cli.kubectl_completion import kubectl


@pytest.mark.parametrize(
    ("name", "words", "offered"),
    [
        ("kubectl_complete-nuj", ["desc"], ["describe"]),
        ("kubectl_complete-nuj", ["list", "-o", "js"], ["json"]),
        ("kubectl_complete-beehive", ["job", "ab"], ["abort"]),
        ("kubectl_complete-beehive", ["jo"], ["job"]),
        ("kubectl_complete-beehive", ["nothing-begins-so"], []),
    ],
)
def test_completions_match_typed_prefix(
    name: str, words: list[str], offered: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert kubectl(name, words) == 0
    *found, last = capsys.readouterr().out.splitlines()
    assert [line.split("\t")[0] for line in found] == offered
    assert last == ":4"
    assert all(line.partition("\t")[2] for line in found if offered != ["json"]), "and says what it does"


def test_empty_input_offers_all_commands(capsys: pytest.CaptureFixture[str]) -> None:
    kubectl("kubectl_complete-nuj", [])
    found = {line.split("\t")[0] for line in capsys.readouterr().out.splitlines()}
    assert {"create", "watch", "describe", ":4"} <= found
