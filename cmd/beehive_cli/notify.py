"""`beehive notify test`: send a test message as the notifier would."""

import click

from beehive.config import load
from beehive.errors import RejectedError
from beehive.runtime import sections
from beehive_cli.serve import read
from modules.notifier import receivers
from modules.registry import MODULES


@click.group()
def notify() -> None:
    """Send a test message to the notifier's URLs."""


@notify.command()
@click.option("--config", "file", metavar="FILE", help="The cloud's configuration, which sets notifier.urlsFile.")
@click.option("--urls-file", metavar="FILE", help="A file with one Apprise URL on each line.")
def test(file: str | None, urls_file: str | None) -> None:
    """Send a test message to each URL, and say which have failed. The URLs are not printed."""
    urls_file = urls_file or load(sections(MODULES), read(file, {}))["notifier"].urls_file
    if not urls_file:
        raise click.UsageError("give --urls-file FILE, or --config FILE with the setting notifier.urlsFile")
    urls = receivers.read_urls(urls_file)
    if not urls:
        raise RejectedError(f"{urls_file} has no URL. Write one on each line.")
    failures = 0
    for number, url in enumerate(urls, 1):
        if not receivers.is_known(url):
            problem = "is not a URL that Apprise knows"
        elif not receivers.send(url, "Beehive's test message", "Messages about rollouts will arrive here."):
            problem = "did not take the message; check its address and its token"
        else:
            problem = None
        click.echo(f"URL {number} {problem or 'took the message'}.")
        failures += problem is not None
    if failures:
        raise RejectedError(f"{failures} of {len(urls)} URLs in {urls_file} have failed.")
