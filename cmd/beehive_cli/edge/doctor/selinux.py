"""The check of a host with SELinux: the labels of Beehive's programs, and what the policy has denied them."""

import contextlib
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from beehive_cli.doctor.findings import Check, Finding
from modules.upgrader.host.interface import selinux

_TAIL = 8 * 1024 * 1024
_RECENT = 3600
_MAX_NAMED = 5
_TIME = re.compile(r"audit\((?P<seconds>[0-9]{1,12})")
_JOURNAL = ("journalctl", "--no-pager", "--output=cat", "--since=-1h", "_TRANSPORT=audit", "_TRANSPORT=kernel")


def labels_and_denials(root: Path, now: float, output: Callable[..., str], check: Check) -> Iterator[Finding]:
    """Check the programs' SELinux labels and the recent denials, if the host has SELinux. `output` runs a command."""
    if not selinux.is_enabled():
        return
    programs = {(root / "usr/local/lib/beehive" / link / "beehive").resolve() for link in ("current", "tool")}
    findings = [
        check.warning(
            f"{program} has the type {selinux.type_of(program) or 'none'}, so SELinux may confine or refuse its units",
            f"chcon -t {selinux.PROGRAM_TYPE} {program} && systemctl restart beehive-edge",
        )
        for program in sorted(programs)
        if program.exists() and selinux.type_of(program) != selinux.PROGRAM_TYPE
    ]
    lines = f"{_audit_log(root)}\n{output(*_JOURNAL)}".splitlines()
    denials = dict.fromkeys(filter(None, (_denial(line, now) for line in reversed(lines))))
    findings += [
        check.warning(denial, "ausearch -m avc -ts today | grep beehive") for denial in list(denials)[:_MAX_NAMED]
    ]
    yield from check.or_ok(findings, "the programs are labelled, and no denial was logged in the last hour")


def _audit_log(root: Path) -> str:
    with contextlib.suppress(FileNotFoundError), (root / "var/log/audit/audit.log").open("rb") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL))
        return file.read(_TAIL).decode(errors="replace")
    return ""


def _denial(line: str, now: float) -> str | None:
    """Describe the line if it is a recent, enforced denial that concerns Beehive."""
    _, _, denied = line.partition(" denied  { ")
    access, _, rest = denied.partition(" }")
    if "beehive" not in rest or "permissive=1" in rest:
        return None
    logged_at = _TIME.search(line)
    if logged_at and int(logged_at["seconds"]) < now - _RECENT:
        return None
    assignments = (word.partition("=") for word in rest.split())
    fields = {key: value.strip('"') for key, _, value in assignments}
    source = _type_in(fields.get("scontext", ""))
    target = _type_in(fields.get("tcontext", ""))
    resource = " ".join(fields[key] for key in ("tclass", "path", "name", "dest") if key in fields)
    return f"SELinux denied {fields.get('comm', 'a process')} ({source}) the access {access} to {resource} ({target})"


def _type_in(context: str) -> str:
    """Return the type in an SELinux context, which has the form user:role:type:level."""
    parts = context.split(":")
    return parts[2] if len(parts) > 2 else ""
