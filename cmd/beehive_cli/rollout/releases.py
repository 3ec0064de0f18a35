"""Describe what a rollout follows, which releases are offered, and what happens next."""

from beehive.api.objects import noderollout as api
from beehive.api.objects.meta import condition
from beehive.api.objects.noderollout import NodeRollout
from beehive_cli.display.formatting import relative, since
from modules.taskmanager.codes import one_line

_MAX_LINE_LENGTH = 1200


def describe_releases(rollout: NodeRollout, now: float) -> list[str]:
    """Return sentences that are safe for a terminal. A rollout without `follow` and `via` has none."""
    releases = rollout.status.releases
    follow = rollout.spec.follow
    sentences = []
    if releases and releases.version != releases.goal:
        sentences.append(f"It must prove {releases.version} first, and then goes on towards {releases.goal}.")
    if follow:
        source = f"channel {follow.channel}" if follow.channel else f"the tags {follow.tags}"
        sentences.append(f"It follows {source}{_describe_offers(rollout, now)}.")
    if releases and releases.next:
        sentences.append(f"Next: {relative(releases.next, now)}.")
    return [one_line(sentence, _MAX_LINE_LENGTH) for sentence in sentences]


def _describe_offers(rollout: NodeRollout, now: float) -> str:
    source = condition(rollout.status.conditions or (), api.SOURCE_AVAILABLE)
    if source is None:
        return "; the cloud has yet to ask what is offered"
    if source.status != "True":
        return f", but cannot take a release now: {source.message.rstrip('.')}"
    offered = rollout.status.releases.offered if rollout.status.releases else None
    if not offered:
        return "; no later release is offered"
    return "; offered: " + ", ".join(f"{offer.version} for {since(offer.since, now)}" for offer in offered)
