"""The verbs of kubectl and Argo Rollouts either run our command or name it."""

import pytest

from beehive_cli.root import run


@pytest.mark.parametrize(
    ("typed", "help_text"),
    [
        ("rollout status --help", "Watch a rollout until it ends"),
        ("rollout pause --help", "Pause a rollout"),
        ("job pause --help", "Pause a job"),
        ("help job", "Usage: beehive job [OPTIONS] COMMAND"),
        ("job help", "Usage: beehive job [OPTIONS] COMMAND"),
        ("help job create", "Usage: beehive job create"),
        ("help", "Usage: beehive [OPTIONS]"),
    ],
)
def test_verb_with_the_same_meaning_works(capsys, typed, help_text):
    assert run(typed.split()) == 0
    assert help_text in capsys.readouterr().out


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("rollout abort north", "beehive rollout undo NAME"),
        ("rollout history north", "beehive rollout describe NAME --all"),
        ("job history north", "beehive job logs NAME"),
        ("token list -l a=b", "have no labels"),
    ],
)
def test_other_verb_names_our_command(capsys, typed, advice):
    assert run(typed.split()) == 2
    assert advice in capsys.readouterr().err
