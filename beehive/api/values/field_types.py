"""The types of the fields whose limits several objects share, or whose limits are too long to stand beside them."""

from datetime import date
from typing import Annotated

from msgspec.structs import replace

from beehive.api.values import limits
from beehive.api.values.field_limits import Limit, in_range, matching, max_entries, max_items, max_length, one_of
from beehive.api.values.target_names import name_advice
from beehive.api.values.text_rules import is_text, quoted
from beehive.api.values.window_spelling import zone_names

# ---- numbers and plain texts -----------------------------------------------------------------------------------------

Count = Annotated[int, in_range(0)]
RareCount = Annotated[Count, Limit({"default": None})]
"""A count for which the API server stores no zero, because that would enlarge every item of a long list."""
Serial = Annotated[int, Limit({"format": "int64", "minimum": 0})]
Seconds = Annotated[int, in_range(0, limits.MAX_SECONDS)]
Timeout = Annotated[int, in_range(1, limits.MAX_SECONDS)]
Concurrency = Annotated[int, in_range(1, limits.MAX_CONCURRENCY)]
HistoryLimit = Annotated[int, in_range(0, 1000)]
Word = Annotated[str, max_length(64)]
Message = Annotated[str, max_length(32768)]
Truth = Annotated[str, one_of("True", "False", "Unknown")]
Time = Annotated[str, Limit({"format": "date-time"})]
ReportedName = Annotated[str, max_length(limits.MAX_NAME_LENGTH)]
ReportedVersion = Annotated[str, max_length(limits.MAX_IMAGE_LENGTH)]
NOT_EMPTY = Limit({"minLength": 1})
ATOMIC = Limit({"x-kubernetes-list-type": "atomic"})
NULLABLE = Limit({"nullable": True})

# ---- names and labels ------------------------------------------------------------------------------------------------


def subdomain(complaint: str, longest: int = limits.MAX_NAME_LENGTH) -> Limit:
    """Return the limit on an optional name of a Kubernetes object."""
    return matching(limits.SUBDOMAIN, longest, complaint, or_empty=True)


def _is_label_key(key: str) -> bool:
    name = key.rpartition("/")[2]
    return is_text(key, limits.LABEL_KEY, limits.MAX_LABEL_KEY_LENGTH) and len(name) <= limits.MAX_LABEL_LENGTH


def label_key(complaint: str = "not a valid label key", *, or_empty: bool = False) -> Limit:
    """Return the limit on the key of a label."""
    limit = matching(limits.LABEL_KEY, limits.MAX_LABEL_KEY_LENGTH, complaint)
    return replace(limit, allows=lambda key: (or_empty and not key) or _is_label_key(key))


LabelKey = Annotated[str, label_key()]
LabelValue = Annotated[
    str, matching(limits.LABEL_NAME, limits.MAX_LABEL_LENGTH, "not a valid label value", or_empty=True)
]
NodeName = Annotated[str, matching(limits.SUBDOMAIN, limits.MAX_NAME_LENGTH, "not a valid node name", in_crd="pattern")]
NodeNames = Annotated[
    tuple[NodeName, ...],
    max_items(limits.MAX_NODES, "{count} nodes; a job has at most {most}; split it into several jobs"),
]
JobName = Annotated[str, subdomain("not a valid job name")]
_NOT_A_TARGET = "not the name of a target; write one like kubelet, with lower-case letters, digits and hyphens"
Target = Annotated[
    str,
    replace(
        matching(limits.TARGET, limits.MAX_LABEL_LENGTH, _NOT_A_TARGET, in_crd="rule"),
        explain=lambda name: f"{quoted(name)} is not the name of a target; {name_advice(name)}",
    ),
]

# ---- what a job installs, and how ------------------------------------------------------------------------------------

NOT_A_VERSION = "not a version; write one like v1.23.0"
AnyVersion = Annotated[str, matching(limits.ANY_VERSION, limits.MAX_VERSION_LENGTH, NOT_A_VERSION, in_crd="rule")]
_NOT_AN_IMAGE = "not the name of an image repository; write one like kubeedge/installation-package"
Image = Annotated[str, matching(limits.IMAGE, limits.MAX_IMAGE_LENGTH, _NOT_AN_IMAGE, or_empty=True, in_crd="rule")]
_NOT_A_DIGEST = "not a digest; write sha256: and 64 digits of 0-9 and a-f"
Digest = Annotated[str, matching(limits.DIGEST, 128, _NOT_A_DIGEST, or_empty=True, in_crd="rule")]
Architecture = Annotated[str, matching(limits.ARCHITECTURE, limits.MAX_LABEL_LENGTH, "not a valid architecture name")]
Digests = Annotated[dict[Architecture, Digest], max_entries(limits.MAX_ARCHITECTURES)]
_NOT_A_HOST = "not a host; write one like registry.io:5000, without a scheme"
RegistryHost = Annotated[str, matching(limits.REGISTRY_HOST, limits.MAX_NAME_LENGTH, _NOT_A_HOST, in_crd="rule")]
_NOT_A_TOOL = "not the name of a provider; write one like keadm"
Tool = Annotated[str, matching(limits.TOOL, limits.MAX_LABEL_LENGTH, _NOT_A_TOOL, or_empty=True, in_crd="rule")]
FailureShare = Annotated[
    str, matching(limits.TOLERANCE, limits.MAX_TOLERANCE_LENGTH, limits.NOT_A_TOLERANCE, or_empty=True, in_crd="rule")
]
CheckItem = Annotated[str, one_of("cpu", "mem", "disk", complaint="not a valid item; use {}")]
CheckItems = Annotated[tuple[CheckItem, ...], max_items(16, "at most {most} items, each cpu, mem or disk")]

# ---- maintenance windows ---------------------------------------------------------------------------------------------


def clock(pattern: str, example: str) -> Limit:
    """Return the limit on a time of day, whose hour may have one digit."""
    complaint = f"not a time of day; write one like {example}"
    return matching(f"{pattern}|{limits.SHORT_CLOCK}", 16, complaint, in_crd="rule")


def _is_date(text: str) -> bool:
    try:
        return date.fromisoformat(text).isoformat() == text
    except ValueError:
        return False


_NOT_A_DAY = "not a day or a range of days; write one like Sat or Mon-Fri"
Day = Annotated[
    str, replace(matching(limits.DAY_RANGE, 64, _NOT_A_DAY, in_crd="rule"), allows=limits.DAYS.__contains__)
]
"""The API server checks a day as it is written. Validation sees it after `window_spelling` has expanded it."""
Date = Annotated[
    str, replace(matching(limits.DATE, 32, "not a date; write one like 2027-12-24", in_crd="rule"), allows=_is_date)
]
TimeZone = Annotated[
    str,
    Limit(
        {"maxLength": 64},
        lambda name: not name or name in zone_names(),
        lambda name: f"{quoted(name)} is not an IANA time zone; write one like Europe/Berlin",
    ),
]
