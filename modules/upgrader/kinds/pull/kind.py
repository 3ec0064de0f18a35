"""The steps of an ImagePrePullJob on a host: `Check` and `Pull`. Both are idempotent, and neither needs a target."""

from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

import anyio.to_thread
from msgspec.structs import replace

from beehive.api.objects.kind_specs import PULL, Pull
from beehive.api.objects.nodeupgradejob import CHECK, ImageResult
from beehive.errors import RejectedError
from beehive.messages.host import RunStep, StepDone, StepProgress, WatchStep
from beehive.messages.logins import RegistryLogin
from modules.clients.linux import resources
from modules.upgrader.attempt.kind import ABORTED, Outcome, run_guarded, step_done
from modules.upgrader.config import Config
from modules.upgrader.host.health.checks import CheckFailure, DiskSpace, check_disk_space, check_usage
from modules.upgrader.host.kubernetes.cri import Cri
from modules.upgrader.kinds.pull import through_hub
from modules.upgrader.kinds.pull.puller import FAILED, PULLING, Puller
from modules.upgrader.redaction import sanitised
from modules.upgrader.staging import endpoint
from modules.upgrader.staging.headroom import with_headroom
from modules.upgrader.staging.logins import LoginStore


class PullStep:
    """One step. An unexpected exception fails it, and only cancellation propagates."""

    def __init__(
        self,
        config: Config,
        task: RunStep | WatchStep,
        work: Pull,
        logins: LoginStore,
        publish: Callable[[StepProgress], object],
        downloaded: Counter[str],
    ) -> None:
        self._config = config
        self._task = task
        self._work = work
        self._logins = logins
        self._publish = publish
        self._downloaded = downloaded
        self._puller: Puller | None = None

    async def run(self) -> StepDone:
        """Run the step and return its result."""
        action = self._check if self._task.step == CHECK else self._pull
        outcome = await run_guarded(self._task, action)
        return await self._done(outcome)

    async def stopped(self) -> StepDone:
        """Return the result of a step that the job has cancelled. After a mere restart, a download resumes instead."""
        return await self._done(ABORTED)

    async def _done(self, outcome: Outcome) -> StepDone:
        """Clean up if the attempt ends here, and build the result. An image that was still being pulled has failed."""
        task = self._task
        if not outcome.ok or task.step == PULL:
            self._logins.forget(task.uid, task.attempt)
            await anyio.to_thread.run_sync(through_hub.clean_up, self._config)
        images = tuple(
            ImageResult(image=result.image, status=FAILED, reason=outcome.reason)
            if result.status == PULLING
            else result
            for result in self._results()
        )
        return replace(step_done(task, outcome), images=images)

    async def _check(self) -> Outcome:
        runtime = await anyio.to_thread.run_sync(endpoint.find, self._config)
        places = await Cri(runtime.socket, runtime.origin).file_systems()
        failure = await anyio.to_thread.run_sync(_check_resources, self._config, self._task.spec.check_items, places)
        return Outcome(False, failure.code, failure.reason) if failure else Outcome()

    async def _pull(self) -> Outcome:
        runtime = await anyio.to_thread.run_sync(endpoint.find, self._config)
        timeout = self._task.spec.timeout_seconds
        self._puller = Puller(self._config, runtime, self._work, timeout, self._wait, self._report, self._downloaded)
        await self._puller.run()
        results = self._results()
        failed = [result for result in results if result.status == FAILED]
        if failed:
            raise RejectedError(f"{len(failed)} of {len(results)} images failed; {failed[0].image}: {failed[0].reason}")
        return Outcome()

    async def _wait(self) -> Sequence[RegistryLogin]:
        """Return the job's logins. A restarted agent has none until the cloud has sent them again."""
        uid = self._task.uid
        attempt = self._task.attempt
        if not self._work.secrets():
            return ()
        if not self._logins.has(uid, attempt):
            self._report("waiting for the cloud to send the registry logins again")
        return await self._logins.wait_for(uid, attempt)

    def _results(self) -> tuple[ImageResult, ...]:
        return tuple(self._puller.results.values()) if self._puller else ()

    def _report(self, text: str) -> None:
        task = self._task
        images = self._results()
        self._publish(
            StepProgress(uid=task.uid, attempt=task.attempt, step=task.step, text=sanitised(text), images=images)
        )


def _check_resources(config: Config, items: Sequence[str], places: Sequence[Path]) -> CheckFailure | None:
    """Check the load, and the space on the runtime's image file systems."""
    failure = check_usage(items, {str(place): place for place in places}, config.limits)
    needs = {"reserve": config.limits.reserve_bytes}
    spaces = [DiskSpace(str(place), resources.disk_free(place), needs) for place in places]
    return failure or check_disk_space(with_headroom(config, spaces))
