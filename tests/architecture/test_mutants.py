"""Keep the mutant list current: each line still exists, each mutation compiles, and each test file exists."""

from pathlib import Path

import pytest

from tests.architecture import mutants
from tests.architecture.mutants import Mutant, lines_of, load, mutated
from tests.support.runner import progress
from tests.support.tools.source_tree import TOP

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


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # for a faster start
    monkeypatch.setenv("PYTEST_PLUGINS", "pytest_timeout")
    (tmp_path / "one.py").write_text(SOURCE)
    (tmp_path / "test_one.py").write_text(TEST)
    return tmp_path


@pytest.mark.parametrize(
    ("mutant", "result"),
    [
        (fault("return 1", "return 3"), "detected"),
        (fault("return 2", "return 3"), "survived"),
        (fault("return 1", "return ("), "undecided: pytest ended with 2"),
    ],
)
def test_only_test_failure_counts_and_file_is_restored(project: Path, mutant: Mutant, result: str) -> None:
    assert mutants.run_mutant(mutant, project).startswith(result)
    assert (project / "one.py").read_text() == SOURCE


IN_A_CHILD = """import subprocess, sys
def test_child():
    subprocess.run([sys.executable, "-P", "-c", "import one; assert one.f() == 1"], check=True)
"""


def test_child_processes_import_the_mutated_copy(project):
    (project / "test_one.py").write_text(IN_A_CHILD)
    assert mutants.run_mutant(fault("return 1", "return 3"), project) == "detected"


ONCE = "import os, time\ndef test_busy():\n    if not os.path.exists('ran'):\n        os.mkdir('ran')\n        {}\n"


@pytest.mark.parametrize(
    ("tests", "mutant", "result"),
    [
        (ONCE.format("time.sleep(600)") + TEST, fault("return 2", "return 3"), "survived"),
        (ONCE.format("assert False") + TEST, fault("return 1", "return 3"), "detected"),
        (TEST, fault("return 1", "while True: pass"), "detected"),
        (TEST.replace("== 1", "== 5"), fault("return 1", "return 3"), "undecided: test_one.py::test_f fails even"),
    ],
    ids=["slow once", "fails once", "hangs", "always fails"],
)
@pytest.mark.exhaustive
def test_failure_counts_only_if_the_mutation_causes_it(project, monkeypatch, tests, mutant, result):
    monkeypatch.setattr(mutants, "HANG", 2.0)
    (project / "test_one.py").write_text(tests)
    assert mutants.run_mutant(mutant, project).startswith(result)


def test_second_run_repeats_only_what_was_not_detected(tmp_path, monkeypatch, capsys):
    outcomes, ran = {"caught": "detected", "missed": "survived"}, []
    monkeypatch.setattr(progress, "DIRECTORY", tmp_path)
    monkeypatch.setattr(progress, "source_digest", lambda: "unchanged")
    monkeypatch.setattr(mutants, "load", lambda: [Mutant(why, "one.py", "", "", ()) for why in outcomes])
    monkeypatch.setattr(mutants, "copy_to", lambda _: None)
    monkeypatch.setattr(mutants, "run_mutant", lambda mutant, _: ran.append(mutant.why) or outcomes[mutant.why])
    assert (mutants.main([]), mutants.main([])) == (1, 1)
    assert sorted(ran) == ["caught", "missed", "missed"]
    missed, total = capsys.readouterr().out.splitlines()[-2:]
    assert missed == "one.py: missed: survived"
    assert total.startswith("mutants: 1 of 2 detected (1 of them earlier), 0 not run, in ")


def test_missing_program_is_reported_before_a_mutant_that_needs_it_runs(tmp_path, monkeypatch, capsys):
    tests, ran = {"plain": "tests/unit/test_a.py", "real": "tests/integration/test_b.py::test_c"}, []
    monkeypatch.setattr(progress, "DIRECTORY", tmp_path)
    monkeypatch.setattr(progress, "source_digest", lambda: "unchanged")
    monkeypatch.setattr(mutants, "load", lambda: [Mutant(why, "one.py", "", "", (tests[why],)) for why in tests])
    monkeypatch.setattr(mutants, "copy_to", lambda _: None)
    monkeypatch.setattr(mutants, "run_mutant", lambda mutant, _: ran.append(mutant.why) or "detected")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("tests.support.runner.system.require_privileges", lambda: None)
    assert (mutants.main(["plain"]), mutants.main(["real"])) == (0, 1)
    assert ran == ["plain"]
    assert "containerd" in capsys.readouterr().out.partition("apt-get install")[2]
