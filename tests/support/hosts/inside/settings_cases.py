"""Generates the units, environment files, configuration files and jobs that `settings.py` tries."""

import json
import resource

import yaml

from modules.upgrader.kinds.configuration import tree

HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
MAIN, DROP_INS, EDGECORE = "/case/config.yaml", "/case/conf.d", "/case/edgecore.yaml"
EDGED = ("modules", "edged", "tailoredKubeletConfig")
_OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
BASE_FLAGS = (
    f"--fail-swap-on=false --fail-cgroupv1=false --max-open-files={_OPEN_FILES} --oom-score-adj=0 "
    "--protect-kernel-defaults --client-ca-file=/root/client.crt --authorization-mode=AlwaysAllow "
    "--authentication-token-webhook=false --make-iptables-util-chains=false"
)
"""What a kubelet needs to run in a container without an API server, and to show the test its configuration."""
_BASE_EDGED = {"maxOpenFiles": _OPEN_FILES, "oomScoreAdj": 0, "protectKernelDefaults": True, "cgroupsPerQOS": True}
BASE_EDGECORE = {
    "edgecoreVersion": "v1.23.1",
    "modules": {"edgeHub": {"enable": False}, "eventBus": {"enable": False}, "edged": {EDGED[-1]: _BASE_EDGED}},
}
_SHARED = {
    "maxPods": ("max-pods", [0, 50, 110]),
    "podPidsLimit": ("pod-max-pids", [-5, -1, 0, 4096]),
    "imageGCHighThresholdPercent": ("image-gc-high-threshold", [85, 90, 95]),
    "imageMinimumGCAge": ("minimum-image-ttl-duration", ["0s", "120s", "1h"]),
    "nodeStatusUpdateFrequency": ("node-status-update-frequency", ["10s", "20s"]),
    "nodeStatusReportFrequency": ("", ["1m", "5m"]),
    "eventRecordQPS": ("event-qps", [0, 7]),
    "cpuCFSQuota": ("cpu-cfs-quota", [True, False]),
    "enableContentionProfiling": ("contention-profiling", [True, False]),
    "clusterDomain": ("cluster-domain", ["", "a.example", "1e3", "no"]),
    "clusterDNS": ("cluster-dns", [[], ["192.0.2.10"], ["192.0.2.11", "192.0.2.12"]]),
    "enforceNodeAllocatable": ("enforce-node-allocatable", [[], ["pods"], ["none"]]),
    "memoryThrottlingFactor": ("", [1e-05, 0.5]),
    "evictionHard": (
        "eviction-hard",
        [{}, {"memory.available": "50Mi"}, {"nodefs.available": "1%", "pid.available": "2%"}],
    ),
    "systemReserved": ("system-reserved", [{}, {"cpu": "60m"}, {"cpu": "100m", "memory": "10Mi"}]),
    "featureGates": ("feature-gates", [{"KubeletCrashLoopBackOffMax": True}, {"GracefulNodeShutdown": True}]),
    "registerWithTaints": ("", [[], [{"key": "a", "value": "b", "effect": "NoSchedule"}]]),
    "volumePluginDir": ("volume-plugin-dir", ["/var/plugins", "plugins"]),
    "logging.verbosity": ("v", [0, 1]),
}
FIELDS = {
    "kubelet": _SHARED
    | {
        "authentication.anonymous.enabled": ("anonymous-auth", [True, False]),
        "authorization.webhook": ("", [{"cacheAuthorizedTTL": "1m"}, {"cacheUnauthorizedTTL": "5s"}]),
        "kubeAPIQPS": ("kube-api-qps", [0, 20]),
        "mergeDefaultEvictionSettings": ("", [True, False]),
        "readOnlyPort": ("read-only-port", [0, 10255]),
    },
    "edgecore": _SHARED | {"featureGates": ("", [{"GracefulNodeShutdown": True}, {"MemoryQoS": False}])},
}
"""The flag and some values of each field. The flags are not taken from Beehive's table, which they test."""
_NEVER_NULL = ("Age", "Frequency", "Percent", "Factor")
"""The endings of the fields with whose null a program does not start."""


def text_of(value, separator=":"):
    """Write a value as in a job."""
    if isinstance(value, dict):
        return f"{{{','.join(f'{key}{separator}{text_of(inner)}' for key, inner in value.items())}}}"
    if isinstance(value, list):
        return f"{{{','.join(map(text_of, value))}}}"
    return value if isinstance(value, str) else json.dumps(value)


class Case:
    """One host and its jobs. All of them use the same few fields, so that they meet."""

    def __init__(self, name, random, width=4):
        self._name, self._random = name, random
        chosen = {*random.sample(list(FIELDS[name]), width), *(["evictionHard"] * random.randrange(2))}
        self._fields = {path: FIELDS[name][path] for path in sorted(chosen)}
        self._enforces = self._has_drop_ins = False

    def _some(self, share):
        for path, (flag, values) in self._fields.items():
            if self._random.random() < share:
                yield tuple(path.split(".")), flag, self._random.choice(values)

    def file(self, share=0.4):
        """Return a configuration file, in which a few values are null and a few keys have the wrong case."""
        settings, prefix = (HEADER, ()) if self._name == "kubelet" else (BASE_EDGECORE, EDGED)
        for keys, _, value in self._some(share):
            last = self._random.choice([keys[-1]] * 12 + [keys[-1].lower(), keys[-1].upper()])
            is_null = self._random.random() < 0.1 and not keys[-1].endswith(_NEVER_NULL)
            settings = tree.put(settings, (*prefix, *keys[:-1], last), tree.NULL if is_null else value)
        if self._random.random() < 0.3:
            return json.dumps(settings, indent=1)
        return yaml.safe_dump(settings).replace(": 1e3", ': "1e3"')

    def main_file(self):
        """A kubelet does not start if a drop-in removes a gate for which its main file has got a default."""
        text = self.file()
        return text.replace("KubeletCrashLoopBackOffMax", "GracefulNodeShutdown") if self._has_drop_ins else text

    def flags(self, share=0.07):
        words = []
        for _, flag, value in self._some(share):
            text = text_of(value, "<" if flag == "eviction-hard" else "=").strip("{}")
            forms = [f"--{flag}={text}", f"--{flag.replace('-', '_')}={text}"]
            forms += [f"--{flag}"] if value is True else [f"--{flag} {text}"] if text and value is not False else []
            argument = self._random.choice(forms) if flag else ""
            if flag == "enforce-node-allocatable" and value:
                # Repeated flags add up to one list, and a kubelet refuses any two of these items together.
                argument, self._enforces = "" if self._enforces else argument, True
            words += [argument] if argument else []
        return " ".join(words)

    def environment_file(self, name, share=0.07):
        forms = ["{}={}\n", '{}="{}"\n', "  {} = '{}'  \r\n", '{}="\\\n{}\n"', "{0}=--max-pods=1\n{0}={1}\n"]
        ignored = self._random.choice(["", f"\n#{name}=--max-pods=2\n", f"\nexport {name}=--max-pods=3\n"])
        return self._random.choice(forms).format(name, self.flags(share)) + ignored

    def host(self):
        """Return the lines of the unit's service, and the other files by path."""
        random = self._random
        if self._name == "edgecore":
            return f"ExecStart=/usr/bin/edgecore --config {EDGECORE}", {EDGECORE: self.file()}
        reads = random.choice(
            [f"--config={MAIN}"] * 3 + ["--config config.yaml --config-dir=conf.d"] * 4 + [f"--config-dir {DROP_INS}"]
        )
        self._has_drop_ins = "--config-dir" in reads
        files = {MAIN: self.main_file(), "/case/a.env": self.environment_file("A")}
        for name in random.sample(["10-a.conf", "10/b.conf", "50.yaml", "99-beehive/c.conf", "z.conf"], 2):
            files[f"{DROP_INS}/{name}"] = self.file(0.25)
        if random.random() < 0.5:
            files["/case/b.more"] = self.environment_file("B")
        is_open = random.random() < 0.4 and "authentication.anonymous.enabled" not in self._fields
        wrapper = random.choice([""] * 5 + ["/usr/bin/env "])
        lines = [
            "WorkingDirectory=/case",
            "EnvironmentFile=/case/a.env",
            "EnvironmentFile=-/case/*.more",
            f'Environment="READS={reads}" "B={self.flags()}" ONE=--node-labels=a=b GONE=--max-pods=4',
            "UnsetEnvironment=GONE",
            f"ExecStart={wrapper}/usr/bin/kubelet $READS {BASE_FLAGS} {'--anonymous-auth' * is_open} "
            f"{self.flags()} $A ${{ONE}} $B $GONE $OF_MANAGER",
        ]
        return "\n".join(lines).replace("%", "%%"), files

    def job(self):
        """Return the values of a job by their keys. None removes a value."""
        job = {}
        for keys, _, value in self._some(0.3):
            is_key = value and isinstance(value, dict) and self._random.random() < 0.6
            inner = (self._random.choice(list(value)),) if is_key else ()
            job[*keys, *inner] = None if self._random.random() < 0.15 else tree.get(value, inner)
        return job or self.job()
