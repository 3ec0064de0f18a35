"""The completion scripts parse and complete in their real shells."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.root

BIN = Path(sys.executable).parent
_AS_A_PERSON = r"""
zmodload zsh/zpty
zpty shell zsh -f -i
zpty -w shell "PATH=$PATH; fpath=($PWD \$fpath); autoload -Uz compinit; compinit -u -d $PWD/dump; print BEGIN; PS1="
zpty -r shell said '*BEGIN*BEGIN*'
zpty -w -n shell $'beehive job desc\t'
zpty -r shell said '*describe*'
print -r -- "${said[-8,-1]}"
zpty -d shell
"""
"""A script that presses TAB in a zsh pseudo-terminal and prints the completed line."""


def types(directory: Path, *words: str) -> str:
    environment = {"PATH": f"{BIN}:/usr/bin:/bin", "HOME": str(directory), "LANG": "C.UTF-8", "TERM": "dumb"}
    done = subprocess.run(
        words, cwd=directory, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60,
        check=False,
    )  # fmt: skip
    assert (done.returncode, done.stderr) == (0, ""), done
    return done.stdout


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    """A directory with both completion scripts, at the documented paths."""
    (tmp_path / "_beehive").write_text(types(tmp_path, "beehive", "completion", "zsh"))
    place = tmp_path / ".config/fish/completions/beehive.fish"
    place.parent.mkdir(parents=True)
    place.write_text(types(tmp_path, "beehive", "completion", "fish"))
    return tmp_path


@pytest.mark.parametrize(("shell", "script"), [("zsh", "_beehive"), ("fish", ".config/fish/completions/beehive.fish")])
def test_shell_parses_its_script(directory: Path, shell: str, script: str) -> None:
    types(directory, shell, "--no-exec", script) if shell == "fish" else types(directory, shell, "-n", script)


def test_fish_completes_with_descriptions(directory: Path) -> None:
    offered = dict(
        line.split("\t") for line in types(directory, "fish", "-c", "complete -C 'beehive job '").splitlines()
    )
    assert {"create", "describe", "watch", "abort"} <= offered.keys()
    assert offered["create"].startswith("Create a job")
    assert types(directory, "fish", "-c", "complete -C 'beehive job desc'").split("\t")[0] == "describe"
    assert types(directory, "fish", "-c", "complete -C 'beehive job list -o js'").strip() == "json"


def test_zsh_completes_partial_input(directory: Path) -> None:
    assert types(directory, "zsh", "-f", "-c", _AS_A_PERSON).strip() == "describe"
