"""The API client with which operator commands read, create, change and watch rollouts."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Any

import msgspec
from msgspec import Struct

from beehive.api.objects.noderollout import API_VERSION, INVALID, PLURAL, NodeRollout
from beehive.api.objects.rollout_revisions import is_revised
from beehive.errors import BeehiveError, RejectedError
from beehive_cli.cluster.resource import Kind, Patch, Resource
from beehive_cli.job import errors as job_errors
from beehive_cli.job.client import Jobs
from modules.clients.kube.client import Client
from modules.clients.kube.responses import Reply, error_message, status_of

ROLLOUTS = f"/apis/{API_VERSION}/{PLURAL}"
_KEPT_METADATA = ("name", "generateName", "labels", "annotations")
_START_POLLS = 40
_START_POLL_INTERVAL = 0.25


class StoredRollout(Struct, frozen=True):
    """A rollout as returned by the API server."""

    rollout: NodeRollout
    raw: dict[str, Any]
    """The complete object, for `-o json`."""
    warnings: tuple[str, ...] = ()


class Rollouts:
    """A client for the rollouts of one cluster. Its methods raise UnavailableError or RejectedError on failure."""

    def __init__(self, client: Client) -> None:
        self._rollouts = Resource(
            client,
            Kind("rollout", ROLLOUTS, "beehive crd noderollouts", _error_for),
            msgspec.json.Decoder(NodeRollout).decode,
        )
        self.jobs = Jobs(client)

    @property
    def resource(self) -> Resource[NodeRollout]:
        return self._rollouts

    async def all(self, selector: str = "") -> list[StoredRollout]:
        """List the rollouts that match a label selector, in order of name."""
        return [StoredRollout(*stored) for stored in await self._rollouts.all(selector)]

    async def get(self, name: str) -> StoredRollout:
        """Read the named rollout."""
        return StoredRollout(*await self._rollouts.get(name))

    async def get_current(self, name: str) -> StoredRollout:
        """Read the named rollout, after giving the controller a moment to start a template that was just set."""
        for _ in range(_START_POLLS):
            current = await self.get(name)
            if not is_revised(current.rollout) or current.rollout.status.phase == INVALID:
                return current
            await asyncio.sleep(_START_POLL_INTERVAL)
        return await self.get(name)

    async def create(self, manifest: dict[str, Any], *, dry: bool = False) -> StoredRollout:
        """Create a rollout. With `dry`, the API server validates it but does not store it."""
        metadata = {key: value for key, value in manifest["metadata"].items() if key in _KEPT_METADATA}
        body = {key: value for key, value in manifest.items() if key != "status"} | {"metadata": metadata}
        return StoredRollout(*await self._rollouts.create(body, dry=dry))

    async def change(self, name: str, patch: Callable[[NodeRollout], Patch], *, dry: bool = False) -> StoredRollout:
        """Apply the merge patch that `patch` returns for the current rollout. On a conflict, reread and retry."""
        return StoredRollout(*await self._rollouts.change(name, patch, dry=dry))

    async def delete(self, rollout: NodeRollout, *, dry: bool = False) -> None:
        """Delete the rollout. Kubernetes then deletes its jobs."""
        await self._rollouts.delete(rollout.metadata, dry=dry)

    async def follow(self, name: str, on_error: Callable[[str], None]) -> AsyncGenerator[NodeRollout, None]:
        """Yield the rollout's current state and then each update, as `Resource.follow` does."""
        async with contextlib.aclosing(self._rollouts.follow(name, on_error)) as updates:
            async for stored in updates:
                yield stored.object


def invalid(name: str, problems: Sequence[str]) -> RejectedError:
    """Return the error that lists a rollout's problems."""
    return RejectedError(
        "\n".join((f"Rollout {name or '(new)'} is invalid:", *(f"* {problem}" for problem in problems)))
    )


def _error_for(reply: Reply, verb: str, subject: str, where: str) -> BeehiveError:
    status = status_of(reply.body)
    names_an_object = status.details and status.details.name
    if reply.status == 404 and not names_an_object:
        return RejectedError(
            f"No NodeRollouts are served by {where}. To install their CRD, run: "
            "beehive crd noderollouts | kubectl apply -f -"
        )
    if reply.status == 404:
        return RejectedError(f"There is no rollout {subject}. To list the rollouts, run: beehive rollout list")
    if reply.status == 409:
        return RejectedError(
            f"Rollout {subject} already exists. "
            f"To change its version, run: beehive rollout set {subject} --version VERSION"
        )
    if reply.status == 422:
        causes = (status.details.causes if status.details else None) or ()
        return invalid(subject, [f"{cause.field}: {cause.message}" for cause in causes] or [error_message(reply)])
    return job_errors.error_for(reply, verb, subject, where)
