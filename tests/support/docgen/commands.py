"""Generate docs/reference/commands.md from the commands' own help."""

import argparse
import inspect
import re
from pathlib import Path

import click

from beehive_cli.root import beehive
from modules.upgrader.keadm.cli import _parser

_SHARED = ("--kubeconfig", "--context", "--namespace")


def page():
    shared = {}
    sections = list(_of_click(click.Context(beehive, info_name="beehive"), shared))
    cluster = _section("Options for the cluster", "Each command that talks to a cluster takes these.", shared.items())
    return "\n".join((Path(__file__).with_suffix(".md").read_text(), cluster, *sections))


def _section(title, text, options):
    rows = "".join("| `{}` | {} |\n".format(*(cell.replace("|", "\\|") for cell in option)) for option in options)
    return f"## {title}\n\n{text}\n" + (f"\n| Option | Meaning |\n|---|---|\n{rows}" if rows else "")


def _of_click(context, shared):
    command = context.command
    if command.name == "keadm":
        yield from _of_keadm()
        return
    records = [one.get_help_record(context) for one in command.params if isinstance(one, click.Option)]
    options = {flags: " ".join(text.split()) for flags, text in filter(None, records)}
    for flags in [flags for flags in options if any(name in flags for name in _SHARED)]:
        shared.setdefault(flags, options.pop(flags))
    text = re.sub(r"(?s)\x08\n(.*?)(?=\n\n|$)", r"```text\n\1\n```", inspect.cleandoc(command.help or ""))
    if arguments := [one.make_metavar(context) for one in command.params if isinstance(one, click.Argument)]:
        text += f"\n\nArguments: `{' '.join(arguments)}`"
    yield _section(context.command_path, text, options.items())
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        if not (below := command.get_command(context, name)).hidden:
            yield from _of_click(click.Context(below, context, name), shared)


def _of_keadm():
    (actions,) = _parser()._subparsers._group_actions
    for action in actions._choices_actions:
        known = [one for one in actions.choices[action.dest]._actions[1:] if one.help != argparse.SUPPRESS]
        options = [(_spell(one), one.help or "") for one in known]
        yield _section(f"beehive keadm {action.dest}", f"{action.help[0].upper()}{action.help[1:]}.", options)


def _spell(argument):
    if not argument.option_strings:
        return ", ".join(argument.choices or [argument.metavar or argument.dest])
    value = "" if argument.nargs == 0 else f" {argument.metavar or argument.dest.upper()}"
    return ", ".join(argument.option_strings) + value
