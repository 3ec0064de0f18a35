"""Complete `kubectl nuj <TAB>`. kubectl runs `kubectl_complete-nuj` with the arguments typed so far."""

from collections.abc import Sequence

import click
from click.shell_completion import ShellComplete

_NO_FILES = ":4"
"""The last line of output: Cobra's directive that disables file name completion."""


def kubectl(name: str, arguments: Sequence[str]) -> int:
    """Print the possible completions of the last argument."""
    from beehive_cli.root import beehive  # noqa: PLC0415 - imported only for completion

    *complete_words, partial_word = arguments or [""]
    command_prefix = ["job"] if name.endswith("-nuj") else []
    completions = ShellComplete(beehive, {}, "beehive", "_BEEHIVE_COMPLETE").get_completions(
        [*command_prefix, *complete_words], partial_word
    )
    for completion in completions:
        click.echo(f"{completion.value}\t{completion.help}" if completion.help else str(completion.value))
    click.echo(_NO_FILES)
    return 0
