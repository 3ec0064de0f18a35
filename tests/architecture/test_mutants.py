"""Keep the mutant list current: each line still exists, each mutation compiles, and each test file exists."""

from pathlib import Path

import pytest

from tests.architecture import mutants
from tests.architecture.mutants import Mutant, lines_of, load, mutated
from tests.support.source_tree import TOP

ALL = load()
GUARANTEES = (
    "complete version", "reliable reports", "one upgrade per node", "concurrency limit", "failure budget",
    "reason codes", "cordon restored", "persist before dispatch", "node identity", "input validation",
    "error isolation",
)  # fmt: skip


def test_core_has_enough_mutants_and_names_are_unique() -> None:
    assert sum(mutant.file.startswith("beehive/") for mutant in ALL) >= 15
    assert len({mutant.name for mutant in ALL}) == len(ALL)


@pytest.mark.parametrize("guarantee", GUARANTEES)
def test_each_guarantee_has_a_mutant(guarantee: str) -> None:
    assert any(mutant.why.startswith(f"{guarantee}: ") for mutant in ALL)


@pytest.mark.parametrize("mutant", ALL, ids=lambda mutant: mutant.name)
def test_mutant_still_applies(mutant: Mutant) -> None:
    text = (TOP / mutant.file).read_text(encoding="utf-8")
    assert len(lines_of(mutant, text)) == 1
    assert mutant.old != mutant.new
    if mutant.file.endswith(".py"):
        compile(mutated(mutant, text), mutant.file, "exec")
    assert mutant.tests
    for test in mutant.tests:
        assert (TOP / test.partition("::")[0]).exists()


SOURCE = "def f():\n    return 1\n\n\ndef g():\n    return 2\n"
TEST = "from one import f\n\n\ndef test_f():\n    assert f() == 1\n"


def fault(old: str, new: str, tests: str = "test_one.py") -> Mutant:
    return Mutant("it is right", "one.py", old, new, (tests,))


def test_missing_or_duplicate_line_is_rejected() -> None:
    assert mutated(fault("return 1", "return 3"), SOURCE) == SOURCE.replace("return 1", "return 3")
    for old, times in (("return 5", 0), ("return 1", 2)):
        with pytest.raises(ValueError, match=f"occurs {times} times"):
            mutated(fault(old, "pass"), SOURCE.replace("2", "1"))


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutant", "result"),
    [
        (fault("return 1", "return 3"), "red"),
        (fault("return 2", "return 3"), "green"),
        (fault("return 1", "return (", "test_one.py"), "pytest ended with 2"),
    ],
)
def test_only_test_failure_counts_and_file_is_restored(
    tmp_path: Path, mutant: Mutant, result: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # for a faster start
    (tmp_path / "one.py").write_text(SOURCE)
    (tmp_path / "test_one.py").write_text(TEST)
    assert mutants.run_mutant(mutant, tmp_path).startswith(result)
    assert (tmp_path / "one.py").read_text() == SOURCE
