"""Read node names from a file: a list of names, the output of `kubectl get nodes`, or a table with a heading.

A word is never silently taken for a node if it could as well be a heading or a value of another column.
"""

import csv
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from beehive.api.values import limits
from beehive.api.values.text_rules import is_text, printable
from beehive.documents import NOT_UTF8, DocumentError, is_garbled

_HEADING = re.compile(r"names?|(node|host)(s|[ _-]?names?)?", re.IGNORECASE)
_NOT_A_NAME = re.compile(rf"{_HEADING.pattern}|(server|device|machine|computer|system|total)s?|sum|id|fqdn")
"""Words that could name a node, but are more probably a heading or the last row of a spreadsheet."""
_NODE_STATUS = re.compile(r"(Ready|NotReady|Unknown)(,SchedulingDisabled)?")
_WITHOUT_CONTENT = re.compile(r"\s*(#.*)?|sep=.")
"""A blank line, a comment, or the line in which Excel names its delimiter."""
_DOS_END_OF_FILE = "\x1a"
_DELIMITERS = ",;\t"
_SPACES = " "
"""Stands for the delimiter of columns that are aligned with spaces."""
_ADD_HEADING = "Add a first line that heads the nodes' column with name, or write one name per line"


class NodeNames(NamedTuple):
    """What a file says."""

    names: tuple[str, ...]
    notes: tuple[str, ...] = ()
    """What was left out."""
    doubt: DocumentError | None = None
    """Why the names are right only if each of them is a Node."""


class _Line(NamedTuple):
    number: int
    text: str


def read(text: str) -> NodeNames:
    """Return the names in a file's text. Raise DocumentError if they are unclear or invalid.

    The file is a table if a line with a heading such as `name` comes before the first line of names. Otherwise it is a
    list, in which each word is a name.
    """
    texts = re.split(r"\r\n|\r|\n", text.rstrip(_DOS_END_OF_FILE))
    everything = [_Line(number, line_text) for number, line_text in enumerate(texts, 1)]
    lines = [line for line in everything if not _WITHOUT_CONTENT.fullmatch(line.text)]
    for index, line in enumerate(lines):
        if delimiter := _delimiter_of_heading(line.text):
            above = [earlier for earlier in lines[:index] if _words(earlier.text)]
            comments = [later for later in everything[line.number :] if later.text.lstrip().startswith("#")]
            return _table(lines[index:], delimiter, above, comments)
        words = _words(line.text)
        if words and all(_is_name(_unqualified(word)) for word in words):
            break  # The names have begun, so a later line is no heading.
    return _list([line for line in lines if _words(line.text)])


# ---- tables ---------------------------------------------------------------------------------------------------------


def _delimiter_of_heading(text: str) -> str | None:
    """Return the delimiter with which the line has a heading for nodes, or None."""
    for delimiter in _DELIMITERS:
        try:
            _, cells = next(_rows([_Line(0, text)], delimiter))
        except DocumentError:
            continue
        if any(map(_HEADING.fullmatch, cells)):
            return delimiter
    return _SPACES if any(map(_HEADING.fullmatch, _aligned_cells(text))) else None


def _aligned_cells(text: str) -> list[str]:
    """Split at runs of spaces. A title such as `Node list` is one cell, but `name site` and `NAME STATUS` are two."""
    text = text.partition("#")[0].strip()
    has_mixed_case = not (text.islower() or text.isupper())
    if "  " in text or has_mixed_case:
        return re.split(r"\s{2,}", text)
    return text.split()


def _rows(lines: Sequence[_Line], delimiter: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the cells of each row, with the number of the line on which it begins."""
    if delimiter == _SPACES:
        yield from ((line.number, _aligned_cells(line.text)) for line in lines)
        return
    reader = csv.reader((f"{line.text}\n" for line in lines), delimiter=delimiter, skipinitialspace=True, strict=True)
    while reader.line_num < len(lines):
        index = reader.line_num  # A quoted value can span several lines.
        try:
            yield lines[index].number, [cell.strip() for cell in next(reader)]
        except csv.Error:
            message = "a quoted value is not closed, or text follows its closing quote; correct the quotes"
            raise DocumentError(message, lines[index].number) from None


def _table(lines: Sequence[_Line], delimiter: str, above: Sequence[_Line], comments: Sequence[_Line]) -> NodeNames:
    """Return the names in a table whose first line is its heading.

    `above` are the lines before the heading, and `comments` the lines after it that begin with #. Both are skipped, and
    are passed only so that the notes can mention them.
    """
    (heading_line, heading), *rows = _rows(lines, delimiter)
    columns = [index for index, cell in enumerate(heading) if _HEADING.fullmatch(cell)]
    if delimiter == _SPACES and columns == [0]:  # The other columns may have spaces in their values.
        heading = heading[:1]
        rows = [(line.number, line.text.split()[:1]) for line in lines[1:]]
    numbered_names = []
    for number, cells in rows:
        # Empty rows and repetitions of the heading are skipped.
        if any(cells) and cells != heading:
            numbered_names.append((number, _name_in_row(cells, number, heading, heading_line, columns)))
    if not numbered_names and len(_words(lines[0].text)) > 1:  # not a table, but one line of names
        return _list([*above, lines[0]])
    notes = [f"line {line.number} is above the heading, and was skipped" for line in above]
    if columns[0]:  # The # may be the first character of another column's value.
        notes += [f"line {line.number} begins with #, and was skipped" for line in comments if delimiter in line.text]
    return NodeNames(tuple(name for _, name in numbered_names), tuple(notes), _unlikely_name(numbered_names))


def _name_in_row(cells: Sequence[str], number: int, heading: Sequence[str], first: int, columns: list[int]) -> str:
    """Return the node that line `number` names in `columns`. The heading is in line `first`."""
    has_extra_values = any(cells[len(heading) :])
    # If the name comes first, missing cells after it cannot shift it.
    may_be_shifted = len(cells) < len(heading) and columns != [0]
    if has_extra_values or may_be_shifted:
        counts = f"the heading in line {first} has {len(heading)} columns, but this line has {len(cells)}"
        raise DocumentError(f"{counts}; give it one value for each column", number)
    name, *others = (cells[column].partition("#")[0].strip() for column in columns)
    if any(other != name for other in others):
        both = " and ".join(heading[column] for column in columns)
        raise DocumentError(f"the columns {both} differ; rename the heading of the one without nodes", number)
    if not name:
        raise DocumentError(f"its column {heading[columns[0]]} is empty; name the node or remove the line", number)
    return _checked(name, number)


# ---- lists ----------------------------------------------------------------------------------------------------------


def _list(lines: Sequence[_Line]) -> NodeNames:
    """Return the names in a file without a heading, where each word is a name."""
    rows = [(line.number, _words(line.text)) for line in lines]
    if all(_is_row_of_kubectl(line.text) for line in lines):
        rows = [(number, words[:1]) for number, words in rows]
    advice = f". {_ADD_HEADING}" if any(len(words) > 1 for _, words in rows) else ""
    numbered_names = [(number, _checked(word, number, advice)) for number, words in rows for word in words]
    return NodeNames(tuple(name for _, name in numbered_names), doubt=_unlikely_name(numbered_names) or _columns(rows))


def _is_row_of_kubectl(text: str) -> bool:
    """Return whether a line is like those of `kubectl get nodes --no-headers`, whose second column is the status."""
    cells = text.split()
    return len(cells) > 1 and bool(_NODE_STATUS.fullmatch(cells[1]))


def _words(text: str) -> list[str]:
    words = (word.strip("\"'") for word in re.split(r"[\s,;]+", text.partition("#")[0]))
    return [word for word in words if word]


def _columns(rows: Sequence[tuple[int, list[str]]]) -> DocumentError | None:
    """Return an error if the lines look like a table without a heading, and otherwise None.

    The names on one line usually differ only in their numbers. A word of another form may belong to another column.
    """
    if len(rows) < 2:
        return None
    for number, words in rows:
        shapes = [re.sub("[0-9]+", "0", _unqualified(word)) for word in words]
        if outlier := next((word for word, shape in zip(words, shapes, strict=True) if shape != shapes[0]), ""):
            return DocumentError(f'"{outlier}" may be a node or a value of another column. {_ADD_HEADING}', number)
    return None


# ---- names ----------------------------------------------------------------------------------------------------------


def _unlikely_name(numbered_names: Sequence[tuple[int, str]]) -> DocumentError | None:
    """Return an error for the first name that looks like a heading or a total, or None."""
    for number, name in numbered_names:
        if _NOT_A_NAME.fullmatch(name):
            advice = "Head the nodes' column with name, and remove other lines that name no node"
            return DocumentError(f'"{name}" may be a node, a heading or a total. {advice}', number)
    return None


def _checked(word: str, line: int, advice: str = "") -> str:
    name = _unqualified(word)
    if _is_name(name):
        return name
    if is_garbled(word):
        raise DocumentError(f"it {NOT_UTF8}", line)
    rule = "write it in lower case" if _is_name(name.lower()) else "a name consists of a-z, 0-9, - and dots"
    raise DocumentError(f'"{printable(word)}" is not a node name; {rule}{advice}', line)


def _unqualified(word: str) -> str:
    return word.removeprefix("node/")


def _is_name(text: str) -> bool:
    return is_text(text, limits.SUBDOMAIN, limits.MAX_NAME_LENGTH)
