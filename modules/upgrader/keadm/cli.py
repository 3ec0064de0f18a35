"""The command line of `keadm` on an edge host. It accepts the flags of KubeEdge's keadm."""

import argparse
import logging
import sys
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Any, NoReturn

from msgspec.structs import replace

from beehive import config as configuration
from beehive.errors import (
    EXIT_BUSY,
    EXIT_CONFIG,
    EXIT_FAILED,
    EXIT_RUNTIME,
    EXIT_USAGE,
    BeehiveError,
    ConfigError,
    RuntimeFailedError,
)
from modules.upgrader.config import Config, with_agent_proxy
from modules.upgrader.host.lock import Busy
from modules.upgrader.keadm import commands, enabling, guard, recovery
from modules.upgrader.redaction import describe_error
from modules.upgrader.targets import Targets, check_unambiguous

_SETTINGS = Path("/etc/beehive/edge.yaml")
_IMAGE = "kubeedge/installation-package"


class _Parser(argparse.ArgumentParser):
    """A parser that raises its errors, so that a command which only KubeEdge's keadm has can be passed on."""

    subjects: Collection[str] = ()
    """The words that may follow this parser's command."""

    def add_subject(self, *words: str, **options: Any) -> None:
        self.subjects = words
        self.add_argument(choices=words, **options)

    def error(self, message: str) -> NoReturn:
        raise _UsageError(self, message)

    def lacks_command(self, argv: Sequence[str]) -> bool:
        """Return whether the rejected arguments name an unknown command, rather than misuse a known one."""
        # `prog` is `keadm` or `keadm ACTION`, so this is the index of the argument that this parser expects.
        depth = self.prog.count(" ")
        if not self.subjects or len(argv) <= depth:
            return False
        word = argv[depth]
        if depth and word.startswith("-"):  # Options may come first, as in `upgrade --force edge`.
            return not any(argument in self.subjects for argument in argv[depth:])
        return word not in self.subjects


class _UsageError(Exception):
    def __init__(self, parser: _Parser, message: str) -> None:
        super().__init__(f"{parser.format_usage()}{parser.prog}: error: {message}")
        self.parser = parser


def run(
    argv: Sequence[str],
    *,
    pass_on: Callable[[], None] | None = None,
    tell_agent: Callable[[argparse.Namespace], int] | None = None,
) -> int:
    """Parse the arguments, run the command, print any error and return the exit code.

    `pass_on` is called for an unknown command, and returns only if no other keadm has run it. `tell_agent` runs `ctl`
    through this host's agent. Without it, or for a host below `--root`, the decision is written to the disk.
    """
    try:
        parser = _parser()
        arguments = parser.parse_args(argv)
        if getattr(arguments, "request", None) and arguments.dry_run:
            parser.error("--dry-run cannot be used with --request; give --toVersion instead")
        if arguments.command is _targets and (problem := enabling.usage_problem(arguments)):
            parser.error(problem)
    except _UsageError as error:
        if pass_on and error.parser.lacks_command(argv):
            pass_on()
        return _fail(error, EXIT_USAGE)
    except SystemExit as end:  # argparse has printed the help.
        return int(end.code or 0)
    if tell_agent and arguments.command is commands.control and not arguments.root:
        return tell_agent(arguments)
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)-5s %(name)s  %(message)s")
    logging.getLogger("httpx").setLevel(logging.WARNING)  # It logs URLs, and a redirect can have a key in its query.
    try:
        if request := getattr(arguments, "request", None):
            return commands.upgrade_by_request(request)
        command: Callable[[argparse.Namespace, Config], int] = arguments.command
        return command(arguments, _settings_or_default(arguments))
    except ConfigError as error:
        return _fail(error, EXIT_CONFIG)
    except Busy as error:
        return _fail(error, EXIT_BUSY)
    except RuntimeFailedError as error:
        return _fail(error, EXIT_RUNTIME)
    except (BeehiveError, OSError) as error:
        return _fail(describe_error(error), EXIT_FAILED)


def _fail(problem: object, code: int) -> int:
    print(problem, file=sys.stderr)
    return code


def _settings_or_default(arguments: argparse.Namespace) -> Config:
    """Load the settings. Recovery and the guard fall back to the defaults, so a broken file cannot block them."""
    try:
        return _settings(arguments)
    except ConfigError as error:
        if arguments.command not in (recovery.command, guard.command):
            raise
        print(error, file=sys.stderr)
        return Config(root=arguments.root or "/")


def _settings(arguments: argparse.Namespace) -> Config:
    """Load the `upgrader` section of the agent's configuration file and apply the flags on top."""
    path: Path = arguments.settings or _SETTINGS
    is_needed = path.exists() or arguments.settings is not None
    source = configuration.read_source(path) if is_needed else configuration.Source(str(path))
    flags = {"upgrader.root": arguments.root} if arguments.root else {}
    source = replace(source, flags=flags)
    loaded: Config = configuration.load({"upgrader": Config}, with_agent_proxy(source), others=True)["upgrader"]
    if "target" in arguments:  # The other commands concern all targets.
        targets = Targets(loaded)
        loaded = targets.settings(arguments.target)
        if arguments.command is commands.upgrade:
            check_unambiguous(loaded, targets.own, configuration.with_ambiguous(source).invalid)
    if arguments.config:
        loaded = replace(loaded, target=replace(loaded.target, config=arguments.config))
    return loaded


def _parser() -> argparse.ArgumentParser:
    parser = _Parser(
        prog="keadm",
        description="Upgrade, back up or roll back the target program on this edge host.",
        allow_abbrev=False,
    )
    actions = parser.add_subparsers(required=True, metavar="ACTION")
    backup = _add_action(actions, "backup", "back up the installed version")
    backup.set_defaults(command=commands.backup)
    upgrade = _add_action(actions, "upgrade", "install another version, and roll back automatically if it fails")
    upgrade.set_defaults(command=commands.upgrade)
    upgrade.add_argument("--toVersion", dest="to_version", default="", metavar="VERSION", help="for example v1.23.0")
    upgrade.add_argument("--image", default="", help=f"repository (default {_IMAGE}, or the one that --target allows)")
    upgrade.add_argument("--image-digest", default="", metavar="sha256:…", help="require this image digest")
    upgrade.add_argument("--force", "--yes", "-y", action="store_true", help="do not ask for confirmation")
    upgrade.add_argument("--request", type=Path, metavar="FILE", help="run the request that the agent wrote")
    _add_deprecated_flags(upgrade)
    rollback = _add_action(actions, "rollback", "restore a version from its backup, and keep the data")
    rollback.set_defaults(command=commands.rollback)
    rollback.add_argument("--historical-version", default="", metavar="VERSION", help="default: the latest backup")
    rollback.add_argument("--keep-data", action="store_true", help="leave the data as it is, which is the default")
    rollback.add_argument("--restore-data", action="store_true", help="also replace today's data with the backup's")
    rollback.add_argument(
        "--for-restore", action="store_true", help="leave the service stopped, to restore etcd's data"
    )
    _add_config_update(actions)
    recover = actions.add_parser("recover", help="finish or roll back an interrupted operation; runs at every boot")
    recover.add_subject("edge", dest="what", metavar="edge", help="this host")
    _add_common_flags(recover)
    recover.set_defaults(command=recovery.command)
    _add_guard(actions)
    control = actions.add_parser("ctl", help="confirm or reject the upgrade that is waiting", allow_abbrev=False)
    control.add_subject("confirm", "reject", dest="word")
    control.add_argument("--reason", default="", help="the reason for a rejection")
    _add_common_flags(control)
    control.set_defaults(command=commands.control)
    _add_targets_flags(actions.add_parser("targets", help="list or add the programs to upgrade", allow_abbrev=False))
    parser.subjects = actions.choices
    return parser


def _add_guard(actions: argparse._SubParsersAction[_Parser]) -> None:
    text = "protect the Pods while EdgeCore starts; runs before every start"
    action = actions.add_parser("guard", help=text, description=text, allow_abbrev=False)
    action.add_subject("edge", dest="what", metavar="edge", help="this host")
    _add_common_flags(action)
    action.add_argument("--service", default="edgecore", metavar="NAME", help="EdgeCore's unit (default edgecore)")
    action.add_argument("--install", action="store_true", help="only add the guard to that unit")
    action.add_argument("--prepared", action="store_true", help=argparse.SUPPRESS)
    action.set_defaults(command=guard.command)


def _add_config_update(actions: argparse._SubParsersAction[_Parser]) -> None:
    text = "show what a ConfigUpdateJob would change"
    update = actions.add_parser("config-update", help=text, description=text, allow_abbrev=False)
    update.add_subject("edge", dest="what", metavar="edge", help="this host")
    _add_common_flags(update)
    update.add_argument("--target", default="", metavar="NAME", help="the program, if it is not the default target")
    update.add_argument(
        "--set",
        dest="fields",
        action="append",
        required=True,
        type=_parse_field,
        metavar="PATH=VALUE",
        help="a field and its value, as in a job; can be repeated",
    )
    update.add_argument("--dry-run", action="store_true", required=True, help="only a job can make the change")
    update.set_defaults(command=commands.config_update)


def _parse_field(text: str) -> tuple[str, str]:
    path, equals, value = text.partition("=")
    if not (path and equals):
        raise argparse.ArgumentTypeError("write PATH=VALUE, such as maxPods=50")
    return path, value


def _add_targets_flags(targets: argparse.ArgumentParser) -> None:
    targets.add_argument("--detect", action="store_true", help="first enable the presets whose units are in use")
    targets.add_argument(
        "--allow",
        action="append",
        default=[],
        type=enabling.parse_allow,
        metavar="[TARGET=]REPOSITORY",
        help="set the repositories of the target that is added, or enable a preset and set its own; can be repeated",
    )
    adding = targets.add_argument_group("making your own service a target")
    adding.add_argument("--add", metavar="UNIT", help="propose a target for this running service, check it and save it")
    adding.add_argument("--name", help="the target's name, if it is not to be named after the unit")
    adding.add_argument(
        "--data",
        action=argparse.BooleanOptionalAction,
        help="whether an upgrade that fails rewinds the data; by default it asks",
    )
    adding.add_argument("--yes", action="store_true", help="ask nothing; data is then included only with --data")
    adding.add_argument("--dry-run", action="store_true", help="print the target, and save nothing")
    targets.add_argument("--quiet", action="store_true", help=argparse.SUPPRESS)  # The installer restarts the agent.
    _add_common_flags(targets)
    targets.set_defaults(command=_targets)


def _targets(arguments: argparse.Namespace, config: Config) -> int:
    if arguments.add is None:
        return enabling.command(arguments, config)
    from modules.upgrader.keadm.adding.command import add  # noqa: PLC0415 - an upgrade does not need it

    return add(arguments, config, arguments.settings or _SETTINGS)


def _add_action(actions: argparse._SubParsersAction[_Parser], name: str, text: str) -> argparse.ArgumentParser:
    action = actions.add_parser(name, help=text, description=text, allow_abbrev=False)
    action.add_subject("edge", dest="what", metavar="edge", help="this host")
    _add_common_flags(action)
    action.add_argument("--target", default="", metavar="NAME", help="the program, if it is not the default target")
    action.add_argument("--dry-run", action="store_true", help="print what would be done, and change nothing")
    action.add_argument("--pre-run", type=Path, metavar="PROGRAM", help="run this program first; it must succeed")
    action.add_argument("--post-run", type=Path, metavar="PROGRAM", help="run this program after success")
    return action


def _add_common_flags(action: argparse.ArgumentParser) -> None:
    action.add_argument("--config", default="", metavar="FILE", help="the target's configuration file (edgecore.yaml)")
    action.add_argument("--settings", type=Path, metavar="FILE", help=f"Beehive's settings file (default {_SETTINGS})")
    action.add_argument("--root", default="", metavar="DIR", help="the root directory of the host (default /)")


def _add_deprecated_flags(upgrade: argparse.ArgumentParser) -> None:
    """Accept the flags that KubeEdge's v1alpha1 jobs pass. All are ignored, but `--upgradeID` skips the prompt."""
    for flag in ("--upgradeID", "--historyID", "--fromVersion", "--type"):
        upgrade.add_argument(flag, default="", help=argparse.SUPPRESS)
    upgrade.add_argument("--disable-backup", action="store_true", help=argparse.SUPPRESS)
