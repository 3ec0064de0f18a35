"""How every command ends: with an exit code, and one sentence on stderr where something went wrong."""

import traceback
from collections.abc import Sequence

import click

from beehive.errors import (
    EXIT_CONFIG,
    EXIT_FAILED,
    EXIT_OK,
    EXIT_RUNTIME,
    EXIT_USAGE,
    BeehiveError,
    ConfigError,
    RuntimeFailedError,
    UnavailableError,
)

_CODES: dict[type[BeehiveError], int] = {
    ConfigError: EXIT_CONFIG,
    RuntimeFailedError: EXIT_RUNTIME,
    UnavailableError: EXIT_RUNTIME,
}
"""What is of no kind here failed (docs/cli.md)."""


def carried_out(command: click.Command, arguments: Sequence[str], name: str) -> int:
    """The exit code of the command, called by this name; errors that are meant become one sentence."""
    try:
        code = command.main(list(arguments), prog_name=name, standalone_mode=False)
    except click.UsageError as error:
        error.show()
        return EXIT_USAGE
    except click.Abort:
        return EXIT_FAILED
    except BeehiveError as error:
        click.echo(str(error), err=True)
        return next((code for kind, code in _CODES.items() if isinstance(error, kind)), EXIT_FAILED)
    except OSError as error:
        click.echo(f"{error.filename or 'This machine'}: {error.strerror}.", err=True)
        return EXIT_RUNTIME
    except Exception as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        click.echo(
            f"A fault of Beehive itself, at {place.filename}:{place.lineno}: {error!r:.300}. Report it.", err=True
        )
        return EXIT_RUNTIME
    return code if isinstance(code, int) else EXIT_OK
