"""Build a job manifest from command-line options or from the text of a file."""

import re
from collections.abc import Iterator
from typing import Any

import msgspec
import yaml

from beehive.api.immutability import creation_problems
from beehive.api.nodeupgradejob import API_VERSION, GROUP, KIND, LabelSelector, NodeUpgradeJob
from beehive.api.version import image_tag
from beehive.errors import RejectedError
from modules.console.job.errors import problems_text
from modules.console.manifests import validate_text

Manifest = dict[str, Any]
_TERM = re.compile(
    r"\s*(?P<key>[^\s=!,()]+)\s*(?:(?P<op>==?|!=)\s*(?P<value>[^\s,()=!]*)|(?P<set>in|notin)\s*\((?P<values>[^()]*)\))?\s*"
)
_MAX_STEM_LENGTH = 50


def manifest(name: str, spec: dict[str, Any]) -> Manifest:
    """Return the manifest for this spec. Without a name, the API server generates one from the version."""
    stem = re.sub(r"[^a-z0-9.-]", "-", image_tag(str(spec["version"])).lower())[:_MAX_STEM_LENGTH]
    named = {"name": name} if name else {"generateName": f"to-{stem}-"}
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": named, "spec": spec}


def from_text(text: str, source: str) -> Manifest:
    """Parse the single job in a YAML or JSON text. Raise RejectedError if it is invalid."""
    try:
        documents = [one for one in yaml.safe_load_all(text) if one is not None]
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        where = f"line {mark.line + 1}: " if mark else ""
        raise RejectedError(
            f"{source} is not valid YAML: {where}{getattr(error, 'problem', None) or 'it cannot be read'}."
        ) from None
    except ValueError as error:  # for example a number with thousands of digits, or February 31
        raise RejectedError(f"{source} contains an invalid number or date: {str(error).partition(';')[0]}.") from None
    except RecursionError:
        raise RejectedError(f"{source} is not a job: it is nested too deeply.") from None
    if len(documents) != 1 or not isinstance(documents[0], dict):
        raise RejectedError(f"{source} must contain one NodeUpgradeJob, but contains {len(documents)} documents.")
    found: Manifest = documents[0]
    if found.get("kind") != KIND or not str(found.get("apiVersion", "")).startswith(f"{GROUP}/"):
        raise RejectedError(
            f"{source} holds a {found.get('kind', 'document without a kind')}, not a {KIND} of {API_VERSION}."
        )
    if found["apiVersion"] != API_VERSION:
        raise RejectedError(
            f"{source} is written in {found['apiVersion']}; use kubectl for it, or write {API_VERSION}."
        )
    if not isinstance(found.get("metadata"), dict) or not isinstance(found.get("spec"), dict):
        raise RejectedError(f"{source} needs both metadata and spec.")
    _must_be_json(found, source)
    if problems := validate_text(text).problems:
        lines = (f"* line {one.line}: {one.path + ': ' if one.path else ''}{one.message}" for one in problems)
        raise RejectedError("\n".join((f"{source} is invalid:", *lines)))
    return found


def _must_be_json(found: Manifest, source: str) -> None:
    try:
        msgspec.json.encode(found)
    except UnicodeEncodeError:
        raise RejectedError(
            f"{source} contains an unpaired surrogate (\\ud800 to \\udfff), which JSON cannot encode."
        ) from None
    except RecursionError:
        raise RejectedError(f"{source} is not a job: it is nested too deeply.") from None
    except TypeError as error:
        raise RejectedError(f"{source} contains a value that JSON cannot encode: {error}.") from None


def job_of(result: Manifest) -> NodeUpgradeJob:
    """Validate the manifest for creation and return the job. Raise RejectedError, listing all problems."""
    name = str(result["metadata"].get("name", ""))
    try:
        job = msgspec.convert({"metadata": {"name": name}, "spec": result["spec"]}, NodeUpgradeJob)
    except msgspec.ValidationError as error:
        text, _, place = str(error).partition(" - at `$")
        raise RejectedError(problems_text(name, [f"{place.strip('`.') or 'spec'}: {text}"])) from None
    problems = creation_problems(job.spec)
    if problems:
        raise RejectedError(problems_text(name, problems))
    return job


def selector(text: str) -> dict[str, Any]:
    """Parse `region=north,tier!=test,gpu,!old,zone in (a,b)` into a labelSelector. Raise ValueError if invalid."""
    labels: dict[str, str] = {}
    expressions: list[dict[str, Any]] = []
    for term in _terms(text):
        negated, found = term.startswith("!"), _TERM.fullmatch(term.removeprefix("!"))
        if not found or (negated and (found["op"] or found["set"])):
            raise ValueError(
                f'"{term}" is not a valid requirement; write key=value, key!=value, key, !key or key in (a,b)'
            )
        key = found["key"]
        if found["op"] in ("=", "==") and labels.setdefault(key, found["value"]) == found["value"]:
            continue
        expressions.append({"key": key, **_expression(found, negated)})
    result: dict[str, Any] = {"matchLabels": labels} if labels else {}
    if expressions:
        result["matchExpressions"] = expressions
    msgspec.convert(result, LabelSelector)
    return result


def _terms(text: str) -> Iterator[str]:
    """Split a selector at the commas outside parentheses."""
    for term in re.split(r",(?![^(]*\))", text):
        if not term.strip():
            raise ValueError("an empty requirement; write key=value")
        yield term.strip()


def _expression(found: re.Match[str], negated: bool) -> dict[str, Any]:
    if found["set"]:
        values = [value.strip() for value in found["values"].split(",")]
        return {"operator": "In" if found["set"] == "in" else "NotIn", "values": values}
    if found["op"]:
        return {"operator": "NotIn" if found["op"] == "!=" else "In", "values": [found["value"]]}
    return {"operator": "DoesNotExist" if negated else "Exists"}


_FIELDS = {
    "selector": "labelSelector", "concurrency": "concurrency", "tolerate": "failureTolerate", "image": "image",
    "timeout": "timeoutSeconds", "on_offline": "onOffline", "confirm": "requireConfirmation", "suspend": "suspend",
    "allow_downgrade": "allowDowngrade", "allow_not_ready": "allowNotReady",
}  # fmt: skip
_LISTS = {"nodes": "nodeNames", "check": "checkItems"}
_VERIFY = {"verify": "node", "verify_timeout": "timeoutSeconds", "min_ready": "minReadySeconds", "verify_pods": "pods"}


def spec(version: str, flags: dict[str, Any]) -> dict[str, Any]:
    """Return the spec for the command-line options that the user gave."""
    return {"version": version, **fields(flags)}


def fields(flags: dict[str, Any]) -> dict[str, Any]:
    """Return the spec fields that correspond to these options. Durations are rounded to whole seconds."""
    result: dict[str, Any] = {}
    for flag, given in flags.items():
        value = round(given) if isinstance(given, float) else given
        if flag in _LISTS:
            result[_LISTS[flag]] = split_list(given)
        elif flag in _VERIFY:
            result.setdefault("verify", {})[_VERIFY[flag]] = value
        else:
            result[_FIELDS[flag]] = value
    return result


def split_list(text: str) -> list[str]:
    """Split a comma-separated option into its non-empty items."""
    return [one.strip() for one in text.split(",") if one.strip()]
