"""The upgrader's metrics."""

from beehive.module_metrics import COUNTER, Metric

DOWNLOADED = Metric(
    "beehive_download_bytes",
    COUNTER,
    "Bytes of image layers that this host read from the image's `registry`, a `mirror`, the `hub`, containerd's "
    "`store`, or a `local` layout or archive, including interrupted transfers",
    ("source",),
)
DELTAS = Metric(
    "beehive_deltas",
    COUNTER,
    "Downloaded images that had a delta, which was `applied`, `failed`, or `unmatched` by the installed program",
    ("result",),
)
ALL = (DOWNLOADED, DELTAS)
DELTA_RESULTS = ("applied", "failed", "unmatched")
SOURCES = ("registry", "mirror", "hub", "store", "local")
