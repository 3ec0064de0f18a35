"""The import paths and names of earlier releases, which keep working as aliases.

`docs/bus-api.md` says which names are public. Whichever of them is renamed gets a line in one of the tables below.
Beehive's own code uses only the current names. `beehive/__init__.py` calls `install`, which applies the tables as each
module is imported, so that no module is loaded just for its aliases.
"""

import importlib
import sys
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from importlib.machinery import ModuleSpec
from itertools import accumulate, pairwise
from operator import attrgetter
from types import ModuleType
from typing import Any

MODULES: dict[str, str] = {
    "beehive.figures": "beehive.module_metrics",
    "beehive.seam": "beehive.error_boundary",
    "beehive.world": "beehive.environment",
    "beehive.cycles": "beehive.runtime.gc_scheduler",
    "beehive.record": "beehive.runtime.tracing",
    "beehive.local": "beehive.unix_socket",
    "beehive.notify": "beehive.runtime.sd_notify",
    "beehive.api.changes": "beehive.api.validation.immutability",
    "beehive.api.structural": "beehive.api.crd.openapi",
    "beehive.messages.objects": "beehive.messages.kubernetes",
    "beehive.messages.wire.reading": "beehive.messages.wire.decode",
    "beehive.messages.wire.writing": "beehive.messages.wire.encode",
    "beehive.messages.wire.posts": "beehive.messages.wire.http_reports",
    "modules.console": "beehive_cli.console",
    "modules.demo": "beehive_demo",
    "modules.installer": "beehive_cli.installer",
    "modules.ui": "beehive_cli.ui",
    "modules.kube": "modules.clients.kube",
    "modules.kube.config": "modules.clients.kube.config",
    "modules.net": "modules.clients.net",
    "modules.oci": "modules.clients.oci",
}
"""Old module -> current module."""

_REMARK_PREFIXES = """
    IGNORED_PROBES UNVERIFIED_TARGETS NO_BACKUP NOT_BACKED_UP NOT_RESTORED LEFT_BEHIND NOT_ALL_KEPT
    SETTINGS_NOT_SAVED SETTINGS_UNDONE NO_LONGER_NAMED NEW_VOLUME WILL_BE_REFUSED NOT_FOLLOWED COPIED_FROM_MEMORY
    RUNS_AS_ROOT KILLED_AT_STOP WORKERS_KILLED FILES_IN_USE LEFT_RUNNING LEFT_OUT EDITS_REPLACED
    TAKEN_FOR_OLD_RELEASE KEPT_IN_DIRECTORY EDITS_KEPT EDITS_RESTORED KEPT_OUT FOUND_KEPT FOUND_REPLACED
    ONLY_IN_BACKUP NOT_AS_RELEASED PERMISSIONS_LOST PUT_BACK REWOUND PODS_REWOUND TWINS_REWOUND VOLUMES_EMPTIED
    PODS_FAILED PODS_UNCHECKED REPLACED_FILES
"""
_REMARK_READERS = ("DATA_WARNINGS", "find_remarks", "find_unverified", "find_warnings")

NAMES: dict[str, dict[str, str]] = {
    "beehive.runtime.admin": {"Asked": "AdminRequest"},
    "beehive.api.v1alpha1.convert": {"MOST_ANNOTATIONS": "MAX_ANNOTATIONS_SIZE"},
    "beehive.api.v1alpha1.convert_entry": {"entry_shown": "project_entry", "entry_taken": "apply_entry"},
    "beehive.api.v1alpha1.convert_status": {
        "Halves": "SplitStatus",
        "shown": "project_status",
        "taken": "apply_status",
    },
    "beehive.api.values.limits": {
        "MOST_NODES": "MAX_NODES",
        "MOST_SECONDS": "MAX_SECONDS",
        "MOST_AT_ONCE": "MAX_CONCURRENCY",
        "MOST_RETRIES": "MAX_RETRIES",
        "MOST_CHECK_ITEMS": "MAX_CHECK_ITEMS",
        "MOST_SELECTOR_TERMS": "MAX_SELECTOR_TERMS",
        "MOST_SELECTOR_VALUES": "MAX_SELECTOR_VALUES",
        "MOST_ARCHITECTURES": "MAX_ARCHITECTURES",
        "LONGEST_VERSION": "MAX_VERSION_LENGTH",
        "LONGEST_IMAGE": "MAX_IMAGE_LENGTH",
        "LONGEST_NAME": "MAX_NAME_LENGTH",
        "LONGEST_JOB_NAME": "MAX_JOB_NAME_LENGTH",
        "LONGEST_LABEL": "MAX_LABEL_LENGTH",
        "LONGEST_LABEL_KEY": "MAX_LABEL_KEY_LENGTH",
        "LONGEST_TOLERANCE": "MAX_TOLERANCE_LENGTH",
        "LONGEST_DIGEST": "MAX_DIGEST_LENGTH",
        "LONGEST_TOKEN": "MAX_TOKEN_LENGTH",
    },
    "beehive.api.objects.nodeupgradejob": {"MOST_NODES": "beehive.api.values.limits:MAX_NODES"},
    "beehive.api.objects.remarks": {
        **{name: f"beehive.api.objects.remarks.codes:RemarkCode.{name}.prefix" for name in _REMARK_PREFIXES.split()},
        **{name: f"beehive.api.objects.remarks.text:{name}" for name in _REMARK_READERS},
    },
    "beehive.api.validation.size": {"beside": "base_size", "weight": "json_size", "LARGEST_OBJECT": "MAX_OBJECT_SIZE"},
    "beehive.api.validation.job_rules": {"shown": "printable"},
    "beehive.api.values.tolerance": {"Tolerance.most": "max_failures"},
    "beehive.bus": {"Questions": "PendingRequests", "Bus.questions": "pending_requests"},
    "beehive.config": {"Judged": "SelfValidating"},
    "beehive.bus.endpoint": {
        "Endpoint.last_sign": "last_progress",
        "Endpoint.may_hear": "has_publisher",
        "Endpoint.readied": "ready_event",
    },
    "beehive.environment": {"World": "Environment"},
    "beehive.error_boundary": {
        "Seam": "ErrorBoundary",
        "ErrorBoundary.set_aside": "failures",
        "ErrorBoundary.sets_aside": "record_failure",
    },
    "beehive.errors": {
        "Refused": "RejectedError",
        "Unavailable": "UnavailableError",
        "RuntimeFailed": "RuntimeFailedError",
        "Undeliverable": "UndeliverableError",
        "InboxFull": "InboxFullError",
        "NoAnswer": "RequestTimeoutError",
        "PeerFailed": "PeerFailedError",
    },
    "beehive.files": {"Files.beside": "replace_with"},
    "beehive.runtime.gc_scheduler": {"Cycles": "GcScheduler"},
    "beehive.bus.inbox": {
        "Inbox.in_hand": "current",
        "Inbox.drop_in_hand": "drop_current",
        "Inbox.let_go": "clear_current",
        "Inbox.line_up": "add_waiter",
        "Inbox.look": "after_receive",
        "Inbox.open_gate": "enable_fast_path",
        "Inbox.room": "fast_path_limit",
        "Inbox.gone": "dequeued",
    },
    "beehive.journal": {"Journal.faults": "problems", "Journal.set_aside": "quarantine"},
    "beehive.messages.attempts": {"InHand": "CurrentAttempt"},
    "beehive.messages.etcd": {"MembershipJudged": "QuorumEvaluated"},
    "beehive.messages.fleet": {"Tell": "SendToNode", "Answer": "PostResult", "Heard": "NodeMessage"},
    "beehive.messages.host": {
        "OwnerSaid": "ConfirmationGiven",
        "Verdict": "AttemptResult",
        "Evidence": "ObservedState",
        "Ended": "LastAttempt",
        "LookAtHost": "GetHostState",
        "Decided": "ConfirmationResult",
        "OwnerDecides": "GiveConfirmation",
    },
    "beehive.messages.images": {"DigestsAnswer": "DigestsResult"},
    "beehive.messages.kubernetes": {
        "StoreSetBack": "StoreRestored",
        "Stale": "Conflict",
        "Missing": "NotFound",
        "Denied": "Rejected",
        "Away": "Unreachable",
        "WriteAnswer": "WriteResult",
    },
    "beehive.messages.tasks": {"ReportSeen": "ReportAck", "Hello": "LeaseRequest"},
    "beehive.messages.uplink": {"Say": "SendToCloud"},
    "beehive.messages.wire": {"MOST_BYTES": "MAX_BYTES", "verdict": "upgrade_result"},
    "beehive.messages.wire.decode": {"MOST_RESULTS": "MAX_RESULTS"},
    "beehive.messages.wire.frame": {"MOST_BYTES": "MAX_BYTES", "MOST_SAID_BACK": "MAX_ECHOED"},
    "beehive.messages.wire.http_reports": {"verdict": "upgrade_result"},
    "beehive.runtime.metrics": {"KERNEL": "CORE_METRICS"},
    "beehive.module_metrics": {
        "Figures": "ModuleMetrics",
        "CERTIFICATE_ENDS": "CERTIFICATE_EXPIRY",
        "Spread": "beehive.compat:Spread",
        "ModuleMetrics.spreads": "beehive.compat:spreads",
    },
    "beehive.runtime.restart": {"Again": "Restart"},
    "beehive.bus.router": {"complaints": "routing_errors", "KERNELS_OWN": "CORE_EVENTS"},
    "beehive.runtime.sd_notify": {"ServiceManager.say": "notify", "ServiceManager.every": "keepalive_interval"},
    "beehive.settings": {"Reader.complain": "add_problem", "Duration.spoken": "formatted"},
    "beehive.runtime.signals": {"LastResort": "ForcedExit", "ForcedExit.called_off": "cancel"},
    "beehive.runtime.supervisor": {
        "Keeper": "ModuleRunner",
        "Supervisor.keepers": "runners",
        "Supervisor.world": "environment",
    },
    "beehive.runtime.tracing": {
        "Record": "TraceBuffer",
        "TraceBuffer.story": "format_trace",
        "story": "format_trace",
        "heard": "format_recent",
        "told": "format_body",
    },
    "beehive.unix_socket": {"LONGEST": "MAX_RESPONSE_BYTES"},
    "beehive.runtime.watchdog": {"Ages.mark": "sample"},
}
"""Current module -> old name -> current name. A dotted name is a member of a class; `module:name` has moved."""


def install() -> None:
    """Make the old paths and names importable."""
    sys.meta_path.insert(0, _Finder())


class _Finder:
    """Resolves old module paths, and wraps the loading of modules that have old names."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Return how to load a module that has an old path or old names, or None for every other module.

        An old path is redirected to the current module. A module with old names is found by Python's other finders, and
        its loader is then wrapped to add the aliases.
        """
        if name in MODULES:
            return ModuleSpec(name, _Redirect())  # type: ignore[arg-type]
        if name not in NAMES:
            return None
        others = (finder for finder in sys.meta_path if not isinstance(finder, _Finder))
        spec = next(filter(None, (finder.find_spec(name, path, target) for finder in others)), None)
        if spec:
            spec.loader = _WithAliases(spec.loader)  # type: ignore[assignment]
        return spec


class _Redirect:
    """Loads an old path by putting the current module in its place."""

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(MODULES[module.__name__])


class _WithAliases:
    """Loads a module with its real loader and then adds the old names."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        """Run the module, and add its old names.

        The old name of a class member is set on the class at once. Any other old name is resolved on first use, by the
        module's `__getattr__`.
        """
        self._loader.exec_module(module)
        names = NAMES[module.__name__]
        for old, new in names.items():
            owner, _, member = old.rpartition(".")
            if owner:
                cls = getattr(module, owner)
                setattr(cls, member, _member(cls, new))
        vars(module)["__getattr__"] = _lookup(module, names)


def _lookup(module: ModuleType, names: dict[str, str]) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` that resolves the module's old names."""

    def lookup(name: str) -> Any:
        if name not in names:
            raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
        home, _, current = names[name].rpartition(":")
        return attrgetter(current)(importlib.import_module(home) if home else module)

    return lookup


def _member(cls: type, current: str) -> Any:
    """Return the class attribute that serves as an alias for the member called `current`."""
    if ":" in current:  # a method that exists only for compatibility
        return globals()[current.rpartition(":")[2]]
    if callable(method := getattr(cls, current, None)):
        return method
    return property(lambda self: getattr(self, current), lambda self, value: setattr(self, current, value))


class Spread:
    """One series of a histogram, as `Figures.spreads` returned it. `ModuleMetrics.histograms` replaces it."""

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.sum = 0.0

    def add(self, value: float) -> None:
        """Count one observation."""
        self.counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    def buckets(self) -> Iterator[tuple[str, int]]:
        """Yield each bucket's upper bound and its cumulative count."""
        return zip((*map(str, self.bounds), "+Inf"), accumulate(self.counts), strict=True)


def spreads(self: Any, metric: Any) -> dict[tuple[str, ...], Spread]:
    """Return the series of a histogram in their released form."""
    by_labels = {}
    for labels, series in self.histograms(metric).items():
        spread = Spread(metric.bounds)
        by_labels[labels] = spread
        cumulative = (0, *(int(count) for _, count in series.buckets))
        spread.counts = [upper - lower for lower, upper in pairwise(cumulative)]
        spread.sum = series.sum
    return by_labels
