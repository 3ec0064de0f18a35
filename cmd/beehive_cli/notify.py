"""`beehive notify test`: send a test message as the notifier would."""

import click

from beehive.errors import RejectedError, UnavailableError
from beehive_cli.serve.command import load_settings
from modules.notifier import Config, receivers
from modules.notifier.notices import FAILURE, with_cluster
from modules.notifier.urls import find_risk, read_urls


@click.group()
def notify() -> None:
    """Send a test message to the notifier's URLs."""


@notify.command()
@click.option("--config", "file", metavar="FILE", help="The cloud's configuration, which sets notifier.urlsFile.")
@click.option("--urls-file", metavar="FILE", help="A file with one Apprise URL on each line.")
def test(file: str | None, urls_file: str | None) -> None:
    """Send a test message to each URL, and say which have failed. The URLs are not printed.

    The message has the highest severity, so it may page whoever is on call.
    """
    config = load_settings(file, {})["notifier"] if file or not urls_file else Config()
    urls_file = urls_file or config.urls_file
    if not urls_file:
        raise click.UsageError("give --urls-file FILE, or --config FILE with the setting notifier.urlsFile")
    urls = read_urls(urls_file)
    if not urls:
        raise RejectedError(f"{urls_file} has no URL. Write one on each line.")
    failures = 0
    title = with_cluster(config.cluster_name, "Beehive's test message")
    for number, url in enumerate(urls, 1):
        if risk := find_risk(url):
            click.echo(f"URL {number} {risk}.")
        problem = _try(url, title)
        click.echo(f"URL {number} {problem or 'took the message'}.")
        failures += problem is not None
    if failures:
        raise RejectedError(f"{failures} of {len(urls)} URLs in {urls_file} have failed.")


def _try(url: str, title: str) -> str | None:
    """Send the message, and return why that failed."""
    try:
        was_sent = receivers.send(url, title, "What needs a person will be reported here.", FAILURE, "test")
    except UnavailableError as error:
        return error.reason
    return None if was_sent else "opens no alert; remove its parameter action"
