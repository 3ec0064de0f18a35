"""The stored formats: their types, samples that use every field, and a check that reading loses nothing.

This file runs on every source. `python -m tests.compat.formats DIRECTORY` reads every stored file below it and
prints which it read and what it lost.
"""

import enum
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
from msgspec import inspect

from modules.upgrader.config import from_json, to_json
from tests.compat.converted import converted
from tests.compat.internals import internal
from tests.compat.released import source_is_at_least

FORMATS = {
    "journal": ("modules.taskmanager.record:Record", "taskmanager/attempt.json"),
    "outbox": ("modules.edgehub.outbox:Kept", "edgehub/report-*.json"),
    "identity": ("modules.edgehub.identity:About", "pki/identity.json"),
    "keadm-request": ("modules.upgrader.tool.request:Request", "requests/*.json"),
    "keadm-settings": ("modules.upgrader.config:Config", ""),
    "keadm-record": ("modules.upgrader.tool.record:Record", "records/*.json"),
    "backup-manifest": ("modules.upgrader.host.backup:Backup", "backup/*/manifest.json"),
    "extracted-manifest": ("modules.upgrader.artefact:Extracted", "upgrade/*/manifest.json"),
    "lock": ("modules.upgrader.host.lock:Holder", ""),
    "confirmation-request": ("beehive.messages.host:Waiting", "owner/waiting.json"),
    "confirmation-answer": ("modules.upgrader.confirmation:Word", "owner/word-*.json"),
    "hub-epochs": ("modules.cloudhub.module:Epochs", ""),
    "join-token": ("modules.cloudhub.tokens:Token", ""),
    "revocation": ("modules.cloudhub.revocations:Revocation", ""),
    "job-v1alpha2": ("beehive.api.nodeupgradejob:NodeUpgradeJob", ""),
    "cordon-annotation": ("beehive.api.node:Cordon", ""),
    "etcd-learner": ("modules.etcdmanager.records:OwnRecord", ""),
    "etcd-report": ("modules.etcdmanager.report:Report", ""),
}
"""Name -> its type as first released, and the pattern of its files on a disk (empty if it has no file)."""
if source_is_at_least("0.2.0"):
    FORMATS |= {
        "rollout": ("beehive.api.noderollout:NodeRollout", ""),
        "inventory": ("beehive.api.inventory:Inventory", ""),
        "hub-mirror": ("beehive.messages.uplink:HubMirror", "upgrader/hub-mirror.json"),
    }
if source_is_at_least("0.3.0"):
    FORMATS |= {
        "package-transaction": ("modules.upgrader.packages.store:Transaction", "packages/transactions/*.json"),
        "package-unfinished": ("modules.upgrader.packages.store:Unfinished", "packages/unfinished.json"),
        "kubeadm-unfinished": ("modules.upgrader.host.kubeadm:Begun", "targets/kubernetes/unfinished.json"),
        "staged-image": ("modules.upgrader.further_images:_Staged", ""),
        "installation": ("beehive.api.installation:Installation", ""),
        "job-release": ("beehive.api.rollout_records:JobRelease", ""),
        "installer-request": ("modules.installer.pod.request:Request", ""),
        "installer-saved-file": ("modules.installer.pod.trial:_Saved", ""),
        "installer-refusal": ("modules.installer.pod.trial:_Refusal", ""),
        "bridge-header": ("modules.bridge.codec:Header", ""),
        "bridge-from-hub": ("modules.bridge.codec:FromHub", ""),
        "bridge-to-hub": ("modules.bridge.codec:ToHub", ""),
        "bridge-grant": ("modules.cloudhub.mirror.grants:Grant", ""),
    }
if source_is_at_least("0.4.0"):
    FORMATS |= {"package-baseline": ("modules.upgrader.kinds.packages.baseline:_Saved", "baselines/*/baseline.json")}
if source_is_at_least("0.6.0"):
    FORMATS |= {
        "reboot-policy": ("beehive.api.noderebootpolicy:NodeRebootPolicy", ""),
        "boot": ("modules.upgrader.agent.boots:_Boot", ""),
        "health-failure": ("modules.upgrader.agent.health:_Failure", ""),
        "application-renames": ("modules.upgrader.host.application.replacement:Renames", ""),
    }
if source_is_at_least("0.7.0"):
    FORMATS |= {
        "last-change": ("beehive.api.last_change:LastChange", ""),
        "application-record": ("modules.upgrader.host.application.records:ReleaseRecord", ""),
        "notifier-receiver": ("modules.notifier.record:Receiver", ""),
        "notifier-problem": ("modules.notifier.record:Problem", ""),
    }
if source_is_at_least("0.8.0"):
    FORMATS |= {
        "etcd-turn": ("beehive.api.etcd:Turn", ""),
        "keadm-steady-pods": ("modules.upgrader.attempt.pod_probe:PodProbeSection", ""),
        "keadm-pod-volumes": ("modules.upgrader.attempt.pod_volumes:PodSection", ""),
    }
if source_is_at_least("0.9.0"):
    FORMATS |= {
        "outage": ("beehive.api.outages:Outage", ""),
        "certificate-identity": ("beehive.api.identities:Identity", ""),
        "certificate": ("beehive.api.certificates:Certificate", ""),
        "stray-agent": ("beehive.api.agents:Stray", ""),
        "pod-guard-report": ("modules.upgrader.pods.guard:Report", ""),
        "keadm-downtime": ("modules.upgrader.attempt.downtime:DowntimeSection", ""),
        "keadm-link": ("modules.upgrader.attempt.lost_link:LinkSection", ""),
        "keadm-renewal": ("modules.upgrader.kinds.reboot.renewal:RenewalSection", ""),
        "keadm-permission": ("beehive.messages.tasks:StopLease", ""),
    }

_VARIANTS = 64
_SCALARS = {inspect.BytesType: b"\xff", inspect.BoolType: True, inspect.IntType: 7, inspect.FloatType: 2.5}


def without_zeros(value):
    """Leave out empty values, which are the defaults."""
    if isinstance(value, dict):
        return {name: without_zeros(one) for name, one in value.items() if one}
    return [without_zeros(one) for one in value] if isinstance(value, list) else value


def samples(name: str) -> list[Any]:
    """JSON values of a format in which every field is set, and which together use every value of every enum."""
    described = inspect.type_info(internal(FORMATS[name][0]))
    encoded = (encode(name, _filled(described, name, n)) for n in range(_VARIANTS))
    return [json.loads(one) for one in dict.fromkeys(encoded)]


def _filled(kind: Any, name: str, variant: int) -> Any:
    match kind:
        case inspect.Metadata():
            return _filled(kind.type, name, variant)
        case inspect.StructType():
            values = {field.name: _filled(field.type, field.encode_name, variant) for field in kind.fields}
            for field in kind.fields:
                if field.default is True:
                    values[field.name] = False
            return kind.cls(**values)
        case inspect.UnionType():
            choices = [one for one in kind.types if not isinstance(one, inspect.NoneType)]
            rest, chosen = divmod(variant, len(choices))  # A union within this one must not follow its choice.
            return _filled(choices[chosen], name, rest)
        case inspect.LiteralType() | inspect.EnumType():
            choices = list(kind.cls) if isinstance(kind, inspect.EnumType) else sorted(kind.values)
            chosen = choices[variant % len(choices)]
            return chosen.value if isinstance(chosen, enum.Enum) else chosen
        case inspect.TupleType():
            return tuple(_filled(one, name, variant) for one in kind.item_types)
        case inspect.CollectionType():
            return (_filled(kind.item_type, name, variant),)
        case inspect.DictType():
            return {"key": _filled(kind.value_type, name, variant)}
        case inspect.RawType():
            return msgspec.Raw(b"{}")
        case inspect.CustomType():  # Duration
            return kind.cls(2.5)
        case inspect.StrType() | inspect.AnyType():
            return f"{name} é"
    return _SCALARS[type(kind)]


def reread(name: str, value: Any) -> Any:
    """The JSON value after this source has read and written it."""
    if name == "keadm-settings":
        read = from_json(json.dumps(value).encode())
    else:
        kind = internal(FORMATS[name][0])
        if hasattr(kind, "reread"):
            return kind.reread(json.dumps(value).encode())
        read = msgspec.json.decode(json.dumps(value), type=kind, dec_hook=lambda custom, plain: custom(plain))
    return json.loads(encode(name, read))


def encode(name: str, value: Any) -> bytes:
    """Encode a value as this source stores it."""
    return to_json(value) if name == "keadm-settings" else msgspec.json.encode(value, enc_hook=float)


def lost(before: Any, after: Any, path: str = "$") -> Iterator[str]:
    """The values of `before` that `after` lacks or has changed. Additional keys do not count."""
    if isinstance(before, dict) and isinstance(after, dict):
        for key, value in before.items():
            yield from lost(value, after[key], f"{path}.{key}") if key in after else [f"{path}.{key} is missing"]
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for index, pair in enumerate(zip(before, after, strict=True)):
            yield from lost(*pair, f"{path}[{index}]")
    elif before != after:
        yield f"{path} was {before!r} and is {after!r}"


def lost_in_reading(name: str, value: Any) -> list[str]:
    """What today's code loses when it reads and writes a value that a release has stored."""
    return list(lost(converted(name, value), reread(name, value)))


def stored_files(directory: Path) -> Iterator[tuple[str, Path]]:
    """Every file of a known format below the directory, with the name of its format."""
    for name, (_, pattern) in FORMATS.items():
        for path in sorted(directory.rglob(pattern)) if pattern else ():
            yield name, path


def content(path: Path) -> Any:
    """The JSON value of a stored file, without the envelope that some records have."""
    value = json.loads(path.read_bytes())
    return value.get("wrapped", value)


def misread(name: str, value: Any) -> list[str]:
    """What this source gets wrong in a value that a newer one wrote. It may ignore keys that it does not know."""
    try:
        return list(lost(converted(name, reread(name, value)), converted(name, value)))
    except msgspec.ValidationError as error:
        return [str(error)]


def _read_all(directory: Path) -> dict[str, Any]:
    found = [(name, str(path), content(path)) for name, path in stored_files(directory)]
    for name in FORMATS:
        for path in directory.glob(f"samples/{name}.json"):
            found += [(name, str(path), value) for value in json.loads(path.read_bytes())]
    for path in directory.rglob("requests/*.json"):
        request, _ = internal("modules.upgrader.tool.request:read_request")(path)
        found.append(("keadm-settings", str(path), json.loads(bytes(request.settings))))
    problems = [f"{where}: {problem}" for name, where, value in found for problem in misread(name, value)]
    return {"read": sorted({name for name, _, _ in found}), "problems": problems}


if __name__ == "__main__":
    sys.stdout.write(json.dumps(_read_all(Path(sys.argv[1]))))
