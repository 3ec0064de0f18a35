"""The lines with which `describe` says that an object needs a person."""

import contextlib
from collections.abc import Awaitable, Iterable
from typing import TypeVar

from beehive.api.attention import Objects, Problem, find_problems, list_reported
from beehive.api.attention.model import STATED
from beehive.errors import BeehiveError
from beehive_cli.console.job.client import Jobs
from beehive_cli.console.node.client import list_nodes
from beehive_cli.console.output import format_duration, relative, wrapped
from beehive_cli.console.reboot_policy import policies
from beehive_cli.console.rollout.client import Rollouts
from modules.clients.kube.client import Client

T = TypeVar("T")


async def read_problems(client: Client, now: float) -> list[Problem]:
    """Judge the cluster. Without the right to list Nodes, return what the cloud has written in the conditions."""
    jobs = [stored.job for stored in await _if_readable(Jobs(client).of_all_kinds())]
    rollouts = [stored.rollout for stored in await _if_readable(Rollouts(client).all())]
    stored_policies = [stored.object for stored in await _if_readable(policies(client).all())]
    try:
        nodes = {node.metadata.name: node for node in await list_nodes(client)}
    except BeehiveError:
        return list_reported(Objects(jobs=jobs, rollouts=rollouts, policies=stored_policies))
    return find_problems(Objects(nodes=nodes, jobs=jobs, rollouts=rollouts, policies=stored_policies), now)


async def _if_readable(listing: Awaitable[list[T]]) -> list[T]:
    with contextlib.suppress(BeehiveError):
        return await listing
    return []


def sentence(problem: Problem, now: float) -> str:
    """Say what is wrong, for how long, why, and what to do."""
    age = f" ({format_duration(max(0.0, now - problem.since))})" if problem.since else ""
    return "; ".join(filter(None, (f"{problem.title}{age}: {relative(problem.cause, now)}", problem.remedy)))


def described(problems: Iterable[Problem], uids: Iterable[str], now: float, screen: int | None) -> list[str]:
    """Return a paragraph for the problems of the objects with these UIDs, or nothing if they have none.

    What the status states is left out, because the description begins with it.
    """
    wanted = set(uids)
    own = (problem for problem in problems if problem.uid in wanted and problem.topic not in STATED)
    lines = [f"Needs attention: {sentence(problem, now)}" for problem in own]
    return ["", *wrapped(lines, screen)] if lines else []
