"""A command group that also understands the verbs of kubectl and Argo Rollouts."""

from collections.abc import Mapping
from typing import Any

import click


class GroupWithSynonyms(click.Group):
    """A command group that also accepts other tools' verbs.

    `synonyms` maps a verb to the command that does the same, which is then run. `advice` maps a verb that has no
    equivalent to a hint, which is shown in the error.
    """

    def __init__(self, *args: Any, synonyms: Mapping[str, str], advice: Mapping[str, str], **options: Any) -> None:
        super().__init__(*args, **options)
        self._synonyms = synonyms
        self._advice = advice

    def resolve_command(self, context: click.Context, args: list[str]) -> Any:
        verb, *rest = args
        if verb in self._advice and not context.resilient_parsing:
            context.fail(f'there is no command "{verb}". {self._advice[verb]}')
        return super().resolve_command(context, [self._synonyms.get(verb, verb), *rest])
