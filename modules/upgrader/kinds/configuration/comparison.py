"""Compares a program's configuration before and after an update, and describes that without secrets."""

from collections.abc import Collection, Iterator, Sequence
from pathlib import PurePosixPath
from typing import Any

from beehive.api.values.limits import MAX_UPDATE_FIELDS
from beehive.text import shortened
from modules.upgrader.kinds.configuration import tree
from modules.upgrader.kinds.configuration.effective import DEFAULT
from modules.upgrader.kinds.configuration.running import Running
from modules.upgrader.kinds.configuration.schema import Keys, show
from modules.upgrader.redaction import MAX_REASON, one_line

_PROCESS = "running process"
"""The origin of a value that the program reports, although its files and flags say otherwise."""
_MAX_CAVEATS = 8


class Comparison:
    """Two states of one program. `requested` has the job's fields, and `given` the texts of its values."""

    def __init__(self, before: Running, after: Running, requested: Sequence[Keys], given: Collection[str] = ()) -> None:
        self._before = before
        self._after = after
        self._program = after.program
        self._given = given
        self.fields = list(dict.fromkeys(field for keys in requested for field in self._fields_below(keys)))
        """The job's fields. A map or a section is replaced by its values."""

    def _fields_below(self, keys: Keys) -> list[Keys]:
        """Return the single values at or below `keys` in either state, or just `keys` if neither has any."""
        fields = []
        for side in (self._before, self._after):
            value = side.effective.get(keys)
            if value is not None:
                fields += [field for field, _ in tree.leaves(value, keys)]
        return fields or [keys]

    def _value(self, side: Running, keys: Keys) -> tuple[Any, str]:
        """Return a field's value and origin. A value that the process reports overrides the one from its files."""
        value = side.effective.get(keys)
        answered = tree.get(side.answer.values, keys)
        if side.answer.covers(keys) and not self._program.equal(keys, value, answered):
            return answered, _PROCESS
        return value, side.effective.origin(keys)

    def _differs(self, keys: Keys) -> bool:
        old, _ = self._value(self._before, keys)
        new, _ = self._value(self._after, keys)
        return not self._program.equal(keys, old, new)

    def is_in_use(self) -> bool:
        """Return whether the program is known to have used the requested values even before the update."""
        before = self._before
        # If a file was edited after the program had started, only the process can tell which values it uses.
        is_known = not before.edited or all(map(before.answer.covers, self.fields))
        return is_known and not any(map(self._differs, self.fields))

    def ignored(self) -> Iterator[str]:
        """Describe each of the job's fields for which the process afterwards reports another value than its files."""
        for keys in self.fields:
            value, origin = self._value(self._after, keys)
            if origin == _PROCESS and self._after.effective.origin(keys) != DEFAULT:
                yield f"{show(keys)} as {self._shown(keys, value)}"

    def _side_effects(self) -> list[Keys]:
        """Return the fields whose values change although the job does not name them."""
        before = self._before
        after = self._after
        changed = [difference.keys for difference in tree.differences(before.effective.values, after.effective.values)]
        answered = (difference.keys for difference in tree.differences(before.answer.values, after.answer.values))
        changed += [keys for keys in answered if before.answer.covers(keys) and after.answer.covers(keys)]
        return [keys for keys in dict.fromkeys(changed) if keys not in self.fields and self._differs(keys)]

    def caveats(self, *, restarts: bool = True) -> tuple[str, ...]:
        """Return what was not verified, and what else limits the effect of the job."""
        before = self._before
        sources = self._program.sources
        caveats = []
        if not (restarts or before.is_active):
            caveats.append(f"not verified: {sources.name} is not running")
        if restarts and before.edited:
            caveats.append(
                f"not verified: the earlier values; {before.edited} changed after {sources.name} had started, "
                "and the restart applies that too"
            )
        if sources.invocation.doubt:
            caveats.append(f"not verified: {sources.invocation.doubt}")
        caveats += self._program.caveats(before.effective, self._after.effective, self.fields)
        return tuple(dict.fromkeys(map(one_line, caveats)))[:_MAX_CAVEATS]

    def lines(self, *, restarts: bool = True) -> tuple[str, ...]:
        """Describe the job's fields, every other value that the restart changes, and the caveats."""
        fields = self.fields + (self._side_effects() if restarts else [])
        caveats = self.caveats(restarts=restarts)
        room = MAX_UPDATE_FIELDS - len(caveats)
        if len(fields) <= room:
            return (*map(self._line, fields), *caveats)
        fields.sort(key=self._differs, reverse=True)
        listed = fields[: room - 1]  # One line is needed to name the others.
        others = fields[room - 1 :]
        names = ", ".join(str(keys[-1]) for keys in others)
        summary = shortened(one_line(f"and {len(others)} more: {names}"), MAX_REASON)
        return (*map(self._line, listed), summary, *caveats)

    def _line(self, keys: Keys) -> str:
        """Return a line such as `maxPods: 110 -> 50 [default -> 99-beehive.conf]`."""
        old, old_origin = self._value(self._before, keys)
        new, new_origin = self._value(self._after, keys)
        origins = " -> ".join(PurePosixPath(origin).name for origin in dict.fromkeys((old_origin, new_origin)))
        change = f"{self._shown(keys, old)} ->" if self._differs(keys) else "stays"
        return one_line(f"{show(keys)}: {change} {self._shown(keys, new)} [{origins}]")

    def _shown(self, keys: Keys, value: Any) -> str:
        return tree.shown(keys, tree.disclosed(keys, value, self._program.root, self._given))
