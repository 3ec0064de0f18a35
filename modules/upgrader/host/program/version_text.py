"""Finds a program's own version in what it prints, among addresses, paths and the versions of its libraries."""

import itertools
import re

from beehive.api.values.version import is_any_version, normalised

_SUFFIX = r"(?:-[0-9A-Za-z_.-]*[0-9A-Za-z_])?(?:\+[0-9A-Za-z_.-]*[0-9A-Za-z_])?"
_THREE_NUMBERS = re.compile(
    r"(?<![\w.])(?![0-9]+(?:\.[0-9]+){3})"  # an IPv4 address in a warning is not a version
    rf"v?[0-9]+\.[0-9]+\.[0-9]+{_SUFFIX}"
)
_ANY = re.compile(
    r"(?<![\w.])(?<![0-9]:)v?[0-9]++(?:\.[0-9]++){1,3}"
    rf"(?!\.[0-9]|:[0-9]| ?(?:%|[mµn]?s\b|[kKMG]i?B\b)){_SUFFIX}"  # a time, an address or a quantity is none
)
_LABEL = re.compile(r"""(?i)(?:version|release|\bver|\bv)[ \t:="']{0,16}\Z""")
_PATH = re.compile(r"(?<![\w.)/-])/\S++")
_ASIDE = re.compile(r"(?i)[(\[,;]|\b(?:with|using|built|on|for|from)\b")
_COMPLAINT = re.compile(
    r"(?i)(?:warn|warning|error|exception|fatal|failed|denied|cannot|can't|invalid|unrecogni[sz]ed"
    r"|unknown (?:flag|option|command|argument)|not (?:defined|found))(?![\w-])"
)
_LEGAL = re.compile(r"(?i)copyright|licen[cs]e")
_REQUIREMENT = re.compile(r"(?i)\b(?:requires|needs)\b")
_MAX_LINE = 500
INTERPRETER = re.compile(
    r"(?:(?:ba|da|a|k|z)?sh|python|pypy|perl|ruby|php|lua|luajit|node|nodejs|deno|bun|java|dotnet|mono|beam|beam\.smp)"
    r"[0-9.]*+"
)
"""The file names of interpreters."""
APPLICATION_SERVERS = (
    "gunicorn",
    "uvicorn",
    "hypercorn",
    "daphne",
    "granian",
    "waitress-serve",
    "uwsgi",
    "flask",
    "celery",
)
"""Programs that load an application which their command names. Their version is not the application's."""
_RUNTIMES = (
    *(
        "node\\.js",
        "c?python",
        "pypy",
        "openjdk",
        "java",
        "ruby",
        "this is perl",
        "php",
        "gnu bash",
        "werkzeug",
        "puma",
    ),
    *APPLICATION_SERVERS,
)
_OF_A_RUNTIME = re.compile(
    rf"(?i)(?:^|\b(?:starting|running) )\W{{0,8}}(?:{'|'.join(_RUNTIMES)})"
    r'[ :("]{1,4}(?:version[ :"]{1,4})?v?[0-9]'
)
_CRASH = re.compile(r"Traceback \(|^panic:|^Exception in thread|^\s+at \S|^[\w.]*(?:Error|Exception)\b[: ]")


def version_in(output: str) -> str:
    """Return the first version with three numbers (`KubeEdge v1.23.0` → `v1.23.0`), or an empty string."""
    match = _THREE_NUMBERS.search(output)
    return normalised(match[0]) if match else ""


def any_version_in(output: str, *, failed: bool = False) -> str:
    """Return the version, which has two to four numbers, or an empty string.

    It is taken from the first line that has one and is neither an error message nor about an interpreter or an
    application server. If the program has `failed`, only a labelled or three-part version counts, and nothing from a
    crash report does.
    """
    lines = [line for line in _PATH.sub("", output).splitlines() if not _OF_A_RUNTIME.search(line[:_MAX_LINE])]
    if failed:
        lines = list(itertools.takewhile(lambda line: not _CRASH.search(line[:_MAX_LINE]), lines))
    for line in lines:
        if version := _on_line(line[:_MAX_LINE], failed=failed):
            return version
    # No line has a plausible version. If the program has succeeded, any version with three numbers is accepted.
    return "" if failed else version_in("\n".join(line for line in lines if not _CRASH.search(line[:_MAX_LINE])))


def _on_line(line: str, *, failed: bool) -> str:
    """Return the likeliest version on a line, or an empty string.

    Those outside parentheses are preferred. The first counts if it has three numbers. Otherwise one that follows a
    word such as `version` outranks it, unless that is in an aside such as `built with …`.
    """
    candidates = [match for match in _ANY.finditer(line) if _is_plausible(match, failed=failed)]
    if not candidates:
        return ""
    outside_parentheses = [match for match in candidates if not _is_in_parentheses(match)]
    candidates = outside_parentheses or candidates
    first = candidates[0]
    if version_in(first.group()):
        return normalised(first.group())
    aside = _ASIDE.search(line, first.end())
    for match in candidates:
        is_before_aside = aside is None or match.start() < aside.start()
        if is_before_aside and _is_labelled(match):
            return normalised(match.group())
    return normalised(first.group())


def _is_in_parentheses(match: re.Match[str]) -> bool:
    before = match.string[: match.start()]
    return before.count("(") > before.count(")")


def _is_plausible(match: re.Match[str], *, failed: bool) -> bool:
    """Return whether numbers on a line may be the program's version. Those without a label must pass more tests."""
    text = match.group()
    before = match.string[: match.start()]
    if any(words.search(before) for words in (_COMPLAINT, _LEGAL, _REQUIREMENT)) or not is_any_version(text):
        return False
    if _is_labelled(match) or _THREE_NUMBERS.fullmatch(text):
        return True
    if failed or _COMPLAINT.search(match.string):
        return False
    if before.strip() in ("(", "["):  # Logs begin their lines with a time in brackets.
        return False
    parts = text.split(".")
    may_be_address = len(parts) == 4 and all(part.isdecimal() and int(part) < 256 for part in parts)
    is_in_sentence = len(before.split()) > 1  # A version would follow at most the program's name.
    return not (may_be_address and is_in_sentence)


def _is_labelled(match: re.Match[str]) -> bool:
    return match.group().startswith("v") or bool(_LABEL.search(match.string, 0, match.start()))


def up_to_complaint(output: str) -> list[str]:
    """Return the lines up to the one that best says what went wrong. A usage text often follows that line."""
    lines = output.strip().splitlines()
    if any(line.startswith("Traceback") for line in lines):
        return lines
    for count, line in enumerate(lines, 1):
        if _COMPLAINT.search(line):
            return lines[:count]
    return lines[:1]
