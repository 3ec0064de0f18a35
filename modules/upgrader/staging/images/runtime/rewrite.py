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
_GO_ONLY = re.compile(rf"\\Q(.*?)(?:\\E|$)|\\.|\(\?<(?=\w)|\[:({'|'.join(_CLASSES)}):\]")
_REFERENCE = re.compile(r"\$(?:(\$)|(\w+)|\{(\w+)\})", re.ASCII)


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
    copied = 0
    position = 0
    while position <= len(text) and (match := compiled.search(text, position)):
        result += text[copied : match.start()]
        if match.end() > copied or match.start() == 0:
            result += _expanded(replacement, match)
        copied = match.end()
        position = max(match.end(), position + 1)
    return result + text[copied:]


def _translated(match: re.Match[str]) -> str:
    """Return Python's spelling of a piece of Go's regular expression syntax."""
    if match[1] is not None:
        return re.escape(match[1])
    return _CLASSES[match[2]] if match[2] else {r"\z": r"\Z", "(?<": "(?P<"}.get(match[0], match[0])


def _expanded(replacement: str, match: re.Match[str]) -> str:
    """Fill in `$1`, `${1}` and `$name`. A name is as long as possible, and an unknown one stands for nothing."""
    groups = {str(number): match[number] for number in range(match.re.groups + 1)} | match.groupdict()
    return _REFERENCE.sub(lambda reference: reference[1] or groups.get(reference[2] or reference[3]) or "", replacement)
