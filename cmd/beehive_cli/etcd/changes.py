"""`beehive etcd remove` and `end-turn`. Both only write to etcd's ConfigMap, so they need no access to etcd."""

import asyncio

import msgspec

from beehive.api.objects.etcd import TURN_KEY
from beehive.errors import RejectedError, UnavailableError
from beehive.text import one_line
from beehive_cli.etcd.status import path_of, stale, stored_report
from modules.clients.kube.client import JSON_PATCH, MERGE_PATCH, Client
from modules.clients.kube.responses import error_message, succeeded
from modules.etcdmanager.publish.gate_input import lifetime
from modules.etcdmanager.publish.report import MemberLine, Report
from modules.etcdmanager.publish.sharing import removal_key


def find_member(report: Report, wanted: str) -> MemberLine:
    """Return the one member with this ID, name or Node. Raise RejectedError."""
    members = [row for row in report.members if row.id]
    if not members:
        raise RejectedError(one_line(f"The members are unknown: {report.unknown}"))
    matches = [row for row in members if row.id == wanted.lower().lstrip("0")]
    matches = matches or [row for row in members if wanted != "-" and wanted in (row.member, row.node)]
    if len(matches) == 1:
        return matches[0]
    choices = ", ".join(f"{one_line(row.member)} (ID {row.id})" for row in matches or members)
    problem = "Several members are" if matches else "No member is"
    raise RejectedError(f"{problem} called {wanted!r}. Give the ID of one of these: {choices}.")


def preview_removal(report: Report, member: MemberLine, now: float) -> list[str]:
    """Say what will remain. Raise RejectedError if the observer would not remove the member now."""
    name = one_line(member.member)
    if why := stale(report, now):
        raise RejectedError(why)
    if report.observing:
        node = "NODE" if member.node == "-" else member.node
        raise RejectedError(
            f"Beehive removes no member here, because {one_line(report.observing)}. On K3s and RKE2, stop that server "
            f"and run: kubectl delete node {node}. If it has no Node, and elsewhere, run on a server: "
            f"etcdctl member remove {member.id}"
        )
    if member.may_be_removed != "yes":
        raise RejectedError(f"{name} cannot be removed now: {one_line(member.may_be_removed)}.")
    voters = [row for row in report.members if row.id not in ("", member.id) and row.role != "learner"]
    healthy = sum(row.db_size is not None and not row.is_doubtful for row in voters)
    needed = len(voters) // 2 + 1
    state = "does not respond" if member.db_size is None else "is running"
    return [
        f"The {member.role} {name} (ID {member.id}) {state}. Once it is removed, it cannot return with its data.",
        f"These voters will remain: {', '.join(one_line(row.member) for row in voters)}.",
        f"The quorum will be {needed} of {len(voters)}, with {healthy} healthy and {healthy - needed} to spare.",
    ]


async def request_removal(client: Client, where: str, member: MemberLine, *, is_wanted: bool = True) -> None:
    """Store the request for the observers, or withdraw it."""
    patch = {"data": {removal_key(int(member.id, 16)): member.member if is_wanted else None}}
    reply = await client.patch(path_of(where), msgspec.json.encode(patch), MERGE_PATCH)
    if not succeeded(reply):
        raise UnavailableError(f"ConfigMap {where} was not changed: {error_message(reply)}")


async def await_removal(client: Client, where: str, member: MemberLine, report: Report) -> str | None:
    """Wait until a report lacks the member. Return why it is still there, if that takes too long."""
    why = "no observer has taken up the request"
    for _ in range(int(2 * lifetime(report))):
        await asyncio.sleep(1)
        try:
            latest = await stored_report(client, where)
        except UnavailableError:  # The API server may have been using that member.
            continue
        row = next((row for row in latest.members if row.id == member.id), None)
        if row is None and latest.members:
            return None
        if row and row.is_leaving:
            why = one_line(row.why or "; ".join(latest.problems) or "the observer has not finished")
    return why


async def end_turn(client: Client, where: str, stored: str) -> None:
    """Free the turn, provided that its record is still this one."""
    path = f"/data/{TURN_KEY}"
    patch = [{"op": "test", "path": path, "value": stored}, {"op": "remove", "path": path}]
    reply = await client.patch(path_of(where), msgspec.json.encode(patch), JSON_PATCH)
    if reply.status == 422:
        raise RejectedError("The turn has changed in the meantime, so nothing was done. Run the command again.")
    if not succeeded(reply):
        raise UnavailableError(f"ConfigMap {where} was not changed: {error_message(reply)}")
