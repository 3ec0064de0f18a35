"""`make site` builds the manual with its search index, and fails on a broken link."""

import shutil
import subprocess
import sys

from tests import TOP
from tests.support.tools.source_tree import relative, tracked


def test_site_is_built_and_a_broken_link_fails_it(tmp_path):
    for file in (one for one in map(relative, tracked()) if one.endswith(".md") or not one.startswith("tests/")):
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(TOP / file, tmp_path / file)

    def build():
        command = (sys.executable, "-m", "mkdocs", "build")
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    built = build()
    assert built.returncode == 0, built.stderr
    assert "Undo a bad release" in (tmp_path / "site/search/search_index.json").read_text()
    with (tmp_path / "docs/run/cli.md").open("a") as page:
        page.write("\n[Gone](../tasks/rollouts.md#no-such-heading)\n")
    broken = build()
    assert (broken.returncode, "no-such-heading" in broken.stderr) == (1, True)
