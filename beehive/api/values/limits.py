"""The patterns of fields, and the limits that several fields or other code need. Any other stands beside its field.

The patterns have no anchors, and mean the same in Python's `re` and Go's RE2 (no `\\d`, no look-around).
"""

MAX_INT32 = 2**31 - 1
MAX_NODES = 5000
MAX_SECONDS = MAX_INT32
MAX_CONCURRENCY = MAX_INT32
MAX_RETRIES = MAX_INT32 - 1
"""The number of an attempt is `retry` + 1, and must fit into an int32 too."""
MAX_SELECTOR_TERMS = 64
MAX_ARCHITECTURES = 16
MAX_VERSION_LENGTH = 63
"""The longest version string. A version becomes an image tag and a directory name."""
MAX_IMAGE_LENGTH = 500
MAX_NAME_LENGTH = 253
MAX_JOB_NAME_LENGTH = 200
"""The longest job name. The names of the job's Events start with it and must also fit into 253 characters."""
MAX_LABEL_LENGTH = 63
MAX_LABEL_KEY_LENGTH = MAX_NAME_LENGTH + 1 + MAX_LABEL_LENGTH
MAX_TOLERANCE_LENGTH = 16
MAX_TOKEN_LENGTH = 8192
MAX_LOGS = 32
"""The number of failed nodes per job whose log is kept."""
MAX_LOG_LINES = 20
MAX_LOG_LINE_LENGTH = 240
"""With `MAX_LOG_LINES`, this limits the size of each log."""
API_VERSION = r"([a-z0-9][-a-z0-9.]*/)?v[0-9][a-z0-9]*"
KIND = r"[A-Za-z][A-Za-z0-9]*"
MAX_WINDOW_EXCEPTIONS = 128
MAX_PULL_SECRETS = 16
MAX_UPDATE_FIELDS = 64

_SUFFIX = r"(-[a-zA-Z0-9_.]+(-[a-zA-Z0-9_.]+)*)?(\+[a-zA-Z0-9_.]+([.-][a-zA-Z0-9_]+)*)?"
VERSION = rf"v?[0-9]+\.[0-9]+\.[0-9]+{_SUFFIX}"
"""KubeEdge's version pattern, extended to allow `+build` and to make the leading `v` optional."""
_BUILD = r"\+[a-zA-Z0-9_.]+(-[a-zA-Z0-9_]+(\.[a-zA-Z0-9_]+)*)*"
ANY_VERSION = rf"v?[0-9]+(\.[0-9]+){{1,3}}(-[a-zA-Z0-9_.]+)*({_BUILD})?"
"""The version of a user's own service, which has two to four numbers and the suffixes of `VERSION`."""
PRESET_NAMES = ("edgecore", "kubelet", "kubernetes", "k3s", "k3s-agent", "rke2-server", "rke2-agent", "beehive")
"""The built-in targets. Their versions must match `VERSION`, and so must that of a job without a target."""

_PART = r"[a-z0-9]+([._-]+[a-z0-9]+)*"
_FIRST = r"([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?"
IMAGE = rf"{_FIRST}/{_PART}(/{_PART})*(@sha256:[A-Fa-f0-9]{{64}}|:[A-Za-z0-9_][A-Za-z0-9._-]{{0,127}})?"
"""KubeEdge's image pattern, except that the repository must be in lower case, as every registry requires, and the host
may be an IPv6 address in brackets.
"""
POD_IMAGE = rf"({_FIRST}/)?{_PART}(/{_PART})*(:[A-Za-z0-9_][A-Za-z0-9._-]{{0,127}})?(@sha256:[a-f0-9]{{64}})?"
"""An image as a Pod names it."""

DIGEST = r"sha256:[a-f0-9]{64}"
SUBDOMAIN = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
"""An RFC 1123 subdomain, as used for a Node's name and a label key's prefix."""
LABEL_NAME = r"[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?"
LABEL_KEY = rf"({SUBDOMAIN}/)?{LABEL_NAME}"
TOOL = r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
ARCHITECTURE = r"[a-z0-9]+([._/-][a-z0-9]+)*"
REGISTRY_HOST = r"([A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:]+\])(:[0-9]{1,5})?"
RATIO = r"(0?\.[0-9]{1,9}|0|1|1\.0{1,9})"
PERCENT = r"([0-9]{1,2}(\.[0-9]{1,9})?|100(\.0{1,9})?)%"
TOLERANCE = rf"({RATIO}|{PERCENT})"
NOT_A_TOLERANCE = "neither a ratio from 0 to 1 nor a percentage; write one like 0.1 or 10%"
TARGET = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
CHANNEL = r"[A-Za-z0-9][-A-Za-z0-9._]*(/[A-Za-z0-9][-A-Za-z0-9._]*)?"
CLOCK = r"([01][0-9]|2[0-3]):[0-5][0-9]"
END_CLOCK = rf"{CLOCK}|24:00"
SHORT_CLOCK = r"[0-9]:[0-5][0-9]"
_DAY = "mon(day)?|tue(s|sday)?|wed(s|nesday)?|thu(r|rs|rsday)?|fri(day)?|sat(urday)?|sun(day)?"
DAY_RANGE = rf"(?i:({_DAY})( ?- ?({_DAY}))?)"
"""A day or a range of days, as people write them."""
DATE = r"[0-9]{4}-(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])"

DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
ON_OFFLINE = ("Skip", "Wait", "Fail")
VERIFY_MODES = ("Auto", "Required", "None")
