"""Applies the `rewrite` rules of K3s and RKE2, which are regular expressions in Go's syntax and with its results."""

import re
from collections.abc import Callable, Mapping

_CLASSES = {
    "alnum": "0-9A-Za-z",
    "alpha": "A-Za-z",
    "digit": "0-9",
    "lower": "a-z",
    "upper": "A-Z",
    "word": r"\w",
    "xdigit": "0-9A-Fa-f",
}
_GO_ONLY = re.compile(
    r"\\Q(?P<literal>.*?)(?:\\E|$)"
    r"|\\."  # Every escape is matched, so that its second character is not taken for syntax.
    r"|\(\?<(?=\w)"
    rf"|\[:(?P<posix_class>{'|'.join(_CLASSES)}):\]"
)
_SPELLINGS = {r"\z": r"\Z", "(?<": "(?P<"}
_REFERENCE = re.compile(r"\$(?:(?P<dollar>\$)|(?P<name>\w+)|\{(?P<braced_name>\w+)\})", re.ASCII)


def rewritten(path: str, rules: Mapping[str, str], note: Callable[[str], None]) -> str:
    """Return the result of the first rule that changes the repository's path. `note` is told of invalid rules."""
    for pattern, replacement in rules.items():
        try:
            result = replace_all(pattern, path, replacement)
        except (re.error, OverflowError) as error:
            note(f"The rewrite rule {pattern!r} is ignored: {error}.")
        else:
            if result != path:
                return result
    return path


def replace_all(pattern: str, text: str, replacement: str) -> str:
    """Do what Go's `ReplaceAllString` does. Unlike Python, it ignores an empty match right after another match."""
    compiled = re.compile(_GO_ONLY.sub(_translated, pattern), re.ASCII)
    result = ""
    # `copied` is the end of the last match, up to which `result` is complete. `position` is where the next search
    # begins. It always advances, so that an empty match is not found again.
    copied = 0
    position = 0
    while position <= len(text) and (match := compiled.search(text, position)):
        result += text[copied : match.start()]
        is_empty_after_match = match.end() <= copied and match.start() != 0
        if not is_empty_after_match:
            result += _expanded(replacement, match)
        copied = match.end()
        position = max(match.end(), position + 1)
    return result + text[copied:]


def _translated(match: re.Match[str]) -> str:
    """Return Python's spelling of a piece of Go's regular expression syntax."""
    if match["literal"] is not None:
        return re.escape(match["literal"])
    if match["posix_class"]:
        return _CLASSES[match["posix_class"]]
    return _SPELLINGS.get(match.group(), match.group())


def _expanded(replacement: str, match: re.Match[str]) -> str:
    """Fill in `$1`, `${1}` and `$name`. A name is as long as possible, and an unknown one stands for nothing."""
    groups = {str(number): match[number] for number in range(match.re.groups + 1)} | match.groupdict()

    def value_of(reference: re.Match[str]) -> str:
        if reference["dollar"]:
            return "$"
        return groups.get(reference["name"] or reference["braced_name"]) or ""

    return _REFERENCE.sub(value_of, replacement)
