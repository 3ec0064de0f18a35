"""The bus as a library: its exports, the program in its documentation, and the names of earlier releases."""

import importlib
import re
import subprocess
import sys

import pytest

import beehive
from beehive import compat
from beehive.module_metrics import HISTOGRAM, Metric, ModuleMetrics
from tests import TOP

PAGE = TOP / "docs/bus-api.md"


def test_documented_program_runs(tmp_path):
    program, _own_module = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    done = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "total: 42\n"), done.stderr


def test_only_listed_exports_resolve():
    assert [getattr(beehive, name).__name__ for name in beehive.__all__] == beehive.__all__
    assert not hasattr(beehive, "Supervisor")


@pytest.mark.parametrize(("old", "current"), compat.MODULES.items())
def test_old_path_is_the_current_module(old, current):
    assert importlib.import_module(old) is importlib.import_module(current)
    assert importlib.import_module(current).__name__ == current


def test_old_error_name_is_the_same_class():
    assert importlib.import_module("beehive.errors").Refused is beehive.RejectedError


def test_histograms_are_available_in_their_released_form():
    metric = Metric("beehive_some_seconds", HISTOGRAM, "Seconds", ("step",), (1, 10))
    metrics = ModuleMetrics(metric)
    for seconds in (0.5, 1, 11):
        metrics.observe(metric, seconds, "Check")
    spread = metrics.spreads(metric)["Check",]
    assert (spread.counts, spread.sum) == ([2, 0, 1], 12.5)
    assert list(spread.buckets()) == [("1", 2), ("10", 2), ("+Inf", 3)]
