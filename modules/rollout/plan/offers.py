"""Keep the list of the releases that a rollout's source offers, each with the time since when."""

from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.noderollout import Follow, NodeRollout, Offer, Releases
from beehive.api.version_range import distribution_of, is_in_range, is_later, parse_range, release_order
from beehive.environment import rfc3339
from modules.clients.oci.reference import parse_repository
from modules.rollout.plan.model import ChannelLookup, ImageLookup, Lookup, Observed, TagsLookup

_MAX_OFFERS = 10


class SourceState(NamedTuple):
    """How the last lookups of a rollout have ended."""

    problem: str | None


def source_of(rollout: NodeRollout) -> Lookup:
    """Return the lookup that answers which releases there are. Rollouts with the same source share it."""
    assert rollout.spec.follow
    if rollout.spec.follow.channel:
        return ChannelLookup(rollout.spec.follow.channel)
    return TagsLookup(rollout.spec.template.image, *_registry_api(rollout))


def image_of(rollout: NodeRollout, version: str) -> ImageLookup:
    """Return the lookup that answers whether the image of a version exists."""
    return ImageLookup(rollout.spec.template.image, *_registry_api(rollout), version)


def registry_of(lookup: TagsLookup | ImageLookup) -> str:
    """Return the host that answers a lookup. Raise RejectedError if the image's name is invalid."""
    return lookup.host or parse_repository(lookup.image).host


def _registry_api(rollout: NodeRollout) -> tuple[str | None, str]:
    """Return the host and the token of the template's `registryAPI`. Without one, the image names the host."""
    pins = rollout.spec.template.image_digest_gatter
    return (pins.registry_api.host, pins.registry_api.token) if pins and pins.registry_api else (None, "")


def update(rollout: NodeRollout, releases: Releases, observed: Observed) -> tuple[Releases, SourceState | None]:
    """Return the releases with the source's last answer, and the source's state, which is None before any answer.

    An offer stays when a later one appears, or frequent releases would keep each other from reaching their minimum
    age. It is removed when its tag is deleted, or when the channel moves back.
    """
    follow = rollout.spec.follow
    assert follow
    source = follow.channel or follow.tags
    if releases.source != source:
        releases = replace(releases, source=source, offered=None, next="")
    answer = observed.lookups.get(source_of(rollout))
    if answer is None:
        return releases, None
    if answer.error:
        return releases, SourceState(answer.error)
    versions = _select_versions(follow, releases, answer.versions)
    if not versions:
        return releases, SourceState(_explain_nothing(rollout, answer.versions))
    latest = max(versions, key=release_order)
    if follow.tags:
        kept = [offer for offer in releases.offered or () if offer.version in versions]
    else:
        kept = [offer for offer in releases.offered or () if not is_later(offer.version, latest)]
    if all(offer.version != latest for offer in kept):
        kept = [*kept[: _MAX_OFFERS - 1], Offer(version=latest, since=rfc3339(observed.now))]

    # Only the releases after the goal, which the rollout has already taken, are still on offer.
    offered = tuple(offer for offer in kept if is_later(offer.version, releases.goal))
    return replace(releases, offered=offered or None), SourceState(None)


def _select_versions(follow: Follow, releases: Releases, answered: tuple[str, ...]) -> list[str]:
    """Return the versions that are of the template's program, and in the range if there is one."""
    distribution = distribution_of(releases.start)
    versions = [version for version in answered if distribution_of(version) == distribution]
    if bounds := parse_range(follow.tags):
        return [version for version in versions if is_in_range(version, bounds)]
    return versions


def _explain_nothing(rollout: NodeRollout, answered: tuple[str, ...]) -> str:
    follow = rollout.spec.follow
    template = rollout.spec.template
    assert follow
    if follow.channel:
        return (
            f"channel {follow.channel} offers {answered[0]}, which is not a release of the same program as "
            f"{template.version}; correct spec.follow.channel"
        )
    return f"the image has no tag like {template.version} in the range {follow.tags}; correct spec.follow.tags"
