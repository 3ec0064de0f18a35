"""Generates small repositories and host policies, for an upgrade of `gen-app` from 2.0.0 to 2.1.0."""

import random
from dataclasses import dataclass, field

APP, CLI, LIB, EXTRA, OTHER = "gen-app", "gen-cli", "gen-lib", "gen-extra", "gen-other"
OLD, NEW, REVISED, CANDIDATE, LATER = "2.0.0-1", "2.1.0-1", "2.1.0-2", "2.1.0-rc1", "3.0.0-1"
DATA, SETTINGS = "/opt/gen", "/etc/gen"

_COMMON = {
    "cli is listed": 0.4,
    "app is held": 0.4,
    "lib is held": 0.12,
    "lib is manual": 0.3,
    "lib is pinned": 0.08,
    "later lib is forbidden": 0.25,
    "extra is held": 0.12,
    "revision": 0.5,
    "revision is forbidden": 0.3,
    "second repository is not preferred": 0.4,
    "release candidate": 0.4,
    "later version": 0.5,
    "recommendation": 0.3,
    "conflict": 0.05,
    "file moves to app": 0.4,
    "file moves to extra": 0.4,
    "conffile is added": 0.4,
    "conffile is dropped": 0.3,
    "conffile moves to extra": 0.25,
    "file is patched": 0.25,
    "file is in the way": 0.25,
    "documentation is excluded": 0.3,
    "preinst fails": 0.1,
    "rollback is requested": 0.4,
    "cli is new already": 0.15,
}
_OF_APT = {
    "app is forbidden": 0.05,
    "app is pinned": 0.2,
    "app is automatic": 0.15,
    "lib is selected for removal": 0.1,
    "extra was removed": 0.15,
    "pre-dependency": 0.3,
    "postinst fails": 0.15,
    "default release": 0.3,
    "hook": 0.4,
    "cache is elsewhere": 0.3,
    "quiet": 0.2,
    "automatic removal": 0.2,
    "diversion": 0.15,
}
_OF_DNF = {
    "holds are version locks": 0.4,
    "repository excludes app": 0.25,
    "signatures are required": 0.35,
    "packages are unsigned": 0.2,
    "key is unknown": 0.2,
}


@dataclass
class Build:
    """One version of a package. Its files below `SETTINGS` are configuration files."""

    name: str
    version: str
    files: set[str]
    relations: dict[str, list[str]] = field(default_factory=dict)
    """In Debian's syntax."""
    failing_script: str = ""

    @property
    def repository(self):
        return "second" if self.version == REVISED else "first"

    def relate(self, kind, text):
        self.relations.setdefault(kind, []).append(text)


class Case:
    """The traits that a seed selects, and the packages that have them."""

    def __init__(self, seed, *, is_apt):
        chance = random.Random(seed)
        shares = _COMMON | (_OF_APT if is_apt else _OF_DNF)
        self.traits = {trait for trait, share in shares.items() if chance.random() < share}
        for choices in (
            ("needs the same lib", "needs a newer lib", "needs any lib"),
            ("needs extra", "needs extra", "needs extra or other", "needs nothing new"),
            ("conffile is edited", "conffile is deleted", "conffile is a link", "conffile is untouched"),
        ):
            self.traits.add(chance.choice(choices))
        self.listed = [APP, CLI] if "cli is listed" in self else [APP]
        chance.shuffle(self.listed)

    def __contains__(self, trait):
        return trait in self.traits

    def builds(self):
        """Return the packages of both repositories."""
        optional = {REVISED: "revision", CANDIDATE: "release candidate", LATER: "later version"}
        versions = [NEW, *(version for version, trait in optional.items() if trait in self)]
        app = _build(APP, OLD, f"{DATA}/split", f"{SETTINGS}/dropped.conf", f"{SETTINGS}/split.conf")
        app.relate("Depends", f"{LIB} (= {OLD})" if "needs the same lib" in self else LIB)
        return [
            app,
            *map(self._new_app, versions),
            *(_build(LIB, version) for version in (OLD, NEW, LATER) if version != LATER or LATER in versions),
            _build(CLI, OLD, f"{DATA}/moved"),
            _build(CLI, NEW, *(() if "file moves to app" in self else (f"{DATA}/moved",))),
            _build(EXTRA, OLD),
            self._new_extra(),
            _build(OTHER, NEW),
        ]

    def _split(self):
        moves = {f"{DATA}/split": "file moves to extra", f"{SETTINGS}/split.conf": "conffile moves to extra"}
        return {path for path, trait in moves.items() if trait in self}

    def _new_extra(self):
        extra = _build(EXTRA, NEW, *self._split())
        if self._split():
            extra.relate("Replaces", f"{APP} (<< 2.1.0)")
            if "pre-dependency" not in self:
                extra.relate("Breaks", f"{APP} (<< 2.1.0)")
        return extra

    def _new_app(self, version):
        app = _build(APP, version, f"{DATA}/new", *({f"{DATA}/split", f"{SETTINGS}/split.conf"} - self._split()))
        relations = {
            "needs the same lib": ("Depends", f"{LIB} (= {NEW})"),
            "needs a newer lib": ("Depends", f"{LIB} (>= 2.1.0)"),
            "needs any lib": ("Depends", LIB),
            "needs extra": ("Pre-Depends" if "pre-dependency" in self else "Depends", f"{EXTRA} (>= 2.1.0)"),
            "needs extra or other": ("Depends", f"{EXTRA} (>= 2.1.0) | {OTHER}"),
            "recommendation": ("Recommends", OTHER),
            "conflict": ("Conflicts", CLI),
            "file moves to app": ("Replaces", f"{CLI} (<< 2.1.0)"),
        }
        for trait, relation in relations.items():
            if trait in self:
                app.relate(*relation)
        files = {"file moves to app": f"{DATA}/moved", "conffile is added": f"{SETTINGS}/conf.d/added.conf"}
        app.files |= {path for trait, path in files.items() if trait in self}
        if "conffile is dropped" not in self:
            app.files.add(f"{SETTINGS}/dropped.conf")
        app.failing_script = next((script for script in ("preinst", "postinst") if f"{script} fails" in self), "")
        return app


def _build(name, version, *files):
    return Build(name, version, {f"{DATA}/{name}", f"{DATA}/{name}.doc", f"{SETTINGS}/{name}.conf", *files})
