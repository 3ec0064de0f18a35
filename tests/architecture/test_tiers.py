"""`make test` reports what it ran. A tier that cannot run fails with advice instead of being skipped."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import TOP, tiers
from tests.support.runner import durations, progress, selection, shards, system
from tests.tiers import CannotRunError, Target, Tier


def test_tier_directories_exist() -> None:
    root = TOP
    for tier in tiers.TIERS.values():
        assert all((root / directory).is_dir() for directory in tier.directories)


def test_every_test_directory_has_a_tier() -> None:
    directories = [TOP / directory for tier in tiers.TIERS.values() for directory in tier.directories]
    assert [path for path in (TOP / "tests").rglob("test_*.py") if not any(map(path.is_relative_to, directories))] == []


@pytest.mark.parametrize(
    ("results", "line", "good"),
    [
        (
            {"unit": "passed", "integration": "passed", "hosts": "passed"},
            "tiers: unit passed, integration passed, hosts passed; not run: none",
            True,
        ),
        ({"integration": "passed"}, "tiers: integration passed; not run: unit, hosts", True),
        (
            {"unit": "passed", "integration": "failed: pytest"},
            "tiers: unit passed, integration failed: pytest; not run: hosts",
            False,
        ),
        (
            {"unit": "nothing selected", "integration": "passed"},
            "tiers: unit nothing selected, integration passed; not run: hosts",
            True,
        ),
        ({"unit": "nothing selected"}, "tiers: unit nothing selected; not run: integration, hosts", False),
    ],
)
def test_summary_line_and_exit_code(results, line, good, monkeypatch):
    monkeypatch.setattr(tiers, "TIERS", {name: tiers.TIERS[name] for name in ("unit", "integration", "hosts")})
    assert tiers.summary(results) == line
    assert tiers.succeeded(results) is good


def test_kubeedge_tier_needs_its_binaries(monkeypatch):
    for name in ("KUBEEDGE_BIN", "KUBEEDGE_CRDS"):
        monkeypatch.delenv(name, raising=False)
    assert set(tiers.TIERS) - set(tiers.default_tiers()) == {"kubeedge"}
    line = tiers.summary(dict.fromkeys(tiers.default_tiers(), "passed"))
    assert line.endswith("not run: kubeedge (set KUBEEDGE_BIN and KUBEEDGE_CRDS)")
    monkeypatch.setenv("KUBEEDGE_BIN", "/programs")
    assert "kubeedge" in tiers.default_tiers()
    with pytest.raises(CannotRunError, match="the kubeedge tier needs KUBEEDGE_CRDS"):
        tiers.prepare({"kubeedge": tiers.TIERS["kubeedge"]}, Target.TEST_SYSTEM)


@pytest.fixture
def privileged(monkeypatch):
    """Let the targets that need root get past their check, for tiers that need neither root nor Go."""
    monkeypatch.setattr(system, "require_privileges", lambda: None)
    monkeypatch.setattr(tiers, "install_go", lambda: None)


def test_missing_program_names_its_package(monkeypatch, capsys, privileged):
    """The run ends before an earlier tier has spent any time."""
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    lacking = Tier((), programs={"sh": "dash", "no-such-program": "no-such-package"})
    monkeypatch.setattr(tiers, "TIERS", {"first": Tier(()), "second": lacking})
    monkeypatch.setattr(tiers, "run", lambda *_: pytest.fail("a tier ran"))
    assert tiers.main(["--target=test-system"]) == 1
    assert "need no-such-package: run `apt-get install no-such-package` as root" in capsys.readouterr().err


def test_hosts_tier_needs_root(monkeypatch, capsys):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert tiers.main(["--target=test-system", "hosts"]) == 1
    assert "mount disks and boot hosts: run them as root" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        tiers.main(["hosts"])
    assert "run make test-root TIERS=hosts" in capsys.readouterr().err


@pytest.mark.root
def test_root_that_may_not_mount_is_told_so():
    as_in_a_container = ("setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin")
    command = [
        *as_in_a_container,
        sys.executable,
        "-m",
        "tests.tiers",
        "--target=test-system",
        "hosts",
        "-k",
        "nothing_like_it",
    ]
    done = subprocess.run(command, cwd=TOP, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "cannot mount a file system (unshare: " in done.stderr
    assert "cannot create the namespaces of a host" in done.stderr


def test_complete_tier_installs_nothing(monkeypatch, privileged):
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    monkeypatch.setattr(subprocess, "run", lambda *_, **__: pytest.fail("it ran something"))
    tiers.prepare({"unit": Tier((), programs={"sh": "dash"})}, Target.TEST_SYSTEM)
    tiers.prepare({"unit": Tier((), programs={"no-such-program": "only-for-system-tests"})}, Target.TEST)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Return an empty project as the working directory, in which pytest starts quickly."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = exhaustive\n")
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/suite.txt").write_text(".\n")
    return tmp_path


def test_exhaustive_tests_run_only_on_request(project):
    source = "import pytest\ndef test_sample(): pass\n@pytest.mark.exhaustive\ndef test_matrix(): assert False\n"
    (project / "test_it.py").write_text(source)
    tier = Tier((".",), workers=0)
    assert (tiers.run("unit", tier, ""), tiers.run("unit", tier, "", Target.TEST_ALL)) == ("passed", "failed: pytest")


def test_timeout_also_interrupts_cleanup_that_hangs(project):
    source = "import time\ndef test_it():\n    try:\n        time.sleep(600)\n    finally:\n        time.sleep(600)\n"
    (project / "test_it.py").write_text(source)
    plugins = ("-p", "pytest_timeout", "-p", "tests.support.runner.timeouts")
    command = [sys.executable, "-m", "pytest", *plugins, "--timeout=1", "-o", "timeout_func_only=true"]
    done = subprocess.run(
        command, env=os.environ | {"PYTHONPATH": str(TOP)}, capture_output=True, timeout=60, check=False
    )
    assert (done.returncode, b"Timeout" in done.stdout) == (1, True)


@pytest.mark.parametrize(
    ("source", "result"),
    [
        ("def test_good() -> None:\n    assert True\n", "passed"),
        ("def test_bad() -> None:\n    assert False\n", "failed: pytest"),
        ("", "failed: pytest"),
    ],
)
def test_tier_result_follows_pytest(project: Path, source: str, result: str) -> None:
    (project / "test_it.py").write_text(source)
    assert tiers.run("unit", Tier((".",), workers=0), "") == result


def test_expression_selects_tests(project: Path) -> None:
    (project / "test_it.py").write_text("def test_good() -> None:\n    assert True\n")
    tier = Tier((".",), workers=0)
    assert tiers.run("unit", tier, "good") == "passed"
    assert tiers.run("unit", tier, "nothing_like_it") == "nothing selected"


@pytest.mark.parametrize(
    "arguments",
    [
        ["units"],
        ["unit", "hots"],
        ["--target=test-all", "--shard", "6/5"],
        ["--target=test-all", "--shard", "1/5", "unit"],
    ],
)
def test_unknown_tier_or_shard_is_usage_error(arguments: list[str]) -> None:
    done = subprocess.run(
        [sys.executable, "-m", "tests.tiers", *arguments], capture_output=True, text=True, check=False
    )
    assert done.returncode == 2
    assert "Traceback" not in done.stderr
    assert not done.stdout


@pytest.fixture
def tests_run_by(project):
    """Return a function that runs pytest on one test of each kind, and returns the names of those that ran."""
    test = "def test_{0}(): open('runs', 'a').write('{0} '); assert '{0}' != 'unlisted'\n".format
    marked = "".join(f"@pytest.mark.{name}\n{test(name)}" for name in selection.MARKERS)
    (project / "test_listed.py").write_text(f"import pytest\n{test('plain')}{marked}")
    (project / "test_other.py").write_text(test("single") + test("unlisted"))
    (project / "tests/suite.txt").write_text("# The suite.\ntest_listed.py\n\ntest_other.py::test_single\n")

    def run(*arguments):
        (project / "runs").write_text("")
        subprocess.run([sys.executable, "-m", "pytest", "-p", selection.__name__, *arguments], check=False)
        return (project / "runs").read_text().strip()

    return run


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", "plain every_etcd single"),
        ("--lf", "plain every_etcd single"),
        ("--target=test .", "plain every_etcd single"),
        ("--target=test-rootless", "history slow every_etcd unlisted"),
        ("--target=test-root", "root"),
        ("--target=test-system", "root history slow every_etcd unlisted"),
        ("--target=test-all", "plain root history slow exhaustive every_etcd single unlisted"),
        ("test_listed.py::test_exhaustive", "exhaustive"),
        ("-k unlisted", "unlisted"),
    ],
)
def test_each_test_belongs_to_a_target(tests_run_by, arguments, expected):
    assert tests_run_by(*arguments.split()) == expected


def test_last_failure_is_repeated_although_it_is_not_in_the_suite(tests_run_by):
    tests_run_by("test_other.py")

    assert tests_run_by("--lf") == "unlisted"


def test_suite_has_unit_tests_of_every_package():
    packages = {
        path.parent for part in ("beehive", "modules", "cli") for path in TOP.glob(f"tests/unit/{part}/**/test_*.py")
    }
    listed = [TOP / entry for entry in selection.suite()]

    covered = {
        package for package in packages for entry in listed if entry.parent == package or package.is_relative_to(entry)
    }

    assert packages - covered == set()


def test_last_lines_name_the_failed_tests_of_every_tier(project, monkeypatch, capfd):
    (project / "test_first.py").write_text("def test_bad():\n    raise ValueError('the\\ncause')\n")
    (project / "test_second.py").write_text("def test_good(record_property):\n    record_property('a', 'b')\n")
    (project / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    both = {name: Tier((f"test_{name}.py",), workers=0) for name in ("first", "second")}
    monkeypatch.setattr(tiers, "TIERS", both)
    monkeypatch.setattr(tiers, "FAILURES", [])
    assert tiers.main([]) == 1
    assert capfd.readouterr().out.splitlines()[-3:] == [
        "FAILED test_bad at test_first.py:2: ValueError: the cause",
        "tiers: first failed: pytest, second passed; not run: none",
        tiers.LEFT_TO_OTHERS,
    ]


COUNTING = """import os
def test_good(): open('runs', 'a').write('x')
def test_repaired(): assert os.path.exists('repaired')
"""


def test_resumed_run_repeats_only_what_has_not_passed_on_this_source(project, monkeypatch, capfd):
    def resume(source, how="same"):
        monkeypatch.setattr(progress, "source_digest", lambda: source)
        monkeypatch.setattr(tiers, "TIMES", [])
        capfd.readouterr()
        return tiers.main(["--resume", how]), len((project / "runs").read_text())

    (project / "test_it.py").write_text(COUNTING)
    monkeypatch.setattr(tiers, "TIERS", {"only": Tier((".",), workers=0)})
    monkeypatch.setattr(progress, "DIRECTORY", project / "progress")
    assert resume("first") == (1, 1)
    (project / "repaired").touch()
    assert resume("first") == (0, 1)
    assert re.search(
        r"only: .* s, 1 passed, 0 failed, 1 passed earlier\nPASSED ONLY WHEN REPEATED test_it.py::test_repaired",
        capfd.readouterr().out,
    )
    assert resume("second", "any") == (0, 1)
    assert "from another state of the source" in capfd.readouterr().out
    assert resume("second") == (0, 2)


def test_resumed_run_repeats_the_whole_file_of_tests_that_continue_each_other(project, monkeypatch):
    (project / "test_it.py").write_text(COUNTING)
    (project / "test_other.py").write_text("def test_good(): open('runs', 'a').write('o')\n")
    monkeypatch.setattr(tiers, "TIERS", {"only": Tier((".",), workers=0, ordered=True)})
    monkeypatch.setattr(progress, "DIRECTORY", project / "progress")
    monkeypatch.setattr(progress, "source_digest", lambda: "same")
    assert tiers.main(["--resume", "same"]) == 1
    (project / "repaired").touch()
    assert (tiers.main(["--resume", "same"]), (project / "runs").read_text()) == (0, "xox")


def test_stopped_run_cleans_up_and_names_what_did_not_run(project):
    stops = "import os, time\ndef test_it():\n    try:\n        os.kill(os.getppid(), 15)\n        time.sleep(600)\n"
    (project / "test_it.py").write_text(f"{stops}    finally:\n        open('cleaned', 'w').close()\n")
    both = "t.TIERS = dict.fromkeys(['first', 'second'], t.Tier(('.',), workers=0))"
    command = [sys.executable, "-c", f"from tests import tiers as t; {both}; raise SystemExit(t.main([]))"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.splitlines()[-2]) == (1, "tiers: first stopped; not run: second")
    assert (project / "cleaned").exists()


def test_shards_run_each_file_once_and_count_only_for_their_source(project, monkeypatch, capfd, privileged):
    def run(shard, source):
        monkeypatch.setattr(progress, "source_digest", lambda: source)
        code = tiers.main(["--target=test-all", "--resume", "same", "--shard", shard])
        return code, capfd.readouterr().out.splitlines()[-1].partition("on this source: ")[2]

    (project / "test_it.py").write_text(COUNTING)
    (project / "test_other.py").write_text("def test_good(): open('runs', 'a').write('o')\n")
    monkeypatch.setattr(tiers, "TIERS", {"only": Tier((".",), workers=0)})
    monkeypatch.setattr(tiers, "EXHAUSTIVE", {})
    monkeypatch.setattr(progress, "DIRECTORY", project / "progress")
    assert run("2/2", "first") == (0, "2; left: 1")
    assert run("1/2", "first") == (1, "2; left: 1")
    (project / "repaired").touch()
    assert run("1/2", "first") == (0, "1, 2; left: none")
    assert (project / "runs").read_text() == "ox"
    assert run("1/2", "second") == (0, "1; left: 2")


def test_shards_are_balanced_and_an_edit_during_the_run_voids_a_pass(tmp_path, monkeypatch):
    monkeypatch.setattr(progress, "DIRECTORY", tmp_path)
    monkeypatch.setattr(progress, "source_digest", iter(["before", "after"]).__next__)
    split = shards.Split({"a": 600, "b": 3000, "c": 1200}, 2)
    assert split.files == {1: ["b"], 2: ["c", "a"]}
    split.record(1, passed=True)
    assert split.summary().endswith("none; left: 1, 2")


@pytest.mark.parametrize(
    ("seconds", "advised"),
    [({"a": 1500, "b": 1500}, True), ({"a": 600, "b": 1200}, False), ({"a": 3000}, False)],
    ids=["too-long", "short-enough", "one-file-cannot-be-divided"],
)
def test_more_shards_are_advised_only_where_they_help(seconds, advised):
    assert ("use more shards" in shards.Split(seconds, 1).forecast(1)) is advised


def test_durations_follow_the_last_passes():
    slow, quick, failed = (
        f"tests/architecture/test_tiers.py::{name}"
        for name in ("test_hosts_tier_needs_root", "test_tier_directories_exist", "test_summary_line_and_exit_code")
    )
    known = {quick: 9.0, failed: 4.0, "tests/gone.py::test_it": 9.0}
    logged = [(f"{slow}[a]", "passed", 1), (f"{slow}[b]", "passed", 3), (quick, "passed", 0), (failed, "failed", 300)]
    assert durations.merge(known, (progress.Entry(*one) for one in logged)) == {slow: 2.0, failed: 4.0}


def test_quick_end_to_end_test_is_recorded_so_that_no_time_is_assumed_for_it():
    name = "tests/e2e/cluster/test_pod_signs.py::TestRealKubelet::test_rules_tell_the_ends_apart"
    assert durations.merge({}, [progress.Entry(name, "passed", 0)]) == {name: 0}


def test_this_projects_files_can_be_timed_for_shards(monkeypatch):
    monkeypatch.chdir(TOP)
    assert shards.seconds_by_file(["tests/scenarios"])["tests/scenarios/test_scenarios.py"] > 0


def test_model_tests_of_the_readme_exist():
    models = re.findall(r"`(test_\w+)` in `(\S+)`", (TOP / "tests/README.md").read_text())

    assert len(models) > 10
    assert [name for name, file in models if f"def {name}(" not in (TOP / "tests" / file).read_text()] == []
