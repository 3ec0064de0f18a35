"""Debian's Chromium under Playwright, and `beehive ui` as a process."""

import contextlib
import re
import shutil

from playwright.sync_api import expect, sync_playwright

from beehive_demo.children import COMMAND, Child
from tests.support.tools.waiting import wait_until

TIMEOUT_MILLISECONDS = 120_000
LAPTOP, PHONE = {"width": 1280, "height": 800}, {"width": 390, "height": 800}
_OFFLINE = (
    "--disable-background-networking",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)


@contextlib.contextmanager
def chromium():
    """Yield a browser that can reach nothing but 127.0.0.1."""
    program = shutil.which("chromium")
    assert program, "chromium is not installed: run `make test-system` as root once, or `apt-get install chromium`"
    expect.set_options(timeout=TIMEOUT_MILLISECONDS)
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=program, args=_OFFLINE) as browser:
        yield browser


@contextlib.contextmanager
def opened(browser, address, **options):
    """Yield a page at this address. Fail if a script raised an error or violated the content security policy."""
    errors = []
    with browser.new_context(**{"viewport": LAPTOP, **options}) as context:
        context.set_default_timeout(TIMEOUT_MILLISECONDS)
        page = context.new_page()
        page.on("pageerror", errors.append)
        page.on("console", lambda message: "Security Policy" in message.text and errors.append(message.text))
        page.goto(address)
        yield page
    assert errors == []


class Ui:
    """A running `beehive ui`."""

    def __init__(self, kubeconfig, directory, *options, command=COMMAND):
        arguments = (*command, "ui", "--kubeconfig", str(kubeconfig), *options)
        self.process = Child("beehive ui", arguments, directory / "ui.log")
        printed = re.compile(r"(http://\S+)/#token=(\S+)\n")
        found = wait_until(lambda: printed.search(self.process.log.read_text()), "The address", 90, self.process)
        self.origin, self.token = found.groups()

    def address(self, path):
        return f"{self.origin}{path}#token={self.token}"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.end()
        assert "Traceback" not in self.process.log.read_text()
