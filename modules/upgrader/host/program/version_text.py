"""Finds a program's own version in what it prints, among addresses, paths and the versions of its libraries."""

import itertools
import re

from beehive.api.version import is_any_version, normalised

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
_MAX_LINE = 500
INTERPRETER = re.compile(r"(?:(?:ba|da|a|k|z)?sh|python|pypy|perl|ruby|php|lua|node|nodejs|java|dotnet|mono)[0-9.]*+")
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
    return "" if failed else version_in("\n".join(line for line in lines if not _CRASH.search(line[:_MAX_LINE])))


def _on_line(line: str, *, failed: bool) -> str:
    """Return the likeliest version on a line, preferring one outside parentheses, or an empty string."""
    matches = [match for match in _ANY.finditer(line) if _is_plausible(match, failed=failed)]
    if not matches:
        return ""
    matches = [
        match for match in matches if line.count("(", 0, match.start()) <= line.count(")", 0, match.start())
    ] or matches
    aside = _ASIDE.search(line, matches[0].end())
    labelled = (match for match in matches if _is_labelled(match) and (aside is None or match.start() < aside.start()))
    return normalised((matches[0] if version_in(matches[0][0]) else next(labelled, matches[0]))[0])


def _is_plausible(match: re.Match[str], *, failed: bool) -> bool:
    before = match.string[: match.start()]
    if _COMPLAINT.search(before) or _LEGAL.search(before) or not is_any_version(match[0]):
        return False
    if _is_labelled(match) or _THREE_NUMBERS.fullmatch(match[0]):
        return True
    parts = match[0].split(".")
    is_address = len(parts) == 4 and all(part.isdecimal() and int(part) < 256 for part in parts)
    is_time = before.strip() in ("(", "[")  # Logs begin their lines so.
    return not (failed or is_time or _COMPLAINT.search(match.string) or (is_address and len(before.split()) > 1))


def _is_labelled(match: re.Match[str]) -> bool:
    return match[0].startswith("v") or bool(_LABEL.search(match.string, 0, match.start()))


def up_to_complaint(output: str) -> list[str]:
    """Return the lines up to the one that best says what went wrong. A usage text often follows that line."""
    lines = output.strip().splitlines()
    if any(line.startswith("Traceback") for line in lines):
        return lines
    return lines[: next((at for at, line in enumerate(lines, 1) if _COMPLAINT.search(line)), 1)]
