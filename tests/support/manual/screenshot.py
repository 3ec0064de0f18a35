"""`make screenshot`: take the README's picture of the page during `beehive demo --ui`."""

import re
import tempfile
from pathlib import Path

from playwright.sync_api import expect

from beehive_demo.children import COMMAND, Child
from tests import TOP
from tests.support.servers.browser import chromium, opened
from tests.support.tools.waiting import wait_until


def main():
    with tempfile.TemporaryDirectory() as directory, chromium() as browser:
        demo = Child("the demo", (*COMMAND, "demo", "--ui"), Path(directory) / "demo.log")
        try:
            address = wait_until(lambda: re.search(r"Open (\S+)\n", demo.log.read_text()), "The address", 180, demo)[1]
            with opened(browser, address, viewport={"width": 1100, "height": 600}) as page:
                page.get_by_role("button", name="Approve canary").click()
                page.get_by_role("dialog").get_by_role("button", name="Approve canary").click()
                expect(page.locator(".stage").nth(1)).to_contain_text("Soaking")
                page.evaluate("document.activeElement.blur()")
                page.screenshot(path=TOP / "docs/images/rollout.png", full_page=True)
        finally:
            demo.end(60)


if __name__ == "__main__":
    main()
