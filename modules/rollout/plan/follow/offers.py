"""Keep the list of the releases that a rollout's source offers, each with the time since when."""

import re
from collections.abc import Container, Mapping
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from beehive.api.objects.noderollout import NodeRollout, Offer, Releases
from beehive.api.values.tag_range import read_range
from beehive.api.values.version import canonical, is_any_version, same, shape_of
from beehive.api.values.version_range import distribution_of, is_later, release_order
from beehive.environment import parse_time, rfc3339
from modules.clients.oci.reference import parse_repository
from modules.rollout.plan.model import ChannelLookup, ImageLookup, Lookup, LookupResult, Observed, TagsLookup

_MAX_OFFERS = 10
_WORD = re.compile(r"[0-9A-Za-z]+")


class SourceState(NamedTuple):
    """How the last lookups of a rollout have ended."""

    problem: str | None
    lookups: tuple[Lookup, ...] = ()
    """The lookups that show whether the source still has the goal's content."""
    is_replaced: bool = False
    """Whether the source has other content under the goal's version."""


def source_of(rollout: NodeRollout) -> Lookup:
    """Return the lookup that answers which releases there are. Rollouts with the same source share it."""
    assert rollout.spec.follow
    if rollout.spec.follow.channel:
        return ChannelLookup(rollout.spec.follow.channel)
    return TagsLookup(rollout.spec.template.image, *_registry_api(rollout))


def image_of(rollout: NodeRollout, version: str, tag: str = "") -> ImageLookup:
    """Return the lookup that answers which digests the image of a version has."""
    return ImageLookup(rollout.spec.template.image, *_registry_api(rollout), version, tag)


def registry_of(lookup: TagsLookup | ImageLookup) -> str:
    """Return the host that answers a lookup. Raise RejectedError if the image's name is invalid."""
    return lookup.host or parse_repository(lookup.image).host


def _registry_api(rollout: NodeRollout) -> tuple[str | None, str]:
    """Return the host and the token of the template's `registryAPI`. Without one, the image names the host."""
    pins = rollout.spec.template.image_digest_gatter
    return (pins.registry_api.host, pins.registry_api.token) if pins and pins.registry_api else (None, "")


def update(
    rollout: NodeRollout, releases: Releases, observed: Observed, floor: str, refused: Container[str]
) -> tuple[Releases, SourceState | None]:
    """Return the releases with the source's last answer, and the source's state, which is None before any answer.

    An offer stays when a later one appears, or frequent releases would keep each other from reaching their minimum
    age. It is removed when its tag is deleted, when the channel moves back, or for a later build of its version. Only
    releases after the `floor` are offered, and a `refused` tag does not hide the one before it.
    """
    follow = rollout.spec.follow
    assert follow
    source = follow.channel or follow.tags
    if releases.source != source:
        releases = replace(releases, source=source, offered=None, former_offers=None, next="")
    if is_excluded(rollout, releases):
        releases = replace(releases, withdrawn=True)
    answer = observed.lookups.get(source_of(rollout))
    if answer is None:
        return releases, None
    if answer.error:
        return releases, SourceState(answer.error)
    if follow.tags:
        existing, tags = _select_tags(answer.versions, rollout.spec.template.version, follow.tags)
    else:
        existing = tags = {
            version: "" for version in answer.versions if distribution_of(version) == distribution_of(releases.start)
        }
    if not existing:  # An answer without any release is no proof that one was withdrawn.
        return releases, SourceState(_explain_nothing(rollout, answer.versions))
    is_withdrawn, state = _check_goal(rollout, releases, observed, existing)
    releases = replace(releases, withdrawn=is_withdrawn)
    if not tags:
        return releases, state._replace(problem=_explain_nothing(rollout, answer.versions))
    usable = {version: tag for version, tag in tags.items() if follow.channel or version not in refused}
    releases = _renew_offers(rollout, releases, observed, floor, usable)
    releases = replace(releases, via_offers=_renew_via(rollout, releases, observed, existing))
    if follow.tags and not (releases.offered or releases.withdrawn):
        latest = max((releases.goal, *tags), key=release_order)
        state = state._replace(problem=_explain_renumbered(answer.versions, latest, follow.tags))
    return releases, state


def is_excluded(rollout: NodeRollout, releases: Releases) -> bool:
    """Return whether the range was edited to leave out the goal before that was proved."""
    assert rollout.spec.follow
    wanted = read_range(rollout.spec.follow.tags)
    if wanted is None or wanted.has(releases.goal) or same(releases.goal, releases.start):
        return False
    return releases.withdrawn or releases.goal not in (releases.proved or ())


def _check_goal(
    rollout: NodeRollout, releases: Releases, observed: Observed, existing: Mapping[str, str]
) -> tuple[bool, SourceState]:
    """Return whether the goal is withdrawn. Only an offer of the same version and digests ends a withdrawal."""
    assert rollout.spec.follow
    goal = releases.goal
    if same(goal, releases.start):
        return False, SourceState(None)
    has_moved_on = rollout.spec.follow.channel and not is_later(goal, next(iter(existing)))
    if is_excluded(rollout, releases) or (goal not in existing and (releases.withdrawn or not has_moved_on)):
        return True, SourceState(None)

    # Once the goal has a revision, that has the digests, because a retry may replace them.
    holder = rollout.status if same(rollout.status.version, goal) else releases.taken
    if holder is None or not holder.digests:
        return False, SourceState(None)
    by_tag = image_of(rollout, goal, existing.get(goal, ""))
    image = observed.lookups.get(by_tag, LookupResult())
    if image.digests in (None, holder.digests):
        return image.is_missing or (releases.withdrawn and image.digests is None), SourceState(None, (by_tag,))

    # Many images are rebuilt under the same tag. That withdraws nothing while the pinned content can be pulled.
    by_digest = image_of(rollout, goal, min(holder.digests.values()))
    is_deleted = observed.lookups.get(by_digest, LookupResult()).is_missing
    return releases.withdrawn or is_deleted, SourceState(None, (by_tag, by_digest), is_replaced=True)


def _renew_offers(
    rollout: NodeRollout, releases: Releases, observed: Observed, floor: str, tags: Mapping[str, str]
) -> Releases:
    """Return the releases with today's offers. `tags` has the `Offer.tag` of each version in the source's answer."""
    assert rollout.spec.follow
    now = rfc3339(observed.now)
    latest = max(tags, key=release_order, default=floor)
    known = {offer.version: offer for offer in (*(releases.former_offers or ()), *(releases.offered or ()))}
    kept = [
        offer
        for offer in releases.offered or ()
        # The order without its last part is equal for the builds of one version.
        if release_order(offer.version)[:-1] < release_order(latest)[:-1]
        and (offer.version in tags or rollout.spec.follow.channel)
    ]
    # A goal that was withdrawn before its revision began may be taken again, with other content.
    taken = None if releases.withdrawn and releases.version != releases.goal else releases.goal
    offered = {}
    for offer in (
        *kept[: _MAX_OFFERS - 1],
        known.get(latest) or Offer(version=latest, since=now, tag=tags.get(latest, "")),
    ):
        if is_later(offer.version, floor) and offer.version != taken:
            offered[offer.version] = _with_digests(rollout, _resume(offer, observed.now), observed)
    former = [offer for version, offer in known.items() if version not in offered and is_later(version, floor)]
    return replace(releases, offered=tuple(offered.values()) or None, former_offers=_pause(former, now))


def _renew_via(
    rollout: NodeRollout, releases: Releases, observed: Observed, tags: Mapping[str, str]
) -> tuple[Offer, ...] | None:
    """Return the entries of `via` that an offer has reached. Those up to the goal keep the digests that have aged."""
    known = {offer.version: offer for offer in releases.via_offers or ()}
    entries = []
    for version in sorted(set(map(canonical, rollout.spec.via or ())), key=release_order):
        entry = known.get(version)
        is_reached = any(not is_later(version, offer.version) for offer in releases.offered or ())
        if is_later(version, releases.goal) and (entry or is_reached):
            entry = entry or Offer(version=version, since=rfc3339(observed.now), tag=tags.get(version, ""))
            entry = _with_digests(rollout, entry, observed)
        if entry and version not in (releases.proved or ()):
            entries.append(entry)
    return tuple(entries) or None


def _pause(former: list[Offer], now: str) -> tuple[Offer, ...] | None:
    """Return the last withdrawn offers, each with the time at which it stopped ageing."""
    return tuple(replace(offer, until=offer.until or now) for offer in former[-_MAX_OFFERS:]) or None


def _resume(offer: Offer, now: float) -> Offer:
    """Return an offer with the age that it had when it was withdrawn, because nobody has tried it since."""
    if offer.until is None:
        return offer
    return replace(
        offer, since=rfc3339(now - parse_time(offer.until) + parse_time(offer.since)), until=None, changing_since=None
    )


def _with_digests(rollout: NodeRollout, offer: Offer, observed: Observed) -> Offer:
    """Return the offer with the digests of its image. Its age counts from when those last changed."""
    image = observed.lookups.get(image_of(rollout, offer.version, offer.tag))
    if image is None or image.digests in (None, offer.digests):
        return offer
    assert rollout.spec.follow
    now = rfc3339(observed.now)
    was_ageing = offer.digests and observed.now < parse_time(offer.since) + rollout.spec.follow.min_age_seconds
    changing_since = (offer.changing_since or now) if was_ageing else None
    return replace(offer, since=now, digests=image.digests, changing_since=changing_since)


@lru_cache(maxsize=16)  # An image may have thousands of tags, and each pass needs them.
def _select_tags(names: tuple[str, ...], example: str, range_text: str) -> tuple[dict[str, str], dict[str, str]]:
    """Return the `Offer.tag` of each release by its version: of all, and of those in the range.

    A release has the shape of the `example`. If that lacks the leading v and no such tag does, the v is added to it.
    """
    shape = shape_of(example)
    alike = [name for name in names if is_any_version(name) and shape_of(name) == shape]
    existing = {canonical(name): name for name in alike if not name.startswith("v")}
    if example.startswith("v") or not existing:
        existing = {canonical(name): "" for name in alike if name.startswith("v")}
    wanted = read_range(range_text)
    return existing, {version: tag for version, tag in existing.items() if wanted and wanted.has(version)}


@lru_cache(maxsize=16)
def _explain_renumbered(names: tuple[str, ...], latest: str, range_text: str) -> str | None:
    """Name a later release that is no offer only because of a number in its variant, as with `-r0` after `-r1`.

    Such a number may count builds or name a platform, so only the user can say whether the release fits.
    """
    wanted = read_range(range_text)
    later = (name for name in names if is_any_version(name) and is_later(name, latest) and wanted and wanted.has(name))
    alike = [name for name in later if shape_of(name) != shape_of(latest) and _outline(name) == _outline(latest)]
    if not alike:
        return None
    return (
        f"the later tag {max(alike, key=release_order)} has another suffix than {latest}; "
        "write it into spec.template.version, or leave it out of spec.follow.tags"
    )


def _outline(version: str) -> tuple[int, list[str]]:
    """Return the version's shape, in which all words with a digit are equal."""
    count, variant = shape_of(version)
    return count, [word if word.isalpha() else "0" for word in _WORD.findall(variant)]


def _explain_nothing(rollout: NodeRollout, answered: tuple[str, ...]) -> str:
    follow = rollout.spec.follow
    template = rollout.spec.template
    assert follow
    if follow.channel:
        return (
            f"channel {follow.channel} offers {answered[0]}, which is not a release of the same program as "
            f"{template.version}; correct spec.follow.channel"
        )
    existing, _ = _select_tags(answered, template.version, follow.tags)
    if not existing:
        example = max(filter(is_any_version, answered), key=release_order, default=None)
        advice = f"write spec.template.version like its tag {example}" if example else "check spec.template.image"
        return f"the image has no tag of the same form as {template.version}; {advice}"
    return f"the image has no tag like {template.version} in the range {follow.tags}; correct spec.follow.tags"
