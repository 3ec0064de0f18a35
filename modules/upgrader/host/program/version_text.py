"""Finds a program's own version in what it prints, among addresses, paths and the versions of its libraries."""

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


def version_in(output: str) -> str:
    """Return the first version with three numbers (`KubeEdge v1.23.0` → `v1.23.0`), or an empty string."""
    found = _THREE_NUMBERS.search(output)
    return normalised(found[0]) if found else ""


def any_version_in(output: str, *, failed: bool = False) -> str:
    """Return the version, which has two to four numbers, or an empty string.

    It is on the first line that has one and is no complaint. If the program has `failed`, any number may occur in its
    output, so less is accepted.
    """
    text = _PATH.sub("", output)
    for line in text.splitlines():
        if found := _on_line(line[:_MAX_LINE], failed=failed):
            return found
    return "" if failed else version_in(text)


def _on_line(line: str, *, failed: bool) -> str:
    found = [one for one in _ANY.finditer(line) if _is_plausible(one, failed=failed)]
    if not found:
        return ""
    found = [one for one in found if line.count("(", 0, one.start()) <= line.count(")", 0, one.start())] or found
    aside = _ASIDE.search(line, found[0].end())
    labelled = (one for one in found if _is_labelled(one) and (aside is None or one.start() < aside.start()))
    return normalised((found[0] if version_in(found[0][0]) else next(labelled, found[0]))[0])


def _is_plausible(found: re.Match[str], *, failed: bool) -> bool:
    before = found.string[: found.start()]
    if _COMPLAINT.search(before) or _LEGAL.search(before) or not is_any_version(found[0]):
        return False
    if _is_labelled(found) or _THREE_NUMBERS.fullmatch(found[0]):
        return True
    parts = found[0].split(".")
    is_address = len(parts) == 4 and all(part.isdecimal() and int(part) < 256 for part in parts)
    is_time = before.strip() in ("(", "[")  # Logs begin their lines so.
    return not (failed or is_time or _COMPLAINT.search(found.string) or (is_address and len(before.split()) > 1))


def _is_labelled(found: re.Match[str]) -> bool:
    return found[0].startswith("v") or bool(_LABEL.search(found.string, 0, found.start()))


def up_to_complaint(output: str) -> list[str]:
    """Return the lines up to the one that best says what went wrong. A usage text often follows that line."""
    lines = output.strip().splitlines()
    if any(line.startswith("Traceback") for line in lines):
        return lines
    return lines[: next((at for at, line in enumerate(lines, 1) if _COMPLAINT.search(line)), 1)]
