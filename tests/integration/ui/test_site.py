"""The site that `make site` builds, in a real browser."""

import subprocess
import sys

import pytest

from tests import TOP
from tests.support.servers.browser import LAPTOP, TIMEOUT_MILLISECONDS, chromium

pytestmark = pytest.mark.root

CUT_OFF = """() => [...document.querySelectorAll(".wy-table-responsive, table")]
    .filter(box => box.scrollWidth > box.clientWidth + 1)
    .map(box => `${box.querySelector("tr").innerText}: ${box.scrollWidth} px`)"""


@pytest.mark.exhaustive
def test_every_table_fits_on_a_laptop(tmp_path):
    subprocess.run((sys.executable, "-m", "mkdocs", "build", "-q", "-d", tmp_path), cwd=TOP, check=True)
    pages = [file for file in sorted(tmp_path.rglob("index.html")) if "<table" in file.read_text()]
    assert len(pages) > 20
    cut_off = {}
    with chromium() as browser:
        page = browser.new_page(viewport=LAPTOP)
        page.set_default_timeout(TIMEOUT_MILLISECONDS)
        for file in pages:
            page.goto(file.as_uri())
            page.wait_for_selector(".wy-table-responsive")
            if tables := page.evaluate(CUT_OFF):
                cut_off[file.parent.name] = tables
    assert cut_off == {}
