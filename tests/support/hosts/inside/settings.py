# ruff: noqa: T201
"""Runs configuration updates on this host's real kubelet or EdgeCore, and compares each report with its `/configz`.

The arguments are the program, a function of this file, and that function's numbers. The test asks with a client
certificate, which Beehive lacks, so Beehive often has only its own rules.
"""

import collections
import contextlib
import json
import re
import shutil
import ssl
import subprocess
import sys
import time
import urllib.request
import uuid
from pathlib import Path

import yaml
from msgspec.structs import replace

from beehive.config import Duration
from beehive.errors import RejectedError
from modules.upgrader.config import Config, NamedTarget, Probe, Target
from modules.upgrader.host.host import Host
from modules.upgrader.host.services.invocation import next_invocation
from modules.upgrader.kinds.configuration import edgecore, schema, tree, values
from modules.upgrader.kinds.configuration.location import locate, program_of
from modules.upgrader.targets import Targets
from tests.support.hosts.inside.settings_cases import (
    BASE_EDGECORE,
    BASE_FLAGS,
    DROP_INS,
    EDGECORE,
    EDGED,
    HEADER,
    MAIN,
    Case,
    text_of,
)
from tests.support.tools.seeds import seeded
from tests.support.upgrader.updates import preview_of, run_update

FLAG_IS_GONE = "came from a flag"
_LINE = re.compile(r"(\S+): (?:stays|(.*?) ->) (.*) \[([^\[]*)\]")
_NOT_FROM_FILES = ("tlsCertFile", "tlsPrivateKeyFile", "kind", "apiVersion")


def _run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def _plain(value):
    """Return a value without what `/configz` leaves out or spells in its own way."""
    if isinstance(value, dict):
        return {key: plain for key, inner in value.items() if (plain := _plain(inner)) is not None} or None
    if isinstance(value, list):
        return [_plain(inner) for inner in value] or None
    return (value if values.seconds(value) is None else values.seconds(value)) or None


def _parsed(shown, like):
    if shown in ("(not set)", '""'):
        return None
    with contextlib.suppress(ValueError):
        return shown if isinstance(like, str) else json.loads(shown)
    return shown


class Service:
    """The real program under systemd."""

    def __init__(self, name):
        self.name, self.prefix = name, () if name == "kubelet" else EDGED
        self.counts = collections.Counter()
        self._tls = ssl._create_unverified_context(certfile="/root/client.crt", keyfile="/root/client.key")

    @property
    def host(self):
        probes = (Probe(tcp="127.0.0.1:10250" if self.name == "kubelet" else "127.0.0.1:10350"),)
        config = Config(soak=Duration(0), target=Target(probes=probes))
        if self.name == "edgecore":
            return Host(config)
        named = {"kubelet": NamedTarget(config_fields=("*",), probes=probes)}
        return Host(Targets(replace(config, targets=named)).settings("kubelet"))

    def install(self, lines, files):
        for directory in ("/case", "/var/lib/beehive"):
            shutil.rmtree(directory, ignore_errors=True)
        for directory in (DROP_INS, "/etc/kubeedge", "/var/lib/kubeedge"):
            Path(directory).mkdir(parents=True, exist_ok=True)
        unit = f"[Unit]\nStartLimitIntervalSec=0\n[Service]\nKillSignal=SIGKILL\n{lines}\n"
        for path, text in {**files, f"/etc/systemd/system/{self.name}.service": unit}.items():
            self.write(path, text)
        _run("systemctl", "daemon-reload")
        _run("systemctl", "restart", self.name)
        self.configz()

    def write(self, path, text):
        print(f"--- {path}\n{text}")
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(text)

    def pid(self):
        return int(_run("systemctl", "show", "--value", "--property=MainPID", self.name))

    def configz(self):
        url = "https://127.0.0.1:10250" if self.name == "kubelet" else "http://127.0.0.1:10350"
        for _ in range(1000):
            with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/configz", context=self._tls) as answer:
                return json.load(answer)["kubeletconfig"]
            if not self.pid():
                break
            time.sleep(0.2)
        raise AssertionError(_run("journalctl", "-n", "8", "-o", "cat", "-u", self.name))

    def predicted(self):
        host = self.host
        return program_of(host, locate(host).path, next_invocation(host), host.installed()).as_found()

    def assert_predicted(self):
        """Beehive's rules give the whole configuration of a process that has just started."""
        real, predicted = _plain(self.configz()), _plain(self.predicted().get(self.prefix))
        wrong = [one for one in tree.differences(real, predicted) if one.keys[0] not in _NOT_FROM_FILES]
        assert not wrong, f"(keys, real, predicted): {wrong}"
        self.counts["configurations"] += 1

    def job(self, job, *, name="", restores="", stopped=False):
        """Run a job, require that its report is true, and return its outcome with its lines or its reason."""
        fields = {schema.show((*self.prefix, *keys)): text_of(value) for keys, value in job.items()}
        before = self.configz()
        if stopped:
            _run("systemctl", "stop", self.name)
        print("job", name, fields, f"{restores=} {stopped=}")
        outcome, lines, predicted = self._run_job(fields, name or uuid.uuid4().hex, restores)
        print("   ", outcome, lines)
        self.counts[f"{'rollbacks' if restores else 'jobs'} {outcome}"] += 1
        _run("systemctl", "start", self.name)
        after = self.configz()
        if outcome in ("Successful", "Unchanged"):
            self._assert_lines(lines, before, after)
            self._assert_lines(predicted, before, after, may_doubt=True)
            for keys, value in job.items():
                self._assert_used(keys, value, after, lines)
        if outcome == "Successful":
            self.assert_predicted()
        return outcome, lines

    def _run_job(self, fields, name, restores):
        host = self.host
        try:
            found = preview_of(host, fields, restores)
        except RejectedError as error:
            return "refused", error.reason, ()
        if not found.restarts:
            return "Unchanged", found.lines, found.lines
        result, lines = run_update(host, fields, name, restores)
        return (result.code, result.reason, ()) if result.code else ("Successful", lines, found.lines)

    def _assert_used(self, keys, value, after, lines):
        """What a map has besides the job's keys must be named as a default."""
        used = tree.get(after, keys)
        for other in tree.differences(_plain(value), _plain(used), keys) if value is not None else ():
            path = schema.show((*self.prefix, *other.keys))
            assert other.old is None, other
            assert any(line.startswith(f"{path}:") and line.endswith("default]") for line in lines), other

    def _assert_lines(self, lines, before, after, *, may_doubt=False):
        doubts = any(line.startswith("not verified: the earlier") for line in lines)
        if may_doubt and any("may give it other flags" in line for line in lines):
            return
        named = {found[1]: found for found in map(_LINE.fullmatch, lines) if found}
        leaves = (keys for side in (before, after) for keys, _ in tree.leaves(side))
        for keys in dict.fromkeys(leaves):
            old, new = tree.get(before, keys), tree.get(after, keys)
            if line := named.pop(schema.show((*self.prefix, *keys)), None):
                assert _plain(_parsed(line[3], new)) == _plain(new), (line[0], new)
                assert doubts or _plain(_parsed(line[2] or line[3], old)) == _plain(old), (line[0], old)
            else:
                assert doubts or _plain(old) == _plain(new), f"no line names {keys}: {old} -> {new}"
        assert all(_plain(_parsed(line[3], None)) is None for line in named.values()), named


def generated(service, *seeds):
    """Try the host and the sequence of jobs, rollbacks, stops and edits by hand that each seed gives."""
    for seed in seeds:
        with seeded(seed) as chance:
            _try_case(service, chance)
        service.counts["hosts"] += 1
    print(dict(sorted(service.counts.items())))


def _try_case(service, chance):
    """The first configuration has many fields, and gets no jobs."""
    _run("systemctl", "unset-environment", "OF_MANAGER")
    service.install(*Case(service.name, chance, width=19).host())
    service.assert_predicted()
    case, done, is_pending = Case(service.name, chance), [], False
    _run("systemctl", "set-environment", f"OF_MANAGER={case.flags()}")
    service.install(*case.host())
    service.assert_predicted()
    for number in range(6):
        roll, before, pid = chance.random(), service.configz(), service.pid()
        if roll < 0.15 and service.name == "kubelet":
            service.write(*chance.choice([("/case/a.env", case.environment_file("A", 0.3)), (MAIN, case.main_file())]))
            is_pending, done = True, [(name, None, None) for name, _, _ in done]
        if roll > 0.7 and done:
            name, earlier, result = done.pop(chance.randrange(len(done)))
            outcome, message = service.job({}, restores=name)
            if result == before and name == f"job{number - 1}":
                assert (outcome, service.configz()) == ("Successful", earlier)
        else:
            outcome, message = service.job(
                case.job(), name=f"job{number}", stopped=0.2 < roll < 0.35 and not is_pending
            )
            if outcome == "Successful":
                done.append((f"job{number}", before, None if is_pending else service.configz()))
        # Behind a wrapper, a flag that was added or removed since the start shows only after the restart.
        names_flag = "outranks the file" in message or FLAG_IS_GONE in message
        shows_late = is_pending and next_invocation(service.host).is_wrapped and names_flag
        is_pending &= service.pid() == pid
        assert outcome in ("Successful", "Unchanged", "refused") or (shows_late and outcome == "RolledBack"), message
        if outcome == "refused":
            assert re.search("outranks|applied later|remove it there|would use|after that job", message), message


def _install_kubelet(service, flags="", more="", **settings):
    lines = f"EnvironmentFile=-/case/a.env\n{more}\nExecStart=/usr/bin/kubelet --config={MAIN} {BASE_FLAGS} {flags} $A"
    service.install(lines, {MAIN: yaml.safe_dump(HEADER | settings)})


def reported_cases(service):
    """The cases that users have reported. The first is tried while the kubelet is stopped."""
    flags = {
        "--anonymous-auth=true": ("authentication.anonymous.enabled", False),
        "--image-gc-high-threshold=95": ("imageGCHighThresholdPercent", 90),
        "--pod-max-pids=500": ("podPidsLimit", 100),
        "--kube-api-qps=5": ("kubeAPIQPS", 10),
        "--authorization-mode=AlwaysAllow": ("authorization.mode", "Webhook"),
    }
    _install_kubelet(service, more=f'Environment="A={" ".join(flags)}"')
    for number, (flag, (path, value)) in enumerate(flags.items()):
        outcome, message = service.job({tuple(path.split(".")): value}, stopped=number == 0)
        assert (outcome, f"flag {flag.partition('=')[0]} outranks" in message) == ("refused", True)
    assert service.job({("imageGCHighThreshold",): 90})[1].endswith("the nearest is imageGCHighThresholdPercent")
    thresholds = service.configz()["evictionHard"]
    assert service.job({("evictionHard", "memory.available"): "50Mi"})[0] == "Successful"
    assert service.configz()["evictionHard"] == thresholds | {"memory.available": "50Mi"}


def changes_at_the_start(service):
    """What a unit writes as it starts shows only after the restart."""
    for command, expected in {
        f"grep -q maxPods {MAIN} && echo A=--max-pods=9 > /case/a.env; true": "flag --max-pods outranks",
        f"sed -i /maxPods/d {MAIN}": "maxPods was overwritten",
    }.items():
        _install_kubelet(service, more=f"ExecStartPre=/bin/sh -c '{command}'")
        outcome, reason = service.job({("maxPods",): 50})
        assert (outcome, expected in reason) == ("RolledBack", True)


def edit_that_is_not_in_use(service):
    """A file that has the value does not make the job Unchanged, whether the kubelet can be asked or not."""
    for flags in ("", "--anonymous-auth"):
        _install_kubelet(service, flags)
        service.write(MAIN, yaml.safe_dump(HEADER | {"maxPods": 50, "kubeAPIQPS": 7}))
        outcome, lines = service.job({("maxPods",): 50})
        assert (outcome, service.job({("maxPods",): 50})[0]) == ("Successful", "Unchanged")
    assert "kubeAPIQPS: 50 -> 7 [running process -> config.yaml]" in lines


def dependent_default(service):
    _install_kubelet(service)
    assert "serializeImagePulls: true -> false [default]" in service.job({("maxParallelImagePulls",): 3})[1]


def flag_removed_behind_a_wrapper(service):
    """The running kubelet has the job's value from a flag, so the first job does not write it."""
    lines = f"EnvironmentFile=/case/a.env\nExecStart=/usr/bin/env /usr/bin/kubelet --config={MAIN} {BASE_FLAGS} $A"
    service.install(lines, {MAIN: yaml.safe_dump(HEADER), "/case/a.env": "A=--max-pods=50"})
    service.write("/case/a.env", "A=")
    fields = {("maxPods",): 50, ("kubeAPIQPS",): 7}
    outcome, reason = service.job(fields)
    assert (outcome, f"maxPods {FLAG_IS_GONE}" in reason) == ("RolledBack", True), reason
    assert (service.job(fields)[0], service.configz()["maxPods"]) == ("Successful", 50)


def stopped_behind_a_wrapper(service):
    """The flags show only once the program runs. They must not be reported as changes that the job has made."""
    service.install(f"ExecStart=/usr/bin/env /usr/bin/kubelet --config-dir={DROP_INS} {BASE_FLAGS}", {})
    outcome, message = service.job({("maxPods",): 50}, stopped=True)
    assert (outcome, [line.partition(":")[0] for line in message if _LINE.fullmatch(line)]) == (
        "Successful",
        ["maxPods"],
    )


def keys_in_the_wrong_case(service):
    """A drop-in's key in capitals counts only where the kubelet has not encoded the proper one, which comes later."""
    zeros = {"readOnlyPort": 0, "clusterDomain": "", "enableContentionProfiling": False, "eventRecordQPS": 0}
    zeros |= {"tracing": {"samplingRatePerMillion": 0}}
    capitals = {"ReadOnlyPort": 10255, "ClusterDomain": "a", "EnableContentionProfiling": True, "EventRecordQPS": 7}
    capitals |= {"SingleProcessOOMKill": True, "Tracing": {"samplingRatePerMillion": 1}, "Logging": {"verbosity": 1}}
    capitals |= {"ImageMaximumGCAge": "5h", "ShutdownGracePeriod": "9s", "EnableSystemLogQuery": True}
    for main, earlier in ((zeros, {}), ({}, zeros), ({}, {}), ({}, {"imageMaximumGCAge": None, "logging": None})):
        files = {MAIN: main, f"{DROP_INS}/1.conf": earlier, f"{DROP_INS}/2.conf": capitals}
        lines = f"ExecStart=/usr/bin/kubelet --config={MAIN} --config-dir={DROP_INS} {BASE_FLAGS}"
        service.install(lines, {path: yaml.safe_dump(HEADER | settings) for path, settings in files.items()})
        service.assert_predicted()


def flags_of_the_table(service):
    """The kubelet marks the flags that stand for a field, except for a few that it does not deprecate."""
    text = _run("kubelet", "--help")
    helps = dict(re.findall(r"(?ms)^ +(?:-\w, )?--([\w-]+)(.*?)(?=^ +(?:-\w, )?--\w|\Z)", text))
    marked = {name for name, remedy in helps.items() if "should be set via the config file" in remedy}
    minor = int(_run("kubelet", "--version").split(".")[1])
    listed = {field.flag for field in schema.kubelet_fields_of(minor).values()} - {""}
    assert len(marked) > 80
    assert marked <= listed <= set(helps), (marked - listed, listed - set(helps))


def _install_edgecore(service, settings):
    service.install(f"ExecStart=/usr/bin/edgecore --config {EDGECORE}", {EDGECORE: yaml.safe_dump(settings)})


def other_modules(service):
    """An EdgeCore of another version than its file's writes all that it has read, also beyond `/configz`."""
    of_host = ("hostnameOverride", "httpServer", "server", "edgecoreVersion")

    def differences(predicted, text):
        found = tree.differences(_plain(predicted), _plain(yaml.safe_load(text)))
        return [one for one in found if one.old is not None or one.keys[-1] not in of_host]

    assert not (wrong := differences(edgecore.defaults(), _run("edgecore", "--defaultconfig"))), wrong
    _install_edgecore(service, tree.put(BASE_EDGECORE, ("modules", "EdgeHub"), {"heartbeat": 7, "MessageQPS": 8}))
    fields = {"modules.edgeHub.heartbeat": "30", "modules.serviceBus": "{port:9061}", "modules.edged.nodeLabels.a": "1"}
    assert not run_update(service.host, fields)[0].code
    predicted = service.predicted().values
    _install_edgecore(service, yaml.safe_load(Path(EDGECORE).read_text()) | {"edgecoreVersion": "v1.0.0"})
    assert not (wrong := differences(predicted, Path(EDGECORE).read_text())), wrong


def ignored_field(service):
    """The check refuses the field that EdgeCore drops. Without that rule, asking it has the job rolled back."""
    _install_edgecore(service, BASE_EDGECORE)
    job = {("crashLoopBackOff", "maxContainerRestartPeriod"): "30s"}
    assert service.job(job)[0] == "refused"
    edgecore._IGNORED = ()
    outcome, reason = service.job(job)
    assert (outcome, "maxContainerRestartPeriod as (not set)" in reason) == ("RolledBack", True)


if __name__ == "__main__":
    globals()[sys.argv[2]](Service(sys.argv[1]), *sys.argv[3:])
