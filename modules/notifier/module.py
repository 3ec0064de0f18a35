"""The notifier's I/O: find the messages that are due, queue them for each receiver, and record which were sent.

The record is in a ConfigMap, so that a new leader sends what is due and nothing old. It is written after a message has
been sent, so a crash may repeat one.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

import anyio
import msgspec
from anyio.abc import TaskGroup

from beehive.environment import Environment
from beehive.errors import BeehiveError, UnavailableError
from beehive.message import Lagged, Message
from beehive.messages.etcd import QuorumEvaluated
from beehive.messages.kubernetes import (
    GetConfigMap,
    JobEnded,
    LeadershipChanged,
    ListJobs,
    Patched,
    PatchObject,
    Unreachable,
)
from beehive.messages.leader_loop import LeaderLoop
from beehive.messages.reboot_policies import ListRebootPolicies, RebootPoliciesChanged
from beehive.messages.rollouts import ListRollouts, RolloutsChanged
from beehive.module import Endpoint
from beehive.module_metrics import ModuleMetrics
from beehive.router import Kinds
from modules.notifier import notices, receivers
from modules.notifier.config import Config
from modules.notifier.metrics import NOTIFICATIONS
from modules.notifier.notices import Notice, NoticeKey

CONFIG_MAP = "beehive-notifier"
_PERIOD = 60.0
_QUEUE_SIZE = 100
_RETRY_DELAYS = (5.0, 30.0, 120.0, 600.0)
_log = logging.getLogger("beehive.notifier")


@dataclass
class _Delivery:
    """A message in the receivers' queues."""

    notice: Notice
    receivers_left: int


class Notifier:
    """The module that sends messages. It acts only while this process leads."""

    accepts: Kinds = (RolloutsChanged, RebootPoliciesChanged, JobEnded, QuorumEvaluated, LeadershipChanged, Lagged)
    sends: Kinds = ()
    asks: Kinds = (ListRollouts, ListRebootPolicies, ListJobs, GetConfigMap, PatchObject)

    def __init__(
        self,
        config: Config,
        environment: Environment,
        namespace: str = "kubeedge",
        send: Callable[[str, str, str], bool] = receivers.send,
    ) -> None:
        self._config = config
        self._environment = environment
        self._namespace = namespace
        self._send = send
        self._loop = LeaderLoop(self._reconcile, _PERIOD)
        self._quorum: QuorumEvaluated | None = None
        self._sent: dict[str, str] = {}
        """By subject, the last occurrence that was sent or given up."""
        self._stored: dict[str, str] | None = None
        """What the ConfigMap holds, or None if no notifier has written it yet."""
        self._due_since: dict[NoticeKey, float] = {}
        """When each message that has not been sent was first called for. Its delay counts from then."""
        self._queued: set[NoticeKey] = set()
        """The messages that are in the receivers' queues, and that no receiver has got yet."""
        self._queues: dict[str, asyncio.Queue[_Delivery]] = {}
        """By URL, the queue of each receiver that has messages to send."""
        self._is_loading = True
        """Whether the informer had yet to list the rollouts or the policies in the last pass."""
        self.warning = ""
        """Why no message can be sent, or an empty string."""
        self.metrics = ModuleMetrics(NOTIFICATIONS)
        for result in ("sent", "dropped"):
            self.metrics.begin(NOTIFICATIONS, result)

    async def run(self, endpoint: Endpoint) -> None:
        """Receive events until the inbox is closed."""
        self._endpoint = endpoint
        async with anyio.create_task_group() as group:
            self._group: TaskGroup = group
            await self._loop.run(endpoint, self._needs_pass)
            group.cancel_scope.cancel()

    def _needs_pass(self, event: Message) -> bool:
        """Remember etcd's state, and return whether the event can change which messages are due."""
        if not isinstance(event, QuorumEvaluated):
            return True
        before = self._quorum
        self._quorum = event
        return before is None or before.critical_nodes != event.critical_nodes

    async def _reconcile(self, is_stale: bool) -> bool:
        """Queue the messages that are due and store the record. Return False if the pass must be repeated."""
        if not self._config.urls_file:
            return True
        try:
            if is_stale:
                await self._load()
            await self._send_due()
            await self._store()
        except BeehiveError as error:
            if str(error) != self.warning:
                _log.warning("%s", error)
            self.warning = str(error)
            return False
        self.warning = ""
        return True

    # ---- what is due ------------------------------------------------------------------------------------------------

    async def _send_due(self) -> None:
        """Queue each message that the present state calls for, once it is past its delay and unless it was sent."""
        ask = self._endpoint.ask
        now = self._environment.now()
        rollouts = await ask(ListRollouts())
        policies = await ask(ListRebootPolicies())
        jobs = (await ask(ListJobs(all_kinds=True))).items
        self._is_loading = rollouts.is_loading or policies.is_loading
        current = notices.about_everything(rollouts.items, policies.items, jobs, self._quorum)
        self._mark_old(current)
        await self._enqueue_due(current, now)
        are_lists_complete = not (self._is_loading or rollouts.problem or policies.problem)
        if are_lists_complete:
            lists = (rollouts.items, policies.items, jobs)
            self._forget_deleted({item.metadata.uid for items in lists for item in items})

    def _mark_old(self, current: Sequence[Notice]) -> None:
        """Record as sent the messages that are no news.

        These are all messages while no notifier has written a record yet, and the first state of etcd that is known.
        """
        if self._stored is None:
            self._sent |= {notice.subject: notice.occurrence for notice in current}
        for notice in notices.about_etcd(self._quorum):
            self._sent.setdefault(notice.subject, notice.occurrence)

    async def _enqueue_due(self, current: Sequence[Notice], now: float) -> None:
        """Queue the messages that are neither sent nor queued, and whose state has lasted for their delay."""
        unsent = {notice.key: notice for notice in current if not self._was_sent(notice)}
        self._due_since = {key: self._due_since.get(key, now) for key in unsent}
        for key, notice in unsent.items():
            has_lasted = now - self._due_since[key] >= notice.delay
            if has_lasted and key not in self._queued:
                await self._enqueue(notice)

    def _was_sent(self, notice: Notice) -> bool:
        return self._sent.get(notice.subject) == notice.occurrence

    def _forget_deleted(self, uids: Collection[str]) -> None:
        """Remove the record's entries for objects that no longer exist. `uids` are those that do."""
        for subject in list(self._sent):
            owner = subject.partition("/")[0]
            if owner != notices.ETCD and owner not in uids:
                del self._sent[subject]

    # ---- the record -------------------------------------------------------------------------------------------------

    async def _load(self) -> None:
        """Read the record of sent messages from the ConfigMap, and add those that were sent but not stored yet."""
        data = await self._endpoint.ask(GetConfigMap(namespace=self._namespace, name=CONFIG_MAP))
        if isinstance(data, Unreachable):
            raise UnavailableError(data.reason)
        last_stored = self._stored or {}
        unstored = {
            subject: occurrence for subject, occurrence in self._sent.items() if last_stored.get(subject) != occurrence
        }
        try:
            self._stored = msgspec.json.decode(data.get("sent", ""), type=dict[str, str])
        except msgspec.MsgspecError:
            self._stored = None
        self._sent = (self._stored or {}) | unstored

    async def _store(self) -> None:
        """Write the record of sent messages to the ConfigMap if it has changed."""
        # Until the first record exists, everything that is listed counts as old. So it waits for complete lists.
        if self._stored is None and self._is_loading:
            self._loop.wake()
            return
        if self._sent == self._stored:
            return
        sent = dict(self._sent)
        path = f"/api/v1/namespaces/{self._namespace}/configmaps/{CONFIG_MAP}"
        patch = {"data": {"sent": msgspec.json.encode(sent, order="sorted").decode()}}
        result = await self._endpoint.ask(PatchObject(path=path, patch=patch))
        if not isinstance(result, Patched):
            raise UnavailableError(
                f"ConfigMap {self._namespace}/{CONFIG_MAP} cannot be written; apply configs/rbac.yaml"
            )
        self._stored = sent

    # ---- sending ----------------------------------------------------------------------------------------------------

    async def _enqueue(self, notice: Notice) -> None:
        """Give the message to each receiver's own queue, so that a slow one delays no other."""
        urls = await asyncio.to_thread(receivers.read_urls, self._config.urls_file)
        if not urls:
            raise UnavailableError(f"{self._config.urls_file} (notifier.urlsFile) has no URL; write one on each line")
        delivery = _Delivery(notice, len(urls))
        self._queued.add(notice.key)
        for url in urls:
            if url not in self._queues:
                self._queues[url] = asyncio.Queue(_QUEUE_SIZE)
                self._group.start_soon(self._serve_receiver, url)
            if self._queues[url].full():
                self._finish(delivery, was_sent=False)
            else:
                self._queues[url].put_nowait(delivery)

    async def _serve_receiver(self, url: str) -> None:
        """Send the messages in one receiver's queue in order, and remove the queue once it is empty."""
        queue = self._queues[url]
        while not queue.empty():
            delivery = queue.get_nowait()
            was_sent = await self._deliver(url, delivery.notice)
            self._finish(delivery, was_sent=was_sent)
        del self._queues[url]

    async def _deliver(self, url: str, notice: Notice) -> bool:
        """Send a message to one receiver, with retries. Return False if all fail or leadership ends."""
        for delay in (0.0, *_RETRY_DELAYS):
            await asyncio.sleep(delay)
            if not self._loop.leadership.is_held():
                return False
            if await asyncio.to_thread(self._send, url, notice.title, notice.body()):
                return True
        return False

    def _finish(self, delivery: _Delivery, *, was_sent: bool) -> None:
        """Handle one receiver's result. A message is recorded as sent once one receiver has it or all have failed."""
        notice = delivery.notice
        delivery.receivers_left -= 1
        self.metrics.add(NOTIFICATIONS, "sent" if was_sent else "dropped")
        if not was_sent:
            _log.warning('a receiver did not get "%s"; check the URLs: beehive notify test', notice.title)
        is_settled = was_sent or delivery.receivers_left == 0
        if is_settled and notice.key in self._queued:
            self._queued.remove(notice.key)
            if was_sent or self._loop.leadership.is_held():  # Otherwise the next leader sends it.
                self._sent[notice.subject] = notice.occurrence
            self._loop.wake()
