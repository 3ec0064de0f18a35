"""Warnings about a job that is valid but may not do what its author expects, for the webhook and the CLI."""

from collections import Counter
from collections.abc import Iterator

from beehive.api.objects.kinds import kind_of
from beehive.api.objects.nodeupgradejob import NodeUpgradeJobSpec
from beehive.api.validation.field_errors import FieldError
from beehive.api.values.version import normalised
from beehive.text import listed

_MAX_PLAUSIBLE_RETRIES = 100


def spec_warnings(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    """Yield the warnings that follow from the spec alone."""
    return map(kind_of(spec).locate_error, _spec_warnings(spec))


def _spec_warnings(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    if spec.version and normalised(spec.version) != spec.version:
        yield FieldError("spec.version", f"{spec.version} is read as {normalised(spec.version)}; use that form")
    if "@" in spec.image or ":" in spec.image.rpartition("/")[2]:
        yield FieldError("spec.image", "its tag or digest is ignored, because the tag comes from the version; omit it")
    if spec.timeout_seconds == 0:
        yield FieldError("spec.timeoutSeconds", "0 is read as 300; omit it")
    if spec.failure_tolerate == "1":
        yield (
            FieldError(
                "spec.failureTolerate",
                '"1" is a ratio and lets all nodes fail, not one node; '
                'write "0" to stop at the first failure, or "100%" if you mean all',
            )
        )
    yield from _token_warnings(spec)
    yield from retry_warnings(0, spec.retry)
    names = spec.node_names or ()
    if len(set(names)) < len(names):
        twice = [name for name, count in Counter(names).items() if count > 1]
        yield FieldError("spec.nodeNames", f"{listed(twice)} listed more than once; duplicates are ignored")


def _token_warnings(spec: NodeUpgradeJobSpec) -> Iterator[FieldError]:
    """Yield a warning if the spec holds a registry's token."""
    pins = spec.image_digest_gatter
    if pins and pins.registry_api and pins.registry_api.token:
        yield (
            FieldError(
                "spec.imageDigestGatter.registryAPI.token",
                "everyone with the role view can read it; "
                'write "" and have an administrator put the login in a Secret (digests.authFile)',
            )
        )


def retry_warnings(before: int, after: int) -> Iterator[FieldError]:
    """Yield a warning if `spec.retry` is raised by so much that it was probably taken for a limit."""
    if after - before > _MAX_PLAUSIBLE_RETRIES:
        yield FieldError(
            "spec.retry", f"{after} is not a number of automatic retries; each increase retries once, so raise it by 1"
        )
