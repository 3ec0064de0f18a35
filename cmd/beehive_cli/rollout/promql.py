"""Find the names of the metrics in a valid PromQL query."""

import re

_STRING = r""""(?:\\.|[^"\\])*"?|'(?:\\.|[^'\\])*'?|`[^`]*`"""
_NAME = r"[A-Za-z_:][A-Za-z0-9_:]*"
_WORD = re.compile(rf"#[^\n]*|{_STRING}|\[[^\]]*\]?|\.?[0-9][A-Za-z0-9_.]*|{_NAME}|[=!]~|[=!<>]=|\S")
_BEFORE_LABELS = frozenset({"by", "without", "on", "ignoring", "group_left", "group_right"})
_KEYWORDS = _BEFORE_LABELS | {"and", "or", "unless", "atan2", "bool", "offset", "inf", "nan"}


def metric_names(query: str) -> list[str]:
    """Return each metric that the query selects by name, once. Those that a regular expression selects are left out.

    A metric is either a bare name or the value of a `__name__="…"` matcher. Other names inside `{…}`, and those in a
    list such as `by (…)`, are labels.
    """
    words = [token for token in _WORD.findall(query) if not token.startswith("#")]
    names = []
    closing_bracket = ""
    for index, word in enumerate(words):
        following = words[index + 1].lower() if index + 1 < len(words) else ""
        if closing_bracket:  # inside a list of labels or of matchers
            if word == "__name__" and following == "=" and index + 2 < len(words):
                unquoted = words[index + 2][1:-1]
                if re.fullmatch(_NAME, unquoted):
                    names.append(unquoted)
            if word == closing_bracket:
                closing_bracket = ""
        elif word == "{" or (word.lower() in _BEFORE_LABELS and following == "("):
            closing_bracket = ")" if following == "(" else "}"
        elif _is_metric(word, following):
            names.append(word)
    return list(dict.fromkeys(names))


def _is_metric(word: str, following: str) -> bool:
    """Return whether a word outside brackets names a metric. The word that follows reveals a function."""
    is_function = following in ("(", "by", "without")
    return bool(re.fullmatch(_NAME, word)) and word.lower() not in _KEYWORDS and not is_function
