"""How a kubelet reads its configuration: the main file, its defaults, the drop-ins, its defaults again, the flags."""

import contextlib
import posixpath
import re
from collections.abc import Iterator, Sequence
from typing import Any

from beehive.api.values.version import numbers
from modules.upgrader.host.discovery import listener_url
from modules.upgrader.kinds.configuration import kubelet_fields, schema, tree, values
from modules.upgrader.kinds.configuration.effective import DEFAULT, Effective, Program, Sources
from modules.upgrader.kinds.configuration.schema import Keys, KubeletField, show
from modules.upgrader.kinds.configuration.tree import Tree

HEADER = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
_EVICTION = ("evictionHard",)
_MERGE_EVICTION = ("mergeDefaultEvictionSettings",)
_GATES = ("featureGates",)
_CPU_RESERVATIONS = (("systemReserved", "cpu"), ("kubeReserved", "cpu"), ("reservedSystemCPUs",))
_MERGE_PATCH_SINCE = 32
"""The first minor version whose drop-ins can remove a value of the main file, and are followed by the defaults."""
_ALWAYS_ENCODED = (("logging", "verbosity"), ("enableSystemLogQuery",))
"""The fields without a default, besides durations, that the kubelet encodes even if they are not set."""
_ZERO_ENCODED = (("singleProcessOOMKill",), ("tracing", "samplingRatePerMillion"))
"""The fields without a default for which it encodes a zero."""


class Kubelet(Program):
    """A kubelet. One whose version the table lacks is taken to be like the nearest that it has."""

    def __init__(self, sources: Sources) -> None:
        """Take the fields of the kubelet's version. An unknown field is an error only if the table has that version."""
        super().__init__(sources)
        version = numbers(sources.version)
        major, minor = version[:2] if version else (0, kubelet_fields.NEWEST)
        self._minor = min(max(minor, kubelet_fields.OLDEST), kubelet_fields.NEWEST)
        self.root = schema.kubelet_root(self._minor)
        self.is_strict = (major, minor) == (1, self._minor)
        self._fields = schema.kubelet_fields_of(self._minor)
        self._flags = self._read_flags(sources.invocation.arguments)

    def effective(self, own: Tree) -> Effective:
        files = self._files(own)
        effective = self._of_main(files.pop(self.sources.main)) if self.sources.main else self._without_main()
        if files:
            self._apply_drop_ins(effective, files)
        for keys, (flag, value) in self._flags.items():
            if keys == _GATES:
                effective.merge({keys[0]: value}, flag)
            else:
                effective.put(keys, value, flag)
        return effective

    def _of_main(self, settings: Tree) -> Effective:
        """Return the configuration that results from the main file and the defaults alone."""
        effective = Effective()
        path = self.sources.main
        for keys, value in tree.leaves(settings):
            if value is None or schema.exact_case(self.root, keys) != keys or keys[0] in HEADER:
                continue
            is_path_field = keys in self._fields and self._fields[keys].is_path
            if is_path_field and value and isinstance(value, str):
                effective.put(keys, _absolute(value, posixpath.dirname(path)), path)
            else:
                effective.put(keys, value, path)
        self._apply_defaults(effective)
        # A file that sets any eviction threshold loses the default ones, unless it asks for them to be merged.
        has_thresholds = tree.get(settings, _EVICTION) is not None
        merges_defaults = _MERGE_EVICTION in self._fields and effective.get(_MERGE_EVICTION)
        if merges_defaults or not has_thresholds:
            for keys, value in tree.leaves(self._fields[_EVICTION].default, _EVICTION):
                if effective.get(keys) is None:
                    effective.put(keys, value, DEFAULT)
        return effective

    def _without_main(self) -> Effective:
        """Return the defaults of a kubelet without --config: no eviction thresholds, and anonymous access."""
        effective = Effective()
        for keys, field in self._fields.items():
            if field.without_file is not None:
                effective.put(keys, field.without_file, DEFAULT)
        self._apply_defaults(effective)
        return effective

    def _apply_drop_ins(self, effective: Effective, files: dict[str, Tree]) -> None:
        """Merge the drop-ins into what the main file has given, as the kubelet does, and apply the defaults again."""
        for keys, value in tree.leaves(effective.values):
            if value == []:  # The kubelet encodes what it has read so far, which omits empty lists.
                effective.put(keys, None, DEFAULT)
        for path, settings in files.items():
            effective.merge({key: value for key, value in settings.items() if key not in HEADER}, path)
        # The merged text is decoded in the order of its keys, whose case no longer matters.
        for keys, value in tree.leaves(effective.values):
            exact = schema.exact_case(self.root, keys)
            if exact == keys:
                continue

            # `keys` is a field spelled in the wrong case, and `exact` is its proper spelling. The value takes effect if
            # it is decoded after the proper key, or if the text lacks that key.
            is_decoded_later = show(keys) > show(exact)
            if is_decoded_later or not self._is_encoded(effective, exact):
                effective.put(exact, value, effective.origin(keys))
            effective.put(keys, None, DEFAULT)
        self._apply_defaults(effective)

    def _is_encoded(self, effective: Effective, keys: Keys) -> bool:
        """Return whether this key is in the text that the kubelet produces when it merges its files.

        When it encodes the main file, Go omits most zero values, but never a duration.
        """
        field = self._fields.get(keys)
        value = effective.get(keys)
        is_of_drop_in = effective.origin(keys) not in (DEFAULT, self.sources.main)
        if field is None or field.default is not None or is_of_drop_in or keys in _ZERO_ENCODED:
            return value is not None
        return bool(value) or field.type == "duration" or keys in _ALWAYS_ENCODED

    def _apply_defaults(self, effective: Effective) -> None:
        """Give each unset field its default. Some defaults depend on another field or on a feature gate."""
        update_frequency = effective.get(("nodeStatusUpdateFrequency",))
        parallel_pulls = effective.get(("maxParallelImagePulls",))

        # These replace the table's defaults. None means no default: `_of_main` has dealt with the eviction thresholds.
        dependent_defaults: dict[Keys, Any] = {_EVICTION: None}
        if values.seconds(update_frequency):
            dependent_defaults["nodeStatusReportFrequency",] = update_frequency
        if isinstance(parallel_pulls, int) and parallel_pulls > 1:
            dependent_defaults["serializeImagePulls",] = False
        _, gates_of_flag = self._flags.get(_GATES, ("", {}))
        gates = gates_of_flag | (effective.get(_GATES) or {})
        for keys, field in self._fields.items():
            default = dependent_defaults.get(keys, field.default)

            # `field.gate` is the gate's name, and its state if nothing sets it.
            is_enabled = field.gate is None or gates.get(*field.gate)
            if default is not None and is_enabled and _is_unset(effective.get(keys), field):
                effective.put(keys, default, DEFAULT)

    def _read_flags(self, arguments: Sequence[str]) -> dict[Keys, tuple[str, Any]]:
        """Return the flag and the value for each field that has one. A repeated flag extends its map or list."""
        by_flag = {field.flag: keys for keys, field in self._fields.items()}
        flags: dict[Keys, tuple[str, Any]] = {}
        for name, text in flags_of(arguments):
            if name == "seccomp-default" and _flag_value(text, "bool") is True:  # It can only turn the field on.
                flags["seccompDefault",] = f"--{name}", True
            elif name and (keys := by_flag.get(name)):
                kind = self._fields[keys].type
                value = _taints(text) if name == "register-with-taints" else _flag_value(text, kind)
                if keys in flags:
                    _, earlier = flags[keys]
                    if kind == "[string]":
                        value = earlier + value
                    elif isinstance(value, dict):
                        value = earlier | value
                flags[keys] = f"--{name}", value
        return flags

    def assign(self, own: Tree, keys: Keys, value: Any) -> Tree:
        changed = super().assign(own, keys, value)
        if value is None:
            return changed
        if self.sources.own == self.sources.main:
            if keys[:-1] == _EVICTION and tree.get(own, _EVICTION) is None:  # One threshold turns the others off.
                return super().assign(own, _EVICTION, self._fields[_EVICTION].default | {keys[-1]: value})
            return changed
        if isinstance(value, dict) and self._minor >= _MERGE_PATCH_SINCE:
            changed = self._without_inherited(changed, keys)
        return HEADER | changed

    def _without_inherited(self, drop_in: Tree, keys: Keys) -> Tree:
        """Return the drop-in with `null` for each key that other files would add to its map at `keys`.

        The kubelet merges a drop-in's map with the earlier ones, whereas a job replaces it. The fields of a section
        keep their defaults.
        """
        effective = self.effective(drop_in)
        is_map = not schema.fields_of(schema.type_at(self.root, keys))
        for field, _ in tree.leaves(effective.get(keys) or {}, keys):
            is_inherited = tree.get(drop_in, field) is None
            if is_inherited and (is_map or effective.origin(field) != DEFAULT):
                drop_in = tree.put(drop_in, field, tree.NULL)
        return drop_in

    def caveats(self, _before: Effective, effective: Effective, fields: Sequence[Keys]) -> Iterator[str]:
        version = self.sources.version
        has_drop_in = self.sources.own != self.sources.main
        if not self.is_strict:
            yield f"not verified: Beehive lacks the fields of kubelet {version}, and assumes those of 1.{self._minor}"
        if has_drop_in and self._minor < _MERGE_PATCH_SINCE:
            yield f"not verified: kubelet {version} merges drop-ins by older rules, and ignores resolvConf in them"
        for keys in fields:
            if keys in self._fields and self._fields[keys].is_unused:
                yield f"{show(keys)} has no effect in kubelet {version}"
        yield from runtime_caveats(effective.values, fields)
        if not has_drop_in:
            yield f"the kubelet has no --config-dir, so {self.sources.own} is edited, which kubeadm upgrade overwrites"

    def configz(self, effective: Effective) -> str:
        url = listener_url("https", str(effective.get(("address",))), effective.get(("port",)))
        return f"{url}/configz" if effective.get(("enableServer",)) else ""


def runtime_caveats(settings: Tree, fields: Sequence[Keys]) -> Iterator[str]:
    """Yield what can keep a kubelet, also that of EdgeCore, from using a value that it has read."""
    for keys in fields:
        if keys == ("cgroupDriver",):
            yield "not verified: cgroupDriver is ignored if the container runtime reports its own driver"
        elif keys in (("registerWithTaints",), ("providerID",)):
            yield f"{show(keys)} is used only when the Node is first registered"
        elif keys in _CPU_RESERVATIONS and settings.get("reservedSystemCPUs"):
            yield "reservedSystemCPUs is used instead of systemReserved.cpu and kubeReserved.cpu"


def flags_of(arguments: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each flag. A kubelet takes no other arguments, so any other word is a value."""
    for argument, following in zip(arguments, (*arguments[1:], "--"), strict=False):
        if not _is_flag(argument):
            continue
        spelled_out = re.sub(r"^-v(?=\d)", "v=", argument)  # `-v4` means `--v=4`.
        name, equals, text = spelled_out.lstrip("-").partition("=")
        if not equals:
            text = "true" if _is_flag(following) else following
        yield name.replace("_", "-"), text


def _is_flag(argument: str) -> bool:
    """Return whether the argument begins with a dash, and is not a negative number."""
    return argument.startswith("-") and not argument[1:2].isdigit()


def _flag_value(text: str, kind: str) -> Any:
    """Convert a flag's text. One that is not understood stays text, which still outranks the files."""
    items = [item for item in text.split(",") if item]
    if kind == "[string]":
        return items
    if kind in ("{string}", "{bool}"):
        pairs = (re.split("[<=]", item, maxsplit=1) for item in items)
        return {pair[0].strip(): _flag_value(pair[-1].strip(), schema.element_type(kind)) for pair in pairs}
    if kind == "{[string]}":
        partitioned = (item.partition(":") for item in items)
        return {name.strip(): [value.strip()] for name, _, value in partitioned}
    is_section = ":" in kind
    if "int" in kind and not is_section:
        is_octal = re.fullmatch("0[0-7]+", text)  # Python rejects Go's notation unless it is given the base.
        with contextlib.suppress(ValueError):
            return int(text, 8 if is_octal else 0)
    return values.BOOLEANS.get(text, text) if kind == "bool" else text


def _taints(text: str) -> list[Tree]:
    """Parse a list such as `key=value:NoSchedule,other:NoExecute`."""
    taints: list[Tree] = []
    for item in filter(None, text.split(",")):
        key_and_value, _, effect = item.rpartition(":")
        taint = dict(zip(("key", "value"), key_and_value.split("="), strict=False))
        taints.append(taint | {"effect": effect})
    return taints


def _is_unset(value: Any, field: KubeletField) -> bool:
    if field.replaces == "zero":
        return values.normalised(value, field.type, is_member=True) is None
    return value is None or (field.replaces == "negative" and isinstance(value, int) and value < field.default)


def _absolute(path: str, directory: str) -> str:
    return path if path.startswith("/") else posixpath.normpath(f"{directory}/{path}")
