"""Turn a command's result or exception into an exit code and an error message on stderr."""

import traceback
from collections.abc import Callable, Sequence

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
"""Exit codes by error type. Any other BeehiveError exits with EXIT_FAILED (docs/reference/commands.md)."""


def run_command(command: click.Command, arguments: Sequence[str], name: str) -> int:
    """Run the command under the program name `name` and return its exit code."""
    return exit_code_of(lambda: command.main(list(arguments), prog_name=name, standalone_mode=False))


def exit_code_of(action: Callable[[], object]) -> int:
    """Run the action and return its exit code. Print errors without a traceback."""
    try:
        code = action()
    except click.UsageError as error:
        error.show()
        return EXIT_USAGE
    except click.Abort:
        return EXIT_FAILED
    except BeehiveError as error:
        click.echo(str(error), err=True)
        return next((code for kind, code in _CODES.items() if isinstance(error, kind)), EXIT_FAILED)
    except OSError as error:
        click.echo(f"{error.filename or 'System error'}: {error.strerror}.", err=True)
        return EXIT_RUNTIME
    except Exception as error:
        location = traceback.extract_tb(error.__traceback__)[-1]
        click.echo(
            f"Internal error at {location.filename}:{location.lineno}: {error!r:.300}. Please report it.", err=True
        )
        return EXIT_RUNTIME
    return code if isinstance(code, int) else EXIT_OK
