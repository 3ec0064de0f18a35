"""An administrator's use of plain apt and dnf on a generated case. It runs only inside a test host."""

import hashlib
import re
import shutil
import subprocess
from pathlib import Path

from tests.support.hosts.package_cases import APP, CANDIDATE, CLI, DATA, EXTRA, LATER, LIB, NEW, OLD, REVISED, SETTINGS

assert Path(__file__).is_relative_to("/opt/beehive"), "this changes the packages of the machine that it runs on"
WORK = Path("/srv/generated")
_ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin", "HOME": "/root"}
_REPOSITORIES = ("first", "second")


def shell(script, *, check=True):
    done = subprocess.run(
        ["sh", "-ec", script], stdin=subprocess.DEVNULL, capture_output=True, text=True, env=_ENVIRONMENT, check=False
    )
    assert not (check and done.returncode), f"{script}: {done.stdout}{done.stderr}"
    return done


def write(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


def _tree(build):
    tree = WORK / "trees" / f"{build.name}-{build.version}"
    for path in build.files:
        write(f"{tree}{path}", f"{path} of {build.name} {build.version}\n")
    return tree


def _chosen(case, by_trait):
    return [value for trait, value in by_trait.items() if trait in case]


def _pin(name, version, priority):
    return f"Package: {name}\nPin: version {version}\nPin-Priority: {priority}\n\n"


class PlainApt:
    """apt-get, apt-mark and dpkg."""

    places = "/etc/apt /var/lib/apt /var/lib/dpkg/status /var/lib/dpkg/diversions /var/lib/dpkg/info/gen-*"

    def __init__(self):
        shell("rm -rf /etc/apt/sources.list.d/* /var/lib/apt/lists/* /var/cache/apt/*.bin; dpkg --clear-avail")
        write("/etc/apt/sources.list", "".join(f"deb [trusted=yes] file:{WORK}/{one} ./\n" for one in _REPOSITORIES))
        write("/etc/dpkg/dpkg.cfg.d/fast", "force-unsafe-io\n")

    def publish(self, case):
        for name in _REPOSITORIES:
            (WORK / name).mkdir(parents=True)
            index = "".join(self._pack(build) for build in case.builds() if build.repository == name)
            write(WORK / name / "Packages", index)
            release = f"Suite: {name}\nDate: Sat, 01 Jan 2022 00:00:00 UTC\n"
            if name == "second" and "second repository is not preferred" in case:
                release += "NotAutomatic: yes\n"
            release += f"SHA256:\n {hashlib.sha256(index.encode()).hexdigest()} {len(index)} Packages\n"
            write(WORK / name / "Release", release)

    def _pack(self, build):
        tree, file = _tree(build), WORK / build.repository / f"{build.name}_{build.version}.deb"
        control = f"Package: {build.name}\nVersion: {build.version}\nArchitecture: all\nMaintainer: x\nDescription: x\n"
        control += "".join(f"{kind}: {', '.join(items)}\n" for kind, items in build.relations.items())
        write(tree / "DEBIAN/control", control)
        write(tree / "DEBIAN/conffiles", "".join(f"{path}\n" for path in sorted(build.files) if SETTINGS in path))
        scripts = {"postrm": f'[ "$1" != purge ] || rm -f {DATA}/database'}
        if build.failing_script:
            scripts[build.failing_script] = "exit 1"
        for name, text in scripts.items():
            write(tree / "DEBIAN" / name, f"#!/bin/sh\n{text}\n")
            (tree / "DEBIAN" / name).chmod(0o755)
        shell(f"dpkg-deb -Znone --build {tree} {file}")
        data = file.read_bytes()
        return f"{control}Filename: ./{file.name}\nSize: {len(data)}\nSHA256: {hashlib.sha256(data).hexdigest()}\n\n"

    def set_up(self, case):
        settings = {
            "default release": 'APT::Default-Release "first";',
            "hook": f'DPkg::Post-Invoke {{ "dpkg-query --show {APP} > {SETTINGS}/hook || true"; }};',
            "cache is elsewhere": 'Dir::Cache { archives "/var/lib/apt/debs"; pkgcache "/var/lib/apt/cache.bin"; };',
            "quiet": 'quiet "2";',
            "automatic removal": 'APT::Get::AutomaticRemove "true";',
            "documentation is excluded": 'DPkg::Options { "--path-exclude=*.doc"; };',
        }
        write("/etc/apt/apt.conf.d/50generated", "\n".join(_chosen(case, settings)) + "\n")
        shell("mkdir -p /var/lib/apt/debs/partial; apt-get update")
        shell(f"apt-get -y install {APP}={OLD} {CLI}={OLD} {LIB}={OLD}")
        commands = {
            "cli is new already": f"apt-get -y install {CLI}={NEW}",
            "extra was removed": f"apt-get -y install {EXTRA}={OLD}; apt-get -y remove {EXTRA}",
            "lib is manual": f"apt-mark manual {LIB}",
            "app is automatic": f"apt-mark auto {APP}",
            "lib is selected for removal": f"echo {LIB} deinstall | dpkg --set-selections",
            "app is held": f"apt-mark hold {' '.join(case.listed)}",
            "lib is held": f"apt-mark hold {LIB}",
            "extra is held": f"apt-mark hold {EXTRA}",
            "diversion": f"dpkg-divert --local --rename {DATA}/{APP}; echo wrapper > {DATA}/{APP}",
        }
        shell("\n".join((f"apt-mark auto {LIB}", *_chosen(case, commands))))
        pins = {
            "app is forbidden": _pin(APP, "2.1.*", -1),
            "app is pinned": _pin(APP, OLD, 1001),
            "lib is pinned": _pin(LIB, OLD, 1001),
            "later lib is forbidden": _pin(LIB, LATER, -1),
            "revision is forbidden": _pin(APP, REVISED, -1),
        }
        write("/etc/apt/preferences.d/50generated", "".join(_chosen(case, pins)))

    def upgrade(self, case):
        """Hide the versions that the job does not mean, so that apt itself chooses among the others."""
        pins = [_pin(APP, version, -1) for version in (OLD, CANDIDATE, LATER)]
        if "needs the same lib" in case:
            pins.append(_pin(LIB, LATER, -1))
        write("/etc/apt/preferences.d/00job", "".join(pins))
        names = " ".join(case.listed)
        options = "-y --no-install-recommends --no-auto-remove --no-remove -oDPkg::Options::=--force-confold"
        command = f"apt-get {options} install {names}"
        if "app is held" in case:
            command = f"apt-mark unhold {names}; {command}; apt-mark hold {names}"
        return shell(command, check=False)

    def versions(self):
        text = shell("dpkg-query --show --showformat='${Package} ${Version} ${db:Status-Status}\\n'").stdout
        return dict(re.findall(r"^(gen-\S+) (\S+) installed$", text, re.MULTILINE))

    def state(self):
        """Return all that dpkg and apt store. The order of lines has no meaning."""
        records = Path("/var/lib/dpkg/status").read_text().strip().split("\n\n")
        found = {record.partition("\n")[0]: sorted(record.splitlines()) for record in records}
        for file in (*Path("/var/lib/dpkg/info").glob("gen-*"), Path("/var/lib/dpkg/diversions")):
            found[str(file)] = sorted(file.read_text().splitlines())
        return found | {"automatic": shell("apt-mark showauto").stdout.split()}


class PlainDnf:
    """dnf 4 or dnf 5, whichever the host has."""

    places = "/etc/dnf /etc/yum.repos.d /var/lib/rpm /var/lib/dnf /usr/lib/sysimage /var/cache/dnf /var/cache/libdnf5"

    def __init__(self):
        self._dnf = "dnf5" if shutil.which("dnf5") else "dnf"
        shell("gpg -k gen || gpg --batch --passphrase '' --quick-generate-key gen rsa2048 sign never 2>/dev/null")

    def publish(self, case):
        specs = [self._spec(build) for build in case.builds()]
        macros = (
            f"_rpmdir {WORK}",
            "_rpmfilename %%{GROUP}/%%{NAME}-%%{VERSION}-%%{RELEASE}.rpm",
            "__os_install_post %{nil}",
            "__check_files %{nil}",
            "_binary_payload w0.ufdio",
        )
        defines = " ".join(f"--define='{one}'" for one in macros)
        shell(f"cd {WORK}; mkdir first second; rpmbuild -bb {defines} {' '.join(specs)}")
        if "signatures are required" in case and "packages are unsigned" not in case:
            shell(f"rpmsign -D '_gpg_name gen' -D '__gpg /usr/bin/gpg' --addsign {WORK}/*/*.rpm")
        if "key is unknown" not in case:
            shell(f"gpg --armor --export gen > {WORK}/key; rpm --import {WORK}/key")
        shell(f"cd {WORK}; createrepo_c --no-database first; createrepo_c --no-database second")

    def _spec(self, build):
        tree, (version, release) = _tree(build), build.version.split("-")
        lines = [f"Name: {build.name}", f"Version: {version}", f"Release: {release}", f"Group: {build.repository}"]
        lines += ["Summary: x", "License: MIT", "AutoReqProv: no"]
        tags = {"Depends": "Requires", "Recommends": "Recommends", "Conflicts": "Obsoletes", "Replaces": "Conflicts"}
        for kind, tag in tags.items():
            for item in build.relations.get(kind, ()):
                text = re.sub(r"[()]", "", item).replace("<<", "<")
                lines.append(f"{tag}: ({text.replace('|', 'or')})" if "|" in text else f"{tag}: {text}")
        lines += ["%description", "x", "%install", f"cp -a {tree}/. %{{buildroot}}"]
        if build.failing_script:
            lines += ["%pre -p <lua>", "error('refused')"]
        kinds = {".conf": "%config(noreplace)", ".doc": "%doc"}
        lines += ["%files", *(f"{kinds.get(Path(path).suffix, '')} {path}" for path in sorted(build.files))]
        write(f"{tree}.spec", "\n".join(lines) + "\n")
        return f"{tree}.spec"

    def set_up(self, case):
        self._configure(case.traits & {"documentation is excluded"}, [])
        cli = NEW if "cli is new already" in case else OLD
        manual = f"{LIB}-{OLD}" if "lib is manual" in case else ""
        shell(f"{self._dnf} -y -x '{LIB}-2.1*' -x '{LIB}-3*' install {APP}-{OLD} {CLI}-{cli} {manual}")
        self._configure(case.traits, case.listed if "app is held" in case else [])

    def _configure(self, traits, held):
        held = [*held, *_chosen(traits, {"lib is held": LIB})]
        forbidden = {
            "extra is held": EXTRA,
            "later lib is forbidden": f"{LIB}-3*",
            "revision is forbidden": f"{APP}-{REVISED}",
        }
        locked, excluded = (held, []) if "holds are version locks" in traits else ([], held)
        main = f"[main]\nbest=True\nexcludepkgs={','.join((*excluded, *_chosen(traits, forbidden)))}\n"
        write("/etc/dnf/dnf.conf", main + ("tsflags=nodocs\n" if "documentation is excluded" in traits else ""))
        write("/etc/dnf/plugins/versionlock.conf", "[main]\nenabled=1\nlocklist=/etc/dnf/plugins/versionlock.list\n")
        write("/etc/dnf/plugins/versionlock.list", "".join(f"{name}-0:{OLD}.*\n" for name in locked))
        condition = f'conditions = [{{key = "evr", comparator = "=", value = "{OLD}"}}]'
        locks = ", ".join(f'{{name = "{name}", {condition}}}' for name in locked)
        write("/etc/dnf/versionlock.toml", f'version = "1.0"\npackages = [{locks}]\n')
        excludes = ",".join(_chosen(traits, {"repository excludes app": APP, "lib is pinned": f"{LIB}-2.1*,{LIB}-3*"}))
        priority = 100 if "second repository is not preferred" in traits else 99
        text = "[{0}]\nname={0}\nbaseurl=file://{1}/{0}\nexcludepkgs={2}\npriority={3}\n"
        text += f"gpgcheck={'signatures are required' in traits}\n"
        repositories = (text.format("first", WORK, excludes, 99), text.format("second", WORK, excludes, priority))
        write("/etc/yum.repos.d/local.repo", "".join(repositories))

    def upgrade(self, case):
        """Release the listed packages. A repository's excludes are lifted together, as by --disableexcludes."""
        lifted = {"repository excludes app", "lib is pinned"} if "repository excludes app" in case else set()
        if "app is held" in case and "holds are version locks" not in case:
            lifted.add("revision is forbidden")  # All excludes of a listed package in dnf.conf are lifted.
        self._configure(case.traits - lifted, [])
        specs = " ".join(f"{name}-2.1.0" for name in case.listed)
        options = f"-y -x {APP}-{CANDIDATE} --setopt=install_weak_deps=False"
        return shell(f"{self._dnf} {options} install {specs}", check=False)

    def versions(self):
        return dict(line.split() for line in shell("rpm -qa --qf '%{NAME} %{EVR}\\n'").stdout.splitlines())

    def state(self):
        """Return the installed packages, the states of their files, and why dnf keeps them."""
        lifted = "--setopt=disable_excludes=*" if self._dnf == "dnf5" else "--disableexcludes=all"
        reasons = shell(f"{self._dnf} -q '{lifted}' repoquery --installed --qf '%{{name}}:%{{reason}}\\n'").stdout
        files = shell("rpm -qa --qf '[%{=NEVRA}:%{FILENAMES}:%{FILESTATES}\\n]'").stdout
        return {"reasons": sorted(reasons.split()), "files": sorted(files.split())}
