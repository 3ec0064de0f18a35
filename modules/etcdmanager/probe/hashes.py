"""Compare the members' data by their hashes.

From 3.5 on, a member keeps the hashes of its last compactions in memory. For any other revision it scans its database,
and applies no write meanwhile.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import anyio
from aetcd import rpc
from msgspec import Struct

from modules.etcdmanager.probe.channels import Channels, EtcdError

_HASHED_PER_SECOND = 1e6
"""The average number of bytes per second that an observer has each member scan."""
_URGENCY = 10
"""How many times as often it scans while the gate waits for the result."""
_SLOWEST_SCAN = 20e6
"""The bytes per second from which the timeout of a scan follows."""
_MAX_COMPACTION_AGE = 900.0
"""Seconds for which one compaction stands for the data. Kubernetes compacts every 300."""


class Comparison(Struct, frozen=True):
    """The members' hashes, or why there are none. Both are empty while the last scan still holds."""

    hashes: Mapping[int, int] = {}
    problem: str = ""


class Databases(Struct, frozen=True):
    """The databases to compare."""

    urls: Mapping[int, str]
    size: int
    """The bytes in use of the largest."""
    compacted: int
    """The revision of the last compaction, or 0 if it is unknown."""
    epoch: object
    """A value that changes when a database may have been replaced."""


class Hasher:
    """The comparisons of one cluster. `revision` returns a recent revision that all of the given members have."""

    def __init__(self, channels: Channels, revision: Callable[[Mapping[int, str]], Awaitable[int]]) -> None:
        self._channels = channels
        self._revision = revision
        self._compacted = 0
        """The revision of the latest compaction that has been seen, or 0."""
        self._compacted_at = 0.0
        """When that compaction was first seen, on the event loop's clock."""
        self._unusable = 0
        """The compaction for which the members have no common hash."""
        self._scanned: object = None
        """The epoch and the URLs of the databases in the last scan, or None if no scan may be reused."""
        self._scanned_at = 0.0
        """When that scan ended, on the event loop's clock."""
        self._problem = ""
        """Why that scan gave no hashes, or empty if it gave some."""

    async def compare(self, databases: Databases, seconds: float, *, is_suspect: bool) -> Comparison:
        """Compare the hashes of the members' databases.

        The hashes that etcd stored at its last compaction are used if possible. With `is_suspect`, the members scan
        their data instead, because the suspected difference may be newer than that compaction.

        A recent scan of the same databases is not repeated. The result then has no hashes, so that earlier findings
        stand. `seconds` is the timeout of one call, which is extended for a large database.
        """
        urls = databases.urls
        size = databases.size
        # A single member has nothing to differ from, so any value serves as its hash.
        if len(urls) < 2:
            return Comparison(dict.fromkeys(urls, 0))
        seconds += size // _SLOWEST_SCAN

        compaction = self._usable_compaction(databases.compacted)
        if compaction and not is_suspect:
            hashes = await self._stored(urls, compaction, seconds)
            if len(set(hashes.values())) != 1:  # They are missing or differ, so the next comparison scans.
                self._unusable = compaction
            if hashes:
                self._scanned = None
                return Comparison(hashes)

        # A scan blocks the member's writes, so the larger the database, the longer the last result is reused.
        scan_interval = size / _HASHED_PER_SECOND
        if is_suspect or self._problem:
            scan_interval /= _URGENCY
        are_same_databases = self._scanned == (databases.epoch, urls)
        if are_same_databases and anyio.current_time() < self._scanned_at + scan_interval:
            return Comparison(problem=self._problem)

        result = await self._scan(urls, seconds)
        self._scanned = (databases.epoch, urls)
        self._scanned_at = anyio.current_time()
        self._problem = result.problem
        return result

    def _usable_compaction(self, latest: int) -> int:
        """Return the revision of a recent compaction whose stored hashes can be compared, or 0 if there is none.

        It is the compaction that the previous probe saw, because the `latest` one may still be running and have no
        hash.
        """
        previous = self._compacted or latest
        now = anyio.current_time()
        if latest and latest != self._compacted:
            self._compacted = latest
            self._compacted_at = now
        is_recent = now < self._compacted_at + _MAX_COMPACTION_AGE
        return previous if is_recent and previous != self._unusable else 0

    async def _stored(self, urls: Mapping[int, str], compaction: int, seconds: float) -> dict[int, int]:
        """Return the hashes that the members have kept of this compaction, or nothing unless all have one."""
        responses = {}
        for member_id, url in urls.items():
            try:
                responses[member_id] = await self._hash(url, compaction, seconds)
            except EtcdError:
                return {}
            if responses[member_id].compact_revision >= compaction:  # It has restarted since, perhaps with other data.
                return {}
        return _comparable(responses)

    async def _scan(self, urls: Mapping[int, str], seconds: float) -> Comparison:
        """Have the members hash their databases one after another, so that the others keep applying writes.

        A compaction between two of them spoils the comparison, so there are three tries. The last one asks for
        revision 0, which means the latest, because etcd 3.4 refuses that revision by its number once it has been
        compacted.
        """
        problem = "the members have compacted to different revisions"
        for is_last in (False, False, True):
            revision = 0 if is_last else await self._revision(urls)
            try:
                responses = {member_id: await self._hash(url, revision, seconds) for member_id, url in urls.items()}
            except EtcdError as error:
                problem = f"no hash from {error}"
                if error.timed_out:
                    break
                continue
            latest_revisions = {response.header.revision for response in responses.values()}
            if revision == 0 and len(latest_revisions) != 1:  # Each member has hashed another revision.
                continue
            if hashes := _comparable(responses):
                return Comparison(hashes)
        return Comparison(problem=problem)

    async def _hash(self, url: str, revision: int, seconds: float) -> Any:
        request = rpc.HashKVRequest(revision=revision)
        return await self._channels.call(url, rpc.MaintenanceStub, "HashKV", request, seconds)


def _comparable(responses: Mapping[int, Any]) -> dict[int, int]:
    """Return the hashes by member ID, or nothing if the members have compacted to different revisions."""
    if len({response.compact_revision for response in responses.values()}) > 1:
        return {}
    return {member_id: int(response.hash) for member_id, response in responses.items()}
