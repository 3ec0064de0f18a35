"""Beehive's keadm (`keadm backup|upgrade|rollback edge`), which replaces a binary, verifies it and rolls back.

It runs in its own process and outlives the agent. It needs neither the agent nor the cloud to finish an attempt.
"""


def main(argv: list[str]) -> int:
    """Run keadm with these arguments and return the exit code: 0 success, 1 failure, 2 usage, 3 busy, 78 settings."""
    from modules.upgrader.keadm.cli import run  # noqa: PLC0415 - keeps importing the package cheap

    return run(argv)
